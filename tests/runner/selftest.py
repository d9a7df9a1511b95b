"""Tests the runner on small tables in a temporary directory, and checks that the real table omits nothing."""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable, Iterable
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

from drills import procedures
from drills.drill import DRILLS
from forgery.runs import RELEASES as FORGERY_RELEASES
from forgery.runs import RUNS
from hosts.__main__ import SCENARIOS
from hosts.upgrade import RELEASES as HOSTS_RELEASES
from runner import table
from runner.row import RELEASE_VERDICTS, TIERS, Row, load
from runner.run import SETTINGS, select
from runner.rust import longest_prefix

TESTS = Path(__file__).resolve().parents[1]
# Leaves a child in the background, and then hangs unless the file `go` exists.
HANG = "sleep 60 & echo $! >child.new; mv child.new child; test -e go || wait"
TEST_EXECUTABLE = """#!/bin/sh
case "$*" in
*--list*--ignored) echo "a::slow: test" ;;
*--list*) printf '%s: test\\n' a::slow a::one a::b::two skips ;;
*skips) echo "skipped skips" >>"$TORRENS_SKIPPED_TESTS"; echo "test skips ... ok" ;;
*) shift 4; for test; do echo "$test" >>trace; echo "test $test ... ok"; done ;;
esac
"""


def row(name: str, command: str = "true", tier: str = "commit", inputs: str = "src") -> Row:
    return Row(name, tier, f"echo {name} >>trace; {command}", (inputs,))


