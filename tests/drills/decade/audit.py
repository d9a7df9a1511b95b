"""What must hold whenever a status says "All is well". No check relies on `torrens status`."""

import re

from drills.checks import contains, equal, eventually
from drills.decade.world import BACKUPS, KEY_COPY, UNLOCK, Operator, World
from drills.host import DIRECTORY, ZONE

# The resolver's cache and the replica's trust/ca.pem may lag by a few seconds.
_LAG = 10
# The pairs of a key copy and its original that match. Unlocking is slow.
_compared: set[tuple[bytes, ...]] = set()


def services(world: World) -> None:
    _dns(world)
    for member in world.members:
        _https(member)
    _crl_urls(world)


def _dns(world: World) -> None:
    """The parent and every member lead to exactly the members, and the resolver validates their addresses."""
    addresses = {member.host_name: member.host.address for member in world.members}
    equal(world.delegation, addresses, "the parent's delegation")
    questions = [ZONE, "NS", *(word for name in addresses for word in (name, "A"))]
    expected = sorted([*(f"{name}." for name in addresses), *addresses.values()])
    for name, address in addresses.items():
        served = world.lab.dig(address, "+short", "+norecurse", *questions)
        equal(sorted(served.split()), expected, f"the NS and address records at {name}")

    def resolve() -> None:
        for name, address in addresses.items():
            answer = world.resolver.query(name, "A")
            equal((answer.validated, answer.records), (True, [address]), f"the resolver's answer for {name}")

    eventually(resolve, _LAG)


def _https(member: Operator) -> None:
    """The member serves the roots over HTTPS, and its own bundle has exactly those."""
    bundle, url = f"{DIRECTORY}/trust/ca.pem", f"https://{member.host_name}:{member.host.http_port}/ca.pem"
    served = member.run(f"curl -fsS --cacert {bundle} {url}")
    eventually(lambda: equal(member.host.path(bundle).read_text(), served, f"the roots of {member.name}"), _LAG)


def _crl_urls(world: World) -> None:
    """Every CRL URL in a new chain answers, and OpenSSL accepts the chain with those CRLs."""
    owner, label = world.owner, world.new_path("", "server")[1:]
    owner.run(f"torrens title register {label}.{ZONE} --key owner.key </dev/null")
    owner.run(f"torrens cert issue {label}.{ZONE} --key owner.key --new-key {label}.key --out chain.pem --days 30")
    chain = owner.run("openssl storeutl -noout -text chain.pem").stdout
    owner.write("crls.pem", "")
    for url in re.findall(r"URI:(\S+\.crl)", chain):
        owner.run(f"curl -fsS {url} | openssl crl -inform DER >> crls.pem")
    world.members[0].host.send(f"{DIRECTORY}/trust/ca.pem", owner, "ca.pem")
    owner.run("openssl verify -crl_check_all -CRLfile crls.pem -CAfile ca.pem -untrusted chain.pem chain.pem")


def _remote_status(world: World) -> str:
    return world.owner.run("torrens status", check=False).stdout


def remote_backups(world: World) -> None:
    """A status on a machine without a replica vouches for the backups of all members."""

    def check() -> None:
        if "All is well" in _remote_status(world):
            for member in world.members:
                backup(member)

    # A replica can receive a new share between the status and the comparison.
    eventually(check, _LAG)


def lost_storage(world: World) -> None:
    """That status notices when a member's backups disappear, and when they return."""
    member = world.members[0]
    member.run(f"mv {BACKUPS} {BACKUPS}.lost")
    eventually(lambda: contains(_remote_status(world), "its storage is unavailable", "torrens-backup"))
    member.run(f"mv {BACKUPS}.lost {BACKUPS}")
    eventually(lambda: contains(_remote_status(world), "All is well"))


def backup(member: Operator) -> None:
    """The off-site storage has a state that loads, the replica's shares, and the key that decrypts them."""
    assert "torrens-backup.timer" in member.host.systemd.active_timers, f"{member.name} makes no backups"
    newest = max(member.host.path(BACKUPS).glob("backup-*"), key=lambda it: int(it.name.removeprefix("backup-")))
    epoch = member.json(f"torrens backup --verify {BACKUPS}/{newest.name}")["epoch"]
    equal(epoch, member.host.metrics()["torrens_epoch"], f"the epoch of {member.name}'s backup")
    for share in member.host.path(f"{DIRECTORY}/shares").glob("*"):
        copy = newest / "shares" / share.name
        assert copy.exists() and copy.read_bytes() == share.read_bytes(), f"{member.name}'s backup lacks {share.name}"
    files = tuple(member.host.path(f"{it}/secrets.key").read_bytes() for it in (KEY_COPY, "/etc/torrens"))
    if files not in _compared:
        member.run(f"cp -a {KEY_COPY} opened && torrens operator unlock --dir opened {UNLOCK}")
        member.run("cmp opened/secrets.key /etc/torrens/secrets.key && rm -r opened")
        _compared.add(files)
