"""Follows the guides in lifecycle.py and in TABLE: python3 -m drills.guides DIRECTORY BINARY"""

import base64
import contextlib
import os
import re
import select
import socket
import subprocess
import sys
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from drills.checks import contains, equal, eventually
from drills.manual import Steps
from drills.nameserver import NameServer
from drills.reader import Reader
from lab import sandbox
from lab.cluster import Cluster
from lab.lab import Lab, stop
from lab.network import CLIENT

HIDDEN = "hidden.test"
IPV6 = "8.b.d.0.1.0.0.2.ip6.arpa"
POLICY = f'notice = "0s"\nopen-to = "anyone"\n[zone."{HIDDEN}."]\nsource = "primary"'
SECRET = base64.b64encode(os.urandom(32)).decode()
FINGERPRINT = re.compile(r"(?:[0-9a-f]{4}-){9}[0-9a-f]{4}")


def zone_file(zone: str, serial: int = 1, hosts: int = 0) -> str:
    apex = f"$ORIGIN {zone}.\n$TTL 5\n@ SOA ns0.names.example. admin {serial} 1 1 432000 5\n@ NS ns0.names.example.\n"
    return apex + f"@ TXT version-{serial}\n" + "".join(f"h{it} A 192.0.2.9\n" for it in range(hosts))


def tsig_update(reader: Reader) -> None:
    agent = reader.lab.spawn("agent", "torrens", "agent", "--key", "alice.key")
    eventually(lambda: contains(reader.lab.log("agent"), "Listening on"))
    reader.follow(Steps("owners/dynamic-dns.md", "nsupdate"))
    stop(agent)


def sig0_update(reader: Reader) -> None:
    steps = Steps("owners/dynamic-dns.md", "SIG(0) without the agent")
    names = {f"{it}alice.names.example": f"{it}bob.names.example" for it in ("", "K", "www.")}
    printed = reader.follow(steps.only("dnssec-keygen"), names | {"32448": "…"})
    reader.follow(steps.without("dnssec-keygen"), names | {"32448": re.findall(r"\+015\+(\d+)", printed)[0]})


def encrypted_dns(reader: Reader) -> None:
    names, listeners = (
        Steps("operators/encrypted-dns.md", it) for it in ("Other and shared names", "Enable encrypted DNS")
    )
    reader.run("torrens key generate --out ca.key; torrens title register ca.names.example --key ca.key")
    reader.run(f"echo {reader.member.address} dns0.ca.names.example >> hosts")
    reader.follow(names.without("curl"))
    reader.configure(names)
    reader.configure(listeners)
    reader.follow(listeners)
    reader.follow(names.only("curl"))


def secondary(reader: Reader) -> None:
    steps, machine = Steps("operators/secondaries.md", "Add a secondary"), reader.lab.network.add_machine()
    values, directory = {"203.0.113.5": machine.address}, reader.lab.directory
    reader.run(f"umask 077; echo hmac-sha256:transfer.example.:{SECRET} >> {reader.member.directory}/tsig.keys")
    reader.configure(steps, values)
    reader.restart()
    (directory / "knot.conf").write_text(
        f"server:\n  listen: {machine.address}@53\n  rundir: {directory}\ndatabase:\n  storage: {directory}\n"
        f"key:\n  - id: transfer.example.\n    algorithm: hmac-sha256\n    secret: {SECRET}\n"
        f"remote:\n  - id: replica\n    address: {reader.member.address}\n    key: transfer.example.\n"
        "acl:\n  - id: notify\n    key: transfer.example.\n    action: notify\n"
        f"zone:\n  - domain: names.example\n    storage: {directory}\n    master: replica\n    acl: notify\n"
    )
    reader.lab.spawn("secondary", "knotd", "-c", "knot.conf", on=machine)
    reader.follow(steps.only("check-config"), on=reader.member.machine)
    reader.follow(steps.without("check-config"), values)


