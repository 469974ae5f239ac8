"""A certificate authority for tests, with certificates for a server at 127.0.0.1 and for a client."""

from __future__ import annotations

import subprocess
from pathlib import Path

CLIENT = "client"
"""The common name of the client's certificate."""
KEY_PASSWORD = "key-s3cret"


def make_certificates(folder: Path) -> None:
    """Write `NAME.pem` and `NAME.key` for `ca`, `server` and `client`. The client's key is encrypted."""
    signed = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE"
    for name, options in (
        ("ca", "-nodes -addext keyUsage=critical,keyCertSign"),
        ("server", f"-nodes {signed} -addext subjectAltName=IP:127.0.0.1"),
        (CLIENT, f"-passout pass:{KEY_PASSWORD} {signed}"),
    ):
        command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={name} {options}"
        files = ["-out", f"{name}.pem", "-keyout", f"{name}.key"]
        subprocess.run([*command.split(), *files], cwd=folder, check=True, capture_output=True)
