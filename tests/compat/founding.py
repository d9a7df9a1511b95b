"""Founds a cluster as operators do: member cards, a plan, and distributed key generation."""

import re
import shutil
from typing import Any

from harness import REPLICAS, ROOT, Cli, Cluster, expect


def found(cluster: Cluster, planner: Cli, members: list[Cli]) -> None:
    """`planner` writes the plan. `members[i]` writes the card of replica i and joins with it."""
    for replica, cli in zip(REPLICAS, members):
        dns, http = cluster.dns_port(replica), cluster.http_port(replica)
        ports = f"--dns-port {dns} --http-port {http} --peers-port {http + 1}"
        # A released planner reads only cards without a post-quantum key.
        option = "--no-post-quantum" if (planner.name, cli.name) == ("old", "new") else ""
        cli(f"operator new --name member-{replica} --address 127.0.0.1 {ports} {option} --dir replica-{replica}")
        shutil.copy(cluster / f"replica-{replica}/card", cluster / f"member-{replica}.card")
    shutil.copy(ROOT / "zones/names.example.zone", cluster.directory)
    (cluster / "policy.toml").write_text('[default]\nprice = "off"\n')
    plan(planner, "plan.toml")
    version = re.findall(r"(?m)^rules = (\d+)", (cluster / "plan.toml").read_text())[0]

    joining = [
        cluster.spawn(f"join-{i}", cli.binary, *f"{join_command(cli, version)} --dir replica-{i}".split())
        for i, cli in zip(REPLICAS, members)
    ]
    try:
        expect([process.wait(300) for process in joining], [0] * 4, "exit codes of `network join`")
    finally:
        for process in joining:
            process.kill()
    files = {(cluster / f"replica-{replica}/cluster.toml").read_text() for replica in REPLICAS}
    expect(len(files), 1, "distinct cluster.toml files")
    (cluster / "cluster.toml").write_text(files.pop())


def join_command(cli: Cli, version: str) -> str:
    """Only a debug build can skip the search for RSA primes. Earlier releases accept any version without an option."""
    usage = cli.run("network join --help").stdout
    options = ("--fixture-primes", f"--allow-protocol-version {version}")
    return " ".join(["network join plan.toml", *(option for option in options if option.split()[0] in usage)])


def start(cli: Cli) -> None:
    """Founds a cluster with one binary, and starts it."""
    found(cli.cluster, cli, [cli] * len(REPLICAS))
    for replica in REPLICAS:
        cli.cluster.start(replica, cli)
    cli.cluster.await_ready()


def plan(cli: Cli, out: str) -> Any:
    cards = " ".join(f"--member member-{replica}.card" for replica in REPLICAS)
    return cli(f"network plan {cards} --zone names.example.zone --policy policy.toml --out {out}")
