"""docs/on-call/forced-recovery.md: each row of "If the decision does not complete", and "Decide again"."""

from collections.abc import Sequence

from drills.checks import concurrently, contains, equal
from drills.drill import drill
from drills.host import DIRECTORY, REPLICA, Host
from drills.manual import Steps
from drills.procedures.restore import BACKUP, FORCE, MAKE_BACKUP, RESTORE, await_advice, decide, lose
from drills.site import RECOVER, Site
from lab.clock import DAY

AGAIN = Steps("on-call/forced-recovery.md", "Decide again")
SIGN_AGAIN = AGAIN.only("operator recover")
PEER_PORT = 5305


def back_up(site: Site) -> list[Host]:
    """Starts the cluster, and backs up and returns all members but the first."""
    site.boot()
    concurrently(lambda member: member.follow(MAKE_BACKUP), site.members[1:])
    return site.members[1:]


def restore(site: Site) -> None:
    """Stops the cluster, and starts all members but the first from their backups."""
    site.stop()
    for member in site.members[1:]:
        member.run(f"rm -rf {DIRECTORY}.old")
    concurrently(lambda member: member.follow(RESTORE), site.members[1:])


def write_and_restore(site: Site) -> str:
    """Returns the label of a write that only the first member, which is stopped, still has."""
    label = site.write()
    site.await_records()
    restore(site)
    return label


def await_outage(site: Site) -> None:
    site.await_fault("no quorum", "torrens operator recover", options="--timeout 5")


def restart(member: Host) -> None:
    member.run(f"systemctl restart {REPLICA}")


def filter_peers(member: Host, verb: str) -> None:
    """Adds or deletes routing rules that cut the member's peer links, but not its API."""
    for direction in ("sport", "dport"):
        member.run(f"ip rule {verb} ipproto tcp {direction} {PEER_PORT} prohibit")


def apply_only_at_last(signers: Sequence[Host], restarted: Sequence[Host]) -> None:
    """The other replicas restart while the last operator of a quorum reads the prompt."""
    concurrently(lambda member: await_advice(member, "Sign decision"), signers)
    for member in signers[:-1]:
        contains(member.follow(FORCE, options="--no-wait").text, "Approved by")
    signed = signers[-1].run("torrens operator recover --no-wait", at_prompt=lambda: concurrently(restart, restarted))
    contains(signed.text, "A quorum has approved")


def withhold_changes(site: Site) -> str:
    """The first member reports a later write, whose label this returns, and cannot supply it."""
    back_up(site)
    label = write_and_restore(site)
    filter_peers(site.members[0], "add")
    site.members[0].start()
    await_outage(site)
    await_advice(site.members[1], "has not supplied them", "--without 0")
    return label


@drill(FORCE)
def changes_supplied_after_repair(site: Site) -> None:
    withhold_changes(site)
    filter_peers(site.members[0], "delete")
    decide(site, site.members)
    site.verify()


@drill(FORCE)
def changes_never_supplied(site: Site) -> None:
    site.confirmed.remove(withhold_changes(site))
    decide(site, site.members[1:], "--without 0")
    filter_peers(site.members[0], "delete")
    site.recover(site.members[0], "has diverged", "lost-disk")
    site.verify()


@drill(FORCE)
def member_still_loading(site: Site) -> None:
    back_up(site)
    write_and_restore(site)
    await_outage(site)
    slow, deciding, *_ = site.members
    # The replica reads this file near the end of its start-up, and waits for a writer.
    pipe = f"{DIRECTORY}/introduction.txt"
    slow.run(f"mkfifo {pipe}")
    slow.start()
    await_advice(deciding, "is still loading its database", "--without 0")
    contains(deciding.run("torrens operator recover --yes --no-wait", check=False).text, "--without 0")
    await_advice(deciding, "Sign decision", options="--without 0")
    slow.run(f"sh -c ': > {pipe} && rm {pipe}'")
    decide(site, site.members)
    site.verify()


@drill(FORCE)
def one_lost_and_one_absent(site: Site) -> None:
    site.boot()
    absent, lost, *_ = site.members
    absent.stop()
    site.write()
    lose(lost, "data")
    lost.follow(RECOVER)
    await_outage(site)
    await_advice(lost, "Procedure: wait", "--without ID")
    decide(site, site.members[1:], "--without 0")
    site.write()
    absent.start()
    site.verify()


