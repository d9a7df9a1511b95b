"""docs/on-call/successor.md: moving to a new cluster."""

import itertools
import json
import re
import time
from collections.abc import Sequence

from drills import founding
from drills.checks import concurrently, contains, equal, eventually
from drills.drill import drill
from drills.founding import EXAMPLE_FINGERPRINT, EXAMPLE_HOST, OPERATORS, TRUST
from drills.host import DIRECTORY, ECDSA_ZONE, ZONE, ZONES, Host
from drills.manual import Steps, entry
from drills.procedures.restore import BACKUP, MAKE_BACKUP
from drills.site import Site

PAGE = "on-call/successor.md"
FOUND = Steps(PAGE, "Found the successor")
EARLIER_ROOT = Steps(PAGE, "Start from an earlier root")
INTRODUCE = Steps(PAGE, "Keep resolvers validating")
REBUILD = Steps(PAGE, "Rebuild an ECDSA key")
PUBLISH = Steps(PAGE, "Publish the introduction")
SWITCH = Steps(PAGE, "Switch to the successor")
OWNERS = Steps(PAGE, "For owners")
ZONE_FILES = Steps(PAGE, "Start from zone files")
CONFIRM_DS = Steps("operators/dnssec.md", "The parent's DS records")

# Introductions that lapse in less than 14 days. Each is withdrawn when it has only the zone's `validity` left.
SHORT_DAYS = {ZONE: 15, ECDSA_ZONE: 30}
NEW_DIRECTORY = "/var/lib/torrens.new"
NEW_HTTP_PORT = 5404
# The TTL of every record, and a margin.
CACHE_SECONDS = 3
_probes = itertools.count()


def wipe(member: Host) -> None:
    member.crash()
    member.run(f"rm -r {DIRECTORY} /etc/torrens/secrets.key /media/usb/root-share.key")


def delegate_to_survivors(site: Site, survivors: Sequence[Host]) -> None:
    """Removes the lost members from the parent zone, as the manual advises.

    Otherwise Unbound's cache can hold the NS RRset with only the lost members' addresses. The other addresses are in
    the zone itself, so Unbound asks the lost members for them, and doubles its timeout after each attempt.
    """
    ds_records = {zone: survivors[0].path(f"{DIRECTORY}/trust/{zone}.ds").read_text() for zone in ZONES}
    site.parent.delegate(ds_records, {member.host_name: member.address for member in survivors})
    # Ends the lookups that started under the old delegation. 900 seconds is Unbound's default.
    site.restart_resolver(memory=900)


def assert_no_outage(site: Site, serving: Sequence[Host]) -> None:
    """Asserts that an uncached name validates, whichever members supply the answer and the DNSKEY RRset."""
    for zone in ZONES:
        name = f"probe-{next(_probes)}.{zone}"
        anchors = site.lab.directory / "parent-ds.conf"
        records = (line.split(None, 3) for line in site.lab.dig(site.parent.address, "+short", zone, "DS").splitlines())
        entries = (
            f'{zone}. static-ds {tag} {algorithm} {kind} "{digest}";' for tag, algorithm, kind, digest in records
        )
        anchors.write_text(f"trust-anchors {{ {' '.join(entries)} }};")

        signing_keys: set[str] = set()
        for member in serving:
            delv = ("delv", f"@{member.address}", "-a", str(anchors), f"+root={zone}", name)
            contains(site.lab.run(*delv, env={"LD_PRELOAD": ""}).stdout, "negative response, fully validated")
            denial = site.lab.dig(member.address, "+dnssec", name)
            tags = re.findall(r"\sIN\s+RRSIG(?:\s+\S+){6}\s+(\d+)", denial)
            assert tags, f"{member.name} sent no signature: {denial}"
            signing_keys.update(tags)
        for member in serving:
            published = re.findall(r"key id = (\d+)", site.lab.dig(member.address, "+rrcomments", zone, "DNSKEY"))
            equal(sorted(signing_keys.difference(published)), [], f"the keys of {zone} that {member.name} omits")

        answer = site.resolver.query(name, "A", timeout=30)
        equal((answer.status, answer.validated), ("NXDOMAIN", True), f"the answer from {zone} and its validation")


def await_dns(site: Site, member: Host) -> None:
    """Waits for a restarted survivor, which never becomes ready without a quorum."""
    eventually(lambda: contains(site.lab.dig(member.address, ZONE, "SOA"), "status: NOERROR"))


