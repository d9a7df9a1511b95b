"""Compares the reference pages with the source code. Needs no running replica."""

import json
import os
import re
import tomllib
import unittest
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

import client
from sources import ROOT, enum_body, limits, read, source

OPENAPI = json.loads(read("docs/openapi.json"))


def vectors():
    key, title = Ed25519PrivateKey.from_private_bytes(b"\2" * 32), "alice.example."

    def header(sequence, previous):
        return client.header(b"\7" * 32, "example.", title, sequence, previous, 1800000060000)

    start = header(0, bytes(32))
    register = client.sign(start + client.REGISTER, [key])
    changes = client.set_records(
        client.put(title, 15, 300, [b"\0\x0a" + client.wire_name(f"mail.{title}")]),
        client.put(f"www.{title}", 1, 300, [bytes([192, 0, 2, host]) for host in (1, 2)]),
    )
    seed = client.work_seed(start, key, {"time": 1800000000000, "value": "09" * 32})
    return {
        "key": client.public(key),
        "register-message": client.message(start + client.REGISTER, [key]),
        "register": register,
        "register-digest": client.digest(register),
        "set": client.sign(header(1, client.digest(register)) + changes, [key]),
        "work-seed": seed,
        "work-tag": client.work_tag(seed, 1),
    }


class Api(unittest.TestCase):
    def test_routes(self):
        routes = re.findall(r'\.route\(\s*"([^"]+)",\s*(\w+)\(', source("src/registry/server/http", "src/registry/server/node"))
        served = {it for it in routes if not re.match(r"/($|page/|acme/|rdap/|ca\.crl|ca-)", it[0])}
        self.assertEqual(served, {(path, method) for path, methods in OPENAPI["paths"].items() for method in methods})

    def test_action_tags(self):
        variants = re.findall(r"^    (\w+)", enum_body("Action", "src/registry/rules/directory"), re.M)
        rows = re.findall(r"^\| (\d+) \| `(\w+)`", read("docs/reference/api.md"), re.M)
        self.assertEqual([(int(tag), action) for tag, action in rows], list(enumerate(variants)))

    def test_vectors(self):
        listed = re.findall(r"^([\w-]+):\n((?:  [0-9a-f]+\n)+)", read("docs/reference/api.md"), re.M)
        listed = {label: bytes.fromhex(digits) for label, digits in listed}
        self.assertEqual(listed, vectors())
        for label in ("register", "register-digest", "set"):
            self.assertEqual(listed[label], bytes.fromhex(read(f"tests/golden/operation-{label}.hex")), label)


class Configuration(unittest.TestCase):
    PAGE = read("docs/reference/configuration.md")

    def documented(self, heading):
        """The first two columns of the key tables under a heading, including its subsections."""
        level = heading.split()[0]
        section = re.split(rf"\n#{{2,{len(level)}}} ", self.PAGE.split(f"\n{heading}\n")[1])[0]
        return dict(re.findall(r"^\| `([\w-]+)` \| ([^|]+) \|", section, re.M))

    def accepted(self, file, struct):
        """The keys that serde accepts for a struct."""
        code = read(f"src/registry/server/config/{file}.rs")
        attributes = re.search(rf"((?:#\[.*\n)+)(?:pub\S* )?struct {struct}\b[^{{]*{{", code)[1]
        body = re.search(rf"struct {struct}\b[^{{]*{{(.*?)\n}}", code, re.S)[1]
        self.assertIn("deny_unknown_fields", attributes)
        fields = re.findall(r'(?:rename = "([\w-]+)".*\n)?^    (?:pub\S* )?(\w+):', body, re.M)
        return {renamed or name.replace("_", "-" if "kebab-case" in attributes else "_") for renamed, name in fields}

    def test_replica_keys(self):
        tables = set(re.findall(r"^### `\[+(\w+)", self.PAGE, re.M))
        self.assertEqual(set(self.documented("### Top level")) | tables, self.accepted("replica", "Written"))
        for table, file, struct in (
            ("[listen]", "listen", "ListenTable"),
            ("[dns]", "dns", "Dns"),
            ("[http]", "http", "Http"),
            ("[[parent]]", "parents", "WrittenParent"),
            ("[[primary]]", "primaries", "WrittenPrimary"),
        ):
            self.assertEqual(set(self.documented(f"### `{table}`")), self.accepted(file, struct), table)

    def test_replica_defaults(self):
        defaults = self.documented("## replica.toml")
        for key, constant in (("rate_limit", "DEFAULT_RATE_LIMIT"), ("submission_rate", "DEFAULT_SUBMISSION_RATE")):
            value = re.search(rf"const {constant}: \w+ = (\d+);", limits())[1]
            self.assertEqual(defaults[key], f"`{value}`")

    def test_policy_keys_and_defaults(self):
        documented = self.documented("## Zone policy")
        self.assertEqual(set(documented), self.accepted("policy", "Options"))
        # A unit test in src/registry/server/config/policy.rs checks that this file holds the defaults.
        defaults = tomllib.loads(re.sub(r"(?m)^# (?=validity|renewal)", "", read("config/policy.toml")))["default"]
        defaults["public-suffixes"] = []  # Only a zone's own table can have this key.
        self.assertEqual({key: json.loads(value.strip("`")) for key, value in documented.items()}, defaults)

    def test_structure_keys(self):
        documented = self.documented("## Failure structures")
        self.assertEqual(set(documented), self.accepted("structure", "Written"))
        for key in ("threshold", "weights"):
            self.assertEqual(set(re.findall(r"(\w+) =", documented[key])), self.accepted("structure", key.title()))


