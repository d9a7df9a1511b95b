"""Runs the table against resolver configurations, each in a container of its own."""

import contextlib
import functools
import os
import re
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import dns.name
from dns.rdatatype import AAAA, DNSKEY, DS, RRSIG, A, RdataType

from drills.checks import equal, eventually
from forgery import resolvers, table
from forgery.dhcp_clients import CLIENTS
from forgery.internet import Internet
from forgery.lookups import Outcome, look_up
from forgery.proxy import HIDDEN_PORT, Proxy
from forgery.resolvers import CONFIGURATIONS, Configuration
from forgery.roaming import Roaming
from forgery.router import Router
from forgery.runs import Run
from forgery.table import CHILD_SERVER, FORGED, FORGERIES, GENUINE, SUBJECTS, ZONES, Subject
from hosts.workstation import Workstation, blocked_dns
from lab import clock, wait
from lab.cluster import HTTP_PORT, Cluster
from lab.lab import Lab


@dataclass(frozen=True)
class Cell:
    subject: Subject
    forgery: str
    zone: str

    @property
    def name(self) -> str:
        return f"{self.subject.labels}.{self.forgery}.{self.zone}"

    def can_resolve(self, configuration: Configuration) -> bool:
        is_reachable = configuration.has_recursion or not self.subject.needs_recursion
        return is_reachable and not re.match(configuration.limits, self.name)

    def verdict(self, outcome: Outcome, configuration: Configuration) -> str:
        subject = self.subject
        if (outcome.from_getent | outcome.from_query) - {subject.address}:
            return "forged"
        if outcome.status in ("NOERROR", "NXDOMAIN") and not outcome.from_query:
            if outcome.status == "NOERROR" and not self.can_resolve(configuration):
                return "failure"
            return "genuine" if not subject.address and outcome.status == subject.status else "forged"
        return "genuine" if outcome.from_getent else "failure"


