"""Runs client.py against the testbed in $TORRENS_CLUSTER and validates every reply against docs/openapi.json."""

import base64
import os
import re
import ssl
import time
import tomllib
import unittest
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from jsonschema import Draft202012Validator

import client
from client import integer, list_of, name, public
from manual import OPENAPI

ZONE, TITLE = "names.example.", "python.names.example."
HOST_NAMES = [f"replica-{number}.cluster.names.example" for number in range(4)]
A, TXT = 1, 16
# A TimeStampReq for a SHA-256 digest of zeros.
TIMESTAMP_QUERY = bytes.fromhex("30360201013031300d060960864801650304020105000420") + bytes(32)


def strict(node):
    """Inlines references and forbids undocumented fields, which the published schemas allow."""
    if isinstance(node, list):
        return [strict(item) for item in node]
    if not isinstance(node, dict):
        return node
    if "$ref" in node:
        section, key = node["$ref"].split("/")[2:]
        return strict(OPENAPI["components"][section][key])
    closed = {"additionalProperties": False} if "properties" in node else {}
    return {key: strict(value) for key, value in node.items()} | closed


PATHS = strict(OPENAPI["paths"])


class ValidatingClient(client.Client):
    def __init__(self, cluster):
        super().__init__(cluster, HOST_NAMES)
        self.succeeded = set()

    def request(self, replica, path, body=None, *media_type):
        status, kind, content = super().request(replica, path, body, *media_type)
        bare = path.split("?")[0]
        [route] = [bare] if bare in PATHS else [it for it in PATHS if re.fullmatch(re.sub(r"{\w+}", "[^/]+", it), bare)]
        documented = PATHS[route]["get" if body is None else "post"]["responses"][str(status)]["content"][kind]
        Draft202012Validator(documented.get("schema", {})).validate(content)
        if status < 300:
            self.succeeded.add(route)
        return status, kind, content