def pages():
    """The project's Markdown files. Works without git, as in a source archive."""
    for directory, children, files in os.walk(ROOT):
        if "CACHEDIR.TAG" in files:
            children.clear()
        children[:] = [it for it in children if it != "target" and not it.startswith(".")]
        yield from (Path(directory, it) for it in files if it.endswith(".md"))


def prose(page):
    return re.sub(r"^ *```.*?^ *```", "", read(page), flags=re.S | re.M)


def anchors(page):
    headings = re.findall(r"^#+ (.*)", prose(page), re.M)
    slugs = [re.sub(r"[^\w -]", "", it.lower()).replace(" ", "-") for it in headings]
    return {f"{slug}-{repeat}" if repeat else slug for slug in slugs for repeat in range(slugs.count(slug))}


# The pages that the messages, units, alert rules, sample files and OpenAPI documents of releases up to 680fe25b name.
RELEASED_LINKS = """
    agent.md api.md backup.md ca-renewal.md configuration.md deployment.md encrypted-dns.md errors.md membership.md
    names.md older-releases.md outside-root.md protection.md proxies.md relying.md#what-validation-covers runbook.md
    successor.md tpm.md upgrades.md#erase-the-founding-secrets
""".split()


class Links(unittest.TestCase):
    def test_relative_links(self):
        link = r"(?:\]\(|^\[[^\]]+\]: +)(?!\w+:)([^)\s]+)"
        links = [(page, it) for page in pages() for it in re.findall(link, re.sub(r"`.*?`", "x", prose(page)), re.M)]
        self.assertTrue(links)
        broken = []
        for page, destination in links:
            path, _, anchor = destination.partition("#")
            target = page.parent / path if path else page
            if not target.exists() or (anchor and target.suffix == ".md" and anchor not in anchors(target)):
                broken.append(f"{page.relative_to(ROOT)}: {destination}")
        if broken:
            self.fail("broken links:\n" + "\n".join(broken))

    def test_index_lists_every_page(self):
        listed = set(re.findall(r"^\| \[[^\]]+\]\(([\w/-]+\.md)\)", read("docs/README.md"), re.M))
        present = {str(page.relative_to(ROOT / "docs")) for page in (ROOT / "docs").rglob("*.md")}
        self.assertEqual(listed, present - {"README.md"})

    def test_released_links(self) -> None:
        """Each link still leads to its page, and no other redirect exists."""
        redirects = dict(line.split() for line in read("docs/redirects.txt").splitlines() if not line.startswith("#"))
        released = {*RELEASED_LINKS, *(link.partition("#")[0] for link in RELEASED_LINKS)}
        self.assertLessEqual(redirects.keys(), released)
        for link in sorted(released):
            with self.subTest(link):
                self.assertFalse(link in redirects and (ROOT / "docs" / link.partition("#")[0]).exists())
                page, _, anchor = redirects.get(link, link).partition("#")
                self.assertTrue((ROOT / "docs" / page).is_file())
                self.assertTrue(not anchor or anchor in anchors(f"docs/{page}"))

    def test_links_in_code_and_units(self) -> None:
        files = [it for name in ("deploy", "config") for it in (ROOT / name).rglob("*") if it.is_file()]
        text = "\n".join([source("src"), read("docs/openapi.json"), *map(read, files)])
        links = set(re.findall(r"\bdocs/([\w/-]+\.md)(?:#([\w-]+))?", text))
        self.assertTrue(links)
        # A page of another project.
        for page, anchor in sorted(links - {("mahi-mahi.md", "")}):
            with self.subTest(page):
                self.assertTrue((ROOT / "docs" / page).is_file())
                self.assertTrue(not anchor or anchor in anchors(f"docs/{page}"))


class Cryptography(unittest.TestCase):
    PAGE = "docs/auditors/cryptography.md"
    CLUSTERS_PAGE = "docs/developers/post-quantum-clusters.md"
    DOMAIN = re.compile(r'"(torrens (?:v\d+ [^"]+|\w+ memory)|[\w-]+_XMD:[\w-]+)"')
    # Directories, or modules with their submodules.
    MODULES = (
        "engine/core/crypto",
        "engine/driver/shares",
        "engine/ledger/founding",
        "engine/ledger/genesis",
        "engine/ledger/secrets",
        "engine/runtime/shares",
        "engine/state/epochs",
        "engine/state/head",
        "engine/threshold",
        "registry/ceremony",
        "registry/client/connecting/cluster",
        "registry/machine/genesis",
        "registry/rules/governance/card",
        "registry/rules/governance/rejoin",
        "registry/server/config/link_keys",
        "registry/server/config/lock",
        "registry/server/config/member",
        "registry/server/config/root_share",
        "registry/server/config/secrets",
        "registry/server/node/founding/invitation",
        "registry/server/root",
        "registry/server/successor/introduction",
    )

    def test_domain_separation_strings(self):
        used = set()
        for module in self.MODULES:
            file = ROOT / f"src/{module}.rs"
            code = source(f"src/{module}") + (read(file) if file.exists() else "")
            self.assertTrue(code, f"src/{module} has moved")
            used.update(self.DOMAIN.findall(re.sub(r"^ *//.*", "", code, flags=re.M)))
        self.assertTrue(used)
        self.assertEqual(used - set(self.DOMAIN.findall(read(self.CLUSTERS_PAGE))), set(self.DOMAIN.findall(read(self.PAGE))))

    def test_sections_that_comments_name(self):
        named = set(re.findall(rf"{self.PAGE}#([\w-]+)", source("src")))
        self.assertTrue(named)
        self.assertEqual(named - anchors(self.PAGE), set())
