"""The runbook and the recovery pages: zone keys, and the share store in epoch 0."""

from collections.abc import Collection, Iterable

from drills.checks import contains, equal, eventually
from drills.drill import drill
from drills.host import DIRECTORY, ECDSA_ZONE, ZONES
from drills.manual import entry
from drills.procedures.restore import MAKE_BACKUP, lose
from drills.site import RECOVER, Site
from lab.clock import DAY


def observe_parent(site: Site, zones: Iterable[str]) -> None:
    for zone in zones:
        for member in site.members:
            member.configure(
                "[[parent]]", f'zone = "{zone}."\nservers = ["{site.parent.address}:53"]\ncheck_interval = 1'
            )


def start_rollovers(site: Site, zones: Collection[str]) -> None:
    """Boots members that observe the parent, and starts rollovers that wait only seconds for caches."""
    observe_parent(site, zones)
    site.boot()
    for zone in zones:
        site.propose(f"key-policy {zone} --propagation-delay 1s --replay-window 0")
        site.propose(f"roll-key {zone}")


def await_parents_turn(site: Site, zone: str) -> None:
    def check() -> None:
        waited = site.members[0].metrics().get(f'torrens_zone_parent_wait_seconds{{zone="{zone}."}}', 0)
        assert waited > 0, f"the rollover of {zone} does not wait for the parent"

    eventually(check)


def finish_rollover(site: Site, zone: str) -> None:
    member = site.members[0]
    contains(member.follow(entry("ParentDsPending"), {"ZONE": zone}).stdout, f"torrens ds {zone}")
    site.delegate({zone: member.run(f"torrens ds {zone}").stdout})
    site.await_metric(member, f'torrens_zone_key_rollover{{zone="{zone}."}}', 0)


@drill(entry("ParentDsPending"))
def parent_keeps_old_ds(site: Site) -> None:
    start_rollovers(site, ZONES)
    for zone in ZONES:
        await_parents_turn(site, zone)
    site.stop()
    site.set_time(4 * DAY)
    site.boot()
    site.await_alerts("ParentDsPending")
    site.await_fault("has been due for a change", "torrens ds")
    site.await_records()
    for zone in ZONES:
        finish_rollover(site, zone)
    site.verify()


@drill(entry("DelegationBroken"))
def parent_has_wrong_ds(site: Site) -> None:
    """Each zone gets the DS record of the other, so the members' host names do not resolve."""
    observe_parent(site, ZONES)
    site.boot()
    site.delegate(dict(zip(reversed(ZONES), map(site.await_ds, ZONES), strict=True)))
    for zone in ZONES:
        site.await_servfail(f"founded.alice.{zone}")
    site.await_servfail(site.members[0].host_name)
    site.await_alerts("DelegationBroken")
    site.await_problem(*(f"torrens ds {zone}" for zone in ZONES))
    member = site.members[0]
    site.await_fault("matches none of the zone's keys", "torrens ds")
    for zone in ZONES:
        equal(site.client(f"check {zone}", check=False).code, 5, f"the exit code of the check of {zone}")
        site.delegate({zone: member.run(f"torrens ds {zone}").stdout})
    site.verify()


@drill(entry("KeySharesUnavailable"))
def share_store_unwritable_and_then_lost(site: Site) -> None:
    member = site.members[3]
    member.run(f"install -d -o root -m 755 {DIRECTORY}/shares")
    start_rollovers(site, [ECDSA_ZONE])
    site.await_alerts("KeySharesUnavailable")
    site.await_fault("share store", "`shares` directory writable")
    eventually(lambda: contains(member.journal(), f"{DIRECTORY}/shares", "Permission denied"))
    await_parents_turn(site, ECDSA_ZONE)
    finish_rollover(site, ECDSA_ZONE)
    member.run(f"chown torrens: {DIRECTORY}/shares && chmod 700 {DIRECTORY}/shares")
    site.verify(repaired=[member])

    lose(member, "shares")
    site.recover(member, "the port is closed", "restart")
    site.verify(repaired=[member])


@drill(RECOVER)
def share_stores_lost_in_epoch_0(site: Site) -> None:
    """Too few shares of the new key are left for the members to recover theirs from each other."""
    start_rollovers(site, [ECDSA_ZONE])
    await_parents_turn(site, ECDSA_ZONE)
    finish_rollover(site, ECDSA_ZONE)
    lost = site.members[1:]
    for member in lost:
        member.follow(MAKE_BACKUP)
        lose(member, "shares")
    site.await_fault("no quorum", "torrens operator recover")
    for member in lost:
        contains(member.follow(RECOVER).text, "Procedure: restore", "with its present database")
    site.verify(repaired=lost)


@drill(entry("Impersonation"))
def impostor_obtains_a_share(site: Site) -> None:
    """A second instance with the member's block key enrols while the member is down."""
    member = site.members[3]
    start_rollovers(site, [ECDSA_ZONE])
    await_parents_turn(site, ECDSA_ZONE)
    finish_rollover(site, ECDSA_ZONE)
    member.stop()
    member.run(f"cp -a {DIRECTORY} {DIRECTORY}.genuine && rm -r {DIRECTORY}/shares {DIRECTORY}/enrolments")
    member.start()
    eventually(lambda: contains(member.journal(), "cannot tell whether this replica made an enrolment"))
    site.verify(repaired=[member])

    member.stop()
    member.run(f"rm -r {DIRECTORY} && mv {DIRECTORY}.genuine {DIRECTORY}")
    member.start()
    site.await_alerts("Impersonation")
    site.await_fault("block key", "TorrensImpersonation")
    contains(member.follow(entry("Impersonation")).text, "an enrolment for a share", "possible impersonation")
    site.verify(repaired=[member])