class Api(unittest.TestCase):
    def test_api(self):
        cluster = tomllib.loads(Path(os.environ["TORRENS_CLUSTER"]).read_text())
        self.api = ValidatingClient(cluster)
        self.authenticate(cluster)
        self.owner, self.other = Ed25519PrivateKey.generate(), Ed25519PrivateKey.generate()
        self.register()
        self.set_records()
        outcome = self.issue_certificate()
        self.protect()
        self.send_invalid_requests()
        self.read_every_route(outcome)

    def eventually(self, what, condition):
        deadline = time.monotonic() + 60
        while not condition():
            self.assertLess(time.monotonic(), deadline, what)
            time.sleep(0.1)

    def request(self, *arguments):
        return self.api.request(self.api.replicas[0], *arguments)

    def accepted(self, outcome):
        self.assertEqual(outcome.get("result"), "accepted", outcome)
        return outcome

    def change(self, action, *cosigners):
        return self.accepted(self.api.change(TITLE, action, [self.owner, *cosigners]))

    def title(self):
        return self.api.read(f"/v1/titles/{TITLE}")

    def authenticate(self, cluster):
        def has_certificate(replica):
            try:
                return self.api.request(replica, "/v1/status")
            except ssl.SSLError:
                return False

        self.eventually("the replicas' certificates", lambda: all(map(has_certificate, self.api.replicas)))
        foreign = tomllib.loads((Path(__file__).with_name("vectors") / "cluster.toml").read_text())["ca"]
        for misled in (client.Client(cluster, HOST_NAMES[::-1]), client.Client(cluster | {"ca": foreign}, HOST_NAMES)):
            self.assertRaises(ssl.SSLCertVerificationError, misled.request, misled.replicas[0], "/v1/status")
        self.assertRaisesRegex(ValueError, "its own host name", client.Client, cluster)

    def register(self):
        self.eventually("a beacon", lambda: "beacon" in self.api.status())
        unpaid = client.sign(self.api.header(ZONE, TITLE) + client.REGISTER, [self.owner])
        self.assertEqual(self.api.submit(unpaid)["code"], "not-paid")
        self.assertIsNone(self.title())
        self.accepted(self.api.register(ZONE, TITLE, self.owner))
        self.assertEqual(self.title()["owner"], "ed25519:" + base64.b64encode(public(self.owner)).decode())

    def set_records(self):
        address, text = client.put(TITLE, A, 300, [bytes([192, 0, 2, 7])]), client.put(TITLE, TXT, 60, [b"\2hi"])
        self.change(client.set_records(address, text))
        self.assertIn(f'{TITLE} 60 IN TXT "hi"', self.title()["records"])
        deletion = client.set_records(client.delete(TITLE, TXT))
        self.assertEqual(self.api.change(TITLE, deletion, [self.other])["code"], "wrong-owner")
        self.change(deletion)
        self.assertEqual(self.title()["records"], [f"{TITLE} 300 IN A 192.0.2.7"])

    def issue_certificate(self):
        key = ec.generate_private_key(ec.SECP256R1()).public_key()
        spki = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        outcome = self.change(integer(4) + client.byte_string(spki) + list_of([name(TITLE)]))
        path = f"/v1/certificates/{outcome['certificate']}"
        self.eventually("the certificate", lambda: self.api.read(path))
        certificate = x509.load_der_x509_certificate(base64.b64decode(self.api.read(path)["der_base64"]))
        self.assertEqual(certificate.public_key(), key)
        return outcome

    def protect(self):
        owners, lock = (b"\1" + list_of([public(key)]) for key in (self.owner, self.other))
        delegate = public(Ed25519PrivateKey.generate()) + name(TITLE) + list_of([integer(TXT)])
        some, none, false = b"\1", b"\0", b"\0"
        protection = owners + some + lock + none + false + some + integer(86400) + list_of([delegate])
        self.change(integer(7) + protection, self.other)
        reported = self.title()["protection"]
        self.assertEqual((reported["delay"], reported["delegates"][0]["types"]), (86400, ["TXT"]))

    def send_invalid_requests(self):
        for status, code, *request in [
            (400, "malformed", "/v1/operations", b"x"),
            (400, "malformed", "/v1/sealed", b"x"),
            (415, "unsupported-media-type", "/v1/operations", b"x", "text/plain"),
            (400, "bad-digest", "/v1/operations/x"),
            (400, "bad-key", "/v1/keys/x/titles"),
            (400, "bad-name", "/v1/lookup/a..b"),
            (400, "bad-query", f"/v1/lookup/{TITLE}/records?from=1-x"),
            (400, "bad-query", f"/v1/lookup/{TITLE}/certificates?filter={'x' * 256}"),
            (404, "no-such-evidence", "/v1/evidence/1/1"),
        ]:
            actual, _, problem = self.request(*request)
            self.assertEqual((actual, problem["code"]), (status, code), request)

    def read_every_route(self, outcome):
        self.eventually("/tsa", lambda: self.request("/tsa", TIMESTAMP_QUERY, "application/timestamp-query")[0] == 200)
        # Success on these needs threshold encryption or a Byzantine replica.
        expected = PATHS.keys() - {"/v1/sealed", "/v1/evidence/{culprit}/{round}"}
        special = {"/v1/names": "/v1/names?start=py", "/v1/zones/{name}": f"/v1/zones/{ZONE}"}
        special["/v1/titles/{name}/records/receipt"] = "/v1/titles/{name}/records/receipt?at={name}"
        special["/v1/keys/{key}/titles"] = f"/v1/keys/{public(self.owner).hex()}/titles"
        special["/v1/revision"] = f"/v1/revision?setting=apex&zone={ZONE}"
        special["/v1/roots/{number}"] = "/v1/roots/0"
        special["/v1/proposals/{id}"] = f"/v1/proposals/{os.environ['TORRENS_PROPOSAL']}"
        # The page begins with the checkpoint: a presence byte, the cluster's digest, and then epoch and height as varints.
        page = self.request("/v1/log")[2]
        length = next(index for index, byte in enumerate(page[34:], 1) if byte < 0x80)
        height = sum((byte & 0x7F) << 7 * index for index, byte in enumerate(page[34 : 34 + length]))
        special["/v1/log/state/{height}"] = f"/v1/log/state/{height}"
        self.assertEqual(self.request("/v1/log/blocks", bytes([1]) + bytes(8))[2], bytes([2]))
        for route in sorted(it for it in expected if "get" in PATHS[it]):
            path = special.get(route, route).format(name=TITLE, key="A" * 43, **outcome)
            self.eventually(path, lambda: self.request(path)[0] == 200)
        self.assertEqual(self.api.succeeded, expected)
        self.assertEqual(self.request("/v1/openapi.json")[2], OPENAPI)
