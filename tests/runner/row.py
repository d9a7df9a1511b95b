"""A row of the table, the hash of its inputs, and its stored result."""

import hashlib
import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

# Each tier includes those before it.
TIERS = ("commit", "test", "ci", "issue", "release")
PASSED, FAILED, INTERRUPTED, NOT_RUN = "passed", "failed", "interrupted", "not-run"
# The inputs changed while the row ran, so its success applies to neither version.
STALE = "stale"
# The exit status of a command that could not check everything, as in Automake.
NOT_RUN_STATUS = 77
RELEASE_VERDICTS = Path(".ci/verdicts.txt")
_COMMON_INPUTS = (".ci", "tests/runner")
# A row's hash covers its own part of the table.
_NOT_IN_FOLDERS = (RELEASE_VERDICTS, RELEASE_VERDICTS.with_suffix(".partial"), Path("tests/runner/table.py"))


@dataclass(frozen=True)
class Row:
    name: str
    tier: str
    command: str
    # Files, folders and glob patterns. Only the folder `docs` includes its Markdown files.
    inputs: tuple[str, ...]
    # The argument of .ci/setup that installs what the row needs.
    tools: str = "build"
    # Commands that build its binaries. Each runs at most once in a run, outside the row's time limit.
    builds: tuple[str, ...] = ()
    minutes: float = 30
    seed: int | None = None
    # Prefixes of the Rust tests that it runs.
    tests: tuple[str, ...] = ()
    root: bool = False
    # It may be reported as not run without failing a tier. Its result depends on more than its inputs.
    internet: bool = False
    # Background rows run one at a time at the lowest priority, beside installations and the rows that mostly wait.
    background: bool = False
    waits: bool = False

    def files(self) -> Iterator[Path]:
        for pattern in (*_COMMON_INPUTS, *self.inputs):
            if not (paths := list(Path().glob(pattern))):
                raise FileNotFoundError(f"{self.name} has no input {pattern}")
            for path in paths:
                yield from _walk(path) if path.is_dir() else [path]

    def digest(self, context: str) -> str:
        total = hashlib.sha256(repr((self, context)).encode())
        for path in sorted(set(map(str, self.files()))):
            content = hashlib.sha256(Path(path).read_bytes()).digest()
            total.update(repr((path, os.access(path, os.X_OK), content)).encode())
        return total.hexdigest()[:20]


def _walk(folder: Path) -> Iterator[Path]:
    for directory, children, names in os.walk(folder):
        children[:] = [it for it in children if it not in ("target", "__pycache__")]
        for name in names:
            path = Path(directory, name)
            if path.is_file() and path not in _NOT_IN_FOLDERS and (folder.name == "docs" or path.suffix != ".md"):
                yield path


@dataclass(frozen=True)
class Result:
    verdict: str
    seconds: int
    digest: str


def load(file: Path) -> dict[str, Result]:
    lines = map(str.split, file.read_text().splitlines() if file.exists() else [])
    return {name: Result(verdict, int(seconds), digest) for name, verdict, seconds, digest in lines}


def save(file: Path, results: Mapping[str, Result]) -> None:
    """Replaces the file in one step, because a run can be killed at any time."""
    partial = file.with_suffix(".partial")
    partial.write_text(
        "".join(f"{name} {it.verdict} {it.seconds} {it.digest}\n" for name, it in sorted(results.items()))
    )
    partial.replace(file)
