"""Tests verify_receipt.py and `torrens verify` on genuine and doctored receipts. $TORRENS is the binary.

`Live` needs a testbed in $TORRENS_CLUSTER whose titles expire. With $TORRENS_WRITE_VECTORS, it replaces the vectors.
"""

import base64
import copy
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import time
import tomllib
import unittest
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from py_ecc.bls.g2_primitives import G2_to_signature
from verify_receipt import (
    InvalidError,
    Json,
    NotCoveredError,
    Reader,
    decode,
    fingerprint,
    hash_g2,
    hash_parts,
    verify,
    wire,
)

VECTORS = Path(__file__).resolve().with_name("vectors")
Location = tuple[str | int, ...]


def vector(name: str) -> Any:
    return json.loads((VECTORS / f"{name}.receipt").read_text())


def intermediate_values() -> dict[str, bytes]:
    receipt = vector("small")
    head, key, part = decode(receipt["head"])[:-96], wire(receipt["subject"]), receipt["parts"][0]
    proof = Reader(decode(part["proof"]))
    size, entries = proof.integer(), proof.take(64 * proof.integer())
    message = hash_parts("head signature", hash_parts("head", head))
    return {
        "head-digest": hash_parts("head", head),
        "hash_g2-input": message,
        "hash_g2-output": G2_to_signature(hash_g2(message)),
        "place": hash_parts("state place", b"\1", key),
        "content": hash_parts("state row", b"\1", key, decode(part["rows"][0])),
        "leaf": hash_parts("state leaf", size.to_bytes(8), hash_parts("state bucket", entries)),
        "root": head[-32:],
    }


