"""Verifies a deed, or the published keys for a signed pin, as docs/reference/owner-signatures.md specifies.

Usage: verify_owner_signatures.py CLUSTER_FILE deed DEED_FILE [THRESHOLD ed25519:KEY...]
       verify_owner_signatures.py CLUSTER_FILE keys PIN RECEIPT_FILE ENDORSEMENTS_FILE

The receipt supplies the records and the owners, so the result is only as recent as the receipt.
ENDORSEMENTS_FILE is a reply to /v1/titles/{name}/endorsements.
"""

import base64
import contextlib
import hashlib
import itertools
import json
import re
import sys
import tomllib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path
from typing import NamedTuple

import verify_receipt
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa, utils
from cryptography.hazmat.primitives.hashes import SHA256
from verify_receipt import (
    FIELD,
    ML_DSA_KEY,
    ML_DSA_SIGNATURE,
    InvalidError,
    Json,
    Reader,
    decode,
    decompress,
    hash_parts,
    is_post_quantum,
    post_quantum_identity,
    require,
    unique_fields,
    wire,
)

SEVERAL, HARDWARE = b"torrens: signed by several keys ", b"torrens: signed by hardware keys"
MAX_OPERATION, MAX_SIGNERS, MARK_BITS = 73_728, 8, 8
P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
TXT, SSHFP, TLSA = 16, 44, 52
PIN_PREFIX = "torrens-signed-pin:"


class Tag(IntEnum):
    REGISTER = 0
    SET = 1
    TRANSFER = 2
    ACCEPT = 3
    ISSUE = 4
    ACCEPT_WITH_CERTIFICATES = 5
    REVOKE = 6
    PROTECT = 7
    CANCEL = 8
    COMPLETE = 9
    RELEASE = 10
    NOTARISE = 11
    ISSUE_FOR = 12
    RENEW = 13
    REGISTER_WITH = 14
    PROTECT_WITH_CERTIFICATES = 15
    COMPLETE_WITH_CERTIFICATES = 16
    ISSUE_ONE_SIDED = 17
    CANCEL_OF = 18


class Kind(IntEnum):
    CHANGE = 1
    OFFER = 2
    DECLARATION = 3


class Quorum(NamedTuple):
    threshold: int = 0
    keys: frozenset[bytes] = frozenset()

    def is_met_by(self, signers: Iterable[bytes]) -> bool:
        return 0 < self.threshold <= len(self.keys.intersection(signers))

    def is_post_quantum(self) -> bool:
        return not self.keys or sum(not is_post_quantum(key) for key in self.keys) < self.threshold

    def encode(self) -> bytes:
        return bytes([self.threshold, len(self.keys)]) + b"".join(sorted(self.keys))


class Parties(NamedTuple):
    owners: Quorum = Quorum()
    lock: Quorum = Quorum()
    recovery: Quorum = Quorum()


class Claim(NamedTuple):
    """What an operation asks for. `named` has the named keys, and 0 for each threshold that is not named."""

    asked: Parties = Parties()
    named: Parties = Parties()
    kind: Kind | None = None


class Put(NamedTuple):
    owner: bytes
    type: int
    ttl: int
    rdata: list[bytes]


MARKER = Put(b"\0", 0, 2**32 - 1, [b"torrens v1 endorsement"])
KeySet = tuple[int, list[bytes]]
Assertion = tuple[bytes, bytes]


@dataclass
class Operation:
    network: bytes
    title: bytes
    tag: Tag
    signers: Sequence[bytes] = ()
    changes: Sequence[Put | None] = ()
    claim: Claim | None = None


