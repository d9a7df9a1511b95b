"""Builds the containers' root file system. This is the only step that uses the network."""

import fcntl
import hashlib
import shutil
import subprocess
from pathlib import Path
from typing import TextIO

SUITES = {12: "bookworm", 13: "trixie"}
PACKAGES = (
    "systemd,systemd-sysv,dbus,systemd-resolved,unbound,ca-certificates,curl,iproute2,openssh-client,openssh-server,"
    "bind9-dnsutils,dnsmasq-base,bind9,libnss-resolve,libgflags2.2,libsnappy1v5,"
    "libnss-myhostname,network-manager,libpam-systemd,isc-dhcp-client,strace"
)
# The binary is built for Debian 12, so every image gets this package from that release.
ROCKSDB = "librocksdb7.8"
# These are only downloaded, for the scenario that installs them.
VPN_CLIENTS = ("vpnc-scripts", "openvpn", "openvpn-systemd-resolved", "wireguard-tools")
OPENVPN_2_7 = "openvpn/trixie-backports"
# Each test enables those that it needs.
DISABLED = (
    "systemd-resolved",
    "unbound",
    "unbound-resolvconf",
    "named",
    "NetworkManager",
    "NetworkManager-wait-online",
    "NetworkManager-dispatcher",
    "ssh",
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
)


def mirror() -> str:
    """The Debian archive that this machine's apt uses."""
    command = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian"]
    if not (found := subprocess.check_output(command, text=True).split()):
        raise SystemExit("apt knows no Debian archive: run `apt-get update` on a Debian machine")
    return found[0]


def _download_vpn_clients(root: Path, suite: str, log: TextIO) -> None:
    download = ("install", "--yes", "--download-only", "--no-install-recommends")
    commands = [("update",), (*download, *VPN_CLIENTS)]
    if suite == "trixie":
        (root / "etc/apt/sources.list.d/backports.list").write_text(f"deb {mirror()} trixie-backports main\n")
        commands.append((*download, OPENVPN_2_7))
    shutil.copy("/etc/resolv.conf", root / "etc")
    for command in commands:
        subprocess.run(["chroot", root, "apt-get", *command], stdout=log, stderr=log, check=True)
    (root / "etc/resolv.conf").unlink()


def build(cache: Path, debian: int) -> Path:
    """Returns the image, which is built unless `cache` has it."""
    suite, donor = SUITES[debian], None if debian == 12 else build(cache, 12)
    contents = repr((PACKAGES, DISABLED, VPN_CLIENTS, OPENVPN_2_7))
    image = cache.resolve() / f"{suite}-{hashlib.sha256(contents.encode()).hexdigest()[:12]}"
    cache.mkdir(mode=0o700, parents=True, exist_ok=True)
    with (cache / "debootstrap.log").open("a") as log:
        fcntl.flock(log, fcntl.LOCK_EX)
        if not image.exists():
            print(f"building {image}, which takes a few minutes; see {log.name}", flush=True)
            partial = image.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            packages = PACKAGES if donor else f"{PACKAGES},{ROCKSDB}"
            options = ["--variant=minbase", f"--include={packages}", suite, str(partial), mirror()]
            subprocess.run(["unshare", "--mount", "debootstrap", *options], stdout=log, stderr=log, check=True)
            if donor:
                (archive,) = donor.glob(f"var/cache/apt/archives/{ROCKSDB}_*.deb")
                shutil.copy(archive, partial / "tmp/rocksdb.deb")
                subprocess.run(["chroot", partial, "dpkg", "-i", "/tmp/rocksdb.deb"], stdout=log, check=True)
            subprocess.run(["systemctl", f"--root={partial}", "disable", *DISABLED], stderr=log, check=True)
            (partial / "etc/resolv.conf").unlink()
            _download_vpn_clients(partial, suite, log)
            (partial / "etc/machine-id").write_text("")
            partial.rename(image)
    return image
