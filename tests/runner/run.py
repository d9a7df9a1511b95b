"""Runs the selected checks, except those that have passed on the same inputs. With CI=true, it runs them all."""

import argparse
import fcntl
import itertools
import os
import random
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import Path

from runner.execution import Executor
from runner.row import FAILED, INTERRUPTED, NOT_RUN, PASSED, RELEASE_VERDICTS, STALE, TIERS, Result, Row, load, save

# These variables change or narrow what a row checks.
SETTINGS = ("TORRENS_", "PROPTEST_", "RUSTFLAGS", "CARGO_PROFILE_", "ROCKSDB_")


def select(table: Sequence[Row], words: Sequence[str]) -> list[Row]:
    def matches(row: Row, word: str) -> bool:
        return TIERS.index(row.tier) <= TIERS.index(word) if word in TIERS else fnmatchcase(row.name, word)

    for word in words:
        if not any(matches(row, word) for row in table):
            sys.exit(f"error: no tier or row matches '{word}'; `.ci/run --list release` lists the rows")
    return [row for row in table if any(matches(row, word) for word in words)]


def duration(seconds: float) -> str:
    return f"{int(seconds) // 60:3}:{int(seconds) % 60:02}"


class Run:
    def __init__(
        self, table: Sequence[Row], rows: Sequence[Row], executor: Executor, again: bool, is_release: bool
    ) -> None:
        self._rows = rows
        self._executor = executor
        self._is_release = is_release
        self._file = executor.logs / "verdicts.txt"
        self._lock = threading.Lock()
        settings = sorted(it for it in os.environ.items() if it[0].startswith(SETTINGS))
        self._context = repr((subprocess.getoutput("rustc --version"), settings))
        self._digests = {row.name: row.digest(self._context) for row in rows}
        self._stored = load(self._file)
        # Only the release tier trusts another machine: `make test` in a new clone must test this one.
        for name, result in load(RELEASE_VERDICTS).items() if is_release else []:
            if name not in self._stored or result.digest == self._digests.get(name) != self._stored[name].digest:
                self._stored[name] = result
        self._stored = {row.name: self._stored[row.name] for row in table if row.name in self._stored}
        self._earlier = {} if again else dict(self._stored)
        self._results = {row.name: self._earlier[row.name] for row in rows if self._has_passed(row)}
        self._reused = set(self._results)

    def _has_passed(self, row: Row) -> bool:
        result = self._earlier.get(row.name)
        is_current = result is not None and (result.verdict, result.digest) == (PASSED, self._digests[row.name])
        return is_current and not row.internet

    def _has_failed(self, row: Row) -> bool:
        return row.name in self._earlier and self._earlier[row.name].verdict in (FAILED, INTERRUPTED)

    def _record(self, row: Row, verdict: str, seconds: float = 0) -> None:
        with self._lock:
            self._results[row.name] = self._stored[row.name] = Result(verdict, round(seconds), self._digests[row.name])
            self._save()

    def _save(self) -> None:
        save(self._file, self._stored)
        if self._is_release:
            save(RELEASE_VERDICTS, self._stored)

    def _check(self, row: Row) -> None:
        if self._executor.stopped.is_set():
            return
        self._record(row, INTERRUPTED)
        started = time.monotonic()
        verdict = self._executor.run(row)
        seconds = time.monotonic() - started
        if verdict == PASSED and row.digest(self._context) != self._digests[row.name]:
            verdict = STALE
        self._record(row, verdict, seconds)
        print(f"=== {self.describe(row)}", flush=True)

    def execute(self) -> None:
        self._save()
        pending = [row for row in self._rows if row.name not in self._reused]
        pending.sort(key=lambda it: not self._has_failed(it))
        background: list[Future[None]] = []
        with ThreadPoolExecutor(1) as lane:
            for index, row in enumerate(pending):
                if self._executor.stopped.is_set():
                    break
                is_installed = self._executor.install(row)
                if not row.background and not row.waits:
                    wait(background)
                if not is_installed:
                    self._record(row, NOT_RUN)
                elif not self._executor.build(row):
                    self._record(row, INTERRUPTED if self._executor.stopped.is_set() else FAILED)
                elif row.background:
                    # A later build would take the processor from this row while its time limit runs.
                    for beside in itertools.takewhile(lambda it: it.background or it.waits, pending[index:]):
                        self._executor.build(beside)
                    background.append(lane.submit(self._check, row))
                else:
                    self._check(row)
        for it in background:
            it.result()

    def describe(self, row: Row) -> str:
        result = self._results.get(row.name, Result(NOT_RUN, 0, ""))
        note = " (stored)" if row.name in self._reused else ""
        if result.verdict == STALE:
            note = " (its inputs changed during the run)"
        elif result.verdict != PASSED and row.name in self._results:
            note = f" (see {self._executor.log(row)})"
        return f"{duration(result.seconds)}  {result.verdict:11} {row.name}{note}"

    def report(self, seconds: float) -> bool:
        verdicts = {name: it.verdict for name, it in self._results.items()}
        passed = [row for row in self._rows if verdicts.get(row.name) == PASSED]
        excused = [row for row in self._rows if row.internet and verdicts.get(row.name) == NOT_RUN]
        failed = [row for row in self._rows if row not in passed + excused]
        passed.sort(key=lambda it: -self._results[it.name].seconds)
        print("=== summary", *map(self.describe, passed + excused + failed), sep="\n")
        print(f"{duration(seconds)}  for this run, with installations and builds")
        print(f"{len(passed)} passed, {len(failed)} failed, {len(excused)} skipped")
        return not failed


