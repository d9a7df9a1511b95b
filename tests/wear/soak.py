"""Runs a cluster with its real limits for weeks of consensus time.

Each step sets the clocks three days ahead, which renews signatures, and then issues certificates and updates records.
A replica accepts such a jump only when it starts, or when consensus confirms it. Three members therefore restart in
every step. The fourth never does, so that it shows leaks.

Consensus needs the last 40,000 rounds, or else the previous epoch. There are thus two ways to let blocks expire: one
long epoch, or a refresh of the key shares in every step, which is much cheaper.

A replica returns its write buffers and free heap to the system at each checkpoint, so every sample follows one. Within
seconds, compactions and updates touch up to 8 MiB of free pages again, so memory is read continuously around it. The
fourth member also serves a checkpoint in every pass, which fills a further cache.
"""

import math
import re
import time
from pathlib import Path

from lab import wait
from lab.clock import DAY, AdjustableClock
from lab.cluster import Cluster, Member
from lab.lab import Lab, stop
from wear import growth, probes
from wear.growth import PASS_STEPS, Record, Sample

MIB = 1 << 20
STEP_DAYS = 3
STEP_ROUNDS = 10_000
EPOCH_ROUNDS = 300
LOG_DAYS = 8
HISTORY_ENTRY_BYTES = 200
# Keeps a download below the rate limit of one client.
CHUNK_INTERVAL_SECONDS = 0.6
ECDSA_ZONE = "p256.example"
# Three renewals of this zone exceed the 16 MiB of IXFR history. In the other zones, that history expires by age.
BULKY_ZONE = "text.example"
SERVICE_UNIT = Path(__file__).resolve().parents[2] / "deploy/torrens-replica.service"


def set_http_option(member: Member, key: str, value: object) -> None:
    file = member.directory / "replica.toml"
    before, _, after = file.read_text().partition("[http]\n")
    others = re.sub(rf"(?m)^{key} = .*\n", "", after)
    file.write_text(f"{before}[http]\n{key} = {value}\n{others}")


def is_limited(metrics: dict[str, float]) -> bool:
    return any('kind="log-limited"' in series for series in metrics)