def hidden_signer(reader: Reader) -> None:
    page, primary = "operators/hidden-signer.md", NameServer(reader.lab, HIDDEN, {"replica0.example.": SECRET})
    values = {"example": HIDDEN, "192.0.2.5": primary.address}

    def publish(serial: int) -> None:
        primary.serve(zone_file(HIDDEN, serial))
        # A replica that polled during the primary's restart would otherwise wait for its retry interval.
        for seat in (0, 1):
            reader.restart(seat)

    def await_version(serial: int) -> None:
        eventually(lambda: contains(reader.lab.dig(reader.member.address, HIDDEN, "TXT"), f'"version-{serial}"'))

    primary.serve(zone_file(HIDDEN, 2026010101, hosts=25))
    for seat, member in enumerate(reader.cluster.members[:2]):
        reader.run(f"umask 077; echo hmac-sha256:replica0.example.:{SECRET} >> {member.directory}/tsig.keys")
        reader.configure(Steps(page, "Configure the replicas"), values, seat)
        reader.restart(seat)
    await_version(2026010101)
    reader.follow(Steps(page, "Configure the zone"), values)
    publish(2026010102)
    # The command fails until the cluster holds the version.
    eventually(lambda: reader.follow(Steps(page, "Held versions"), values))
    await_version(2026010102)
    publish(1)
    reader.follow(Steps(page, "Reset the serial"), values)
    await_version(1)


class Tunnel(BaseHTTPRequestHandler):
    def do_CONNECT(self) -> None:
        host, port = self.path.split(":")
        with contextlib.suppress(OSError), socket.create_connection((host, int(port))) as server:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {server: self.connection, self.connection: server}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                other[ready].sendall(data)


def proxy(reader: Reader) -> None:
    machine = reader.lab.network.add_machine()
    reader.lab.network.drop(machine, (member.machine for member in reader.cluster.members))
    threading.Thread(target=ThreadingHTTPServer(("", 3128), Tunnel).serve_forever, daemon=True).start()
    reader.follow(Steps("relying/proxies.md", "Proxies"), {"proxy.example.org": CLIENT.address}, on=machine)


def add_root(reader: Reader) -> None:
    add, sign = (Steps("operators/ca-renewal.md", it) for it in ("Add a root", "Sign as the root"))
    example = FINGERPRINT.findall(add.only("root generate").commands()[0].text)[0]

    def as_holder(steps: Steps, seat: int, fingerprint: str) -> str:
        share = f"share-{seat} --state holder-{seat}"
        values = {"/media/usb/root-1-share.key --lock": share, "/media/usb/root-share.key": share}
        return reader.follow(steps, values | {"--as 2": f"--as {seat}", example: fingerprint})

    request = FINGERPRINT.findall(reader.follow(add.only("root request", "root show")))[0]
    printed = [as_holder(add.only("root generate"), seat, request) for seat in range(4)]
    (keys,) = set(FINGERPRINT.findall(printed[-1])) - {request}
    for seat in [0, 1, 2, 3] * 5:
        as_holder(add.only("root generate"), seat, f"{request} --fingerprint {keys}")
    reader.follow(add.only("add-root"))
    request = FINGERPRINT.findall(reader.follow(sign.only("root request", "root show"), {"0,1,3": "0,1,3 --root 1"}))[0]
    for seat in [0, 1, 3] * 3:
        as_holder(sign.only("root sign"), seat, request)
    reader.follow(sign.only("root submit"))


def emergency_rollover(reader: Reader) -> None:
    steps = Steps("operators/dnssec.md", "If a key is compromised")
    old = reader.follow(steps.only("dig"))
    records = re.findall(r"^.* IN DS .*\n", reader.follow(steps.without("dig")), re.MULTILINE)
    (reader.lab.directory / "parent.ds").write_text("".join(records))
    reader.follow(Steps("operators/dnssec.md", "The parent's DS records").only("confirm-ds"))
    eventually(lambda: equal(len(reader.follow(steps.only("dig")).splitlines()), 1, "published keys"))
    assert reader.follow(steps.only("dig")) != old, "the compromised key is still published"


def foreign_key(reader: Reader) -> None:
    steps = Steps("operators/dnssec.md", "Move a signed zone")
    key = reader.run(f"dnssec-keygen -q -f KSK -L 5 -a ED25519 {HIDDEN}").strip()
    values = {"names.example": HIDDEN, "other.keys": f"{key}.key"}
    reader.follow(steps.only("add-foreign-key"), values)


