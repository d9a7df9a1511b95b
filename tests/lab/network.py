"""Machines on one bridge, each with its own network namespace and address."""

import ctypes
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass

from lab import sandbox


@dataclass(frozen=True)
class Machine:
    number: int

    @property
    def address(self) -> str:
        return f"10.78.0.{10 + self.number}" if self.number >= 0 else "10.78.0.1"

    @property
    def prefix(self) -> list[str]:
        """What to put before a command to run it on this machine. The command keeps the process id."""
        return ["nsenter", f"--net=/run/netns/m{self.number}"] if self.number >= 0 else []

    def enter(self) -> None:
        """Moves the calling thread to this machine's network namespace."""
        if self.number >= 0:
            with open(f"/run/netns/m{self.number}") as namespace:
                assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0


# The machine of the test itself, its clients and the resolver.
CLIENT = Machine(-1)


def _ip(machine: Machine, *commands: str) -> None:
    sandbox.require()
    subprocess.run([*machine.prefix, "ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


def _device(machine: Machine) -> str:
    return "bridge0" if machine == CLIENT else "eth0"


def _hardware_address(machine: Machine) -> str:
    return f"02:00:00:00:00:{10 + machine.number:02x}"


def _configure(machine: Machine) -> None:
    device = _device(machine)
    _ip(
        machine,
        "link set lo up",
        f"link set {device} address {_hardware_address(machine)} up",
        f"address add {machine.address}/24 dev {device}",
    )


class Network:
    """Has no route to anything outside the sandbox."""

    def __init__(self) -> None:
        self._machines: list[Machine] = []
        _ip(CLIENT, "link add bridge0 type bridge")
        _configure(CLIENT)

    def add_machine(self) -> Machine:
        machine = Machine(len(self._machines))
        name = f"m{machine.number}"
        _ip(
            CLIENT,
            f"netns add {name}",
            f"link add {name} type veth peer name eth0 netns {name}",
            f"link set {name} master bridge0 up",
        )
        _configure(machine)
        self._machines.append(machine)
        return machine

    def drop(self, source: Machine, targets: Iterable[Machine]) -> None:
        """Silently drops packets from `source` to `targets`, by sending them to a hardware address that nobody has."""
        self._set_neighbors(source, {target: "02:00:00:00:ff:ff" for target in targets})

    def restore(self, source: Machine, targets: Iterable[Machine]) -> None:
        self._set_neighbors(source, {target: _hardware_address(target) for target in targets})

    @staticmethod
    def _set_neighbors(source: Machine, neighbors: dict[Machine, str]) -> None:
        device = _device(source)
        _ip(source, *(f"neighbor replace {to.address} lladdr {mac} dev {device}" for to, mac in neighbors.items()))
