"""The offline ceremonies that `torrens root request` starts. Each run of a command says which must follow."""

import re
from collections.abc import Sequence
from typing import Any

from drills.checks import equal
from drills.decade.world import MAIL, OFFSITE, UNLOCK, Operator, World

_MAX_PASSES = 8


class Ceremony:
    """Runs the printed command as `author`. `holders` are the operators that the instruction names."""

    def __init__(self, world: World, author: Operator, command: str, holders: Sequence[Operator]) -> None:
        self._world, self._author, self._command, self._holders = world, author, command, holders
        self._directory = world.new_path(MAIL, "ceremony")
        author.run(command.replace("DIR", self._directory))
        self._request = author.json(f"torrens root show {self._directory} --check")["fingerprint"]

    def complete(self, status: Any) -> None:
        roots = status["authorities"]["roots"]
        if "--new-root" in self._command:
            equal([root["retired"] for root in roots].count(None), 1, "trusted roots before a new one")
            self._deal(status, len(roots), "generate", "generated")
            self._author.run(f"torrens proposal new add-root {self._directory}/root.pem")
            return
        root = int(re.findall(r"--root (\d+)", self._command)[0])
        if "--reshare" in self._command:
            self._deal(status, root, "receive", "reshared")
            sharing = self._author.json(f"torrens root holder --share {self._author.shares[root]}")["sharing"]
            self._author.run(f"torrens proposal new root-reshared {root} --sharing {sharing}")
        else:
            self._sign(root)

    def _sign(self, root: int) -> None:
        for holder in list(self._holders) * 3:
            options = f"--share {holder.shares[root]} --fingerprint {self._request} {UNLOCK}"
            if holder.json(f"torrens root sign {self._directory} {options}")["result"] == "signed":
                break
        self._author.run(f"torrens root submit {self._directory}")
        checks = self._holders[-1].status()["operator_checks"]
        equal(checks[f"root-share-{root}"]["result"], "ok", "the check of a share that has just signed")

    def _deal(self, status: Any, root: int, verb: str, done: str) -> None:
        """Gives every member a new share, without a passphrase."""
        members, share = self._world.members, self._world.new_path(OFFSITE, "share")
        common = f"{self._directory} --request {self._request}"

        def take_turns(options: str) -> list[Any]:
            return [it.json(f"torrens root {verb} {options} --as {it.seat(status)} --share {share}") for it in members]

        common += f" --fingerprint {take_turns(common)[-1]['fingerprint']}"
        for dealer in self._holders:
            dealer.run(f"torrens root reshare {common} --share {dealer.shares[root]} {UNLOCK}")
        passes = (take_turns(common) for _ in range(_MAX_PASSES))
        assert any(all(it["result"] == done for it in results) for results in passes), f"`root {verb}` does not end"
        for member in members:
            member.shares[root] = share