# A section to follow, a shell command that meets the next section's prerequisites, or a function that does both.
Row = Steps | str | Callable[[Reader], object]
TABLE: list[Row] = [
    "cp cluster/{ns0/cluster-pq.toml,plan.registry.key,ns0/trust/ca.pem} .; echo will > will.pdf",
    Steps("installation.md", "Debian package").only("--version"),
    Steps("owners/names.md", "Register a name"),
    Steps("operators/audit.md", "Auditing a cluster"),
    Steps("owners/web-page.md", "Manage your names"),
    Steps("owners/timestamping.md", "Timestamping"),
    Steps("owners/timestamping.md", "With OpenSSL"),
    tsig_update,
    sig0_update,
    "cp plan.registry.key registry.key",
    Steps("owners/dynamic-dns.md", "New names and DHCP"),
    hidden_signer,
    proxy,
    secondary,
    Steps("operators/encrypted-dns.md", "Authorize the replicas"),
    encrypted_dns,
    "torrens title set ns1.names.example --key registry.key --delete extra TXT",
    Steps("operators/member-names.md", "Hand over a title"),
    Steps("operators/member-names.md", "Revoke a member's certificate"),
    lambda reader: reader.follow(Steps("operators/proposals.md", "Apex records"), {"ns3": "ns9"}),
    Steps("operators/proposals.md", "Reserved names"),
    Steps("operators/proposals.md", "CRL URLs"),
    # NS records stop following the member list if they omit a member.
    lambda reader: reader.cluster.pass_proposal("apex", "names.example", "@ NS ns0", "@ NS ns1", "@ NS ns9"),
    Steps("operators/member-names.md", "NS records and CRL URLs"),
    Steps("operators/member-names.md", "After a change"),
    Steps("operators/nsec3.md", "Switching a running zone"),
    Steps("owners/prefixes.md", "Switch a zone"),
    Steps("owners/prefixes.md", "Register a prefix"),
    Steps("owners/prefixes.md", "Delegate a prefix").without("--delete"),
    Steps("owners/prefixes.md", "Enable a range"),
    add_root,
    "openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj / -keyout tls.key -out tls.csr",
    Steps("owners/prefixes.md", "Certificates for addresses"),
    Steps("operators/ca-renewal.md", "Planned retirement"),
    Steps("operators/ca-renewal.md", "Compromised root"),
    f"echo '{zone_file('other.example')}' > other.example.zone",
    Steps("operators/zones.md", "Add a zone"),
    lambda reader: reader.follow(
        Steps("operators/dnssec.md", "Change the algorithm"), {"names.example": "other.example"}
    ),
    Steps("operators/zones.md", "Remove a zone"),
    Steps("operators/zone-policy.md", "Quotas"),
    Steps("operators/zone-policy.md", "Safeguards"),
    Steps("operators/zone-policy.md", "Changing a zone's policy"),
    Steps("operators/zone-policy.md", "Invitations"),
    Steps("operators/dnssec.md", "Key policy"),
    lambda reader: reader.follow(Steps("operators/dnssec.md", "Roll a key"), {"names.example": "2.0.192.in-addr.arpa"}),
    emergency_rollover,
    foreign_key,
    "torrens key generate --post-quantum --out new-registry.key",
    Steps("operators/proposals.md", "Registry key"),
    Steps("operators/change-member.md", "Replace a link key"),
    lambda reader: reader.follow(Steps("operators/dnssec.md", "Zones without a parent"), {"names.example": IPV6}),
    Steps("operators/proposals.md", "Propose and approve").only("proposal new"),
    Steps("operators/ca-renewal.md", "Roll the issuer"),
    Steps("operators/ca-renewal.md", "Revoke an issuer"),
]


def perform(reader: Reader, row: Row) -> None:
    if isinstance(row, Steps):
        reader.follow(row)
    elif isinstance(row, str):
        reader.run(row)
    else:
        row(reader)


def main(directory: str, binary: str) -> None:
    if not sandbox.is_inside():
        subprocess.run([sys.executable, "-B", "-m", "drills.lifecycle", f"{directory}/lifecycle", binary], check=True)
    sandbox.enter()
    with Lab(Path(directory), Path(binary)) as lab:
        cluster = Cluster(lab)
        zones = dict.fromkeys((HIDDEN, "2.0.192.in-addr.arpa", IPV6), "")
        policy = f'{POLICY}\n[zone."{IPV6}."]\ntitles = "prefixes"'
        # The extra name keeps ns1 a title, which the registry can hand over.
        cluster.found(policy=policy, records="@ TXT old\nextra.ns1 TXT extra", other_zones=zones)
        cluster.start_all()
        reader = Reader(cluster)
        for row in TABLE:
            perform(reader, row)


if __name__ == "__main__":
    main(*sys.argv[1:])