def create_cards(site: Site) -> None:
    for member, (file, operator) in zip(site.members, OPERATORS.items(), strict=True):
        values = {EXAMPLE_HOST: member.host_name, "St Mary's Hospital": operator, "192.0.2.1": member.address}
        member.follow(FOUND.only("operator new"), values)
        member.send(f"{NEW_DIRECTORY}/card", site.members[0], f"{file}.card")


def start_standby(site: Site, survivors: Sequence[Host]) -> dict[str, str]:
    """Founds the successor from the first member's plan. Returns the values with which to trust it."""
    author = site.members[0]

    def start(member: Host) -> None:
        for file in ("plan.toml", "plan.state"):
            author.send(file, member)
        contains(member.follow(FOUND.only("network show")).text, old_fingerprint)
        omitted = {} if member in survivors else {f"--settings-from {DIRECTORY}": ""}
        member.follow(FOUND.only("network join"), omitted)
        member.follow(FOUND.without("operator new", "network plan", "network show", "network join"))
        member.http_port = NEW_HTTP_PORT

    old_fingerprint = site.fingerprint()
    concurrently(start, site.members)
    site.await_ready()
    trust = {EXAMPLE_HOST: author.host_name, EXAMPLE_FINGERPRINT: site.fingerprint(NEW_DIRECTORY)}
    for member in survivors:
        member.follow(INTRODUCE.only("trust add"), trust)
    site.await_fault("is in standby on port 5300", "torrens zone introduce", author, "--cluster new.toml")
    assert_no_outage(site, survivors)
    return trust


def introduce(
    site: Site, zone: str, steps: Steps, signers: dict[int, Host], survivors: Sequence[Host], options: str = ""
) -> None:
    """The signers, by seat, pass the exchange directory around. Then both clusters publish the result."""
    hosts = list(signers.values())
    values = {"names.example": zone, "0,2": ",".join(map(str, signers))}
    for host in hosts:
        host.run("rm -rf signing")
    for signer, following in zip(hosts * 4, (hosts[1:] + hosts[:1]) * 4, strict=True):
        if "Signed" in signer.follow(steps, values, options=options).text:
            break
        signer.send("signing", following)
    for member in site.members:
        signer.send("signing", member)
    proposed = site.members[0].follow(PUBLISH.only("introduce-key"))
    site.approve(proposed, site.members[1:3], NEW_DIRECTORY)
    for member in survivors:
        member.follow(PUBLISH.without("introduce-key"))
        await_dns(site, member)
        assert_no_outage(site, survivors)


def switch(site: Site, survivors: Sequence[Host], trust: dict[str, str]) -> None:
    site.owner.follow(OWNERS.only("trust add"), trust)
    time.sleep(CACHE_SECONDS)
    for switched, member in enumerate(site.members, 1):
        member.follow(SWITCH if member in survivors else SWITCH.without("stop torrens-replica", "torrens.old"))
        site.await_ready([member])
        assert_no_outage(site, [it for it in site.members if it in survivors or it in site.members[:switched]])


def change_ds(site: Site) -> None:
    site.delegate({zone: site.await_ds(zone) for zone in ZONES})
    assert_no_outage(site, site.members)
    author = site.members[0]
    for zone in ZONES:
        values = {"names.example": zone, "@ns.example": f"@{site.parent.address}"}
        author.follow(CONFIRM_DS.only("dig"), values)
        proposed = author.follow(CONFIRM_DS.only("confirm-ds"), {"names.example": zone})
        site.approve(proposed, site.members[1:3])


