"""A machine with systemd-resolved that has run `torrens trust install`.

Its system directories are below `machine/`, and each command mounts them in a namespace of its own. `systemctl` only
records its arguments, `systemd-run` runs its script directly, and an Unbound answers at the address of systemd-resolved.
tests/hosts tests the real ones.
"""

import contextlib
import os
import re
import subprocess
from collections.abc import Iterator
from typing import Any

import owners
import proposals
import records
import signatures
from harness import Cli, expect
from prefixes import OWNED_ADDRESS

DIRECTORY = "var/lib/torrens-trust"
SHARED_STATE = f"--cluster /{DIRECTORY}/cluster.toml --state /{DIRECTORY}/state"
UNITS = "etc/systemd/system"
MIGRATE = "trust install --migrate"
NSSWITCH = "etc/nsswitch.conf"
# Only vpnc-script reads this line of nsswitch.conf.
VPNC_LINE = re.compile(r"^hosts-torrens: +resolve .*\n", re.MULTILINE)
RESOLV_CONF = "etc/resolv.conf"
# The link that frees the address of systemd-resolved on a migrated machine.
DROP_IN = "etc/systemd/resolved.conf.d/zz-torrens.conf"
BUNDLE = "etc/ssl/certs/ca-certificates.crt"
UNRELATED_ROOT = "usr/local/share/ca-certificates/unrelated.crt"
# The machine before the installation.
BASE_FILES = {
    "etc/ca-certificates.conf": "",
    RESOLV_CONF: "nameserver 127.0.0.53\noptions edns0 trust-ad\n",
    BUNDLE: "",
    UNRELATED_ROOT: "",
    "usr/local/bin/torrens": "",
    "usr/local/sbin/systemctl": '#!/bin/sh\necho "$@" >>"$HOME/systemctl.log"\n',
}
# What the machine shows of the package libnss-resolve.
PACKAGE_FILES = {
    NSSWITCH: "hosts: files resolve [!UNAVAIL=return] dns\n",
    "usr/local/sbin/dpkg-query": "#!/bin/sh\necho installed\n",
}
ENTER = """
mount --bind "$0" machine/usr/local/bin/torrens
mount -t tmpfs tmpfs /run
mkdir -p /run/systemd/system
mkdir /run/sbin
cp -L /usr/sbin/update-ca-certificates "$(command -v ip)" /run/sbin
printf '#!/bin/sh\\nwhile [ "$1" != sh ]; do shift; done\\nexec "$@"\\n' >/run/sbin/systemd-run
chmod +x /run/sbin/systemd-run
ln -s /bin/true /run/sbin/unbound-checkconf
ln -s /bin/true /run/sbin/resolvectl
[ ! -e has-unbound ] || touch /run/sbin/unbound
mount --bind /run/sbin /usr/sbin
for directory in var/lib usr/local etc; do mount --rbind "machine/$directory" "/$directory"; done
exec env -u TORRENS_CLUSTER /usr/local/bin/torrens "$@"
"""
RESOLVER = """
server:
  interface: 127.0.0.53
  username: ""
  chroot: ""
  directory: ""
  pidfile: ""
  use-syslog: no
"""


def prepare_network() -> None:
    """The resolver needs port 53, so the caller must have entered a new network namespace."""
    routes = subprocess.check_output(["ip", "route", "show", "table", "all"], text=True)
    expect(routes, "", "the routes of a new network namespace")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


class Machine(Cli):
    """Runs the binary of `cli` on the joined machine."""

    def __init__(self, cli: Cli) -> None:
        super().__init__(cli.name, cli.binary, cli.cluster)
        self.root = cli.cluster / "machine"
        self.is_migrated = (self.root / DROP_IN).is_symlink()

    def run(self, words: str, *more: str, **options: Any) -> subprocess.CompletedProcess[str]:
        unshare = ("unshare", "--mount", *(["--map-root-user"] if os.geteuid() else []))
        return self.cluster.run(*unshare, "sh", "-ec", ENTER, self.binary, *words.split(), *more, **options)

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            path = self.root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
            path.chmod(0o755 if text.startswith("#!") else 0o644)

    def install_packages(self) -> None:
        """Stands in for the installation of unbound and libnss-resolve."""
        (self.cluster / "has-unbound").touch()
        self.write(PACKAGE_FILES)

    def files(self) -> set[str]:
        paths = (path for path in self.root.rglob("*") if path.is_file() or path == self.root / DROP_IN)
        return {str(path.relative_to(self.root)) for path in paths}

    def configuration(self) -> tuple[set[str], list[str]]:
        """What a migration would change: the installed files, and where programs send their lookups."""
        paths = {path for path in self.files() if not path.startswith(f"{DIRECTORY}/state/")}
        texts = ((self.root / name).read_text() for name in (RESOLV_CONF, NSSWITCH))
        return paths, [VPNC_LINE.sub("", text) for text in texts]

    def has_vpnc_line(self) -> bool:
        return bool(VPNC_LINE.search((self.root / NSSWITCH).read_text()))

    def update(self, exit_code: int = 0) -> tuple[Any, list[str]]:
        """Returns the report, and its warnings other than the one that asks an unmigrated machine to migrate."""
        report = self("trust update", exit_code=exit_code)
        others = [warning for warning in report["warnings"] if MIGRATE not in warning]
        expect(
            len(report["warnings"]) - len(others),
            int(not self.is_migrated),
            f"requests to migrate in {report['warnings']}",
        )
        return report, others

    def trusts(self, chain: str) -> bool:
        command = f"openssl verify -no-CApath -no-CAstore -CAfile machine/{BUNDLE} -untrusted {chain} {chain}"
        return self.cluster.run(*command.split(), exit_code=None).returncode == 0

    @contextlib.contextmanager
    def resolver(self, configuration: str) -> Iterator[None]:
        (self.cluster / "resolver.conf").write_text(RESOLVER + configuration)
        with self.cluster.spawn("resolver", "unbound", "-d", "-c", "resolver.conf") as process:
            try:
                yield
            finally:
                process.kill()


