"""A machine without Unbound that release 766affaf has joined, and that then gets the current package."""

from pathlib import Path

from drills.checks import contains, equal, eventually
from hosts.workstation import DIRECTORY, Workstation
from lab.lab import Lab

_PACKAGE_SCRIPT = Path(__file__).resolve().parents[2] / "deploy/package.sh"
_UNBOUND_PACKAGE = "/var/cache/apt/archives/unbound_*.deb"


class UpgradedWorkstation(Workstation):
    def __init__(self, lab: Lab, image: Path, release: Path) -> None:
        super().__init__(lab, image, "systemd-resolved", "upgraded")
        self.path("/usr/local/bin/torrens").unlink()
        self.copy(release, "/usr/bin/torrens")
        files = (lab.directory / "bin/torrens", self.path("/srv/torrens.deb"))
        lab.run(_PACKAGE_SCRIPT, *files, env={"DPKG_DEB_COMPRESSOR_TYPE": "none"})

    def join_and_upgrade(self, install: str) -> None:
        # apt finds these packages in the image's cache again.
        self.run("dpkg --purge unbound libnss-resolve")
        self.run(f"systemctl enable --now systemd-resolved; {install} --yes")
        self._check_restarts("dpkg --install /srv/torrens.deb", "relay")
        equal(self.update(), "1", "the service's exit status without Unbound")
        self.fails("torrens trust update", "Unbound is missing", "sudo torrens trust install")

    def migrate(self) -> None:
        other_dns = "cat /etc/resolv.conf; resolvectl dns | grep -v torrens"
        before = self.output(other_dns)
        contains(self.output("torrens trust install --dry-run"), "install the package unbound")
        self.run("torrens trust install --yes")
        equal(self.update(), "0", "the service's exit status")
        self._check_restarts("dpkg --install /srv/torrens.deb", "relay", "route")
        self._check_restarts(f"dpkg --install {_UNBOUND_PACKAGE}; torrens trust update", "unbound")
        equal(self.output(other_dns), before, "the machine's other DNS settings")
        for unit in ("unbound", "unbound-resolvconf"):
            self.fails(f"systemctl is-enabled {unit}", "disabled")
            self.fails(f"journalctl --quiet --unit {unit} | grep Start")

    def purge(self) -> None:
        root = self.lab.directory / "installed-root.pem"
        root.write_text(self.output(f"openssl x509 -in {DIRECTORY}/ca.pem"))
        assert self.trusts(root)
        contains(self.output("dpkg --purge torrens"), "stops trusting")
        assert not self.trusts(root)
        equal({line for line in self.snapshot() if "torrens" in line and ".d" not in line}, set(), "what is left")
        equal(self.output("find /etc -name 'torrens*' ! -type d"), "", "the files that are left")

    def _check_restarts(self, command: str, *services: str) -> None:
        def processes() -> set[str]:
            return {self.output(f"systemctl show --value -p MainPID torrens-trust-{it}").strip() for it in services}

        old = processes()
        self.run(command)
        eventually(lambda: equal(processes() & {"0", *old}, set(), f"processes that `{command}` did not restart"))
