"""Every resolver configuration that Torrens installs or prints."""

import re
from dataclasses import dataclass

from hosts.workstation import DIRECTORY, Workstation
from lab.network import CLIENT


@dataclass(frozen=True)
class Configuration:
    unit: str
    # Whether `trust install` sets it up. One faulty replica must then cause no failure.
    is_installed: bool = False
    has_recursion: bool = True
    # Matches the names for which the program's own limits make `getent` fail. The manual lists those limits.
    limits: str = "^$"


CONFIGURATIONS = {
    "systemd-resolved": Configuration("systemd-resolved", is_installed=True),
    "unbound": Configuration("unbound", is_installed=True),
    "unbound-file": Configuration("unbound"),
    "unbound-ds": Configuration("unbound"),
    "bind-file": Configuration("named"),
    "bind-ds": Configuration("named"),
    "bind-forward": Configuration("named", has_recursion=False),
    "dnsmasq-file": Configuration("dnsmasq", has_recursion=False, limits=r"host\.dname|any\.wild\.swap-nodata"),
}


def anchor_root(host: Workstation, root_anchor: str) -> None:
    """Makes the machine's own Unbound trust the lab's root. Call it before Unbound starts."""
    if host.resolver == "unbound":
        anchor = " ".join(root_anchor.split())
        host.write("/etc/unbound/unbound.conf.d/root.conf", f'server:\n trust-anchor: "{anchor}"\n')


def set_up(host: Workstation, name: str, install: str, root_anchor: str) -> None:
    """Apart from systemd-resolved, each resolver validates from the root, as it does by default."""
    configuration = CONFIGURATIONS[name]
    *fields, digest = root_anchor.split()[-4:]
    if configuration.is_installed:
        host.run(f"systemctl enable --now {configuration.unit}; {install}")
        return

    host.run(f"{install} --resolver none")
    program, _, variant = name.partition("-")
    text = host.path(f"{DIRECTORY}/{program}.conf").read_text()
    if variant == "ds":
        anchors = host.output(f"torrens ds --resolver {program}")
        text = re.sub(r"(?m)^ *trust-anchor.*\n", "", text) + anchors
        for command in re.findall(r"# +(torrens ds .*)", anchors):
            host.run(command)
    if variant == "forward":
        # The form that bind.conf has if the replicas do not use port 53.
        stub = r"type static-stub; server-addresses (\{.*?\};) forwarders \{ \};"
        text, count = re.subn(stub, r"type forward; forward only; forwarders \1", text)
        assert count

    if program == "unbound":
        host.write("/etc/unbound/unbound.conf.d/copy.conf", text)
    elif program == "bind":
        options = (
            f'directory "/var/cache/bind"; dnssec-validation yes; forward only; forwarders {{ {CLIENT.address}; }};'
        )
        root = f'trust-anchors {{ . static-ds {" ".join(fields)} "{digest}"; }};'
        host.write("/etc/bind/named.conf", f"options {{ {options} }};\n{root}\n{text}")
    else:
        root = f"trust-anchor=.,{','.join(fields)},{digest}"
        host.write("/etc/dnsmasq.conf", f"no-resolv\nserver={CLIENT.address}\ndnssec\n{root}\n{text}")
        # Without the PID file, systemd can mistake the first of two forks for the daemon, and stop the service.
        unit = "[Service]\nType=forking\nPIDFile=/run/dnsmasq.pid\nExecStart=/usr/sbin/dnsmasq -x /run/dnsmasq.pid\n"
        host.write("/etc/systemd/system/dnsmasq.service", unit)
    host.run(f"systemctl daemon-reload; systemctl start {configuration.unit}")
