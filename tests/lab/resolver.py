"""A validating Unbound, which is the system resolver of every machine."""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from lab import wait
from lab.cluster import Cluster
from lab.lab import Lab, Process, stop
from lab.network import CLIENT


@dataclass(frozen=True)
class Answer:
    status: str  # The response code, such as NOERROR, or TIMEOUT.
    validated: bool
    records: list[str]  # The RDATA of the answer section, without signatures.

    @staticmethod
    def from_dig(output: str) -> "Answer":
        """Parses the output of `dig +noall +comments +answer`."""
        status = re.search(r"status: (\w+)", output)
        records = [line.split(None, 4)[4] for line in output.splitlines() if line and not line.startswith(";")]
        return Answer(status[1] if status else "TIMEOUT", bool(re.search(r"flags:[^;]* ad\b", output)), records)


class Resolver:
    """Resolves one zone and refuses all other names. Remembers failures for only a second or two."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        # Further lines for the `server` clause.
        self.settings: list[str] = []
        self._process: Process | None = None

    def take_over(self, cluster: Cluster) -> None:
        """Trusts a running cluster's current keys, and becomes the only source of its members' addresses."""
        self.start(cluster.zone, [member.address for member in cluster.members], cluster.ds_records())
        wait.until("a validated answer", lambda: self.query(cluster.members[0].host, "A").validated)
        self._lab.set_hosts({})

    def start(self, zone: str, servers: Iterable[str], anchors: Iterable[str], memory: int = 2) -> None:
        """Starts or restarts with an empty cache, at the lab's clock offset.

        `anchors` are DS or DNSKEY records. It avoids a server that does not answer for `memory` seconds.
        """
        self.stop()
        lines = [
            "server:",
            f"interface: {CLIENT.address}",
            f"access-control: {CLIENT.address}/24 allow",
            f'directory: "{self._lab.directory}"',
            'username: ""',
            'chroot: ""',
            'pidfile: ""',
            "use-syslog: no",
            "log-time-ascii: yes",
            "do-ip6: no",
            "val-log-level: 2",
            "val-bogus-ttl: 1",
            # By default, Unbound drops a reply that took over 1.9 seconds, whatever the timeout of the query.
            "discard-timeout: 0",
            f"infra-host-ttl: {memory}",
            'local-zone: "." refuse',
            f'local-zone: "{zone}." transparent',
            *(f'trust-anchor: "{" ".join(anchor.split())}"' for anchor in anchors),
            *self.settings,
            "stub-zone:",
            f"name: {zone}",
            *(f"stub-addr: {server}" for server in servers),
        ]
        configuration = self._lab.directory / "unbound.conf"
        configuration.write_text("\n".join(lines) + "\n")
        self._process = self._lab.spawn("unbound", "unbound", "-d", "-c", configuration)
        wait.until("Unbound to start", lambda: self.query("localhost", "A").status != "TIMEOUT", 30)

    def stop(self) -> None:
        if self._process is not None:
            stop(self._process)
            self._process = None

    def query(self, name: str, kind: str, timeout: int = 3) -> Answer:
        options = ("+noall", "+comments", "+answer", "+adflag", "+tries=1", f"+timeout={timeout}")
        output = self._lab.dig(CLIENT.address, *options, name, kind)
        return Answer.from_dig(output)
