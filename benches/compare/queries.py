"""Signed UDP queries. Each server has one worker on one core, and dnsperf has the other cores."""

import os
import random

import nameservers
from nameservers import ZONE, dig, dnsperf, host, is_signed
from processes import HOST, Failure, Server, progress, require_free

TOOLS = nameservers.TOOLS | {"nsd": "nsd", "dnsperf": "dnsperf"}
OTHERS = {"BIND": nameservers.bind, "Knot": nameservers.knot, "NSD": nameservers.nsd}


def measure(options, directory):
    results = {}
    for denial in ("nsec", "nsec3"):
        cases = prepare(options, directory / denial, nsec3=denial == "nsec3")
        for name in ("Torrens", *OTHERS):
            for case, result in measure_server(options, directory / denial, cases, name):
                results.setdefault(case, {})[name] = result
    return results


def prepare(options, directory, nsec3):
    """Writes a zone and its queries. A case is the expected RCODE, a type that must be signed, and the names."""
    order = random.Random(0).sample(range(options.names), options.names)
    # Each missing name sorts next to a different existing one, so the NSEC records in the responses vary.
    missing = [f"host{index}x.{ZONE}" for index in order]
    nsec = {"positive": ("NOERROR", "A", [host(index) for index in order]), "NXDOMAIN": ("NXDOMAIN", "NSEC", missing)}
    cases = {"NXDOMAIN, NSEC3": ("NXDOMAIN", "NSEC3", missing)} if nsec3 else nsec
    progress(f"queries: signing a zone of {options.names:,} names")
    directory.mkdir()
    nameservers.write_zone(directory, options.names, nsec3)
    for case, (_, _, names) in cases.items():
        (directory / case).write_text("".join(f"{name} A\n" for name in names))
    return cases


def measure_server(options, directory, cases, name):
    """Yields each case with its figures."""
    port = options.port_base + nameservers.PORT_OFFSET
    torrens = [options.torrens, "bench", "serve", "--zone", "signed.zone", "--listen", f"{HOST}:{port}"]
    command = OTHERS[name](directory, port, workers=1) if name in OTHERS else torrens
    server_cpu, *client_cpus = sorted(os.sched_getaffinity(0))
    require_free(port)
    with Server(name, command, directory, cpus=[server_cpu]) as server:
        server.wait_until(lambda: "status: NOERROR" in dig(port, host(0)))
        for case, (rcode, signed_type, names) in cases.items():
            progress(f"queries: {name}, {case}")
            if not is_signed(dig(port, names[0]), signed_type):
                raise Failure(f"the {case} response of {name} is not signed")
            # The first run warms up.
            for seconds in (0.5, options.seconds):
                load = dnsperf(server, port, directory / case, seconds, rcode, "-D", "-t", 1, cpus=client_cpus)
            yield case, load.result()
