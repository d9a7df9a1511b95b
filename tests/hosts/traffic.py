"""Users who keep running curl and ssh, and never retry."""

import contextlib
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from drills.checks import equal
from hosts.workstation import Workstation


@contextlib.contextmanager
def uninterrupted(hosts: Sequence[Workstation], name: str) -> Iterator[None]:
    """Fails if a request fails before the end of the block. Frequent lookups also probe for short gaps."""
    stopped = threading.Event()
    failures: list[str] = []
    lookups = f"for _ in $(seq 20); do getent -s dns ahostsv4 {name}; getent ahostsv4 {name}; sleep 0.03; done"

    def repeat(host: Workstation, script: str) -> int:
        count = 0
        while not stopped.wait(0 if script == lookups else 0.5):
            result = host.run(f"exec >/dev/null; {script}", check=False)
            if result.returncode != 0:
                failures.append(f"{host.name}: {script}: {result.stderr}")
            count += 1
        return count

    scripts = (f"curl -fsS https://{name}; ssh {name} true", lookups)
    with ThreadPoolExecutor(len(hosts) * len(scripts)) as pool:
        users = [pool.submit(repeat, host, script) for script in scripts for host in hosts]
        try:
            yield
        finally:
            stopped.set()
    equal(failures, [], "failed requests")
    counts = [user.result() for user in users][: len(hosts)]
    assert all(counts)
    print(f"{sum(counts)} runs of curl and ssh, and no failure", flush=True)
