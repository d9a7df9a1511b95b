"""The runbook: a disk that fills up."""

import re

from drills.checks import contains, equal
from drills.drill import drill
from drills.host import DIRECTORY, REPLICA, ZONE
from drills.manual import entry
from drills.site import Site


@drill(entry("DiskFillingUp"), entry("DiskNearlyFull"), entry("DiskFull"))
def full(site: Site) -> None:
    member = site.members[3]
    member.run(f"cp -a {DIRECTORY} saved && mount -t tmpfs -o size=200m tmpfs {DIRECTORY} && cp -a saved/. {DIRECTORY}")
    site.boot()
    site.await_alerts("DiskNearlyFull")
    site.await_fault("MiB left on its disk", "free some space")
    contains(member.follow(entry("DiskFillingUp")).text, f"{DIRECTORY}/data")

    contains(member.run(f"cat /dev/zero > {DIRECTORY}/filler", check=False).text, "No space left")
    site.write()
    site.await_alerts("DiskFull")
    site.await_fault("the disk is full", "free space")
    shown = member.follow(entry("DiskFull")).text
    assert re.search(r"\b(9\d|100)% ", shown), f"df does not show a full disk:\n{shown}"
    member.run(f"systemctl restart {REPLICA}")
    served = site.lab.dig(member.address, "+short", f"founded.alice.{ZONE}", "TXT")
    equal(served.strip(), '"founded"', "the answer of a replica with a full disk")
    member.run(f"rm {DIRECTORY}/filler && mount -o remount,size=4g {DIRECTORY}")
    site.verify(repaired=[member])


@drill(entry("LogLimited"))
def log_limit(site: Site) -> None:
    member = site.members[2]
    member.configure("[http]", "log_mib = 0")
    site.boot()
    site.await_alerts("LogLimited")
    site.await_fault("has reached its limit of 0 MiB", "TorrensLogLimited")
    site.write()
    member.run(f"sed -i 's/^log_mib = 0/log_mib = 100/' {DIRECTORY}/replica.toml")
    contains(member.follow(entry("LogLimited")).text, "torrens_log_limit_bytes 0")
    site.verify(repaired=[member])
