"""Checks the current binary against files that a release wrote. tests/compat.rs runs this.

Usage: fixture.py RELEASE commands|config|documents|cluster|machine BINARY PORT_BASE

The check `machine` needs a new network namespace, in which the cluster keeps its original ports. So does `cluster`
if the archive has members' names.
"""

import json
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Any

import authorities
import delegations
import epochs
import exchange
import joined
import member_names
import members
import owners
import prefixes
import proposals
import records
import recovery
import refusals
import removals
import signatures
import surface
from harness import REPLICAS, ROOT, WITH_PROPOSALS, ZONE, Cli, Cluster, eventually, expect, step


def archive(release: str) -> Path:
    return ROOT / f"tests/fixtures/cluster-{release}.tar.xz"


def unpack(release: str, directory: str, port_base: int | None) -> tuple[Cluster, Any]:
    """Returns the archived cluster, at new ports if they are given, with replica 3 restored from its backup.

    The clock continues from the moment the cluster stopped. A cluster with members' names keeps its ports.
    """
    shutil.unpack_archive(archive(release), directory)
    fixture = json.loads(Path(directory, "fixture.json").read_text())
    if "member_names" in fixture:
        port_base = None
    cluster = Cluster(directory, port_base or fixture["port_base"], fixture["stopped"] + 5)
    shutil.copytree(cluster / "backup", cluster / "replica-3")
    for link, target in fixture.get("links", {}).items():
        (cluster / link).symlink_to(target)
    if port_base:
        cluster.move_from(fixture["port_base"])
    return cluster, fixture


def start(cli: Cli) -> None:
    for replica in REPLICAS:
        cli.cluster.start(replica, cli)
    cli.cluster.await_ready()


def read_client_state(cli: Cli) -> dict[str, Any]:
    """What `cli` makes of the saved configuration and of the files from after the key changes. No replica runs."""
    files = ("refreshed-title.receipt", "refreshed-history.receipt", "rolled.pem", "rolled.tsr --data policy.toml")
    trust = cli("trust show")
    links = [replica["link"] for replica in trust["replicas"]]
    return {"revision": trust["revision"], "links": links} | {it: cli(f"verify {it}")["result"] for it in files}


def read_changes(cli: Cli) -> dict[str, Any]:
    """The results of the epoch change, the rollover and the other proposals."""
    return {
        "epoch": cli("status")["epoch"],
        "ds": cli("ds")["zones"],
        "proposals": cli("proposal list --history"),
        "large": len(cli(f"title show {records.LARGE}")["title"]["records"]),
    }


def check_keys(cli: Cli, fixture: Any, label: str) -> None:
    """Signs with every key. Replica 0 is down, so ECDSA needs the shares of all the others."""
    cluster = cli.cluster
    cluster.stop(0)
    records.check_write(cli, label)
    records.check_issuance(cli, label)
    expect(authorities.issuer_key(cluster, label), authorities.issuer_key(cluster, "rolled"), "the issuer")
    name = f"{label}.{proposals.ADDED}"
    cli(f"title register {name} --key bob.key --sealed")
    cli(f"title set {name} --key bob.key", "@ 60 A 192.0.2.8")
    records.check_dns(cli, name, "A", "192.0.2.8", proposals.ADDED)
    if "offered" in fixture:
        step("the rejoined member, prefixes, a claim code and the outside chain")
        epochs.check_rejoined(cli)
        prefixes.check(cli, fixture["offered"].pop())


def check_changes(cli: Cli, fixture: Any) -> None:
    step("the archived epoch, keys and open proposal")
    records.expect_within(read_changes(cli), fixture["changes"], "changes")
    proposals.approve(cli, fixture["proposal"], [2])
    records.check_dns(cli, ZONE, "TXT", "archived")
    check_keys(cli, fixture, "stored")
    cli.cluster.start(0, cli)
    cli.cluster.await_ready()


