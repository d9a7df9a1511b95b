"""Moves a live domain from Knot DNS into a new cluster, and out again. It needs root."""

import argparse
import os
import shutil
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from drills.adoption import traffic
from drills.adoption.operators import Operators, approve, await_ready
from drills.adoption.servers import TTL, Provider, Registry, Secondary, Server
from drills.checks import contains, equal, eventually
from drills.decade.events import meet
from drills.decade.world import World
from drills.host import DIRECTORY, REPLICA, ZONE, Host
from drills.manual import Steps
from drills.nameserver import PARENT
from lab import sandbox
from lab.clock import DAY
from lab.lab import Lab

ADD_SECONDARY = Steps("operators/secondaries.md", "Add a secondary")
ADOPT = Steps("operators/adoption.md", "Move a domain in")
LEAVE = Steps("operators/adoption.md", "Move a domain out")


def found(world: World, zone: str, is_signed: bool) -> None:
    """The signed domain is public from its founding. The other is first tried in private."""
    world.members = [world.new_operator() for _ in range(4)]
    options = "--delegation public --algorithm ecdsap256sha256" if is_signed else ""
    meet(world, zone, f"--set max-ttl={TTL}s --set notice=5s {options}")
    first = world.members[0]
    advice = "Change nothing at the parent" if is_signed else "A DS record breaks"
    contains(first.host.path("screen").read_text(), f"signed with algorithm {13 if is_signed else 15}", advice)
    first.run(f"torrens proposal new key-policy {ZONE} --propagation-delay 2s --replay-window 0")
    approve(world)
    if not is_signed:
        equal(first.status()["delegations"], [], "the observed delegations")
        for command in ("ds", "zone keys"):
            contains(first.host.run(f"torrens {command} {ZONE}").stderr, "a DS record breaks a domain")
        first.host.follow(ADOPT.only("proposal new"))
        approve(world)
    first.run(f"torrens proposal new apex {ZONE} '@ TXT \"v=spf1 -all\"'")
    approve(world)
    for command in ("ds", "zone keys"):
        contains(first.host.run(f"torrens {command} {ZONE}").text, "these DS records may break")


def check_questions(host: Host, algorithm: int) -> None:
    """For a file with another algorithm than the cluster's, a terminal offers that one, and a script gets a warning."""
    records = f"@ SOA ns.example. hostmaster 1 3600 600 432000 60\n@ NS ns.example.\n@ DNSKEY 257 3 {algorithm} AAAA"
    host.write("added", f"$ORIGIN example.org.\n$TTL 60\n{records}\n")
    asked, scripted = (host.run(f"torrens proposal new add-zone added --draft {it}") for it in ("", "</dev/null"))
    for choice in (f"algorithm {algorithm}", "torrens-delegation=public"):
        equal((choice in asked.stdout, choice in scripted.stdout), (True, False), f"{choice} in {asked.text}")
    contains(scripted.stderr, f"is signed with algorithm {algorithm}", "without `--delegation public`")


def allow_transfers(host: Host, servers: Sequence[Server]) -> None:
    """The operator first leaves the key file to root."""
    file = host.path(f"{DIRECTORY}/replica.toml")
    settings = f'transfers = ["0.0.0.0/0"]\ntsig_keys = "tsig.keys"\nnotify = {[f"{it.address}:53" for it in servers]}'
    file.write_text(file.read_text().replace("transfers = []", settings))
    host.write(f"{DIRECTORY}/tsig.keys", f"hmac-sha256:transfer.example.:{'A' * 43}=\n", "root", 0o600)
    refused = host.follow(ADD_SECONDARY.only("check-config"), may_fail=["torrens"])
    equal((refused.code, "tsig.keys" in refused.text), (1, True), refused.text)
    host.stop()
    contains(host.run("torrens operator recover --dry-run", check=False).text, "cannot start", "tsig.keys")
    host.run(f"chown torrens {DIRECTORY}/tsig.keys")
    host.follow(ADD_SECONDARY.only("check-config"))
    host.run(f"systemctl start {REPLICA}")
    await_ready(host)


