"""Runs Rust tests from all test executables in one pool, and prints how long each takes."""

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

from runner.row import NOT_RUN_STATUS

# Shorter than a row's limit, so that the log names a test that hangs.
TIMEOUT = "25m"
# Unit tests share their fixtures within a process.
UNIT_TESTS_PER_PROCESS = 25


@dataclass(frozen=True)
class Executable:
    name: str
    path: Path
    package: Path

    def tests(self, *options: str) -> list[str]:
        listing = subprocess.check_output([self.path, "--list", "--format=terse", *options], text=True)
        return re.findall(r"^(.*): test$", listing, re.MULTILINE)


@dataclass(frozen=True)
class Batch:
    """Tests that one process runs in sequence."""

    executable: Executable
    tests: Sequence[str]


@dataclass(frozen=True)
class Result:
    test: str
    seconds: float
    failure: str | None = None


def executables() -> list[Executable]:
    """Reads the build's report, because Clippy may hold Cargo's lock. The slowest tests come first."""
    messages = map(json.loads, Path(os.environ["TARGET"], "tmp/executables.json").read_text().splitlines())
    found = [
        Executable(it["target"]["name"], Path(it["executable"]), Path(it["manifest_path"]).parent)
        for it in messages
        if it.get("executable") and it["profile"]["test"]
    ]
    return sorted(found, key=lambda it: (it.name != "main", it.name != "torrens_sim", it.name))


def longest_prefix(name: str, prefixes: Sequence[str]) -> str | None:
    return max(filter(name.startswith, prefixes), key=len, default=None)


def select(prefixes: Sequence[str], without: Sequence[str]) -> list[Batch]:
    batches, unused = [], set(prefixes)
    for executable in executables():
        long = executable.tests("--ignored")
        tests = []
        for test in executable.tests():
            prefix = longest_prefix(f"{'long ' if test in long else ''}{executable.name} {test}", [*prefixes, *without])
            if prefix is not None and prefix in prefixes:
                unused.discard(prefix)
                tests.append(test)
        size = 1 if executable.name == "main" or set(tests) & set(long) else UNIT_TESTS_PER_PROCESS
        batches += [Batch(executable, tests[start : start + size]) for start in range(0, len(tests), size)]
    if unused:
        sys.exit(f"error: these prefixes select no test: {sorted(unused)}")
    return batches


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


def main() -> int:
    parser = argparse.ArgumentParser(prog="runner.rust", description=__doc__)
    parser.add_argument("prefixes", nargs="+", help="prefixes of '[long ]EXECUTABLE TEST'")
    parser.add_argument("--without", nargs="*", default=[], help="longer prefixes, to omit")
    options = parser.parse_args()
    batches = select(options.prefixes, options.without)
    total = sum(len(batch.tests) for batch in batches)
    # One more process than cores keeps the processor busy while a test waits for a server.
    jobs = int(os.environ.get("RUST_TEST_THREADS", (os.cpu_count() or 1) + 1))

    results: list[Result] = []
    with tempfile.NamedTemporaryFile("r") as skips, ThreadPoolExecutor(jobs) as pool:
        defaults = tomllib.loads(Path(".cargo/config.toml").read_text())["env"]
        environment = {**defaults, **os.environ, "TORRENS_SKIPPED_TESTS": skips.name}
        for done in as_completed([pool.submit(run, batch, environment) for batch in batches]):
            for result in done.result():
                results.append(result)
                verdict = "FAILED" if result.failure else "ok"
                print(f"[{len(results)}/{total}] {verdict} {result.seconds:.1f} s {result.test}", flush=True)
            for output in {result.failure for result in done.result() if result.failure}:
                print(output, flush=True)
        skipped = sorted(set(skips.read().splitlines()))

    failed = [f"FAILED {result.test}" for result in results if result.failure]
    counts = f"{total - len(failed) - len(skipped)} passed, {len(failed)} failed, {len(skipped)} skipped"
    print(*skipped, *failed, counts, sep="\n")
    return 1 if failed else NOT_RUN_STATUS if skipped else 0


if __name__ == "__main__":
    sys.exit(main())
