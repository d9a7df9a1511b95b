"""Runs one service as its unit file says.

It follows Type, User, UMask, the Exec lines, Environment, LoadCredential, StateDirectory, the path assertions, Restart,
and ProtectSystem with ReadWritePaths. It ignores the watchdog and the other sandboxing options.
"""

import contextlib
import os
import shutil
import signal
import socket
import subprocess
import threading
from collections.abc import Mapping
from pathlib import Path

from drills.machine import USERS, Machine
from drills.units import Unit, expand
from lab.lab import Process, stop

# systemd counts death by these signals as a clean exit.
_CLEAN_EXITS = (0, -signal.SIGHUP, -signal.SIGINT, -signal.SIGTERM, -signal.SIGPIPE)


class StartError(Exception):
    pass


class Service:
    def __init__(self, machine: Machine, name: str, journal: Path, manager_environment: Mapping[str, str]) -> None:
        self.journal = journal
        self.journal.touch()
        self.state = "inactive"
        self.status_text = ""
        self.process: Process | None = None
        self._machine = machine
        self._manager_environment = manager_environment
        self._credentials = machine.runtime / f"{name}.credentials"
        self._notify = machine.runtime / f"{name}.notify"
        self._starting = threading.Lock()
        self._stopping = threading.Event()
        self._settled = threading.Event()
        self._supervisor = threading.Thread()
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        listener.bind(str(self._notify))
        self._notify.chmod(0o666)
        threading.Thread(target=self._listen, args=(listener,), daemon=True).start()

    def start(self, unit: Unit, block: bool = True) -> bool:
        """Returns whether the service became ready or, if it is a oneshot, succeeded."""
        if self.state == "failed":
            self.stop()  # Ends the wait for an automatic restart.
        # Like systemd, this merges a timer's start with a simultaneous one by hand.
        with self._starting:
            if not self._supervisor.is_alive():
                self._stopping.clear()
                self._settled.clear()
                self.state = "activating"
                self._supervisor = threading.Thread(target=self._supervise, args=(unit,), daemon=True)
                self._supervisor.start()
        if block:
            self._settled.wait()
        return self.state != "failed"

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        self._stopping.set()
        while self._supervisor.is_alive():
            if (process := self.process) is not None:
                stop(process, how, seconds=90)
            self._supervisor.join(0.1)

    def _supervise(self, unit: Unit) -> None:
        while True:
            try:
                self._run(unit)
                self.state = "inactive"
            except (StartError, OSError) as error:
                self._log(f"{unit.name}: {error}")
                self.state = "failed"
            self.process = None
            self._settled.set()
            restarts = self.state == "failed" and unit.get("Restart") == "on-failure"
            if not restarts or self._stopping.wait(float(unit.get("RestartSec", "0.1").removesuffix("s"))):
                return
            self._settled.clear()
            self.state = "activating"

    def _run(self, unit: Unit) -> None:
        if not all(self._machine.path(path).exists() for path in unit.all("ConditionPathExists")):
            return
        for path in unit.all("AssertPathExists"):
            if not self._machine.path(path).exists():
                self._stopping.set()
                raise StartError(f"assertion failed: {path} does not exist")
        environment = {**self._manager_environment, "NOTIFY_SOCKET": str(self._notify)}
        environment |= self._load_credentials(unit)
        environment |= dict(word.split("=", 1) for word in unit.words("Environment"))
        self._create_state_directories(unit)
        self._log(f"Starting {unit.get('Description')}...")
        for line in unit.all("ExecStartPre") + unit.all("ExecStart") + unit.all("ExecStartPost"):
            code = self._execute(unit, line, environment)
            if code not in _CLEAN_EXITS and not line.startswith("-"):
                raise StartError(f"process exited with {code}")
        self._log(f"{unit.name}: deactivated successfully")

    def _execute(self, unit: Unit, line: str, environment: Mapping[str, str]) -> int:
        is_privileged = "+" in line[:2]
        is_strict = unit.get("ProtectSystem") == "strict" and not is_privileged
        writable = [path.lstrip("-") for path in unit.words("ReadWritePaths")]
        read_only = [path for path in ("/etc", "/var/backups") if not any(it.startswith(path) for it in writable)]
        user = "root" if is_privileged else unit.get("User", "root")
        words = expand(line.lstrip("-+"), environment)
        command = self._machine.wrap(words, user, environment, read_only if is_strict else ())
        with self.journal.open("ab") as journal:
            umask = int(unit.get("UMask", "022"), 8)
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=journal, stderr=journal, umask=umask
            )
        return self.process.wait()

    def _load_credentials(self, unit: Unit) -> dict[str, str]:
        """The service gets read-only copies, made at each start."""
        shutil.rmtree(self._credentials, ignore_errors=True)
        if not unit.all("LoadCredential"):
            return {}
        self._credentials.mkdir(0o755)
        for credential in unit.all("LoadCredential"):
            name, source = credential.split(":", 1)
            shutil.copyfile(self._machine.path(source), self._credentials / name)
            (self._credentials / name).chmod(0o400)
            os.chown(self._credentials / name, USERS[unit.get("User", "root")], 0)
        return {"CREDENTIALS_DIRECTORY": str(self._credentials)}

    def _create_state_directories(self, unit: Unit) -> None:
        """Like systemd, changes the owner of the contents only if that of the directory itself is wrong."""
        owner = USERS[unit.get("User", "root")]
        for name in unit.words("StateDirectory"):
            directory = self._machine.path(f"/var/lib/{name}")
            directory.mkdir(exist_ok=True)
            directory.chmod(int(unit.get("StateDirectoryMode", "755"), 8))
            if directory.stat().st_uid != owner:
                for path in (directory, *directory.rglob("*")):
                    os.chown(path, owner, owner, follow_symlinks=False)

    def _listen(self, listener: socket.socket) -> None:
        while True:
            for line in listener.recv(4096).decode(errors="replace").splitlines():
                if line == "READY=1":
                    self.state = "active"
                    self._settled.set()
                elif line.startswith("STATUS="):
                    self.status_text = line.removeprefix("STATUS=")

    def _log(self, message: str) -> None:
        with contextlib.suppress(OSError), self.journal.open("a") as journal:
            journal.write(f"systemd: {message}\n")
