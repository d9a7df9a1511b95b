"""Answers on each replica's DNS address, with the genuine response or the forgery that the name selects."""

import contextlib
import functools
import socket
import threading
from collections.abc import Callable, Collection
from concurrent.futures import ThreadPoolExecutor

import dns.flags
import dns.message
import dns.name
import dns.query
import dns.rrset
from dns.message import Message
from dns.name import Name
from dns.rdatatype import DNSKEY, A, RdataType

from forgery.table import FORGED, FORGERIES, ROGUE_SERVER, Exchange
from lab.cluster import Cluster
from lab.network import CLIENT, Machine

# Where the replicas themselves listen.
HIDDEN_PORT = 5353


class Proxy:
    def __init__(self, cluster: Cluster) -> None:
        self._replica = cluster.members[0].address
        self.forgers: Collection[int] = ()
        self.silent: Collection[int] = ()
        # Seconds by which the correct replicas answer later than a forger.
        self.delay = 0.0
        self.key_forgery = "genuine"
        self.expired: dict[tuple[Name, RdataType], Message] = {}
        # The forgeries that have changed a response, and the exceptions of the serving threads.
        self.delivered: set[str] = set()
        self.errors: list[BaseException | None] = []
        threading.excepthook = lambda failure: self.errors.append(failure.exc_value)
        self._genuine, self._forged = functools.cache(self._fetch), functools.cache(self._forge)
        self._lock = threading.Lock()
        for seat, member in enumerate(cluster.members):
            serve(
                member.machine,
                member.address,
                functools.partial(self._respond, seat),
                functools.partial(self._delay, seat),
            )
        serve(CLIENT, ROGUE_SERVER, rogue_response, lambda: 0)

    def ask(self, name: Name, kind: RdataType) -> Message:
        return dns.message.from_wire(self._fetch(name.to_text(), kind))

    def _fetch(self, name: str, kind: RdataType) -> bytes:
        query = dns.message.make_query(name, kind, want_dnssec=True, flags=0)
        return dns.query.tcp(query, self._replica, 60, HIDDEN_PORT).to_wire(want_shuffle=False)

    def _forge(self, text: str, kind: RdataType, forgery: str) -> bytes:
        name, response = dns.name.from_text(text), dns.message.from_wire(self._genuine(text, kind))
        FORGERIES[forgery](Exchange(response, name.split(3)[1], self.ask, self.expired.get((name, kind))))
        return response.to_wire(want_shuffle=False)

    def _delay(self, seat: int) -> float:
        return 0 if seat in self.forgers else self.delay

    def _respond(self, seat: int, query: bytes) -> bytes | None:
        if seat in self.silent:
            return None
        name, length = dns.name.from_wire(query, 12)
        kind = RdataType(int.from_bytes(query[12 + length : 14 + length]))
        forgery = name[-4].decode().lower() if len(name) > 3 else self.key_forgery if kind == DNSKEY else "genuine"
        with self._lock:
            response = genuine = self._genuine(name.to_text(), kind)
            if seat in self.forgers and forgery in FORGERIES:
                response = self._forged(name.to_text(), kind, forgery)
        if response != genuine:
            self.delivered.add(forgery)
        # The ID, RD and CD come from the query.
        return query[:2] + bytes([response[2] | query[2] & 0x01, response[3] | query[3] & 0x10]) + response[4:]


def rogue_response(query: bytes) -> bytes:
    response = dns.message.make_response(dns.message.from_wire(query))
    response.flags |= dns.flags.AA
    question = response.question[0]
    if question.rdtype == A:
        address = ROGUE_SERVER if question.name[0] == b"ns" else FORGED
        response.answer.append(dns.rrset.from_text(question.name, 300, "IN", "A", address))
    return response.to_wire()


def serve(machine: Machine, address: str, respond: Callable[[bytes], bytes | None], delay: Callable[[], float]) -> None:
    def listen() -> tuple[socket.socket, socket.socket]:
        machine.enter()
        udp = socket.socket(type=socket.SOCK_DGRAM)
        udp.bind((address, 53))
        return udp, socket.create_server((address, 53))

    # A socket stays in the network namespace of the thread that created it.
    with ThreadPoolExecutor(1) as thread:
        udp, tcp = thread.submit(listen).result()

    def answer_datagrams() -> None:
        while True:
            query, client = udp.recvfrom(4096)
            response = respond(query)
            if response and delay():
                threading.Timer(delay(), udp.sendto, (response, client)).start()
            elif response:
                udp.sendto(response, client)

    def answer_stream(stream: socket.socket) -> None:
        with stream, stream.makefile("rb") as reader, contextlib.suppress(ConnectionError):
            while query := reader.read(int.from_bytes(reader.read(2))):
                if response := respond(query):
                    stream.sendall(len(response).to_bytes(2) + response)

    def accept() -> None:
        while True:
            threading.Thread(target=answer_stream, args=tcp.accept()[:1], daemon=True).start()

    for work in (answer_datagrams, accept):
        threading.Thread(target=work, daemon=True).start()