def edits(node: Any, at: Location = ()) -> Iterator[tuple[Location, Any]]:
    """Wrong values for every field of a receipt."""
    if isinstance(node, dict):
        yield at, node | {"owner": "mallory"}
        for field, value in node.items():
            yield (*at, field), None
            yield from edits(value, (*at, field))
    elif isinstance(node, list):
        yield at, node + (node[-1:] or ["AA=="])
        # A receipt for fewer names is still true.
        if node and at[-1] != "names":
            yield at, node[:-1]
        if len(node) > 1:
            yield at, node[::-1]
        for index, item in enumerate(node):
            yield from edits(item, (*at, index))
    elif isinstance(node, int):
        yield at, node - 1
    elif at[-1] in ("head", "proof") or "rows" in at:
        data = decode(node)
        flipped = [data[:i] + bytes([data[i] ^ 1]) + data[i + 1 :] for i in range(0, len(data), len(data) // 6 + 1)]
        for wrong in (data[:-1], data + b"\0", *flipped):
            yield at, base64.b64encode(wrong).decode()
    else:
        yield at, ("2" if node[0] == "3" else "3") + node[1:]


def edited(receipt: Json, at: Location, value: Any) -> str:
    parent: Any
    parent = holder = [copy.deepcopy(receipt)]
    *steps, last = (0, *at)
    for step in steps:
        parent = parent[step]
    parent[last] = value
    return json.dumps(holder[0], indent=2) + "\n"


class Case(unittest.TestCase):
    def use(self, cluster_file: Path) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.cluster_file = cluster_file
        self.cluster = tomllib.loads(cluster_file.read_text())

    def torrens(self, arguments: str, status: int = 0) -> str:
        environment = {"HOME": str(self.directory), "TORRENS_CLUSTER": str(self.cluster_file)}
        command = [os.environ["TORRENS"], *shlex.split(arguments)]
        done = subprocess.run(
            command, cwd=self.directory, env=environment, input="", capture_output=True, text=True, check=False
        )
        self.assertEqual(done.returncode, status, f"{arguments}\n{done.stdout}{done.stderr}")
        return done.stdout


class Vectors(Case):
    def setUp(self) -> None:
        self.use(VECTORS / "cluster.toml")

    def test_both_verifiers_accept_the_vectors(self) -> None:
        expected = json.loads((VECTORS / "facts.json").read_text())
        self.assertEqual({it.stem: verify(it.read_text(), self.cluster) for it in VECTORS.glob("*.receipt")}, expected)
        for name in expected:
            self.torrens(f"verify '{VECTORS}/{name}.receipt'")

    def test_the_specification_has_their_intermediate_values(self) -> None:
        listed = re.findall(
            r"(?m)^([\w-]+):\n((?:  [0-9a-f]+\n)+)", (VECTORS / "../../../docs/reference/receipts.md").read_text()
        )
        self.assertEqual({label: bytes.fromhex(digits) for label, digits in listed}, intermediate_values())

    def test_a_change_to_any_field_is_rejected(self) -> None:
        for name in ("free", "large-at", "replaced-key"):
            receipt = vector(name)
            for at, value in edits(receipt):
                error = (InvalidError, NotCoveredError) if "torrens-receipt" in at else InvalidError
                with self.subTest(name=name, at=at, value=value), self.assertRaises(error):
                    verify(edited(receipt, at, value), self.cluster)

    def test_both_verifiers_reject_recombined_receipts(self) -> None:
        small, large, chained = vector("small"), vector("large-at"), vector("replaced-key")
        head, chain = decode(small["head"]), decode(chained["head"])
        # One link: the count, the epoch, the key with its length, and the endorsement.
        unchained = chain[: -(1 + 1 + 49 + 96)]

        def with_head(receipt: Json, data: bytes) -> str:
            return edited(receipt, ("head",), base64.b64encode(data).decode())

        for problem, text in [
            ("not signed", with_head(small, head[:-96] + unchained[-96:])),
            ("not signed", with_head(chained, unchained)),
            ("not signed", with_head(chained, chain[:-96] + head[-96:])),
            ("invalid signature", with_head(small, head[:-96] + b"\xc0" + bytes(95))),
            ("state root", edited(chained, ("parts",), small["parts"])),
            ("state root", edited(small, ("parts", 0), small["parts"][1])),
            ("does not match", edited(chained, ("parts", 1, "rows"), [])),
            ("outside the title", edited(large, ("names", 0, "name"), "bob.names.example.")),
            ("repeated", edited(small, (), small).replace('"of"', '"subject": "bob.names.example.",\n  "of"')),
        ]:
            with self.subTest(problem):
                self.assertRaisesRegex(InvalidError, problem, verify, text, self.cluster)
                (self.directory / "doctored").write_text(text)
                self.torrens("verify doctored", status=1)


class PostQuantum(Case):
    """A migrated cluster that has replaced a member. `first` and `second` are its rosters."""

    DIRECTORY = VECTORS / "post-quantum"

    def check(self, file: str, text: str, problem: str | None) -> None:
        self.use(self.DIRECTORY / file)
        (self.directory / "receipt").write_text(text)
        self.torrens("verify receipt", status=int(problem is not None))
        if problem is None:
            self.assertTrue(verify(text, self.cluster)["title"]["published"])
        else:
            self.assertRaisesRegex(InvalidError, problem, verify, text, self.cluster)

    def test_a_file_verifies_the_receipts_of_its_roster_and_of_later_ones(self) -> None:
        for file, receipt, problem in [
            ("first", "first", None),
            ("first", "second", None),
            ("second", "second", None),
            ("second", "first", "no roster"),
            ("first", "curves", "lacks the ML-DSA"),
        ]:
            with self.subTest(file=file, receipt=receipt):
                self.check(f"{file}.toml", (self.DIRECTORY / f"{receipt}.receipt").read_text(), problem)

    def test_both_verifiers_check_each_endorsement_and_attestation(self) -> None:
        receipt = json.loads((self.DIRECTORY / "second.receipt").read_text())
        head = decode(receipt["head"])
        # Three of each end the head. Each has about 5,300 bytes.
        for at in range(len(head) - 6 * 5200, len(head), 2600):
            with self.subTest(at):
                wrong = base64.b64encode(head[:at] + bytes([head[at] ^ 1]) + head[at + 1 :]).decode()
                self.check("first.toml", edited(receipt, ("head",), wrong), "not the member's|is invalid")

    def test_both_programs_compute_the_same_fingerprint(self) -> None:
        for file in self.DIRECTORY.glob("*.toml"):
            self.use(file)
            shown = json.loads(self.torrens("--json trust show"))["full_fingerprint"]
            self.assertEqual(re.sub("[ /]", "", shown), fingerprint(file.read_bytes()))


class Live(Case):
    def prove(self, name: str, arguments: str) -> Any:
        self.torrens(f"title prove {arguments} --out {name}.receipt")
        self.facts[name] = verify((self.directory / f"{name}.receipt").read_text(), self.cluster)
        return self.facts[name]["title"]

    def test_fresh_receipts_prove_what_the_owner_did(self) -> None:
        self.use(Path(os.environ["TORRENS_CLUSTER"]))
        self.facts: Json = {}
        alice, large = "alice.names.example.", "large.names.example."
        address = [{"type": 1, "ttl": 60, "rdata": ["c0000201"]}]
        for key in "ab":
            self.torrens(f"key generate --out {key}.key")
        a, b = (self.torrens(f"key show {key}.key").strip() for key in "ab")

        for title in (alice, large):
            self.torrens(f"title register {title} --key a.key")
            self.torrens(f"title set {title} --key a.key 'www 60 A 192.0.2.1'")
        self.assertIsNone(self.prove("free", "free.names.example"))
        small = self.prove("small", alice)
        self.assertEqual((small["owners"], small["records"]), ([a], {f"www.{alice}": address}))
        self.assertTrue(small["has_all_records"] and small["published"] and small["expires"] > small["registered"])
        selected = self.prove("small-at", rf"{alice} --at www --at 'a\.b'")
        self.assertEqual(selected["records"], {f"www.{alice}": address, rf"a\046b.{alice}": []})

        self.torrens(f"title set {large} --key a.key " + " ".join(f"'h{n} TXT {'x' * 250}'" for n in range(280)))
        self.assertFalse(self.prove("large", large)["has_all_records"])
        selected = self.prove("large-at", f"{large} --at www --at none")
        self.assertEqual(selected["records"], {f"www.{large}": address, f"none.{large}": []})
        self.torrens(f"title release {large} --key a.key")
        self.assertIsNone(self.prove("released", f"{large} --at www"))

        self.torrens(f"title protect {alice} --key a.key --key b.key --owner {a} --owner {b} --threshold 2")
        self.assertRaisesRegex(NotCoveredError, "--history", self.prove, "history", f"{alice} --history")
        exported = self.replace_state_root_key()
        self.torrens(f"title renew {alice} --key a.key --key b.key")
        shared = self.prove("replaced-key", alice)
        self.assertEqual((set(shared["owners"]), shared["owners_needed"]), ({a, b}, 2))
        self.assertEqual(verify((self.directory / "replaced-key.receipt").read_text(), exported)["title"], shared)
        self.assertRaises(InvalidError, verify, (self.directory / "small.receipt").read_text(), exported)

        if "TORRENS_WRITE_VECTORS" in os.environ:
            for file in (self.cluster_file, *(self.directory / f"{name}.receipt" for name in self.facts)):
                shutil.copy(file, VECTORS)
            (VECTORS / "facts.json").write_text(json.dumps(self.facts, indent=2) + "\n")

    def replace_state_root_key(self) -> Json:
        """Returns a cluster file with the new key."""
        author, *others = (f"--dir '{self.cluster_file.with_name(f'replica-{n}')}'" for n in range(3))
        proposal = json.loads(self.torrens(f"--json proposal new refresh --replace-keys {author}"))["id"]
        for member in others:
            self.torrens(f"proposal approve {proposal} --yes {member}")
        for attempt in range(600):
            time.sleep(1)
            self.torrens("title show alice.names.example --timeout 300")
            if json.loads(self.torrens("--json trust show"))["epoch"] > 0:
                self.torrens(f"trust refresh --export {attempt}.toml")
                exported = tomllib.loads((self.directory / f"{attempt}.toml").read_text())
                if exported["heads"] != self.cluster["heads"]:
                    return exported
        self.fail("the state root key was not replaced")
