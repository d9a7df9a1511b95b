"""ACME issuance, from the finalize request until the client has the certificate chain.

Each client is a process with its own account and name. All clients get their orders authorized before the clock starts.
"""

import json
import math
import multiprocessing
import signal
import socket
import statistics
import time

from processes import HOST, TIMEOUT_SECONDS, Failure, Server, progress, require_free, run, testbed

TOOLS = {"pebble": "pebble", "openssl": "openssl"}


def measure(options, directory):
    levels = sorted({1, options.acme_clients})
    results = {str(level): {} for level in levels}

    def measure_server(server, url, settings):
        for level in levels:
            progress(f"acme: {server.name}, {level} concurrent")
            each = math.ceil(options.certificates / level)
            results[str(level)][server.name] = load(server, level, each, url, settings)

    on_each_server(options, directory, measure_server)
    return results


def on_each_server(options, directory, measure_server):
    """Runs Torrens and then Pebble. `measure_server` gets the server, its directory URL and arguments for `Client`."""
    key = directory / "owner.key"
    run(options.torrens, "key", "generate", "--out", key)
    with testbed(options, directory) as (server, cluster):

        def authorize(name, account):
            common = ["--key", key, "--cluster", cluster, "--state", directory / name]
            run(options.torrens, "title", "register", name, *common)
            run(options.torrens, "title", "allow-acme", name, "--account", account, *common)

        measure_server(server, f"http://{HOST}:{options.port_base + 4}/acme/directory", {"authorize": authorize})

    port = options.port_base + 92
    with pebble(directory, port) as server:
        server.wait_until(lambda: accepts_connections(port))
        measure_server(server, f"https://{HOST}:{port}/dir", {"ca_file": str(directory / "pebble.pem")})


def pebble(directory, port):
    """Pebble without its deliberate delays and errors. It validates no challenge, so it makes no connections."""
    management, unused = port + 1, port + 2
    for one in (port, management, unused):
        require_free(one)
    certificate = "req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=pebble -keyout pebble.key -out pebble.pem"
    run("openssl", *certificate.split(), "-addext", f"subjectAltName=IP:{HOST}", cwd=directory)
    settings = {
        "listenAddress": f"{HOST}:{port}",
        "managementListenAddress": f"{HOST}:{management}",
        "certificate": "pebble.pem",
        "privateKey": "pebble.key",
        "httpPort": unused,
        "tlsPort": unused,
    }
    (directory / "pebble.json").write_text(json.dumps({"pebble": settings}))
    env = {"PEBBLE_VA_ALWAYS_VALID": "1", "PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0"}
    return Server("Pebble", ["pebble", "-config", "pebble.json", "-dnsserver", f"{HOST}:{unused}"], directory, env=env)


def accepts_connections(port):
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


def load(server, clients, each, url, settings):
    context, workers = multiprocessing.get_context("fork"), []
    try:
        for index in range(clients):
            ours, theirs = context.Pipe()
            name = f"acme-{clients}-{index}.names.example"
            process = context.Process(target=work, args=(theirs, url, name, each, settings))
            process.start()
            theirs.close()
            workers.append((process, ours))
        for _, pipe in workers:
            receive(pipe)
        cpu_before, started = server.cpu_seconds(), time.monotonic()
        for _, pipe in workers:
            pipe.send("start")
        latencies = [latency for _, pipe in workers for latency in receive(pipe)]
        seconds, cpu_seconds = time.monotonic() - started, server.cpu_seconds() - cpu_before
    finally:
        for process, _ in workers:
            process.kill()
            process.join()
    return {
        "per_second": len(latencies) / seconds,
        "cpu_us": 1e6 * cpu_seconds / len(latencies),
        "cores": cpu_seconds / seconds,
        "p50_ms": 1e3 * statistics.median(latencies),
    }


def receive(pipe):
    try:
        message = pipe.recv() if pipe.poll(TIMEOUT_SECONDS) else Failure("an ACME client timed out")
    except EOFError:
        message = Failure("an ACME client exited unexpectedly")
    if isinstance(message, Failure):
        raise message
    return message


def work(pipe, url, name, count, settings):
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        # Imported here so that the other subjects run without python3-acme.
        from acme_client import Client

        client = Client(url, name, **settings)
        orders = [client.order(f"host{index}") for index in range(count)]
        pipe.send("ready")
        pipe.recv()
        pipe.send([client.finalize(*order) for order in orders])
    except Exception as error:
        pipe.send(Failure(f"ACME client for {name}: {error}"))
