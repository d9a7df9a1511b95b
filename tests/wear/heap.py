"""Walks glibc's main heap, to distinguish a leak from free memory that the allocator retains.

It needs a 64-bit process with one arena. Each chunk's second word has its size, and a bit that says whether the
previous chunk is in use. Chunks in a thread's cache count as in use.
"""

import mmap
import os
import re
import signal
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from lab import wait

WORD = 8
PREVIOUS_IN_USE = 1
# A free chunk starts with its sizes and its links to other free chunks.
FREE_HEADER = 6 * WORD
PAGE = mmap.PAGESIZE
# In /proc/PID/pagemap. Unlike the bit for a present page, it is clear for the shared zero page.
PAGE_EXCLUSIVE = 1 << 56


@dataclass(frozen=True)
class Usage:
    """Anonymous memory in bytes, at one instant."""

    resident: int
    # The resident pages that lie wholly inside free chunks, which the next `malloc_trim` returns to the system.
    releasable: int
    # The heap's address range, resident or not.
    extent: int
    # The chunks in use by size class, and the memory outside the heap.
    allocated: dict[str, int]


def _walk(heap: bytes) -> list[tuple[range, bool]] | None:
    """Each chunk's offsets and whether it is in use. Returns None if the process was stopped during an allocation."""
    words, offset = memoryview(heap).cast("Q"), 0
    chunks, previous_in_use = [], []
    while offset + WORD < len(heap) and (header := words[offset // WORD + 1]) >= 2 * WORD:
        chunks.append(range(offset, offset + (header & -WORD)))
        previous_in_use.append(bool(header & PREVIOUS_IN_USE))
        offset = chunks[-1].stop
    return list(zip(chunks, [*previous_in_use[1:], False], strict=True)) if offset == len(heap) else None


def _read(file: str, start: int, end: int) -> bytes:
    with Path(file).open("rb", buffering=0) as opened:
        return os.pread(opened.fileno(), end - start, start)


def _snapshot(pid: int) -> Usage | None:
    os.kill(pid, signal.SIGSTOP)
    try:
        os.waitid(os.P_PID, pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        pattern = r"(?m)^(\w+)-(\w+) (.*)\n(?:.*\n)*?Anonymous: +(\d+)"
        mappings = re.findall(pattern, Path(f"/proc/{pid}/smaps").read_text())
        start, *_, end = [int(bound, 16) for *ends, name, _ in mappings if name.endswith("[heap]") for bound in ends]
        pages = memoryview(_read(f"/proc/{pid}/pagemap", start // PAGE * WORD, end // PAGE * WORD)).cast("Q")
        heap = _read(f"/proc/{pid}/mem", start, end)
    finally:
        os.kill(pid, signal.SIGCONT)
    if not (chunks := _walk(heap)):
        return None
    in_use: Counter[int] = Counter()
    releasable = 0
    for chunk, is_in_use in chunks:
        if is_in_use:
            in_use[1 << (len(chunk) - 1).bit_length()] += len(chunk)
        else:
            inside = pages[(chunk.start + FREE_HEADER + PAGE - 1) // PAGE : chunk.stop // PAGE]
            releasable += sum(PAGE for page in inside if page & PAGE_EXCLUSIVE)
    allocated = {f"chunks up to {size} bytes": in_use[size] for size in sorted(in_use)}
    allocated["outside the heap"] = sum(1024 * int(kib) for *_, name, kib in mappings if not name.endswith("[heap]"))
    return Usage(sum(1024 * int(kib) for *_, kib in mappings), releasable, end - start, allocated)


def usage(child_pid: int) -> Usage:
    """Stops the process briefly."""
    return wait.until("a consistent glibc heap", lambda: _snapshot(child_pid))
