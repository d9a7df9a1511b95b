"""Builds the test executables, and selects their tests."""

import json
import re
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

# The integration tests of `make test`: at least one for each subject. They may use only the Makefile's CORE packages.
CORE = (
    "agent::against_bind::",
    "ca::mutual_tls::",
    "cluster::end_to_end::",
    "dns::validators::",
    "layers::",
    "manual::documented_commands::",
    "manual::walkthrough::",
    "recovery::backup::",
    "titles::nsupdate::",
)
# Of the other integration tests, CI runs those that compare the code with the manual or a release. The rest take up to
# an hour on two cores.
CONTRACTS = ("compat::", "manual::", "reference::")
# Executables whose tests run whole clusters, with the prefixes of those that `make test` runs.
SELECTIONS: dict[str, tuple[str, ...]] = {
    "main": CORE,
    "torrens_sim": ("scenarios::golden::", "tests::a_seed_determines_its_run"),
    "torrens_engine": ("client::tests::clients_follow_",),
    "libraries": (),
    "access_model": (),
    "fuzz_sample": (),
}
# The slowest unit tests, mostly models and random runs. CI runs them, and `make test` omits them to stay short.
SLOW_UNIT_TESTS: dict[str, tuple[str, ...]] = {
    "torrens_ceremony": ("tests::a_member_that_restarts_at_any_step_",),
    "torrens_machine": ("requests::kind::tests::every_version_",),
    "torrens_order": ("restore_model::",),
    "torrens_registry": ("directory::tests::protection::model::", "signing::keyring::tests::model::"),
    "torrens_threshold": ("ecdsa::tests::pipelining::", "ecdsa::tests::workers::", "tests::retries::"),
    "torrens_zone": ("signed::tree::tests::the_tree_behaves_",),
}
# Debian has no Terraform; tests/agent/updates.rs explains how to run that test.
MANUAL = "terraform_"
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


def build(options: Sequence[str]) -> list[Executable]:
    """Returns the integration tests first, because they take longest."""
    command = ["cargo", "test", "--no-run", "--message-format=json-render-diagnostics", *options]
    messages = map(json.loads, subprocess.check_output(command, text=True).splitlines())
    found = [
        Executable(it["target"]["name"], Path(it["executable"]), Path(it["manifest_path"]).parent)
        for it in messages
        if it.get("executable") and it["profile"]["test"]
    ]
    return sorted(found, key=lambda it: (it.name != "main", it.name != "torrens_sim", it.name))


def suite_of(executable: Executable, test: str) -> str:
    """The smallest suite that has the test."""
    if test.startswith(SLOW_UNIT_TESTS.get(executable.name, ())):
        return "rest"
    if test.startswith(SELECTIONS.get(executable.name, "")):
        return "core"
    return "rest" if executable.name != "main" or test.startswith(CONTRACTS) else "all"


def select(executable: Executable, suite: str, pattern: str) -> Iterator[Batch]:
    long = executable.tests("--ignored")
    tests = [test for test in executable.tests() if test not in long]
    prefixes = SELECTIONS.get(executable.name, ()) + SLOW_UNIT_TESTS.get(executable.name, ())
    missing = [it for it in prefixes if not any(test.startswith(it) for test in tests)]
    assert not missing, f"{executable.name} has no such tests: {missing}"
    if suite == "long":
        tests = [test for test in long if MANUAL not in test]
    else:
        tests = [test for test in tests if suite in ("all", suite_of(executable, test))]
    tests = [test for test in tests if re.search(pattern, f"{executable.name} {test}")]
    size = 1 if suite == "long" or executable.name == "main" else UNIT_TESTS_PER_PROCESS
    return (Batch(executable, tests[start : start + size]) for start in range(0, len(tests), size))