class OperationReader(Reader):
    def below(self, limit: int) -> int:
        value = self.integer()
        require(value < limit, "an integer is out of range")
        return value

    def name(self) -> bytes:
        name = self.string()
        labels = Reader(name)
        while label := labels.string():
            require(len(label) < 64, "a label is too long")
        require(not labels.rest and len(name) < 256 and name == name.lower(), "malformed name")
        return name

    def key_set(self) -> KeySet:
        return self.take(1)[0], self.list_of(lambda: self.take(32))

    def ascending(self) -> frozenset[bytes]:
        items = self.list_of(lambda: self.take(32))
        require(items == sorted(set(items)), "a list is out of order")
        return frozenset(items)

    def parties(self) -> Parties:
        return Parties(*(Quorum(self.take(1)[0], self.ascending()) for _ in Parties._fields))

    def change(self) -> Put | None:
        deletes, owner, rtype = self.flag(), self.name(), self.below(2**16)
        return None if deletes else Put(owner, rtype, self.below(2**32), self.list_of(self.string))

    def protection(self, tag: Tag) -> Claim:
        given = [self.key_set(), *(self.key_set() if self.flag() else None for _ in range(2))]
        sets = [it or (0, []) for it in given]
        locks_records, delay = self.flag(), self.integer() if self.flag() else None
        delegates = self.list_of(lambda: (self.take(32), self.name(), self.list_of(lambda: self.below(2**16))))
        try:
            require(len(sets[0][1]) > 2 and all(it[1] for it in given if it), "a set has no keys")
            return read_mark(sets, is_bare=tag == Tag.PROTECT and not locks_records and delay == 0 and not delegates)
        except (InvalidError, ValueError):
            return Claim(parties_of(sets))

    def operation(self) -> Operation:
        network, _zone, title = self.take(32), self.name(), self.name()
        _sequence, _previous, _valid_until = self.integer(), self.take(32), self.integer()
        operation = Operation(network, title, Tag(self.integer()))
        match tag := operation.tag:
            case Tag.SET:
                operation.changes = self.list_of(self.change)
            case Tag.PROTECT | Tag.PROTECT_WITH_CERTIFICATES:
                operation.claim = self.protection(tag)
            case Tag.TRANSFER | Tag.NOTARISE:
                self.take(32)
            case Tag.REVOKE:
                self.take(21)
            case Tag.CANCEL_OF:
                self.below(3)
            case Tag.REGISTER_WITH:
                if (variant := self.below(3)) == 1:
                    _invitation = self.take(32), self.integer(), self.take(64)
                else:
                    _work = variant and self.integer(), self.integer()
            case Tag.ISSUE | Tag.ISSUE_FOR | Tag.ISSUE_ONE_SIDED:
                _spki, _names = self.string(), self.list_of(self.name)
                if tag == Tag.ISSUE_FOR:
                    self.take(1)
                elif tag == Tag.ISSUE_ONE_SIDED:
                    _days, _side = self.flag() and self.take(1), self.flag()
        return operation


def parties_of(sets: Iterable[KeySet]) -> Parties:
    return Parties(*(Quorum(threshold, frozenset(keys)) for threshold, keys in sets))


def sole_owner(key: bytes) -> Parties:
    return parties_of([(1, [key])])


def read_mark(sets: list[KeySet], is_bare: bool) -> Claim:
    """Fails unless the owners' keys end with a mark that counts."""
    (needed, (*owners, first, second)), *others = sets
    require(first == bytes(32) and not any(second[7:]), "there is no mark")
    require(any(second[1:7]), "the mark names nothing")
    kind, reader, sets, named = Kind(second[0]), Reader(second[1:7]), [(needed, owners), *others], []
    for threshold, keys in sets:
        require(len(keys) <= MARK_BITS, "a set has too many keys")
        names_threshold, [bits] = reader.flag(), reader.take(1)
        require(bits >> len(keys) == 0 and (threshold or not names_threshold), "the mark names something absent")
        chosen = [key for at, key in enumerate(keys) if bits >> at & 1]
        require(chosen == [key for key in keys if key in chosen], "repetitions of a key differ")
        named.append((threshold if names_threshold else 0, chosen))
    if kind != Kind.CHANGE:
        require(is_bare and named == [(threshold, keys) for threshold, keys in sets], "not a declaration")
    if kind == Kind.OFFER:
        require(needed == len(owners) == 1 and not any(keys for _, keys in others), "not an offer")
    return Claim(parties_of(sets), parties_of(named), kind)


def is_usable(point: bytes) -> bool:
    """Whether the bytes encode a point of edwards25519 that does not have small order."""
    xx, y = decompress(point) or (0, 0)
    # Orders 1 and 2 have x = 0, order 4 has y = 0, and order 8 has x^2 = -y^2.
    return xx * y * (xx + y * y) % FIELD != 0


