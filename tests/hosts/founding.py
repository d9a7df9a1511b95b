"""Four operators install the package, and found, govern and repair a cluster at their terminals. A fifth joins."""

import contextlib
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
FOUND = Steps("deployment.md", "1. Invite the others").commands()[0].text
JOIN = Steps("deployment.md", "2. Join").commands()[0].text
JOIN_LATER = Steps("membership.md", "Add a member").only("network join").commands()[0].text
COPY_KEYS, LOCK_COPY = (it.text for it in Steps("deployment.md", "3. Confirm the plan").commands())
PROPOSE, REVIEW = (it.text for it in Steps("proposals.md", "Propose and approve").commands()[:2])
PROVE_SECRETS, PROVE_BACKUP, CHECK = (it.text for it in Steps("backup.md", "Check your secrets").commands())
RECOVER = Steps("backup.md", "Recover a member").commands()[0].text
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

    def begin(self, command: str, backups: str = BACKUPS) -> Dialogue:
        dialogue = Dialogue(self, command)
        dialogue.answer("Name of your organization", self.name.title())
        dialogue.answer("Public host name", f"{self.name}.{ZONE}")
        dialogue.answer("Public IP address", self.address)
        dialogue.answer("Directory for backups", backups)
        return dialogue

    def check_installation(self, backups: str = BACKUPS) -> None:
        for unit in ("torrens-replica", "torrens-backup.timer", "systemd-resolved"):
            self.run(f"systemctl is-enabled {unit}; systemctl is-active {unit}")
        equal(self.run("stat -c '%U %a' /etc/torrens/secrets.key").stdout, "root 600\n", "secrets.key")
        secrets = "-name secrets.key -o -name member.key -o -name 'root-share*' -o -name joining"
        equal(self.run(f"find /var/lib/torrens -maxdepth 1 {secrets}").stdout, "", "secrets that were left behind")
        self.run(f"torrens backup --verify $(ls -d {backups}/backup-* | tail -n 1)")

    def await_output(self, command: str, *expected: str) -> None:
        eventually(lambda: contains(self.run(command, check=False).stdout, *expected), 300)

    def run_with_passphrase(self, command: str, prompts: int) -> None:
        dialogue = Dialogue(self, command)
        for _ in range(prompts):
            dialogue.answer("Passphrase: ", PASSPHRASE)
        assert PASSPHRASE not in dialogue.finish(), "the terminal shows the passphrase"

    def review(self, *expected: str, fingerprint: str = "") -> None:
        dialogue = Dialogue(self, REVIEW)
        dialogue.answer("[y/N/q] ", "y")
        if fingerprint:
            dialogue.answer("told you: ", fingerprint)
        contains(dialogue.finish(), "Approved 1 of 1", *expected)

    def recover(self, procedure: str) -> str:
        dialogue = Dialogue(self, RECOVER)
        dialogue.expect("This loses")
        contains(dialogue.output(), f"Procedure: {procedure}\n")
        dialogue.answer("[y/N] ", "y")
        return dialogue.finish()


def store_root_share(dialogue: Dialogue, prompts: int = 2) -> Dialogue:
    dialogue.answer("Removable storage", "/media/usb")
    for _ in range(prompts):
        dialogue.answer("Passphrase: ", PASSPHRASE)
    return dialogue


