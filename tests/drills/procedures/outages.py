"""The runbook: replicas that are down, cut off or without a quorum."""

import threading
import time

from drills import alerts
from drills.checks import concurrently, contains
from drills.drill import drill
from drills.host import ECDSA_ZONE, ZONE
from drills.manual import entry
from drills.site import RECOVER, Site
from lab.clock import DAY


@drill(entry("ReplicaDown"), short=True)
def replica_down(site: Site) -> None:
    site.boot()
    member = site.members[1]
    member.crash()
    site.await_alerts("ReplicaDown")
    site.write()
    contains(site.recover(member, member.host_name, "restart", entry("ReplicaDown")).text, "The replica is ready")
    site.verify(repaired=[member])


@drill(entry("LinkDown"), entry("ReplicaBehind"))
def partition(site: Site) -> None:
    site.boot()
    *others, member = site.members
    network = site.lab.network
    network.drop(member.interface, [other.interface for other in others])
    site.await_alerts("LinkDown")
    site.await_fault("has no link to replica-0", "firewall")
    for _ in range(20):
        site.write()
        if others[0].metrics()["torrens_abcast_height"] > member.metrics()["torrens_abcast_height"] + 200:
            break
    site.await_alerts("ReplicaBehind")
    site.await_problem("behind")
    network.restore(member.interface, [other.interface for other in others])
    member.follow(entry("ReplicaBehind"))
    site.verify(repaired=[member])


@drill(entry("OrderingStalled"), entry("SigningStalled"), entry("Overloaded"))
def quorum_lost_under_load(site: Site) -> None:
    site.boot()
    member, _, *lost = site.members
    before = alerts.scrape(site.members)
    site.owner.write("hosts.zone", "$GENERATE 1-40 host-$ A 192.0.2.$\n")
    bulk = f"title set alice.{ECDSA_ZONE} --key alice.key --file hosts.zone"
    writer = threading.Thread(target=site.client, args=(bulk, False), daemon=True)
    writer.start()
    while member.metrics()["torrens_ecdsa_signatures_due"] < 20:
        assert writer.is_alive(), "the change left no signing backlog"
        time.sleep(0.05)
    concurrently(lambda host: host.crash(), lost)
    retry = f"title set alice.{ZONE} --key alice.key --timeout 5 'retry TXT %d'"
    outputs = concurrently(lambda number: site.client(retry % number, check=False), range(8))
    assert all(output.code != 0 for output in outputs), "a write was confirmed without a quorum"
    site.await_alerts("OrderingStalled", "SigningStalled", "Overloaded", since=before, after_stall=300)
    site.await_fault("no quorum", "torrens operator recover")
    contains(member.follow(entry("OrderingStalled"), may_fail=["torrens status"]).text, "no quorum")
    contains(member.follow(entry("Overloaded")).text, "operation_pool")
    concurrently(lambda host: host.follow(RECOVER), lost)
    site.await_validation(f"host-40.alice.{ECDSA_ZONE}", "A", ["192.0.2.40"])
    site.verify()


EXPIRING = ("HeartbeatOverdue", "ResigningOverdue", "SignaturesEndSoon", "CrlExpiresSoon", "TlsCertificateExpiresSoon")


@drill(*map(entry, EXPIRING))
def quorum_lost_for_six_days(site: Site) -> None:
    site.set_time(6 * DAY + 3600)
    site.boot(site.members[:2])
    member = site.members[0]
    site.await_alerts(*EXPIRING, "NotReady")
    site.await_fault("no quorum", "torrens operator recover")
    site.await_validation(f"founded.alice.{ZONE}", "TXT", ['"founded"'])
    site.await_problem("re-signing is overdue", "the first DNSSEC signatures expire")
    contains(member.follow(entry("HeartbeatOverdue"), may_fail=["torrens check"]).text, "Problems:")
    concurrently(lambda host: host.follow(RECOVER), site.members[2:])
    site.verify()