class Runner(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for file in ("src/lib.rs", "docs/page.md", "tests/runner/table.py"):
            self.write(file, "")
        self.write(".ci/setup", '#!/bin/sh\ntest "$1" != missing\n')
        self.write("bin/rustc", "#!/bin/sh\n")
        self.environment = {"PATH": f"{self.root}/bin:{os.environ['PATH']}", "PYTHONPATH": str(TESTS)}
        self.rows: list[Row] = []

    def write(self, name: str, text: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)
        (self.root / name).chmod(0o755)

    def start(self, *arguments: str) -> subprocess.Popen[str]:
        self.write("trace", "")
        program = f"from runner.run import *; sys.exit(not main({self.rows!r}))"
        command = [sys.executable, "-B", "-c", program, *arguments]
        return subprocess.Popen(
            command, cwd=self.root, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def check(self, arguments: str, status: int, ran: str | None) -> str:
        process = self.start(*arguments.split())
        output = process.communicate(timeout=50)[0]
        self.assertNotIn("Traceback", output)
        self.assertEqual(process.returncode, status, output)
        if ran is not None:
            self.assertEqual((self.root / "trace").read_text().split(), ran.split(), output)
        return output

    def eventually(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 30
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

    def assert_child_ends(self) -> None:
        command = ["ps", "-o", "stat=", "-p", (self.root / "child").read_text().strip()]
        self.eventually(lambda: subprocess.run(command, capture_output=True, check=False).stdout[:1] in (b"", b"Z"))

    def resume_after(self, number: signal.Signals) -> None:
        self.rows = [row("a"), row("b", HANG), row("c")]
        process = self.start("commit")
        self.eventually((self.root / "child").exists)
        process.send_signal(number)
        process.communicate(timeout=30)
        self.assertNotEqual(process.returncode, 0)
        self.assert_child_ends()
        self.write("go", "")
        self.assertIn("\n3 passed, 0 failed", self.check("commit", 0, "b c"))
        self.assert_child_ends()

    def test_resumes_after_a_kill(self) -> None:
        self.resume_after(signal.SIGKILL)

    def test_resumes_after_an_interruption(self) -> None:
        self.resume_after(signal.SIGINT)

    def test_the_time_limit_kills_the_process_group(self) -> None:
        self.rows = [replace(row("a", HANG), minutes=0.05), row("b")]
        self.assertIn("killed after", self.check("commit", 1, "a b"))
        self.assert_child_ends()

    def test_only_changed_rows_run_again(self) -> None:
        self.rows = [row("code"), row("manual", inputs="docs")]
        self.check("commit", 0, "code manual")
        self.check("commit", 0, "")
        self.write("docs/page.md", "edited")
        self.check("commit", 0, "manual")
        self.write("src/new/file.rs", "")
        self.check("commit", 0, "code")
        self.rows[1] = row("manual", ": another command", inputs="docs")
        self.check("commit", 0, "manual")
        self.environment[f"{SETTINGS[0]}MUTANT"] = "One"
        self.check("commit", 0, "code manual")

    def test_an_edit_during_the_run_is_not_a_pass(self) -> None:
        self.rows = [row("a", "echo edited >src/lib.rs")]
        self.check("commit", 1, "a")
        self.write("src/lib.rs", "")
        self.check("commit", 1, "a")

    def test_failed_rows_run_first(self) -> None:
        self.rows = [row("a"), row("b", "test -e go")]
        self.assertIn("\n1 passed, 1 failed", self.check("commit", 1, "a b"))
        self.write("src/lib.rs", "edited")
        self.write("go", "")
        self.check("commit", 0, "b a")

    def test_an_empty_selection_fails(self) -> None:
        self.rows = [row("a")]
        for arguments in ("b", "a b*", "a --without a", "a --explore 1"):
            self.check(arguments, 1, "")

    def test_not_run_is_not_passed(self) -> None:
        self.rows = [row("a", "exit 77"), replace(row("b"), tools="missing")]
        for _ in range(2):
            self.assertRegex(self.check("commit", 1, "a"), r"(?s)summary.*not-run +a.*not-run +b")

    def test_only_a_row_that_needs_the_internet_may_not_run(self) -> None:
        self.rows = [replace(row("a", 'exit "$(cat status)"'), internet=True)]
        for status, expected, verdict in ((77, 0, "not-run"), (0, 0, "passed"), (1, 1, "failed")):
            self.write("status", str(status))
            self.assertRegex(self.check("commit", expected, "a"), rf"summary\n.* {verdict} +a")

    def test_builds_run_once_and_before_their_rows(self) -> None:
        self.rows = [replace(row(it), builds=("echo build >>trace; test -e go",)) for it in "ab"]
        self.check("commit", 1, "build")
        self.write("go", "")
        self.check("b", 0, "build b")

    def test_background_rows_overlap_only_with_rows_that_wait(self) -> None:
        lint = Row("lint", "ci", "until test -e go; do sleep 0.1; done; sleep 1; echo lint >>trace; false", ("src",))
        self.rows = [replace(lint, background=True), replace(row("a", "touch go"), waits=True), row("b")]
        self.check("ci", 1, "a lint b")

    def test_no_build_starts_beside_a_background_row(self) -> None:
        waiting = replace(row("b", "sleep 1"), waits=True, builds=("sleep 1; echo build >>trace",))
        lint = Row("lint", "ci", "grep -q build trace", ("src",), background=True)
        self.rows = [lint, waiting, replace(row("c"), builds=("echo later >>trace",))]
        self.check("ci", 0, "build b later c")

    def test_ci_ignores_stored_results(self) -> None:
        self.rows = [row("a")]
        self.check("release", 0, "a")
        self.environment["CI"] = "true"
        self.check("release", 0, "a")

    def test_another_machine_continues_only_the_release_tier(self) -> None:
        self.rows = [row("a"), row("b", "test -e go", "release")]
        self.check("commit", 0, "a")
        self.assertFalse((self.root / RELEASE_VERDICTS).exists())
        self.check("release", 1, "b")
        self.write("go", "")
        self.environment["CARGO_TARGET_DIR"] = "second"
        self.check("release", 0, "b")
        self.assertEqual([it.verdict for it in load(self.root / RELEASE_VERDICTS).values()], ["passed"] * 2)
        self.environment["CARGO_TARGET_DIR"] = "third"
        self.check("commit", 0, "a")

    def test_exploring_prints_a_replay_and_stores_no_verdict(self) -> None:
        self.rows = [replace(row("a", 'echo "seed $SEED."; test $SEED = 7'), seed=7), row("b")]
        self.check("commit", 0, "a b")
        replay, seed = re.findall(r"replay: .ci/run (--seed (\d+) a)", self.check("commit --explore 0", 1, "a"))[0]
        self.assertIn(f"seed {seed}.", self.check(replay, 1, "a"))
        self.check("commit", 0, "")

    def test_rust_rows_select_by_the_longest_prefix(self) -> None:
        self.write("executable", TEST_EXECUTABLE)
        self.write(".cargo/config.toml", "[env]")
        paths = {"executable": f"{self.root}/executable", "manifest_path": f"{self.root}/Cargo.toml"}
        report = {"target": {"name": "main"}, "profile": {"test": True}, **paths}
        self.write("target/tmp/executables.json", json.dumps(report))
        for selection, status, ran in (
            ("'main a::' --without 'main a::b::'", 0, "a::one"),
            ("'long '", 0, "a::slow"),
            ("'main a::' 'main renamed::'", 1, ""),
            ("'main skips'", 1, ""),
        ):
            python = shlex.join(["env", f"PYTHONPATH={TESTS}", sys.executable])
            self.rows = [Row("a", "commit", f"{python} -B -m runner.rust {selection}", ("src",))]
            self.check("a", status, ran)


class Table(unittest.TestCase):
    def arguments(self, module: str) -> list[list[str]]:
        """The arguments with which the release tier's own rows call this Python module."""
        commands = [it.command.partition(f" -m {module} ")[2] for it in table.ROWS if it.tier == "release"]
        return [shlex.split(it) for it in commands if it]

    def assert_each_runs_once(self, module: str, names: Iterable[str]) -> None:
        for name in names:
            self.assertEqual(sum(bool(re.search(it[0], name)) for it in self.arguments(module)), 1, name)

    def test_rows_are_well_formed(self) -> None:
        names = [it.name for it in table.ROWS]
        self.assertEqual(len({*names, *TIERS}), len(names) + len(TIERS))
        self.assertEqual([it.name for it in table.ROWS if it.minutes > 30], ["wear-one-epoch"])
        for it in table.ROWS:
            self.assertEqual("$SEED" in it.command, it.seed is not None, it.name)
            self.assertRegex(Path(".ci/setup").read_text(), rf"\n{it.tools}\)")
            for binary, build in ((table.DEBUG_BINARY, table.DEBUG), (table.DIST_BINARY, table.DIST)):
                self.assertTrue(binary not in it.command or build in it.builds, it.name)

    def test_tiers_nest(self) -> None:
        tiers = [set(select(table.ROWS, [it])) for it in TIERS]
        for smaller, larger in pairwise(tiers):
            self.assertLess(smaller, larger)
        self.assertEqual(tiers[-1], set(table.ROWS))

    def test_every_rust_test_has_one_row(self) -> None:
        prefixes = [prefix for it in table.ROWS for prefix in it.tests]
        self.assertEqual(len(prefixes), len(set(prefixes)))
        self.assertIn("", prefixes)
        for name in (f"{prefix}new" for prefix in prefixes):
            owners = []
            for it in (it for it in table.ROWS if it.tests):
                passed = shlex.split(it.command.rpartition("runner.rust")[2])
                owners += [it] if longest_prefix(name, passed) in it.tests else []
            self.assertEqual(len(owners), 1, name)
            self.assertEqual(owners[0].tier == "release", name.startswith("long "), name)

    def test_every_drill_container_and_release_has_a_row(self) -> None:
        procedures.load()
        self.assert_each_runs_once("drills", DRILLS)
        self.assert_each_runs_once("forgery", (it.name for it in RUNS))
        self.assertEqual({it[1] for it in self.arguments("hosts")}, {*SCENARIOS, "founding"})
        self.assertEqual(set(table.JOINED_BY), {*HOSTS_RELEASES, *FORGERY_RELEASES})
        self.assertEqual(set(table.RELEASES), {it.name for it in (TESTS / "compat/surface").iterdir() if it.is_dir()})

    def test_a_row_that_reads_the_manual_has_it_as_an_input(self) -> None:
        for it in (it for it in table.ROWS if "docs" not in it.inputs):
            for subject in re.findall(r"\bmain (\w+)::\n", "".join(f"{prefix}\n" for prefix in it.tests)):
                for file in (TESTS / subject).rglob("*.rs"):
                    self.assertNotRegex(file.read_text(), r'\bPage::|"docs/', it.name)

    def test_the_manual_is_no_input_of_other_rows(self) -> None:
        (unit,) = select(table.ROWS, ["unit"])
        self.assertEqual([it for it in unit.files() if it.suffix == ".md"], [])


if __name__ == "__main__":
    unittest.main()
