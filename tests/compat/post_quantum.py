"""Released clients in a cluster that has migrated."""

import epochs
import founding
import proposals
import records
from harness import REPLICAS, WITH_PROPOSALS, WITH_REMOVALS, Cli, Cluster, eventually, expect, step

import recovery


def check_clients(old: Cli, new: Cli, label: str) -> None:
    """Both use cluster.toml and one state directory, and each verifies the released client's receipt."""
    for cli in (old, new):
        cli(f"title set {records.BOB} --key bob.key", f"@ 60 TXT {label}-{cli.name}")
        records.check_dns(cli, records.BOB, "TXT", f"{label}-{cli.name}")
    expect(new("trust show")["post_quantum"], True, "whether the new client has crossed")
    old(f"title prove {records.BOB} --out {label}.receipt")
    old(f"verify {label}.receipt")
    new(f"verify {label}.receipt", exit_code=1)
    new(f"verify {label}.receipt --held-before-replacement")


def check_migration(cluster: Cluster, old: Cli, new: Cli) -> None:
    step("post-quantum: founding a cluster with the old binary")
    founding.start(old)
    # Older clients cannot follow an epoch change.
    if old.protocol < WITH_PROPOSALS:
        return
    old.key("bob")
    old(f"title register {records.BOB} --key bob.key")
    records.create_csr(cluster)
    for replica in REPLICAS:
        cluster.restart(replica, new)
    proposals.activate(new)

    step("post-quantum: the migration")
    new("key generate --post-quantum --out registry.key")
    proposals.apply(new, "registry-key registry.key")
    proposals.apply(new, "post-quantum")
    epochs.await_epoch(cluster, 1)
    check_clients(old, new, "migrated")
    records.check_issuance(old, "migrated")
    if old.protocol >= WITH_REMOVALS:
        recovery.force(old, new)
        recovery.accept(old)
        eventually(lambda: new("trust accept-recovery --yes"))
        check_clients(old, new, "recovered")
