"""Answers systemctl, systemd-run, journalctl and timedatectl for one machine, and refuses whatever it does not model."""

import argparse
import contextlib
import http.server
import re
import shlex
import socketserver
import threading
import time
from pathlib import Path
from typing import NoReturn

from drills.machine import Machine
from drills.manual import REPOSITORY
from drills.service import Service
from drills.units import Unit

Reply = tuple[int, str]


class UnsupportedError(Exception):
    pass


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise UnsupportedError(message)


class Systemd:
    """Timers can be enabled, but never elapse: a drill starts their service instead. Their path units work."""

    def __init__(self, machine: Machine, logs: Path) -> None:
        self.socket = machine.runtime / "manager"
        self.active_timers: set[str] = set()
        # Seconds by which the true time is ahead of the test's. NTP sets the machine's clock to it.
        self.true_offset = 0
        self._machine = machine
        self._logs = logs
        self._environment: dict[str, str] = {}
        self._services: dict[str, Service] = {}
        self._transient: dict[str, Unit] = {}
        self._serve()

    def unit(self, name: str) -> Unit:
        name = name if "." in name else f"{name}.service"
        if name in self._transient:
            return self._transient[name]
        file = REPOSITORY / "deploy" / name
        if not file.exists():
            raise UnsupportedError(f"the package has no unit {name}")
        drop_ins = sorted(self._machine.path(f"/etc/systemd/system/{name}.d").glob("*.conf"))
        return Unit(name, [path.read_text() for path in (file, *drop_ins)])

    def service(self, name: str) -> Service:
        name = self.unit(name).name
        if name not in self._services:
            journal = self._logs / f"{self._machine.name}-{name}.log"
            self._services[name] = Service(self._machine, name, journal, self._environment)
        return self._services[name]

    def _systemctl(self, arguments: list[str]) -> Reply:
        if arguments[:-2] == ["show", "--value", "--property"]:
            return 0, self._property(self.unit(arguments[-1]), arguments[-2])
        parser = _Parser()
        parser.add_argument("verb")
        parser.add_argument("names", nargs="*")
        parser.add_argument("--now", action="store_true")
        parser.add_argument("--no-block", action="store_true")
        options = parser.parse_intermixed_args(arguments)
        verb: str = {"enable": "start", "disable": "stop"}.get(options.verb, "") if options.now else options.verb
        if verb == "set-environment":
            self._environment.update(name.split("=", 1) for name in options.names)
        elif verb == "unset-environment":
            for name in options.names:
                self._environment.pop(name, None)
        elif verb != "daemon-reload":
            replies = [self._act(verb, self.unit(name), not options.no_block) for name in options.names]
            return max(code for code, _ in replies), "\n".join(text for _, text in replies)
        return 0, ""

    def _property(self, unit: Unit, name: str) -> str:
        if name == "ActiveState" and unit.name.endswith(".timer"):
            return "active" if unit.name in self.active_timers else "inactive"
        if name == "SubState":
            return {"active": "running", "activating": "start"}.get(self.service(unit.name).state, "dead")
        if name not in ("LoadState", "Job"):
            raise UnsupportedError(name)
        return "loaded" if name == "LoadState" else ""

    def _watch(self, timer: str, path: Unit) -> None:
        """Starts the service of a path unit whenever its file is written, while the timer is active."""
        service, seen = path.name.removesuffix(".path"), time.time()
        while timer in self.active_timers:
            time.sleep(0.25)
            with contextlib.suppress(OSError):
                if (written := self._machine.path(path.get("PathChanged")).stat().st_mtime) > seen:
                    seen = written
                    self.service(service).start(self.unit(service))

    def _act(self, verb: str, unit: Unit, block: bool) -> Reply:
        if unit.name.endswith(".timer") and verb in ("start", "stop"):
            is_new = verb == "start" and unit.name not in self.active_timers
            (self.active_timers.add if verb == "start" else self.active_timers.discard)(unit.name)
            for path in unit.words("Wants") if is_new else []:
                threading.Thread(target=self._watch, args=(unit.name, self.unit(path)), daemon=True).start()
            return 0, ""
        service = self.service(unit.name)
        if verb == "status":
            lines = [f"{unit.name} - {unit.get('Description')}", f"Active: {service.state}"]
            lines += [f'Status: "{service.status_text}"', *service.journal.read_text().splitlines()[-10:]]
            return 0 if service.state == "active" else 3, "\n".join(lines)
        if verb == "try-restart":
            return self._act("restart", unit, block) if service.state == "active" else (0, "")
        if verb not in ("start", "stop", "restart"):
            raise UnsupportedError(verb)
        if verb != "start":
            service.stop()
        if verb != "stop" and not service.start(unit, block):
            return 1, "\n".join([f"Job for {unit.name} failed.", *service.journal.read_text().splitlines()[-3:]])
        return 0, ""

    def _systemd_run(self, arguments: list[str]) -> Reply:
        parser = _Parser()
        parser.add_argument("--unit", required=True)
        parser.add_argument("--uid", default="root")
        parser.add_argument("-p", "--property", action="append", default=[])
        parser.add_argument("command", nargs=argparse.REMAINDER)
        options = parser.parse_args(arguments)
        name = f"{options.unit}.service"
        lines = [f"Description={name}", f"User={options.uid}", f"ExecStart={shlex.join(options.command)}"]
        self._transient[name] = Unit(name, ["\n".join(lines + options.property)])
        return self._act("start", self._transient[name], block=False)

    def _journalctl(self, arguments: list[str]) -> Reply:
        parser = _Parser()
        parser.add_argument("-u", "--unit", required=True)
        parser.add_argument("-n", "--lines", type=int, default=0)
        parser.add_argument("-g", "--grep", default="")
        options = parser.parse_args(arguments)
        pattern = re.compile(options.grep, re.IGNORECASE if options.grep.islower() else 0)
        lines = [line for line in self.service(options.unit).journal.read_text().splitlines() if pattern.search(line)]
        return (0, "\n".join(lines[-options.lines :])) if lines else (int(bool(options.grep)), "-- No entries --")

    def _timedatectl(self, arguments: list[str]) -> Reply:
        if arguments == ["set-ntp", "true"]:
            self._machine.set_clock(self.true_offset)
            return 0, ""
        if arguments:
            raise UnsupportedError(" ".join(arguments))
        now = time.strftime("%F %T", time.gmtime(time.time() + self._machine.clock_offset))
        synchronized = "yes" if self._machine.clock_offset == self.true_offset else "no"
        return 0, f"Universal time: {now} UTC\nSystem clock synchronized: {synchronized}"

    def _serve(self) -> None:
        programs = {
            "systemctl": self._systemctl,
            "journalctl": self._journalctl,
            "timedatectl": self._timedatectl,
            "systemd-run": self._systemd_run,
        }

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                program, *arguments = self.rfile.read(int(self.headers["Content-Length"])).decode().splitlines()
                try:
                    code, output = programs[program](arguments)
                except UnsupportedError as error:
                    code, output = 64, f"the stand-in for {program} does not support this: {error}"
                self.send_response_only(200)
                self.end_headers()
                self.wfile.write(f"{code}\n{output}".encode())

        server = socketserver.ThreadingUnixStreamServer(str(self.socket), Handler)
        server.daemon_threads = True
        self.socket.chmod(0o666)
        threading.Thread(target=server.serve_forever, args=(60,), daemon=True).start()
