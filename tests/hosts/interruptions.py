"""Kills each command that changes the resolver at each of its steps. DNS must work then, and after a reboot."""

import collections
import contextlib
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from drills.checks import equal, eventually
from hosts.site import INSTALL, NAME, UPSTREAM, Site
from hosts.workstation import Workstation
from lab.lab import Lab
from lab.network import CLIENT

GENUINE = "192.0.2.1"
UNINSTALL = "torrens trust uninstall"
_CHANGES_SERVICES = re.compile(r'"systemd-run"|"systemctl", "(enable|disable|stop|re(start|load))|"ip", .*"delete"')


@dataclass(frozen=True)
class Step:
    """The command is killed when it makes this system call for the `number`th time."""

    call: str
    number: int
    text: str


def steps_in(trace: str) -> list[Step]:
    """The moments before each change to /etc, and after each program that changes a service or an interface."""
    lines = [line.split(None, 1) for line in trace.splitlines()]
    counts: collections.Counter[str] = collections.Counter()
    steps = []
    for process, text in lines[1:]:
        call = text.partition("(")[0]
        if call == "execve" and "ENOENT" not in text:
            counts["wait4"] += 1
            steps += [Step("wait4", counts["wait4"], text)] if _CHANGES_SERVICES.search(text) else []
        elif call in ("rename", "unlink") and process == lines[0][0]:
            counts[call] += 1
            steps += [Step(call, counts[call], text)] if '"/etc/' in text else []
    return steps


class Scenario(Site):
    def __init__(
        self, lab: Lab, image: Path, algorithm: str, containers: contextlib.ExitStack, releases: Mapping[str, Path]
    ) -> None:
        # The earlier release cannot read a P-384 root.
        super().__init__(lab, algorithm, "p256")
        self.host = containers.enter_context(Workstation(lab, image, "systemd-resolved", "laptop"))
        self.release = releases["680fe25b"]
        self.before: set[str] = set()

    def steps(self) -> list[Callable[[], None]]:
        return [
            *super().steps(),
            self.start_machine,
            self.handover,
            self.install,
            self.update,
            self.migrate,
            self.uninstall,
        ]

    def start_machine(self) -> None:
        self.register(f"@ A {GENUINE}")
        # Otherwise the timer would repair the machine before the check.
        self.host.write("/etc/systemd/system/torrens-trust.service.d/test.conf", "[Unit]\nConditionPathExists=!/\n")
        self.host.write("/etc/systemd/resolved.conf", f"[Resolve]\nDNS={CLIENT.address}\nLLMNR=no\nDomains=lan\n")
        self.host.copy(self.release, "/srv/release")
        self.host.boot()
        self.host.run("systemctl enable --now systemd-resolved")
        self.before = self.host.snapshot()
        self.command += " --yes --no-roots"

    def handover(self) -> None:
        """Kills the command and all of its children while systemd-resolved is down."""
        host, drop_in = self.host, "/run/systemd/system/systemd-resolved.service.d"
        kill = "[Service]\\nExecStartPre=-+systemctl kill --signal=KILL installer\\n"
        for command, repair in ((self.command, "torrens trust update"), (UNINSTALL, UNINSTALL)):
            host.run(f"mkdir -p {drop_in}; printf '{kill}' >{drop_in}/test.conf; systemctl daemon-reload")
            host.fails(f"systemd-run --wait --collect --unit=installer {command}", "KILL")
            host.run("while systemctl list-jobs | grep -q handover; do sleep 0.1; done")
            self.check(False, "the handover")
            host.run(f"rm -r {drop_in}; systemctl daemon-reload; {repair}")
            self.check(command != UNINSTALL, "the repair")
        equal(host.snapshot() ^ self.before, set(), "changes to the machine")

    def install(self) -> None:
        self.interrupt(self.command, lambda: None, False)

    def update(self) -> None:
        """The update adopts a search domain."""

        def prepare() -> None:
            self.host.run(f"{self.command}; resolvectl dns eth0 {CLIENT.address}; resolvectl domain eth0 new.example")

        self.interrupt("torrens trust update", prepare, True)

    def migrate(self) -> None:
        def prepare() -> None:
            self.host.run("cp /srv/release /usr/local/bin/earlier")
            self.host.run(self.released_command().replace("torrens", "earlier", 1))
            self.host.run("ln -f /usr/local/bin/torrens /usr/local/bin/earlier")

        self.interrupt(f"{INSTALL} --migrate --yes", prepare, True)

    def uninstall(self) -> None:
        self.interrupt(UNINSTALL, lambda: self.host.run(self.command), False)

    def interrupt(self, command: str, prepare: Callable[[], object], must_validate: bool) -> None:
        """After each interruption, the user alternately repeats the command and leaves the cluster."""
        host = self.host

        def leave() -> None:
            host.run(f"{UNINSTALL}; rm -f /usr/local/bin/earlier; resolvectl revert eth0")
            equal(host.snapshot() ^ self.before, set(), "changes to the machine")

        prepare()
        host.run(f"strace -f -qq -s200 -o /run/trace -e trace=rename,unlink,execve -e signal=none {command}")
        steps = steps_in(host.output("cat /run/trace"))
        leave()
        assert len(steps) >= 3, steps
        for index, step in enumerate(steps):
            prepare()
            result = host.run(
                f"strace -o /dev/null -e inject={step.call}:signal=KILL:when={step.number} {command}", False
            )
            assert result.returncode in (-9, 137), f"{step} did not kill the command: {result}"
            self.check(must_validate, f"a kill at {step.text}")
            host.reboot()
            self.check(must_validate, f"a reboot at {step.text}")
            if index % 2:
                host.run(command)
                self.check(command != UNINSTALL, f"a second run after {step.text}")
            leave()
        print(f"{len(steps)} interruptions", flush=True)

    def check(self, must_validate: bool, moment: str) -> None:
        host = self.host
        equal(host.addresses("elsewhere.example"), set(UPSTREAM.records), f"another domain after {moment}")
        if must_validate:
            eventually(lambda: equal(host.addresses(NAME), {GENUINE}, f"a name of the cluster after {moment}"), 20)
            for module in ("", "-s dns"):
                result = host.run(f"getent {module} ahostsv4 absent.{NAME}", check=False)
                equal(result.stdout, "", f"an absent name after {moment}")
