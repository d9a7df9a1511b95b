"""Migrates a cluster to post-quantum keys: python3 -m drills.post_quantum DIRECTORY BINARY"""

import re
import shutil
import sys
from functools import partial
from pathlib import Path

from drills.checks import contains, equal, eventually
from drills.lifecycle import FINGERPRINT, admit, await_epoch, await_no, await_output
from drills.manual import Steps
from drills.reader import Reader
from lab import sandbox
from lab.cluster import Cluster, Member
from lab.lab import Lab

guide = partial(Steps, "operators/post-quantum.md")
proposals = partial(Steps, "operators/proposals.md")

EXAMPLE = "5b1e 07c4 9a3d e2f8 6410 c7a9 3e52 80db 1f6c 94e7"
OUTDATED = "still trusts former members"


def operator_of(member: Member, cluster: Cluster) -> Reader:
    reader = Reader(cluster)
    reader.member = member
    return reader


def replace_registry_key(reader: Reader) -> None:
    await_output(reader, "torrens status", "is not post-quantum", "proposal new registry-key")
    reader.run("torrens key generate --post-quantum --out new-registry.key")
    reader.follow(proposals("Registry key"))
    await_output(reader, "torrens status", "proposal new post-quantum")


def replace_approval_key(reader: Reader) -> None:
    """Registers a curve key, which blocks the migration, and then replaces it."""
    member, steps = reader.member, proposals("Offline approval keys")
    curve_key = reader.run("torrens key generate --out curve.key >/dev/null 2>&1; torrens key show curve.key")
    member.run("proposal", "new", "approval-key", curve_key.strip())
    member.run("proposal", "prove-key", "--approval-key", "curve.key")
    refused = reader.cluster.members[0].run("proposal", "new", "post-quantum", check=False)
    contains(refused.stdout + refused.stderr, "replace its offline approval key")

    reader.follow(steps.only("key generate", "prove-key"))
    key = reader.follow(steps.only("key show")).strip()
    reader.follow(steps.only("torrens-key:", "submit"), {"torrens-key:…": f"{key} --approval-key curve.key"})


def migrate(reader: Reader, absent: Member) -> None:
    absent.stop()
    reader.follow(guide("Migrate a cluster"))
    await_output(reader, "torrens status", "is not post-quantum", f"Wait for replica-3 ({absent.name})")
    absent.start()
    await_epoch(reader, 1, "The cluster is post-quantum")


def publish(reader: Reader) -> str:
    """Returns the fingerprint, once every member serves the published file and a client uses it."""
    fingerprint = str(reader.lab.json("status")["post_quantum"]["fingerprint"])
    reader.follow(guide("Publish the cluster file"), {EXAMPLE: fingerprint})
    text = (reader.lab.directory / "cluster-pq.toml").read_text()
    members = reader.cluster.members
    eventually(lambda: equal({it.get("/cluster-pq.toml") for it in members}, {(200, text)}, "the served files"))
    reader.follow(guide("Update a client"), {EXAMPLE: fingerprint})
    equal(reader.run("cat .config/torrens/cluster.toml"), text, "the client's default file")
    return fingerprint


def check_receipt_is_outdated(reader: Reader, receipt: str) -> None:
    verify = ("torrens", "verify", receipt, "--trust", "cluster-pq.toml")
    refused = reader.lab.run(*verify, check=False)
    equal(refused.returncode, 1, f"the exit code for {receipt}")
    reader.lab.run(*verify, "--held-before-replacement")


def restore(reader: Reader, backup: Path, fingerprint: str) -> None:
    member, steps = reader.member, Steps("on-call/recovery.md", "Rejoin with secrets.key")
    member.stop()
    shutil.rmtree(member.directory)
    shutil.copytree(backup, member.directory)
    values = {FINGERPRINT: fingerprint, "recover": "recover --yes"}
    printed = reader.follow(steps.without("proposal new"), values, on=member.machine)
    request, confirmation = re.findall(r"(torrens-rejoin:\S+)\nfingerprint (.*)", printed)[0]
    (reader.lab.directory / "library.request").write_text(request)
    member.start()
    author, *others = reader.cluster.quorum()
    proposed = author.run("proposal", "new", "rejoin", "library.request", "--yes").stdout
    proposal = re.findall(r"(?m)^[0-9a-f]{64}$", proposed)[0]
    for other in others:
        other.run("proposal", "approve", proposal, "--yes", "--fingerprint", confirmation)
    await_epoch(reader, 3, fingerprint)
    member.await_ready()
    reader.run(f"cmp cluster-pq.toml {member.directory}/cluster-pq.toml")


def main(directory: str, binary: str) -> None:
    sandbox.enter()
    with Lab(Path(directory), Path(binary)) as lab:
        cluster = Cluster(lab)
        cluster.found(policy='notice = "0s"\nopen-to = "anyone"', options=["--no-post-quantum"])
        cluster.start_all()
        reader, last = Reader(cluster), operator_of(cluster.members[3], cluster)
        original = cluster.fingerprint()
        reader.follow(Steps("operators/deployment.md", "4. Publish the trust anchors"), {FINGERPRINT: original})
        reader.follow(Steps("owners/names.md", "Register a name"))
        reader.run("torrens title prove alice.names.example --out curves.receipt")
        last.member.run("backup", "--out", "backup")

        replace_registry_key(reader)
        replace_approval_key(last)
        migrate(reader, absent=last.member)
        first = publish(reader)
        check_receipt_is_outdated(reader, "curves.receipt")
        contains(reader.run(f"torrens trust show --cluster {cluster.file} --state empty"), original)
        reader.run("torrens title prove alice.names.example --out first.receipt; torrens verify first.receipt")

        # A member that is late for an epoch change keeps its block key, and its backup would then need no rejoin.
        last.member.await_ready()
        cluster.pass_proposal("refresh")
        await_epoch(reader, 2, "The cluster is post-quantum")
        restore(last, lab.directory / "backup", first)

        cluster.members.append(admit(reader, Steps("operators/membership.md", "Add a member").only("add-member")))
        await_epoch(reader, 4, OUTDATED)
        assert publish(reader) != first, "the cluster file has not changed"
        await_no(reader, OUTDATED)
        check_receipt_is_outdated(reader, "first.receipt")
        print("migrated, restored a member and published two cluster files")


if __name__ == "__main__":
    main(*sys.argv[1:])
