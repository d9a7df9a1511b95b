"""Compares verify_owner_signatures.py with the CLI on generated and real input. $TORRENS is the binary.

`Live` needs a testbed in $TORRENS_CLUSTER.
"""

import base64
import hashlib
import http.client
import itertools
import json
import os
import random
import tomllib
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from unittest import mock

import verify_owner_signatures as reference
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa, utils
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from receipts import VECTORS, Case
from verify_owner_signatures import KeySet, Kind, Parties, Quorum, Tag
from verify_receipt import InvalidError, Json, decode, hash_parts, post_quantum_identity, verify, wire

TITLE = "alice.names.example."
DEEDS = int(os.environ.get("TORRENS_DEEDS", "150"))
ORIGIN = b"http://torrens.localhost:28461"
SIGNATURE_FAULTS = ("forged", "high-s", "origin", "no-user", "repeated-signer", "trailing-byte")
INVALID = (*SIGNATURE_FAULTS, "other-title", "other-action")
POST_QUANTUM_FAULTS = ("stripped", "padding", "ed25519-half", "ml-dsa-half", "long-ml-dsa", "other-pair")
VALID = ("honest", "spliced", "mismarked", "copied", "stranger", "other-cluster", "no-request", "merged")


def integer(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + integer(value >> 7)


def string(data: bytes) -> bytes:
    return integer(len(data)) + data


def list_of(items: Sequence[bytes]) -> bytes:
    return integer(len(items)) + b"".join(items)


def operation(network: bytes, action: bytes, title: str = TITLE) -> bytes:
    return network + string(wire("names.example.")) + string(wire(title)) + bytes(1 + 32 + 1) + action


def protect(sets: Sequence[KeySet], mark: bytes, tag: Tag = Tag.PROTECT, delay: int = 0) -> bytes:
    (needed, owners), *others = sets
    data = bytes([tag, needed]) + list_of(owners + ([bytes(32), mark.ljust(32, b"\0")] if mark else []))
    data += b"".join(bytes([1, threshold]) + list_of(keys) if keys else b"\0" for threshold, keys in others)
    return data + b"\0\1" + integer(delay) + b"\0"


def encode_parties(parties: Parties) -> bytes:
    return b"".join(party.encode() for party in parties)


class Signer:
    def __init__(self, seed: int, kind: str) -> None:
        self.kind = kind
        self.software = ed25519.Ed25519PrivateKey.from_private_bytes(bytes([seed]) * 32)
        self.hardware = ec.derive_private_key(seed, ec.SECP256R1())
        self.point = self.hardware.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)[1:]
        self.key = (
            self.software.public_key().public_bytes_raw() if kind == "ed25519" else reference.identity(self.point)
        )

    def sign(self, message: bytes, fault: str) -> tuple[bytes, bytes]:
        """Returns the key with its signature, and any `Hardware` entry."""
        if self.kind == "ed25519":
            return self.key + self.software.sign(message), b""
        assertion = b"\0"
        if self.kind != "p256":
            party, client = b"ssh:", message
            if self.kind == "passkey":
                party, origin = b"torrens.localhost", ORIGIN[:-1] + b"9" if fault == "origin" else ORIGIN
                client = b'{"type":"webauthn.get","challenge":"%s","origin":"%s"}' % (
                    reference.base64url(message),
                    origin,
                )
            authenticator = hashlib.sha256(party).digest() + bytes([fault != "no-user"]) + bytes(4)
            assertion = b"\1" + string(authenticator) + string(client)
            message = authenticator + hashlib.sha256(client).digest()
        r, s = utils.decode_dss_signature(self.hardware.sign(message, ec.ECDSA(SHA256(), deterministic_signing=True)))
        s = sorted([s, reference.P256_ORDER - s])[fault == "high-s"]
        return self.key + r.to_bytes(32) + s.to_bytes(32), self.point + assertion


