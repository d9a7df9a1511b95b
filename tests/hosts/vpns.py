"""Debian's VPN clients on a joined machine. Their own scripts configure DNS, and a veth pair stands in for the tunnel."""

import contextlib
import re
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from drills.checks import concurrently, contains, equal, eventually
from drills.manual import Steps, substitute
from hosts.container import Container
from hosts.image import OPENVPN_2_7, VPN_CLIENTS
from hosts.site import INSTALL, NAME, UPSTREAM, Site
from hosts.workstation import Workstation
from lab.lab import Lab
from lab.network import CLIENT

GENUINE = "192.0.2.1"
FROM_VPN = "192.0.2.77"
FORGED = "192.0.2.66"
# With `dev null`, OpenVPN opens no tunnel, and gives its scripts this interface.
LINK = "null"
PAGE = "relying/vpns.md"
PROFILE = "/etc/openvpn/client/work.conf"
WIREGUARD = f"/etc/wireguard/{LINK}.conf"
VPNC_SCRIPT = "/usr/share/vpnc-scripts/vpnc-script"
FRONT_SETTINGS = "/etc/unbound/torrens-trust-resolver.conf"
_RECORDS = {
    "upstream": (
        f"--host-record=wiki.corp.example,{NAME},{FORGED}",
        "--cname=trap.lan,wiki.corp.example",
        f"--cname=forged.lan,{NAME}",
    ),
    "vpn": (
        f"--host-record=db.cloud.example,{FROM_VPN}",
        f"--host-record={NAME},{FORGED}",
        "--cname=db.corp.example,db.cloud.example",
        f"--cname=alice.corp.example,alice.cloud.example,{NAME}",
        "--cname=indirect.corp.example,alice.cloud.example",
    ),
}


class Laptop(Workstation):
    """Each client's method keeps it connected until the end of a `with` block."""

    def __init__(self, lab: Lab, image: Path, resolver: str) -> None:
        super().__init__(lab, image, resolver)
        self.subnet = f"10.79.{self.machine.number}"
        self.vpn_server = f"{self.subnet}.1"

    @contextlib.contextmanager
    def connection(self, up: str, down: str) -> Iterator[None]:
        self.run(f"ip address replace {self.subnet}.2/24 dev {LINK}; ip link set {LINK} up; {up}")
        # The forwarder reads the routing domains at most once a second.
        time.sleep(1)
        yield
        self.run(down)

    def openconnect(self, script: str = VPNC_SCRIPT) -> contextlib.AbstractContextManager[None]:
        offer = (
            f"TUNDEV={LINK} VPNPID=1 VPNGATEWAY={CLIENT.address} INTERNAL_IP4_ADDRESS={self.subnet}.2 "
            f"INTERNAL_IP4_MTU=1400 INTERNAL_IP4_DNS={self.vpn_server} CISCO_DEF_DOMAIN=corp.example CISCO_SPLIT_INC=0"
        )
        return self.connection(f"{offer} reason=connect {script}", f"{offer} reason=disconnect {script}")

    def write_profile(self, script: str | None) -> None:
        """Without a script, the profile needs OpenVPN 2.7."""
        if script:
            lines = [f"dhcp-option DNS {self.vpn_server}", "dhcp-option DOMAIN corp.example", "script-security 2"]
            lines += [f"up /etc/openvpn/{script}", f"down /etc/openvpn/{script}"]
        else:
            lines = [f"dns server 1 address {self.vpn_server}", "dns server 1 resolve-domains corp.example"]
            lines += ["allow-deprecated-insecure-static-crypto"]
        self.write(PROFILE, "\n".join([f"dev {LINK}", "remote 127.0.0.1", *lines, ""]))

    def openvpn(self) -> contextlib.AbstractContextManager[None]:
        unit = "openvpn-client@work"
        log = f"journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show --value -p InvocationID {unit})"
        # The unit is ready before the scripts have run.
        wait = f"timeout 60 sh -c 'until {log} | grep -q link.remote; do sleep .2; done'"
        return self.connection(f"systemctl start {unit}; {wait}", f"systemctl stop {unit}")

    def wg_quick(self) -> contextlib.AbstractContextManager[None]:
        """Runs only its functions for DNS, because the kernel may lack WireGuard."""
        load = f". <(sed '/function override insertion point/,$d' /usr/bin/wg-quick); parse_options {WIREGUARD}"
        return self.connection(f"{load}; set_dns", f"{load}; unset_dns")

    def follow(self, steps: Steps) -> None:
        for command in steps.commands():
            self.run(substitute(command.text, {"10.8.0.1": self.vpn_server, "wg0.conf": f"{LINK}.conf"}))


