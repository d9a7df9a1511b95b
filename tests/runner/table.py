"""Every check of the project, in the order of execution.

Commands run in bash, in the repository's root. $TARGET is Cargo's target directory, and $SEED is the row's seed.
"""

import shlex
from dataclasses import replace
from glob import glob

from runner.row import NOT_RUN_STATUS, Row

# Newest first.
RELEASES = ("e28d6614", "680fe25b", "766affaf", "b77f640c", "a0e7fcb1", "5139d82")
# The releases whose joined machines need a migration.
JOINED_BY = ("766affaf", "680fe25b")

# Inputs. The binaries embed the commit id, so their sources stand for them.
SOURCE = ("src", "Cargo.*", ".cargo", "config", "deploy", "zones", "docs/openapi.json", "tests/fixtures")
# Only their own rows and the linters read these folders, so a fix to one scenario repeats few rows.
CHAOS_AND_WEAR = ("tests/lab", "tests/chaos", "tests/wear")
DRILLS_AND_LAB = ("tests/lab", "tests/drills")
CONTAINERS = (*DRILLS_AND_LAB, "tests/hosts", "tests/forgery")
SCENARIOS = {*CHAOS_AND_WEAR, *CONTAINERS, "tests/platforms", "tests/proofs"}
CODE = (*SOURCE, *sorted({*glob("tests/[a-z]*")} - SCENARIOS), "benches", "*.toml")
DOCS = (*CODE, "docs")
# What the crates' own tests read, without the integration tests.
CRATES = (*SOURCE, "tests/golden", "tests/vectors", "tests/support", "tests/fuzz")
SCRIPTS = (*CODE, "tests", "tests/runner/table.py")
EVERYTHING = (*DOCS, "tests", "*.md", "benches/*.md", "tests/*/*.md", "LICENSE", "Makefile")

# Builds. Selecting a test gives the dependencies the same features as in `cargo test`, so they are compiled once.
CARGO_TEST = "RUSTC_WRAPPER=${RUSTC_WRAPPER-$PWD/tests/runner/rustc.sh} cargo test"
TESTS = f'{CARGO_TEST} --no-run --message-format=json-render-diagnostics >"$TARGET/tmp/executables.json"'
DEBUG = "cargo build --bin torrens --test allocations"
DIST = "cargo build --profile dist"
MUTANTS = "tests/mutants.sh build"
FUZZERS = "tests/fuzz/run.sh 0 0"
TIMING = "cargo bench -p torrens-core --profile dist --bench timing --no-run"
AARCH64 = "tests/platforms/aarch64.sh build"
OWNER = "tests/platforms/owner.sh build"
DEBUG_BINARY = '"$TARGET/debug/torrens"'
DIST_BINARY = '"$TARGET/dist/torrens"'

PYTHON = "PYTHONPATH=tests python3 -B -m"
VENV = '"$TARGET/tmp/python/bin/python" -B'


def lint(name: str, command: str, inputs: tuple[str, ...] = CODE, tools: str = "build") -> Row:
    return Row(name, "ci", command, inputs, tools, background=True)


def rust(name: str, tier: str, inputs: tuple[str, ...], *prefixes: str, tools: str = "tests") -> Row:
    """A test is named `[long ]EXECUTABLE PATH`, and belongs to the row with the longest prefix of that name."""
    return Row(name, tier, f"{PYTHON} runner.rust", inputs, tools, (TESTS,), tests=prefixes)


def main(*modules: str) -> list[str]:
    return [f"main {it}" for it in modules]


def long(name: str, inputs: tuple[str, ...], *prefixes: str) -> Row:
    return rust(f"long-{name}", "release", inputs, *(f"long {it}" for it in prefixes), tools="long-tests")


def simulate(name: str, tier: str, build: str, seed: int, options: str) -> Row:
    command = f"{DIST_BINARY if build == DIST else DEBUG_BINARY} simulate --seed $SEED {options}"
    return Row(f"simulator-{name}", tier, command, SOURCE, builds=(build,), seed=seed)


def mutants(name: str, arguments: str) -> Row:
    inputs = (*CRATES, "tests/mutants.sh")
    return Row(f"mutants-{name}", "release", f"tests/mutants.sh {arguments}", inputs, builds=(MUTANTS,))


def in_background(*rows: Row) -> list[Row]:
    return [replace(it, background=True) for it in rows]


