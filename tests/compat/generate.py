"""Writes the archives and lists of a release, using only that release. `make compat-fixture` runs this.

Usage: generate.py RELEASE BINARY PORT_BASE [archive] [samples] [names] [rust] [engine]

The parts `archive` and `samples` need root, and a new network namespace.
"""

import json
import re
import subprocess
import sys
import tarfile
import tempfile
from datetime import UTC, datetime
from pathlib import Path

import authorities
import delegations
import epochs
import exchange
import fixture
import founding
import joined
import member_names
import owners
import prefixes
import proposals
import records
import recovery
import removals
import rust_api
import signatures
import surface
import workspace
from harness import REPLICAS, ROOT, ZONE, Cli, Cluster, eventually, step
from workspace import git

# A date in the past, so that the test depends on its shifted clock from the first day.
DATE = datetime(2026, 1, 15, 12, tzinfo=UTC).timestamp()
# Logs, PID files, and files that the check writes again. A backup has a checksum for each of its files, even a log.
LEFT_OUT = re.compile(
    r"^(?!\./backup/).*(\.log$(?<!\d{6}\.log)|/(pid|LOG(\.old.*)?)$)|^\./(replica-3|certbot-work|unused-state)$"
)


def pack(directory: Path, archive: Path) -> None:
    def anonymize(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        entry.uid, entry.gid, entry.uname, entry.gname, entry.mtime = 0, 0, "", "", int(DATE)
        return None if LEFT_OUT.search(entry.name) or entry.issym() else entry

    with tarfile.open(archive, "w:xz", preset=9) as file:
        file.add(directory, ".", filter=anonymize)


def change_keys(cli: Cli) -> None:
    step("an ECDSA zone, a key rollover and a new issuer")
    (cli.cluster / "ecdsa.toml").write_text('[default]\nalgorithm = "ecdsap256sha256"\n')
    proposals.add_zone(cli, "--policy ecdsa.toml")
    proposals.start_rollover(cli)
    proposals.finish_rollover(cli)
    authorities.roll_issuer(cli, rsa_root=False)
    cli("notarise policy.toml --out rolled.tsr")
    step("prefixes, claim codes and an outside chain")
    prefixes.create(cli)
    step("an epoch change, and a member that rejoins")
    eventually(lambda: cli(f"backup --dir replica-{epochs.REJOINED} --out outdated"))
    epochs.refresh(cli)
    epochs.rejoin(cli, "outdated")
    records.check_write(cli, "refreshed")
    records.prove(cli, "refreshed-")


def write_archive(cli: Cli, release: str) -> None:
    cluster = cli.cluster
    founding.start(cli)
    records.create(cli)
    exchange.create_shared_title(cli)
    records.create_large_title(cli)
    change_keys(cli)
    step("members' names, removals of access, and a joined machine")
    names = member_names.create(cli)
    removals.create(cli)
    links = joined.create(cli)
    step("a deed, an endorsement, a withdrawn key and a declared zone")
    signed = signatures.create(cli)
    delegations.create(cli)
    recovery.force(cli, cli)
    decisions = recovery.accept(cli)
    recovery.accept(joined.Machine(cli), joined.SHARED_STATE)
    step("an owner's keys and state")
    owner = owners.create(cli)
    eventually(lambda: cli("backup --dir replica-3 --out backup"))
    policy = exchange.draft_policy(cli, 5000)
    proposal = cli(f"proposal new apex {ZONE} --dir replica-0", "@ TXT archived")["id"]
    cli(f"proposal approve {proposal} --yes --dir replica-1")
    facts = {
        "port_base": cluster.port_base,
        "operation": exchange.draft_operation(cli, "archived"),
        "owner": owner,
        "member_names": names,
        "removals": removals.read(cli),
        "signatures": signed,
        "links": links,
        "recoveries": decisions,
        "policy": policy,
        "approvals": [exchange.approve(cli, policy, replica) for replica in (0, 1)],
        "proposal": proposal,
        "offered": list(prefixes.OFFERED),
        "changes": fixture.read_changes(cli),
    }
    records.check_write(cli, "archived")
    cli("trust refresh")
    for replica in REPLICAS:
        cluster.stop(replica)
    facts |= {"client": fixture.read_client_state(cli), "stopped": cluster.now()}
    (cluster / "fixture.json").write_text(json.dumps(facts, indent=1))
    pack(cluster.directory, fixture.archive(release))


def list_routes(release: str) -> set[str]:
    files = git("grep", "-l", r"\.route(", release, "--", ":(glob)src/**/server/**", ":!*tests*").split()
    source = "".join(git("show", file).split("#[cfg(test)]\nmod tests {")[0] for file in files)
    return {f"{method.upper()} {path}" for path, method in re.findall(r'\.route\(\s*"([^"]+)",\s*(get|post)\(', source)}


def list_hidden_names(release: str) -> set[str]:
    source = git("grep", "-h", "-A1", "-e", "alias = ", "-e", "hide = true", release, "--", "src/cli")
    variants = re.findall(r"#\[command\(hide = true\)\]\s+(\w+)", source)
    aliases = re.findall(r'alias = "([\w-]+)"', source)
    return {*aliases, *(re.sub(r"\B(?=[A-Z])", "-", name).lower() for name in variants)}


def write_samples(cli: Cli, release: str) -> None:
    fixture.start(cli)
    records.check(cli)
    surface.write(release, "http.txt", surface.list_replies(cli.cluster, list_routes(release)))
    surface.write(release, "metrics.txt", surface.list_metrics(cli.cluster))
    surface.write(release, "json-output.txt", surface.list_outputs(cli, "current"))


def write_names(cli: Cli, release: str) -> None:
    documents = surface.list_documents(lambda page: git("show", f"{release}:{page}"))
    surface.write_additions(release, "documents.txt", documents)
    surface.write_additions(release, "config-keys.txt", surface.list_config_keys(cli))
    surface.write_additions(release, "commands.txt", surface.list_commands(cli, list_hidden_names(release)))


def write_engine_archive(release: str) -> None:
    with workspace.build(release) as built, tempfile.TemporaryDirectory() as directory:
        writer, cluster = Path(directory, "writer"), Path(directory, "cluster")
        source = ROOT / "tests/compat/engine/writer.rs"
        externs = built.externs("torrens-engine", itself=True)
        subprocess.run(["rustc", "--edition=2024", source, "-o", writer, *externs], check=True)
        subprocess.run([writer, cluster], check=True, timeout=600)
        pack(cluster, ROOT / f"tests/fixtures/engine-{release}.tar.xz")


def main(release: str, binary: str, port_base: str, *parts: str) -> None:
    if {"archive", "samples"} & set(parts):
        joined.prepare_network()
    if "archive" in parts:
        step("writing the cluster's archive")
        with tempfile.TemporaryDirectory() as directory, Cluster(directory, int(port_base), DATE) as cluster:
            write_archive(Cli("old", binary, cluster), release)
    if "samples" in parts:
        step("listing routes, JSON fields and metrics")
        with (
            tempfile.TemporaryDirectory() as directory,
            fixture.unpack(release, directory, int(port_base))[0] as cluster,
        ):
            write_samples(Cli("old", binary, cluster), release)
    if "names" in parts:
        step("listing commands, configuration keys and documented names")
        with tempfile.TemporaryDirectory() as directory:
            write_names(Cli("old", binary, Cluster(directory, int(port_base))), release)
    if "rust" in parts:
        step("listing the Rust API")
        rust_api.write(release)
    if "engine" in parts:
        step("writing the engine's archive")
        write_engine_archive(release)


if __name__ == "__main__":
    main(*sys.argv[1:])
