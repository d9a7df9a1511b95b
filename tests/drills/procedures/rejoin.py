"""The recovery pages: automatic backups, and members that rejoin with secrets.key."""

import re

from drills.checks import contains, equal, eventually
from drills.drill import drill
from drills.founding import EXAMPLE_FINGERPRINT, EXAMPLE_HOST
from drills.host import DIRECTORY, ZONE, Host
from drills.manual import Steps, entry
from drills.procedures.epochs import erase_shares, refresh
from drills.procedures.restore import BACKUP, MAKE_BACKUP, RESTORE, lose
from drills.site import Site

REJOIN = Steps("on-call/recovery.md", "Rejoin with secrets.key")
WITHOUT_DIRECTORY = REJOIN.without("proposal new")
NEW_HOST = Steps("on-call/recovery.md", "Recover on a new host")
AUTOMATIC = Steps("operators/backup.md", "Automatic backups")
BACKUPS = "/var/backups/torrens"


def approve_request(site: Site, member: Host, request: str) -> None:
    site.await_fault("has requested to rejoin", "torrens proposal new rejoin")
    foreign = member.run(f"find {DIRECTORY} ! -user torrens").stdout
    equal(foreign, "", "files that the replica does not own")
    author, *approvers = (other for other in site.members if other is not member)
    author.write("library.request", request)
    site.approve(author.follow(REJOIN.only("proposal new")), approvers)
    site.await_epoch(2)
    site.await_ready()
    site.await_metric(member, "torrens_tls_certificate_loaded", 1)


def await_lockout(site: Site, member: Host) -> None:
    eventually(lambda: contains(member.get("/readyz")[1], "locked out", "operator recover"))
    site.await_alerts("NotReady")
    eventually(lambda: contains(member.journal(), "locked out"))


def lose_directory(site: Site, member: Host) -> str:
    member.crash()
    member.run(f"systemctl stop torrens-backup.timer torrens-backup && rm -rf {DIRECTORY} {BACKUPS}/*")
    site.write()
    site.await_fault("the port is closed", "torrens operator recover")
    values = {EXAMPLE_HOST: site.members[0].host_name, EXAMPLE_FINGERPRINT: site.fingerprint()}
    return member.follow(WITHOUT_DIRECTORY, values).text


@drill(REJOIN.only("proposal new"))
def backup_of_an_earlier_epoch(site: Site) -> None:
    site.boot()
    member = site.members[3]
    member.follow(MAKE_BACKUP)
    refresh(site)
    site.write()
    member.follow(RESTORE)
    await_lockout(site, member)
    eventually(lambda: contains(site.lab.dig(member.address, ZONE, "SOA"), "status: SERVFAIL"))
    approve_request(site, member, site.recover(member, "locked out of epoch 1", "rejoin").stdout)
    # The last shares can arrive after the replica is ready.
    site.await_metric(member, "torrens_key_shares_missing", 0)
    member.follow(MAKE_BACKUP, {BACKUP: "/var/backups/torrens-2"})
    site.verify(repaired=[member])


@drill(REJOIN.only("proposal new"))
def share_store_lost_without_backup(site: Site) -> None:
    """The member still has its link key, so it follows the cluster and serves current answers."""
    site.boot()
    member = site.members[1]
    refresh(site)
    lose(member, "shares")
    member.start()
    await_lockout(site, member)
    site.write()
    site.await_records()
    approve_request(site, member, site.recover(member, "locked out of epoch 1", "rejoin").stdout)
    site.verify(repaired=[member])


@drill(WITHOUT_DIRECTORY, REJOIN.only("proposal new"))
def directory_lost(site: Site) -> None:
    """In epoch 0 the member needs no approval. Later it has only the founding copy of secrets.key."""
    site.boot()
    member = site.members[2]
    member.run("cp /etc/torrens/secrets.key /media/usb/")
    contains(lose_directory(site, member), "Procedure: lost-disk")
    site.verify(repaired=[member])

    refresh(site)
    member.run("cp /media/usb/secrets.key /etc/torrens/")
    approve_request(site, member, lose_directory(site, member))
    erase_shares(site, [member])
    site.verify(repaired=[member])


@drill(NEW_HOST)
def host_reinstalled(site: Site) -> None:
    """Only a backup and the encrypted copy of secrets.key survive. `tests/hosts` also changes the address."""
    site.boot()
    member, elsewhere = site.members[3], "/var/backups/elsewhere"
    member.run(f"torrens backup --into {elsewhere}")
    # The copy fails its check, because the machine has only one disk.
    member.run("torrens operator copy-keys --key-copy /media/usb/keys; grep LOCKED /media/usb/keys/secrets.key")
    member.crash()
    member.run(f"rm -r {DIRECTORY} /etc/torrens/secrets.key")
    site.write()
    site.await_fault("the port is closed", "torrens operator recover")
    contains(member.follow(NEW_HOST, {"/mnt/backup/torrens": elsewhere}).text, "It has a current backup")
    refresh(site)
    eventually(lambda: contains(member.run(f"cat {elsewhere}/backup-*/backup.json").stdout, '"epoch": 1'))
    site.verify(repaired=[member])


def backups(member: Host) -> list[str]:
    return re.findall(r"backup-\d+", member.run(f"ls {BACKUPS}").stdout)


@drill(AUTOMATIC, AUTOMATIC.inline("--into"), entry("BackupStale"), entry("BackupStale").inline("journalctl"))
def automatic_backup(site: Site) -> None:
    site.boot()
    member = site.members[1]
    member.follow(AUTOMATIC)
    equal(member.systemd.active_timers, {"torrens-backup.timer"}, "the active timers")
    before = backups(member)
    member.follow(AUTOMATIC.inline("--into"))
    equal(backups(member), before, "the backups when none is due")

    member.run("systemctl stop torrens-backup.timer")
    refresh(site)
    site.await_alerts("BackupStale")
    site.await_metric(member, "torrens_backup_stale", 1)
    status = member.run("torrens status", check=False).stdout
    assert re.search(r"due +off-site backup", status) and "All is well" not in status, status
    member.follow(entry("BackupStale").inline("journalctl"))
    member.follow(entry("BackupStale"))
    (current,) = backups(member)
    assert current not in before, "the backup of the earlier epoch was not erased"
    site.write()
    lose(member, "*")
    contains(site.recover(member, "the port is closed", "restore").text, current)
    site.verify(repaired=[member])
