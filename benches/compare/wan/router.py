"""Forwards IP packets between machines with delay, loss and limited bandwidth. It uses TUN devices instead of netem.

A packet passes the sender's uplink, the path and the receiver's downlink. Traffic to and from the measuring process
stays on the lab's bridge, so it is neither delayed nor counted.
"""

import contextlib
import fcntl
import heapq
import itertools
import math
import os
import random
import select
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from lab import sandbox
from lab.network import CLIENT, Machine

# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
DEVICE = "wan0"
MTU = 1500
SYN, ACK = 0x02, 0x10
QUEUE_SECONDS = 0.1


@dataclass
class Link:
    """One direction of a machine's access link, with a drop-tail queue."""

    mbit: float = math.inf
    busy_until: float = 0
    carried_bytes: int = 0

    def transmit(self, now: float, size: int) -> float | None:
        """Returns the time at which the packet has left, or None if the queue is full."""
        if self.busy_until - now > QUEUE_SECONDS:
            return None
        self.busy_until = max(now, self.busy_until) + 8 * size / (1e6 * self.mbit)
        self.carried_bytes += size
        return self.busy_until


@dataclass
class Port:
    machine: Machine
    device: int
    uplink: Link = field(default_factory=Link)
    downlink: Link = field(default_factory=Link)
    # The ports and sequence number of each SYN sent, so that a retransmission counts once.
    connections: set[bytes] = field(default_factory=set)

    def limit(self, mbit: float) -> None:
        self.uplink.mbit = self.downlink.mbit = mbit

    def carried_bytes(self) -> int:
        return self.uplink.carried_bytes + self.downlink.carried_bytes


Stage = Callable[[float, Port, bytes], None]


def attach(machine: Machine, peers: Iterable[Machine], congestion_control: str) -> Port:
    """Routes the machine's packets for `peers` into a new TUN device."""

    def create_device() -> int:
        machine.enter()
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
        return device

    sandbox.require()
    assert machine != CLIENT
    # Only this temporary thread changes its network namespace.
    with ThreadPoolExecutor(1) as thread:
        device = thread.submit(create_device).result()
    script = f"link set {DEVICE} mtu {MTU} txqueuelen 10000 up\naddress add {machine.address}/32 dev {DEVICE}\n"
    script += "".join(f"route add {peer.address} dev {DEVICE} congctl {congestion_control}\n" for peer in peers)
    subprocess.run([*machine.prefix, "ip", "-batch", "-"], input=script, text=True, check=True)
    # Scenarios change the paths, so a connection must not inherit an earlier one's round-trip time or window.
    subprocess.run([*machine.prefix, "sysctl", "-q", "net.ipv4.tcp_no_metrics_save=1"], check=True)
    return Port(machine, device)


class Router:
    """Starts with perfect paths, and runs until the process exits. Its settings may change at any time."""

    def __init__(self, machines: list[Machine], congestion_control: str) -> None:
        self.ports = {it: attach(it, set(machines) - {it}, congestion_control) for it in machines}
        self.delay_ms: Callable[[Machine, Machine], float] = lambda _source, _target: 0
        self.loss = 0.0
        self._by_address = {socket.inet_aton(machine.address): port for machine, port in self.ports.items()}
        self._random = random.Random(0)
        self._events: list[tuple[float, int, Stage, Port, bytes]] = []
        self._sequence = itertools.count()
        self._delivered, self._lateness = 0, 0.0
        threading.Thread(target=self._run, daemon=True).start()

    def mean_lateness_ms(self) -> float:
        """The delay that the router added by waiting for a CPU."""
        return 1000 * self._lateness / max(1, self._delivered)

    def _run(self) -> None:
        by_device = {port.device: port for port in self.ports.values()}
        while True:
            timeout = max(0, self._events[0][0] - time.monotonic()) if self._events else None
            for device in select.select(list(by_device), [], [], timeout)[0]:
                with contextlib.suppress(BlockingIOError):
                    while True:
                        self._send(by_device[device], os.read(device, MTU))
            while self._events and self._events[0][0] <= time.monotonic():
                due, _, stage, port, packet = heapq.heappop(self._events)
                stage(due, port, packet)

    def _schedule(self, due: float, stage: Stage, port: Port, packet: bytes) -> None:
        heapq.heappush(self._events, (due, next(self._sequence), stage, port, packet))

    def _send(self, source: Port, packet: bytes) -> None:
        version, header_words = divmod(packet[0], 16)
        if version != 4 or not (target := self._by_address.get(packet[16:20])):
            return
        segment = packet[4 * header_words :]
        if packet[9] == socket.IPPROTO_TCP and segment[13] & (SYN | ACK) == SYN:
            source.connections.add(segment[:8])
        left = source.uplink.transmit(time.monotonic(), len(packet))
        if left is not None and self._random.random() >= self.loss:
            self._schedule(left + self.delay_ms(source.machine, target.machine) / 1000, self._arrive, target, packet)

    def _arrive(self, due: float, target: Port, packet: bytes) -> None:
        if (left := target.downlink.transmit(due, len(packet))) is not None:
            self._schedule(left, self._deliver, target, packet)

    def _deliver(self, due: float, target: Port, packet: bytes) -> None:
        self._delivered += 1
        self._lateness += time.monotonic() - due
        os.write(target.device, packet)
