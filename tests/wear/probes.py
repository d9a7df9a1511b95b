"""Reads a replica's resource use from the kernel and from its metrics."""

import contextlib
import os
import re
import threading
from collections.abc import Iterator
from pathlib import Path

from lab.cluster import Member
from wear import heap


def metrics(member: Member) -> dict[str, float]:
    """The series by name, without the prefix `torrens_`. Empty if the replica does not answer."""
    lines = member.get("/metrics", timeout=30)[1].splitlines()
    pairs = (line.removeprefix("torrens_").rsplit(" ", 1) for line in lines if line.startswith("torrens_"))
    return {name: float(value) for name, value in pairs}


def _pid(member: Member) -> int:
    assert member.process is not None and member.is_running, f"{member.name} has stopped"
    return member.process.pid


def _proc(member: Member, name: str) -> Path:
    return Path(f"/proc/{_pid(member)}/{name}")


def _fields_after(label: str, file: Path) -> list[str]:
    return file.read_text().partition(label)[2].split()


def memory_bytes(member: Member) -> int:
    return 1024 * int(_fields_after("RssAnon:", _proc(member, "status"))[0])


def peak_memory_bytes(member: Member) -> int:
    """The highest resident size since the start, including mapped files."""
    return 1024 * int(_fields_after("VmHWM:", _proc(member, "status"))[0])


@contextlib.contextmanager
def watch_memory(member: Member) -> Iterator[list[int]]:
    """Appends `memory_bytes` to the list every 10 ms."""
    readings, finished = [memory_bytes(member)], threading.Event()

    def watch() -> None:
        while not finished.wait(0.01):
            readings.append(memory_bytes(member))

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        yield readings
    finally:
        finished.set()
        thread.join()


def heap_usage(member: Member) -> heap.Usage:
    return heap.usage(_pid(member))


def is_compacting(member: Member) -> bool:
    """Whether one of RocksDB's background threads is running, or is waiting for the CPU or the disk."""
    for thread in _proc(member, "task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if re.search(r"\(rocksdb:\w+\) [RD]", (thread / "stat").read_text()):
                return True
    return False


def open_files(member: Member) -> list[Path]:
    files = []
    for descriptor in _proc(member, "fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            files.append(descriptor.readlink())
    return files


def cpu_seconds(member: Member) -> float:
    user, system = _fields_after(")", _proc(member, "stat"))[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def written_bytes(member: Member) -> int:
    return int(_fields_after("write_bytes:", _proc(member, "io"))[0])


def sent_bytes(member: Member) -> int:
    """Everything that the member's machine has sent, with headers."""
    return int(_fields_after("eth0:", _proc(member, "net/dev"))[8])


def file_sizes(member: Member) -> dict[str, int]:
    """The bytes of each file. Of several hard links, only the last in alphabetical order is listed."""
    by_inode = {}
    for path in sorted(Path(folder, file) for folder, _, files in os.walk(member.directory) for file in files):
        with contextlib.suppress(FileNotFoundError):
            stat = path.stat()
            by_inode[stat.st_ino] = f"./{path.relative_to(member.directory)}", stat.st_size
    return dict(by_inode.values())
