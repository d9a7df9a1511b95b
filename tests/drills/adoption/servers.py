"""The ordinary DNS around the cluster. Changes are loaded without a restart, so that no query goes unanswered."""

import threading
from collections.abc import Sequence

from drills.checks import contains, eventually
from drills.host import ZONE
from drills.nameserver import PARENT
from lab.lab import Lab, stop

# Longer than an operator needs for a step, so that a missing wait breaks lookups.
TTL = 12
_DNSSEC_TYPES = {"RRSIG", "NSEC", "DNSKEY", "CDS", "CDNSKEY", "ZONEMD"}


class Server:
    def __init__(self, lab: Lab, name: str) -> None:
        self.lab, self.name, self.host = lab, name, f"{name}.{PARENT}"
        self._machine = lab.network.add_machine()
        self.address = self._machine.address
        self.directory = lab.directory / name
        self.directory.mkdir()
        self.config = self.directory / "conf"
        self.is_running = False

    def _start(self, zone: str, *command: str) -> None:
        self._process = self.lab.spawn(self.name, *command, "-c", self.config, on=self._machine)
        eventually(lambda: contains(self.lab.dig(self.address, "+tries=1", zone, "SOA"), "status: NOERROR"))
        self.is_running = True

    def stop(self) -> None:
        self.is_running = False
        stop(self._process)


class Secondary(Server):
    """NSD."""

    def start(self, primaries: Sequence[str]) -> None:
        lines = ["server:", f"ip-address: {self.address}", 'username: ""', 'database: ""', 'pidfile: ""']
        lines += [f"{option}: {self.directory}" for option in ("zonesdir", "xfrdir")]
        lines += ["xfrdfile: xfrd", "zonelistfile: list", "remote-control:", "control-enable: no"]
        lines += ["zone:", f"name: {ZONE}"]
        lines += [f"{option}: {it} NOKEY" for it in primaries for option in ("request-xfr", "allow-notify")]
        self.config.write_text("\n".join(lines) + "\n")
        self._start(ZONE, "nsd", "-d")


class Knot(Server):
    def __init__(self, lab: Lab, name: str, zone: str, signs: bool) -> None:
        super().__init__(lab, name)
        self.zone, self.signs = zone, signs
        self._policy = ""
        self._configure(None)

    def _configure(self, primary: str | None) -> None:
        source = ["master: cluster"] if primary else ["zonefile-load: difference-no-serial"]
        options = [*source, "zonefile-sync: -1", "journal-content: all", "acl: all", f"file: {self.directory}/zone"]
        options += ["dnssec-signing: on", "dnssec-policy: own", "zonemd-generate: zonemd-sha384"] * self.signs
        self.config.write_text(
            f"server:\n  listen: {self.address}@53\n  rundir: {self.directory}\n"
            f"database:\n  storage: {self.directory}\nlog:\n  - target: stdout\n    any: info\n"
            f"remote:\n  - id: cluster\n    address: {primary or self.address}\n"
            "acl:\n  - id: all\n    action: [notify, transfer]\n"
            f"policy:\n  - id: own\n    dnskey-ttl: {TTL}\n    zsk-lifetime: 0\n{self._policy}"
            f"zone:\n  - domain: {self.zone}\n" + "".join(f"    {it}\n" for it in options)
        )

    def control(self, *words: str) -> None:
        self.lab.run("knotc", "-b", "-c", self.config, *words)

    def serve(self, records: Sequence[str]) -> None:
        (self.directory / "zone").write_text("\n".join([f"$TTL {TTL}", *records, ""]))
        if self.is_running:
            self.control("zone-reload", self.zone)
        else:
            self._start(self.zone, "knotd")

    def ds(self) -> list[str]:
        return self.lab.run("keymgr", "-c", self.config, self.zone, "ds").stdout.splitlines() if self.signs else []


class Registry(Knot):
    """The signed parent, which polls CDS records. It also has the addresses of the `others`."""

    def __init__(self, lab: Lab, others: Sequence[Server]) -> None:
        super().__init__(lab, "registry", PARENT, signs=True)
        self._own = [f"@ SOA registry hostmaster 1 3600 600 432000 {TTL}", "@ NS registry"]
        self._own += [f"{it.name} A {it.address}" for it in (self, *others)]
        self._others = others
        self._referral: list[str] = []
        self._ds: list[str] = []

    def set_referral(self, records: list[str]) -> None:
        self._referral = records
        self.serve(self._own + self._referral + self._ds)

    def set_ds(self, records: list[str]) -> None:
        """A registry chooses the TTL itself."""
        self._ds = [f"{ZONE}. DS {it.split(' DS ')[1]}" for it in records]
        self.serve(self._own + self._referral + self._ds)

    def poll_cds(self) -> None:
        """Follows a secure child whose servers all have the same CDS records (RFC 7344)."""
        hosts = {it.split()[-1] for it in self._referral if " NS " in it}
        addresses = [it.address for it in self._others if f"{it.host}." in hosts]
        addresses += [it.split()[-1] for it in self._referral if " A " in it]
        answers = {frozenset(self.lab.dig(it, "+short", "+nosplit", ZONE, "CDS").splitlines()) for it in addresses}
        if self._ds and len(answers) == 1 and (records := answers.pop()):
            wanted = [f"{ZONE}. DS {it}" for it in sorted(records)]
            if wanted != sorted(self._ds):
                self.set_ds(wanted)


class Provider(Knot):
    """If it signs, it follows the cluster as a signing secondary. Otherwise, a job copies the records to it."""

    def __init__(self, lab: Lab, name: str, signs: bool) -> None:
        super().__init__(lab, name, ZONE, signs)
        self._primary: str | None = None
        self._lock = threading.Lock()

    def transfer(self, server: str) -> str:
        return self.lab.dig(server, "+noall", "+answer", "+onesoa", ZONE, "AXFR")

    def _content(self, server: str) -> list[str]:
        return [line for line in self.transfer(server).splitlines() if line.split()[3] not in _DNSSEC_TYPES]

    def follow(self, primary: str) -> None:
        if self.signs and not self._primary:
            self._configure(primary)
            if self.is_running:
                self.control("reload")
                self.control("zone-retransfer", ZONE)
            else:
                self._start(ZONE, "knotd")
        self._primary = primary
        self.copy()

    def copy(self) -> None:
        with self._lock:
            if self._primary and not self.signs:
                self.serve(self._content(self._primary))

    def add_key(self, record: str) -> None:
        (self.directory / "cluster.key").write_text(record + "\n")
        self.lab.run("keymgr", "-c", self.config, ZONE, "import-pub", self.directory / "cluster.key")
        self.control("zone-sign", ZONE)

    def withdraw_cds(self) -> None:
        self._policy = "    cds-cdnskey-publish: none\n"
        self._configure(self._primary)
        self.control("reload")
        self.control("zone-sign", ZONE)

    def detach(self) -> None:
        self._primary = None
        records = [line for line in self._content(self.address) if "torrens-delegation" not in line]
        for line in self.lab.run("keymgr", "-c", self.config, "-e", ZONE, "list").stdout.splitlines():
            if "public-only=yes" in line:
                self.lab.run("keymgr", "-c", self.config, ZONE, "delete", line.split()[0])
        self._configure(None)
        self.control("reload")
        self.serve(records)

    def stop(self) -> None:
        with self._lock:
            self._primary = None
            super().stop()
