"""Certificates for tests, made with openssl."""

import subprocess
from pathlib import Path


def make_certificate(
    folder: Path, name: str = "server", *, days: int = 1, host: str = "127.0.0.1", is_rsa: bool = False
) -> Path:
    """Write a key and a self-signed certificate to one PEM file."""
    key, certificate, both = folder / f"{name}.key", folder / f"{name}.crt", folder / f"{name}.pem"
    subject = ["-subj", f"/CN={name}", "-addext", f"subjectAltName=IP:{host}"]
    kind = ["rsa:2048"] if is_rsa else ["ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"]
    made = ["-newkey", *kind, "-nodes", "-keyout", str(key)]
    command = ["openssl", "req", "-x509", *made, *subject, "-days", str(days), "-out", str(certificate)]
    subprocess.run(command, check=True, capture_output=True)
    both.write_bytes(key.read_bytes() + certificate.read_bytes())
    return both