@drill(FOUND, INTRODUCE, REBUILD, PUBLISH, SWITCH, OWNERS, OWNERS.inline("torrens verify"))
def two_members_lost(site: Site) -> None:
    """The zones validate at every step. The machines of the lost members have no old replica."""
    author, _, second, _ = site.members
    survivors = [author, second]
    for member in survivors:
        member.configure("[[parent]]", f'zone = "{ZONE}."\nservers = ["{site.parent.address}:53"]')
    site.boot()
    site.write()
    site.await_records()
    # A survivor confirms this write, or has a block with it. It usually has no signed state root yet.
    last = json.loads(site.client(f"title set alice.{ZONE} --key alice.key 'last TXT last' --json").stdout)
    concurrently(wipe, site.members[1::2])
    delegate_to_survivors(site, survivors)
    contains(site.recover(author, "no quorum", "wait").text, "found a successor")

    create_cards(site)
    second.follow(MAKE_BACKUP)
    second.send(BACKUP, author, "archive-backup")
    planned = json.loads(author.follow(FOUND.only("network plan"), options="--json").stdout)["predecessor"]
    is_inherited = planned["position"] + planned["proven_operations"] >= last["position"]
    listed = [change["digest"] for change in planned["unproven"]]
    equal(listed, [] if is_inherited else [last["digest"]], "the changes that are not carried over")
    trust = start_standby(site, survivors)
    contains(second.path(f"{NEW_DIRECTORY}/replica.toml").read_text(), "[[parent]]")
    introduce(site, ZONE, INTRODUCE.only("zone introduce"), {0: author, 2: second}, survivors)

    offline = site.add_host("offline")
    offline.run(f"ip link set eth0 down && rmdir {DIRECTORY}")
    author.follow(MAKE_BACKUP)
    for name, copy in ((BACKUP, DIRECTORY), ("/etc/torrens/secrets.key", ""), ("new.toml", "")):
        author.send(name, offline, copy)
    introduce(site, ECDSA_ZONE, REBUILD, {0: offline, 2: second}, survivors)

    switch(site, survivors, trust)
    change_ds(site)
    site.owner.follow(OWNERS.without("trust add"))
    predecessor = {"FILE": ".config/torrens/predecessor.toml"}
    site.owner.follow(OWNERS.inline("torrens verify"), predecessor, options="alice.receipt")
    site.verify()
    site.await_validation(f"last.alice.{ZONE}", "TXT", ['"last"'] if is_inherited else [])


@drill(EARLIER_ROOT, entry("DelegationAtRisk"))
def earlier_root(site: Site) -> None:
    """A change after the last good root is undone. Three members sign for the ECDSA zone without rebuilding its key."""
    site.boot()
    author = site.members[0]
    site.write()
    site.client(f"title prove alice.{ZONE} --history --out alice.receipt")
    site.await_records()
    site.owner.send("alice.receipt", author)
    author.follow(MAKE_BACKUP)
    site.client(f"title set alice.{ZONE} --key alice.key 'forged TXT forged'")

    create_cards(site)
    author.follow(EARLIER_ROOT)
    trust = start_standby(site, site.members)
    for zone, seats in ((ZONE, (1, 3)), (ECDSA_ZONE, (1, 2, 3))):
        signers = {seat: site.members[seat] for seat in seats}
        introduce(site, zone, INTRODUCE.only("zone introduce"), signers, site.members, f"--days {SHORT_DAYS[zone]}")
    switch(site, site.members, trust)
    site.await_alerts("DelegationAtRisk")
    site.await_fault("lapses", "torrens proposal new confirm-ds")
    change_ds(site)
    site.owner.follow(OWNERS.without("trust add"))
    site.verify()
    site.await_validation(f"forged.alice.{ZONE}", "TXT", [])


@drill(ZONE_FILES, ZONE_FILES.inline("network plan"))
def from_zone_files(site: Site) -> None:
    """No replica answers meanwhile, so the members' host names do not resolve."""
    site.boot()
    author, other = site.members[:2]
    site.write()
    site.await_records()
    author.stop()
    author.follow(ZONE_FILES)
    other.follow(ZONE_FILES)
    equal(other.run("ls zones").stdout, author.run("ls zones").stdout, "the zones that a running replica exports")
    for member in site.members:
        wipe(member)
    site.await_fault("no quorum", "found a successor")
    eventually(lambda: equal(site.resolver.query(author.host_name, "A", 1).validated, False, "a validated host name"))

    founding.create_cards(site.members)
    cards = " ".join(f"--member {file}.card" for file in OPERATORS)
    options = f"--zone zones/{ECDSA_ZONE}.zone --policy policy.toml --out plan.toml {cards}"
    author.run("rm plan.registry.key")
    author.follow(ZONE_FILES.inline("network plan"), {"FILE": f"zones/{ZONE}.zone"}, options=options)
    founding.join(site.members)
    site.boot()
    site.await_validation(author.host_name, "A", [author.address])
    site.owner.follow(
        TRUST, {EXAMPLE_HOST: author.host_name, EXAMPLE_FINGERPRINT: site.fingerprint()}, options="--replace"
    )
    site.verify()
