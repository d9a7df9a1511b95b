"""A deed, an endorsed key with its signed pin, and a withdrawn key."""

from typing import Any

import records
from harness import ZONE, Cli, expect

TITLE = f"frank.{ZONE}".rstrip(".")
OWNER = f"{TITLE} --key frank.key"
KEYS_AT = f"_ssh-user.{TITLE}"
SIGNED_PIN = f"key pin {TITLE} --signed --owner frank.key"
# The key that registered the title, which no later step names.
FROM_FIRST = "--from frank-first.key"


def create(cli: Cli) -> dict[str, Any]:
    """Returns what `check` expects."""
    for name in ("frank-first", "frank", "frank-next"):
        cli.key(name)
    cli(f"title register {TITLE} --key frank-first.key")
    cli(f"title rekey {TITLE} --key frank-first.key --new-key frank.key")
    cli(f"title prove {TITLE} --deeds --out frank.deeds")

    for name in ("frank-kept", "frank-withdrawn"):
        cli.cluster.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", name, "-f", name)
        cli(f"key publish {OWNER} --for ssh-user {name}.pub")
    (cli.cluster / "frank-export.zone").write_text(cli.run(f"title export {TITLE}").stdout)
    cli(f"key withdraw {OWNER} --for ssh-user frank-withdrawn.pub")

    pin = cli(SIGNED_PIN)["pin"]
    keys = look_up(cli, pin)
    expect(len(keys), 1, "keys that the signed pin admits")
    return {"pin": pin, "keys": keys, "deed": cli(f"verify frank.deeds {FROM_FIRST}")}


def look_up(cli: Cli, pin: str, options: str = "") -> Any:
    return cli(f"key lookup {TITLE} --for ssh-user --pin {pin} {options}")["keys"]


def check(cli: Cli, created: dict[str, Any]) -> None:
    """Verifies the stored signatures, and checks that the withdrawal is remembered. Changes nothing."""
    expect(cli(SIGNED_PIN)["pin"], created["pin"], "the signed pin")
    records.expect_within(look_up(cli, created["pin"]), created["keys"], "endorsed keys")

    records.expect_within(cli(f"verify frank.deeds {FROM_FIRST}"), created["deed"], "the release's deed")
    records.expect_within(prove(cli), created["deed"], "the stored deed")
    unrelated = cli("verify frank.deeds --from bob.key", exit_code=1)
    expect(unrelated["code"], "not-shown", "a deed from a key that never owned the title")

    restored = cli(f"title set {OWNER} --file frank-export.zone", exit_code=1)
    expect(restored["code"], "changes-access", "an export from before the withdrawal")
    (withdrawn,) = (it for it in exported_keys(cli) if is_key(cli, it, "frank-withdrawn"))
    expect(cli(f"title add {OWNER}", withdrawn, exit_code=1)["code"], "changes-access", "adding the withdrawn key")


def exported_keys(cli: Cli) -> list[str]:
    return [line for line in (cli.cluster / "frank-export.zone").read_text().splitlines() if "_ssh-user" in line]


def is_key(cli: Cli, record: str, name: str) -> bool:
    return (cli.cluster / f"{name}.pub").read_text().split()[1] in record


def prove(cli: Cli) -> Any:
    """Fetches the deed, and verifies it from the first key."""
    (cli.cluster / "frank-current.deeds").unlink(missing_ok=True)
    cli(f"title prove {TITLE} --deeds --out frank-current.deeds")
    return cli(f"verify frank-current.deeds {FROM_FIRST}")


def extend(cli: Cli, created: dict[str, Any]) -> None:
    """Adds a step to the release's deed. That ends the pin, so `check` no longer passes."""
    cli(f"title rekey {OWNER} --new-key frank-next.key")
    new_owner = cli("key show frank-next.key")["public"]
    expect(prove(cli)["keys"]["owners"]["keys"], [new_owner], "the owners at the end of the deed")
    mismatch = cli(f"key lookup {TITLE} --for ssh-user --pin {created['pin']}", exit_code=1)
    expect(mismatch["code"], "pin-mismatch", "a lookup after the change of keys")
