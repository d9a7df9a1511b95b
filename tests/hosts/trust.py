"""Takes one workstation for each resolver through the life of a `torrens trust install`."""

import contextlib
from collections.abc import Callable, Mapping
from pathlib import Path

from drills import terminal
from drills.checks import concurrently, contains, equal, eventually
from drills.manual import Steps
from hosts import operators, restart
from hosts.container import Container
from hosts.dialogue import Dialogue
from hosts.site import INSTALL, NAME, UPSTREAM, Site
from hosts.traffic import uninterrupted
from hosts.upgrade import RELEASES, UpgradedWorkstation
from hosts.workstation import DIRECTORY, RESOLVERS, Workstation, blocked_dns
from lab import clock
from lab.cluster import Member
from lab.lab import Lab
from lab.network import CLIENT
from lab.resolver import Answer

AS_USER = "setpriv --reuid=nobody --regid=nogroup --clear-groups env -u HOME"


class Scenario(Site):
    def __init__(
        self, lab: Lab, image: Path, algorithm: str, containers: contextlib.ExitStack, releases: Mapping[str, Path]
    ) -> None:
        # Earlier releases cannot install a P-384 root. The scenario moves to that curve once they are upgraded.
        super().__init__(lab, algorithm, "p256")
        self.server = containers.enter_context(Container(lab, image, "server"))
        self.hosts = [containers.enter_context(Workstation(lab, image, resolver)) for resolver in RESOLVERS]
        self.upgraded = [containers.enter_context(UpgradedWorkstation(lab, image, it, releases[it])) for it in RELEASES]
        self.genuine = Answer("NOERROR", True, [self.server.address])
        self.snapshots: dict[str, set[str]] = {}

    def steps(self) -> list[Callable[[], None]]:
        return [
            *super().steps(),
            self.start_machines,
            self.refusals_change_nothing,
            self.failed_test_rolls_back,
            self.failed_change_of_file_rolls_back,
            self.killed_installation,
            self.install,
            self.key_lookup,
            self.search_domains,
            self.upgrade,
            self.restart_during_query,
            self.route_before_migration,
            self.shared_state,
            self.planned_rollovers,
            self.migrate,
            self.purge,
            self.silent_delegation,
            self.reboot,
            self.timer_follows_rollover,
            self.roots_and_zones_need_consent,
            self.removed_zone,
            self.replaced_member,
            self.forced_recovery,
            self.change_options,
            self.uninstall,
        ]

    def start_machines(self) -> None:
        server = self.server
        concurrently(Container.boot, [server, *self.upgraded, *self.hosts])
        host_keys = server.run("ssh-keygen -r @ -f /etc/ssh/ssh_host_ed25519_key.pub").stdout.splitlines()
        records = [
            f"@ A {server.address}",
            "@ TXT genuine",
            *host_keys,
            f"*.any A {server.address}",
            "out CNAME elsewhere.example.",
        ]
        records += [f"big TXT {letter * 250}" for letter in "abcdefgh"]
        server.run(
            "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout tls.key -out csr"
        )
        self.register(*records)
        self.serve_new_certificate()

        login_keys = ""
        for host in [*self.hosts, *self.upgraded]:
            login_keys += host.output("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; cat ~/.ssh/id_ed25519.pub")
        for host in self.hosts:
            host.run(f"systemctl enable --now {host.name}")
            self.expect(host, NAME, UPSTREAM)
            self.snapshots[host.name] = host.snapshot()
        server.write("/root/.ssh/authorized_keys", login_keys)
        server.run("systemctl start ssh")

    def refusals_change_nothing(self) -> None:
        theirs = "/usr/local/share/ca-certificates/torrens-root-0.crt"
        for host in self.hosts:
            plan = host.output(f"{self.command} --dry-run")
            contains(plan, f"restart {host.name}", "names.example.", "ANY site", theirs)
            contains(
                plan, "ALL of this machine's DNS will depend on Unbound", "search domains wait for the next update"
            )
            contains(host.output(f"{AS_USER} {self.command} --dry-run"), "BIND", "dnsmasq", "Java", "Firefox")
            host.fails(self.command, "add --yes")
            host.fails(f'echo n | script -qec "{self.command}" /dev/null', "declined")
            host.fails(f"{self.command}0 --yes", "Nothing was changed")
            host.fails(f"{AS_USER} {self.command} --yes", "sudo")
            host.fails(f"ln /usr/local/bin/torrens /var/tmp; /var/tmp/{self.command} --yes", "only root can change")
            host.fails("torrens trust update", "no cluster is installed")
            host.write(theirs, "theirs")
            host.fails(f"{self.command} --yes", "already exists")
            equal(host.output(f"cat {theirs}; rm {theirs}"), "theirs", "the user's file")
            self.check_restored(host)

    def failed_test_rolls_back(self) -> None:
        def check(host: Workstation) -> None:
            with blocked_dns(host):
                host.fails(f"{self.command} --yes", "does not validate names.example.", "The changes were undone")
            self.check_restored(host)

        concurrently(check, self.hosts)

    def failed_change_of_file_rolls_back(self) -> None:
        host = self.hosts[0]
        file = f"{DIRECTORY}/cluster.toml"
        later = self.lab.json("trust", "show", "--cluster", self.cluster.file)["post_quantum_fingerprint"]
        change = f"{self.command.replace(self.cluster.fingerprint(), later)} --yes"
        host.run(f"{self.command} --yes && cp {file} /srv/earlier.toml")
        with blocked_dns(host):
            host.clear_caches()
            host.fails(change, "The changes were undone")
        self.expect(host, NAME, self.genuine)
        host.run("torrens trust update")

        # A kill between the writes of the record and of the file leaves the earlier file.
        host.run(f"{change} && flock /run/torrens-trust.lock mv /srv/earlier.toml {file}")
        host.fails("torrens trust update", "run `torrens trust install URL --fingerprint")
        host.run(f"{change} && torrens trust update && torrens trust uninstall")
        self.check_restored(host)

    def killed_installation(self) -> None:
        host = self.hosts[0]
        # update-ca-certificates runs openssl just before it replaces the bundle.
        host.write("/usr/local/bin/openssl", "#!/bin/sh\nsystemctl kill --signal=KILL installer\n", 0o755)
        host.fails(f"systemd-run --wait --collect --unit=installer {self.command} --yes", "KILL")
        # A kill during a write leaves such a file.
        host.write("/etc/systemd/system/.torrens-trust.service.0123456789abcdef.part", "[Unit]")
        host.run("rm /usr/local/bin/openssl; torrens trust uninstall")
        self.check_restored(host)

    def install(self) -> None:
        leaked = self.lab.log("upstream").count(NAME)
        for host in self.hosts:
            contains(terminal.run(host.wrap(f"umask 077; {self.command}")).text, "[y/N]", "Installed and tested")
            self.check_works(host)
            self.expect(host, f"x.any.{NAME}", self.genuine)
            self.expect(host, f"absent.{NAME}", Answer("NXDOMAIN", True, []))
            contains(host.output(f"getent ahostsv4 out.{NAME}"), UPSTREAM.records[0])
            equal(len(host.query(f"big.{NAME} TXT").records), 8, "a large RRset")
            equal(host.update(), "0", "the service's exit status")
            contains(host.output("torrens trust update"), "is current")
            equal(host.output(f"find {DIRECTORY} ! -user root -o -perm /022"), "", "files that users can change")
            equal(host.output(f"find {DIRECTORY} -name '*.lock' -perm /044"), "", "files that users can lock")
            equal(host.output(f"find {DIRECTORY} ! -name '*.lock' ! -perm -044"), "", "files that users cannot read")
        equal(self.lab.log("upstream").count(NAME), leaked, "queries that reached the network's resolver")

    def restart_during_query(self) -> None:
        restart.check_pending_query(self.upgraded[1], NAME, self.server.address, self.cluster.members)

    def key_lookup(self) -> None:
        key = self.hosts[0].path("/root/.ssh/id_ed25519.pub")
        self.lab.run("torrens", "key", "publish", NAME, "--key=alice.key", "--for=ssh-user", key)
        program = f"{AS_USER} torrens key"
        options = f"{NAME} --cluster {DIRECTORY}/cluster.toml --state {DIRECTORY}/state"
        for host in self.hosts:
            pin = host.output(f"{program} pin {NAME}").strip()
            found = host.run(f"{program} lookup {options} --for ssh-user --pin {pin}")
            equal((found.stdout.split()[:2], found.stderr), (key.read_text().split()[:2], ""), "the lookup")

    def search_domains(self) -> None:
        """The network's resolver answers for every name, so it must never be asked for one of the cluster's."""
        resolved, unbound = self.hosts
        resolved.run(f"resolvectl dns eth0 {CLIENT.address}; resolvectl domain eth0 lan {NAME} '~any.{NAME}'")
        unbound.run(f"echo search lan {NAME} >>/etc/resolv.conf.before-torrens")
        for host in self.hosts:
            for search_list in ("search .\n", f"search lan {NAME}\n"):
                equal(host.output("grep ^search /etc/resolv.conf"), search_list, "the search list")
                equal(host.addresses(f"routed.any.{NAME}"), {self.server.address}, "a name in a search domain")
                equal(host.addresses(f"absent.{NAME}"), set(), "an absent name")
                equal(host.update(), "0", "the service's exit status")
            equal(host.addresses("printer"), set(UPSTREAM.records), "a short name")
        unbound.run("sed -i /^search/d /etc/resolv.conf.before-torrens")
        resolved.run("resolvectl revert eth0")
        for host in self.hosts:
            equal(host.update(), "0", "the service's exit status")
            equal(host.output("grep ^search /etc/resolv.conf"), "search .\n", "the search list")
            equal(host.addresses(f"{NAME}.lan"), set(), "what a program with the old search list would get")

    def upgrade(self) -> None:
        for host in self.upgraded:
            host.join_and_upgrade(self.released_command())
            self.check_works(host)
        operators.roll_issuer(self.cluster)
        second_root = operators.add_root(self.cluster, "same-zones")
        for host in self.upgraded:
            assert host.update() == ("0" if host.has_unbound else "1") and host.trusts(second_root)
            host.postpone_migration()
            self.check_works(host)

    def route_before_migration(self) -> None:
        host = self.upgraded[1]
        host.run(f"resolvectl dns eth0 {CLIENT.address}; resolvectl domain eth0 lan {NAME} '~any.{NAME}'")
        eventually(lambda: equal(host.output("resolvectl domain eth0").split()[3:], ["lan"], "eth0's domains"))
        self.expect(host, f"moved.any.{NAME}", self.genuine)
        equal(host.update(), "0", "the service's exit status")
        host.fails(f"getent -s dns ahostsv4 absent.{NAME}")
        host.run("resolvectl revert torrens0")
        self.expect(host, f"reverted.any.{NAME}", self.genuine)
        host.run("ip link set torrens1 down; torrens trust update")
        self.expect(host, f"repaired.any.{NAME}", self.genuine)
        host.write("/etc/systemd/resolved.conf.d/test.conf", "[Resolve]\nDomains=names.example\n")
        host.fails("systemctl restart systemd-resolved; torrens trust update", "global DNS servers", "Domains=")
        host.run("rm -r /etc/systemd/resolved.conf.d; systemctl restart systemd-resolved")

    def migrate(self) -> None:
        for host in self.upgraded:
            host.migrate()
            self.check_works(host)
        contains(self.upgraded[1].output("resolvectl domain eth0"), "lan", NAME)

    def shared_state(self) -> None:
        """The cluster has just gained a root, and now gains a zone. Neither is in the machines' state."""
        operators.add_zone(self.cluster, "sub.names.example")
        state, lookup = f"{DIRECTORY}/state", f"torrens key lookup {NAME} --for ssh-user --timeout 60"
        # A journal is private to the user who names the directory, and no lookup reads it.
        listing = f"find {DIRECTORY} -name '*.journal' -prune -o -type f -printf '%p %m %i\\n'"
        for host in self.hosts:
            before = host.output(listing)
            for reader in (lookup, f"torrens key pin {NAME}", f"torrens title show {NAME}", "torrens trust refresh"):
                host.output(f"umask 077; {reader} --state {state}")
            equal(host.output(listing), before, "the installation after root has read it")
            equal(host.update(), "0", "the service's exit status")
            for damage in (f"chmod 600 {state}/*", f"chmod 700 {state}", f"truncate -s 9 {state}/*.configuration"):
                host.fails(f"{damage}; {AS_USER} {lookup}", "torrens trust update")
                equal(host.update(), "0", "the service's exit status")
                host.output(f"{AS_USER} {lookup}")

    def planned_rollovers(self) -> None:
        hosts, first_root = [*self.hosts, *self.upgraded], self.lab.directory / "first-root.pem"
        # The replica updates its own copy.
        first_root.write_text((self.cluster.members[0].directory / "trust/ca.pem").read_text())

        def update() -> None:
            equal(concurrently(Workstation.update, hosts), ["0"] * len(hosts), "the services' exit statuses")

        with uninterrupted(hosts, NAME):
            operators.certify_issuer(self.cluster, "same-zones", 1)
            # The option skips the hour in which the machines' timers fetch the new root.
            self.cluster.pass_proposal("retire-root", "0", "--planned", "--switch-now")
            update()
            assert all(host.trusts(first_root) for host in hosts)
            operators.roll_key(self.cluster, update)
            operators.advance_clocks(self.cluster, 15 * 60)
            update()
        # The test's web server cannot reload without a gap.
        self.serve_new_certificate()

        def check_retired() -> None:
            update()
            assert not any(host.trusts(first_root) for host in hosts)

        with uninterrupted(hosts, NAME):
            assert all(host.trusts(first_root) for host in hosts)
            operators.advance_clocks(self.cluster, 7 * clock.DAY + 3600)
            eventually(check_retired, 200)
        for host in hosts:
            host.output(f"curl -fsS https://{NAME}; ssh {NAME} true")

    def purge(self) -> None:
        for host in self.upgraded:
            host.purge()
            self.expect(host, NAME, UPSTREAM)
            equal(host.addresses("elsewhere.example"), set(UPSTREAM.records), "another domain")
            host.shut_down()

    def reboot(self) -> None:
        for host in self.hosts:
            host.reboot()
            host.output("systemctl is-active torrens-trust.timer")
            self.check_works(host)
            host.run(f"systemctl restart {host.name}")
            self.check_works(host)

    def timer_follows_rollover(self) -> None:
        for host in self.hosts:
            host.run("systemctl stop torrens-trust.timer torrens-trust")
        old = self.cluster.ds_records()[0].split()[-1]
        operators.roll_key(self.cluster, lambda: None, "--emergency")
        for host in self.hosts:
            host.clear_caches()
            self.check_rejected(host)
            host.run("systemctl start torrens-trust.timer")
            self.check_works(host)
            equal(host.run(f"grep -rl {old} /etc", check=False).stdout, "", "files with the old anchor")

    def roots_and_zones_need_consent(self) -> None:
        same = operators.add_root(self.cluster, "spare")
        for host in self.hosts:
            equal(host.update(), "0", "the service's exit status")
            assert host.trusts(same) and host.query("sub.names.example SOA").validated

        operators.add_zone(self.cluster, "corp.test")
        wider = operators.add_root(self.cluster, "more-zones")
        self.cluster.pass_proposal("retire-root", "2")
        for host in self.hosts:
            equal(host.update(), "1", "the service's exit status")
            host.fails("torrens trust update", "DNS answers for corp.test.", "certificates for corp.test.")
            assert not host.trusts(wider) and not host.trusts(same) and not host.query("corp.test SOA").validated
            contains(host.output("cat /var/log/root-changes"), "-/etc/ssl/certs/torrens-root-2.pem")
            with blocked_dns(host):
                host.fails(f"{INSTALL} --yes", "The changes were undone")
            self.check_works(host)
            assert host.update() == "1" and not host.trusts(wider)

            contains(terminal.run(host.wrap(INSTALL)).text, "corp.test. and below (NEW)", "Installed and tested")
            assert host.update() == "0" and host.trusts(wider) and host.query("corp.test SOA").validated

    def removed_zone(self) -> None:
        self.cluster.pass_proposal("remove-zone", "corp.test")
        for host in self.hosts:
            contains(host.output("torrens trust update 2>&1"), "corp.test. is no longer validated")

    def replaced_member(self) -> None:
        former = self.cluster.members[3]
        newcomer = operators.replace_member(self.cluster, 3)
        for host in self.hosts:
            equal(host.update(), "0", "the service's exit status")
            for text in (host.output(f"{AS_USER} torrens trust show"), host.output(f"cat {DIRECTORY}/unbound.conf")):
                assert newcomer.address in text and former.address not in text, text
            with blocked_dns(host, *(member.address for member in self.cluster.members[:3])):
                self.expect(host, f"new.any.{NAME}", self.genuine)
            self.check_works(host)

    def forced_recovery(self) -> None:
        members = self.cluster.members
        self.cluster.stop_all()
        for member in members:
            member.start(*(["--lost-disk"] if member in members[:2] else []))

        def await_decision(member: Member) -> None:
            eventually(lambda: contains(member.run("operator", "recover", check=False).stdout, "Sign decision"))

        concurrently(await_decision, members)
        for member in members[:3]:
            member.run("operator", "recover", "--yes", "--no-wait")
        concurrently(Member.await_ready, members)
        lookup = f"{AS_USER} torrens key lookup {NAME} --for ssh-user"
        for host in self.hosts:
            host.fails(f"{AS_USER} torrens trust accept-recovery --yes", "sudo")
            for command in (lookup, "torrens trust update", lookup):
                host.fails(command, "accept-recovery")
            self.check_works(host)
            dialogue = Dialogue(host, "torrens trust accept-recovery")
            dialogue.answer("[y/N] ", "y")
            examples = ("105120", "5f0c", "2026-12-30T09:14:02Z", "412")
            values = dict.fromkeys(examples, "…") | {f"replica-{it}": "replica-…" for it in (1, 2, 3)}
            Steps("relying/repair.md", "After a forced recovery").assert_output(dialogue.finish(), values)
            contains(host.output(lookup), "ssh-ed25519")
            equal(host.update(), "0", "the service's exit status")

    def silent_delegation(self) -> None:
        """Its timeouts must not count against the rest of the zone."""
        silent = self.lab.network.add_machine()
        records = ("silent NS ns.silent", f"ns.silent A {silent.address}")
        self.lab.run("torrens", "title", "add", NAME, "--key=alice.key", "--timeout=200", *records)

        def check(host: Workstation) -> None:
            self.lab.network.drop(host.machine, [silent])
            host.fails(f"timeout 45 sh -c 'until getent ahostsv4 www.silent.{NAME}; do sleep 1; done'")
            host.output(f"getent ahostsv4 healthy.any.{NAME}")

        concurrently(check, self.hosts)

    def change_options(self) -> None:
        host = self.hosts[1]
        host.run(f"systemctl start systemd-resolved; {INSTALL} --yes --resolver systemd-resolved")
        host.run(f"{INSTALL} --yes --resolver unbound; systemctl stop systemd-resolved")
        for host in self.hosts:
            host.run(f"{INSTALL} --yes --resolver none --no-roots")
            equal(host.update(), "0", "the service's exit status")
            self.expect(host, NAME, UPSTREAM)
            host.fails(f"curl -sS --resolve {NAME}:443:{self.server.address} https://{NAME}", "certificate problem")
            host.run(f"{INSTALL} --yes --resolver {host.name} --roots")
            self.check_works(host)

    def uninstall(self) -> None:
        for host in self.hosts:
            host.run("torrens trust uninstall --dry-run")
            self.check_works(host)
        self.cluster.stop_all()
        for host in self.hosts:
            host.fails("torrens trust update", "not confirmed")
            Steps("relying/relying.md", "Leave").assert_output(host.output("torrens trust uninstall"))
            self.check_restored(host)
            contains(host.output("torrens trust uninstall"), "No cluster is installed")

    def serve_new_certificate(self) -> None:
        server = self.server
        files = ("--csr", server.path("/csr"), "--out", server.path("/new-chain"))
        self.lab.run("torrens", "cert", "issue", NAME, "--key=alice.key", "--timeout=200", *files)
        web = "openssl s_server -www -port 443 -key /tls.key -cert /chain -cert_chain /chain"
        server.run(f"mv /new-chain /chain; systemctl restart web || systemd-run --unit=web {web}")
        eventually(lambda: contains(server.run("ss -ltn").stdout, ":443"))

    def check_works(self, host: Workstation) -> None:
        self.expect(host, NAME, self.genuine)
        contains(eventually(lambda: host.output(f"curl -fsS https://{NAME}")), "s_server")
        equal(eventually(lambda: host.output(f"ssh {NAME} hostname")), "server\n", "the host that ssh reached")
        self.expect(host, "elsewhere.example", UPSTREAM)

    @staticmethod
    def check_rejected(host: Workstation) -> None:
        # systemd-resolved 252 leaves the rejected records in its SERVFAIL response.
        eventually(lambda: equal(host.query(NAME).status, "SERVFAIL", f"{NAME} on {host.name}"))
        host.fails(f"curl -sS https://{NAME}", "Could not resolve host")
        host.fails(f"ssh {NAME} true", "Could not resolve hostname")

    def check_restored(self, host: Workstation) -> None:
        equal(host.snapshot() ^ self.snapshots[host.name], set(), f"changes to {host.name}")
        self.expect(host, NAME, UPSTREAM)