class PostQuantumSigner:
    def __init__(self, secret: bytes) -> None:
        curve_seed, ml_dsa_seed = (hash_parts(f"post-quantum key: {it} seed", secret) for it in ("Ed25519", "ML-DSA"))
        self.software = ed25519.Ed25519PrivateKey.from_private_bytes(curve_seed)
        self.ml_dsa = mldsa.MLDSA65PrivateKey.from_seed_bytes(ml_dsa_seed)
        self.pair = self.software.public_key().public_bytes_raw(), self.ml_dsa.public_key().public_bytes_raw()
        self.key = post_quantum_identity(*self.pair)

    def sign(self, message: bytes, fault: str) -> tuple[bytes, bytes]:
        signer = PostQuantumSigner(bytes(32)) if fault == "other-pair" else self
        # `t` covers even a wrong `s`, so that only the Ed25519 check can reject it.
        s = signer.software.sign(message[1:] if fault == "ed25519-half" else message)
        t = signer.ml_dsa.sign(hash_parts("post-quantum signature", self.key, message, s))
        t = bytes([t[0] ^ (fault == "ml-dsa-half")]) + t[1:] + b"\0" * (fault == "long-ml-dsa")
        point = signer.pair[0] + (fault == "padding").to_bytes(32)
        return self.key + s, b"" if fault == "stripped" else point + b"\1" + string(signer.pair[1]) + string(t)


KINDS = ["passkey", "p256", "security-key", *["ed25519"] * 5]
CURVE = {it.key: it for it in (Signer(seed, kind) for seed, kind in enumerate(KINDS, 1))}
POST_QUANTUM = {it.key: it for it in (PostQuantumSigner(bytes([seed]) * 32) for seed in range(1, 7))}
SIGNERS = CURVE | POST_QUANTUM
KEYS = list(CURVE)


def sign(body: bytes, keys: list[bytes], fault: str = "") -> bytes:
    keys = keys * 2 if fault == "repeated-signer" else list(dict.fromkeys(keys))
    message = reference.signed_message(keys, body[1:] if fault == "forged" else body)
    signatures, entries = zip(*(SIGNERS[key].sign(message, fault) for key in keys), strict=True)
    if any(entries):
        signed = reference.HARDWARE + body + list_of(signatures) + list_of([it for it in entries if it])
    else:
        signed = reference.SEVERAL + body + list_of(signatures) if len(keys) > 1 else body + signatures[0]
    return signed + b"\0" * (fault == "trailing-byte")


class Step(NamedTuple):
    operation: bytes
    request: bytes | None
    result: Parties

    def encode(self) -> bytes:
        request = b"\1" + string(self.request) if self.request else b"\0"
        return b"\0" + integer(1_800_000_000_000) + string(self.operation) + request + encode_parties(self.result)


def deed_text(steps: Sequence[Step]) -> str:
    parts = [*(step.encode() for step in steps), encode_parties(steps[-1].result)]
    *encoded, parties = (base64.b64encode(part).decode() for part in parts)
    return json.dumps({"deed_of": TITLE, "omitted": 0, "steps": encoded, "parties": parties})


