"""A cluster whose correct members have the documented minimum bandwidth, while f others order blocks but do not sign."""

import contextlib
import shutil
import statistics
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from nameservers import address
from wan.deployment import ECDSA_ZONE, KEY, ZONE, Deployment, Figures, hosts, timed
from wan.profile import refresh

DELAY_MS = 20
CALLS = 5
# More than the stock of presignatures.
IMPORT_HOSTS = 150
LOADED_TITLES = [f"{label}.{ZONE}" for label in "abc"]
# How long the load has to make the slow member lag.
HEAD_START_SECONDS = 10


@contextlib.contextmanager
def overload(site: Deployment) -> Iterator[None]:
    """Replaces 60 kB of records in each title, as fast as the cluster accepts them.

    These commands bypass the router, because the minimum covers only the traffic between replicas.
    """
    is_over, deadline = threading.Event(), time.monotonic() + 3 * site.timeout

    def replace(title: str) -> None:
        while not is_over.is_set() and time.monotonic() < deadline:
            text = f"{time.monotonic_ns():0250} " * 60
            (site.lab.directory / title).write_text("".join(f"{name} TXT {text}\n" for name in "abcd"))
            # A waiting cluster takes large requests slowly, so this may time out.
            command = ("torrens", "title", "set", title, *KEY, "--file", title, "--timeout", "5")
            with contextlib.suppress(subprocess.TimeoutExpired):
                site.lab.run(*command, check=False)

    with ThreadPoolExecutor(len(LOADED_TITLES)) as threads:
        loads = [threads.submit(replace, title) for title in LOADED_TITLES]
        try:
            time.sleep(HEAD_START_SECONDS)
            yield
        finally:
            is_over.set()
    for load in loads:
        load.result()


def measure(site: Deployment) -> Figures:
    site.found()
    size, title = len(site.members), f"import.{ECDSA_ZONE}"
    correct = site.cluster.quorum()
    for name in (title, *LOADED_TITLES):
        site.torrens("title", "register", name, *KEY)
    for member in site.members[len(correct) :]:
        member.stop()
        shutil.rmtree(member.directory / "shares", ignore_errors=True)
        (member.directory / "shares").write_text("not a directory")
        member.start()
    mbit = size * size / 8 * site.options.minimum_percent / 100
    yield "Bandwidth, Mbit/s", mbit

    ports = [site.router.ports[member.machine] for member in correct]
    site.router.delay_ms = lambda *ends: 0 if site.owner in ends else DELAY_MS
    site.await_quiet()
    yield "One change on fast links, seconds", statistics.median(timed(site.change) for _ in range(CALLS))
    for port in ports:
        port.limit(mbit)
    yield "One change at the minimum, seconds", statistics.median(timed(site.change) for _ in range(CALLS))

    def add_hosts() -> None:
        (site.lab.directory / "import.zone").write_text(hosts(IMPORT_HOSTS))
        site.torrens("title", "set", title, *KEY, "--file", "import.zone", "--timeout", str(site.timeout))
        site.await_served(site.members[0], f"host{IMPORT_HOSTS - 1}.{title}", address(IMPORT_HOSTS - 1))

    # With the faulty members, the fast ones can order without the slow one.
    for port in ports[:-1]:
        port.limit(float("inf"))
    with overload(site):
        yield "Overloaded: refresh, seconds", timed(refresh, site, correct)
        # The faulty members could not store their new shares, so ECDSA now needs all the others.
        yield f"Overloaded: {IMPORT_HOSTS} ECDSA hosts, seconds", timed(add_hosts)
