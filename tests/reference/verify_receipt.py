"""Verifies a receipt for a title and its records, as docs/reference/receipts.md specifies.

Usage: verify_receipt.py CLUSTER_FILE RECEIPT_FILE [FINGERPRINT]

FINGERPRINT is that of a post-quantum cluster file, which is then checked too.
"""

import base64
import functools
import hashlib
import itertools
import json
import re
import sys
import time
import tomllib
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from blake3 import blake3
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import mldsa
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms
from py_ecc.bls.constants import G2_COFACTOR
from py_ecc.bls.point_compression import decompress_G1, decompress_G2
from py_ecc.bls.typing import G1Compressed, G2Compressed, G2Uncompressed
from py_ecc.fields import optimized_bls12_381_FQ12
from py_ecc.optimized_bls12_381 import optimized_curve as curve
from py_ecc.optimized_bls12_381.optimized_pairing import final_exponentiate, pairing

T = TypeVar("T")
Json = dict[str, Any]
META, TITLE, PROTECTION, TERM = 0, 1, 16, 19
TREE_DEPTH = 14
POST_QUANTUM_PREFIX, ML_DSA_KEY, ML_DSA_SIGNATURE = b"\x3d\x0b\xf5", 1952, 3309
FIELD = 2**255 - 19
Attestations = list[tuple[int, bytes]]


class InvalidError(Exception):
    """The receipt proves nothing."""


class NotCoveredError(Exception):
    """The specification does not cover this kind of receipt."""


def require(condition: object, problem: str) -> None:
    if not condition:
        raise InvalidError(problem)


class Reader:
    def __init__(self, data: bytes) -> None:
        self.rest = memoryview(data)

    def take(self, count: int) -> bytes:
        require(count <= len(self.rest), "a value is truncated")
        taken, self.rest = self.rest[:count], self.rest[count:]
        return bytes(taken)

    def integer(self) -> int:
        value = 0
        for shift in range(0, 64, 7):
            [byte] = self.take(1)
            value |= (byte & 127) << shift
            if byte < 128:
                require((byte or not shift) and value < 2**64, "an integer is not canonical")
                return value
        raise InvalidError("an integer is too long")

    def flag(self) -> bool:
        [byte] = self.take(1)
        require(byte < 2, "unknown variant")
        return bool(byte)

    def string(self) -> bytes:
        return self.take(self.integer())

    def list_of(self, item: Callable[[], T]) -> list[T]:
        return [item() for _ in range(self.integer())]

    def rrset(self) -> Json:
        return {"type": self.integer(), "ttl": self.integer(), "rdata": [it.hex() for it in self.list_of(self.string)]}

    def attestations(self) -> Attestations:
        return self.list_of(lambda: (self.take(1)[0], self.string()))

    def end(self) -> None:
        require(not self.rest, "a value has trailing bytes")


def hash_parts(context: str, *parts: bytes) -> bytes:
    data = b"".join(len(part).to_bytes(8, "little") + part for part in parts)
    return blake3(data, derive_key_context=f"torrens v1 {context}").digest()


def hash_g2(message: bytes) -> G2Uncompressed:
    stream = Cipher(algorithms.ChaCha20(hashlib.sha3_256(message).digest(), bytes(16)), None).encryptor()
    p = curve.field_modulus

    def element() -> int:
        while (value := int.from_bytes(stream.update(bytes(48)), "little") % 2**381) >= p:
            pass
        return value * pow(2, -384, p) % p

    while True:
        c0, c1, sign = element(), element(), stream.update(bytes(4))[0] & 1
        try:
            point = curve.multiply(decompress_G2(G2Compressed((1 << 383 | sign << 381 | c1, c0))), G2_COFACTOR)
        except ValueError:
            continue
        if not curve.is_inf(point):
            return point


@functools.lru_cache
def verify_signature(key: bytes, digest: bytes, signature: bytes) -> None:
    require(len(key) == 48, "a key has the wrong length")
    k = decompress_G1(G1Compressed(int.from_bytes(key)))
    s = decompress_G2(G2Compressed((int.from_bytes(signature[:48]), int.from_bytes(signature[48:]))))
    require(not curve.is_inf(k) and curve.is_inf(curve.multiply(k, curve.curve_order)), "invalid key")
    require(not curve.is_inf(s) and curve.is_inf(curve.multiply(s, curve.curve_order)), "invalid signature")
    left = pairing(s, curve.neg(curve.G1), final_exponentiate=False)
    right = pairing(hash_g2(hash_parts("head signature", digest)), k, final_exponentiate=False)
    require(final_exponentiate(left * right) == optimized_bls12_381_FQ12.one(), "not signed by this cluster")


