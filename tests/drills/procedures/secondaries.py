"""docs/operators/secondaries.md: Knot DNS as a secondary across forced recoveries."""

from drills.checks import concurrently, contains, equal, eventually
from drills.drill import drill
from drills.host import DIRECTORY, ZONES, Host
from drills.manual import Steps, substitute
from drills.procedures.restore import BACKUP, MAKE_BACKUP, RESTORE, decide
from drills.site import Site
from lab.lab import Process, stop

AFTER_RECOVERY = Steps("operators/secondaries.md", "After a forced recovery")
# Two of the intervals that number the decisions.
_LATER_SECONDS = 600


class Secondary:
    """Transfers both zones from the first member, with Knot's default settings."""

    def __init__(self, site: Site, name: str) -> None:
        self._lab, self._name, self._primary = site.lab, name, site.members[0].address
        self._machine = site.lab.network.add_machine()
        self.address = self._machine.address
        directory = site.lab.directory / "scratch" / name
        directory.mkdir()
        self.config = directory / "knot.conf"
        self.config.write_text(
            f"server:\n  listen: {self.address}@53\n  rundir: {directory}\ndatabase:\n  storage: {directory}\n"
            f"control:\n  listen: /run/{name}.sock\nlog:\n  - target: stdout\n    any: info\n"
            f"remote:\n  - id: replica\n    address: {self._primary}\n"
            "acl:\n  - id: all\n    action: [notify, transfer]\n"
            f"template:\n  - id: default\n    storage: {directory}\n    master: replica\n    acl: all\n"
            "zone:\n" + "".join(f"  - domain: {zone}\n" for zone in ZONES)
        )

    def start(self) -> Process:
        return self._lab.spawn(self._name, "knotd", "-c", self.config, on=self._machine, env={"LD_PRELOAD": ""})

    def await_zones(self) -> None:
        """Compares every record, because an incremental transfer could leave some of the lost history behind."""

        def records(server: str) -> set[str]:
            transfers = [self._lab.dig(server, "+noall", "+answer", zone, "AXFR") for zone in ZONES]
            for transfer in transfers:
                contains(transfer, "SOA")
            return set("".join(transfers).splitlines())

        eventually(lambda: equal(records(self.address) ^ records(self._primary), set(), "the records that differ"))


def write_and_follow(site: Site, *secondaries: Secondary) -> None:
    """Makes changes that the next recovery gives up."""
    labels = [site.write() for _ in range(2)]
    site.await_records()
    for secondary in secondaries:
        secondary.await_zones()
    for label in labels:
        site.confirmed.remove(label)


def recover(site: Site) -> None:
    site.stop()
    site.set_time(site.lab.clock_offset + _LATER_SECONDS)
    site.restart_resolver()
    for member in site.members:
        member.run(f"rm -rf {DIRECTORY}.old {BACKUP}-*")
    concurrently(lambda member: member.follow(RESTORE), site.members)
    site.await_fault("have lost data or were restored", "torrens operator recover")
    decide(site, site.members)


@drill(AFTER_RECOVERY.only("torrens check"))
def two_recoveries(site: Site) -> None:
    """Both use the same backups. One secondary follows by itself, and another gets no NOTIFY."""
    notified, forgotten = Secondary(site, "notified"), Secondary(site, "forgotten")
    file = site.members[0].path(f"{DIRECTORY}/replica.toml")
    settings = f'transfers = ["0.0.0.0/0"]\nnotify = ["{notified.address}:53"]'
    file.write_text(file.read_text().replace("transfers = []", settings))
    site.set_time(0)
    site.boot()
    concurrently(lambda member: member.follow(MAKE_BACKUP), site.members)
    knot = notified.start()
    write_and_follow(site, notified)
    forgotten.start()
    forgotten.await_zones()

    # The secondary first sees the new history after the replicas have restarted and made further versions.
    stop(knot)
    recover(site)
    write_and_follow(site)
    site.stop()
    notified.start()
    concurrently(Host.start, site.members)
    site.await_ready()
    notified.await_zones()
    write_and_follow(site, notified)

    # This time, it follows the decision itself, before any write.
    recover(site)
    notified.await_zones()
    check = AFTER_RECOVERY.only("torrens check")
    eventually(lambda: site.owner.follow(check, {"203.0.113.5": notified.address}))

    values = {"203.0.113.5": forgotten.address}
    contains(site.owner.follow(check, values, may_fail=["torrens"]).text, "force a full zone transfer")
    [retransfer] = AFTER_RECOVERY.only("knotc").commands()
    site.lab.run(*substitute(retransfer.text, {"knotc": f"knotc -c {forgotten.config}"}).split())
    eventually(lambda: site.owner.follow(check, values))
    site.verify()
    notified.await_zones()
