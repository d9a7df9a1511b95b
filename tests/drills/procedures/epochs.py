"""The recovery pages and the runbook: losses after an epoch change, and the loss of a member's keys."""

from collections.abc import Iterable

from drills.checks import concurrently, contains, equal, eventually
from drills.drill import drill
from drills.founding import CREATE_CARD, EXAMPLE_FINGERPRINT, EXAMPLE_HOST, START_REPLICA
from drills.host import DIRECTORY, Host
from drills.manual import Steps, entry
from drills.procedures.certificates import pass_root
from drills.procedures.restore import MAKE_BACKUP, RESTORE, lose
from drills.site import RECOVER, Site

ERASE_SHARES = Steps("operators/backup.md", "Backups and epochs")
REPLACE_MEMBER = Steps("operators/membership.md", "Remove or replace a member").only("replace-member")
ERASE_SECRETS = Steps("operators/membership.md", "Erase a former member's secrets")
JOIN = Steps("older-releases.md", "Join with a cluster file")


def erase_shares(site: Site, members: Iterable[Host], steps: Steps = ERASE_SHARES) -> None:
    for member in members:
        site.await_metric(member, "torrens_shares_unerased", 1)
        # These hosts have no offline copy. The scenario in tests/hosts runs the whole command.
        output = member.follow(steps, {"erase-shares --key-copy /media/usb/keys": "erase-shares"})
        contains(output.text, "Restarting the replica")
        site.await_ready([member])


def refresh(site: Site) -> None:
    """Takes a cluster from epoch 0 to epoch 1."""
    site.propose("refresh")
    site.await_epoch(1)
    site.await_alerts("SharesNotErased")
    site.await_fault("has shares of an earlier epoch", "torrens operator erase-shares")
    erase_shares(site, site.members[:2])
    erase_shares(site, site.members[2:], entry("SharesNotErased"))


@drill(ERASE_SHARES, entry("SharesNotErased"), MAKE_BACKUP, RESTORE)
def share_stores_lost_after_refresh(site: Site) -> None:
    site.boot()
    refresh(site)
    concurrently(lambda member: member.follow(MAKE_BACKUP), site.members)
    site.write()
    site.members[0].follow(RESTORE)
    site.await_ready()
    for lost, cause in ((site.members[3:], "the port is closed"), (site.members[1:], "no quorum")):
        for member in lost:
            lose(member, "shares")
        site.await_fault(cause, "torrens operator recover")
        for member in lost:
            contains(member.follow(RECOVER).text, "Procedure: restore", "with its present database")
        site.verify(repaired=lost)


def clone(site: Site, member: Host) -> Host:
    """A host with each of a stopped member's secrets, on which no replica runs."""
    host = site.add_host("former")
    host.run("mkdir /media/usb/keys")
    for name in (DIRECTORY, "/etc/torrens/secrets.key", "/media/usb/root-share.key"):
        member.send(name, host)
    host.run("cp /etc/torrens/secrets.key /media/usb/keys && torrens backup --into /var/backups/torrens")
    return host


def files_of(host: Host) -> list[str]:
    return host.run(f"find /etc/torrens /media/usb /var/backups/torrens {DIRECTORY} -type f").stdout.split()


@drill(entry("EpochChangeFailed"), entry("RootHoldersLow"), ERASE_SECRETS)
def secrets_lost(site: Site) -> None:
    """The member replaces itself with a new card, but misses the first epoch change. Its old host turns up later."""
    site.boot()
    author, second, member, fourth = site.members
    others = [author, second, fourth]
    member.crash()
    former = clone(site, member)
    member.run(f"rm -r /etc/torrens/secrets.key /media/usb/root-share.key {DIRECTORY}/*")
    site.write()
    site.await_fault("the port is closed", "torrens operator recover")
    contains(member.follow(RECOVER, may_fail=["torrens"]).text, "have the member replaced")
    member.follow(CREATE_CARD, {EXAMPLE_HOST: member.host_name, "St Mary's Hospital": "Archive"})
    member.send(f"{DIRECTORY}/card", author, "library.card")

    site.approve(author.follow(REPLACE_MEMBER, options="--within 15s"), others[1:])
    site.await_alerts("EpochChangeFailed")
    eventually(lambda: contains(site.client("status").text, "Archive"))
    site.await_metric(author, "torrens_epoch_change_failed", 1)
    site.await_problem("epoch")
    assert "has left" not in former.run("torrens status").text

    site.approve(author.follow(REPLACE_MEMBER), others[1:])
    author.send(f"{DIRECTORY}/cluster-pq.toml", member, "cluster-pq.toml")
    member.follow(JOIN, {"cluster.toml": "cluster-pq.toml", EXAMPLE_FINGERPRINT: site.fingerprint()})
    member.follow(START_REPLICA)
    site.await_epoch(1)
    site.update_cluster_file()
    erase_shares(site, others)
    site.await_alerts("RootHoldersLow")
    site.await_fault("has no spare holder", "--reshare --dealers")
    erased = former.follow(ERASE_SECRETS.without("root-share.key"))
    contains(erased.text, "/etc/torrens/secrets.key, every copy", "all backups", "root was reshared or replaced")
    equal(files_of(former), ["/media/usb/root-share.key"], "the former member's files")
    pass_root(site)
    former.follow(ERASE_SECRETS.only("root-share.key"))
    equal(files_of(former), [], "the former member's files")
    site.verify(repaired=[member])
