"""A restart of systemd-resolved at the worst moment for ssh."""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from drills.checks import equal
from hosts.workstation import Workstation
from lab import wait
from lab.cluster import Member

_DROP_IN = "/run/systemd/system/systemd-resolved.service.d"


def check_pending_query(host: Workstation, name: str, address: str, members: Sequence[Member]) -> None:
    """Pauses the private Unbound, so that the SSHFP query is still pending when an update stops systemd-resolved."""
    # With a proxy, ssh looks up no address. The long timeout saves glibc's only retry, even if the update is slow.
    proxy = f'bash -c "exec 3<>/dev/tcp/{address}/22; cat <&3 & exec cat >&3" 2>/dev/null'
    ssh = f"RES_OPTIONS=timeout:30 ssh -o ProxyCommand='{proxy}' {name} true"
    unbound = host.output("systemctl show --value -p MainPID torrens-trust-unbound").strip()
    # The update must not wait for the paused Unbound.
    hosts_file = host.path("/etc/hosts")
    original = hosts_file.read_text()
    hosts_file.write_text(original + "".join(f"{member.address} {member.host}\n" for member in members))
    host.run(f"""
        mkdir -p {_DROP_IN}
        printf '[Service]\\nExecStartPre=+sh -c "kill -CONT {unbound}"\\n' >{_DROP_IN}/test.conf
        systemctl daemon-reload
        echo '; outdated' >>/etc/dnssec-trust-anchors.d/torrens.positive
        kill -STOP {unbound}
        resolvectl flush-caches
    """)

    def queued_bytes() -> int:
        return int(host.output("ss -Hlnu src 169.254.53.4:753").split()[1])

    with ThreadPoolExecutor(1) as pool:
        login = pool.submit(host.output, ssh)
        wait.until("the SSHFP query", queued_bytes)
        equal(host.update(), "0", "the service's exit status")
        login.result()
    host.run(f"rm -r {_DROP_IN}; systemctl daemon-reload")
    hosts_file.write_text(original)
