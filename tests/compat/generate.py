"""Writes the fixture archive and the lists in surface/, using release 5139d82. `make compat-fixture` runs this.

Usage: generate.py OLD_BINARY PORT_BASE [archive] [lists] [rust]
"""

import json
import re
import subprocess
import sys
import tarfile
import tempfile
from datetime import UTC, datetime

import exchange
import fixture
import founding
import records
import rust_api
import surface
from harness import REPLICAS, ROOT, Cli, Cluster, eventually, step

RELEASE, EARLIER_RELEASE = "5139d82", "e43a5b6"
# A date in the past, so that the test depends on its shifted clock from the first day.
DATE = datetime(2026, 1, 15, 12, tzinfo=UTC).timestamp()
# Logs, PID files, and files that the check writes again.
LEFT_OUT = re.compile(r"\.log$(?<!\d{6}\.log)|/(pid|LOG(\.old.*)?)$|^\./(replica-3|certbot-work|\.local)$")


def git(*arguments):
    return subprocess.check_output(["git", "-C", ROOT, *arguments], text=True)


def write_archive(cli):
    cluster = cli.cluster
    founding.found(cluster, cli, [cli] * 4)
    for replica in REPLICAS:
        cluster.start(replica, cli)
    cluster.await_ready()
    records.create(cli)
    exchange.create_shared_title(cli)
    eventually(lambda: cli("backup --dir replica-3 --out backup"))
    policy = exchange.draft_policy(cli, 5000)
    facts = {
        "port_base": cluster.port_base,
        "operation": exchange.draft_operation(cli, "archived"),
        "policy": policy,
        "approvals": [exchange.approve(cli, policy, replica) for replica in (0, 1)],
    }
    records.check_write(cli, "archived")
    for replica in REPLICAS:
        cluster.stop(replica)
    (cluster / "fixture.json").write_text(json.dumps(facts | {"stopped": cluster.now()}, indent=1))

    def anonymize(entry):
        entry.uid, entry.gid, entry.uname, entry.gname, entry.mtime = 0, 0, "", "", int(DATE)
        return None if LEFT_OUT.search(entry.name) else entry

    with tarfile.open(fixture.ARCHIVE, "w:xz", preset=9) as archive:
        archive.add(cluster.directory, ".", filter=anonymize)


def list_routes():
    files = git("grep", "-l", r"\.route(", RELEASE, "--", "src/http", "src/node", ":!*tests*").split()
    source = "".join(git("show", file).split("#[cfg(test)]\nmod tests {")[0] for file in files)
    return {f"{method.upper()} {path}" for path, method in re.findall(r'\.route\(\s*"([^"]+)",\s*(get|post)\(', source)}


def list_earlier_benchmarks():
    """The benchmarks that only the earlier release had, from its source code."""
    for name in ("order", "delays", "recovery", "start"):
        source = git("show", f"{EARLIER_RELEASE}:src/cli/bench/{name}.rs")
        flags = sorted("--" + it.replace("_", "-") for it in re.findall(r"#\[arg\(long.*\]\n +(\w+):", source))
        yield f"torrens bench {name}: {' '.join(flags)}"


def write_lists(cli):
    aliases = re.findall(r'alias = "([\w-]+)"', git("grep", "-h", "alias = ", RELEASE, "--", "src/cli"))
    commands = surface.list_commands(cli, {f"--{alias}" for alias in aliases})
    surface.write("commands.txt", [*commands, *list_earlier_benchmarks()])
    surface.write("config-keys.txt", surface.list_config_keys(cli))
    fixture.start(cli)
    records.check(cli)
    surface.write("http.txt", set(surface.list_replies(cli.cluster, list_routes())))
    surface.write("metrics.txt", set(surface.list_metrics(cli.cluster)))
    surface.write("json-output.txt", set(surface.list_outputs(cli, "current")))


def main(binary, port_base, *parts):
    parts = parts or ("archive", "lists", "rust")
    if "archive" in parts:
        step("writing the archive")
        with tempfile.TemporaryDirectory() as directory, Cluster(directory, int(port_base), DATE) as cluster:
            write_archive(Cli("old", binary, cluster))
    if "lists" in parts:
        step("listing commands, configuration keys, routes, JSON fields and metrics")
        with tempfile.TemporaryDirectory() as directory, fixture.unpack(directory, int(port_base))[0] as cluster:
            write_lists(Cli("old", binary, cluster))
    if "rust" in parts:
        step("listing the Rust API")
        rust_api.write(RELEASE, EARLIER_RELEASE)


if __name__ == "__main__":
    main(*sys.argv[1:])
