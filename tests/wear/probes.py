"""Reads a replica's resource use from the kernel and from its metrics."""

import contextlib
import os
from pathlib import Path

from lab.cluster import Member


def metrics(member: Member) -> dict[str, float]:
    """The series by name, without the prefix `torrens_`. Empty if the replica does not answer."""
    lines = member.get("/metrics", timeout=30)[1].splitlines()
    pairs = (line.removeprefix("torrens_").rsplit(" ", 1) for line in lines if line.startswith("torrens_"))
    return {name: float(value) for name, value in pairs}


def _proc(member: Member, name: str) -> Path:
    assert member.process is not None and member.is_running, f"{member.name} has stopped"
    return Path(f"/proc/{member.process.pid}/{name}")


def _fields_after(label: str, file: Path) -> list[str]:
    return file.read_text().partition(label)[2].split()


def memory_bytes(member: Member) -> int:
    return 1024 * int(_fields_after("RssAnon:", _proc(member, "status"))[0])


def open_files(member: Member) -> int:
    return len(list(_proc(member, "fd").iterdir()))


def cpu_seconds(member: Member) -> float:
    user, system = _fields_after(")", _proc(member, "stat"))[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def written_bytes(member: Member) -> int:
    return int(_fields_after("write_bytes:", _proc(member, "io"))[0])


def sent_bytes(member: Member) -> int:
    """Everything that the member's machine has sent, with headers."""
    return int(_fields_after("eth0:", _proc(member, "net/dev"))[8])


def disk_bytes(member: Member) -> int:
    """Counts hard links once."""
    sizes = {}
    for folder, _, files in os.walk(member.directory):
        for file in files:
            with contextlib.suppress(FileNotFoundError):
                stat = Path(folder, file).stat()
                sizes[stat.st_ino] = stat.st_size
    return sum(sizes.values())
