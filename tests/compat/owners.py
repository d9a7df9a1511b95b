"""A delegated key, published keys and their pin, an undo journal, and a watcher's state."""

import json
from typing import Any

import records
from harness import ZONE, Cli, expect

TITLE = f"dave.{ZONE}".rstrip(".")
OWNER = f"{TITLE} --key dave.key"
DELEGATE = f"{TITLE} --key delegate.key"
KEY_FILES = {
    "ssh-user": "id_ed25519.pub",
    "ssh-host": "id_ed25519.pub",
    "signing": "id_ed25519.pub",
    "tls": "valid.pem",
}


def create(cli: Cli) -> dict[str, Any]:
    """Returns what `check` expects. The last edit can be undone, and the watcher has not seen it."""
    cli.key("dave")
    cli(f"title register {OWNER}")
    cli(f"title protect {OWNER} --delegate {cli.key('delegate')}=dynamic:A")
    cli(f"title set {DELEGATE}", "dynamic 60 A 192.0.2.20")

    cli.cluster.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "dave", "-f", "id_ed25519")
    for purpose, file in KEY_FILES.items():
        cli(f"key publish {OWNER} --for {purpose} {file}")
    pin = cli(f"key pin {TITLE}")["pin"]

    cli(f"title set {OWNER}", "note 60 TXT original")
    watch(cli)
    cli(f"title set {OWNER}", "note 60 TXT mistaken")
    return {"pin": pin, "keys": look_up(cli, pin)}


def look_up(cli: Cli, pin: str, options: str = "") -> dict[str, Any]:
    return {it: cli(f"key lookup {TITLE} --for {it} --pin {pin} {options}")["keys"] for it in KEY_FILES}


def watch(cli: Cli) -> list[str]:
    """The kinds of events since the last call, except changes of the zone's policy."""
    lines = cli.run("--json title watch --key dave.key --once").stdout.splitlines()
    return [event for line in lines if (event := json.loads(line)["event"]) != "policy"]


def check(cli: Cli, created: dict[str, Any]) -> None:
    expect(watch(cli), ["operation"], "the events since the release's last poll")
    expect(watch(cli), [], "the events of a second poll")

    cli(f"title undo {OWNER}")
    records.check_dns(cli, f"note.{TITLE}", "TXT", "original")
    check_keys(cli, created, "192.0.2.21")


def check_keys(cli: Cli, created: dict[str, Any], address: str) -> None:
    """Looks up the published keys with the release's pin, and has the delegate set `address`."""
    expect(cli(f"key pin {TITLE}")["pin"], created["pin"], "the pin")
    records.expect_within(look_up(cli, created["pin"]), created["keys"], "published keys")

    cli(f"title set {DELEGATE}", f"dynamic 60 A {address}")
    records.check_dns(cli, f"dynamic.{TITLE}", "A", address)
    cli(f"title set {DELEGATE}", f"other 60 A {address}", exit_code=1)