def check_that_nobody_is_paged(world: World, registry: Registry) -> None:
    """The replicas observe the parent for a while, and see only the provider's DS record."""
    table = f'\n[[parent]]\nzone = "{ZONE}."\nservers = ["{registry.address}:53"]\ncheck_interval = 1\n'

    def restart_with(change: Callable[[str], str]) -> None:
        for member in world.members:
            file = member.host.path(f"{DIRECTORY}/replica.toml")
            file.write_text(change(file.read_text()))
            member.run(f"systemctl restart {REPLICA}")
            await_ready(member.host)

    restart_with(lambda settings: settings + table)
    finding = f'torrens_findings{{kind="parent-other",zone="{ZONE}.",result="warning"}} 1'
    eventually(lambda: contains(world.members[0].host.get("/metrics")[1], finding))
    restart_with(lambda settings: settings.replace(table, ""))


def add_secondary(world: World, secondary: Secondary) -> None:
    first = world.members[0]
    secondary.start([member.host.address for member in world.members])
    eventually(lambda: world.owner.run(f"torrens check {ZONE} --server {secondary.address}:53"))
    first.host.follow(ADD_SECONDARY.only("proposal new"), {"ns.hoster.example": secondary.host})
    approve(world)
    moved = first.host.run(f"torrens proposal new member 3 --dns 192.0.2.3:53 --http moved.{ZONE}:5304")
    contains(moved.text, f"NS moved.{ZONE}", f"these secondaries: {secondary.host}")
    first.run(f"torrens proposal withdraw {moved.stdout.strip()}")


def run(lab: Lab, is_signed: bool) -> None:
    world, secondary = World(lab), Secondary(lab, "secondary")
    old, new = Provider(lab, "old", is_signed), Provider(lab, "new", is_signed)
    registry = Registry(lab, [old, new, secondary])
    apex = [f"@ SOA {old.host}. hostmaster 1 3600 600 432000 {TTL}", f"@ NS {old.host}."]
    old.serve([*apex, f"www A {traffic.ADDRESS}", f"*.any A {traffic.ADDRESS}"])
    registry.set_referral([f"{ZONE}. NS {old.host}."])
    registry.set_ds(old.ds())
    # The resolver keeps its clock and its cache when the cluster skips a wait.
    world.resolver.settings = ["aggressive-nsec: no", *(f"val-sig-skew-{it}: {7 * DAY}" for it in ("min", "max"))]
    world.resolver.start(PARENT, [registry.address], registry.ds())
    lookups = traffic.lookups(world, is_signed)

    found(world, old.transfer(old.address), is_signed)
    first = world.members[0].host
    check_questions(first, 15 if is_signed else 13)
    for member in world.members:
        allow_transfers(member.host, [old, new, secondary])
    if is_signed:
        check_that_nobody_is_paged(world, registry)
    old.follow(first.address)
    operators = Operators(world, registry, lookups, traffic.edits(world, [old, new]))
    print("moved in:", operators.follow_status(old))
    old.stop()
    eventually(lambda: equal(world.resolver.query(f"www.{ZONE}", "A").validated, True, "validation"))
    add_secondary(world, secondary)
    print("added a secondary:", operators.follow_status(old))
    eventually(lambda: contains(world.owner.run("torrens status").text, "All is well"))

    servers = {"ns1.provider.example,ns2.provider.example": new.host}
    first.follow(LEAVE.only("proposal new"), servers, options="" if is_signed else "--unsigned")
    approve(world)
    print("moved out:", operators.follow_status(new))
    secondary.stop()
    equal([member.host.get("/readyz")[0] for member in world.members], [0] * 4, "the replicas' responses")
    time.sleep(2 * TTL)
    lookups.stop()
    last = world.resolver.query(f"edit.alice.{ZONE}", "TXT")
    equal((last.records, last.validated), ([f'"{operators.edits.count - 1}"'], is_signed), "the last edit")
    print(f"ok: {lookups.count} lookups and {operators.edits.count} edits")


def main() -> None:
    parser = argparse.ArgumentParser(prog="drills.adoption", description=__doc__)
    parser.add_argument("domain", choices=["unsigned", "signed"])
    parser.add_argument("--binary", type=Path, default=Path("target/debug/torrens"), help="a build of torrens")
    options = parser.parse_args()
    sandbox.enter()
    os.umask(0o022)
    # libfaketime names its shared memory after process ids, which repeat in each sandbox.
    sandbox.mount("-t", "tmpfs", "tmpfs", "/dev/shm")
    directory = Path(tempfile.mkdtemp(prefix="torrens-adoption-"))
    print(f"logs, if this fails: {directory}/logs", flush=True)
    run(Lab(directory, Path(shutil.copy(options.binary, directory))), options.domain == "signed")
    shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
