"""Compiles the libraries of a release or the working tree, so that rustdoc and rustc can use them."""

import contextlib
import json
import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT

TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
# Selecting a test gives the dependencies the same features as in `make test`.
COMPILE = "build --lib --test allocations --message-format=json"


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", "-C", ROOT, *arguments], text=True)


class Build:
    """The debug build of the workspace in `source`."""

    def __init__(self, source: Path, target: Path, command: str = COMPILE) -> None:
        def cargo(words: str) -> str:
            env = os.environ | {"CARGO_TARGET_DIR": str(target)}
            return subprocess.check_output(["cargo", *words.split()], cwd=source, env=env, text=True)

        messages = map(json.loads, cargo(command).splitlines())
        artifacts = [it for it in messages if it["reason"] == "compiler-artifact" and not it["profile"]["test"]]
        # A build script may have its own copy of a library, with fewer features. Clippy compiles only that copy.
        artifacts.sort(key=lambda it: (it["filenames"][0].endswith(".rmeta"), len(it["features"])))
        self.libraries = {it["package_id"]: it for it in artifacts if it["target"]["kind"] in (["lib"], ["proc-macro"])}
        self.folders = sorted({Path(file).parent for it in artifacts for file in it["filenames"]})
        metadata = json.loads(cargo("metadata --format-version=1 --filter-platform=host-tuple"))
        self.dependencies = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
        members = set(metadata["workspace_members"]) & set(self.libraries)
        tests = Path(metadata["workspace_root"], "tests")
        released = (it for it in metadata["packages"] if not Path(it["manifest_path"]).is_relative_to(tests))
        self.packages = {package["name"]: package["id"] for package in released if package["id"] in members}

    def externs(self, package: str, itself: bool = False) -> list[str]:
        """The compiler options that make a package's dependencies available, and optionally the package itself."""
        own = self.packages[package]
        crates = {
            dependency["name"]: dependency["pkg"]
            for dependency in self.dependencies[own]
            if any(use["kind"] is None for use in dependency["dep_kinds"])
        }
        if itself:
            crates[package.replace("-", "_")] = own
        files = {name: self.libraries[it]["filenames"][0] for name, it in crates.items() if it in self.libraries}
        # Cargo gives each compiled crate a folder of its own.
        folders = (f"-Ldependency={folder}" for folder in self.folders)
        return [*folders, *(f"--extern={name}={file}" for name, file in files.items())]


@contextlib.contextmanager
def build(release: str) -> Iterator[Build]:
    """Builds the working tree if its source code is that of the release, and otherwise a checkout of the release."""
    if not git("diff", "--name-only", release, "--", "src"):
        yield Build(ROOT, TARGET)
        return
    with tempfile.TemporaryDirectory() as source:
        archive = subprocess.check_output(["git", "-C", ROOT, "archive", release])
        subprocess.run(["tar", "-x", "-C", source], input=archive, check=True)
        yield Build(Path(source), TARGET / "compat" / release / "libraries")
