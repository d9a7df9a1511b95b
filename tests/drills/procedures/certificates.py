"""The runbook: the CA, and the replicas' own certificates."""

import re
from collections.abc import Sequence

from drills.checks import contains, eventually
from drills.drill import drill
from drills.host import DIRECTORY, REPLICA, ZONE, Host
from drills.manual import Steps, entry
from drills.procedures.clocks import confirm_date
from drills.site import Site
from drills.terminal import Output
from lab.clock import DAY

SIGN_AS_ROOT = Steps("operators/ca-renewal.md", "Sign as the root")
ROLL_ISSUER = Steps("operators/ca-renewal.md", "Roll the issuer")
ACTIVATE_ISSUER = Steps("operators/ca-renewal.md", "When the new issuer takes over")
REVOKE_ISSUER = Steps("operators/ca-renewal.md", "Revoke an issuer")
PASS_ROOT = Steps("operators/ca-renewal.md", "Pass a root to new members")
EXAMPLE_REQUEST = "8c0d-f0ac-2375-21c9-5ce3-77b1-09de-4a62-c813-5f2e"


def fingerprints(output: Output) -> list[str]:
    return re.findall(r"\b(?:[0-9a-f]{4}-){9}[0-9a-f]{4}\b", output.text)


def sign_as_root(site: Site, seats: Sequence[int] = (0, 1, 3), share: str = "root-share.key") -> None:
    holders = [site.members[seat] for seat in seats]
    previous = holders[0]
    previous.follow(SIGN_AS_ROOT.only("root request"), {"0,1,3": ",".join(map(str, seats))})
    for holder in holders * 3:
        previous.send("signing", holder)
        request = fingerprints(holder.follow(SIGN_AS_ROOT.only("root show")))[0]
        holder.follow(SIGN_AS_ROOT.only("root sign"), {EXAMPLE_REQUEST: request, "root-share.key": share})
        previous = holder
    previous.follow(SIGN_AS_ROOT.only("root submit"))


def roll_issuer(site: Site) -> None:
    site.approve(site.members[0].follow(ROLL_ISSUER), site.members[1:3])
    site.await_alerts("IssuerPending")
    eventually(lambda: contains(site.client("status").text, "waiting for the operators"))
    sign_as_root(site)


def pass_root(site: Site) -> None:
    """Seats 0 and 1 deal new root shares to all members. Seat 2, which had none, then signs with its share."""
    members, dealers = site.members, site.members[:2]
    previous = members[0]
    previous.follow(PASS_ROOT.only("root request"), {"0,2": "0,1"})

    def take_turn(member: Host, command: str, options: str = "") -> Output:
        nonlocal previous
        previous.send("handover", member)
        previous = member
        values = {EXAMPLE_REQUEST: fingerprints(member.follow(PASS_ROOT.only("root show")))[0]}
        values |= {"--as 2": f"--as {members.index(member)}"} if command == "receive" else {}
        return member.follow(PASS_ROOT.only(f"root {command}"), values, options=options)

    for member in members:
        take_turn(member, "receive")
    (keys,) = {fingerprints(take_turn(dealer, "reshare"))[0] for dealer in dealers}
    for dealer in dealers:
        take_turn(dealer, "reshare", f"--fingerprint {keys}")
    for member in members * 2:
        take_turn(member, "receive", f"--fingerprint {keys}")
    holder = members[0].run("torrens root holder --share /media/usb/root-share-2027.key", as_root=False)
    sharing = {EXAMPLE_REQUEST: fingerprints(holder)[0]}
    site.approve(members[0].follow(PASS_ROOT.only("root-reshared"), sharing), members[1:3])
    sign_as_root(site, (0, 2, 3), "root-share-2027.key")


def verify_certificates(site: Site) -> None:
    """The CA issues a certificate, and every replica serves HTTPS with one that the root certifies."""
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key"
    site.owner.run(f"openssl req -new {key} -subj / -out tls.csr", as_root=False)
    site.client(f"cert issue alice.{ZONE} --key alice.key --csr tls.csr --out chain.pem")
    site.members[0].send(f"{DIRECTORY}/trust/ca.pem", site.owner, "ca.pem")
    site.owner.run("openssl verify -CAfile ca.pem -untrusted chain.pem chain.pem")
    for member in site.members:
        site.owner.run(f"curl -fsS --cacert ca.pem https://{member.host_name}:5304/readyz")


EXPIRING = ("CaExpiresSoon", "CaExpiryImminent", "RootCrlExpiresSoon")


@drill(*map(entry, EXPIRING), entry("IssuerPending"))
def issuer_expires(site: Site) -> None:
    site.set_time(3620 * DAY)
    site.boot(site.members)
    confirm_date(site)
    site.await_alerts(*EXPIRING)
    site.await_fault("root CRL expired", "torrens root request")
    site.await_problem("issuing CA certificate expires")
    roll_issuer(site)
    site.approve(site.members[0].follow(ACTIVATE_ISSUER), site.members[1:3])
    site.verify()
    verify_certificates(site)


@drill(entry("NoIssuer"), entry("RootCrlOutdated"), entry("IssuerPending"))
def issuer_revoked(site: Site) -> None:
    site.boot()
    site.approve(site.members[0].follow(REVOKE_ISSUER), site.members[1:3])
    site.await_alerts("NoIssuer", "RootCrlOutdated")
    site.await_fault("issuing CA was revoked", "torrens proposal new roll-issuer")
    site.write()
    roll_issuer(site)
    site.verify()
    verify_certificates(site)


@drill(entry("TlsCertificateMissing"), entry("TlsRenewalFailing"), entry("TlsRenewalFailing").inline("cert list"))
def replica_not_authorized(site: Site) -> None:
    member = site.members[1]
    name = f"alice.{ZONE}"
    member.configure("[dns]", f'tls_names = ["{name}"]')
    site.boot()
    member.run(f"systemctl stop {REPLICA} && rm -r {DIRECTORY}/tls && systemctl start {REPLICA}")
    site.await_alerts("TlsCertificateMissing", "TlsRenewalFailing")
    site.await_fault("TLS certificate cannot be obtained", "torrens network allow-https")
    contains(member.follow(entry("TlsCertificateMissing")).text, "allow-https")
    member.follow(entry("TlsRenewalFailing").inline("cert list"), {"NAME": name})
    remedy = re.findall(r"`torrens (network allow-https[^`]*)`", member.run("torrens status").text)[0]
    site.client(re.sub(r"--key \S+", "--key alice.key", remedy))
    site.await_metric(member, "torrens_tls_certificate_loaded", 1)
    member.run(f"sed -i /^tls_names/d {DIRECTORY}/replica.toml && systemctl restart {REPLICA}")
    site.verify()
    verify_certificates(site)
