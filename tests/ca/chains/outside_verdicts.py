"""Writes a directory for each generated chain and leaf, and prints what OpenSSL, GnuTLS, NSS and Python say, as JSON.

The current directory has the requests (`NAME.der`), the leaves (`NAME.pem`) and `server.key`. With the argument
`bundle` or `sample`, it writes other chains and runs no verifier.
"""

import contextlib
import json
import shutil
import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from outside_chains import Case, Profile, attribute, build, cases, constraints, name, under_real_root


def verdict(directory: Path, *commands: str) -> str:
    for command in commands:
        run = subprocess.run(command.split(), cwd=directory, capture_output=True, check=False)
        if run.returncode:
            return " ".join((run.stdout + run.stderr).decode(errors="replace").split())[-200:]
    return "ok"


def handshake(directory: Path) -> str:
    """Connects in memory, with the default flags of Python 3.13."""
    client, server = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    client.check_hostname = False
    client.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    server.set_ciphers("DEFAULT:@SECLEVEL=0")
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    try:
        client.load_verify_locations(directory / "ca.pem")
        server.load_cert_chain(directory / "chain.pem", "server.key")
        ends = client.wrap_bio(down, up), server.wrap_bio(up, down, server_side=True)
        for end in ends:
            with contextlib.suppress(ssl.SSLWantReadError):
                end.do_handshake()
        ends[0].do_handshake()
    except ssl.SSLError as error:
        return str(error)
    return "ok"


def write(directory: Path, leaf: str, chain: list[bytes]) -> None:
    *below, root = [leaf, *map(ssl.DER_cert_to_PEM_cert, chain)]
    shutil.copytree("nss", directory)
    for file, text in [*enumerate(below), ("ca", root), ("chain", "".join(below))]:
        (directory / f"{file}.pem").write_text(text)


def verdicts(directory: Path, length: int) -> dict[str, str]:
    files = " ".join(f"-a {index}.pem" for index in range(length))
    openssl = "openssl verify -auth_level 2 -purpose sslserver -trusted ca.pem -untrusted chain.pem 0.pem"
    nss = "certutil -A -d sql:. -n ca -t CT,, -a -i ca.pem", f"vfychain -pp -u 1 -d sql:. {files}"
    return {
        "OpenSSL": verdict(directory, openssl),
        "GnuTLS": verdict(directory, "certtool --verify --load-ca-certificate ca.pem --infile chain.pem"),
        "NSS": verdict(directory, *nss),
        "Python": handshake(directory),
    }


def chains(mode: str) -> Iterator[tuple[Case, list[bytes]]]:
    request = Path("both.der").read_bytes()
    if mode == "bundle":
        for root in sorted(Path("/usr/share/ca-certificates/mozilla").iterdir()):
            yield Case(mode, []), under_real_root(request, ssl.PEM_cert_to_DER_cert(root.read_text()))
    elif mode == "sample":
        subject = name(attribute("Zürich CA".encode("utf-16-be"), 30))
        yield Case(mode, []), build(request, [Profile(), constraints("DNS:example"), Profile(subject=subject)])
    else:
        for case in cases():
            yield case, build(Path(f"{case.request}.der").read_bytes(), case.profiles)


def main() -> None:
    Path("nss").mkdir()
    assert verdict(Path("nss"), "certutil -N -d sql:. --empty-password") == "ok"
    results = []
    for number, (case, chain) in enumerate(chains(sys.argv[1])):
        for leaf in case.leaves:
            directory = Path(f"{number}-{leaf}").absolute()
            write(directory, Path(f"{leaf}.pem").read_text(), chain)
            found = verdicts(directory, len(chain)) if sys.argv[1] == "verdicts" else {}
            results.append({"case": case.name, "leaf": leaf, "directory": str(directory), "verdicts": found})
    print(json.dumps(results))


if __name__ == "__main__":
    main()
