"""The members' operators. They pass proposals, and repair replicas only as the manual and the error messages say."""

import enum
import itertools
import json
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from chaos.history import Applied, Recorder, Rejoined, Restored
from chaos.host import Host
from lab import wait
from lab.cluster import Cluster, Member

# For a repair or an epoch change, once no fault is left.
PATIENCE_SECONDS = 120
# What a replica says if it needs to rejoin.
_REJOIN = "locked out of epoch"


class Phase(enum.IntEnum):
    STABLE = 0
    ANNOUNCING = 1
    RESHARING = 2
    CLOSING = 3


class Progress(NamedTuple):
    epoch: int
    phase: Phase

    def __str__(self) -> str:
        return f"epoch {self.epoch} ({self.phase.name.lower()})"


def read(member: Member, path: str, timeout: float = 5) -> Any:
    """The `body` of one member's reply, or None."""
    status, text = member.get(path, timeout)
    return json.loads(text)["body"] if status == 200 else None


def _progress(report: Any) -> Progress:
    transition = report["transition"]
    return Progress(report["epoch"], Phase[transition["phase"].upper()] if transition else Phase.STABLE)


class Operators:
    def __init__(self, cluster: Cluster, founders: Sequence[Host], recorder: Recorder) -> None:
        self._cluster = cluster
        self._recorder = recorder
        self.members: list[Host] = []
        self.set_members(founders)
        # Set when a proposal lacks only its last approval.
        self.approving = threading.Event()

    def set_members(self, hosts: Sequence[Host]) -> None:
        self.members = list(hosts)
        self._cluster.members = [host.member for host in hosts]

    def epoch_report(self) -> Any:
        """The most advanced one of all members."""

        def reports() -> list[Any]:
            return [report for host in self.members if (report := read(host.member, "/v1/epoch", timeout=1))]

        return max(wait.until("any member to report its epoch", reports), key=_progress)

    def progress(self) -> Progress:
        return _progress(self.epoch_report())

    def await_version(self, version: int) -> None:
        def is_active() -> bool:
            reports = (read(host.member, "/v1/status") for host in self.members)
            return all(report and report["cluster"]["rules"] == version for report in reports)

        wait.until(f"every member to report protocol version {version}", is_active, PATIENCE_SECONDS)

    def seat(self, host: Host) -> int:
        return next(int(it["seat"]) for it in self.epoch_report()["members"] if it["peer_id"] == host.peer_id)

    def pass_proposal(
        self, arguments: Sequence[str], voters: Sequence[Host], seconds: float, fingerprints: Sequence[str] = ()
    ) -> None:
        """Keeps trying through faults. After a timeout, an operator leaves the next step to another one.

        The proposal must show all `fingerprints`.
        """
        self.approving.clear()
        quorum = len(self._cluster.quorum())
        for reply in self._vote(arguments, itertools.cycle(voters), seconds):
            if not all(fingerprint in json.dumps(reply) for fingerprint in fingerprints):
                raise RuntimeError(f"the proposal does not show {fingerprints}: {reply}")
            if len(reply["approvals"]) >= quorum - 1:
                self.approving.set()

    def pass_concurrently(self, *arguments: str) -> None:
        """Passes a proposal while the members may change, and makes it again if that leaves it stale."""
        voters = (host for _ in itertools.count() for host in self.members)
        while any(reply["status"] == "stale" for reply in self._vote(arguments, voters, 2 * PATIENCE_SECONDS)):
            self._recorder.note(f"the proposal `{arguments[0]}` is stale")

    def _vote(self, arguments: Sequence[str], voters: Iterable[Host], seconds: float) -> Iterator[Any]:
        """Yields each report of the proposal, until it is applied."""
        deadline = time.monotonic() + seconds
        proposal: str | None = None
        for host in voters:
            if proposal is None:
                reply = self._run(host, "new", *arguments)
            else:
                reply = self._run(host, "approve", proposal, "--yes")
            proposal = reply.get("id", proposal)
            # A command may have failed, or have succeeded and then timed out while reading the result.
            if proposal and "approvals" not in reply:
                reply = self._run(host, "show", proposal)
            if proposal and "approvals" in reply:
                yield reply
                if reply["status"] == "applied":
                    self._recorder.add(Applied(self._recorder.now(), proposal))
                    return
            if time.monotonic() > deadline:
                raise TimeoutError(f"the proposal `{arguments[0]}` did not pass in {seconds:g} s: {reply}")
            if "approvals" not in reply or reply.get("result") != "accepted":
                time.sleep(0.5)

    def _run(self, host: Host, verb: str, *arguments: str) -> Any:
        options = ["--timeout=8", f"--state=state/{host.name}"]
        options += [] if verb == "show" else [f"--dir={host.member.directory}"]
        command = ("torrens", "--json", "proposal", verb, *arguments, *options)
        return json.loads(self._cluster.lab.run(*command, on=host.member.machine, check=False).stdout)

    def repair(self, hosts: Sequence[Host], done: Callable[[], bool], what: str, leaving: Host | None = None) -> None:
        """Looks after `hosts` until `done()` holds and all are ready in the same epoch. Keeps `leaving` running."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            finished = done()
            if leaving:
                self._tend(leaving)
            problems = {host.name: problem for host in hosts if (problem := self._tend(host))}
            locked_out = [host for host in hosts if _REJOIN in problems.get(host.name, "")]
            if finished and locked_out and self.progress().phase == Phase.STABLE:
                self._rejoin(locked_out, [host for host in hosts if host not in locked_out])
                deadline = time.monotonic() + PATIENCE_SECONDS
            elif finished and not problems:
                epochs = {host.name: (read(host.member, "/v1/epoch") or {}).get("epoch") for host in hosts}
                if len(set(epochs.values())) == 1:
                    return
                problems = {name: f"in epoch {epoch}" for name, epoch in epochs.items()}
            if time.monotonic() > deadline:
                raise TimeoutError(f"waited {PATIENCE_SECONDS} s for {what}, at {self.progress()}: {problems}")
            time.sleep(0.2)

    def await_recovery(self, hosts: Sequence[Host]) -> None:
        """Waits until each is ready, or is locked out and cannot be repaired during an epoch change."""

        def have_recovered() -> bool:
            problems = [self._tend(host) for host in hosts]
            return all(problem is None or _REJOIN in problem for problem in problems)

        wait.until("the members to recover before the newcomer starts", have_recovered, PATIENCE_SECONDS)

    def _tend(self, host: Host) -> str | None:
        """Restarts the replica if it has ended. Returns why it is not ready."""
        if host.has_only_keys:
            return self._rebuild_directory(host)
        if (last_words := host.collect_exit()) is not None:
            time.sleep(1)
            host.start(*["--lost-disk"] * ("--lost-disk" in last_words))
            return last_words
        status, reason = host.member.get("/readyz")
        if status != 200:
            return reason.strip()
        if host.is_restoring:
            self._recorder.add(Restored(self._recorder.now(), host.name))
        host.is_restoring = host.is_newcomer = False
        return None

    def _rebuild_directory(self, host: Host) -> str:
        """Starts a replica from only secrets.key. If it also needs an approval, its `/readyz` will say so."""
        downloads = (other.member.get("/cluster.toml") for other in self.members)
        text = next((text for status, text in downloads if status == 200), None)
        if text is None:
            return "no member serves /cluster.toml"
        file = self._cluster.lab.directory / f"{host.name}-cluster.toml"
        file.write_text(text)
        result = host.member.run("operator", "rejoin", file, "--fingerprint", self._cluster.fingerprint(), check=False)
        if result.returncode != 0:
            return result.stderr
        host.has_only_keys = False
        host.start()
        return "starting"

    def _rejoin(self, hosts: Sequence[Host], voters: Sequence[Host]) -> None:
        """Follows "Rejoin with secrets.key" in docs/on-call/recovery.md, with the replicas running."""
        epoch = self.progress().epoch
        files, fingerprints = [], []
        for host in hosts:
            self._recorder.add(Rejoined(self._recorder.now(), host.name))
            output = host.member.run("operator", "rejoin").stdout
            if not (fingerprint := re.search(r"(?m)^fingerprint (.+)$", output)):
                raise RuntimeError(f"{host.name} says that it must rejoin, but the command made no request: {output}")
            file = self._cluster.lab.directory / f"{host.name}.request"
            file.write_text(output)
            files.append(str(file))
            fingerprints.append(fingerprint[1])
        self.pass_proposal(["rejoin", *files], voters, PATIENCE_SECONDS, fingerprints)
        wait.until("the epoch change of a rejoin", lambda: self.progress().epoch > epoch, PATIENCE_SECONDS)
        for host in hosts:
            host.member.await_ready(PATIENCE_SECONDS)
            host.back_up(f"rejoined-{epoch}")
