"""An owner's commands and `nsupdate`, and the round trips and connections that each needs."""

import base64
import os
from collections.abc import Callable

import nameservers
from processes import Failure
from wan.deployment import KEY, TITLE, Deployment, Figures, timed

BIND_PORT = 5353
ROUND_TRIP_MS = 600
CALLS = 3


def start_bind(site: Deployment) -> Callable[[], object]:
    """Starts BIND on the first member's machine. Returns a function that updates one record over TCP."""
    lab, member, name = site.lab, site.members[0], nameservers.host(0)
    directory, secret = lab.directory / "bind", base64.b64encode(os.urandom(32)).decode()
    directory.mkdir()
    nameservers.write_zone(directory, 1)
    lab.spawn("bind", *map(str, nameservers.bind(directory, BIND_PORT, 1, secret, member.address)), on=member.machine)
    query = ("-p", str(BIND_PORT), "+dnssec", name)
    site.until("BIND to start", lambda: nameservers.is_signed(lab.dig(member.address, *query), "A"))

    def update() -> None:
        script = [
            f"server {member.address} {BIND_PORT}",
            f"key hmac-sha256:{nameservers.TSIG_NAME} {secret}",
            f"zone {nameservers.ZONE}",
            f"update delete {name} A",
            f"update add {name} 300 A {site.new_address()}",
            "send\n",
        ]
        lab.run("nsupdate", "-v", on=site.owner, stdin="\n".join(script))

    return update


def edit(site: Deployment, verb: str) -> None:
    site.torrens("title", verb, TITLE, *KEY, f"@ 300 A {site.new_address()}")


def issue(site: Deployment) -> None:
    stem = site.new_address()
    site.torrens("cert", "issue", TITLE, *KEY, "--new-key", f"{stem}.key", "--out", f"{stem}.pem")


def round_trips(site: Deployment) -> Figures:
    site.found()
    site.lab.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "id")
    site.torrens("key", "publish", TITLE, *KEY, "--for", "ssh-user", "id.pub")
    pin, key = site.torrens("key", "pin", TITLE).strip(), (site.lab.directory / "id.pub").read_text().split()[1]

    def look_up(*options: str) -> None:
        if key not in site.torrens("key", "lookup", TITLE, "--for", "ssh-user", *options):
            raise Failure("`key lookup` did not return the key")

    def call(command: Callable[[], object], round_trip_ms: int) -> tuple[float, int]:
        site.router.delay_ms = lambda *ends: round_trip_ms / 2 if site.owner in ends else 0
        connections = site.router.ports[site.owner].connections
        connections.clear()
        return timed(command), len(connections)

    commands: dict[str, Callable[[], object]] = {
        "`nsupdate` to BIND": start_bind(site),
        "`title set`": lambda: edit(site, "set"),
        "`title add`": lambda: edit(site, "add"),
        "`cert issue`": lambda: issue(site),
        "`title show`": lambda: site.torrens("title", "show", TITLE),
        "`key lookup`": look_up,
        "`key lookup --pin`": lambda: look_up("--pin", pin),
    }
    site.await_quiet()
    most_connections = 0
    for label, command in commands.items():
        near, far = ([call(command, delay) for _ in range(CALLS)] for delay in (0, ROUND_TRIP_MS))
        # Other load only adds time, so the fastest calls are the most accurate.
        yield f"{label}, round trips", round(1000 * (min(far)[0] - min(near)[0]) / ROUND_TRIP_MS, 1)
        most_connections = max(most_connections, *(count for _, count in far))
    yield "Most connections of one command", most_connections
