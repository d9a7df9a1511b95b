"""What must keep working once all of a machine's DNS passes through the private Unbound."""

import contextlib
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from drills.checks import concurrently, contains, equal, eventually
from drills.manual import Steps
from hosts.container import Container
from hosts.site import INSTALL, NAME, UPSTREAM, Site
from hosts.workstation import DIRECTORY, Workstation, blocked_dns
from lab.lab import Lab
from lab.network import CLIENT

GENUINE, FROM_VPN, SIGNED = "192.0.2.1", "192.0.2.77", "192.0.2.55"
VPN_SERVER, SILENT_SERVER = "10.79.0.1", "10.79.0.3"
FRONT = "torrens-trust-resolver"
_RESTARTS = (
    "restart systemd-resolved",
    "restart torrens-trust-forwarder",
    *(f"{verb} {FRONT}" for verb in ("restart", "reload", "kill -sKILL")),
)
_MULTICAST = ("/etc/systemd/resolved.conf.d/mdns.conf", "[Resolve]\nMulticastDNS=yes\n")


class SlowResolver(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        query, listener = self.request
        with socket.socket(type=socket.SOCK_DGRAM) as upstream:
            upstream.settimeout(10)
            upstream.sendto(query, (VPN_SERVER, 53))
            time.sleep(3.5)
            listener.sendto(upstream.recv(4096), self.client_address)


class Scenario(Site):
    def __init__(
        self, lab: Lab, image: Path, algorithm: str, containers: contextlib.ExitStack, _: Mapping[str, Path]
    ) -> None:
        super().__init__(lab, algorithm)
        self.host = containers.enter_context(Workstation(lab, image, "systemd-resolved", "laptop"))
        self.printer = containers.enter_context(Workstation(lab, image, "systemd-resolved", "printer"))
        self.before: set[str] = set()

    def steps(self) -> list[Callable[[], None]]:
        return [
            *super().steps(),
            self.start_machines,
            self.own_name,
            self.multicast_dns,
            self.split_dns,
            self.change_of_network,
            self.slow_network,
            self.other_domains_stay_validated,
            self.restarts,
            self.rewritten_files,
            self.way_back,
            self.static_resolv_conf,
            self.name_from_dhcp,
            self.without_the_cluster,
        ]

    def start_machines(self) -> None:
        host = self.host
        self.register(f"@ A {GENUINE}", f"*.any A {GENUINE}")
        for machine in (host, self.printer):
            machine.write(*_MULTICAST)
        # As on a laptop, the server belongs to the link.
        host.write("/etc/systemd/resolved.conf", "[Resolve]\nFallbackDNS=\nLLMNR=no\n")
        concurrently(Container.boot, [host, self.printer])
        for machine in (host, self.printer):
            machine.run("systemctl enable --now systemd-resolved; resolvectl mdns eth0 yes")
        host.run(f"resolvectl dns eth0 {CLIENT.address}; resolvectl domain eth0 lan")
        self.lab.run("sh", "-c", f"ip link add vpn type veth peer name vpn0 netns m{host.machine.number}")
        self.lab.run("sh", "-ec", f"ip address add {VPN_SERVER}/24 dev vpn; ip link set vpn up")
        self.start_resolver("vpn", VPN_SERVER, FROM_VPN)
        self.before = host.snapshot()
        host.run(f"{self.command} --yes")
        self.check_dns()

    def own_name(self) -> None:
        """The network's resolver would answer for `laptop.lan`."""
        equal(self.host.addresses("laptop"), {self.host.address}, "the addresses of the machine's name")
        equal(self.host.query("laptop").records, [self.host.address], "the same for a DNS client")
        equal(self.host.output("hostname -I").split(), [self.host.address], "the machine's addresses")
        contains(self.host.output(f"getent hosts {self.host.address}"), "laptop")
        equal(self.host.addresses("localhost"), {"127.0.0.1"}, "localhost")

    def multicast_dns(self) -> None:
        eventually(lambda: equal(self.host.addresses("printer.local"), {self.printer.address}, "printer.local"))

    def split_dns(self) -> None:
        """Unbound has built-in empty zones for most of these."""
        domains = ("corp.example", "home.arpa", "corp.test", "corp.internal", "79.10.in-addr.arpa")
        for answer, is_connected in ((UPSTREAM.records[0], False), (FROM_VPN, True), (UPSTREAM.records[0], False)):
            with self.vpn(VPN_SERVER, *domains, NAME) if is_connected else contextlib.nullcontext():
                for domain in domains:
                    equal(self.host.addresses(f"wiki.{domain}"), {answer}, f"a name in {domain}")
                self.check_dns()

    def change_of_network(self) -> None:
        host = self.host
        # Enough timeouts to make Unbound give up on an ordinary forwarder.
        flood = "timeout 40 sh -c 'while :; do seq -f n%g.$$.dead.example 20 | xargs -n1 -P20 getent hosts; done'"
        with self.vpn(SILENT_SERVER, "dead.example"), ThreadPoolExecutor(1) as pool:
            flooding = pool.submit(host.run, flood, False)
            while not wait([flooding], 3).done:
                self.check_dns()
        host.run("resolvectl dns eth0 10.78.0.250")
        host.run(flood, check=False)
        equal(host.addresses(f"offline.any.{NAME}"), {GENUINE}, "a name of the cluster")

        host.run("resolvectl revert eth0")
        with self.vpn(VPN_SERVER, "."):
            host.run("resolvectl domain vpn0 hotel.example")
            equal(host.addresses("elsewhere.example"), {FROM_VPN}, "another domain on the new network")
            equal(host.update(), "0", "the service's exit status")
            equal(host.output("grep ^search /etc/resolv.conf"), "search hotel.example\n", "the search list")
            equal(host.addresses("portal"), {FROM_VPN}, "a short name")
            equal(host.addresses(f"absent.{NAME}"), set(), "an absent name")
        host.run(f"resolvectl dns eth0 {CLIENT.address}; resolvectl domain eth0 lan; torrens trust update")
        self.check_dns()

    def slow_network(self) -> None:
        """Each answer takes longer than the forwarder waits."""
        with socketserver.ThreadingUDPServer((VPN_SERVER, 0), SlowResolver) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            with self.vpn(f"{VPN_SERVER}:{server.server_address[1]}", "slow.example"):
                equal(self.host.addresses("wiki.slow.example"), {FROM_VPN}, "a name behind a slow link")
            server.shutdown()

    def other_domains_stay_validated(self) -> None:
        host, server = self.host, self.printer
        zone = (
            f"$ORIGIN signed.org.\n$TTL 60\n@ SOA ns root 1 60 60 60 60\n@ NS ns\ngood A {SIGNED}\nbad A 192.0.2.56\n"
        )
        zone += "".join(f"big TXT {letter * 250}\n" for letter in "abcdefgh")
        (self.lab.directory / "signed").write_text(zone)
        sign = 'key=$(ldns-keygen -k -a ECDSAP256SHA256 signed.org); ldns-signzone signed "$key"; cat "$key.ds"'
        anchor = self.lab.run("sh", "-ec", sign).stdout.split(None, 1)
        signed = (self.lab.directory / "signed.signed").read_text()
        server.write("/etc/unbound/signed.zone", signed.replace("192.0.2.56", "192.0.2.66"))
        settings = f"server:\n interface: {server.address}\n access-control: 10.0.0.0/8 allow\n"
        server.write("/etc/unbound/unbound.conf", f"{settings}auth-zone:\n name: signed.org\n zonefile: signed.zone\n")
        server.run("systemctl start unbound")

        host.write("/etc/dnssec-trust-anchors.d/test.positive", f"signed.org. IN {anchor[1][anchor[1].index('DS') :]}")
        host.run(f"resolvectl dns eth0 {server.address}")
        equal(host.addresses("bad.signed.org."), {"192.0.2.66"}, "the altered record without DNSSEC")
        host.run("systemctl restart systemd-resolved; resolvectl dnssec eth0 yes; resolvectl flush-caches")
        for _ in range(3):
            equal(host.addresses("good.signed.org."), {SIGNED}, "a signed record")
            equal(host.addresses("bad.signed.org."), set(), "the altered record")
        equal(len(host.query("big.signed.org TXT").records), 8, "a large RRset")
        equal(host.query("+cd +dnssec @127.0.0.56 bad.signed.org").status, "SERVFAIL", "a retry by Unbound")
        contains(host.output(f"{INSTALL} --dry-run"), "no longer see its AD bit")
        host.run(f"resolvectl dnssec eth0 no; resolvectl dns eth0 {CLIENT.address}; rm -r /etc/dnssec-trust-anchors.d")
        self.check_dns()

    def restarts(self) -> None:
        host = self.host
        lookups = f"""
            until [ -e /run/done ]; do
              count=$((count + 1))
              getent ahostsv4 n$count.any.{NAME} | grep -F {GENUINE}
              getent ahostsv4 n$count.example. | grep -F {UPSTREAM.records[0]}
            done >/dev/null
            echo $count
        """
        with ThreadPoolExecutor(1) as pool:
            count = pool.submit(host.output, lookups)
            for verb in _RESTARTS * 2:
                host.run(f"systemctl reset-failed; systemctl {verb}; sleep 6")
            host.run("touch /run/done")
        print(f"{count.result().strip()} pairs of lookups, and no failure", flush=True)
        self.reboot()
        self.check_dns()

    def rewritten_files(self) -> None:
        host = self.host
        # An installation keeps the rewritten file as the original, but later steps expect the first one.
        host.run("cp /etc/nsswitch.conf.before-torrens /srv")
        for file, change in (
            ("/etc/resolv.conf", f"echo nameserver {CLIENT.address} >"),
            ("/etc/resolv.conf", "echo search other.example >>"),
            ("/etc/resolv.conf", "ln -sf ../run/systemd/resolve/stub-resolv.conf"),
            ("/etc/resolv.conf", "rm"),
            ("/etc/nsswitch.conf", "sed -i '/^hosts/s/ dns/ resolve dns/'"),
            ("/etc/systemd/resolved.conf.d/zz-torrens.conf", "rm"),
        ):
            host.run(f"{change} {file}; resolvectl domain eth0 new.example")
            state = f"stat -c '%i %N %s' {file} 2>&1 || true"
            before = host.output(state)
            equal(host.update(), "1", "the service's exit status")
            host.fails("torrens trust update", f"has changed {file}", f"sudo {INSTALL}")
            equal(host.output(state), before, "the other program's file")
            host.run(f"resolvectl domain eth0 lan; {INSTALL} --yes")
            equal(host.update(), "0", "the service's exit status")
            self.check_dns()
        host.run("cp /srv/nsswitch.conf.before-torrens /etc; echo options rotate >>/etc/resolv.conf")
        edited = host.output("cat /etc/resolv.conf")
        with blocked_dns(host, *(member.address for member in self.cluster.members)):
            host.fails(f"systemctl restart {FRONT}; {INSTALL} --yes", "The changes were undone")
        equal(host.output("cat /etc/resolv.conf"), edited, "resolv.conf after a failed installation")
        host.run(f"{INSTALL} --yes")

    def way_back(self) -> None:
        host = self.host
        host.run("mv /usr/local/bin/torrens /usr/sbin/unbound /srv")
        self.reboot()
        host.fails("RES_OPTIONS='timeout:1 attempts:1' getent ahostsv4 elsewhere.example.")
        host.run("ip link set eth0 down")
        for command in Steps("relying/repair.md", "Restore DNS by hand").commands():
            host.run(command.text)
        host.run(f"ip link set eth0 up; resolvectl dns eth0 {CLIENT.address}")
        for _ in range(2):
            eventually(lambda: equal(host.addresses(NAME), set(UPSTREAM.records), "a name without validation"))
            self.reboot()
        host.run("mv /srv/torrens /usr/local/bin; mv /srv/unbound /usr/sbin")
        with blocked_dns(host, *(member.address for member in self.cluster.members)):
            host.fails(f"{INSTALL} --yes", "The changes were undone")
        host.fails("torrens trust update", "has changed /etc/resolv.conf")
        equal(host.addresses(NAME), set(UPSTREAM.records), "a name after an update")
        host.run("torrens trust uninstall")
        equal(host.snapshot() ^ self.before, set(), "changes to the machine")
        host.run(f"{self.command} --yes")
        self.check_dns()

    def static_resolv_conf(self) -> None:
        """systemd-resolved takes its server from the file that Torrens replaces."""
        host, original = (
            self.host,
            f"nameserver 127.0.0.53\nnameserver {CLIENT.address}\nsearch office\noptions ndots:4\n",
        )
        host.run("torrens trust uninstall; resolvectl revert eth0")
        host.run(f"echo nameserver {CLIENT.address} >/run/systemd/resolve/stub-resolv.conf")
        host.fails(f"{self.command} --yes --resolver systemd-resolved", "systemd-resolved knows none")
        host.write("/etc/resolv.conf", original)
        host.run(f"{self.command} --yes")
        contains(host.output("cat /etc/resolv.conf"), "search office\n", "ndots:4")
        self.check_dns()
        # The timer's first update may still be running, and would write the cluster file again.
        host.run("systemctl stop torrens-trust.timer torrens-trust")
        host.run(f"mv {DIRECTORY}/cluster.toml /srv; ip address add 10.79.0.2/24 dev vpn0; ip link set vpn0 up")
        for server, answer in ((VPN_SERVER, FROM_VPN), (CLIENT.address, UPSTREAM.records[0])):
            host.write("/etc/resolv.conf.before-torrens", original.replace(CLIENT.address, server))
            host.fails("torrens trust update", "cluster.toml")
            equal(host.addresses("elsewhere.example"), {answer}, "another domain after a change of the server")
        host.run(f"mv /srv/cluster.toml {DIRECTORY}; ip address flush dev vpn0; ip link set vpn0 down")
        host.run("torrens trust uninstall")
        equal(host.output("cat /etc/resolv.conf"), original, "resolv.conf")
        host.run("ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf")
        self.reboot()
        host.run(f"{self.command} --yes")

    def name_from_dhcp(self) -> None:
        host = self.host
        lease = f"reason=RENEW interface=eth0 old_host_name=laptop new_host_name={NAME}"
        host.run(f"{lease} /sbin/dhclient-script")
        equal(host.output("hostname"), "laptop\n", "the machine's name after a lease")
        contains(
            host.output("hostname other; torrens trust update 2>&1; hostname laptop"), "differs from /etc/hostname"
        )
        for change, undo in (
            ("mv /etc/hostname /srv", "mv /srv/hostname /etc"),
            ("touch /usr/sbin/dhcpcd", "rm /usr/sbin/dhcpcd"),
        ):
            host.run(f"torrens trust uninstall; {change}; {self.command} --yes; hostname {NAME}")
            equal(host.addresses(NAME), {GENUINE}, "a name of the cluster that is also the machine's")
            host.run(f"hostname laptop; torrens trust uninstall; {undo}; {self.command} --yes")

    def without_the_cluster(self) -> None:
        host, file = self.host, f"{DIRECTORY}/cluster.toml"
        for number, damage in enumerate((f"echo garbage >{file}", f"rm {file}", "")):
            if not damage:
                host.run(f"{self.command} --yes")
                self.cluster.stop_all()
            host.run(damage)
            self.reboot()
            host.run(f"resolvectl domain eth0 net{number}.example")
            host.fails("torrens trust update")
            contains(host.output("cat /etc/resolv.conf"), f"search net{number}.example\n")
            equal(host.addresses("printer"), set(UPSTREAM.records), "a short name")
            equal(host.addresses(f"n{number}.any.{NAME}"), {GENUINE} if damage else set(), "a name of the cluster")
        host.run("torrens trust uninstall")
        equal(host.snapshot() ^ self.before, set(), "changes to the machine")
        equal(host.addresses(NAME), set(UPSTREAM.records), "a name without validation")

    @contextlib.contextmanager
    def vpn(self, server: str, *domains: str) -> Iterator[None]:
        routes = " ".join(f"'~{domain}'" for domain in domains)
        self.host.run("ip address add 10.79.0.2/24 dev vpn0; ip link set vpn0 up")
        self.host.run(f"ip neighbor replace {SILENT_SERVER} lladdr 02:00:00:00:ff:ff dev vpn0")
        self.host.run(f"resolvectl dns vpn0 {server}; resolvectl domain vpn0 {routes}")
        eventually(lambda: contains(self.host.output("resolvectl status vpn0"), "Scopes: DNS"))
        yield
        self.host.run("resolvectl revert vpn0; ip address flush dev vpn0; ip link set vpn0 down")

    def reboot(self) -> None:
        self.host.reboot()
        self.host.fails("journalctl --boot --quiet --grep 'ordering cycle'")
        self.host.run(f"resolvectl dns eth0 {CLIENT.address}; resolvectl domain eth0 lan")

    def check_dns(self) -> None:
        """Without a second attempt, which would hide a pause."""
        equal(self.host.addresses(NAME), {GENUINE}, "a name of the cluster")
        equal(self.host.addresses(f"absent.{NAME}"), set(), "an absent name")
        equal(self.host.addresses("elsewhere.example"), set(UPSTREAM.records), "another domain")
