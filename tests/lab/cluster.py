"""A cluster founded from a plan file: one machine for each member, with a host name in the cluster's zone."""

import contextlib
import http.client
import re
import shutil
import signal
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from lab import wait
from lab.lab import Lab, Process, Result, stop
from lab.network import Machine

ALGORITHMS = ("ed25519", "ecdsap256sha256")
HTTP_PORT = 5304


@dataclass(eq=False)
class Member:
    """One operator's machine. It uses the default ports."""

    lab: Lab
    machine: Machine
    name: str
    host: str
    directory: Path
    process: Process | None = None

    @property
    def address(self) -> str:
        return self.machine.address

    @property
    def card(self) -> Path:
        return self.lab.directory / f"{self.name}.card"

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def create_card(self) -> None:
        card = self.run("operator", "new", "--name", self.name, "--address", self.host, "--dns-address", self.address)
        self.card.write_text(card.stdout)

    def run(self, *arguments: str | Path, check: bool = True) -> Result:
        """Runs `torrens ARGUMENTS --dir DIRECTORY` on this machine."""
        return self.lab.run("torrens", *arguments, "--dir", self.directory, on=self.machine, check=check)

    def start(self, *options: str, env: Mapping[str, str] | None = None) -> None:
        if self.is_running:
            raise RuntimeError(f"{self.name} is already running")
        command = ("torrens", "replica", "--dir", str(self.directory), *options)
        self.process = self.lab.spawn(self.name, *command, on=self.machine, env=env)

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        process, self.process = self.process, None
        if process is not None:
            stop(process, how)

    def get(self, path: str, timeout: float = 5) -> tuple[int, str]:
        """The status and body of an HTTP response, or 0 and the reason why there is none."""
        try:
            with contextlib.closing(http.client.HTTPConnection(self.address, HTTP_PORT, timeout=timeout)) as link:
                link.request("GET", path)
                response = link.getresponse()
                return response.status, response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            return 0, str(error)

    def is_ready(self) -> bool:
        return self.get("/readyz")[0] == 200

    def await_ready(self, seconds: float = 120) -> None:
        try:
            wait.until(f"{self.name} to be ready", self.is_ready, seconds)
        except TimeoutError as error:
            raise TimeoutError(f"{error}: {self.get('/readyz')[1]}") from None


class Cluster:
    """Keeps its files in the lab's subdirectory `name`. Members are named after their machines: ns0, ns1 and so on."""

    def __init__(self, lab: Lab, name: str = "cluster", zone: str = "names.example") -> None:
        self.lab = lab
        self.zone = zone
        self.directory = lab.directory / name
        self.directory.mkdir()
        self.file = self.directory / "cluster.toml"
        self.members: list[Member] = []

    def new_member(self) -> Member:
        """A new machine, which has no card yet and is not in `members`."""
        machine = self.lab.network.add_machine()
        name = f"ns{machine.number}"
        return Member(self.lab, machine, name, f"{name}.{self.zone}", self.directory / name)

    def found(
        self,
        size: int = 4,
        algorithm: str = "ed25519",
        policy: str = "",
        records: str = "",
        other_zones: Mapping[str, str] | None = None,
        options: Sequence[str] = (),
    ) -> None:
        """Runs the founding ceremony and selects the cluster for later commands. Starts no replica.

        `policy` has more lines for the `[default]` table, and `records` more lines for the zone file. `other_zones`
        has the lines of further zones. Members that are already in `members` are used. Their host names stay in
        /etc/hosts until `Resolver.take_over`. `options` are for `network plan`.
        """
        self.members += [self.new_member() for _ in range(size - len(self.members))]
        self.lab.set_hosts({member.host: member.address for member in self.members})
        for member in self.members:
            member.create_card()
        zone_file, policy_file, plan = (self.directory / name for name in ("zone", "policy.toml", "plan.toml"))
        servers = "".join(f"@ NS {member.name}\n{member.name} A {member.address}\n" for member in self.members)
        soa = f"@ SOA {self.members[0].name} hostmaster 1 3600 600 432000 5"
        zone_file.write_text(f"$ORIGIN {self.zone}.\n$TTL 5\n{soa}\n{servers}{records}\n")
        policy_file.write_text(f'[default]\nalgorithm = "{algorithm}"\n{policy}\n')
        cards = [f"--member={member.card}" for member in self.members]
        zones = [f"--zone={zone_file}"]
        for zone, lines in (other_zones or {}).items():
            servers = "".join(f"@ NS {member.host}.\n" for member in self.members)
            (self.directory / zone).write_text(f"$ORIGIN {zone}.\n$TTL 5\n{soa}\n{servers}{lines}\n")
            zones.append(f"--zone={self.directory / zone}")
        self.lab.run("torrens", "network", "plan", *cards, *zones, *options, "--policy", policy_file, "--out", plan)
        self.join(plan)

    def join(self, plan: Path, *options: str) -> None:
        """Runs `network join` on all members at once, and selects the cluster for later commands."""
        command = ("torrens", "network", "join", str(plan), *options)
        joining = {
            member: self.lab.spawn(f"{member.name}-join", *command, "--dir", member.directory, on=member.machine)
            for member in self.members
        }
        for member, process in joining.items():
            if process.wait(600) != 0:
                raise RuntimeError(f"{member.name} could not join:\n{self.lab.log(f'{member.name}-join')}")
        shutil.copy(self.members[0].directory / "cluster.toml", self.file)
        self.lab.environment["TORRENS_CLUSTER"] = str(self.file)

    def start_all(self, *options: str) -> None:
        for member in self.members:
            member.start(*options)
        for member in self.members:
            member.await_ready()

    def stop_all(self) -> None:
        for member in self.members:
            member.stop()

    def ds_records(self) -> list[str]:
        return self.lab.run("torrens", "ds", self.zone).stdout.strip().splitlines()

    def fingerprint(self, is_for_release: bool = False) -> str:
        """Releases up to 0.1.2 accept only the first five groups."""
        field = "fingerprint" if is_for_release else "full_fingerprint"
        return str(self.lab.json("trust", "show", "--cluster", self.file)[field])

    def quorum(self) -> Sequence[Member]:
        return self.members[: len(self.members) - (len(self.members) - 1) // 3]

    def pass_proposal(self, *arguments: str | Path, by: Iterable[Member] | None = None) -> str:
        """The first of `by` proposes, and the others approve. Returns the proposal's id."""
        author, *others = by or self.quorum()
        proposal: str = re.findall(r"(?m)^[0-9a-f]{64}$", author.run("proposal", "new", *arguments).stdout)[0]
        for member in others:
            member.run("proposal", "approve", proposal, "--yes")
        return proposal
