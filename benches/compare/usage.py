"""The CPU time and memory of single processes and threads, from proc(5)."""

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from processes import Failure

REPLICAS = 4


def replica_processes(cluster: Path) -> list[Path]:
    """The directories in /proc of a testbed's replicas."""
    return [Path("/proc", file.read_text().strip()) for file in sorted(cluster.parent.glob("replica-*/pid"))]


def cpu_seconds(task: Path) -> float:
    fields = (task / "stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory_mib(process: Path, field: str) -> float:
    """`VmRSS` is the resident size, and `VmHWM` its peak."""
    for line in (process / "status").read_text().splitlines():
        if line.startswith(f"{field}:"):
            return int(line.split()[1]) / 1024
    raise Failure(f"process {process.name} has exited")


def reset_peak(process: Path) -> None:
    (process / "clear_refs").write_text("5")


def core_thread(process: Path) -> Path:
    for task in sorted((process / "task").iterdir(), key=lambda task: int(task.name)):
        with contextlib.suppress(OSError):
            if (task / "comm").read_text() == "core\n":
                return task
    raise Failure(f"process {process.name} has no core thread")


@contextlib.contextmanager
def core_thread_share(cluster: Path) -> Iterator[Callable[[float], float]]:
    """Yields a function that returns the core threads' share of the replicas' CPU time in the last so many seconds."""
    processes = replica_processes(cluster)
    threads = [core_thread(process) for process in processes]

    def sample() -> tuple[float, float, float]:
        return time.monotonic(), sum(map(cpu_seconds, threads)), sum(map(cpu_seconds, processes))

    def keep_sampling() -> None:
        while not done.wait(0.25):
            samples.append(sample())

    def share(seconds: float) -> float:
        now, core, total = sample()
        _, core_before, total_before = min(samples, key=lambda earlier: abs(now - seconds - earlier[0]))
        return (core - core_before) / (total - total_before) if total > total_before else 0

    samples, done, sampler = [sample()], threading.Event(), threading.Thread(target=keep_sampling)
    sampler.start()
    try:
        yield share
    finally:
        done.set()
        sampler.join()
