"""The reverse zone, and the owners of its prefixes."""

import itertools
import re
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from urllib.parse import quote

from chaos import dns, tasks
from chaos.authority import Authority
from chaos.checker import RESUME_SECONDS
from chaos.clients import Clients
from chaos.history import Contest, FinalPrefixes, Recorder, ReverseWrite
from chaos.operators import PATIENCE_SECONDS, read
from chaos.plan import OLDER_VERSION, Plan, Workload
from lab import wait
from lab.cluster import Cluster, Member

ZONE, SPACE = "10.in-addr.arpa", "10.0.0.0/8"
# The registry's. It gets the certificates for addresses until another key has a prefix.
_IMPORTED = IPv4Network("10.255.0.0/25")


def title_name(prefix: IPv4Network) -> str:
    labels = str(prefix.network_address).split(".")[: (prefix.prefixlen + 7) // 8]
    labels[-1] += f"/{prefix.prefixlen}" if prefix.prefixlen % 8 else ""
    return ".".join([*reversed(labels), "in-addr.arpa"])


def found(cluster: Cluster, plan: Plan, records: str) -> int:
    """Like `Cluster.found`, with the reverse zone as well. `records` has more lines for the forward zone.

    Returns the newest protocol version that the program supports.
    """
    lab, members = cluster.lab, cluster.members
    lab.set_hosts({member.host: member.address for member in members})
    for member in members:
        member.create_card()
    imported = [_IMPORTED, *(work.handed_over for work in plan.workloads if "hand-over" in work.errands)]
    zones = {
        cluster.zone: "".join(f"{member.name} A {member.address}\n" for member in members) + records + "web TXT chaos",
        ZONE: "\n".join(f'{title_name(prefix)}. TXT "held by the registry"' for prefix in imported),
    }
    apex = f"@ SOA {members[0].host}. hostmaster.{cluster.zone}. 1 3600 600 432000 5\n"
    apex += "".join(f"@ NS {member.host}.\n" for member in members)
    for zone, content in zones.items():
        (cluster.directory / zone).write_text(f"$ORIGIN {zone}.\n$TTL 5\n{apex}{content}\n")
    policy, out = cluster.directory / "policy.toml", cluster.directory / "plan.toml"
    policy.write_text(f'[default]\nalgorithm = "{plan.algorithm}"\n[zone."{ZONE}."]\ntitles = "prefixes"\n')
    # The registry key decides whether the cluster is post-quantum, which the older version cannot be.
    if plan.upgrade_round is None:
        registry = "registry.key"
        lab.run("torrens", "key", "generate", "--post-quantum", "--out", registry)
    else:
        registry = lab.json("key", "generate", "--out", "registry.key")["public"]
    options = [f"--member={member.card}" for member in members] + [f"--zone={cluster.directory / it}" for it in zones]
    lab.run("torrens", "network", "plan", *options, "--policy", policy, "--registry", registry, "--out", out)
    text = out.read_text()
    newest = int(re.findall(r"(?m)^rules = (\d+)", text)[0])
    if plan.upgrade_round is not None:
        out.write_text(re.sub(r"(?m)^rules = \d+", f"rules = {OLDER_VERSION}", text))
    cluster.join(out, f"--allow-protocol-version={OLDER_VERSION}")
    return newest


class Owners:
    """Each errand continues through later rounds until it is complete."""

    def __init__(self, cluster: Cluster, clients: Clients, authority: Authority, recorder: Recorder) -> None:
        self._cluster = cluster
        self._clients = clients
        self._authority = authority
        self._recorder = recorder
        self._validator = dns.Validator(ZONE, clients.anchors)
        self._numbers = itertools.count()
        self._errands: list[tuple[str, Future[None]]] = []
        self._claimed: set[IPv4Network] = set()
        # The type of the record at each written name.
        self._written: dict[str, int] = {}
        self._serials = [0]
        # The prefix that most recently got an owner.
        self._newest = ("registry", _IMPORTED)

    def start(self, workload: Workload, moment: threading.Event) -> None:
        """The errands prepare at once, and take their main step at `moment`, just before the faults."""
        errands: dict[str, Callable[[], None]] = {
            "overlap": partial(self._overlap, workload, moment),
            "delegation": partial(self._delegate, workload.delegated, moment),
            "hand-over": partial(self._hand_over, workload.handed_over, moment),
            "certificates": partial(self._certify, moment.wait),
        }
        self._errands += [(name, tasks.start(errands[name])) for name in workload.errands]

    def certify_at_the_end(self) -> None:
        """Tests the CA's last change."""
        last = tasks.start(partial(self._certify, self._authority.await_changes))
        self._errands.append(("changes to the CA, and certificates", last))

    def finish(self) -> None:
        for name, errand in self._errands:
            wait.until(f"the end of an errand ({name})", errand.done, PATIENCE_SECONDS, 0.05)
            errand.result()

    def read_from(self, member: Member) -> FinalPrefixes:
        def is_current() -> bool:
            fields = self._cluster.lab.dig(member.address, "+short", ZONE, "SOA").split()
            return len(fields) == 7 and int(fields[2]) >= max(self._serials)

        def ask(name: str, kind: int) -> dns.Response:
            query = partial(dns.query, member.address, name, kind)
            return wait.until(f"an answer from {member.name}", query, RESUME_SECONDS)

        wait.until(f"{member.name} to serve serial {max(self._serials)} of {ZONE}", is_current, RESUME_SECONDS)
        keys = ask(ZONE, dns.DNSKEY)
        answers = {it: self._validator.validate(it, kind, ask(it, kind), keys) for it, kind in self._written.items()}
        titles = {it: read(member, f"/v1/titles/{quote(title_name(it), safe='')}") for it in sorted(self._claimed)}
        return FinalPrefixes(
            end=self._recorder.now(),
            member=member.name,
            owners={str(prefix): title["owner"] for prefix, title in titles.items() if title},
            records={name: records for name, (records, _) in answers.items()},
            bogus={name: error for name, (_, error) in answers.items() if error},
        )

    def _overlap(self, workload: Workload, moment: threading.Event) -> None:
        """The winner sets a PTR record, and then changes it."""

        def race(racer: str, prefix: IPv4Network) -> None:
            if self._claim("prefix", racer, prefix):
                self._point(racer, prefix, workload.address)
                self._point(racer, prefix, workload.address)

        moment.wait()
        _together(partial(race, *entrant) for entrant in zip(("alice", "bob"), workload.rivals, strict=True))

    def _delegate(self, prefix: IPv4Network, moment: threading.Event) -> None:
        if self._claim("prefix", "alice", prefix):
            moment.wait()
            name = prefix[-1].reverse_pointer
            self._written[name] = dns.CNAME
            alias = f"CNAME {name.split('.')[0]}.{title_name(prefix)}."
            while not self._set("alice", prefix, "@ NS ns.elsewhere.example.", name, alias):
                pass

    def _hand_over(self, prefix: IPv4Network, moment: threading.Event) -> None:
        """Two keys race to use the code, and a third tries it afterwards."""
        rows, codes = (self._cluster.lab.directory / f"{prefix[0]}-{it}.csv" for it in ("owners", "codes"))
        rows.write_text(f"title,owner\n{prefix},\n")
        self._clients.insist("registry", "registry", "assign", str(rows), "--key=registry.key", f"--codes={codes}")
        code = codes.read_text().splitlines()[1].split(",")[1]
        moment.wait()
        _together(partial(self._claim, "code", racer, prefix, f"--code={code}") for racer in ("alice", "bob"))
        self._claim("code", "writer", prefix, f"--code={code}")

    def _certify(self, await_turn: Callable[[], object]) -> None:
        await_turn()
        name = f"web.{self._cluster.zone}"
        requests = [partial(self._authority.issue, "registry", name, f"www.{name}")]
        if self._authority.certifies_addresses:
            owner, prefix = self._newest
            requests.append(partial(self._authority.issue, owner, str(prefix), prefix[-1]))
        _together(requests)

    def _claim(self, contest: Contest, racer: str, prefix: IPv4Network, *options: str) -> bool:
        """Returns whether `racer` now owns the prefix."""
        self._claimed.add(prefix)
        outcomes = self._clients.claim(contest, str(prefix), racer, *options)
        is_owner = "confirmed" in outcomes
        # An attempt that timed out may be the reason why the next one was refused.
        if not is_owner and "unknown" in outcomes:
            outcome = "unknown"
            while outcome == "unknown":
                outcome, reply = self._clients.attempt(racer, "title", "show", str(prefix))
            is_owner = outcome == "confirmed" and reply["title"]["owner"] == self._clients.keys[racer]
        if is_owner:
            self._newest = (racer, prefix)
        return is_owner

    def _point(self, owner: str, prefix: IPv4Network, address: IPv4Address) -> None:
        """Each attempt has a target of its own."""
        self._written[address.reverse_pointer] = dns.PTR
        while True:
            record = f"PTR host{next(self._numbers)}.{self._cluster.zone}."
            if self._set(owner, prefix, f"{address} {record}", address.reverse_pointer, record):
                return

    def _set(self, owner: str, prefix: IPv4Network, change: str, name: str, record: str) -> bool:
        """Tries `change` once. It should result in `record` at `name`."""
        start = self._recorder.now()
        outcome, reply = self._clients.attempt(owner, "title", "set", str(prefix), change, f"--key={owner}.key")
        self._recorder.add(ReverseWrite(self._recorder.now(), start, name, record, outcome))
        if outcome == "confirmed":
            self._serials.append(reply["serial"])
        return outcome == "confirmed"


def _together(works: Iterable[Callable[[], object]]) -> None:
    for task in [tasks.start(work) for work in works]:
        task.result()
