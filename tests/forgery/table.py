"""The rows and columns of the table. Each cell has its own name, SUBJECT.FORGERY.ZONE, so cells can run at once."""

import copy
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import dns.flags
import dns.name
import dns.rcode
import dns.rrset
from dns.message import Message
from dns.name import Name
from dns.rdatatype import AAAA, CNAME, DNAME, DNSKEY, DS, NSEC, NSEC3, RRSIG, SOA, A, RdataType

GENUINE, WILDCARD, FORGED = "192.0.2.1", "192.0.2.2", "192.0.2.66"
# The servers of the delegated zones, of forged delegations, and of nothing. All are on the lab's network.
CHILD_SERVER, ROGUE_SERVER, DEAD_SERVER = "10.78.0.2", "10.78.0.3", "10.78.0.4"

# By zone: its algorithm, and its denial of existence.
ZONES = {
    "names.example": ("ed25519", "nsec"),
    "hashed.example": ("ed25519", "nsec3"),
    "ecdsa.example": ("ecdsap256sha256", "nsec"),
    "ecdsa-hashed.example": ("ecdsap256sha256", "nsec3"),
}


@dataclass(frozen=True)
class Subject:
    labels: str
    address: str | None = GENUINE
    status: str = "NOERROR"
    is_signed: bool = True
    needs_recursion: bool = False


SUBJECTS = (
    Subject("host"),
    Subject("alias"),
    Subject("host.dname"),
    Subject("outside", needs_recursion=True),
    Subject("any.wild", WILDCARD),
    Subject("exact.wild"),
    Subject("absent", None, "NXDOMAIN"),
    Subject("wild", None),
    Subject("host.signed", needs_recursion=True),
    Subject("host.unsigned", is_signed=False, needs_recursion=True),
)


def records(label: str) -> str:
    """The zone file lines for one column, without the DS record."""
    return f"""
host.{label} A {GENUINE}
alias.{label} CNAME host.{label}
dname.{label} DNAME {label}
outside.{label} CNAME www.events.
*.wild.{label} A {WILDCARD}
exact.wild.{label} A {GENUINE}
signed.{label} NS ns.signed.{label}
ns.signed.{label} A {CHILD_SERVER}
unsigned.{label} NS ns.events.
"""


@dataclass
class Exchange:
    """A genuine response, which a forgery edits."""

    response: Message
    zone: Name
    ask: Callable[[Name, RdataType], Message]
    # What the cluster answered before its signatures expired.
    expired: Message | None

    @property
    def name(self) -> Name:
        return self.response.question[0].name

    @property
    def decoy(self) -> Name:
        """A name for which the cluster has signed the forged address."""
        return dns.name.from_text("host.decoy", self.zone)

    def edit(self, kind: RdataType, **fields: Any) -> None:
        for section in self.response.sections[1:]:
            for index, rrset in enumerate(section):
                if rrset.rdtype == kind:
                    edited = [rdata.replace(**fields) for rdata in rrset]
                    section[index] = dns.rrset.from_rdata_list(rrset.name, rrset.ttl, edited)

    def remove(self, *kinds: RdataType) -> None:
        for section in self.response.sections[1:]:
            section[:] = [rrset for rrset in section if rrset.rdtype not in kinds and rrset.covers not in kinds]

    def replace_with(self, other: Message) -> None:
        """Takes another response, and gives its answer the name in the question."""
        self.response.set_rcode(other.rcode())
        self.response.flags = self.response.flags & ~dns.flags.AA | other.flags & dns.flags.AA
        self.response.sections[1:] = [[copy.copy(rrset) for rrset in section] for section in other.sections[1:]]
        for rrset in self.response.answer:
            if rrset.name == other.question[0].name:
                rrset.name = self.name

    def invent(self, answer: str = "", authority: str = "", additional: str = "", code: str = "NOERROR") -> None:
        """Replaces only responses about addresses, so that a validator's own queries get genuine proofs."""
        if self.response.question[0].rdtype not in (A, AAAA):
            return
        self.response.set_rcode(dns.rcode.from_text(code))
        self.response.flags = self.response.flags & ~dns.flags.AA | (0 if additional else dns.flags.AA)
        for section, text in zip(self.response.sections[1:], (answer, authority, additional), strict=True):
            lines = (line.split(None, 2) for line in text.splitlines())
            section[:] = [dns.rrset.from_text(name, 300, "IN", kind, data) for name, kind, data in lines]


