"""What every scenario with workstations needs: a cluster, a title, and the network's own resolver."""

from collections.abc import Callable

from drills.checks import equal, eventually
from hosts.workstation import Workstation
from lab.cluster import HTTP_PORT, Cluster
from lab.lab import Lab
from lab.network import CLIENT
from lab.resolver import Answer

NAME = "alice.names.example"
INSTALL = "torrens trust install"
# What the network's own resolver answers for every name.
UPSTREAM = Answer("NOERROR", False, ["192.0.2.99"])


class Site:
    def __init__(self, lab: Lab, algorithm: str, ca_algorithm: str = "p384") -> None:
        self.lab, self.algorithm = lab, algorithm
        self.ca_algorithm = ca_algorithm
        self.cluster = Cluster(lab)
        self.command = ""

    def steps(self) -> list[Callable[[], None]]:
        return [self.start_cluster]

    def start_cluster(self) -> None:
        self.cluster.found(
            algorithm=self.algorithm,
            policy='max-ttl = 2\nnotice = "0s"\nvalidity = "20d"\nrenewal = "2d"\nbackdating = "9d"',
            options=[f"--ca-algorithm={self.ca_algorithm}"],
        )
        self.cluster.start_all()
        url = f"https://{self.cluster.members[0].address}:{HTTP_PORT}"
        self.command = f"{INSTALL} {url} --fingerprint '{self.cluster.fingerprint()}'"
        self.start_resolver("upstream", CLIENT.address, UPSTREAM.records[0])

    def released_command(self) -> str:
        """The installation command for an earlier release."""
        return self.command.replace(self.cluster.fingerprint(), self.cluster.fingerprint(is_for_release=True))

    def start_resolver(self, name: str, address: str, answer: str, *more: str) -> None:
        """Its TTL is long, so that a stale cache shows."""
        options = ["-C/dev/null", "--no-resolv", "--no-hosts", "--local=/#/", "--log-queries", "--local-ttl=3600"]
        options += ["--bind-interfaces", f"--listen-address={address}", f"--address=/#/{answer}"]
        self.lab.spawn(name, "dnsmasq", "-d", *options, *more)

    def register(self, *records: str) -> None:
        self.lab.run("torrens", "key", "generate", "--out=alice.key")
        owner = (NAME, "--key=alice.key", "--timeout=200")
        self.lab.run("torrens", "title", "register", *owner)
        self.lab.run("torrens", "title", "set", *owner, *records)

    @staticmethod
    def expect(host: Workstation, question: str, answer: Answer) -> None:
        eventually(lambda: equal(host.query(question), answer, f"{question} on {host.name}"))
