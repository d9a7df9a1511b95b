"""Upgrades a cluster replica by replica under write load. `.ci/run 'upgrade-*'` runs this.

Usage: upgrade.py OLD_BINARY NEW_BINARY PORT_BASE [NEW_DEBUG_BINARY]

OLD_BINARY is a debug build. Debug builds check RSA shares with fewer trials, so only another debug build can join its
founding ceremony. Pass NEW_DEBUG_BINARY if NEW_BINARY is a release build.
"""

import shutil
import sys
import tempfile
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

import access
import authorities
import epochs
import exchange
import founding
import owners
import post_quantum
import proposals
import records
import recovery
import refusals
import removals
import signatures
from harness import (
    REPLICAS,
    WITH_DEEDS,
    WITH_PROPOSALS,
    WITH_PUBLISHED_KEYS,
    WITH_REMOVALS,
    ZONE,
    Cli,
    Cluster,
    eventually,
    expect,
    step,
)


class Writer:
    """Adds records to a title of its own until it is stopped, and remembers the confirmed ones."""

    def __init__(self, cli: Cli, pool: ThreadPoolExecutor) -> None:
        self.cli, self.title, self.unconfirmed = cli, f"load-{cli.name}.{ZONE}", 0
        self.confirmed: list[str] = []
        self.stopped = threading.Event()
        cli(f"title register {self.title} --key carol.key")
        self.task = pool.submit(self.write)

    def write(self) -> None:
        # A title holds at most 512 RRsets.
        for number in range(500):
            done = self.cli.run(f"title set {self.title} --key carol.key", f"n{number} 60 TXT {number}", exit_code=None)
            if done.returncode == 0:
                self.confirmed.append(f'n{number}.{self.title} 60 IN TXT "{number}"')
            else:
                # Exit code 3: the operation was not confirmed in time, and may or may not execute.
                expect(done.returncode, 3, f"exit code under load\n{done.stderr}")
                self.unconfirmed += 1
            if self.stopped.wait(2):
                return

    def await_write(self) -> None:
        count = len(self.confirmed)
        eventually(lambda: expect(self.task.done() or len(self.confirmed) > count, True, "a new confirmed write"))
        if self.task.done():
            self.task.result()
            raise AssertionError("the load ended before the upgrade did")

    def check(self, reader: Cli) -> None:
        confirmed = set(self.confirmed)
        lost = confirmed - set(reader(f"title show {self.title}")["title"]["records"])
        expect(lost, set(), "lost writes")


def check_stage(label: str, clis: Sequence[Cli], writers: list[Writer]) -> None:
    for writer in writers:
        writer.await_write()
    for cli in clis:
        records.check(cli)
        records.check_write(cli, f"{label}-{cli.name}")
        for writer in writers:
            writer.check(cli)
    records.check_dns(clis[0], f"www.{records.ALICE}", "A", "192.0.2.7")
    records.order_with_certbot(clis[0].cluster, label)


def check_refusals(clis: Sequence[Cli]) -> None:
    refusals.check_admission(clis[0].cluster)
    for cli in clis:
        refusals.check(cli)


def check_mixed_cluster(cluster: Cluster, old: Cli, new: Cli) -> None:
    """Replicas 0 and 1 are new, and replicas 2 and 3 are old."""
    step("2 old + 2 new: refusals")
    check_refusals((old, new))
    for replica, cli in ((1, new), (2, old)):
        step(f"2 old + 2 new: refusals with one {cli.name} replica down")
        cluster.stop(replica)
        check_refusals((old, new))
        cluster.start(replica, cli)
        cluster.await_ready()
    step("2 old + 2 new: each version reads the other's receipts, drafts, approvals and plans")
    exchange.check(old, new, 5001)
    exchange.check(new, old, 5002)