def identity(point: bytes) -> bytes:
    return next(
        filter(is_usable, (hash_parts("identity of a P-256 key", point, i.to_bytes(8)) for i in itertools.count()))
    )


def entry_identity(point: bytes, assertion: Assertion | None) -> bytes:
    if assertion and len(assertion[0]) == ML_DSA_KEY:
        return post_quantum_identity(point[:32], assertion[0])
    return identity(point)


def base64url(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")


def signed_message(signers: Sequence[bytes], operation: bytes) -> bytes:
    if len(signers) == 1:
        return hash_parts("operation signature", signers[0], operation)
    return hash_parts("operation of several signers", bytes([len(signers)]) + b"".join(signers), operation)


def verify_ed25519(key: bytes, message: bytes, signature: bytes) -> None:
    require(is_usable(key) and is_usable(signature[:32]), "a point is not usable")
    ed25519.Ed25519PublicKey.from_public_bytes(key).verify(signature, message)


def verify_post_quantum(key: bytes, point: bytes, assertion: Assertion, message: bytes, signature: bytes) -> None:
    ml_dsa_key, ml_dsa_signature = assertion
    require(point[32:] == bytes(32) and len(ml_dsa_signature) == ML_DSA_SIGNATURE, "malformed post-quantum entry")
    verify_ed25519(point[:32], message, signature)
    covered = hash_parts("post-quantum signature", key, message, signature)
    mldsa.MLDSA65PublicKey.from_public_bytes(ml_dsa_key).verify(ml_dsa_signature, covered)


def verify_hardware(point: bytes, assertion: Assertion | None, message: bytes, signature: bytes) -> None:
    if assertion:
        authenticator, client = assertion
        require(32 < len(authenticator) <= 256 and len(client) <= 1024, "an assertion has the wrong size")
        require(authenticator[32] & 1, "the user was not present")
        start = b'{"type":"webauthn.get","challenge":"%s"' % base64url(message)
        if authenticator.startswith(hashlib.sha256(b"torrens.localhost").digest()):
            origin = rb',"origin":"http://torrens\.localhost:2846[1-8]"'
            require(re.match(re.escape(start) + origin, client), "wrong challenge or origin")
        require(client == message or client.startswith(start), "wrong challenge")
        message = authenticator + hashlib.sha256(client).digest()
    r, s = int.from_bytes(signature[:32]), int.from_bytes(signature[32:])
    require(s <= P256_ORDER // 2, "a signature has the higher s")
    key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), b"\4" + point)
    key.verify(utils.encode_dss_signature(r, s), message, ec.ECDSA(SHA256()))


def authenticate(data: bytes) -> Operation:
    require(len(data) <= MAX_OPERATION, "an operation is too large")
    prefix = data[:32] if data[:32] in (SEVERAL, HARDWARE) else b""
    reader = OperationReader(data[len(prefix) :])
    operation = reader.operation()
    body = data[len(prefix) : len(data) - len(reader.rest)]
    signatures = [(reader.take(32), reader.take(64)) for _ in range(reader.integer() if prefix else 1)]
    hardware = []
    if prefix == HARDWARE:
        hardware = reader.list_of(
            lambda: (reader.take(64), (reader.string(), reader.string()) if reader.flag() else None)
        )
        require(hardware, "there is no hardware key")
    reader.end()

    operation.signers = signers = [key for key, _ in signatures]
    require((2 if prefix == SEVERAL else 1) <= len(set(signers)) == len(signers) <= MAX_SIGNERS, "wrong signers")
    message = signed_message(signers, body)
    try:
        for key, signature in signatures:
            if not hardware or entry_identity(*hardware[0]) != key:
                verify_ed25519(key, message, signature)
                continue
            point, assertion = hardware.pop(0)
            if assertion and len(assertion[0]) == ML_DSA_KEY:
                verify_post_quantum(key, point, assertion, message, signature)
            else:
                verify_hardware(point, assertion, message, signature)
    except InvalidSignature as error:
        raise InvalidError("a signature is wrong") from error
    require(not hardware, "a hardware key is not a signer")
    return operation


def signed_pin(cluster: bytes, owners: Quorum) -> str:
    return PIN_PREFIX + base64url(cluster + hash_parts("signed pin", cluster, owners.encode())).decode()


