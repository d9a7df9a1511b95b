"""Four operators install the package, and found, govern and repair a cluster at their terminals. A fifth joins."""

import contextlib
import json
import re
from collections.abc import Callable
from pathlib import Path

from drills.checks import concurrently, contains, equal, eventually
from drills.manual import REPOSITORY, Steps
from drills.terminal import PASSPHRASE
from hosts.container import Container
from hosts.dialogue import Dialogue
from lab.lab import Lab

ZONE = "names.example"
FOUND = Steps("operators/deployment.md", "1. Invite the others").commands()[0].text
JOIN = Steps("operators/deployment.md", "2. Join").commands()[0].text
JOIN_LATER = Steps("operators/membership.md", "Add a member").only("network join").commands()[0].text
PROPOSE, REVIEW = (it.text for it in Steps("operators/proposals.md", "Propose and approve").commands()[:2])
PROVE_SECRETS, PROVE_BACKUP, CHECK = (it.text for it in Steps("operators/backup.md", "Check your secrets").commands())
RECOVER = Steps("on-call/recovery.md", "Recover a member").commands()[0].text
RECOVER_HOST = Steps("on-call/recovery.md", "Recover on a new host").commands()[0].text
ERASE_SHARES = Steps("operators/backup.md", "Backups and epochs").commands()[0].text
KEY_COPY = "/media/usb/keys"
BACKUPS = "/mnt/backup/torrens"


class Server(Container):
    """Runs systemd-resolved, and has separate file systems for removable storage and backups."""

    def install(self, package: Path) -> None:
        self.write("/etc/systemd/resolved.conf", "[Resolve]\nFallbackDNS=\nLLMNR=no\n")
        self.add_disk("/media/usb")
        self.add_disk("/mnt/backup")
        self.path("/etc/resolv.conf").symlink_to("../run/systemd/resolve/stub-resolv.conf")
        self.copy(package, "/root/torrens.deb")
        self.boot()
        self.run("systemctl enable --now systemd-resolved; dpkg --install /root/torrens.deb; rm /root/torrens.deb")

    def begin(self, command: str, backups: str = BACKUPS, mistyped: str = "", is_nat: bool = False) -> Dialogue:
        dialogue = Dialogue(self, command)
        dialogue.answer("Name of your organization", self.name.title())
        dialogue.answer("Public host name", f"{self.name}.{ZONE}")
        if mistyped:
            dialogue.answer("Public IP address", mistyped)
            dialogue.answer("does not have the address", self.address if is_nat else "")
        if not is_nat:
            dialogue.answer("Public IP address", self.address)
        dialogue.answer("Directory for backups", backups)
        return dialogue

    def check_installation(self, backups: str = BACKUPS) -> None:
        for unit in ("torrens-replica", "torrens-backup.timer", "torrens-backup.path", "systemd-resolved"):
            self.run(f"systemctl is-enabled {unit}; systemctl is-active {unit}")
        equal(self.run("stat -c '%U %a' /etc/torrens/secrets.key").stdout, "root 600\n", "secrets.key")
        secrets = "-name secrets.key -o -name member.key -o -name 'root-share*' -o -name joining"
        equal(self.run(f"find /var/lib/torrens -maxdepth 1 {secrets}").stdout, "", "secrets that were left behind")
        self.run(f"torrens backup --verify $(ls -d {backups}/backup-* | tail -n 1)")

    def await_output(self, command: str, *expected: str) -> None:
        eventually(lambda: contains(self.run(command, check=False).stdout, *expected), 300)

    def await_checks(self) -> None:
        def check() -> None:
            results = json.loads(self.run("torrens status --json", check=False).stdout).get("operator_checks") or {}
            equal([results.get(item, {}).get("result") for item in ("key-copy", "backup")], ["ok"] * 2, "the checks")

        eventually(check, 300)

    def run_with_passphrase(self, command: str, prompts: int) -> None:
        dialogue = type_passphrase(Dialogue(self, command), prompts)
        assert PASSPHRASE not in dialogue.finish(), "the terminal shows the passphrase"

    def review(self, *expected: str, fingerprint: str = "") -> str:
        dialogue = Dialogue(self, REVIEW)
        dialogue.answer("[y/N/q] ", "y")
        if fingerprint:
            dialogue.answer("told you: ", fingerprint)
        contains(dialogue.finish(), "Approved 1 of 1", *expected)
        return dialogue.output()

    def recover(self, procedure: str) -> str:
        dialogue = Dialogue(self, RECOVER)
        dialogue.expect("This loses")
        contains(dialogue.output(), f"Procedure: {procedure}\n")
        dialogue.answer("[y/N] ", "y")
        return dialogue.finish()