def try_seeds(rows: Sequence[Row], executor: Executor, seed: int | None, minutes: float) -> bool:
    """Runs each row with `seed`, or else the rows in turn with random seeds. Stores no verdict."""
    deadline = time.monotonic() + 60 * minutes
    passed, failures = 0, []
    for row in itertools.cycle(rows) if seed is None else rows:
        row = replace(row, seed=random.randrange(10**12) if seed is None else seed)
        trial = replace(row, name=f"{row.name}-seed-{row.seed}")
        if not (executor.install(trial) and executor.build(trial)):
            failures.append(f"{row.name} did not run: see {executor.log(trial)}")
            break
        verdict = executor.run(trial)
        if verdict == INTERRUPTED:
            break
        if verdict == PASSED:
            passed += 1
            executor.log(trial).unlink()
        else:
            failures.append(f"replay: .ci/run --seed {row.seed} {row.name}  # see {executor.log(trial)}")
            print(failures[-1], flush=True)
        if seed is None and time.monotonic() > deadline:
            break
    print("=== summary", *failures, f"{passed} passed, {len(failures)} failed", sep="\n")
    return not failures and not executor.stopped.is_set()


def main(table: Sequence[Row]) -> bool:
    parser = argparse.ArgumentParser(prog=".ci/run", description=__doc__)
    parser.add_argument("selection", nargs="+", help=f"tiers ({', '.join(TIERS)}), rows, or patterns such as 'hosts-*'")
    parser.add_argument("--without", action="append", default=[], metavar="NAME", help="omit a tier, row or pattern")
    parser.add_argument("--again", action="store_true", help="ignore the stored results")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--list", action="store_true", help="only show the rows, and which of them have passed")
    mode.add_argument("--explore", type=float, metavar="MINUTES", help="start seeded rows with new seeds for this long")
    mode.add_argument("--seed", type=int, help="run the seeded rows with this seed")
    options = parser.parse_args()
    has_other_seeds = options.explore is not None or options.seed is not None
    omitted = select(table, options.without)
    rows = [it for it in select(table, options.selection) if it not in omitted]
    rows = [it for it in rows if it.seed is not None or not has_other_seeds]
    if not rows:
        sys.exit("error: the selection has no row to run")

    started = time.monotonic()
    executor = Executor(Path(os.environ.get("CARGO_TARGET_DIR") or "target").absolute())
    with (executor.logs / "lock").open("w") as lock:
        try:
            if not options.list:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit(f"error: another run is using {executor.logs}")
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: executor.stopped.set())
        if has_other_seeds:
            return try_seeds(rows, executor, options.seed, options.explore or 0)
        again = options.again or os.environ.get("CI") == "true"
        run = Run(table, rows, executor, again, "release" in options.selection)
        if options.list:
            print(*(f"{row.tier:8}{run.describe(row)}" for row in rows), sep="\n")
            return True
        run.execute()
        return run.report(time.monotonic() - started)
