"""A closed-loop client for TSIG-signed RFC 2136 updates over UDP.

`dnsperf -u` is not used: with one update outstanding it idles between updates, which understates the server's rate.
"""

import hmac
import math
import socket
import struct
import time
from dataclasses import dataclass

from nameservers import Load
from processes import HOST, Failure

A, SOA, TSIG = 1, 6, 250
IN, ANY = 1, 255
UPDATE_FLAGS = 5 << 11
TIMEOUT_SECONDS = 10


@dataclass
class Target:
    """Where updates go, and the TSIG key that signs them."""

    port: int
    zone: str
    key_name: str
    secret: bytes


def wire(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in name.rstrip(".").split(".")) + b"\0"


def record(name, rtype, rclass, ttl=0, rdata=b""):
    return wire(name) + struct.pack("!HHIH", rtype, rclass, ttl, len(rdata)) + rdata


def encode(target, message_id, name, address):
    """An update that replaces the A RRset of `name`, signed with HMAC-SHA256 (RFC 8945)."""

    def header(additional):
        return struct.pack("!6H", message_id, UPDATE_FLAGS, 1, 0, 2, additional)

    body = wire(target.zone) + struct.pack("!HH", SOA, IN)
    body += record(name, A, ANY) + record(name, A, IN, 300, socket.inet_aton(address))
    algorithm_and_timers = wire("hmac-sha256") + int(time.time()).to_bytes(6, "big") + struct.pack("!H", 300)
    variables = wire(target.key_name) + struct.pack("!HI", ANY, 0) + algorithm_and_timers + bytes(4)
    mac = hmac.digest(target.secret, header(0) + body + variables, "sha256")
    rdata = algorithm_and_timers + struct.pack("!H", len(mac)) + mac + struct.pack("!3H", message_id, 0, 0)
    return header(1) + body + record(target.key_name, TSIG, ANY, rdata=rdata)


def send_updates(server, target, changes, concurrency, seconds=math.inf, count=math.inf):
    """Keeps `concurrency` updates outstanding for `seconds`, or until `count` are sent. Fails unless all succeed.

    `changes` yields pairs of name and address.
    """
    sent = answered = 0
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.connect((HOST, target.port))
        udp.settimeout(TIMEOUT_SECONDS)
        cpu_before, started = server.cpu_seconds(), time.monotonic()
        while (running := time.monotonic() < started + seconds and sent < count) or answered < sent:
            try:
                while running and sent < count and sent - answered < concurrency:
                    udp.send(encode(target, sent % 65536, *next(changes)))
                    sent += 1
                rcode = udp.recv(512)[3] & 15
            except OSError as error:
                raise Failure(f"{server.name} left {sent - answered} updates unanswered: {error}") from None
            if rcode != 0:
                raise Failure(f"{server.name} rejected an update with RCODE {rcode}")
            answered += 1
        return Load(answered, 0, time.monotonic() - started, server.cpu_seconds() - cpu_before)
