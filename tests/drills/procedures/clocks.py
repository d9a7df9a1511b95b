"""The runbook: wrong clocks, and a cluster that was off for a long time."""

from functools import partial

from drills.checks import concurrently, contains, eventually
from drills.drill import drill
from drills.host import ZONE, Host
from drills.manual import entry
from drills.site import Site
from lab.clock import DAY


def confirm_date(site: Site) -> None:
    """A quorum restarts with today's date, and the last member follows consensus time."""
    site.await_alerts("ClockRejected")
    site.await_fault("were off for a long time", "TorrensClockRejected")
    concurrently(lambda member: member.follow(entry("ClockRejected"), {"YYYY-MM-DD": site.today()}), site.members[:3])
    site.await_ready()


@drill(entry("ClockOff"))
def one_wrong_clock(site: Site) -> None:
    site.set_time(0)
    site.boot()
    member = site.members[2]
    for offset, alert in ((-300, "ClockOff"), (365 * DAY, "ClockRejected")):
        member.set_clock(offset)
        site.await_alerts(alert)
        site.await_fault("clock", "timedatectl set-ntp true" if offset < 0 else "clock")
        site.write()
        contains(member.follow(entry("ClockOff")).text, "synchronized: no")
        site.verify()


@drill(entry("ClockRejected"))
def cluster_off_for_fifty_days(site: Site) -> None:
    """Every signature has expired, so the members' host names do not resolve."""
    site.set_time(50 * DAY)
    site.boot(site.members)
    site.await_alerts("ClockRejected")
    site.await_servfail(site.members[0].host_name)
    confirm_date(site)
    site.verify()


def check_clock(site: Site, member: Host) -> None:
    """libfaketime takes up to a second to show a step to a running replica."""
    assert abs(member.metrics()["torrens_clock_seconds"] - site.now()) < 60, f"{member.name} has a wrong clock"


AHEAD = ("ConsensusTimeAhead", "SignaturesNotYetValid", "CertificateNotYetValid", "CrlUnusable")


@drill(*map(entry, AHEAD))
def all_clocks_ahead(site: Site) -> None:
    """The signatures are not valid yet, so the members' host names do not resolve."""
    author, *approvers = site.members[:3]
    for member in site.members:
        member.set_clock(5 * DAY)
    site.boot()
    site.await_alerts(*AHEAD)
    site.await_servfail(author.host_name)
    site.await_fault("consensus time is", "TorrensConsensusTimeAhead")
    for member in site.members:
        member.follow(entry("ClockOff"))
    for member in site.members:
        eventually(partial(check_clock, site, member))

    assert author.follow(entry("SignaturesNotYetValid"), may_fail=["torrens check"]).code != 0, (
        f"{ZONE} passed its check"
    )
    contains(author.follow(entry("CertificateNotYetValid"), {"TITLE": author.host_name}).text, "notBefore=")
    contains(author.follow(entry("CrlUnusable"), {"REPLICA": author.address}).text, "lastUpdate=")
    author.follow(entry("ConsensusTimeAhead").without("review"))
    for member in approvers:
        member.follow(entry("ConsensusTimeAhead").only("review"))
    site.verify()