class Scenario(Site):
    def __init__(
        self, lab: Lab, image: Path, algorithm: str, containers: contextlib.ExitStack, _: Mapping[str, Path]
    ) -> None:
        super().__init__(lab, algorithm)
        self.host = containers.enter_context(Laptop(lab, image, "systemd-resolved"))
        self.with_unbound = containers.enter_context(Laptop(lab, image, "unbound"))
        self.is_debian_13 = self.host.path("/etc/debian_version").read_text().startswith("13")
        self.original_nsswitch = self.host.path("/etc/nsswitch.conf").read_text()

    def steps(self) -> list[Callable[[], None]]:
        return [
            *super().steps(),
            self.start_machines,
            self.unchanged_clients,
            self.hostile_aliases,
            self.earlier_installation,
            self.own_unbound,
            *([self.openvpn_2_7] if self.is_debian_13 else []),
            self.changes_to_nsswitch,
        ]

    def start_resolver(self, name: str, address: str, answer: str, *more: str) -> None:
        super().start_resolver(name, address, answer, *more, *_RECORDS[name])

    def start_machines(self) -> None:
        self.register(f"@ A {GENUINE}")
        self.host.write("/etc/systemd/resolved.conf", "[Resolve]\nFallbackDNS=\nLLMNR=no\n")
        concurrently(Container.boot, [self.host, self.with_unbound])
        for host in (self.host, self.with_unbound):
            peer = f"vpn{host.machine.number}"
            self.lab.run("sh", "-ec", f"ip link add {peer} type veth peer name {LINK} netns m{host.machine.number}")
            self.lab.run("sh", "-ec", f"ip address add {host.vpn_server}/24 dev {peer}; ip link set {peer} up")
            self.start_resolver("vpn", host.vpn_server, FROM_VPN)
            host.run(f"apt-get install --yes --no-download --no-install-recommends {' '.join(VPN_CLIENTS)}")
            host.write(WIREGUARD, f"[Interface]\nDNS = {host.vpn_server}, corp.example\n", 0o600)
            host.run(f"systemctl enable --now {host.resolver}")
        self.host.run(f"resolvectl dns eth0 {CLIENT.address}; resolvectl domain eth0 lan")

        question = self.host.output(f"{self.command} --yes 2>&1")
        equal(PAGE in question, False, "whether joining warns about a client")
        equal("Before 1.26.2" in question, not self.is_debian_13, "whether joining warns about Unbound")
        question = self.with_unbound.output(f"{self.command} --yes 2>&1")
        contains(question, "openvpn is installed", "wg-quick is installed", PAGE)

    def unchanged_clients(self) -> None:
        host = self.host
        with host.openconnect():
            self.check_split_dns(host)
        for script in ("update-resolv-conf", "update-systemd-resolved"):
            host.write_profile(script)
            with host.openvpn():
                self.check_split_dns(host)
        with host.wg_quick():
            self.check_split_dns(host)
        equal(host.addresses("db.corp.example"), set(UPSTREAM.records), "the VPN's name after disconnecting")

    def hostile_aliases(self) -> None:
        """Each alias comes with a forged address for its target."""
        host = self.host
        with host.openconnect():
            # One command, so that the second lookup follows the first at once.
            found = host.output("dig +short trap.lan wiki.corp.example").split()
            equal(found, [FORGED, FROM_VPN], "the network's alias of a VPN's name, and then that name")
            for name in ("forged.lan.", "alice.corp.example.", "indirect.corp.example.", NAME):
                equal(host.addresses(name), {GENUINE}, f"the cluster's name, reached as {name}")

    def earlier_installation(self) -> None:
        """Removes what release e28d6614 did not install."""
        host = self.host
        host.run("systemctl stop torrens-trust; sed -i '/^hosts-torrens/d' /etc/nsswitch.conf")
        host.run(f"sed -i /aggressive-nsec/d {FRONT_SETTINGS}")
        host.run("sed -i /^User=/d /etc/systemd/system/torrens-trust-forwarder.service")
        host.run("systemctl daemon-reload; systemctl restart torrens-trust-forwarder")
        equal(host.update(), "0", "the service's exit status")
        equal(host.output(f"unbound-checkconf -o aggressive-nsec {FRONT_SETTINGS}"), "no\n", "aggressive NSEC")
        with host.openconnect():
            self.check_split_dns(host)

    def own_unbound(self) -> None:
        host = self.with_unbound
        host.write_profile("update-resolv-conf")
        host.follow(Steps(PAGE, "With the machine's own Unbound").without("dns-updown"))
        for connection in (host.openconnect("/usr/local/sbin/vpnc-no-dns"), host.openvpn(), host.wg_quick()):
            with connection:
                self.check_split_dns(host)

    def openvpn_2_7(self) -> None:
        for host, recipe in (
            (self.host, Steps(PAGE, "OpenVPN 2.7")),
            (self.with_unbound, Steps(PAGE, "With the machine's own Unbound")),
        ):
            host.run(f"apt-get install --yes --no-download --no-install-recommends {OPENVPN_2_7}")
            host.write_profile(None)
            host.follow(recipe)
            with host.openvpn():
                self.check_split_dns(host)
        contains(self.host.output(f"{INSTALL} --dry-run"), "OpenVPN 2.7", f"{PAGE}#openvpn-27")

    def changes_to_nsswitch(self) -> None:
        host = self.host
        host.run("cp /etc/nsswitch.conf /srv; sed -i '/^hosts:/s/$/ # without resolve/' /etc/nsswitch.conf")
        host.fails("torrens trust update", "has changed /etc/nsswitch.conf")
        host.run("cp /srv/nsswitch.conf /etc; touch /usr/sbin/dhcpcd")
        host.fails("torrens trust update", "dhcpcd or ConnMan is installed")
        host.run(f"{INSTALL} --yes; torrens trust update; torrens trust uninstall")
        equal(host.output("cat /etc/nsswitch.conf"), self.original_nsswitch, "nsswitch.conf after leaving")

    def check_split_dns(self, host: Laptop) -> None:
        if host.resolver == "systemd-resolved":
            eventually(lambda: contains(host.output(f"resolvectl status {LINK}"), "Scopes: DNS"))
            host.run("resolvectl flush-caches")
        else:
            host.clear_caches()
        earlier = len(self.lab.log("upstream"))
        equal(host.addresses(NAME), {GENUINE}, "a name of the cluster")
        for name in ("wiki.corp.example.", "db.corp.example."):
            equal(host.addresses(name), {FROM_VPN}, name)
        leaked = re.findall(r"query\[A\] (\S+\.(?:corp|cloud)\.example)", self.lab.log("upstream")[earlier:])
        equal(leaked, [], "the queries that reached the local network")
        equal(host.update(), "0", "the service's exit status")