def choose_storage(dialogue: Dialogue) -> Dialogue:
    dialogue.answer("Removable storage", "/media/usb")
    dialogue.answer(f"[{KEY_COPY}]: ", "")
    return dialogue


def type_passphrase(dialogue: Dialogue, prompts: int = 2) -> Dialogue:
    for _ in range(prompts):
        dialogue.answer("Passphrase: ", PASSPHRASE)
    return dialogue


class Scenario:
    def __init__(self, lab: Lab, image: Path, algorithm: str, containers: contextlib.ExitStack) -> None:
        names = ("hospital", "university", "archive", "exchange", "library")
        self.lab, self.command = lab, f"{FOUND} --algorithm {algorithm} --delegation private"
        *self.founders, self.newcomer = (containers.enter_context(Server(lab, image, name)) for name in names)
        self.spares = [containers.enter_context(Server(lab, image, f"spare{number}")) for number in (1, 2)]
        self.ds = self.trust = ""

    def steps(self) -> list[Callable[[], None]]:
        return [
            self.install,
            self.refusals,
            self.found,
            self.printed_anchors_work,
            self.reboot,
            self.approve,
            self.check_secrets,
            self.recover,
            self.later_member,
            self.new_shares,
            self.blank_host,
            self.rejoin,
            self.blank_host_without_backup,
            self.emergency_rollover,
        ]

    def install(self) -> None:
        binary, package = self.lab.directory / "bin/torrens", self.lab.directory / "torrens.deb"
        self.lab.run(REPOSITORY / "deploy/package.sh", binary, package, env={"DPKG_DEB_COMPRESSOR_TYPE": "none"})
        concurrently(lambda host: host.install(package), [*self.founders, self.newcomer, *self.spares])
        records = "".join(f"@ NS {host.name}\n{host.name} A {host.address}\n" for host in self.founders)
        apex = f"$ORIGIN {ZONE}.\n$TTL 60\n@ SOA hospital hostmaster 1 3600 600 432000 60\n"
        self.founders[0].write(f"/root/{ZONE}.zone", apex + records + "printer A 192.0.2.9\n")

    def refusals(self) -> None:
        host = self.founders[0]
        command = f"{self.command} --name Hospital --address {host.address}"
        for options, expected in [
            ("--listen ::", "systemd-resolved"),
            ("--backups /etc", "new or empty directory"),
            ("--backups /home/backups", "cannot use /home"),
            ("--backups '/mnt/100%'", "only letters"),
            ("--backups /mnt/missing/torrens", "does not exist"),
        ]:
            contains(Dialogue(host, f"{command} {options}").finish(2), expected)
        host.write("/etc/torrens/secrets.key", "earlier keys")
        contains(Dialogue(host, command).finish(2), "keys of another member")
        host.run("grep earlier /etc/torrens/secrets.key; rm /etc/torrens/secrets.key")
        equal(host.run("ls -A /var/lib/torrens").stdout, "", "the replica's directory")

    def found(self) -> None:
        hosts = self.founders
        first = choose_storage(hosts[0].begin(self.command, backups=""))
        for mistake in ("short", PASSPHRASE, "several unrelated worms"):
            first.answer("Passphrase: ", mistake)
        type_passphrase(first).answer("Encrypt the registry key", "")
        contains(first.output(), "on the replica's own disk", "at least 12 characters", "do not match")
        commands = [
            self.command,
            *(JOIN.replace("INVITATION", first.expect(r"(torrens-join:\S+)\n")[1]) for _ in hosts[1:]),
        ]

        # One operator is interrupted. Two mistype their addresses, and one of those takes that for NAT.
        interrupted = choose_storage(hosts[1].begin(commands[1]))
        interrupted.expect("Passphrase: ")
        interrupted.kill()
        dialogues = [first, type_passphrase(Dialogue(hosts[1], commands[1]))]
        for seat in (2, 3):
            dialogue = hosts[seat].begin(commands[seat], mistyped=self.spares[0].address, is_nat=seat == 3)
            dialogues.append(type_passphrase(choose_storage(dialogue)))
        dialogues[3].expect("the inviter cannot reach this machine")
        dialogues[3].answer("Public host name", "")
        dialogues[3].answer("Public IP address", hosts[3].address)
        equal(len({it.expect(r"Plan fingerprint: (.{49})\n")[1] for it in dialogues}), 1, "different fingerprints")

        # One operator first declines, and another's service cannot start.
        dialogues[1].answer("[y/N] ", "")
        contains(dialogues[1].finish(1), "did not confirm")
        dialogues[1] = type_passphrase(Dialogue(hosts[1], commands[1]), prompts=1)
        fault = "/etc/systemd/system/torrens-replica.service.d/fault.conf"
        hosts[3].write(fault, "[Service]\nEnvironment=TORRENS_OPTIONS=--unknown\n")
        for dialogue in dialogues:
            dialogue.answer("[y/N] ", "y")
        contains(dialogues[3].finish(2), "the replica has stopped")
        hosts[3].run(f"rm {fault}")
        dialogues[3] = Dialogue(hosts[3], commands[3])

        results = {tuple(re.findall(r"(?m)^(?:.* IN DS |torrens trust add ).*", it.finish())) for it in dialogues}
        ((self.ds, self.trust),) = results
        Steps("operators/deployment.md", "1. Invite the others").assert_output(first.output())
        Steps("operators/deployment.md", "3. Confirm the plan").assert_output(first.output(), {})
        for host in hosts:
            host.check_installation("/var/backups/torrens" if host is hosts[0] else BACKUPS)
            host.run(f"grep LOCKED /media/usb/root-share.key; grep LOCKED {KEY_COPY}/secrets.key")
        hosts[0].run("grep LOCKED /media/usb/plan.registry.key")

        process = "systemctl show -p MainPID torrens-replica"
        before = hosts[0].run(process).stdout
        contains(Dialogue(hosts[0], self.command).finish(), "already founded", self.trust)
        equal(hosts[0].run(process).stdout, before, "the replica after a repeated command")

    def printed_anchors_work(self) -> None:
        self.lab.run("sh", "-c", self.trust)
        eventually(lambda: contains(self.lab.run("torrens", "status", check=False).stdout, "All is well"), 300)
        for host in self.founders:
            self.check_validates(host)
            self.check_https(host)

    def reboot(self) -> None:
        host = self.founders[0]
        host.shut_down()
        host.boot()
        self.check_validates(host)
        host.check_installation("/var/backups/torrens")

    def approve(self) -> None:
        proposal = self.founders[0].run(PROPOSE).stdout[:8]
        for host in self.founders[1:3]:
            host.await_output("journalctl -u torrens-replica", proposal, REVIEW)
            host.await_output("torrens status", proposal, REVIEW)
            host.review("New mail server", f"mail.{ZONE}")
        last = self.founders[3]
        last.await_output(f"dig +short @{last.address} {ZONE} MX", f"20 mail.{ZONE}.")
        contains(Dialogue(last, REVIEW).finish(), "No proposal awaits")

    def check_secrets(self) -> None:
        careless, host = self.founders[0], self.founders[3]
        careless.await_output("torrens status", "on the replica's own disk")
        contains(Dialogue(careless, "torrens operator check --backup /var/backups/torrens").finish(1), "own disk")

        careless.run_with_passphrase("torrens operator check --registry-key /media/usb/plan.registry.key", prompts=1)
        careless.run_with_passphrase(
            f"torrens title add printer.{ZONE} --key /media/usb/plan.registry.key '@ TXT a'", prompts=1
        )

        # Founding has proved everything.
        host.await_output("torrens status", "All is well")
        offline = f"unshare --net {PROVE_SECRETS.replace('--approval-key approval.key ', '')}"
        host.run_with_passphrase(offline, prompts=2)
        Dialogue(host, PROVE_BACKUP.replace("mirror", BACKUPS)).finish()
        equal(re.findall(r"(?m)^ *(ok|due|failed) ", Dialogue(host, CHECK).finish()), ["ok"] * 4, "the checks")
        host.await_output("torrens status", "All is well")

    def recover(self) -> None:
        host = self.founders[3]
        contains(Dialogue(host, RECOVER).finish(), "Procedure: none")
        for damage, procedure in [("", "restart"), ("rm -r /var/lib/torrens/data", "lost-disk")]:
            host.run(f"systemctl stop torrens-replica; {damage}")
            self.founders[1].await_output("torrens status", "Problem: ", RECOVER)
            contains(host.recover(procedure), "The replica is ready")
            host.await_output("torrens status", "All is well")

        # Only the backups and the removable storage survive.
        host.run("systemctl stop torrens-replica; rm -r /var/lib/torrens /etc/torrens/secrets.key")
        contains(Dialogue(host, f"{RECOVER} --yes").finish(2), "secrets.key is missing", "--key-copy")
        dialogue = Dialogue(host, RECOVER)
        dialogue.answer("your copy of secrets.key", KEY_COPY)
        type_passphrase(dialogue, prompts=1).answer("[y/N] ", "y")
        contains(dialogue.finish(), "Procedure: restore", BACKUPS, "The replica is ready")
        self.check_recovered(host)

    def later_member(self) -> None:
        command = JOIN_LATER.replace("torrens.example.org", self.founders[2].address)
        command = re.sub(r'".*"', self.trust[self.trust.index('"') :], command)
        dialogue = self.newcomer.begin(command)
        dialogue.answer("encrypted copy of secrets.key", KEY_COPY)
        type_passphrase(dialogue)
        # Only the replica's request can start a backup from here on.
        self.founders[3].write(
            "/etc/systemd/system/torrens-backup.timer.d/never.conf", "[Timer]\nOnCalendar=\nOnActiveSec=1y\n"
        )
        self.founders[3].run("systemctl daemon-reload; systemctl restart torrens-backup.timer")
        proposed = self.founders[0].run(dialogue.expect(r"torrens proposal new .*\n")[0])
        contains(proposed.stderr, "your off-site backup is unproved")
        proposal = proposed.stdout.strip()
        fingerprint = dialogue.expect(r"who approves: (.*)\n")[1]
        dialogue.kill()
        dialogue = type_passphrase(Dialogue(self.newcomer, command))
        for host in self.founders[1:3]:
            assert "unproved" not in host.review(proposal[:8], fingerprint), "an automatic backup does not count"
        contains(dialogue.finish(), "This machine is a member")
        contains(Dialogue(self.newcomer, command).finish(), "This machine is a member")
        self.newcomer.check_installation()
        self.check_validates(self.newcomer)

    def new_shares(self) -> None:
        careless, host = self.founders[0], self.founders[3]
        host.await_output(f"cat {BACKUPS}/backup-*/backup.json", '"epoch": 1')
        host.await_output("torrens status", "copy of secrets.key has superseded shares", "erase-shares --key-copy")
        host.run(f"cp -a {KEY_COPY} /media/usb/old")
        for member in self.founders:
            member.await_output("ls /var/lib/torrens", "unerased-shares.json")
            dialogue = Dialogue(member, ERASE_SHARES)
            Steps("operators/backup.md", "Backups and epochs").assert_output(
                type_passphrase(dialogue, prompts=1).finish()
            )
            member.run("cmp /etc/torrens/secrets.key /run/credentials/torrens-replica.service/secrets.key")
            member.await_output(f"curl -s http://{member.address}:5304/readyz", "ok\n")
        host.await_checks()
        old = Dialogue(host, "torrens operator check --key-copy /media/usb/old")
        contains(type_passphrase(old, prompts=1).finish(1), "has the founding shares")

        careless.await_output("torrens status", f"{RECOVER} --backups DIR")
        careless.run(f"{RECOVER} --backups {BACKUPS} --yes")
        careless.check_installation()
        careless.await_checks()

    def blank_host(self) -> None:
        host = self.replace_host(3, "/media/usb", "/mnt/backup")
        dialogue = type_passphrase(Dialogue(host, RECOVER_HOST), prompts=1)
        dialogue.answer("Public IP address", host.address)
        dialogue.answer("[y/N] ", "y")
        contains(dialogue.finish(), "Procedure: restore", f"automatic backups in {BACKUPS}")
        Steps("on-call/recovery.md", "Recover on a new host").assert_output(
            dialogue.output(), {"192.0.2.7": host.address, "3": "…"}
        )
        self.complete_move(host, dialogue.output())
        self.check_recovered(host)
        host.await_output(f"cat $(ls -d {BACKUPS}/backup-* | tail -n 1)/replica.toml", f"{host.address}:53")

    def blank_host_without_backup(self) -> None:
        host = self.replace_host(2, "/media/usb")
        host.run(f"curl -fsS -o /root/cluster.toml http://{self.founders[0].address}:5304/cluster.toml")
        dialogue = type_passphrase(Dialogue(host, f"{RECOVER} --cluster cluster.toml --key-copy {KEY_COPY}"), prompts=1)
        dialogue.answer("Public IP address", host.address)
        dialogue.answer("Directory for backups", BACKUPS)
        dialogue.answer("[y/N] ", "y")
        contains(dialogue.finish(), "Procedure: rejoin")
        self.complete_move(host, dialogue.output())
        self.approve_rejoin(host, dialogue.output(), "--shares-destroyed")
        self.check_recovered(host)

    def replace_host(self, seat: int, *disks: str) -> Server:
        """Only these disks survive. Their files belong to a user that the new host does not have."""
        old, new = self.founders[seat], self.spares.pop()
        old.shut_down()
        for disk in disks:
            self.lab.run("cp", "-a", f"{old.path(disk)}/.", new.path(disk))
            new.run(f"chown -R 4711 {disk}/*")
        new.name, self.founders[seat] = old.name, new
        return new

    def complete_move(self, host: Server, output: str) -> None:
        (proposal,) = re.findall(r"(?m)^torrens proposal new member .*", output)
        host.await_output("torrens status", proposal)
        host.run(proposal)
        for member in (*self.founders[:2], self.newcomer):
            member.review(host.address)
        host.await_output(f"dig +short @{self.newcomer.address} {host.name}.{ZONE}", f"{host.address}\n")
        assert proposal not in host.run("torrens status").stdout, "status repeats the proposal"

    def approve_rejoin(self, host: Server, output: str, options: str = "") -> None:
        ((request, fingerprint),) = re.findall(r"(torrens-\S+)\nfingerprint (.*)\n", output)
        self.newcomer.run(f"torrens proposal new rejoin {request} {options}")
        for member in self.founders:
            if member is not host:
                member.review("(not shown)", fingerprint=fingerprint)

    def rejoin(self) -> None:
        *others, host = self.newcomer, *self.founders
        for member in (*others, host):
            member.await_output(f"curl -s http://{member.address}:5304/readyz", "ok\n")
        host.run(f"systemctl stop torrens-replica torrens-backup; rm -r /var/lib/torrens/shares {BACKUPS}/*")
        self.approve_rejoin(host, host.recover("rejoin"))
        self.check_recovered(host)

    def emergency_rollover(self) -> None:
        host, old = self.founders[0], self.ds
        host.run(f"torrens proposal new roll-key {ZONE} --emergency")
        for member in self.founders[1:]:
            member.review(ZONE)
        host.await_output(f"torrens ds | grep -v {old.split()[-1]}", " IN DS ")
        (self.ds,) = set(re.findall(r".* IN DS .*", host.run("torrens ds").stdout)) - {old}
        self.check_validates(self.founders[3])

    def check_recovered(self, host: Server) -> None:
        self.check_https(host)
        self.check_validates(host)
        host.await_checks()
        eventually(host.check_installation)
        equal(host.run("find /var/lib/torrens ! -user torrens").stdout, "", "files that the service does not own")

    def check_validates(self, host: Server) -> None:
        *_, tag, algorithm, digest_type, digest = self.ds.split()
        host.write(
            "/root/anchor", f'trust-anchors {{ {ZONE}. static-ds {tag} {algorithm} {digest_type} "{digest}"; }};'
        )
        delv = f"delv @{host.address} -a /root/anchor +root={ZONE} archive.{ZONE}"
        host.await_output(delv, "; fully validated")

    def check_https(self, host: Server) -> None:
        api = f"{host.name}.{ZONE}:5304"
        curl = f"curl -sS --cacert /var/lib/torrens/trust/ca.pem --resolve {api}:{host.address} https://{api}/readyz"
        eventually(lambda: equal(host.run(curl, check=False).stdout, "ok\n", f"HTTPS on {host.name}"), 300)