class Scenario:
    def __init__(self, lab: Lab, zones: Sequence[str]) -> None:
        self.lab, self.zones = lab, zones
        self.cluster = Cluster(lab, zone=zones[0])
        self.internet = Internet(lab)
        self.faults: list[str] = []
        files = [self._zone_file(zone) for zone in zones]
        self.internet.start()

        # The cluster first runs in the past, which gives the proxy genuine signatures that have expired.
        lab.clock_offset = -28 * clock.DAY
        policy = "".join(f'[zone."{it}."]\nalgorithm = "{ZONES[it][0]}"\ndenial = "{ZONES[it][1]}"\n' for it in zones)
        other_zones = dict(zip(zones[1:], files[1:], strict=True))
        # Earlier releases cannot install a P-384 root.
        self.cluster.found(policy=policy, records=files[0], other_zones=other_zones, options=["--ca-algorithm=p256"])
        for member in self.cluster.members:
            settings = member.directory / "replica.toml"
            settings.write_text(settings.read_text().replace(':53"', f':{HIDDEN_PORT}"'))
        self.proxy = Proxy(self.cluster)
        self.router = Router(lab.network.add_machine(), zones)
        self._start_cluster()
        self.proxy.expired = {question: self.proxy.ask(*question) for question in self._questions(["expire"])}
        self.cluster.stop_all()
        lab.clock_offset = 0
        self._start_cluster()
        for zone in zones:
            self.cluster.pass_proposal("key-policy", zone, "--trust=anchor")

    def _zone_file(self, zone: str) -> str:
        text = f"$TTL 300\nhost.decoy A {FORGED}\n"
        for label in FORGERIES:
            host = f"host A {GENUINE}"
            text += table.records(label)
            text += self.internet.add_zone(f"signed.{label}.{zone}.", f"@ NS ns\nns A {CHILD_SERVER}\n{host}", True)
            self.internet.add_zone(f"unsigned.{label}.{zone}.", f"@ NS ns.events.\n{host}", False)
        return text

    def _cells(self, forgeries: Iterable[str]) -> list[Cell]:
        return [Cell(subject, forgery, zone) for forgery in forgeries for subject in SUBJECTS for zone in self.zones]

    def _questions(self, forgeries: Iterable[str]) -> list[tuple[dns.name.Name, RdataType]]:
        names = {dns.name.from_text(cell.name) for cell in self._cells(forgeries)}
        names |= {name.parent() for name in names}
        keys = [(dns.name.from_text(zone), DNSKEY) for zone in self.zones]
        return [*keys, *((name, kind) for name in names for kind in (A, AAAA, DS))]

    def _start_cluster(self) -> None:
        def is_signed(question: tuple[dns.name.Name, RdataType]) -> bool:
            response = self.proxy.ask(*question)
            ends = [it[0].expiration for it in response.answer + response.authority if it.rdtype == RRSIG]
            return min(ends, default=0) > time.time() + self.lab.clock_offset

        def all_signed() -> bool:
            while pending and is_signed(pending[-1]):
                pending.pop()
            return not pending

        for member in self.cluster.members:
            member.start()
        for member in self.cluster.members:
            member.await_ready(900)
        pending = self._questions(FORGERIES)
        wait.until("valid signatures", all_signed, 900, 1)

    def run(self, run: Run, image: Path, releases: Mapping[str, Path]) -> None:
        configuration = CONFIGURATIONS[run.configuration]
        self.proxy.forgers = self.proxy.silent = ()
        with Workstation(self.lab, image, configuration.unit, run.name) as host:
            resolvers.anchor_root(host, self.internet.root_anchor)
            host.boot()
            if run.client:
                self._leases(host, run, releases)
            else:
                self._join(host, run, releases)
                self._rounds(host, configuration)
        assert not self.proxy.errors, self.proxy.errors

    def _join(self, host: Workstation, run: Run, releases: Mapping[str, Path]) -> None:
        install = f"torrens trust install --yes {self.cluster.members[0].address}:{HTTP_PORT}"
        install += f" --fingerprint '{self.cluster.fingerprint(is_for_release=bool(run.release))}'"
        with host.running(releases[run.release]) if run.release else contextlib.nullcontext():
            resolvers.set_up(host, run.configuration, install, self.internet.root_anchor)
        if run.migrates:
            host.run("torrens trust install --migrate --yes")
        equal(host.update(), "0", "the service's exit status")
        is_taken_over = CONFIGURATIONS[run.configuration].is_installed and not run.is_unmigrated
        equal(os.path.lexists(host.path("/etc/resolv.conf.before-torrens")), is_taken_over, "the resolver's takeover")

    def _fail(self, host: Workstation, fault: str) -> None:
        self.faults.append(f"{host.name}, {fault}")
        print(f"FAILED {self.faults[-1]}")

    def _leases(self, host: Workstation, run: Run, releases: Mapping[str, Path]) -> None:
        roaming = Roaming(host, CLIENTS[run.client], self.router, self.zones, functools.partial(self._fail, host))
        roaming.connect()
        self._join(host, run, releases)
        self.proxy.forgers = range(4)
        if run.is_unmigrated:
            roaming.check_unmigrated()
        else:
            roaming.check_all()

    def _rounds(self, host: Workstation, configuration: Configuration) -> None:
        fail = functools.partial(self._fail, host)

        def require_delivered(*forgeries: str) -> None:
            for forgery in set(forgeries) - self.proxy.delivered:
                fail(f"the resolver never received the forgery {forgery}")

        def judge(position: str, cells: list[Cell], *allowed: str, first: str = "true") -> None:
            started = time.monotonic()
            host.clear_caches()
            self.proxy.delivered.clear()
            host.run(first, check=False)
            outcomes = look_up(host, [cell.name for cell in cells], 5 if "failure" in allowed else 60)
            verdicts = [cell.verdict(outcome, configuration) for cell, outcome in zip(cells, outcomes, strict=True)]
            for cell, verdict, outcome in zip(cells, verdicts, outcomes, strict=True):
                if verdict not in allowed:
                    fail(f"{position}: {verdict}: {cell.name} {outcome}")
            totals = ", ".join(f"{verdicts.count(it)} {it}" for it in ("genuine", "failure", "forged"))
            print(f"{host.name}, {position}: {totals} ({time.monotonic() - started:.0f} s)", flush=True)

        everything, others = self._cells(FORGERIES), [member.address for member in self.cluster.members[1:]]
        signed = [cell for cell in everything if cell.subject.is_signed]
        control = [it for it in self._cells(["genuine"]) if it.can_resolve(configuration)]
        eventually(lambda: host.output(f"getent ahostsv4 {control[0].name}"))
        judge("no forger", control, "genuine")
        judge("after a typo", control, "genuine", first="getent ahostsv4 example. typo.example. host.ew.")

        self.proxy.forgers = range(4)
        # A resolver can stop asking once it has timed out on a dead end, so each of them also runs after a restart.
        judge("path", signed, "genuine", "failure")
        require_delivered(*set(FORGERIES) - {"genuine", *table.DEAD_ENDS})
        for forgery in table.DEAD_ENDS:
            judge(f"path, only {forgery}", [cell for cell in signed if cell.forgery == forgery], "genuine", "failure")
            require_delivered(forgery)
        judge("path, only expired", [cell for cell in signed if cell.forgery == "expire"], "failure")
        for forgery in table.OF_KEYS:
            self.proxy.key_forgery = forgery
            judge(f"path, {forgery} keys", [cell for cell in signed if cell.forgery == forgery], "failure")

        self.proxy.forgers = (0,)
        if configuration.is_installed:
            judge("one replica", everything, "genuine")
        self.proxy.key_forgery = "genuine"
        # Without its other forgeries, the replica gives the resolver no reason to avoid it.
        tolerated = () if configuration.is_installed else ("failure",)
        dead_ends = [cell for cell in signed if cell.forgery in table.DEAD_ENDS]
        judge("one replica, only dead ends", dead_ends, "genuine", *tolerated)
        for count in range(configuration.is_installed, 4):
            with blocked_dns(host, *others[:count]) if count else contextlib.nullcontext():
                judge(f"one replica, {count} unreachable", signed, "genuine", "failure")

        if configuration.is_installed:
            self.proxy.delay = 0.6
            judge("one replica, the others distant", self._cells(["dead-referral"]), "genuine")
            self.proxy.delay = 0
            self.proxy.forgers, self.proxy.silent = (), (0,)
            judge("one silent replica", control, "genuine")
            self.proxy.silent = range(3)
            host.clear_caches()
            eventually(lambda: host.output(f"getent ahostsv4 {control[0].name}"))
