"""The recovery pages: backups, and the loss of databases."""

from collections.abc import Sequence

from drills.checks import concurrently, contains, eventually
from drills.drill import drill
from drills.host import DIRECTORY, REPLICA, ZONE, Host
from drills.manual import Steps, entry
from drills.site import RECOVER, Site

KEY_COPY = Steps("operators/backup.md", "Automatic backups").inline("operator lock", "operator unlock")
MAKE_BACKUP = Steps("operators/backup.md", "Make a backup")
RESTORE = Steps("on-call/recovery.md", "Restore a backup")
CHECK_SECRETS = Steps("operators/backup.md", "Check your secrets")
FORCE = Steps("on-call/forced-recovery.md", "Recover from more than f lost databases")
CHECK_EPOCH = FORCE.inline("--verify")
SAVE_CRL = CHECK_EPOCH.inline("cert crl")
RESTORE_REVOCATIONS = Steps("on-call/forced-recovery.md", "Restore revocations")
BACKUP = "/var/backups/torrens-1"


def lose(member: Host, *names: str) -> None:
    """Kills the replica and deletes parts of its directory."""
    member.crash()
    member.run(f"cd {DIRECTORY} && rm -r {' '.join(names)}")


def await_advice(member: Host, *texts: str, options: str = "") -> None:
    """Waits until a dry run of `operator recover` prints these texts."""
    command = f"torrens operator recover --dry-run {options}"
    eventually(lambda: contains(member.run(command, check=False).text, *texts))


def decide(site: Site, running: Sequence[Host], options: str = "", steps: Steps = FORCE) -> None:
    """Three of these members' operators sign a recovery decision, with one command each."""
    concurrently(lambda member: await_advice(member, "Sign decision", options=options), running)
    for member, result in zip(running, ["Approved by", "Approved by", "A quorum has approved"], strict=False):
        signed = member.follow(steps, options=f"--no-wait {options}")
        contains(signed.text, "Procedure: forced-recovery", "This loses:", result)
        if member is running[0]:
            status = site.client("status", check=False).text
            contains(status, "is reported as approved by")
            assert "--skip-startup-check" not in status, status
    site.await_ready(running)
    # The procedure's last step. The old backups are from the epoch that has ended.
    for member in running:
        if member.run(f"ls {DIRECTORY}/*backup.json", check=False).code == 0:
            member.follow(MAKE_BACKUP, {BACKUP: f"{BACKUP}-after-{len(Host.history)}"})


def force_recovery(site: Site, waiting: Sequence[Host]) -> None:
    site.await_alerts("NotReady")
    site.await_fault("have lost data or were restored", "torrens operator recover")
    site.recover(waiting[0], "no quorum", "forced-recovery", entry("NotReady"))
    decide(site, [*waiting, *(member for member in site.members if member not in waiting)])
    site.verify(repaired=waiting)


@drill(KEY_COPY, MAKE_BACKUP, RECOVER, short=True)
def backup(site: Site) -> None:
    """The member also loses secrets.key, of which it has an encrypted copy."""
    site.boot()
    member = site.members[3]
    member.run("mkdir /media/usb/keys && cp /etc/torrens/secrets.key /media/usb/keys/")
    member.follow(KEY_COPY.inline("operator lock"), {"DIR": "/media/usb/keys"})
    assert member.run("cmp /etc/torrens/secrets.key /media/usb/keys/secrets.key", check=False).code == 1
    member.follow(MAKE_BACKUP)
    site.write()
    member.crash()
    member.run(f"rm -r /etc/torrens/secrets.key {DIRECTORY}")
    member.run("cp /media/usb/keys/secrets.key /etc/torrens/")
    site.await_fault("the port is closed", "torrens operator recover")
    contains(member.follow(RECOVER, may_fail=["torrens"]).text, "Procedure: restore", "torrens operator unlock")
    # Otherwise systemd's next attempt could start the replica in the middle of the examination.
    member.stop()
    member.follow(KEY_COPY.inline("operator unlock"), {"DIR": "/etc/torrens"})
    site.recover(member, "the port is closed", "restart")
    site.verify(repaired=[member])


