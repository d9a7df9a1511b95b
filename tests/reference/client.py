"""A minimal Torrens client that follows docs/reference/api.md and shares no code with the Rust client.

It authenticates each replica by HTTPS. It queries them one at a time, and does not follow changes of members or roots.
"""

import base64
import http.client
import itertools
import json
import socket
import ssl
import time

from blake3 import blake3
from cryptography.hazmat.primitives.kdf.argon2 import Argon2d


def integer(value):
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + integer(value >> 7)


def byte_string(data):
    return integer(len(data)) + data


def list_of(items):
    return integer(len(items)) + b"".join(items)


def wire_name(text):
    labels = text.lower().encode().split(b".")
    return b"".join(bytes([len(label)]) + label for label in labels if label) + b"\0"


def name(text):
    return byte_string(wire_name(text))


def header(network, zone, title, sequence, previous, valid_until):
    """An operation up to its action."""
    return network + name(zone) + name(title) + integer(sequence) + previous + integer(valid_until)


REGISTER = integer(0)


def register_with_work(beacon_time, nonce):
    return integer(14) + integer(2) + integer(beacon_time) + integer(nonce)


def set_records(*changes):
    return integer(1) + list_of(changes)


def put(owner, rtype, ttl, rdatas):
    records = list_of([byte_string(rdata) for rdata in sorted(set(rdatas))])
    return integer(0) + name(owner) + integer(rtype) + integer(ttl) + records


def delete(owner, rtype):
    return integer(1) + name(owner) + integer(rtype)


def hash_parts(context, *parts):
    data = b"".join(len(part).to_bytes(8, "little") + part for part in parts)
    return blake3(data, derive_key_context=context).digest()


def public(key):
    return key.public_key().public_bytes_raw()


def message(operation, keys):
    if len(keys) == 1:
        return hash_parts("torrens v1 operation signature", public(keys[0]), operation)
    return hash_parts("torrens v1 operation of several signers", list_of([public(key) for key in keys]), operation)


def sign(operation, keys):
    signatures = [public(key) + key.sign(message(operation, keys)) for key in keys]
    if len(keys) == 1:
        return operation + signatures[0]
    return b"torrens: signed by several keys " + operation + list_of(signatures)


def digest(signed):
    return hash_parts("torrens v1 signed operation", signed)


def work_seed(start, key, beacon):
    operation = start + register_with_work(beacon["time"], 0)
    return hash_parts("torrens v1 work for a name", public(key), operation, bytes.fromhex(beacon["value"]))


def work_tag(seed, nonce):
    return Argon2d(salt=nonce.to_bytes(8, "big"), length=8, iterations=1, lanes=1, memory_cost=64).derive(seed)


def solve(seed, tries):
    for nonce in itertools.count():
        if (2**64 - 1) // max(1, int.from_bytes(work_tag(seed, nonce), "big")) >= tries:
            return nonce


class Client:
    def __init__(self, cluster, host_names=None):
        """`cluster` is the parsed cluster.toml.

        `host_names` has a name in each replica's certificate that no other replica can get certified. The default is
        the host of its `api`. On a testbed, pass replica-0.cluster.names.example and so on.
        """
        self.network = bytes.fromhex(cluster["network"])
        self.faults = cluster["faults"]
        self.replicas = [replica["api"] for replica in cluster["replica"]]
        host_names = host_names or [api.rpartition(":")[0].strip("[]") for api in self.replicas]
        if len(set(host_names)) != len(self.replicas):
            raise ValueError("each replica needs its own host name, or one could cast the votes of others")
        self.host_names = dict(zip(self.replicas, host_names))
        self.tls = ssl.create_default_context(cadata=base64.b64decode(cluster["ca"]))
        self.height = self.time = 0

    def request(self, replica, path, body=None, media_type="application/octet-stream"):
        """Returns the status, media type and content. Of an event stream, it reads the first event."""
        connection = http.client.HTTPSConnection(replica, context=self.tls)
        try:
            stream = socket.create_connection((connection.host, connection.port), timeout=30)
            connection.sock = self.tls.wrap_socket(stream, server_hostname=self.host_names[replica])
            connection.request("GET" if body is None else "POST", path, body, {"Content-Type": media_type})
            reply = connection.getresponse()
            kind = reply.headers.get_content_type()
            if kind == "text/event-stream":
                return reply.status, kind, next(json.loads(line[5:]) for line in reply if line.startswith(b"data:"))
            content = reply.read(8 << 20)
            return reply.status, kind, json.loads(content) if kind.endswith("json") else content
        finally:
            connection.close()

    def vote(self, ask):
        """`ask(replica)` returns the value to compare and the whole reply, or None to abstain."""
        votes = {}
        deadline = time.monotonic() + 60
        while time.monotonic() < deadline:
            for replica in self.replicas:
                try:
                    ballot = ask(replica)
                except (OSError, http.client.HTTPException, json.JSONDecodeError):
                    continue
                if ballot:
                    value, reply = ballot
                    voters = votes.setdefault(json.dumps(value, sort_keys=True), {})
                    voters[replica] = reply
                    if len(voters) > self.faults:
                        self.height = max(self.height, min(it.get("height", 0) for it in voters.values()))
                        self.time = max(self.time, min(it.get("agreed_time", 0) for it in voters.values()))
                        return value
            time.sleep(0.1)
        raise TimeoutError(f"no f + 1 replicas agree: {votes}")

    def read(self, path, select=lambda body: body):
        def ask(replica):
            _, _, reply = self.request(replica, path)
            if "body" in reply and reply["height"] >= self.height:
                return select(reply["body"]), reply

        return self.vote(ask)

    def status(self):
        return self.read("/v1/status", lambda body: body["cluster"])

    def submit(self, signed):
        """Returns the outcome, or only the `code` if the replicas refuse to admit the operation."""
        expected = digest(signed).hex()

        def ask(replica):
            status, _, reply = self.request(replica, "/v1/operations", signed)
            if status in (400, 403, 413):
                return {"code": reply["code"]}, reply
            status, _, reply = self.request(replica, f"/v1/operations/{expected}?wait_ms=1000&until=visible")
            if status == 200 and reply["digest"] == expected and reply["visible"]:
                return {field: reply[field] for field in reply.keys() - {"visible", "message", "explanation"}}, reply

        return self.vote(ask)

    def header(self, zone, title, sequence=0, previous=bytes(32)):
        valid_until = max(self.time, int(time.time() * 1000)) + 600_000
        return header(self.network, zone, title, sequence, previous, valid_until)

    def register(self, zone, title, key):
        status = self.status()
        tries = next(it for it in status["zones"] if it["zone"] == zone).get("terms", {}).get("tries", 0)
        start, action = self.header(zone, title), REGISTER
        if tries:
            beacon = status["beacon"]
            action = register_with_work(beacon["time"], solve(work_seed(start, key, beacon), tries + tries // 4))
        return self.submit(sign(start + action, [key]))

    def change(self, title, action, keys):
        state = self.read(f"/v1/titles/{title}")
        start = self.header(state["zone"], title, state["sequence"] + 1, bytes.fromhex(state["head"]))
        return self.submit(sign(start + action, keys))
