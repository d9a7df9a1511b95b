"""A zone that is declared public.

`status` then asks the machine's resolver for the parent's servers, so the cluster must run in a network namespace.
"""

import proposals
from harness import Cli, eventually, expect
from proposals import ADDED


def guided(cli: Cli) -> list[tuple[str, str]]:
    """The zones that `status` guides, each with its goal."""
    return [(it["zone"], it["goal"]) for it in cli("status", exit_code=None)["delegations"]]


def create(cli: Cli) -> None:
    proposals.apply(cli, f"delegation {ADDED} public")


def check(cli: Cli) -> None:
    """Reads the declaration, and withdraws it."""
    expect(guided(cli), [(ADDED, "public")], "the declared zones")
    proposals.apply(cli, f"delegation {ADDED} private")
    eventually(lambda: expect(guided(cli), [], "the declared zones after the withdrawal"))