def check_backup_across_activation(cli: Cli) -> None:
    """Replica 3 was restored from the release's backup, which is its newest. An activation makes that stale."""

    def is_stale() -> bool:
        return "\ntorrens_backup_stale 1\n" in cli.cluster.get(3, "/metrics").decode()

    expect(is_stale(), False, "whether the backup is stale before the activation")
    proposals.activate(cli)
    eventually(lambda: expect(is_stale(), True, "whether the backup is stale after the activation"))


def check_cluster(cli: Cli, release: str, fixture: Any) -> None:
    cluster = cli.cluster
    if "member_names" in fixture:
        joined.prepare_network()
    step("backup and client state")
    expect(cli("backup --verify backup")["keys"], "valid", "keys in the backup")
    if "client" in fixture:
        records.expect_within(read_client_state(cli), fixture["client"], "client state")
    start(cli)
    has_proposals = cluster.protocol() >= WITH_PROPOSALS
    step("stored data")
    records.check(cli)
    records.check_dns(cli, f"www.{records.ALICE}", "A", "192.0.2.7")
    if "owner" in fixture:
        step("the watcher's state, the undo journal, published keys and a delegate")
        owners.check(cli, fixture["owner"])
    step("routes, JSON fields and metrics")
    routes = [line.split(" -> ")[0] for line in surface.read(release, "http.txt") if " -> " in line]
    eventually(lambda: surface.expect_present(release, "http.txt", surface.list_replies(cluster, routes)), 30)
    eventually(lambda: surface.expect_present(release, "metrics.txt", surface.list_metrics(cluster)), 30)
    surface.expect_present(release, "json-output.txt", surface.list_outputs(cli, "current"))
    if has_proposals:
        check_changes(cli, fixture)
    if "member_names" in fixture:
        step("a removal of access, a theft report and a blocked key")
        removals.check(cli, fixture["removals"])
        step("the recovery decision and members' names")
        recovery.check_decision(cli, fixture["recoveries"])
        member_names.check(cli, fixture["member_names"])
    if "signatures" in fixture:
        step("a deed, an endorsement, a withdrawn key and a declared zone")
        signatures.check(cli, fixture["signatures"])
        delegations.check(cli)
    step("drafts and approvals")
    exchange.complete_operation(cli, fixture["operation"], "archived")
    exchange.change_policy(cli, [*fixture["approvals"], exchange.approve(cli, fixture["policy"], 2)])
    step("ACME account, refusals and new writes")
    records.order_with_certbot(cluster, "renewed")
    refusals.check(cli)
    refusals.check_admission(cluster)
    records.check_write(cli, "current")
    step(f"protocol version {cli.protocol}")
    if "member_names" in fixture and cluster.protocol() < cli.protocol:
        check_backup_across_activation(cli)
    else:
        proposals.activate(cli)
    if "signatures" in fixture:
        signatures.check(cli, fixture["signatures"])
        signatures.extend(cli, fixture["signatures"])
    if "owner" in fixture:
        owners.check_keys(cli, fixture["owner"], "192.0.2.22")
    if has_proposals:
        step("resharing the archived keys")
        epochs.refresh(cli)
        check_keys(cli, fixture, "reshared")
    else:
        members.check(cli)


def check_machine(cli: Cli, fixture: Any) -> None:
    joined.prepare_network()
    start(cli)
    joined.check(cli, fixture)


def main(release: str, check: str, binary: str, port_base: str) -> None:
    with tempfile.TemporaryDirectory() as directory:
        cluster, fixture = unpack(release, directory, None if check == "machine" else int(port_base))
        cli = Cli("new", binary, cluster)
        with cluster:
            {
                "commands": lambda: surface.check_commands(cli, release),
                "config": lambda: surface.check_config_keys(cli, release),
                "documents": lambda: surface.check_documents(release),
                "cluster": lambda: check_cluster(cli, release, fixture),
                "machine": lambda: check_machine(cli, fixture),
            }[check]()


if __name__ == "__main__":
    main(*sys.argv[1:])
