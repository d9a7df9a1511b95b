"""Generates chains from an outside root, each with one peculiarity. The DER is built here, as libraries refuse many."""

import functools
import ipaddress
import time
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat


def tlv(tag: int, *parts: bytes) -> bytes:
    body = b"".join(parts)
    length = len(body).to_bytes(1 if len(body) < 256 else 2)
    return bytes([tag] if len(body) < 128 else [tag, 128 + len(length)]) + length + body


def seq(*parts: bytes) -> bytes:
    return tlv(0x30, *parts)


def span(der: bytes) -> tuple[int, int]:
    start = 2 + max(der[1] - 128, 0)
    return start, start + (int.from_bytes(der[2:start]) or der[1])


def fields(der: bytes) -> list[bytes]:
    rest, found = der[span(der)[0] :], []
    while rest:
        found.append(rest[: span(rest)[1]])
        rest = rest[len(found[-1]) :]
    return found


def integer(value: int, tag: int = 2) -> bytes:
    return tlv(tag, value.to_bytes(value.bit_length() // 8 + 1, signed=True))


def oid(text: str) -> bytes:
    first, second, *rest = map(int, text.split("."))
    body = []
    for arc in [40 * first + second, *rest]:
        body += [128 | arc >> shift & 127 for shift in reversed(range(7, arc.bit_length(), 7))] + [arc & 127]
    return tlv(6, bytes(body))


def attribute(value: bytes, tag: int = 12, kind: str = "2.5.4.3") -> bytes:
    return seq(oid(kind), tlv(tag, value))


def name(*attributes: bytes) -> bytes:
    return seq(tlv(0x31, *attributes))


def date(days: int, tag: int = 23) -> bytes:
    form = "%y%m%d%H%M%SZ" if tag == 23 else "%Y%m%d%H%M%SZ"
    return tlv(tag, time.strftime(form, time.gmtime(time.time() + days * 86400)).encode())


TRUE, FALSE, NULL = b"\1\1\xff", b"\1\1\0", b"\5\0"
SKI, USAGE, SAN, BASIC, NAMES, POLICIES, AKI, POLICY, PURPOSES = (
    f"2.5.29.{n}" for n in (14, 15, 17, 19, 30, 32, 35, 36, 37)
)
NETSCAPE = "2.16.840.1.113730.1.1"
LONG_OID = "1.3.6.1.4.1.311.21.8" + ".16000000" * 9
HASHES = {1: hashes.SHA1(), 256: hashes.SHA256(), 384: hashes.SHA384(), 512: hashes.SHA512()}


@functools.cache
def private_key(kind: str, _holder: int) -> rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey:
    if kind.startswith("RSA"):
        return rsa.generate_private_key(65537, int(kind[4:]))
    if kind == "Ed25519":
        return ed25519.Ed25519PrivateKey.generate()
    return ec.generate_private_key({"P-256": ec.SECP256R1(), "P-384": ec.SECP384R1(), "P-521": ec.SECP521R1()}[kind])


@dataclass(frozen=True)
class Signer:
    key: str = "P-256"
    bits: int = 256
    salt: int | None = None
    null: bytes = NULL

    def algorithm(self) -> bytes:
        if self.key == "Ed25519":
            return seq(oid("1.3.101.112"))
        if self.key.startswith("P-"):
            return seq(oid(f"1.2.840.10045.4.3.{self.bits // 128}"))
        if self.salt is None:
            return seq(oid(f"1.2.840.113549.1.1.{5 if self.bits == 1 else 9 + self.bits // 128}"), self.null)
        digest = seq(oid(f"2.16.840.1.101.3.4.2.{self.bits // 128 - 1}"), self.null)
        mask = seq(oid("1.2.840.113549.1.1.8"), digest)
        return seq(oid("1.2.840.113549.1.1.10"), seq(tlv(0xA0, digest), tlv(0xA1, mask), tlv(0xA2, integer(self.salt))))

    def sign(self, holder: int, message: bytes) -> bytes:
        key, digest = private_key(self.key, holder), HASHES[self.bits]
        if isinstance(key, rsa.RSAPrivateKey):
            scheme = padding.PKCS1v15() if self.salt is None else padding.PSS(padding.MGF1(digest), self.salt)
            return key.sign(message, scheme, digest)
        return key.sign(message, ec.ECDSA(digest)) if isinstance(key, ec.EllipticCurvePrivateKey) else key.sign(message)


@dataclass(frozen=True)
class Profile:
    """How a certificate differs from a plain one."""

    version: int = 3
    serial: bytes | None = None
    start: bytes = date(-2)
    end: bytes = date(900)
    subject: bytes | None = None
    issuer: bytes | None = None
    unique_id: bytes = b""
    # Encoded extensions by OID. An empty one is omitted.
    extensions: dict[bytes, bytes] = field(default_factory=dict)
    signer: Signer = Signer()
    signed_with: Signer | None = None


def extension(kind: str, value: bytes, critical: bytes = b"", times: int = 1) -> Profile:
    return Profile(extensions={oid(kind): seq(oid(kind), critical, tlv(4, value)) * times})


def without(*kinds: str) -> Profile:
    return Profile(extensions={oid(kind): b"" for kind in kinds})


def subtree(text: str) -> bytes:
    kind, value = text.split(":", 1)
    if kind == "IP":
        network = ipaddress.ip_network(value)
        return seq(tlv(0x87, network.network_address.packed, network.netmask.packed))
    return seq(tlv({"email": 0x81, "DNS": 0x82, "URI": 0x86}[kind], value.encode()))


def constraints(text: str) -> Profile:
    """A subtree that starts with `!` is excluded."""
    permitted = [subtree(word) for word in text.split() if word[0] != "!"]
    excluded = [subtree(word[1:]) for word in text.split() if word[0] == "!"]
    return extension(NAMES, seq(*(tlv(tag, *it) for tag, it in [(0xA0, permitted), (0xA1, excluded)] if it)), TRUE)


def plain_name(level: int, tag: int = 12) -> bytes:
    return name(attribute(f"Outside CA {level}".encode(), tag))


def key_id(level: int, tag: int) -> bytes:
    return tlv(tag, bytes([level]) * 20)


def build(request: bytes, profiles: list[Profile]) -> list[bytes]:
    """The chain for a CertificationRequestInfo, from the issuer to the root."""
    _, requested_name, key, attributes = fields(request)
    requested = {fields(it)[0]: it for it in fields(fields(fields(fields(attributes)[0])[1])[0])}
    subjects = [it.subject or (plain_name(level) if level else requested_name) for level, it in enumerate(profiles)]
    chain = []
    for level, own in enumerate(profiles):
        above = min(level + 1, len(profiles) - 1)
        signer = own.signed_with or profiles[above].signer
        extensions = extension(AKI, seq(key_id(above, 0x80))).extensions
        if level:
            public = private_key(own.signer.key, level).public_key()
            key = public.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
            extensions |= extension(BASIC, seq(TRUE), TRUE).extensions | extension(SKI, key_id(level, 4)).extensions
            extensions |= extension(USAGE, b"\3\2\1\6", TRUE).extensions
        else:
            extensions |= requested
        tbs = seq(
            tlv(0xA0, integer(2)) if own.version == 3 else b"",
            own.serial or integer(100 + level),
            signer.algorithm(),
            own.issuer or subjects[above],
            seq(own.start, own.end),
            subjects[level],
            key,
            own.unique_id,
            tlv(0xA3, seq(*(extensions | own.extensions).values())) if own.version == 3 else b"",
        )
        chain.append(seq(tbs, signer.algorithm(), tlv(3, b"\0", signer.sign(above, tbs))))
    return chain


def under_real_root(request: bytes, root: bytes) -> list[bytes]:
    """A chain under an existing root in which only the key is replaced. Clients do not verify a root's signature."""
    tbs, algorithm, signature = fields(root)
    parts = fields(tbs)
    key = 6 if parts[0][0] == 0xA0 else 5
    start, end = fields(parts[key - 2])
    issuer, model = build(request, [replace(without(AKI), issuer=parts[key - 1], start=start, end=end), Profile()])
    parts[key] = fields(fields(model)[0])[6]
    return [issuer, seq(seq(*parts), algorithm, signature)]


def peculiarities(level: int) -> Iterator[tuple[str, Profile]]:
    """For the issuer (0), the intermediate (1) or the root (2)."""
    above, url = min(level + 1, 2), tlv(0x86, b"file:///ca")
    yield "GeneralizedTime", Profile(start=date(-2, 24), end=date(900, 24))
    yield "start in 1960", Profile(start=tlv(23, b"600101000000Z"))
    yield "no expiry", Profile(end=tlv(24, b"99991231235959Z"))
    for label, serial in [("zero", 0), ("negative", -77), ("21-byte", 1 << 159), ("32-byte", 1 << 250)]:
        yield f"{label} serial", Profile(serial=integer(serial))
    yield "padded serial", Profile(serial=tlv(2, b"\0\1"))
    yield "version 1", Profile(version=1)
    yield "unique identifier", Profile(unique_id=tlv(0x82, b"\0\1"))
    yield "explicit FALSE", extension("1.2.3.4", NULL, FALSE)
    yield "long OID", extension(LONG_OID, NULL)
    yield "UUID OID", extension(f"2.25.{1 << 127}", NULL)
    yield "repeated extension", extension("1.2.3.4", NULL, times=2)
    yield "basicConstraints not critical", extension(BASIC, seq(TRUE))
    yield "keyUsage not critical", extension(USAGE, b"\3\2\1\6")
    yield "padded keyUsage", extension(USAGE, b"\3\3\0\6\0", TRUE)
    yield "Netscape mail CA", extension(NETSCAPE, b"\3\2\1\2")
    purposes = [oid(f"1.3.6.1.5.5.7.3.{n}") for n in (1, 2)]
    yield "long purpose", extension(PURPOSES, seq(*purposes, oid(LONG_OID)))
    for length in (0, 2**31 - 1):
        yield f"path length {length}", extension(BASIC, seq(TRUE, integer(length)), TRUE)
    for skipped in (0, level + 1, level + 2):
        yield f"explicit policy after {skipped}", extension(POLICY, seq(integer(skipped, 0x80)))
    for label, kind in [("basicConstraints", BASIC), ("keyUsage", USAGE), ("SKI", SKI), ("AKI", AKI)]:
        yield f"no {label}", without(kind)
    named, other = (tlv(0xA1, tlv(0xA4, plain_name(it))) for it in (2, 9))
    yield "full AKI", extension(AKI, seq(key_id(above, 0x80), named, integer(100 + above, 0x82)))
    yield "AKI without a key", extension(AKI, seq(named, integer(100 + above, 0x82)))
    yield "AKI with another serial", extension(AKI, seq(key_id(above, 0x80), named, integer(7, 0x82)))
    yield "AKI with another name", extension(AKI, seq(key_id(above, 0x80), other, integer(100 + above, 0x82)))
    yield "AKI with another key", extension(AKI, seq(key_id(9, 0x80)))
    yield "issuer as PrintableString", Profile(issuer=plain_name(above, 19))
    for label, kind, value in [
        ("certificatePolicies", POLICIES, seq(seq(oid("2.5.29.32.0")))),
        ("policyConstraints", POLICY, seq(integer(0, 0x81))),
        ("policyMappings", "2.5.29.33", seq(seq(oid("1.2.3"), oid("1.2.4")))),
        ("inhibitAnyPolicy", "2.5.29.54", integer(0)),
        ("cRLDistributionPoints", "2.5.29.31", seq(seq(tlv(0xA0, tlv(0xA0, url))))),
        ("subjectAltName", SAN, seq(tlv(0x82, b"ca.example"))),
        ("extKeyUsage", PURPOSES, seq(*purposes)),
        ("AKI", AKI, seq(key_id(above, 0x80))),
        ("private extension", "1.2.3.4", NULL),
    ]:
        yield f"critical {label}", extension(kind, value, TRUE)
    if level == 0:
        return
    for tag, encoding in [(20, "latin-1"), (30, "utf-16-be"), (28, "utf-32-be")]:
        yield f"{encoding} name", Profile(subject=name(attribute("Zürich CA".encode(encoding), tag)))
    yield "invalid PrintableString", Profile(subject=name(attribute(b"Our_CA @", 19)))
    yield "unsorted name", Profile(subject=name(attribute(b"A long name"), attribute(b"B", kind="2.5.4.10")))
    yield "empty name", Profile(subject=seq())
    for key, bits in [("P-256", 384), ("P-256", 512), ("P-384", 384), ("P-384", 512), ("P-521", 512), ("Ed25519", 512)]:
        yield f"{key} with SHA-{bits}", Profile(signer=Signer(key, bits))


@dataclass(frozen=True)
class Case:
    name: str
    profiles: list[Profile]
    request: str = "names"
    leaves: tuple[str, ...] = ("name",)


def at(level: int, profile: Profile) -> list[Profile]:
    return [profile if it == level else Profile() for it in range(3)]


def cases() -> Iterator[Case]:
    plain, rsa_signer = Profile(), Signer("RSA-2048")
    for level, position in enumerate(["issuer", "intermediate", "root"]):
        for label, profile in peculiarities(level):
            yield Case(f"{position}: {label}", at(level, profile))
    for label, signer in [
        ("RSA with SHA-512", replace(rsa_signer, bits=512)),
        ("RSA with SHA-1", replace(rsa_signer, bits=1)),
        ("RSA without NULL", replace(rsa_signer, null=b"")),
        ("RSA-1024", Signer("RSA-1024")),
        ("PSS", replace(rsa_signer, salt=32)),
        ("PSS with SHA-384", replace(rsa_signer, bits=384, salt=48)),
        ("PSS without NULL", replace(rsa_signer, salt=32, null=b"")),
        ("PSS with a long salt", replace(rsa_signer, salt=222)),
    ]:
        yield Case(f"root: {label}", at(2, Profile(signer=signer)))
    sha1 = replace(rsa_signer, bits=1)
    yield Case("root: self-signed with SHA-1", at(2, Profile(signer=rsa_signer, signed_with=sha1)))
    rollover = Profile(subject=plain_name(2))
    yield Case("key rollover", at(1, rollover))
    yield Case("key rollover with path length 1", [plain, rollover, extension(BASIC, seq(TRUE, integer(1)), TRUE)])
    yield Case("seven certificates", [plain] * 7)
    leaves = ("name", "second", "ipv4", "ipv6")
    for request in ("names", "ipv4", "ipv6", "both"):
        yield Case(f"plain: {request}", [plain] * 2, request, leaves)
    zones = "DNS:names.example DNS:other.example"
    for level, request, text in [
        (0, "both", f"{zones} IP:192.0.2.0/24 !IP:::/0"),
        (0, "both", f"{zones} IP:fd42::/32 !IP:0.0.0.0/0"),
        (0, "both", f"{zones} IP:192.0.2.0/24"),
        (1, "both", zones),
        (1, "ipv4", zones),
        (1, "ipv6", zones),
        (1, "names", "DNS:example"),
        (1, "names", "DNS:.example"),
        (1, "names", f"{zones} DNS:corp.test"),
        (1, "names", "DNS:example DNS:corp.test"),
        (1, "names", f"{zones} email:corp.example"),
        (1, "names", f"{zones} URI:.corp.example"),
        (1, "names", f"{zones} !IP:0.0.0.0/0 !IP:::/0"),
        (1, "names", "!DNS:secret.names.example"),
        (1, "ipv4", "!DNS:secret.names.example"),
        (1, "ipv6", "!DNS:secret.names.example"),
        (2, "ipv6", "DNS:.example IP:192.0.0.0/16 IP:fd42::/16"),
        (1, "both", "!DNS:secret.names.example"),
        (1, "both", f"{zones} IP:192.0.0.0/16 IP:fd42::/16"),
        (1, "ipv4", f"{zones} IP:192.0.0.0/16 IP:fd42::/16"),
        (1, "ipv4", f"{zones} IP:192.0.0.0/16"),
        (2, "both", "DNS:.example IP:192.0.0.0/16 IP:fd42::/16"),
        (2, "ipv4", "DNS:.example IP:192.0.0.0/16 IP:fd42::/16"),
        (2, "names", "DNS:example email:corp.example"),
    ]:
        usable = leaves[:2] if request == "names" else leaves
        yield Case(f"{request} with level {level} limited to {text}", at(level, constraints(text)), request, usable)