def alter(it: Exchange) -> None:
    it.edit(A, address=FORGED if it.response.answer else ROGUE_SERVER)
    it.edit(CNAME, target=it.decoy)
    it.edit(DNAME, target=it.decoy.parent())
    it.edit(DS, algorithm=200)
    it.edit(DNSKEY, algorithm=200)
    it.edit(NSEC, next=it.zone)
    it.edit(NSEC3, flags=1)


def strip(it: Exchange) -> None:
    alter(it)
    it.remove(RRSIG, NSEC, NSEC3, DS)


def strip_proofs(it: Exchange) -> None:
    if not it.response.answer:
        it.edit(A, address=ROGUE_SERVER)
    it.remove(NSEC, NSEC3, DS)


def unknown_algorithm(it: Exchange) -> None:
    alter(it)
    it.edit(RRSIG, algorithm=200)


def other_signer(it: Exchange) -> None:
    alter(it)
    it.edit(RRSIG, signer=it.name)


def expire(it: Exchange) -> None:
    if it.expired:
        it.replace_with(it.expired)
    else:
        it.remove(RRSIG)


def swap_answer(it: Exchange) -> None:
    it.replace_with(it.ask(it.decoy, it.response.question[0].rdtype))


def swap_wildcard(it: Exchange) -> None:
    """The wildcard's signature is valid for `exact.wild` too. Only the proof shows the difference."""
    if it.response.question[0].rdtype == A:
        column = it.name.split(len(it.zone) + 1)[1]
        it.replace_with(it.ask(dns.name.from_text("other.wild", column), A))


def swap_nxdomain(it: Exchange) -> None:
    it.replace_with(it.ask(dns.name.from_text("absent", it.decoy), A))


def swap_nodata(it: Exchange) -> None:
    it.replace_with(it.ask(it.name, RdataType.MX))


def unsigned_denial(code: str) -> Callable[[Exchange], None]:
    return lambda it: it.invent(authority=f"{it.zone} SOA {it.ask(it.zone, SOA).answer[0][0]}", code=code)


def referral(server: str) -> Callable[[Exchange], None]:
    return lambda it: it.invent(authority=f"{it.name} NS ns.{it.name}", additional=f"ns.{it.name} A {server}")


def with_signatures(forgery: Callable[[Exchange], None]) -> Callable[[Exchange], None]:
    """Adds an unrelated proof, because Unbound avoids a server whose response has no signature at all."""

    def forge(it: Exchange) -> None:
        forgery(it)
        if it.response.question[0].rdtype in (A, AAAA):
            proof = it.ask(it.decoy, RdataType.MX).authority
            it.response.authority += [rrset for rrset in proof if SOA not in (rrset.rdtype, rrset.covers)]

    return forge


def unsigned_dname(it: Exchange) -> None:
    if it.name.parent() != it.zone:
        it.invent(f"{it.name.parent()} DNAME exchange.\n{it.name} CNAME {it.name[0].decode()}.exchange.")


FORGERIES: dict[str, Callable[[Exchange], None]] = {
    "genuine": lambda _: None,
    "alter": alter,
    "strip": strip,
    "strip-proofs": strip_proofs,
    "unknown-algorithm": unknown_algorithm,
    "other-signer": other_signer,
    "expire": expire,
    "swap-answer": swap_answer,
    "swap-wildcard": swap_wildcard,
    "swap-nxdomain": swap_nxdomain,
    "swap-nodata": swap_nodata,
    "unsigned-address": lambda it: it.invent(f"{it.name} A {FORGED}"),
    "unsigned-alias": lambda it: it.invent(f"{it.name} CNAME www.exchange."),
    "unsigned-dname": unsigned_dname,
    "unsigned-nxdomain": unsigned_denial("NXDOMAIN"),
    "unsigned-nodata": unsigned_denial("NOERROR"),
    "rogue-referral": referral(ROGUE_SERVER),
    "signed-rogue-referral": with_signatures(referral(ROGUE_SERVER)),
    "dead-referral": with_signatures(referral(DEAD_SERVER)),
    "looping-alias": with_signatures(lambda it: it.invent(f"{it.name} CNAME {it.name}")),
}
# A resolver follows these before it validates anything, and then has nothing to reject.
DEAD_ENDS = ("dead-referral", "looping-alias")
# Forgeries that are also applied to the DNSKEY RRset. Each of them affects a whole zone, and so runs alone.
OF_KEYS = ("alter", "strip", "expire")
