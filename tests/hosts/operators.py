"""Changes that a cluster's operators make."""

import re
from collections.abc import Callable
from pathlib import Path

from lab import wait
from lab.cluster import Cluster, Member

_FINGERPRINT = r"(?:[0-9a-f]{4}-){9}[0-9a-f]{4}"


def _keys(cluster: Cluster) -> set[str]:
    return set(cluster.lab.dig(cluster.members[0].address, "+short", cluster.zone, "DNSKEY").splitlines())


def roll_key(cluster: Cluster, update: Callable[[], None], *options: str) -> None:
    """Calls `update` once the new key is published, and again once the old one is gone.

    The first rollover must be a planned one, without `options`, because it shortens the waits.
    """

    def confirm_ds() -> None:
        file = cluster.directory / "parent.ds"
        file.write_text("".join(f"{cluster.zone}. 1 DS {' '.join(it.split()[-4:])}\n" for it in cluster.ds_records()))
        cluster.pass_proposal("confirm-ds", cluster.zone, file)

    def has_new_ds() -> bool:
        records = set(cluster.lab.run("torrens", "ds", cluster.zone, check=False).stdout.splitlines())
        return bool(records) and not old_ds & records

    old, old_ds = _keys(cluster), set(cluster.ds_records())
    if not options:
        confirm_ds()
        cluster.pass_proposal("key-policy", cluster.zone, "--propagation-delay=2s", "--replay-window=40s")
    cluster.pass_proposal("roll-key", cluster.zone, *options)
    wait.until("the new key to be published", lambda: _keys(cluster) - old, 300, 1)
    update()
    wait.until("the new DS record", has_new_ds, 300, 2)
    confirm_ds()
    wait.until("the old key to be removed", lambda: (now := _keys(cluster)) and not old & now, 300, 1)
    update()


def replace_member(cluster: Cluster, seat: int) -> Member:
    lab, newcomer = cluster.lab, cluster.new_member()
    lab.set_hosts({member.host: member.address for member in [*cluster.members, newcomer]})
    newcomer.create_card()
    cluster.pass_proposal("replace-member", str(seat), newcomer.card)
    command = ("torrens", "operator", "join", str(cluster.file), f"--dir={newcomer.directory}")
    newcomer.process = lab.spawn(newcomer.name, *command, on=newcomer.machine)
    newcomer.await_ready(600)
    cluster.members[seat].stop()
    cluster.members[seat] = newcomer
    return newcomer


def add_zone(cluster: Cluster, zone: str) -> None:
    file, server = cluster.directory / f"{zone}.zone", cluster.members[0]
    file.write_text(f"$ORIGIN {zone}.\n$TTL 5\n@ SOA {server.host}. h 1 3600 600 432000 5\n@ NS {server.host}.\n")
    cluster.pass_proposal("add-zone", file)
    wait.until(
        f"{zone} to be served", lambda: " 3600 600 " in cluster.lab.dig(server.address, "+short", zone, "SOA"), 300
    )


def add_root(cluster: Cluster, name: str) -> Path:
    """Generates and adds a root for the current zones. Returns its certificate."""
    lab = cluster.lab
    lab.run("torrens", "root", "request", name, "--new-root")
    request = lab.json("root", "show", name, "--check")["fingerprint"]
    confirmation: list[str] = []
    for _ in range(6):
        for seat, member in enumerate(cluster.members):
            options = [f"--as={seat}", f"--share={name}-{seat}.key", f"--request={request}", *confirmation]
            output = lab.run("torrens", "root", "generate", name, *options, on=member.machine).stdout
            if keys := set(re.findall(_FINGERPRINT, output)) - {request}:
                confirmation = [f"--fingerprint={keys.pop()}"]
    certificate = lab.directory / name / "root.pem"
    cluster.pass_proposal("add-root", certificate)
    return certificate


def certify_issuer(cluster: Cluster, name: str, number: int) -> None:
    """Has the root from `add_root(cluster, name)`, or the founding root 0, sign the issuing CA."""
    lab, directory = cluster.lab, f"{name}-signing"
    lab.run("torrens", "root", "request", directory, f"--root={number}", "--signers=0,1,2")
    request = lab.json("root", "show", directory, "--check")["fingerprint"]
    for _ in range(6):
        for seat, member in enumerate(cluster.quorum()):
            share = f"{name}-{seat}.key" if number else member.directory / "root-share.key"
            options = (f"--share={share}", f"--fingerprint={request}")
            lab.run("torrens", "root", "sign", directory, *options, on=member.machine, check=False)
    cluster.members[0].run("root", "submit", directory)


def roll_issuer(cluster: Cluster) -> None:
    """Moves from the founding issuer to one on P-384, which a P-384 root can certify."""
    cluster.pass_proposal("roll-issuer")

    def status() -> str:
        return cluster.lab.run("torrens", "status", check=False).stdout

    wait.until("the new issuer's keys", lambda: "waiting for the operators" in status(), 300)
    certify_issuer(cluster, "founding", 0)
    wait.until("the new issuer's CRL", lambda: " starting" in status(), 300)
    cluster.pass_proposal("activate-issuer", "1")


def advance_clocks(cluster: Cluster, seconds: int) -> None:
    """Restarts one replica at a time. The containers keep the real time, so the zone needs enough `backdating`."""
    lab = cluster.lab

    def restart(member: Member) -> None:
        member.stop()
        member.start()
        wait.until("DNS service", lambda: " 3600 600 " in lab.dig(member.address, "+short", cluster.zone, "SOA"))

    lab.clock_offset = seconds
    for member in cluster.members:
        restart(member)
    for member in cluster.members:
        member.await_ready()
