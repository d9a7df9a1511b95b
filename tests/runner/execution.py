"""Runs one batch of tests."""

import subprocess
import tempfile
import time
from collections.abc import Mapping
from dataclasses import dataclass

from runner.suites import Batch

# A process that hangs must not hide the other results.
TIMEOUT = "40m"


@dataclass(frozen=True)
class Result:
    test: str
    seconds: float
    failure: str | None = None


def run(batch: Batch, environment: Mapping[str, str]) -> list[Result]:
    """A test passes only if the harness reports that. The tests after one that kills the process get a new process."""
    executable, waiting = batch.executable, sorted(batch.tests)
    options = ["--exact", "--include-ignored", "--test-threads=1", "--color=never"]
    finished: list[tuple[str, float, bool]] = []
    with tempfile.TemporaryFile("w+", errors="replace") as errors:
        with subprocess.Popen(
            ["timeout", "--foreground", TIMEOUT, executable.path, *options, *waiting],
            cwd=executable.package,
            env={**environment, "CARGO_MANIFEST_DIR": str(executable.package)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
            errors="replace",
        ) as process:
            lines, started, is_running = [], time.monotonic(), False
            for line in process.stdout or []:
                lines.append(line)
                is_running |= bool(waiting) and line.startswith(f"test {waiting[0]} ")
                # The output of a test's child process can stand between its name and its verdict.
                verdict = line.rstrip().rpartition(" ... ")[2]
                if is_running and verdict in ("ok", "FAILED"):
                    finished.append((waiting.pop(0), time.monotonic() - started, verdict == "ok"))
                    started, is_running = time.monotonic(), False
        errors.seek(0)
        output = f"{''.join(lines)}{errors.read()}exit status {process.returncode}"
    if waiting:
        finished.append((waiting.pop(0), time.monotonic() - started, False))
    elif process.returncode != 0 and all(passed for _, _, passed in finished):
        finished[-1] = (*finished[-1][:2], False)
    results = [Result(f"{executable.name} {test}", took, None if passed else output) for test, took, passed in finished]
    return results + (run(Batch(executable, waiting), environment) if waiting else [])