@drill(CHECK_SECRETS)
def backup_on_the_same_disk(site: Site) -> None:
    """The operator mirrors it to a machine without a network, which also has its secrets."""
    site.boot()
    member, vault = site.members[1], site.add_host("vault")
    vault.run("ip link set eth0 down && mkdir /media/usb/keys")
    member.run("systemctl start torrens-backup")
    site.await_fault("is on the replica's own disk", "torrens operator check", at=member)
    contains(member.run("torrens operator check --backup /var/backups/torrens", check=False).text, "own disk")

    vault.run("torrens key generate --post-quantum --out approval.key", as_root=False)
    key = vault.run("torrens key show approval.key --checksum", as_root=False).stdout.strip()
    member.run(f"torrens proposal new approval-key {key}")
    member.send("/var/backups/torrens", vault, "mirror")
    member.send("/etc/torrens/secrets.key", vault, "/media/usb/keys/secrets.key")
    member.send("/media/usb/root-share.key", vault)
    vault.follow(CHECK_SECRETS.only("--offline"))
    for proof in ("secrets.proof", "backup.proof"):
        vault.send(proof, member)
    member.follow(CHECK_SECRETS.without("--offline"))
    site.verify()
    eventually(lambda: contains(member.run("torrens status").text, "All is well"))


@drill(RECOVER, short=True)
def lost_database(site: Site) -> None:
    site.boot()
    member = site.members[0]
    lose(member, "data")
    site.write()
    refused = member.run(f"systemctl start {REPLICA}", check=False)
    assert refused.code != 0, "the replica started without its database"
    contains(member.journal(), "--lost-disk")
    site.recover(member, "does not answer", "lost-disk")
    site.verify(repaired=[member])


@drill(FORCE, entry("NotReady"))
def two_lost_databases(site: Site) -> None:
    site.boot()
    site.write()
    site.await_records()
    lost = site.members[2:]
    for member in lost:
        lose(member, "data")
    concurrently(lambda member: member.follow(RECOVER), lost)
    force_recovery(site, lost)


@drill(MAKE_BACKUP, RESTORE, CHECK_EPOCH, entry("NotReady"))
def two_backups_at_once(site: Site) -> None:
    site.boot()
    restored = site.members[:2]
    concurrently(lambda member: member.follow(MAKE_BACKUP), restored)
    site.write()
    site.await_records()
    concurrently(Host.crash, restored)
    for member in restored:
        contains(member.follow(CHECK_EPOCH, {"DIR": BACKUP}).text, "epoch 0")
    concurrently(lambda member: member.follow(RESTORE), restored)
    force_recovery(site, restored)


@drill(SAVE_CRL, RESTORE_REVOCATIONS)
def lost_revocation(site: Site) -> None:
    """Every member goes back to a copy of its directory from before a certificate was issued and revoked."""

    def restart_after(command: str) -> None:
        concurrently(Host.stop, site.members)
        for member in site.members:
            member.run(command)
        site.await_fault("no quorum", "torrens operator recover")
        concurrently(lambda member: member.follow(RECOVER), site.members)
        site.await_ready()

    def check_revoked() -> None:
        site.client("cert crl --out ca.crl")
        serial = site.owner.run("openssl x509 -noout -serial -in chain.pem").stdout.strip().removeprefix("serial=")
        contains(site.owner.run("openssl crl -noout -text -in ca.crl").text, serial)

    site.boot()
    restart_after(f"cp -a {DIRECTORY} {BACKUP}")
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key"
    site.owner.run(f"openssl req -new {key} -subj / -out tls.csr", as_root=False)
    site.client(f"cert issue alice.{ZONE} --key alice.key --csr tls.csr --out chain.pem")
    site.client(f"cert revoke alice.{ZONE} --key alice.key --cert chain.pem")
    eventually(check_revoked)
    site.members[0].follow(SAVE_CRL)

    restart_after(f"rm -r {DIRECTORY} && mv {BACKUP} {DIRECTORY}")
    site.owner.run("rm -r .local/state/torrens")
    site.approve(site.members[0].follow(RESTORE_REVOCATIONS), site.members[1:3])
    eventually(check_revoked)
    site.verify()