def record_id(owner: bytes, rtype: int, rdata: bytes) -> bytes:
    return hash_parts("kept record", owner, rtype.to_bytes(2), rdata)


def holds_keys(owner: bytes, rtype: int) -> bool:
    return rtype == TLSA or (rtype == TXT and Reader(owner).string() in (b"_ssh-user", b"_ssh-host", b"_signing"))


def endorsed_ids(stored: bytes, owners: Quorum, networks: Sequence[bytes]) -> frozenset[bytes]:
    reader = OperationReader(stored)
    operation, current = authenticate(reader.string()), reader.ascending()
    reader.end()
    require(owners.is_met_by(operation.signers) and operation.network in networks, "not signed by the owners")
    puts = [change for change in operation.changes if change]
    is_marked = len(puts) in (3, 4) and puts[:2] == [MARKER, MARKER]
    require(len(puts) == len(operation.changes) and is_marked, "not an endorsement")
    keys, *others = puts[2:]
    require(holds_keys(keys.owner, keys.type) and all(it.type == SSHFP for it in others), "not an endorsement")
    return current.intersection(record_id(keys.owner, keys.type, rdata) for rdata in keys.rdata)


def verify_keys(pin: str, network: bytes, title: Json, endorsements: Iterable[str]) -> list[Json]:
    """Returns each published key, and whether it is signed. `title` has the facts of a receipt."""
    cluster = base64.urlsafe_b64decode(pin.removeprefix(PIN_PREFIX) + "==")[:32]
    owners = parse_quorum(title["owners_needed"], title["owners"])
    require(pin == signed_pin(cluster, owners), "the owners do not match the pin")
    require(title["published"], "the title has expired")
    ids: set[bytes] = set()
    for entry in endorsements:
        with contextlib.suppress(InvalidError, ValueError):
            ids |= endorsed_ids(decode(entry), owners, (cluster, network))
    return [
        {"name": name, "rdata": rdata, "signed": record_id(wire(name), rrset["type"], bytes.fromhex(rdata)) in ids}
        for name, rrsets in title["records"].items()
        for rrset in rrsets
        if holds_keys(wire(name), rrset["type"])
        for rdata in rrset["rdata"]
    ]


def interpret(operation: Operation, request: Operation | None) -> tuple[Claim, Sequence[bytes], Sequence[bytes]]:
    """Returns a step's claim, grantors and holders."""
    signers = operation.signers
    if operation.tag in (Tag.REGISTER, Tag.REGISTER_WITH) and not request:
        return Claim(sole_owner(signers[0]), sole_owner(signers[0])), (), signers
    if operation.tag in (Tag.ACCEPT, Tag.ACCEPT_WITH_CERTIFICATES) and len(signers) <= 2:
        grantors: Sequence[bytes] = ()
        if request and (offer := request.claim) and offer.kind == Kind.OFFER and signers[0] in offer.asked.owners.keys:
            grantors = request.signers
        return Claim(sole_owner(signers[-1]), sole_owner(signers[-1])), grantors, signers
    if operation.tag in (Tag.COMPLETE, Tag.COMPLETE_WITH_CERTIFICATES):
        if not request:
            return Claim(), (), ()
        operation, request = request, None
    claim = Claim() if operation.tag == Tag.RELEASE else operation.claim
    if request or not claim or claim.kind == Kind.OFFER:
        raise InvalidError("a step changes no keys")
    return claim, operation.signers, operation.signers


def empower(claim: Claim, before: Parties) -> Parties:
    def party(asked: Quorum, named: Quorum, earlier: Quorum) -> Quorum:
        keys = asked.keys & (named.keys | earlier.keys)
        threshold = named.threshold or (max(asked.threshold, earlier.threshold) if earlier.threshold else 0)
        return Quorum(threshold, keys) if threshold and keys else Quorum()

    return Parties(*map(party, claim.asked, claim.named, before))


def read_step(data: bytes) -> tuple[Operation, Operation | None, Parties]:
    reader = OperationReader(data)
    _sequence, _time = reader.integer(), reader.integer()
    step = authenticate(reader.string()), authenticate(reader.string()) if reader.flag() else None, reader.parties()
    reader.end()
    return step