@functools.lru_cache
def decompress(point: bytes) -> tuple[int, int] | None:
    """Returns x^2 and y, if the bytes are a point of edwards25519."""
    y = int.from_bytes(point, "little") % 2**255 % FIELD
    xx = (y * y - 1) * pow(1 - 121665 * pow(121666, -1, FIELD) * y * y, -1, FIELD) % FIELD
    return (xx, y) if pow(xx, FIELD // 2, FIELD) in (0, 1) else None


def is_post_quantum(key: bytes) -> bool:
    return key.startswith(POST_QUANTUM_PREFIX) and not decompress(key)


def post_quantum_identity(curve_key: bytes, ml_dsa_key: bytes) -> bytes:
    pair = hash_parts("post-quantum key", curve_key, ml_dsa_key)
    digests = (hash_parts("post-quantum identity", pair, i.to_bytes(8)) for i in itertools.count())
    return next(filter(is_post_quantum, (POST_QUANTUM_PREFIX + digest[:29] for digest in digests)))


class Roster:
    def __init__(self, network: bytes, encoded: bytes) -> None:
        reader = Reader(encoded)
        self.digest, self.since = hash_parts("roster", network, encoded), reader.integer()
        if reader.integer():
            raise NotCoveredError("a failure structure with weights or classes")
        count, self.faults = reader.take(2)
        self.members = reader.list_of(lambda: reader.take(32))
        reader.end()
        require(count == len(self.members), "a roster has the wrong size")

    def verify_quorum(self, message: bytes, attestations: Attestations) -> None:
        seats = [seat for seat, _ in attestations]
        require(seats == sorted(set(seats)) and len(seats) >= len(self.members) - self.faults, "no quorum has signed")
        for seat, data in attestations:
            reader, identity = Reader(data), self.members[seat]
            curve_key, key, signature = reader.take(32), reader.take(ML_DSA_KEY), reader.take(ML_DSA_SIGNATURE)
            reader.end()
            require(post_quantum_identity(curve_key, key) == identity, "a key is not the member's")
            try:
                public = mldsa.MLDSA65PublicKey.from_public_bytes(key)
                public.verify(signature, hash_parts("member signature", identity, message))
            except InvalidSignature as error:
                raise InvalidError("an ML-DSA signature is invalid") from error


def identities(cluster: Json) -> list[bytes]:
    return [decode(replica["identity"].removeprefix("ed25519:")) for replica in cluster["replica"]]


def verify_attestations(reader: Reader, head: bytes, epoch: int, cluster: Json) -> None:
    """Reads the end of an attested head, and verifies it if the cluster file is post-quantum."""
    chain, attestations = reader.list_of(lambda: (reader.string(), reader.attestations())), reader.attestations()
    network, members = bytes.fromhex(cluster["network"]), identities(cluster)
    if not any(map(is_post_quantum, members)):
        return
    if "faults" not in cluster:
        raise NotCoveredError("a failure structure with weights or classes")
    trusted = bytes([0, len(members), cluster["faults"], len(members)]) + b"".join(members)
    rosters: list[Roster] = []
    for encoded, endorsement in chain:
        if rosters:
            message = hash_parts("next roster", rosters[-1].digest, hash_parts("roster", network, encoded))
            rosters[-1].verify_quorum(message, endorsement)
        link = Reader(encoded)
        _since = link.integer()
        if rosters or link.rest == trusted:
            rosters.append(Roster(network, encoded))
    require(rosters, "no roster has the members of the cluster file")
    roster = next((it for it in reversed(rosters) if it.since <= epoch), rosters[0])
    roster.verify_quorum(hash_parts("attestation", roster.digest, hash_parts("head", head)), attestations)


def fingerprint(text: bytes) -> str:
    """That of a post-quantum cluster file, exactly as a replica serves it."""
    return blake3(len(text).to_bytes(8, "little") + text, derive_key_context="torrens v2 cluster file").hexdigest(20)


def verify_head(receipt: Json, cluster: Json) -> bytes:
    """Returns the state root."""
    data = decode(receipt["head"])
    reader = Reader(data)
    network = reader.take(32)
    epoch, height, _round, milliseconds, _position, _rows = (reader.integer() for _ in range(6))
    _checkpoint, root = reader.flag(), reader.take(32)
    head, signature = data[: len(data) - len(reader.rest)], reader.take(96)
    links, is_attested = [], receipt["torrens-receipt"] == 4
    if reader.rest:
        links = reader.list_of(lambda: (reader.integer(), reader.string(), reader.take(96)))
        require(links or is_attested, "the list of links is empty")
    if is_attested:
        verify_attestations(reader, head, epoch, cluster)
    require(is_attested or not any(map(is_post_quantum, identities(cluster))), "it lacks the ML-DSA signatures")
    reader.end()

    require(network.hex() == cluster["network"] == receipt["network"], "it is from another cluster")
    require(receipt["height"] == height, "the height is not the signed one")
    require(receipt["agreed_time"] == date(milliseconds), "the time is not the signed one")
    key, since = decode(cluster["heads"]), 0
    skipped = next((count for count, link in enumerate(links, 1) if link[1] == key), 0)
    for first_epoch, next_key, endorsement in links[skipped:]:
        require(since < first_epoch <= epoch, "the links are out of order")
        digest = hash_parts("next state root key", network, first_epoch.to_bytes(8), next_key)
        verify_signature(key, digest, endorsement)
        key, since = next_key, first_epoch
    verify_signature(key, hash_parts("head", head), signature)
    return root


def verify_part(part: Json, root: bytes, table: int, key: bytes) -> Reader | None:
    """Returns the row, or None if it is proven to be absent."""
    require_fields(part, "rows proof")
    rows, reader = [decode(row) for row in part["rows"]], Reader(decode(part["proof"]))
    size, entries = reader.integer(), reader.list_of(lambda: reader.take(64))
    path = reader.list_of(lambda: reader.take(32))
    reader.end()
    require(all(a[:32] < b[:32] for a, b in itertools.pairwise(entries)) and len(path) == TREE_DEPTH, "malformed proof")

    place = hash_parts("state place", bytes([table]), key)
    contents = [hash_parts("state row", bytes([table]), key, row) for row in rows]
    require([entry[32:] for entry in entries if entry[:32] == place] == contents, "a row does not match its proof")
    node = hash_parts("state leaf", size.to_bytes(8), hash_parts("state bucket", b"".join(entries)))
    index = int.from_bytes(place) >> (256 - TREE_DEPTH)
    for level, sibling in enumerate(path):
        node = hash_parts("state node", *((sibling, node) if index >> level & 1 else (node, sibling)))
    require(node == root, "a proof does not lead to the state root")
    return Reader(rows[0]) if rows else None


def verify_names(names: list[Json], root: bytes, subject: str) -> dict[str, Reader | None]:
    rows, title = {}, labels(subject)[::-1]
    previous: list[bytes] = []
    for item in names:
        require_fields(item, "name part")
        name = labels(item["name"])[::-1]
        if name[: len(title)] != title and re.fullmatch(r"\w+/\d+\..*\.arpa\.", subject):
            raise NotCoveredError("the records of a classless prefix")
        require(name[: len(title)] == title, "a name is outside the title")
        require(previous < name, "the names are out of order")
        owner, previous = wire(item["name"]), name
        rows[name_text(owner)] = verify_part(item["part"], root, TITLE, wire(subject) + owner)
    return rows


def read_title(subject: bytes, rows: list[Reader | None], names: dict[str, Reader | None]) -> Json | None:
    row, protection, term = rows
    if not row:
        return None
    _zone, name, owner, sequence = row.string(), row.string(), row.take(32), row.integer()
    _last_operation, registered = row.take(32), row.integer()
    _offered_to, _slots = row.flag() and row.take(32), row.integer()
    require(name == subject, "the row is of another title")
    if owner == bytes(32):
        return None

    records: dict[str, list[Json]] = {name: [] for name in names}
    for at, _type, rrset in row.list_of(lambda: (row.string(), row.integer(), row.rrset())):
        records.setdefault(name_text(at), []).append(rrset)
    if is_large := bool(row.rest):
        _rrsets, _bytes = row.integer(), row.integer()
        for selected, stored in names.items():
            if stored:
                records[selected] = stored.list_of(stored.rrset)
                stored.end()
    row.end()

    needed, owners = 1, [owner]
    if protection:
        needed, owners = protection.take(1)[0], protection.list_of(lambda: protection.take(32))
    expires, is_expired = None, False
    if term:
        expires, is_expired = date(term.integer()), term.flag()
        _periods = [term.integer() for _ in range(1 if is_expired else 2)]
        term.end()
    return {
        "owners": ["ed25519:" + base64.b64encode(key).decode() for key in owners],
        "owners_needed": needed,
        "sequence": sequence,
        "registered": date(registered),
        "expires": expires,
        "published": not is_expired,
        "has_all_records": not is_large,
        "records": records,
    }


def verify(text: str | bytes, cluster: Json) -> Json:
    """Returns the proven facts. `cluster` is the parsed cluster file."""
    try:
        receipt, names = json.loads(text, object_pairs_hook=unique_fields), []
        if receipt["torrens-receipt"] == 3:
            require_fields(receipt, "torrens-receipt title names")
            receipt, names = receipt["title"], receipt["names"]
        if receipt.get("of") in ("history", "operation"):
            raise NotCoveredError(f"receipts from `title prove --{receipt['of']}`")
        if receipt["torrens-receipt"] not in (2, 4):
            raise NotCoveredError(f"format version {receipt['torrens-receipt']:d}")
        require_fields(receipt, "torrens-receipt of subject network height agreed_time head parts")
        require(receipt["of"] == "title" and len(receipt["parts"]) in (3, 4), "it is not a receipt for a title")

        root, subject, parts = verify_head(receipt, cluster), wire(receipt["subject"]), receipt["parts"]
        rows = [verify_part(parts[at], root, table, subject) for at, table in enumerate((TITLE, PROTECTION, TERM))]
        require(all(verify_part(part, root, META, b"configuration") for part in parts[3:]), "it has an extra part")
        title = read_title(subject, rows, verify_names(names, root, receipt["subject"]))
    except (ValueError, TypeError, LookupError, AttributeError, OverflowError, RecursionError) as error:
        raise InvalidError(f"malformed: {error!a}") from error
    return {"subject": name_text(subject), "height": receipt["height"], "time": receipt["agreed_time"], "title": title}


def unique_fields(pairs: list[tuple[str, Any]]) -> Json:
    require(len(dict(pairs)) == len(pairs), "a field is repeated")
    return dict(pairs)


def require_fields(value: Json, fields: str) -> None:
    require(value.keys() == set(fields.split()), f"expected the fields: {fields}")
    require(all(isinstance(value.get(it, []), list) for it in ("rows", "parts", "names")), "expected a list")


def decode(text: str) -> bytes:
    return base64.b64decode(text, validate=True)


def date(milliseconds: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(milliseconds // 1000))


def labels(name: str) -> list[bytes]:
    label = rb"((?:\\.|[^.\\])+)\."
    require(re.fullmatch(b"(?:%s)+" % label, name.encode("ascii")), "malformed name")
    return [
        re.sub(rb"\\(?:(\d{3})|(.))", lambda match: match[2] or bytes([int(match[1])]), text).lower()
        for text in re.findall(label, name.encode())
    ]


def wire(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label for label in labels(name)) + b"\0"


def name_text(name: bytes) -> str:
    reader, text = Reader(name), b""
    while label := reader.string():
        text += re.sub(rb"[^\w*/-]", lambda match: b"\\%03d" % match[0][0], label) + b"."
    return text.decode()


def main(arguments: list[str]) -> int:
    if len(arguments) not in (2, 3):
        print(__doc__, file=sys.stderr)
        return 2
    try:
        text = Path(arguments[0]).read_text(encoding="utf-8-sig")
        if any(re.sub(r"[\s/-]", "", it).lower() != fingerprint(text.encode()) for it in arguments[2:]):
            raise ValueError("the cluster file does not have this post-quantum fingerprint")
        cluster = tomllib.loads(text)
        print(json.dumps(verify(Path(arguments[1]).read_bytes(), cluster), indent=2))
        return 0
    except InvalidError as error:
        status, message = 1, f"invalid receipt: {error}"
    except NotCoveredError as error:
        status, message = 2, f"not verified: this program does not cover {error}. Use `torrens verify`"
    except (OSError, ValueError) as error:
        status, message = 2, f"cannot read the input: {error}"
    print(message, file=sys.stderr)
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
