"""The life of a cluster with unequal delays, packet loss, limited bandwidth and a distant owner."""

import re
import shutil
import statistics
from collections.abc import Callable, Sequence

from lab.cluster import Member
from lab.lab import Process
from lab.network import Machine

from processes import Failure
from wan import commands
from wan.deployment import ECDSA_TITLE, ECDSA_ZONE, POLICY, TITLE, ZONE, Deployment, Figures, hosts, metric, timed

# The members lie on a line. The one-way delay between two is the difference of their positions: 20 to 150 ms.
POSITIONS_MS = [0, 20, 70, 150, 45, 95, 125]
OWNER_DELAYS_MS = [100, 110, 125, 150, 115, 130, 140]
FARTHEST = 3
LOSS = 0.01
MBIT = 10
NAMES = 300
CALLS = 5


def impair(site: Deployment) -> None:
    def delay_ms(source: Machine, target: Machine) -> float:
        if site.owner in (source, target):
            return OWNER_DELAYS_MS[(target if source == site.owner else source).number]
        return abs(POSITIONS_MS[source.number] - POSITIONS_MS[target.number])

    site.router.delay_ms, site.router.loss = delay_ms, LOSS
    for port in site.router.ports.values():
        port.limit(MBIT)


def found_by_invitation(site: Deployment) -> None:
    """Without a terminal, each operator runs its command twice: to fetch the plan, and to confirm its fingerprint."""
    lab, (inviter, *invitees) = site.lab, site.members
    lab.set_hosts({member.host: member.address for member in site.members})
    apex = f"$TTL 300\n@ SOA {inviter.host}. hostmaster 1 3600 600 432000 300\n"
    apex += "".join(f"@ NS {member.host}.\n" for member in site.members)
    addresses = "".join(f"{member.name} A {member.address}\n" for member in site.members)
    (lab.directory / ZONE).write_text(f"$ORIGIN {ZONE}.\n{apex}{addresses}{hosts(NAMES)}")
    (lab.directory / ECDSA_ZONE).write_text(f"$ORIGIN {ECDSA_ZONE}.\n{apex}")
    (lab.directory / "policy.toml").write_text(POLICY)
    (lab.directory / "passphrase").touch(0o600)
    (lab.directory / "passphrase").write_text("six words that protect nothing here\n")
    plan = [f"--zone={ZONE}", f"--zone={ECDSA_ZONE}", "--policy=policy.toml", "--set=price=off"]
    plan += site.options.founding
    arguments = {inviter: ["found", f"--members={len(site.members)}", *plan]}

    def spawn(member: Member, *more: str) -> Process:
        options = [f"--name={member.name}", f"--address={member.host}", f"--dir={member.directory}", "--no-service"]
        options += [f"--root-share={lab.directory / member.name}.key", "--passphrase-file=passphrase", *more]
        return lab.spawn(f"{member.name}-join", "torrens", "network", *arguments[member], *options, on=member.machine)

    def printed(member: Member, process: Process, pattern: str) -> str:
        def search() -> re.Match[str] | None:
            has_exited, log = process.poll() is not None, lab.log(f"{member.name}-join")
            if not (match := re.search(pattern, log)) and has_exited:
                raise Failure(f"{member.name} could not join:\n{log[-1000:]}")
            return match

        return site.until(f"{member.name} to print {pattern!r}", search)[1]

    fetching = {inviter: spawn(inviter)}
    for number, member in enumerate(invitees, 1):
        arguments[member] = ["join", printed(inviter, fetching[inviter], rf"{number}: torrens network join (\S+)\n")]
        fetching[member] = spawn(member)
    [fingerprint] = {printed(*entry, r"Plan fingerprint: (.*)\n") for entry in reversed(fetching.items())}
    for process in fetching.values():
        process.wait(site.timeout)
    confirming = {member: spawn(member, f"--fingerprint={fingerprint}") for member in site.members}
    for member, process in confirming.items():
        if process.wait(site.timeout) != 0:
            raise Failure(f"{member.name} could not join:\n{lab.log(f'{member.name}-join')[-1000:]}")
    shutil.copy(inviter.directory / "cluster.toml", site.cluster.file)
    lab.environment["TORRENS_CLUSTER"] = str(site.cluster.file)


def refresh(site: Deployment, members: Sequence[Member]) -> None:
    site.cluster.pass_proposal("refresh")
    site.until("the members to enter epoch 1", lambda: all(metric(it, "epoch") == 1 for it in members), 0.5)
    for title in (TITLE, ECDSA_TITLE):
        site.change(title)


def restore(site: Deployment, member: Member) -> None:
    member.start("--lost-disk")
    site.until("state sync to complete", lambda: site.has_synced(member))


def measure(site: Deployment) -> Figures:
    impair(site)
    yield "Founding: invitations and keys", timed(found_by_invitation, site)
    yield "Founding: start and first signatures", timed(site.start)
    site.register()
    cases: dict[str, Callable[[], object]] = {
        "`nsupdate` to BIND": commands.start_bind(site),
        "`title set`": lambda: commands.edit(site, "set"),
        "`cert issue`": lambda: commands.issue(site),
        "`title show`": lambda: site.torrens("title", "show", TITLE),
    }
    site.await_quiet()
    for label, command in cases.items():
        yield label, statistics.median(timed(command) for _ in range(CALLS))
    yield "Refresh", timed(refresh, site, site.members)
    member = site.members[FARTHEST]
    site.lose_disk(member)
    seconds = timed(restore, site, member)
    # With f others down, these changes need the restored member's blocks and its refreshed ECDSA share.
    for other in site.members[: (len(site.members) - 1) // 3]:
        other.stop()
    for title in (TITLE, ECDSA_TITLE):
        site.change(title, served_by=member)
    yield "Lost disk", seconds