@drill(FORCE)
def applied_by_one(site: Site) -> None:
    """The followers have lost their databases and may not vote, so all sign again."""
    restored = back_up(site)
    site.confirmed.remove(write_and_restore(site))
    await_outage(site)
    apply_only_at_last(restored, restored[:2])
    for member in restored[:2]:
        await_advice(member, "Follow decision")
        contains(member.follow(FORCE, options="--no-wait").text, "has entered epoch")
    decide(site, restored)
    site.members[0].start()
    site.recover(site.members[0], "has diverged", "lost-disk")
    site.verify()


@drill(FORCE)
def applied_by_one_and_replaced(site: Site) -> None:
    """The others are a quorum, and restart in a later interval of five minutes, so they sign a new decision."""
    site.set_time(0)
    restored = back_up(site)
    write_and_restore(site)
    others = site.members[:3]
    others[0].start()
    await_outage(site)
    await_advice(others[0], "Sign decision")
    apply_only_at_last(restored, others)
    site.set_time(600)
    concurrently(restart, others)
    decide(site, others)
    site.recover(site.members[3], "has diverged", "lost-disk")
    site.members[3].follow(MAKE_BACKUP, {BACKUP: f"{BACKUP}-new"})
    site.verify()


@drill(FORCE)
def applied_to_an_earlier_state(site: Site) -> None:
    """A member returns with later changes, so the others cannot follow the decision."""
    restored = back_up(site)
    write_and_restore(site)
    await_outage(site)
    apply_only_at_last(restored, restored[:2])
    site.members[0].start()
    stranded = restored[-1]
    await_advice(restored[0], "replica-3 has diverged")
    stranded.run("systemctl set-environment TORRENS_OPTIONS=--lost-disk")
    restart(stranded)
    stranded.run("systemctl unset-environment TORRENS_OPTIONS")
    decide(site, site.members[::-1])
    site.verify(repaired=[stranded])


def recover_twice(site: Site, first_offset: int, second_offset: int) -> tuple[float, float]:
    """Recovers twice from the same backups, with these clock offsets, and returns the two epochs.

    The first member, which is stopped, and the owner know only the first decision.
    """
    site.set_time(0)
    restored = back_up(site)
    site.stop()
    site.set_time(first_offset)
    restore(site)
    site.members[0].start()
    await_outage(site)
    decide(site, site.members)
    site.confirmed.remove(site.write())
    first = site.members[0].metrics()["torrens_epoch"]
    site.stop()
    site.set_time(second_offset)
    restore(site)
    if second_offset < first_offset:
        # The backups that followed the first decision still show its epoch.
        await_advice(restored[0], f"An earlier decision started epoch {first:.0f}")
    decide(site, restored, options=f"--backup {BACKUP}" if second_offset < first_offset else "")
    site.restart_resolver()
    return first, restored[0].metrics()["torrens_epoch"]


@drill(FORCE)
def databases_lost_again(site: Site) -> None:
    first, second = recover_twice(site, 0, 300)
    assert second > first
    site.members[0].start()
    site.recover(site.members[0], "has diverged", "lost-disk")
    site.verify()


@drill(SIGN_AGAIN)
def outranked_after_fast_clocks(site: Site) -> None:
    first, second = recover_twice(site, DAY, 0)
    assert second < first
    returning, *restored = site.members
    # So far, only the owner knows of the higher epoch.
    advice = site.client("status --json --timeout 5", check=False).stdout
    site.owner.run("rm -f " + advice.split("earlier state, delete ")[1].split('"')[0])
    site.write()

    returning.start()
    site.await_fault("a lost recovery decision has a higher epoch", "torrens operator recover")
    await_advice(restored[0], "add --without 0")
    decide(site, restored, options="--without 0", steps=SIGN_AGAIN)
    equal(restored[0].metrics()["torrens_epoch"], first + 1, "the epoch")
    site.recover(returning, "has diverged", "lost-disk")
    site.verify(repaired=[returning])


@drill(AGAIN)
def decided_again_while_ready(site: Site) -> None:
    """Nothing shows the replicas that a lost decision shares their epoch, so the operators stop consensus themselves."""
    site.boot()
    marked = site.members[:2]
    epochs = []
    for _ in range(2):
        site.write()
        await_advice(marked[0], "Procedure: none")
        concurrently(lambda member: member.follow(AGAIN.only("systemctl stop", "touch")), marked)
        concurrently(lambda member: member.follow(AGAIN.only("systemctl start")), marked)
        await_outage(site)
        decide(site, site.members, steps=SIGN_AGAIN)
        epochs.append(marked[0].metrics()["torrens_epoch"])
    assert epochs[1] > epochs[0]
    site.verify()
