"""The operators' changes to the CA, an outside root run with OpenSSL, and a client of both roots."""

import base64
import itertools
import shutil
import threading
import tomllib
from collections.abc import Sequence
from concurrent.futures import Future
from functools import partial
from ipaddress import IPv4Address

from chaos import tasks
from chaos.clients import Clients
from chaos.history import ChainInstalled, Issued, Recorder
from chaos.operators import Operators
from lab.cluster import Cluster

_NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"


class Authority:
    def __init__(self, cluster: Cluster, operators: Operators, clients: Clients, recorder: Recorder, space: str):
        self._lab = cluster.lab
        self._operators = operators
        self._clients = clients
        self._recorder = recorder
        self._space = space
        self._numbers = itertools.count()
        self._has_ranges = self._has_chain = False
        self._latest: Future[None] | None = None
        shutil.copy(cluster.members[0].directory / "trust/ca.pem", self._lab.directory / "cluster.pem")
        # No run signs with the cluster's root, so a later issuer stays pending.
        founding = tomllib.loads((cluster.members[0].directory / "trust/cluster.toml").read_text())["issuer"]
        (self._lab.directory / "active.der").write_bytes(base64.b64decode(founding))
        usage = "-addext keyUsage=critical,keyCertSign,cRLSign"
        self._openssl(f"req -x509 {_NEW_KEY} {usage} -subj /CN=Outside -days 3650 -keyout outside.key -out outside.pem")
        self._openssl(f"req -new {_NEW_KEY} -subj / -keyout tls.key -out tls.csr")

    @property
    def certifies_addresses(self) -> bool:
        return self._has_ranges and self._has_chain

    def start(self, changes: Sequence[str], moment: threading.Event) -> None:
        """The changes follow those of earlier rounds. Only a CSR is requested before `moment`."""
        self._latest = tasks.start(partial(self._change, changes, moment, self._latest))

    def await_changes(self) -> None:
        if self._latest:
            self._latest.result()

    def issue(self, owner: str, title: str, subject: str | IPv4Address) -> None:
        """Gets a certificate, and records the roots against which its chain verifies."""
        file = f"chain{next(self._numbers)}.pem"
        request = ("cert", "issue", title, f"--key={owner}.key", "--csr=tls.csr", f"--san={subject}", f"--out={file}")
        start = self._recorder.now()
        while self._clients.attempt(owner, *request)[0] != "confirmed":
            start = self._recorder.now()
        end, is_address = self._recorder.now(), isinstance(subject, IPv4Address)
        identity = f"-verify_ip {subject}" if is_address else f"-verify_hostname {subject}"
        verify = f"verify -x509_strict -purpose sslserver {identity} -untrusted {file}"
        roots = ("cluster", "outside")
        trusted = [root for root in roots if self._openssl(f"{verify} -trusted {root}.pem {file}", check=False)]
        self._recorder.add(Issued(end, start, str(subject), is_address, trusted, self._name(file, "issuer")))

    def _change(self, changes: Sequence[str], moment: threading.Event, previous: Future[None] | None) -> None:
        if previous:
            previous.result()
        for change in changes:
            if change == "certified-addresses":
                moment.wait()
                self._operators.pass_concurrently(change, self._space)
                self._has_ranges = True
            else:
                self._install_chain(moment, is_default=change == "default-chain")

    def _install_chain(self, moment: threading.Event, is_default: bool) -> None:
        """Follows "Install a chain" in docs/operators/outside-root.md."""
        self._operators.pass_concurrently("issuer-csr")
        self._clients.insist("outside", "cert", "issuer-csr", "--out=issuer.csr")
        root = "-CA outside.pem -CAkey outside.key"
        self._openssl(f"x509 -req -in issuer.csr {root} -copy_extensions copy -days 1825 -out issuer.pem")
        moment.wait()
        start, options = self._recorder.now(), [] if is_default else ["--alternate"]
        self._operators.pass_concurrently("issuer-chain", "issuer.pem", "outside.pem", *options)
        self._recorder.add(ChainInstalled(self._recorder.now(), start, is_default, self._name("issuer.pem", "subject")))
        self._has_chain |= self._name("issuer.pem", "subject") == self._name("active.der", "subject")

    def _name(self, file: str, field: str) -> str:
        return self._lab.run("openssl", "x509", "-in", file, "-noout", f"-{field}").stdout.strip().split("=", 1)[1]

    def _openssl(self, arguments: str, check: bool = True) -> bool:
        return self._lab.run("openssl", *arguments.split(), check=check).returncode == 0