def prepare(cli: Cli) -> tuple[Machine, tuple[str, str]]:
    """Returns a machine that has not joined, and the command that joins it."""
    machine = Machine(cli)
    for directory in ("var/lib", UNITS):
        (machine.root / directory).mkdir(parents=True)
    machine.write(BASE_FILES)
    machine.install_packages()
    # update-ca-certificates never writes an empty bundle.
    key = "-newkey ed25519 -nodes -keyout /dev/null"
    cli.cluster.run(*f"openssl req -x509 {key} -subj /CN=Unrelated -out machine/{UNRELATED_ROOT}".split())
    return machine, ("trust install cluster.toml --fingerprint", cli("trust show")["fingerprint"])


def create(cli: Cli) -> dict[str, str]:
    """Returns the target of each symbolic link that must be restored, because an archive has none."""
    machine, install = prepare(cli)
    with machine.resolver(machine(*install, "--dry-run")["files"][f"/{DIRECTORY}/unbound.conf"]):
        expect(machine(*install, "--yes")["settings"]["resolver"], "systemd-resolved", "the detected resolver")
    return {f"machine/{DROP_IN}": str((machine.root / DROP_IN).readlink())}


def add_validator(machine: Machine) -> None:
    """Release 766affaf installed no private Unbound. An update adds one behind systemd-resolved, once it can."""
    validator = machine.root / UNITS / "torrens-trust-unbound.service"
    _, (warning,) = machine.update(exit_code=1)
    expect(("trust install" in warning, validator.exists()), (True, False), "the update without Unbound")
    machine.install_packages()
    expect(machine.update()[0]["withheld"], [], "what exceeds the stored consent")
    expect(validator.exists(), True, "the private Unbound")


def check_takeover(machine: Machine) -> None:
    """The release's resolv.conf counts as intact, and an update notices a change of it."""
    path = machine.root / RESOLV_CONF
    sealed = path.read_text()
    path.write_text(f"{sealed}nameserver 127.0.0.54\n")
    _, (warning,) = machine.update(exit_code=1)
    assert f"/{RESOLV_CONF}" in warning, warning
    path.write_text(sealed)


def check(cli: Cli, fixture: dict[str, Any]) -> None:
    """Looks up keys, updates without migrating, follows the retirement of the outside root, and leaves the cluster."""
    machine = Machine(cli)
    owner = fixture["owner"]
    expect(machine.is_migrated, "links" in fixture, "whether the machine has migrated")
    chains = ("rolled.pem", f"{OWNED_ADDRESS}.pem")

    def look_up() -> None:
        records.expect_within(owners.look_up(machine, owner["pin"], SHARED_STATE), owner["keys"], "published keys")
        if signed := fixture.get("signatures"):
            keys = signatures.look_up(machine, signed["pin"], SHARED_STATE)
            records.expect_within(keys, signed["keys"], "endorsed keys")

    look_up()
    with machine.resolver((machine.root / DIRECTORY / "unbound.conf").read_text()):
        if not (cli.cluster / "has-unbound").exists():
            add_validator(machine)
        before = machine.configuration()
        unit = "resolver" if machine.is_migrated else "route"
        expect(f"{UNITS}/torrens-trust-{unit}.service" in before[0], True, f"the unit of the {unit}")
        report, warnings = machine.update()
        expect((report["withheld"], warnings), ([], []), "what exceeds the stored consent, and other warnings")
        expect(machine.configuration(), before, "the machine after an update")
        expect(machine.has_vpnc_line(), machine.is_migrated, "the line for vpnc-script after an update")
        expect(machine("trust install --yes")["result"], "installed", "the result of `trust install --yes`")
        expect(machine.configuration(), before, "the machine after `trust install --yes`")
        expect(machine.update()[0]["result"], "current", "the result of a second update")
        if machine.is_migrated:
            check_takeover(machine)
        expect([machine.trusts(it) for it in chains], [True, True], "trust in the own and the outside root")
        proposals.activate(cli)
        proposals.apply(cli, "retire-root 1")
        expect(machine.update()[0]["result"], "updated", "the result after a retirement")
        expect([machine.trusts(it) for it in chains], [True, False], "trust in the own and the retired root")
    look_up()

    machine("trust uninstall")
    expect(machine.files(), {*BASE_FILES, *PACKAGE_FILES}, "files after `trust uninstall`")
    originals = [BASE_FILES[RESOLV_CONF], PACKAGE_FILES[NSSWITCH]]
    expect(machine.configuration()[1], originals, "where programs send their lookups after `trust uninstall`")
    expect(machine.has_vpnc_line(), False, "the line for vpnc-script after `trust uninstall`")
    expect([machine.trusts(it) for it in chains], [False, False], "trust after `trust uninstall`")