class Soak:
    def __init__(self, lab: Lab, record: Record) -> None:
        self.lab, self.record = lab, record
        # The service's allocator settings, but without the thread caches. Those fill so slowly, up to 8.4 MiB each,
        # that they look like a leak.
        [tunables] = re.findall(r"(?m)^Environment=GLIBC_TUNABLES=(.*)", SERVICE_UNIT.read_text())
        lab.environment["GLIBC_TUNABLES"] = f"{tunables}:glibc.malloc.tcache_count=0"
        self.cluster = Cluster(lab)
        text = " ".join(["x" * 250] * 60)
        self.cluster.found(
            policy=f'zonemd-names = 0\n[zone."{ECDSA_ZONE}."]\nalgorithm = "ecdsap256sha256"',
            records="$GENERATE 1-100 host$ A 192.0.2.1",
            other_zones={
                ECDSA_ZONE: "$GENERATE 1-20 host$ A 192.0.2.1",
                BULKY_ZONE: "\n".join(f"host{number} TXT {text}" for number in range(380)),
            },
        )
        self.veteran, *self.restarting = self.cluster.members
        # Only the limit on disk space deletes this member's blocks.
        self.cramped = self.restarting[-1]
        set_http_option(self.cramped, "log_days", 10_000)
        self.evictions = 0
        self.clock = AdjustableClock(lab.directory / "clock")
        for member in self.cluster.members:
            set_http_option(member, "submission_rate", 0)
            member.start(env=self.clock.environment() if member is self.veteran else None)
        for member in self.cluster.members:
            member.await_ready(600)

    def metric(self, name: str) -> float:
        return probes.metrics(self.veteran)[name]

    def advance_clocks(self) -> float:
        """Returns the CPU time in which a replica loads its state."""
        for member in self.restarting:
            member.stop()
        self.lab.clock_offset += STEP_DAYS * DAY
        self.clock.set(self.lab.clock_offset)
        # Two members are no quorum, so the first one does nothing but load.
        first, *others = self.restarting
        first.start()
        wait.until("the state to load", lambda: probes.metrics(first).get("abcast_height"), 600)
        seconds = probes.cpu_seconds(first)
        for member in others:
            member.start()
        for member in self.cluster.members:
            member.await_ready(600)
        wait.until("the renewal of all due signatures", self.is_renewed, 600, interval=1)
        return seconds

    def is_renewed(self) -> bool:
        metrics, now = probes.metrics(self.veteran), time.time() + self.lab.clock_offset
        labels = [f'{{zone="{zone}."}}' for zone in (self.cluster.zone, ECDSA_ZONE, BULKY_ZONE)]
        return all(
            metrics[f"zone_signed_until_seconds{zone}"] > now + metrics[f"zone_signature_margin_seconds{zone}"]
            for zone in labels
        )

    def bench(self, work: str, clients: int, metric: str, target: float) -> None:
        """Runs clients until the metric reaches the target. A client stops at its first failure."""
        options = (f"--cluster={self.cluster.file}", f"--concurrency={clients}", f"--names={clients}", "--seconds=900")
        load = self.lab.spawn("load", "torrens", "bench", work, *options)
        wait.until(f"{metric} to reach {target:.0f}", lambda: self.metric(metric) >= target, 900, interval=0.3)
        stop(load)

    def work(self, until_round: int) -> None:
        # A name can have 16 certificates.
        self.bench("cert", 2, "certificates_issued", self.metric("certificates_issued") + 2 * 16)
        self.bench("update", 1, "abcast_round", until_round)

    def await_checkpoint(self) -> int:
        """Returns the resident bytes at the moment when the checkpoint has released memory."""
        height, copies = self.metric("abcast_height"), self.veteran.directory / "data/copies"

        def is_made() -> bool:
            # An idle cluster makes no checkpoint.
            self.bench("update", 1, "operations_executed", self.metric("operations_executed") + 1)
            return any(copy.name.isdigit() and int(copy.name) > height for copy in copies.iterdir())

        with probes.watch_memory(self.veteran) as readings:
            wait.until("the next checkpoint", is_made, 180, interval=5)
            self.await_compactions()
        return min(readings)

    def await_compactions(self) -> None:
        # The replica releases its memory and starts to compact just after the checkpoint appears.
        time.sleep(1)
        wait.until("the compactions to finish", lambda: not probes.is_compacting(self.veteran), 180)

    def refresh(self) -> None:
        epoch = self.metric("epoch")
        self.cluster.pass_proposal("refresh")
        wait.until(
            "the next epoch",
            lambda: all(probes.metrics(member)["epoch"] > epoch for member in self.cluster.members),
            600,
            interval=1,
        )
        wait.until("its first commit", lambda: self.metric("abcast_round") < EPOCH_ROUNDS, 600)

    def expect(self, condition: bool, failure: str) -> None:
        """Records a failure. The run continues, because the later samples help to explain it."""
        if not condition:
            self.record.failures.append(f"day {self.lab.clock_offset // DAY}: {failure}")
            print(self.record.failures[-1], flush=True)

    def check_logs(self, cramped_before: dict[str, float]) -> None:
        veteran, cramped = probes.metrics(self.veteran), probes.metrics(self.cramped)
        days = veteran["log_retained_seconds"] / DAY
        self.expect(LOG_DAYS <= days < 2 * LOG_DAYS, f"the log covers {days:.1f} days")
        self.expect(not is_limited(veteran), "a complete log is reported as limited")
        self.expect(cramped["log_bytes"] <= cramped["log_limit_bytes"], "a log exceeds its limit")
        if cramped["log_retained_seconds"] < cramped_before["log_retained_seconds"] + DAY:
            self.expect(is_limited(cramped), "an eviction is not reported")
            self.evictions += 1

    def audit(self) -> list[object]:
        """Returns all gaps so far."""
        return list(self.lab.json("audit", "--once", "--dir", "audit", "--sample", "4")["gaps"])

    def download_checkpoint(self) -> Sample:
        """Reads the latest checkpoint as a new auditor does, and waits until the replica has closed it."""
        member, before = self.veteran, probes.memory_bytes(self.veteran)
        copies = member.directory / "data/copies"

        def open_latest() -> str | None:
            paths = (f"/v1/log/state/{copy.name}" for copy in copies.iterdir())
            return next((path for path in paths if member.get(path, timeout=60)[0] == 200), None)

        path, offset = wait.until("a signed checkpoint", open_latest), 0
        while (reply := member.get(f"{path}?offset={offset}&length={MIB}", timeout=60)) != (200, ""):
            assert reply[0] == 200, reply
            offset += MIB
            time.sleep(CHUNK_INTERVAL_SECONDS)
        serving = probes.memory_bytes(member)

        def is_open() -> bool:
            return any(file.is_relative_to(copies) for file in probes.open_files(member))

        assert offset > 0 and is_open(), "the replica has not served a checkpoint"
        wait.until("the idle checkpoint to be closed", lambda: not is_open(), 180, interval=1)
        return {"memory before serving, MiB": before / MIB, "memory while serving, MiB": serving / MIB}

    def sample(self, restart_seconds: float, resident_bytes: int) -> Sample:
        metrics, files = probes.metrics(self.veteran), probes.file_sizes(self.veteran)
        memory = probes.heap_usage(self.veteran)
        history = HISTORY_ENTRY_BYTES * metrics["operations_executed"]
        return {
            "day": self.lab.clock_offset // DAY,
            "round": metrics["abcast_round"],
            growth.MEMORY.name: resident_bytes / MIB,
            growth.PEAK.name: probes.peak_memory_bytes(self.veteran) / MIB,
            growth.ALLOCATED.name: sum(memory.allocated.values()) / MIB,
            growth.DISK.name: (sum(files.values()) - history) / MIB,
            growth.LOG.name: metrics["log_bytes"] / MIB,
            growth.FILES.name: len(probes.open_files(self.veteran)),
            growth.RESTART.name: restart_seconds,
            growth.CERTIFICATES.name: metrics["certificates_issued"],
            "resident, MiB": memory.resident / MIB,
            "releasable, MiB": memory.releasable / MIB,
            "heap extent, MiB": memory.extent / MIB,
            **memory.allocated,
            **metrics,
            **files,
        }


