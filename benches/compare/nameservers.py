"""Test zones, the configuration of BIND, Knot and NSD, and dnsperf.

No server recurses, validates or sends NOTIFY, so none contacts another host.
"""

import re
from dataclasses import dataclass
from pathlib import Path

from processes import HOST, Failure, run

ZONE = "bench.example."
TSIG_NAME = "bench"
# The testbed uses the first 80 ports.
PORT_OFFSET = 90
TOOLS = {
    "named": "bind9",
    "knotd": "knot",
    "dig": "bind9-dnsutils",
    "dnssec-signzone": "bind9-utils",
}


def host(index: int) -> str:
    return f"host{index}.{ZONE}"


def address(index: int) -> str:
    return f"10.{index >> 16 & 255}.{index >> 8 & 255}.{index & 255}"


def write_zone(directory: Path, names: int, nsec3: bool = False) -> None:
    """Writes `unsigned.zone` with one A record per name, and `signed.zone` signed with Ed25519 and NSEC or NSEC3."""
    with (directory / "unsigned.zone").open("w") as zone:
        zone.write(f"$ORIGIN {ZONE}\n$TTL 300\n@ SOA ns hostmaster 1 3600 600 86400 300\n@ NS ns\nns A {HOST}\n")
        zone.writelines(f"{host(index)} A {address(index)}\n" for index in range(names))
    run("dnssec-keygen", "-a", "ED25519", "-f", "KSK", ZONE, cwd=directory)
    # No salt and no extra iterations (RFC 9276).
    options = ["-SzP", "-O", "full", *(["-3", "-", "-H", "0"] if nsec3 else [])]
    run("dnssec-signzone", *options, "-o", ZONE, "-f", "signed.zone", "unsigned.zone", cwd=directory)


def bind(directory: Path, port: int, workers: int, secret: str | None = None, listen: str = HOST) -> list[object]:
    """Returns the command that starts BIND. With a TSIG secret, it accepts updates and signs them before responding."""
    key = f'key {TSIG_NAME} {{ algorithm hmac-sha256; secret "{secret}"; }};' if secret else ""
    allow_update = f"allow-update {{ key {TSIG_NAME}; }};" if secret else ""
    (directory / "named.conf").write_text(f"""
{key}
controls {{ }};
logging {{
    channel errors {{ stderr; severity warning; }};
    category default {{ errors; }};
}};
options {{
    directory "{directory}";
    pid-file none;
    session-keyfile none;
    listen-on port {port} {{ {listen}; }};
    listen-on-v6 {{ none; }};
    query-source address {HOST};
    query-source-v6 address ::1;
    recursion no;
    dnssec-validation no;
    notify no;
    minimal-responses yes;
}};
zone "{ZONE}" {{ type primary; file "signed.zone"; {allow_update} }};
""")
    return ["named", "-f", "-n", workers, "-L", directory / "BIND.log", "-c", directory / "named.conf"]


def knot(directory, port, workers, secret=None):
    """Returns the command that starts Knot. With a TSIG secret, it accepts updates and signs them before responding."""
    updates = f"""
key:
  - id: {TSIG_NAME}
    algorithm: hmac-sha256
    secret: {secret}
acl:
  - id: update
    key: {TSIG_NAME}
    action: update
policy:
  - id: csk
    algorithm: ed25519
    single-type-signing: on
"""
    dynamic = ["file: unsigned.zone", "acl: update", "dnssec-signing: on", "dnssec-policy: csk"]
    settings = "\n    ".join(dynamic if secret else ["file: signed.zone"])
    (directory / "knot.conf").write_text(f"""
server:
    listen: {HOST}@{port}
    rundir: "{directory}"
    udp-workers: {workers}
database:
    storage: "{directory}"
log:
  - target: stderr
    any: warning
{updates if secret else ""}
zone:
  - domain: {ZONE}
    storage: "{directory}"
    zonefile-sync: -1
    {settings}
""")
    return ["knotd", "-c", directory / "knot.conf"]


def knot_secondary(directory: Path, port: int, primary_port: int) -> list[object]:
    """Returns the command that starts Knot as a secondary, which keeps the zone only in memory."""
    (directory / "knot.conf").write_text(f"""
server:
    listen: {HOST}@{port}
    rundir: "{directory}"
database:
    storage: "{directory}"
log:
  - target: stderr
    any: info
remote:
  - id: primary
    address: {HOST}@{primary_port}
zone:
  - domain: {ZONE}
    storage: "{directory}"
    master: primary
    zonefile-sync: -1
    journal-content: none
""")
    return ["knotd", "-c", directory / "knot.conf"]


def nsd(directory, port, workers):
    """Returns the command that starts NSD, with its default response rate limiting turned off."""
    (directory / "nsd.conf").write_text(f"""
server:
    ip-address: {HOST}@{port}
    server-count: {workers}
    minimal-responses: yes
    rrl-ratelimit: 0
    username: ""
    database: ""
    pidfile: ""
    zonesdir: "{directory}"
    xfrdir: "{directory}"
    xfrdfile: ""
    zonelistfile: "{directory}/nsd.zones"
remote-control:
    control-enable: no
zone:
    name: {ZONE}
    zonefile: signed.zone
""")
    return ["nsd", "-d", "-c", directory / "nsd.conf"]


def dig(port: int, name: str) -> str:
    """The response to an A query with the DO bit, as text. Empty if the server does not respond."""
    try:
        return run("dig", "-r", f"@{HOST}", "-p", port, "+dnssec", "+norecurse", "+tries=1", "+timeout=1", name, "A")
    except Failure:
        return ""


def is_signed(response: str, rtype: str) -> bool:
    return re.search(rf"\sRRSIG\s+{rtype}\s", response) is not None


@dataclass
class Load:
    responses: int
    lost: int
    seconds: float
    cpu_seconds: float

    def result(self):
        return {
            "per_second": self.responses / self.seconds,
            "cpu_us": 1e6 * self.cpu_seconds / self.responses,
            "cores": self.cpu_seconds / self.seconds,
            "failed": self.lost,
        }


def dnsperf(server, port, data, seconds, rcode, *arguments, cpus=None):
    """Runs dnsperf against a server. Fails unless every response has the expected RCODE."""
    before = server.cpu_seconds()
    output = run("dnsperf", "-s", HOST, "-p", port, "-d", data, "-l", seconds, *arguments, cpus=cpus)
    cpu_seconds = server.cpu_seconds() - before

    def field(label):
        match = re.search(rf"{label}: *(.*)", output)
        if not match:
            raise Failure(f"unexpected output from dnsperf:\n{output[-2000:]}")
        return match[1]

    codes = field("Response codes")
    if re.findall(r"(\w+) \d+ \(", codes) != [rcode]:
        raise Failure(f"expected only {rcode} from {server.name}, got: {codes or 'no response'}")
    responses, lost = (int(field(f"Queries {word}").split()[0]) for word in ("completed", "lost"))
    return Load(responses, lost, float(field(r"Run time \(s\)")), cpu_seconds)
