"""Creates a test CA, a server certificate and a client certificate with OpenSSL."""

import ssl
import subprocess
from pathlib import Path

OPENSSL = "openssl"
KEY_FILES = {"server": "server.key", "cert": "key.pem"}  # the file names that the Docker CLI uses


def create_certificates(folder: Path, server: str = "IP:127.0.0.1") -> None:
    """Create a CA, a client certificate, and a server certificate with `server` as its subject alternative name.

    The CA has no key usage extension, like the CAs of older clusters and the one in the Docker manual.
    """

    def run_openssl(*words: str) -> None:
        subprocess.run([OPENSSL, *words], cwd=folder, check=True, capture_output=True)

    run_openssl(
        "req",
        "-x509",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-keyout",
        "ca.key",
        "-out",
        "ca.pem",
        "-days",
        "2",
        "-subj",
        "/CN=ca",
    )
    for name, extra in (("server", f"subjectAltName={server}"), ("cert", "extendedKeyUsage=clientAuth")):
        run_openssl(
            "req",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-keyout",
            KEY_FILES[name],
            "-out",
            f"{name}.csr",
            "-subj",
            f"/CN={name}",
        )
        (folder / f"{name}.ext").write_text(extra)
        run_openssl(
            "x509",
            "-req",
            "-in",
            f"{name}.csr",
            "-CA",
            "ca.pem",
            "-CAkey",
            "ca.key",
            "-CAcreateserial",
            "-out",
            f"{name}.pem",
            "-days",
            "2",
            "-extfile",
            f"{name}.ext",
        )


def build_server_context(folder: Path, *, mutual: bool = True) -> ssl.SSLContext:
    """Return a server TLS context that validates client certificates as Go and TiKV do."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_verify_locations(folder / "ca.pem")
    context.verify_mode = ssl.CERT_REQUIRED if mutual else ssl.CERT_NONE
    context.load_cert_chain(folder / "server.pem", folder / "server.key")
    return context
