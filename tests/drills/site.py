"""A cluster of four with its surroundings, and the checks that end every drill."""

import json
import re
import time
from collections.abc import Iterable, Mapping, Sequence

from drills import alerts
from drills.advice import Advice
from drills.checks import concurrently, contains, equal, eventually
from drills.host import DIRECTORY, ZONES, Host
from drills.manual import Steps
from drills.nameserver import PARENT, Parent
from drills.terminal import Output
from lab.lab import Lab
from lab.resolver import Resolver

APPROVE = Steps("operators/proposals.md", "Propose and approve").only("proposal approve")
RECOVER = Steps("on-call/recovery.md", "Recover a member")


class Site:
    """The members' hosts, an owner's host, the parent zone and a validating resolver. Nothing runs before `boot`.

    The owner has the title `alice` in each zone, the keys alice.key and plan.registry.key, and alice.receipt.
    """

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.hosts: list[Host] = []
        self.members = [self.add_host(f"ns{number}") for number in range(4)]
        self.owner = self.add_host("owner")
        self.parent = Parent(lab)
        self.resolver = Resolver(lab)
        # The labels below `alice` of the confirmed writes.
        self.confirmed = ["founded"]
        self.alerts_seen: set[str] = set()
        self.advice: list[Advice] = []
        self.is_verified = False
        self._writes = 0

    def add_host(self, name: str) -> Host:
        self.hosts.append(Host(self.lab, name))
        return self.hosts[-1]

    def boot(self, members: Iterable[Host] | None = None) -> None:
        """Starts the members, the parent zone and the resolver. If all members start, waits until they are ready."""
        trust = self.members[0].path(f"{DIRECTORY}/trust")
        self.delegate({zone: (trust / f"{zone}.ds").read_text() for zone in ZONES})
        self.restart_resolver()
        for member in self.members if members is None else members:
            member.start()
        if members is None:
            self.await_ready()

    def stop(self) -> None:
        concurrently(Host.stop, self.members)

    def delegate(self, ds_records: Mapping[str, str]) -> None:
        self.parent.delegate(ds_records, {member.host_name: member.address for member in self.members})

    def restart_resolver(self, memory: int = 2) -> None:
        self.resolver.start(PARENT, [self.parent.address], [self.parent.anchor], memory)

    def set_time(self, offset: int) -> None:
        """Moves the true time, and with it every clock. Call it before `boot` if a drill will step a clock later."""
        self.lab.clock_offset = offset
        for host in self.hosts:
            host.set_clock(offset)
            host.systemd.true_offset = offset

    def now(self) -> float:
        return time.time() + self.lab.clock_offset

    def today(self) -> str:
        return time.strftime("%F", time.gmtime(self.now()))

    def client(self, arguments: str, check: bool = True) -> Output:
        """Runs `torrens` as the owner."""
        return self.owner.run(f"torrens {arguments}", as_root=False, check=check)

    def fingerprint(self, directory: str = DIRECTORY) -> str:
        shown = self.members[0].run(f"torrens trust show --json --cluster {directory}/cluster-pq.toml")
        return str(json.loads(shown.stdout)["full_fingerprint"])

    def update_cluster_file(self) -> None:
        """After a change of members, the owner gets the file with the new fingerprint."""
        eventually(lambda: contains(self.client("status").text, "still trusts former members"))
        current = json.loads(self.client("status --json").stdout)["post_quantum"]["fingerprint"]
        self.client(f"trust add {self.members[0].host_name}:{self.members[0].http_port} --fingerprint '{current}'")

    def write(self) -> str:
        """Adds a record to each zone, which the cluster must confirm. Returns its label."""
        self._writes += 1
        label = f"write-{self._writes}"
        for zone in ZONES:
            self.client(f"title set alice.{zone} --key alice.key '{label} TXT {label}'")
        self.confirmed.append(label)
        return label

    def propose(self, change: str, by: Sequence[Host] = ()) -> None:
        """The first of a quorum proposes a change, and the others approve it."""
        author, *others = by or self.members[:3]
        self.approve(author.run(f"torrens proposal new {change}"), others)

    def approve(self, proposed: Output, by: Iterable[Host], directory: str = DIRECTORY) -> None:
        """`directory` may name another replica than the service's, which keeps its secrets.key there."""
        options = [] if directory == DIRECTORY else [f"--dir {directory}"]
        options += [f"--fingerprint '{it}'" for it in re.findall(r"request ([0-9a-f ]+) from peer", proposed.text)]
        for member in by:
            member.follow(APPROVE, {"3f9a2c71": proposal_id(proposed)}, options=" ".join(options))

    def await_epoch(self, epoch: int, members: Iterable[Host] | None = None) -> None:
        for member in members or self.members:
            self.await_metric(member, "torrens_epoch", epoch)

    def await_ds(self, zone: str) -> str:
        return eventually(lambda: self.client(f"ds {zone}")).stdout

    def await_metric(self, member: Host, series: str, value: float) -> None:
        eventually(lambda: equal(member.metrics().get(series), value, f"{series} of {member.name}"))

    def await_ready(self, members: Iterable[Host] | None = None) -> None:
        def check() -> None:
            for member in members or self.members:
                status, reason = member.get("/readyz")
                assert status == 200, f"{member.name} is not ready: {reason}"

        eventually(check)

    def await_alerts(self, *names: str, since: alerts.Scrape | None = None, after_stall: int = 0) -> None:
        """Waits until these alerts fire. `after_stall` adds seconds to each stall that has lasted for five."""

        def check() -> None:
            current = {
                series: value + after_stall if "_stalled_seconds" in series and value >= 5 else value
                for series, value in alerts.scrape(self.members).items()
            }
            firing = alerts.firing(current, self.now(), since)
            assert firing >= set(names), f"{set(names) - firing} did not fire; firing: {firing or 'nothing'}"

        eventually(check)
        self.alerts_seen |= set(names)

    def await_fault(self, cause: str, remedy: str, at: Host | None = None, options: str = "") -> None:
        """Waits until the status, for the owner or the operator `at`, leads with this cause and prints this remedy.

        The drill fails unless it follows the remedy afterwards, and then calls `verify`.
        """

        def read() -> Advice:
            status = (at or self.owner).run(f"torrens status --json {options}", as_root=at is not None, check=False)
            return Advice.read(status.stdout, cause, remedy)

        self.advice.append(eventually(read))
        self.is_verified = False

    def recover(self, member: Host, cause: str, procedure: str, steps: Steps = RECOVER) -> Output:
        """The status names the cause and advises `torrens operator recover`, which chooses this procedure."""
        self.await_fault(cause, "torrens operator recover")
        only_guides = procedure in ("wait", "successor")
        output = member.follow(steps, may_fail=["torrens operator recover"] * only_guides)
        contains(output.text, f"Procedure: {procedure}")
        equal(
            member.run(f"find {DIRECTORY} ! -user torrens ! -name last-backup.json").stdout,
            "",
            "files that the replica does not own",
        )
        return output

    def await_problem(self, *texts: str) -> None:
        """Waits until `torrens status` reports a problem, with these texts."""

        def check() -> None:
            status = self.client("status", check=False).text
            assert "All is well" not in status, f"status reports no problem:\n{status}"
            contains(status, *texts)

        eventually(check)

    def await_validation(self, name: str, kind: str, expected: list[str]) -> None:
        def check() -> None:
            answer = self.resolver.query(name, kind)
            assert answer.validated, f"{name} {kind} does not validate: {answer}"
            equal(answer.records, expected, f"{name} {kind}")

        eventually(check)

    def await_servfail(self, name: str) -> None:
        eventually(lambda: equal(self.resolver.query(name, "A").status, "SERVFAIL", f"the answer for {name}"))

    def await_records(self) -> None:
        """The resolver validates every confirmed write in both zones, and every member serves it."""
        expected = {f"{label}.alice.{zone}": f'"{label}"' for label in self.confirmed for zone in ZONES}
        for name, text in expected.items():
            self.await_validation(name, "TXT", [text])
        questions = [word for name in expected for word in (name, "TXT")]

        def check() -> None:
            for member in self.members:
                served = self.lab.dig(member.address, "+short", "+norecurse", *questions)
                equal(served.split(), list(expected.values()), f"the records at {member.name}")

        eventually(check)

    def verify(self, repaired: Sequence[Host] = ()) -> None:
        """Asserts that the cluster works, has lost nothing, and that nothing reports a problem.

        With `repaired`, another member stops for one write, so that the quorum and the ECDSA signature need them.
        """
        self.await_ready()
        if repaired:
            spare = next(member for member in self.members if member not in repaired)
            spare.stop()
            self.write()
            spare.start()
            self.await_ready()
        self.write()
        self.await_records()
        for zone in ZONES:
            self.await_validation(f"absent.{zone}", "A", [])
        eventually(lambda: contains(self.client("status").text, "All is well"))
        eventually(lambda: check_own_status((repaired or self.members)[0]))
        concurrently(lambda zone: eventually(lambda: self.client(f"check {zone}")), ZONES)
        eventually(lambda: equal(alerts.firing(alerts.scrape(self.members), self.now()), set(), "alerts"))
        self.is_verified = True


def check_own_status(member: Host) -> None:
    """The operator sees no problem either, except that a drill's machine has only one disk."""
    report = json.loads(member.run(f"torrens status --json --dir {DIRECTORY}").stdout)
    assert report.get("operator_checks"), f"the status on {member.name} is not its operator's"
    problems = [it["what"] for it in report["troubles"] if "survive the loss of its disk" not in it["what"]]
    equal(problems, [], f"the problems that the operator of {member.name} sees")


def proposal_id(proposed: Output) -> str:
    return str(re.findall(r"(?m)^[0-9a-f]{64}$", proposed.stdout)[0])