def lab(name: str, tier: str, build: str, command: str, seed: int | None = None) -> Row:
    """Real replicas in private namespaces. Only the drills follow the manual."""
    command = f"{PYTHON} {command} --binary {DIST_BINARY if build == DIST else DEBUG_BINARY}"
    inputs = CHAOS_AND_WEAR if name.startswith(("chaos", "wear")) else ("docs", *DRILLS_AND_LAB)
    return Row(name, tier, command, (*SOURCE, *inputs), "lab", (build,), seed=seed, root=True, waits=True)


def upgrade(name: str, tier: str, build: str, release: str) -> Row:
    new = DIST_BINARY if build == DIST else DEBUG_BINARY
    old = f'"$TARGET/compat/{release}/torrens"'
    command = f'{VENV} tests/compat/upgrade.py {old} {new} "${{COMPAT_PORT_BASE:-25000}}" {DEBUG_BINARY}'
    inputs = (*CRATES, "tests/compat", "tests/reference")
    return Row(name, tier, command, inputs, "tests", (DEBUG, build, f"tests/compat/build_release.sh {release}"))


def containers(name: str, command: str) -> Row:
    releases = " ".join(f'--release "{it}=$TARGET/compat/{it}/torrens"' for it in JOINED_BY)
    command = f'PYTHONPATH=tests {VENV} -m {command} --binary {DIST_BINARY} --cache "$TARGET/tmp/hosts" {releases}'
    # The earlier releases reuse the dependencies of the debug build.
    builds = (DEBUG, DIST, *(f"tests/compat/build_release.sh {it}" for it in JOINED_BY))
    inputs = (*SOURCE, "docs", *CONTAINERS, "tests/compat/build_release.sh")
    return Row(name, "release", command, inputs, "containers", builds, root=True, waits=True)


def platform(name: str, command: str, *builds: str) -> Row:
    inputs = (*CRATES, "tests/platforms")
    return Row(f"platform-{name}", "release", f"tests/platforms/{command}", inputs, "platforms", builds)


# The integration tests of `make test`: at least one for each subject. They may use only the tools of `smoke`.
SMOKE = (
    *main("agent::against_bind::", "ca::mutual_tls::", "cluster::end_to_end::", "dns::validators::", "layers::"),
    *main("manual::documented_commands::", "manual::walkthrough::", "recovery::backup::", "titles::nsupdate::"),
    "torrens_sim tests::a_seed_determines_its_run",
    "torrens_engine client::tests::clients_follow_",
)
# Simulated clusters, models and random runs.
MODELS = (
    "access_model ",
    "fuzz_sample ",
    "torrens_sim ",
    "torrens_ceremony tests::a_member_that_restarts_at_any_step_",
    "torrens_machine requests::kind::tests::every_version_",
    "torrens_order restore_model::",
    "torrens_registry directory::tests::protection::model::",
    "torrens_registry signing::keyring::tests::model::",
    "torrens_threshold ecdsa::tests::pipelining::",
    "torrens_threshold ecdsa::tests::workers::",
    "torrens_threshold tests::retries::",
    "torrens_zone signed::tree::tests::the_tree_behaves_",
)
# Code without debug assertions, as packages compile it. Tests may use key shares freely; this code may not.
CLIPPY_RELEASE = "CLIPPY_CONF_DIR=$PWD/.ci/boundary cargo clippy --locked -- -C debug-assertions=off -D warnings"
RUSTDOC = 'RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" cargo doc --quiet --no-deps'
DENY = "cargo deny --log-level error"
ADVISORIES = f".ci/setup cargo-deny; {DENY} fetch db || exit {NOT_RUN_STATUS}; {DENY} check advisories"
# Terraform downloads its provider; tests/agent/updates.rs explains how to get both.
TERRAFORM = f'[ -n "${{TERRAFORM:-}}" ] || {{ echo "TERRAFORM is not set"; exit {NOT_RUN_STATUS}; }}'
CHAOS = 'chaos --out "$TARGET/tmp/chaos" --seed $SEED --seeds 2 --jobs 2'
WEAR = 'wear --out "$TARGET/tmp/wear"'
FUZZ_SIGNED = f"TORRENS_SEED=$SEED TORRENS_FUZZ=1000 {CARGO_TEST} --test fuzz_sample"
DRILLS = {
    "decisions": "decisions",
    "restores": "restore|rejoin|disks",
    "keys": "certificates|epochs|keys|successor",
    "faults": "bugs|clocks|divergence|misbehaviour|outages|primary|proposals|secondaries",
}
FORGERY = {
    "resolvers": "(?!.*migrated|.*dhcp)",
    "dhcp": "(?!.*migrated).*dhcp",
    "upgraded": "(?!.*dhcp).*migrated",
    "upgraded-dhcp": ".*migrated.*dhcp",
}

