"""Generates Rust files that compile only while the public API of earlier releases exists."""

import json
import os
import subprocess
import tempfile
import textwrap
import tomllib
from pathlib import Path

import surface
from harness import ROOT

# The namespace of each kind of item that a `use` declaration can import.
KINDS = {"module", "struct", "enum", "union", "trait", "type_alias", "function", "constant", "static", "macro"}


class Api:
    """`items` maps each public path to its rustdoc item. A re-export from another crate maps to None."""

    def __init__(self, path):
        with open(path) as file:
            crate = json.load(file)
        self.index = crate["index"]
        self.items = {}
        self._walk(self._item(crate["root"]), "torrens", ())

    def _item(self, item_id):
        return self.index.get(str(item_id))

    def _walk(self, module, prefix, parents):
        if module["id"] in parents:
            return
        parents += (module["id"],)
        for item in map(self._item, module["inner"]["module"]["items"]):
            name = item["name"]
            if kind(item) == "use":
                use = item["inner"]["use"]
                name, item = use["name"], self._item(use["id"])
                if use["is_glob"]:
                    if item and kind(item) == "module":
                        self._walk(item, prefix, parents)
                    continue
            if name == "_" or item and kind(item) not in KINDS:
                continue
            self.items.setdefault(f"{prefix}::{name}", item)
            if item and kind(item) == "module":
                self._walk(item, f"{prefix}::{name}", parents)

    def members(self, item):
        """The public fields, variants, and inherent methods and constants of a struct or enum."""
        inner = item["inner"][kind(item)]
        ids = list(inner.get("variants", []))
        shape = inner.get("kind")
        if isinstance(shape, dict):
            ids += shape["plain"]["fields"] if "plain" in shape else shape["tuple"]
        for block in (self._item(block)["inner"]["impl"] for block in inner["impls"]):
            if block["trait"] is None:
                ids += block["items"]
        return [member for member in map(self._item, ids) if member]


def kind(item):
    return next(iter(item["inner"]))


def use_declarations(paths):
    """Rust source that compiles only if every path exists, with one declaration for each module."""
    modules = {}
    for path in sorted(paths):
        module, name = path.rsplit("::", 1)
        modules.setdefault(module, []).append(f"{name} as _")
    return "".join(wrap(f"use {module}::{{{', '.join(names)}}};") for module, names in modules.items())


def is_generic(item):
    parameters = item["inner"][kind(item)].get("generics", {}).get("params", [])
    return any("lifetime" not in parameter["kind"] for parameter in parameters)


def member_checks(api):
    """One block for each type, which names its members. Generic types and methods are skipped.

    The patterns are exhaustive where a caller's could be, so a new variant or field is also a compile error.
    """
    types = {}
    for path, item in sorted(api.items.items()):
        if item and kind(item) in ("struct", "enum") and not is_generic(item):
            types.setdefault(item["id"], (path, item))
    for path, item in types.values():
        members, inner = api.members(item), item["inner"][kind(item)]
        names = {it: [m["name"] for m in members if kind(m) == it] for it in ("variant", "struct_field")}
        statements = []
        if names["variant"]:
            arms = [f"T::{name}\xa0{{..}}" for name in names["variant"]] + ["_"] * ("non_exhaustive" in item["attrs"])
            statements.append(f"let _ = |x| match x {{ {' | '.join(arms)} => () }};")
        if names["struct_field"]:
            shape = inner["kind"]
            private = shape["plain"]["has_stripped_fields"] if "plain" in shape else None in shape["tuple"]
            fields = [f"{name}:\xa0_" for name in names["struct_field"]]
            fields += [".."] * (private or "non_exhaustive" in item["attrs"])
            statements.append(f"let _ = |T {{ {', '.join(fields)} }}| ();")
        values = [m["name"] for m in members if kind(m) in ("function", "assoc_const") and not is_generic(m)]
        if values:
            statements.append(f"let _ = ({', '.join(f'T::{name}' for name in values)},);")
        if statements:
            yield wrap(f"    {{ use {path} as T; {' '.join(statements)} }}", " " * 8)


def wrap(line, indent="    "):
    # Lines do not break at a no-break space.
    lines = textwrap.wrap(line.replace(" as _", "\xa0as\xa0_"), 120, subsequent_indent=indent, break_long_words=False)
    return "\n".join(lines).replace("\xa0", " ") + "\n"


def compiled_libraries():
    """Maps the name and version of each library in the current build to its file."""
    command = ["cargo", "build", "--test", "allocations", "--message-format=json"]
    messages = map(json.loads, subprocess.check_output(command, cwd=ROOT, text=True).splitlines())
    libraries = {}
    for message in messages:
        if message["reason"] == "compiler-artifact" and message["target"]["kind"] == ["lib"]:
            name, version = message["package_id"].rsplit("#")[-1].rpartition("@")[::2]
            libraries.setdefault(name, {})[version] = message["target"]["name"], message["filenames"][0]
    return libraries


def document(commit, libraries):
    """Runs rustdoc on a release. It skips function bodies, so the current versions of the dependencies will do."""
    with tempfile.TemporaryDirectory() as source:
        archive = subprocess.check_output(["git", "-C", ROOT, "archive", commit])
        subprocess.run(["tar", "-x", "-C", source], input=archive, check=True)
        options = set()
        for name, wanted in tomllib.loads(Path(source, "Cargo.toml").read_text())["dependencies"].items():
            wanted = wanted if isinstance(wanted, dict) else {"version": wanted}
            versions = libraries[wanted.get("package", name)]
            closest = max(versions, key=lambda it: len(os.path.commonprefix([it, wanted.get("version", "")])))
            crate, file = versions[closest]
            options.add(f"--extern={name if 'package' in wanted else crate}={file}")
            options.add(f"-Ldependency={Path(file).parent}")
        command = "rustdoc src/lib.rs --edition=2024 --crate-name=torrens --cap-lints=allow -o json"
        unstable = "-Zunstable-options --output-format=json --document-hidden-items"
        env = os.environ | {"RUSTC_BOOTSTRAP": "1", "CARGO_MANIFEST_DIR": source, "CARGO_PKG_VERSION": "0.1.0"}
        subprocess.run([*command.split(), *unstable.split(), *options], cwd=source, env=env, check=True)
        return Api(f"{source}/json/torrens.json")


def write(release, earlier_release):
    libraries = compiled_libraries()
    write_files(release, document(release, libraries), earlier_release, document(earlier_release, libraries))


def write_files(release, api, earlier_release, earlier_api):
    header = "//! Generated by `make compat-fixture`. Do not edit.\n//!\n//! Compiles only if "
    paths = api.items.keys() | (earlier_api.items.keys() - set(surface.read("removed-rust-paths.txt")))
    (surface.LISTS / "rust_paths.rs").write_text(
        f"{header}the public paths of releases {earlier_release} and {release} still exist.\n\n"
        f"#![allow(deprecated, unused_imports)]\n\n{use_declarations(paths)}"
    )
    (surface.LISTS / "rust_members.rs").write_text(
        f"{header}the public types of release {release} still have their fields, variants and methods.\n\n"
        f"#![allow(clippy::all, dead_code, deprecated)]\n\nfn members() {{\n{''.join(member_checks(api))}}}\n"
    )
