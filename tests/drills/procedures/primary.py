"""The runbook: a zone that comes from a hidden primary."""

import base64
import secrets

from drills.checks import contains
from drills.drill import drill
from drills.host import DIRECTORY
from drills.manual import entry
from drills.nameserver import NameServer
from drills.site import Site

HIDDEN = "hidden.example"


class Primary:
    """Each version of its zone has its serial in the record `version`."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self.keys = {member.name: base64.b64encode(secrets.token_bytes(32)).decode() for member in site.members}
        self.server = NameServer(site.lab, HIDDEN, self.keys)

    def zone_file(self, serial: int, hosts: int = 30, more: str = "") -> str:
        members = self._site.members
        lines = [f"$ORIGIN {HIDDEN}.", "$TTL 2", f"@ SOA {members[0].host_name}. hostmaster {serial} 1 1 432000 2"]
        lines += [f"@ NS {member.host_name}." for member in members]
        lines += [f"host-{number} A 192.0.2.{number}" for number in range(hosts)]
        return "\n".join([*lines, f"version TXT {serial}", more, ""])

    def publish(self, serial: int, hosts: int = 30, more: str = "") -> None:
        self.server.serve(self.zone_file(serial, hosts, more))

    def await_version(self, serial: int) -> None:
        self._site.await_validation(f"version.{HIDDEN}", "TXT", [f'"{serial}"'])


ALERTS = ("NotConfigured", "Unreachable", "SerialRegressed", "VersionNotAdopted", "VersionHeld")


@drill(*(entry(f"Primary{alert}") for alert in ALERTS))
def faults(site: Site) -> None:
    primary = Primary(site)
    author, *approvers = site.members[:3]
    site.boot()
    author.write("hidden.zone", primary.zone_file(100))
    author.write("hidden.toml", '[default]\nsource = "primary"\nmax-ttl = 2\n')
    site.propose("add-zone hidden.zone --policy hidden.toml")
    site.await_alerts("PrimaryNotConfigured")
    site.delegate({HIDDEN: site.await_ds(HIDDEN)})
    primary.await_version(100)
    primary.publish(101)
    site.await_fault("is not configured", "add a [[primary]] table")
    for member in site.members:
        member.write(
            f"{DIRECTORY}/tsig.keys", f"hmac-sha256:{member.name}.:{primary.keys[member.name]}\n", "torrens", 0o600
        )
        member.configure("[dns]", 'tsig_keys = "tsig.keys"')
        member.configure(
            "[[primary]]", f'zone = "{HIDDEN}."\naddress = "{primary.server.address}:53"\nkey = "{member.name}."'
        )
        member.follow(entry("PrimaryNotConfigured"))
        site.await_ready()
    primary.await_version(101)

    query = {"PRIMARY": primary.server.address, "KEYFILE": f"{DIRECTORY}/tsig.keys", "ZONE": HIDDEN}
    primary.server.stop()
    site.await_alerts("PrimaryUnreachable")
    site.await_fault("has been unavailable", "check that the primary is running")
    assert author.follow(entry("PrimaryUnreachable"), query, may_fail=["kdig"]).code != 0, "the primary answered"
    primary.await_version(101)
    primary.publish(102)
    contains(author.follow(entry("PrimaryUnreachable"), query).text, "status: NOERROR", "TSIG PSEUDOSECTION")
    primary.await_version(102)

    primary.publish(1)
    site.await_alerts("PrimarySerialRegressed")
    site.await_fault("is older than", "torrens proposal new reset-serial")
    site.approve(author.follow(entry("PrimarySerialRegressed"), {"example": HIDDEN}), approvers)
    primary.await_version(1)

    invalid = primary.zone_file(2, more="* NS ns0.names.example.")
    primary.server.serve(invalid)
    author.write("hidden.zone", invalid)
    site.await_alerts("PrimaryVersionNotAdopted")
    site.await_fault("was rejected", "correct the zone")
    checked = author.follow(entry("PrimaryVersionNotAdopted"), {"ZONEFILE": "hidden.zone"}, may_fail=["torrens zone"])
    assert checked.code != 0, "`zone check` accepts the rejected version"
    primary.publish(3)
    primary.await_version(3)

    primary.publish(4, hosts=1)
    site.await_alerts("PrimaryVersionHeld")
    site.await_fault("has been held", "torrens proposal new release-version")
    primary.await_version(3)
    author.follow(entry("PrimaryVersionHeld").without("review"), {"ZONE": HIDDEN})
    for member in approvers:
        member.follow(entry("PrimaryVersionHeld").only("review"))
    primary.await_version(4)
    site.verify()