class History:
    """The random life of a title, in which one kind of fault occurs."""

    def __init__(self, seed: int, network: bytes, fault: str) -> None:
        self.random, self.network, self.fault = random.Random(seed), network, fault
        # A post-quantum chain is rare unless most keys are post-quantum.
        self.keys = [*POST_QUANTUM, KEYS[0], KEYS[-1]] if seed % 3 == 1 else KEYS
        self.steps: list[Step] = []
        self.register()
        for _ in range(self.random.randint(2, 7)):
            self.random.choice([self.change, self.change, self.change, self.sell, self.declare])()
            if self.strikes("stranger"):
                self.request(bytes([Tag.RELEASE]), Parties())
                self.register()
        for _ in range(2 if fault == "spliced" else 0):
            at = self.random.randrange(len(self.steps))
            self.steps[at : at + 1] = self.random.choices(self.steps, k=self.random.randint(0, 2))
        if fault in INVALID:
            self.steps.insert(self.random.randrange(len(self.steps)), self.invalid_step())

    def strikes(self, fault: str) -> bool:
        return self.fault == fault and self.random.random() < 0.3

    def signed(self, action: bytes, keys: list[bytes]) -> bytes:
        return sign(operation(bytes(32) if self.strikes("other-cluster") else self.network, action), keys)

    def authorized(self, action: bytes) -> bytes:
        parties = self.random.choices([it for it in self.steps[-1].result if it.keys], k=2)
        keys = [key for it in parties for key in self.random.sample(sorted(it.keys), it.threshold)]
        return self.signed(action, [self.random.choice(self.keys)] if self.strikes("stranger") else keys)

    def marked(self, parties: Parties, kind: Kind, named: Sequence[int] = (0, 1, 2)) -> bytes:
        sets, mark = [(it.threshold, sorted(it.keys)) for it in parties], bytearray([kind, *bytes(7)])
        if self.strikes("mismarked"):
            sets[0][1].append(sets[0][1][0])
        for party in named:
            keys = sets[party][1]
            mark[1 + 2 * party] = bool(keys) and not self.strikes("copied")
            mark[2 + 2 * party] = sum(1 << at for at in range(len(keys)) if not self.strikes("copied"))
        if self.strikes("mismarked"):
            mark[self.random.randrange(len(mark))] ^= 1 << self.random.randrange(3)
        if kind == Kind.CHANGE or self.strikes("mismarked"):
            tag, delay = self.random.choice([(Tag.PROTECT, 3600), (Tag.PROTECT_WITH_CERTIFICATES, 0)])
            return protect(sets, bytes(mark) if any(mark[1:]) else b"", tag, delay)
        return protect(sets, bytes(mark))

    def add(self, signed: bytes, request: bytes | None, result: Parties) -> None:
        result = result._replace(recovery=self.quorum()) if self.strikes("merged") else result
        self.steps.append(Step(signed, None if self.strikes("no-request") else request, result))

    def quorum(self) -> Quorum:
        keys = self.random.sample(self.keys, self.random.randint(1, 3))
        return Quorum(self.random.randint(1, len(keys)), frozenset(keys))

    def register(self) -> None:
        owner, guest = self.random.sample(self.keys, 2)
        invited = bytes([Tag.REGISTER_WITH, 1]) + guest + bytes(65), [owner, guest]
        forms = [(bytes([Tag.REGISTER]), [owner]), (bytes([Tag.REGISTER_WITH, 2, 7, 9]), [owner]), invited]
        self.add(self.signed(*self.random.choice(forms)), None, reference.sole_owner(owner))

    def request(self, action: bytes, result: Parties) -> None:
        if tag := self.random.choice([None, None, None, Tag.COMPLETE, Tag.COMPLETE_WITH_CERTIFICATES]):
            self.add(self.signed(bytes([tag]), [self.random.choice(self.keys)]), self.authorized(action), result)
        else:
            self.add(self.authorized(action), None, result)

    def change(self) -> None:
        party = self.random.randrange(3)
        result = Parties(*(self.quorum() if at == party else it for at, it in enumerate(self.steps[-1].result)))
        self.request(self.marked(result, Kind.CHANGE, [party]), result)

    def declare(self) -> None:
        parties = self.steps[-1].result
        self.add(self.authorized(self.marked(parties, Kind.DECLARATION)), None, parties)

    def sell(self) -> None:
        keys = self.random.sample(self.keys, self.random.randint(1, 2))
        to = self.random.choice(self.keys) if self.strikes("stranger") else keys[0]
        offer = (
            bytes([Tag.TRANSFER]) + to if self.strikes("copied") else self.marked(reference.sole_owner(to), Kind.OFFER)
        )
        accept = bytes([self.random.choice([Tag.ACCEPT, Tag.ACCEPT_WITH_CERTIFICATES])])
        self.add(self.signed(accept, keys), self.authorized(offer), reference.sole_owner(keys[-1]))

    def invalid_step(self) -> Step:
        title = "bob.names.example." if self.fault == "other-title" else TITLE
        # The first key is a passkey, to which every fault applies.
        signed = sign(operation(self.network, bytes([Tag.RELEASE]), title), KEYS[:1], self.fault)
        if self.fault == "other-action":
            offer = self.marked(reference.sole_owner(KEYS[0]), Kind.OFFER)
            signed = self.signed(self.random.choice([offer, bytes([Tag.RENEW]), bytes([Tag.ACCEPT])]), KEYS[:3])
        complete = self.signed(bytes([Tag.COMPLETE]), KEYS[-1:])
        return self.random.choice([Step(signed, None, Parties()), Step(complete, signed, Parties())])