_ROWS = (
    Row("rustfmt", "commit", "cargo fmt --all --check", CODE, minutes=5),
    rust("unit", "commit", CODE, "", "torrens_sim scenarios::golden::", tools="build"),
    rust("smoke", "test", EVERYTHING, *SMOKE, tools="smoke"),
    # Clippy runs while the next row's packages are installed. It is not part of `make test`, where the new lints of a
    # user's later Rust would fail. `stable-api` repeats this command to reuse its output, so change both together.
    lint("clippy", "cargo clippy --locked --all-targets -- -D warnings"),
    lint("stable-api", "python3 -B tests/compat/unreleased.py"),
    rust("engine", "ci", CODE, "torrens_engine ", "libraries "),
    *in_background(
        rust("models", "ci", CODE, *MODELS),
        rust("models-ca", "ci", CODE, "torrens_sim scenarios::authorities::"),
        rust("models-slow-links", "ci", CODE, "torrens_sim tests::backpressure::"),
    ),
    replace(rust("contracts", "ci", EVERYTHING, *main("compat::", "manual::", "reference::")), waits=True),
    Row("doctests", "ci", f"{CARGO_TEST} --doc --no-fail-fast", DOCS, builds=(TESTS,)),
    simulate("short", "ci", DEBUG, 0, "--seeds 100"),
    simulate("short-epochs", "ci", DEBUG, 0, "--epochs --seeds 2"),
    # This replaces the output of `clippy`, so it follows `stable-api`.
    lint("clippy-release", CLIPPY_RELEASE),
    lint("scripts", ".ci/lint-scripts", (*SCRIPTS, "docs/book"), "linters"),
    lint("deny", f".ci/setup cargo-deny; {DENY} check bans licenses sources"),
    replace(lint("advisories", ADVISORIES), internet=True),
    lint("book", "make book", EVERYTHING),
    lint("drills-coverage", f"{PYTHON} drills --coverage", (*DOCS, *DRILLS_AND_LAB)),
    Row("chaos-selftest", "ci", f"{PYTHON} chaos.selftest", (*CODE, *CHAOS_AND_WEAR), "lab", root=True, waits=True),
    # These seeds cover both algorithms, a power loss, a full disk, a partition, a restore and a recovery decision.
    lab("chaos-short", "ci", DEBUG, f"{CHAOS} --rounds 2", seed=741),
    lab("drills-short", "ci", DEBUG, "drills --short"),
    Row("runner", "ci", f"PYTHONPATH=tests {VENV} -m runner.selftest", SCRIPTS, "python"),
    rust("agent", "issue", DOCS, *main("agent::")),
    rust("ca", "issue", DOCS, *main("ca::")),
    rust("cluster-members", "issue", DOCS, *main("cluster::ceremony", "cluster::epochs", "cluster::founding")),
    # A new subject runs here until it has a row.
    rust("cluster", "issue", DOCS, *main("")),
    rust("dns", "issue", DOCS, *main("dns::")),
    rust("recovery", "issue", DOCS, *main("recovery::")),
    rust("titles-access", "issue", DOCS, *main("titles::access", "titles::keys", "titles::protection")),
    rust("titles", "issue", DOCS, *main("titles::")),
    upgrade("upgrade-latest", "issue", DEBUG, RELEASES[0]),
    Row("clippy-owner", "release", "cargo clippy -p torrens --no-default-features -- -D warnings", CODE),
    Row("rustdoc", "release", f"{RUSTDOC} --document-private-items", DOCS),
    long("unit", CODE, ""),
    long("agent", DOCS, *main("agent::")),
    long("ca", DOCS, *main("ca::")),
    long("cluster-epochs", DOCS, *main("cluster::epochs::")),
    long("cluster", DOCS, *main("")),
    long("dns", DOCS, *main("dns::")),
    long("recovery", DOCS, *main("recovery::")),
    long("titles", DOCS, *main("titles::")),
    replace(
        long("terraform", CODE, *main("agent::updates::terraform_")),
        command=f"{TERRAFORM}; {PYTHON} runner.rust",
        internet=True,
    ),
    *(upgrade(f"upgrade-{it}", "release", DIST, it) for it in RELEASES),
    *(lab(f"chaos-{it}", "release", DIST, CHAOS, seed=it) for it in (0, 2)),
    # One process must run for 130,000 rounds, so this row cannot be split.
    replace(lab("wear-one-epoch", "release", DIST, WEAR), minutes=75),
    lab("wear-short-epochs", "release", DIST, f"{WEAR} --epochs"),
    # The drills need the hooks of a debug build.
    *(lab(f"drills-{name}", "release", DEBUG, f"drills '^({it})[.]'") for name, it in DRILLS.items()),
    *(lab(f"decade-{it}", "release", DEBUG, "drills.decade --seed $SEED", seed=it) for it in range(3)),
    *(lab(f"adoption-{it}", "release", DEBUG, f"drills.adoption {it}") for it in ("unsigned", "signed")),
    # Beside the containers, these would exceed their limit on a slow machine.
    long("sim", CRATES, "torrens_sim "),
    long("sim-faults", CRATES, "torrens_sim tests::"),
    long("sim-slow-links", CRATES, "torrens_sim tests::backpressure::"),
    long("sim-epochs", CRATES, "torrens_sim tests::epochs::"),
    long("sim-absences", CRATES, "torrens_sim tests::epochs::a_member_", "torrens_sim tests::epochs::restores::"),
    long("sim-post-quantum", CRATES, "torrens_sim tests::epochs::post_quantum::"),
    long("sim-ca", CRATES, "torrens_sim scenarios::authorities::"),
    long("sim-zones", CRATES, "torrens_sim scenarios::large_changes::", "torrens_sim scenarios::zone"),
    # These rows use the processor time that the containers leave.
    *in_background(
        # Only a debug build checks reloaded state and presignatures.
        simulate("debug", "release", DEBUG, 100, "--seeds 100"),
        *(simulate(f"epochs-{it}", "release", DEBUG, it, "--epochs --seeds 8") for it in (2, 10)),
        simulate("twins", "release", DEBUG, 0, "--twins --count 2000"),
        *(simulate(f"dist-{it}", "release", DIST, it, "--seeds 200") for it in (200, 400, 600)),
        *(Row(f"fuzz-signed-{it}", "release", FUZZ_SIGNED, CRATES, builds=(TESTS,), seed=it) for it in (0, 1000)),
    ),
    containers("hosts-founding", "hosts --scenario founding --algorithm ecdsap256sha256"),
    containers("hosts-trust-12", "hosts --scenario trust --algorithm ed25519"),
    containers("hosts-trust-13", "hosts --scenario trust --algorithm ecdsap256sha256 --debian 13"),
    containers("hosts-takeover-12", "hosts --scenario takeover"),
    containers("hosts-takeover-13", "hosts --scenario takeover --debian 13"),
    containers("hosts-vpns-12", "hosts --scenario vpns"),
    containers("hosts-vpns-13", "hosts --scenario vpns --debian 13"),
    containers("hosts-interruptions", "hosts --scenario interruptions"),
    *(
        containers(f"forgery-{name}-{debian}", f"forgery '^debian{debian}-{pattern}'")
        for debian in (12, 13)
        for name, pattern in FORGERY.items()
    ),
    Row("proofs", "release", f"{PYTHON} proofs", ("tests/proofs", "tests/vectors"), "coq"),
    # Each of the remaining groups compiles the workspace in its own way.
    Row("timing", "release", "make timing PROFILE=dist", (*CRATES, "Makefile"), builds=(TIMING,)),
    mutants("planted", "planted"),
    mutants("fixed-1", "fixed '^[A-L]'"),
    mutants("fixed-2", "fixed '^[M-R]'"),
    mutants("fixed-3", "fixed '^[^A-R]'"),
    Row("fuzz", "release", "tests/fuzz/run.sh 20 $SEED", CRATES, builds=(TESTS, FUZZERS), seed=0),
    platform("aarch64-golden", "aarch64.sh golden", f"{AARCH64}-golden"),
    platform("aarch64-quorum", f"aarch64.sh cluster {DEBUG_BINARY}", DEBUG, AARCH64),
    platform("macos", "macos.sh"),
    platform("owner-alone", f"owner.sh alone {DEBUG_BINARY}", DEBUG, OWNER),
    platform("owner-reproducible", "owner.sh reproduce", OWNER),
)


def _with_selection(row: Row) -> Row:
    """Puts the prefixes into the command, so that the row's hash changes when another row gives up some tests."""
    if not row.tests:
        return row
    others = [it for other in _ROWS if other is not row for it in other.tests if it.startswith(row.tests)]
    return replace(row, command=f"{row.command} {shlex.join([*row.tests, '--without', *others])}")


ROWS = tuple(map(_with_selection, _ROWS))