def upgrade(cluster: Cluster, old: Cli, new: Cli, writers: list[Writer]) -> None:
    step("4 old replicas")
    check_stage("stage0", (old, new), writers)
    for replica in REPLICAS:
        step(f"upgrading replica {replica}")
        cluster.stop(replica)
        for writer in writers:
            writer.await_write()
        cluster.start(replica, new)
        cluster.await_ready()
        check_stage(f"stage{replica + 1}", (old, new), writers)
        if replica == 1:
            check_mixed_cluster(cluster, old, new)
        if replica == 1 and old.protocol >= WITH_PROPOSALS:
            step("2 old + 2 new: an epoch change")
            epochs.refresh(old)
            check_stage("mixed-epoch", (old, new), writers)
            # A backup restores a member only within its epoch.
            shutil.rmtree(cluster / "backup")
            eventually(lambda: old("backup --dir replica-3 --out backup"))
    step("4 new replicas: refusals")
    check_refusals((old, new))

    step("restoring the old backup with the new binary")
    expect(new("backup --verify backup")["keys"], "valid", "keys in the backup")
    cluster.stop(3)
    shutil.rmtree(cluster / "replica-3")
    shutil.copytree(cluster / "backup", cluster / "replica-3")
    cluster.start(3, new)
    cluster.await_ready()
    # Consensus now needs the restored replica.
    cluster.stop(2)
    check_stage("restored", (old, new), writers)

    step(f"activating protocol version {new.protocol}" if old.protocol < new.protocol else "no version to activate")
    cluster.start(2, new)
    cluster.await_ready()
    expect(cluster.protocol(), old.protocol, "the protocol version before the activation")
    proposals.activate(new)
    check_stage("activated", (old, new), writers)
    check_refusals((old, new))
    # Older clients cannot follow an epoch change. `epochs.check` covers their releases.
    if old.protocol >= WITH_PROPOSALS:
        step(f"an epoch change under protocol version {new.protocol}")
        epochs.refresh(new)
        check_stage("activated-epoch", (old, new), writers)

    step("growing a title beyond 512 RRsets, across a restart")
    records.create_large_title(new)
    cluster.restart(1, new)
    records.check_dns(new, f"h600.{records.LARGE}", "A", "192.0.2.1")
    records.check_write(old, "large")


def check_upgrade(cluster: Cluster, old: Cli, new: Cli) -> None:
    step("founding a cluster with the old binary")
    founding.start(old)
    step("creating titles, certificates, revocations, an ACME account, receipts and a backup")
    records.create(old)
    exchange.create_shared_title(old)
    access.create(old, new)
    owner = owners.create(old) if old.protocol >= WITH_PUBLISHED_KEYS else None
    removed = None
    if old.protocol >= WITH_REMOVALS:
        removals.create(old)
        removed = removals.read(old)
    signed = signatures.create(old) if old.protocol >= WITH_DEEDS else None
    eventually(lambda: old("backup --dir replica-3 --out backup"))

    writers: list[Writer] = []
    with ThreadPoolExecutor() as pool:
        try:
            for cli in (old, new):
                writers.append(Writer(cli, pool))
            upgrade(cluster, old, new, writers)
        finally:
            for writer in writers:
                writer.stopped.set()
    for writer in writers:
        writer.task.result()
        writer.check(new)
        step(f"{writer.cli.name} CLI: {len(writer.confirmed)} confirmed writes kept, {writer.unconfirmed} timeouts")
    if owner:
        owners.check(new, owner)
        owners.check_keys(old, owner, "192.0.2.22")
    if removed:
        removals.check(new, removed)
    if signed:
        for cli in (old, new):
            signatures.check(cli, signed)
        signatures.extend(old, signed)
    step("the old client reads the result of each request that ends access")
    access.check(old, new)
    proposals.check(old, new)
    cluster.start(0, new)
    cluster.await_ready()
    authorities.check(old, new)
    if old.protocol >= WITH_PROPOSALS:
        recovery.check(old, new)


def check_founding(cluster: Cluster, planner: Cli, members: list[Cli]) -> None:
    step(f"founding a cluster from a plan by the {planner.name} binary: {', '.join(cli.name for cli in members)}")
    founding.found(cluster, planner, members)
    for replica, cli in zip(REPLICAS, members):
        cluster.start(replica, cli)
    cluster.await_ready()
    records.check_dns(planner, ZONE, "NS", ZONE)


def main(old_binary: str, new_binary: str, port_base: str, debug_binary: str | None = None) -> None:
    scenarios: list[Callable[[Cluster, Cli, Cli], None]] = [
        check_upgrade,
        epochs.check,
        post_quantum.check_migration,
        lambda cluster, old, _: check_founding(
            cluster, old, [old, Cli("new", debug_binary or new_binary, cluster)] * 2
        ),
        # The old release refuses a new plan if it lacks that protocol version; see exchange.py.
        lambda cluster, old, new: check_founding(cluster, new, [new] * 4),
    ]
    for scenario in scenarios:
        with tempfile.TemporaryDirectory() as directory, Cluster(directory, int(port_base)) as cluster:
            scenario(cluster, Cli("old", old_binary, cluster), Cli("new", new_binary, cluster))
    step("compatible")


if __name__ == "__main__":
    main(*sys.argv[1:])