def run(lab: Lab, scale: int, changes_epochs: bool, samples_file: Path) -> None:
    steps = 3 * PASS_STEPS * scale + 1
    record = Record(steps)
    record.save(samples_file)
    soak = Soak(lab, record)
    cramped = probes.metrics(soak.cramped)
    gaps: list[object] = []
    print(f"Saving the samples in {samples_file}", growth.HEADING, sep="\n", flush=True)
    for step in range(1, steps + 1):
        restart_seconds = soak.advance_clocks()
        if step > PASS_STEPS + 2:
            soak.check_logs(cramped)
        cramped = probes.metrics(soak.cramped)
        if step == PASS_STEPS + 2:
            set_http_option(soak.cramped, "log_mib", math.ceil(cramped["log_bytes"] / MIB))
        if step == steps:
            soak.expect(soak.audit() == gaps, "an auditor that was off for over a week has a new gap")
            soak.expect(soak.evictions >= 3, f"the limit on disk space applied only {soak.evictions} times")
        if changes_epochs:
            soak.refresh()
        soak.work(EPOCH_ROUNDS if changes_epochs else step * STEP_ROUNDS)
        # An epoch change includes a checkpoint.
        resident_bytes = probes.memory_bytes(soak.veteran) if changes_epochs else soak.await_checkpoint()
        sample = soak.sample(restart_seconds, resident_bytes)
        print(growth.format_row(sample), flush=True)
        if step == steps - 3:
            gaps = soak.audit()
        if step % PASS_STEPS == (steps - 3) % PASS_STEPS:
            sample |= soak.download_checkpoint()
        record.samples.append(sample)
        record.save(samples_file)
    record.check()