def verify_deed(text: str | bytes, trusted: Sequence[bytes], start: Quorum | None = None) -> Json:
    """`trusted` has the id of the current cluster first. `start` is the specification's `from`."""
    try:
        deed = json.loads(text, object_pairs_hook=unique_fields)
        title, steps = wire(deed["deed_of"]), [read_step(decode(step)) for step in deed["steps"]]
        reader = OperationReader(decode(deed["parties"]))
        current = reader.parties()
        reader.end()
    except (ValueError, TypeError, LookupError, AttributeError, RecursionError) as error:
        raise InvalidError(f"malformed: {error!a}") from error

    empowered, anchored, post_quantum, findings = Parties(), False, False, []
    for operation, request, result in steps:
        signed = [operation, request or operation]
        require(all(it.title == title for it in signed), "a step is for another title")
        claim, grantors, holders = interpret(operation, request)
        ours = all(it.network in trusted for it in signed)
        links = sum(ours and party.is_met_by(grantors) for party in empowered)
        is_final = empowered.owners.is_met_by(grantors) and not empowered.lock.keys
        anchored = anchored and links > 0
        if start and ours and not anchored and claim.asked.owners == start and start.is_met_by(holders):
            anchored, empowered = True, empower(claim, Parties(start))
            post_quantum = start.is_post_quantum()
        else:
            empowered = empower(claim, empowered if links else Parties()) if ours else Parties()
            if operation.tag in (Tag.ACCEPT, Tag.ACCEPT_WITH_CERTIFICATES):
                post_quantum &= is_post_quantum(operation.signers[0])
        post_quantum &= all(party.is_post_quantum() for party in empowered)
        says = {
            "new-chain": not links,
            "other-cluster": any(it.network != trusted[0] for it in signed),
            "not-cancelled": request or (links == 1 and not is_final),
            "unnamed-keys": ours and empowered != claim.asked,
            "merged": holders and result != claim.asked,
        }
        findings.append({"empowered": describe(empowered), "cluster_says": [mark for mark in says if says[mark]]})
    reaches = empowered.owners == current.owners != Quorum() and (anchored or not start)
    verdicts = {"reaches_owners": reaches, "post_quantum": reaches and post_quantum}
    return {"title": verify_receipt.name_text(title), "steps": findings, **verdicts}


def key_text(key: bytes) -> str:
    return "ed25519:" + base64.b64encode(key).decode()


def parse_quorum(threshold: int, keys: Iterable[str]) -> Quorum:
    return Quorum(threshold, frozenset(decode(key.removeprefix("ed25519:")) for key in keys))


def describe(parties: Parties) -> Json:
    return {
        party: {"threshold": quorum.threshold, "keys": [key_text(key) for key in sorted(quorum.keys)]}
        for party, quorum in parties._asdict().items()
        if quorum.keys
    }


def main(arguments: list[str]) -> int:
    try:
        match arguments:
            case [file, "deed", deed, *seller]:
                cluster = tomllib.loads(Path(file).read_text(encoding="utf-8-sig"))
                start = parse_quorum(int(seller[0]), seller[1:]) if seller else None
                facts = verify_deed(Path(deed).read_bytes(), [bytes.fromhex(cluster["network"])], start)
                require(facts["reaches_owners"] or not start, "no chain leads from those keys to the owners")
            case [file, "keys", pin, receipt, reply]:
                cluster = tomllib.loads(Path(file).read_text(encoding="utf-8-sig"))
                title = verify_receipt.verify(Path(receipt).read_bytes(), cluster)["title"]
                require(title, "the name is not registered")
                entries = json.loads(Path(reply).read_bytes())["body"]["endorsements"]
                facts = {"keys": verify_keys(pin, bytes.fromhex(cluster["network"]), title, entries)}
            case _:
                print(__doc__, file=sys.stderr)
                return 2
        print(json.dumps(facts, indent=2))
        return 0
    except InvalidError as error:
        status, message = 1, f"not verified: {error}"
    except (OSError, ValueError, TypeError, LookupError, verify_receipt.NotCoveredError) as error:
        status, message = 2, f"cannot read the input: {error}"
    print(message, file=sys.stderr)
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
