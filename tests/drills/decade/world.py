"""The operators and their machines, the parent zone, a resolver, an owner, and the calendar."""

import json
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from drills.checks import concurrently, equal, eventually
from drills.host import REPLICA, ZONE, Host
from drills.nameserver import PARENT, Parent
from drills.terminal import PASSPHRASE
from lab import sandbox
from lab.clock import DAY
from lab.lab import Lab
from lab.resolver import Resolver

# Each operator's storage that survives its host, and a directory through which all pass files.
OFFSITE = "/media/offsite"
MAIL = "/media/mail"
BACKUPS, KEY_COPY = f"{OFFSITE}/backups", f"{OFFSITE}/keys"
UNLOCK = f"--passphrase-file {OFFSITE}/passphrase"


@dataclass(eq=False)
class Operator:
    name: str
    host: Host
    # The file of its share of each root.
    shares: dict[int, str] = field(default_factory=dict)

    @property
    def host_name(self) -> str:
        return f"{self.name}.{ZONE}"

    def run(self, command: str) -> str:
        """Runs a command without a terminal. A refusal fails the drill."""
        return self.host.run(f"{command} </dev/null").stdout

    def json(self, command: str) -> Any:
        return json.loads(self.run(f"{command} --json"))

    def status(self) -> Any:
        return json.loads(self.host.run("torrens status --json", check=False).stdout)

    def contact(self) -> str:
        """The arguments with which a client or a newcomer gets the current cluster file from this member."""

        def read() -> str:
            fingerprint = self.status().get("post_quantum", {}).get("fingerprint")
            assert fingerprint, f"the status of {self.name} has no fingerprint"
            return f"http://{self.host.address}:{self.host.http_port} --fingerprint '{fingerprint}'"

        return eventually(read)

    def seat(self, status: Any) -> int | None:
        return next((int(it["id"]) for it in status["replicas"] if it["name"] == self.name), None)


class World:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.hosts: list[Host] = []
        self.members: list[Operator] = []
        self._storage = _other_device(lab.directory / "storage")
        self._operators = 0
        self._files = 0
        self.owner = self.new_host("owner")
        self.parent, self.resolver = Parent(lab), Resolver(lab)
        # What the parent publishes: the DS records, and the name servers with their glue.
        self.ds = ""
        self.delegation: dict[str, str] = {}

    def new_host(self, operator: str) -> Host:
        """A blank machine at a new address, with this operator's off-site storage."""
        host = Host(self.lab, f"{operator}-{len(self.hosts)}")
        host.set_clock(self.lab.clock_offset)
        for source, target in ((self._storage / operator, OFFSITE), (self._storage / "mail", MAIL)):
            host.run(f"mkdir -p {source} {target} && mount --bind {source} {target}")
        host.write(f"{OFFSITE}/passphrase", PASSPHRASE, "root", 0o600)
        self.hosts.append(host)
        return host

    def new_operator(self) -> Operator:
        name = f"ns{self._operators}"
        self._operators += 1
        return Operator(name, self.new_host(name))

    def new_path(self, directory: str, purpose: str) -> str:
        self._files += 1
        return f"{directory}/{purpose}-{self._files}"

    def publish(self) -> None:
        self.parent.delegate({ZONE: self.ds}, self.delegation)
        self.restart_resolver()

    def restart_resolver(self) -> None:
        self.resolver.start(PARENT, [self.parent.address], [self.parent.anchor])

    def now(self) -> float:
        return time.time() + self.lab.clock_offset

    def day(self) -> int:
        return self.lab.clock_offset // DAY

    def note(self, text: str) -> None:
        print(f"day {self.day():4}  {text}", flush=True)

    def stop(self) -> None:
        concurrently(Host.stop, [member.host for member in self.members])

    def pass_time(self, seconds: int) -> None:
        """Restarts the replicas at a later date, and fires the backup timers that are enabled."""
        self.stop()
        self.lab.clock_offset += seconds
        for host in self.hosts:
            host.set_clock(self.lab.clock_offset)
        today = time.strftime("%F", time.gmtime(self.now()))

        def resume(host: Host) -> None:
            host.run(f"systemctl set-environment TORRENS_OPTIONS=--confirm-date={today}")
            host.run(f"systemctl start {REPLICA} && systemctl unset-environment TORRENS_OPTIONS")
            eventually(lambda: equal(host.get("/readyz")[1].strip(), "ok", f"the readiness of {host.name}"), 300)
            if "torrens-backup.timer" in host.systemd.active_timers:
                host.run("systemctl start torrens-backup")

        concurrently(resume, [member.host for member in self.members])
        self.restart_resolver()


def _other_device(directory: Path) -> Path:
    """A directory that Torrens takes for another disk."""
    lower, upper, work, merged = (directory / name for name in ("lower", "upper", "work", "merged"))
    for part in (lower, upper, work, merged):
        part.mkdir(parents=True)
    sandbox.mount("-t", "overlay", "overlay", "-o", f"lowerdir={lower},upperdir={upper},workdir={work}", merged)
    return merged