class DeedCase(Case):
    def compare(self, text: str, start: Quorum | None, predecessor: Path | None = None) -> Json | None:
        """Returns the findings on which both verifiers agree, or None for an invalid deed."""
        (self.directory / "deed").write_text(text)
        command, trusted = "verify deed --json", [bytes.fromhex(self.cluster["network"])]
        if start:
            command += f" --threshold {start.threshold}" + "".join(
                f" --from {reference.key_text(it)}" for it in start.keys
            )
        if predecessor:
            command += f" --predecessor '{predecessor}'"
            trusted.append(bytes.fromhex(tomllib.loads(predecessor.read_text())["network"]))
        try:
            expected = reference.verify_deed(text, trusted, start)
        except InvalidError:
            self.assertEqual(json.loads(self.torrens(command, status=1))["code"], "unproven")
            return None
        actual = json.loads(self.torrens(command, status=0 if start and expected["reaches_owners"] else 1))
        steps = [{field: step[field] for field in ("empowered", "cluster_says")} for step in actual["steps"]]
        verdicts = {field: actual[field] for field in ("reaches_owners", "post_quantum")}
        self.assertEqual({"title": actual["name"], "steps": steps, **verdicts}, expected)
        return expected


class Generated(DeedCase):
    def test_both_verifiers_agree_on_seeded_deeds(self) -> None:
        self.use(VECTORS / "cluster.toml")
        seen: Counter[str] = Counter()
        faults = INVALID + VALID * 4
        for seed in range(DEEDS):
            fault = faults[seed % len(faults)]
            history = History(seed, bytes.fromhex(self.cluster["network"]), fault)
            owners = [step.result.owners for step in history.steps if step.result.owners.keys]
            for start in dict.fromkeys([None, owners[0], history.random.choice(owners)]):
                with self.subTest(seed=seed, fault=fault, start=start):
                    found = self.compare(deed_text(history.steps), start)
                    # A changed mark can turn a declaration into an offer, which is not a step.
                    if fault != "mismarked":
                        self.assertEqual(found is None, fault in INVALID)
                    if fault == "honest" and start in (None, owners[0]):
                        self.assertTrue(found and found["reaches_owners"])
                    if found:
                        seen.update(mark for step in found["steps"] for mark in step["cluster_says"])
                        seen[f"from: {bool(start)}, reaches: {found['reaches_owners']}"] += 1
                        seen["post-quantum"] += found["post_quantum"]
        self.assertEqual(sum(count >= 10 for count in seen.values()), 5 + 4 + 1, f"a mark or verdict is rare: {seen}")

    def test_a_generated_post_quantum_key_signs_only_with_an_intact_entry(self) -> None:
        self.use(VECTORS / "cluster.toml")
        self.torrens("key generate --post-quantum --out key")
        begin, *lines, _end = (self.directory / "key").read_text().splitlines()
        self.assertEqual(begin, "-----BEGIN TORRENS POST QUANTUM PRIVATE KEY-----")
        signer = PostQuantumSigner(decode("".join(lines)))
        self.assertEqual(self.torrens("key show key").strip(), reference.key_text(signer.key))

        self.enterContext(mock.patch.dict(SIGNERS, {signer.key: signer}))
        body = operation(bytes.fromhex(self.cluster["network"]), bytes([Tag.REGISTER]))
        parties = reference.sole_owner(signer.key)
        for fault in ("", *POST_QUANTUM_FAULTS):
            for others in ([], [KEYS[-1]], [KEYS[-1], KEYS[0]]):
                with self.subTest(fault=fault, others=len(others)):
                    step = Step(sign(body, [signer.key, *others], fault), None, parties)
                    found = self.compare(deed_text([step]), parties.owners)
                    self.assertEqual(found and found["post_quantum"], None if fault else True)

    def test_an_offer_to_a_curve_key_spoils_only_the_chain_from_the_seller(self) -> None:
        self.use(VECTORS / "cluster.toml")
        network, (seller, buyer, code, *_) = bytes.fromhex(self.cluster["network"]), POST_QUANTUM
        before, after = reference.sole_owner(seller), reference.sole_owner(buyer)
        register = Step(sign(operation(network, bytes([Tag.REGISTER])), [seller]), None, before)
        for to, tag in itertools.product((code, KEYS[-1]), (Tag.ACCEPT, Tag.ACCEPT_WITH_CERTIFICATES)):
            offer = protect([(1, [to]), (0, []), (0, [])], bytes([Kind.OFFER, 1, 1]))
            accept = sign(operation(network, bytes([tag])), [to, buyer])
            text = deed_text([register, Step(accept, sign(operation(network, offer), [seller]), after)])
            found = [self.compare(text, it.owners) for it in (before, after)]
            self.assertEqual([facts and facts["post_quantum"] for facts in found], [to == code, True])


