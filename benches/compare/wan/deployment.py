"""The members and one owner behind the router, with an Ed25519 zone and an ECDSA zone."""

import re
import shutil
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeVar

from lab import wait
from lab.cluster import Cluster, Member
from lab.lab import Lab

from nameservers import address, is_signed
from wan.router import Router

ZONE, ECDSA_ZONE = "names.example", "ecdsa.example"
TITLE, ECDSA_TITLE = f"alice.{ZONE}", f"alice.{ECDSA_ZONE}"
POLICY = f'[zone."{ECDSA_ZONE}."]\nalgorithm = "ecdsap256sha256"\n'
KEY = ("--key", "owner.key")
# CHECKPOINT_INTERVAL_MS with a margin.
CHECKPOINT_SECONDS = 62

T = TypeVar("T")
# The label and value of each figure that a scenario measures.
Figures = Iterator[tuple[str, float]]


def hosts(count: int) -> str:
    return "".join(f"host{index} 300 A {address(index)}\n" for index in range(count))


def timed(action: Callable[..., object], *arguments: object) -> float:
    started = time.monotonic()
    action(*arguments)
    return time.monotonic() - started


def metric(member: Member, name: str, label: str = "") -> float | None:
    pattern = rf"^torrens_{name}\b\S*{re.escape(label)}\S* (\S+)$"
    match = re.search(pattern, member.get("/metrics")[1], re.MULTILINE)
    return float(match[1]) if match else None


class Deployment:
    def __init__(self, lab: Lab, options: Namespace) -> None:
        self.lab, self.options, self.timeout = lab, options, options.timeout
        self.cluster = Cluster(lab, zone=ZONE)
        self.members = self.cluster.members = [self.cluster.new_member() for _ in range(options.members)]
        self.owner = lab.network.add_machine()
        self.router = Router([*(member.machine for member in self.members), self.owner], options.congestion_control)
        self._addresses = 0

    def until(self, what: str, check: Callable[[], T | None], interval: float = 0.25) -> T:
        return wait.until(what, check, self.timeout, interval)

    def torrens(self, *arguments: str | Path) -> str:
        """Runs a command on the owner's machine."""
        return self.lab.run("torrens", *arguments, on=self.owner, timeout=self.timeout).stdout

    def found(self, names: int = 1) -> None:
        """Founds the cluster from a plan file, starts it, and registers the owner's titles."""
        zones, founding = {ECDSA_ZONE: ""}, self.options.founding
        self.cluster.found(len(self.members), policy=POLICY, records=hosts(names), other_zones=zones, options=founding)
        self.start()
        self.register()

    def start(self) -> None:
        for member in self.members:
            member.start()
        for member in self.members:
            member.await_ready(self.timeout)
            self.await_served(member, f"host0.{ZONE}", address(0))

    def register(self) -> None:
        self.torrens("key", "generate", "--out", KEY[1])
        for title in (TITLE, ECDSA_TITLE):
            self.torrens("title", "register", title, *KEY)

    def new_address(self) -> str:
        self._addresses += 1
        return address(self._addresses)

    def change(self, title: str = TITLE, served_by: Member | None = None) -> None:
        """Replaces one record, and waits for the signed answer."""
        value = self.new_address()
        self.torrens("title", "set", title, *KEY, f"@ 300 A {value}", "--timeout", str(self.timeout))
        self.await_served(served_by or self.members[0], title, value)

    def await_served(self, member: Member, name: str, value: str) -> None:
        def is_served() -> bool:
            answer = self.lab.dig(member.address, "+dnssec", "+noall", "+answer", "+tries=1", name, "A")
            return value in answer.split() and is_signed(answer, "A")

        self.until(f"{member.name} to serve {name}", is_served)

    def await_quiet(self) -> None:
        """Waits until nothing is left to sign, and no replica has started a round for two seconds."""
        running = [member for member in self.members if member.is_running]

        def is_quiet() -> bool:
            before = [metric(member, "abcast_round") for member in running]
            time.sleep(2)
            after = [metric(member, "abcast_round") for member in running]
            return before == after and all(metric(member, "signatures_due") == 0 for member in running)

        self.until("the cluster to become idle", is_quiet, 0)

    def lose_disk(self, member: Member) -> None:
        """Stops the member and deletes its database, once the cluster has a checkpoint of its current state."""
        time.sleep(CHECKPOINT_SECONDS)
        self.change()
        self.await_quiet()
        member.stop()
        shutil.rmtree(member.directory / "data")

    def has_synced(self, member: Member) -> bool:
        return "state sync completed" in self.lab.log(member.name) and member.is_ready()