class Scenario:
    def __init__(self, lab: Lab, image: Path, algorithm: str, containers: contextlib.ExitStack) -> None:
        names = ("hospital", "university", "archive", "exchange", "library")
        self.lab, self.command = lab, f"{FOUND} --algorithm {algorithm}"
        *self.founders, self.newcomer = (containers.enter_context(Server(lab, image, name)) for name in names)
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
            self.rejoin,
            self.emergency_rollover,
        ]

    def install(self) -> None:
        binary, package = self.lab.directory / "bin/torrens", self.lab.directory / "torrens.deb"
        self.lab.run(REPOSITORY / "deploy/package.sh", binary, package, env={"DPKG_DEB_COMPRESSOR_TYPE": "none"})
        concurrently(lambda host: host.install(package), [*self.founders, self.newcomer])
        records = "".join(f"@ NS {host.name}\n{host.name} A {host.address}\n" for host in self.founders)
        apex = f"$ORIGIN {ZONE}.\n$TTL 60\n@ SOA hospital hostmaster 1 3600 600 432000 60\n"
        self.founders[0].write(f"/root/{ZONE}.zone", apex + records)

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
        dialogues = [store_root_share(hosts[0].begin(self.command, backups=""))]
        contains(dialogues[0].output(), "on the replica's own disk")
        commands = [self.command]
        for host in hosts[1:]:
            commands.append(JOIN.replace("INVITATION", dialogues[0].expect(r"(torrens-join:\S+)\n")[1]))
            dialogues.append(store_root_share(host.begin(commands[-1])))
        equal(len({it.expect(r"Plan fingerprint: (.{49})\n")[1] for it in dialogues}), 1, "different fingerprints")

        # One operator first declines, and another's service cannot start.
        dialogues[1].answer("[y/N] ", "")
        contains(dialogues[1].finish(1), "did not confirm")
        dialogues[1] = store_root_share(Dialogue(hosts[1], f"{commands[1]} --backups {BACKUPS}"), prompts=1)
        fault = "/etc/systemd/system/torrens-replica.service.d/fault.conf"
        hosts[3].write(fault, "[Service]\nEnvironment=TORRENS_OPTIONS=--unknown\n")
        for dialogue in dialogues:
            dialogue.answer("[y/N] ", "y")
        contains(dialogues[3].finish(2), "the replica has stopped")
        hosts[3].run(f"rm {fault}")
        dialogues[3] = Dialogue(hosts[3], commands[3])

        results = {tuple(re.findall(r"(?m)^(?:.* IN DS |torrens trust add ).*", it.finish())) for it in dialogues}
        ((self.ds, self.trust),) = results
        for host in hosts:
            host.check_installation("/var/backups/torrens" if host is hosts[0] else BACKUPS)
            host.run("grep LOCKED /media/usb/root-share.key")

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
        last.await_output(f"dig +short @{last.address} {ZONE} MX", f"10 mail.{ZONE}.")
        contains(Dialogue(last, REVIEW).finish(), "No proposal awaits")

    def check_secrets(self) -> None:
        careless, host = self.founders[0], self.founders[3]
        careless.await_output("torrens status", "on the replica's own disk")
        contains(Dialogue(careless, "torrens operator check --backup /var/backups/torrens").finish(1), "own disk")

        host.await_output("torrens status", "is due for a check")
        host.run(COPY_KEYS)
        host.run_with_passphrase(LOCK_COPY, prompts=2)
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
        contains(Dialogue(host, RECOVER).finish(2), "Put any copy of it, however old, in /etc/torrens")
        host.run("cp /media/usb/keys/secrets.key /etc/torrens")
        host.run_with_passphrase("torrens operator unlock", prompts=1)
        contains(host.recover("restore"), BACKUPS, "The replica is ready")
        self.check_recovered(host)

    def later_member(self) -> None:
        command = JOIN_LATER.replace("torrens.example.org", self.founders[2].address)
        command = re.sub(r'".*"', self.trust[self.trust.index('"') :], command)
        dialogue = self.newcomer.begin(command)
        proposal = self.founders[0].run(dialogue.expect(r"torrens proposal new .*\n")[0]).stdout.strip()
        fingerprint = dialogue.expect(r"who approves: (.*)\n")[1]
        dialogue.kill()
        dialogue = Dialogue(self.newcomer, f"{command} --backups {BACKUPS}")
        for host in self.founders[1:3]:
            host.review(proposal[:8], fingerprint)
        contains(dialogue.finish(), "This machine is a member")
        contains(Dialogue(self.newcomer, command).finish(), "This machine is a member")
        self.newcomer.check_installation()
        self.check_validates(self.newcomer)

    def rejoin(self) -> None:
        *others, host = self.newcomer, *self.founders
        for member in (*others, host):
            member.await_output(f"curl -s http://{member.address}:5304/readyz", "ok\n")
        host.run(f"systemctl stop torrens-replica torrens-backup; rm -r /var/lib/torrens/shares {BACKUPS}/*")
        ((request, fingerprint),) = re.findall(r"(torrens-\S+)\nfingerprint (.*)\n", host.recover("rejoin"))
        others[0].run(f"torrens proposal new rejoin {request}")
        for member in others[1:]:
            member.review("(not shown)", fingerprint=fingerprint)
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
        host.run("systemctl start torrens-backup")
        host.check_installation()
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