class Live(DeedCase):
    def setUp(self) -> None:
        self.use(Path(os.environ["TORRENS_CLUSTER"]))
        self.network = bytes.fromhex(self.cluster["network"])
        for key in "abcr":
            self.torrens(f"key generate --out {key}.key" + " --post-quantum" * (key in "bc"))
        self.keys = {key: self.torrens(f"key show {key}.key").strip() for key in "abcr"}

    def owners(self, keys: str) -> Quorum:
        return reference.parse_quorum(len(keys), (self.keys[key] for key in keys))

    def endorsements(self) -> list[str]:
        """All replicas' entries, because one can be behind."""
        entries = []
        for replica in self.cluster["replica"]:
            connection = http.client.HTTPConnection(replica["api"], timeout=30)
            self.addCleanup(connection.close)
            connection.request("GET", f"/v1/titles/{TITLE}/endorsements?at=_ssh-user.{TITLE}")
            entries += (json.load(connection.getresponse())["body"] or {}).get("endorsements", [])
        return entries

    def look_up(self, owners: str) -> set[str] | None:
        """Returns the login keys on which both verifiers agree, or None if the pin does not match."""
        options = "".join(f" --owner {key}.key" for key in owners)
        pin = self.torrens(f"key pin {TITLE} --signed --threshold {len(owners)}{options}").strip()
        self.assertEqual(pin, reference.signed_pin(self.network, self.owners(owners)))
        self.torrens(f"title prove {TITLE} --out receipt")
        title = verify((self.directory / "receipt").read_text(), self.cluster)["title"]
        command, entries = f"key lookup {TITLE} --for ssh-user --pin {pin} --timeout 60 --json", self.endorsements()
        try:
            keys = reference.verify_keys(pin, self.network, title, entries)
        except InvalidError:
            self.assertEqual(json.loads(self.torrens(command, status=1))["code"], "pin-mismatch")
            return None
        signed = {bytes.fromhex(key["rdata"])[1:].decode() for key in keys if key["signed"]}
        actual = json.loads(self.torrens(command, status=0 if signed else 1))
        self.assertEqual({key["key"] for key in actual.get("keys", [])}, signed)
        self.assertEqual(len(actual["unsigned"]), len(keys) - len(signed))

        altered = [base64.b64encode(decode(it).replace(b"example", b"exemple", 1)).decode() for it in entries]
        self.assertFalse(any(key["signed"] for key in reference.verify_keys(pin, self.network, title, altered)))
        foreign = reference.signed_pin(bytes(32), self.owners(owners))
        self.assertFalse(any(key["signed"] for key in reference.verify_keys(foreign, bytes(32), title, entries)))
        return signed

    def anchors(self, post_quantum: Sequence[str] = ()) -> list[str]:
        """Returns the owners from whom the deed reaches the current ones, and checks whose chain is post-quantum."""
        self.torrens(f"title prove {TITLE} --deeds --out deed")
        text = (self.directory / "deed").read_text()
        self.assertIsNotNone(self.compare(text, None))
        found = {keys: self.compare(text, self.owners(keys)) for keys in ("a", "ab", "b", "c", "r")}
        self.assertCountEqual([keys for keys, facts in found.items() if facts and facts["post_quantum"]], post_quantum)
        return [keys for keys, facts in found.items() if facts and facts["reaches_owners"]]

    def test_both_verifiers_follow_what_the_owners_did(self) -> None:
        logins = [
            SIGNERS[key].software.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH) for key in KEYS[:3]
        ]
        for number, login in enumerate(logins):
            (self.directory / f"{number}.pub").write_bytes(login)
        first, second, third = (login.decode() for login in logins)
        publish, both = f"key publish {TITLE} --for ssh-user", "--key a.key --key b.key"

        self.torrens(f"title register {TITLE} --key a.key")
        self.torrens(f"{publish} --key a.key 0.pub 1.pub")
        self.torrens(f"""title add {TITLE} --key a.key '_ssh-user TXT "{third}"'""")
        self.assertEqual((self.look_up("a"), self.anchors()), ({first, second}, ["a"]))
        self.torrens(f"key withdraw {TITLE} --key a.key --for ssh-user 1.pub")
        self.assertEqual(self.look_up("a"), {first})

        self.torrens(f"title protect {TITLE} {both} --owner a.key --owner b.key --threshold 2")
        self.assertEqual((self.look_up("a"), self.look_up("ab")), (None, set()))
        self.torrens(f"{publish} {both} 2.pub")
        self.assertEqual((self.look_up("ab"), self.anchors(post_quantum=["ab"])), ({third}, ["a", "ab"]))

        self.torrens(f"title declare {TITLE} {both} --owner a.key --owner b.key --threshold 2")
        self.torrens(f"title transfer {TITLE} {both} --to {self.keys['c']}")
        self.torrens(f"title accept {TITLE} --key c.key")
        self.assertEqual((self.look_up("c"), self.anchors(post_quantum=["ab", "c"])), (set(), ["a", "ab", "c"]))
        self.torrens(f"{publish} --key c.key 0.pub")
        self.assertEqual(self.look_up("c"), {first})
        self.torrens(f"title protect {TITLE} --key c.key --key r.key --recovery r.key --delay 7d")
        self.torrens(f"title rekey {TITLE} --key c.key --key r.key --new-key b.key")
        self.assertEqual(self.anchors(post_quantum=["b"]), ["a", "ab", "b", "c"])

        self.torrens("title register buyer.names.example --key a.key")
        self.torrens(f"title transfer {TITLE} --key b.key --key r.key --to buyer.names.example --yes")
        self.torrens(f"title accept {TITLE} --key a.key")
        self.assertEqual(self.anchors(), ["a"])

    def test_steps_of_a_predecessor_count_only_if_it_is_trusted(self) -> None:
        predecessor = VECTORS / "cluster.toml"
        history = History(0, bytes.fromhex(tomllib.loads(predecessor.read_text())["network"]), "honest")
        history.network = self.network
        history.sell()
        found = [
            self.compare(deed_text(history.steps), history.steps[0].result.owners, it) for it in (None, predecessor)
        ]
        self.assertEqual([facts and facts["reaches_owners"] for facts in found], [False, True])
