"""Imports the Docker SDK in one step, on first use.

If several threads imported parts of it concurrently, Python could hand them partially initialized packages to avoid a
deadlock. paramiko accounts for half of the import time, so it is skipped unless an engine uses SSH.
"""

import ssl
import sys
from typing import Any

sys.modules["paramiko"] = None  # type: ignore[assignment]  # makes importing it raise ImportError
try:
    import docker
    import docker.api.client
    import docker.auth
    import docker.errors
    from docker.context import ContextAPI
    from docker.errors import DockerException
    from docker.tls import TLSConfig
    from docker.utils import parse_bytes
    from requests.adapters import HTTPAdapter
finally:
    del sys.modules["paramiko"]

__all__ = [
    "ContextAPI",
    "DockerException",
    "TLSConfig",
    "TlsAdapter",
    "docker",
    "load_ssh_support",
    "parse_bytes",
]


class TlsAdapter(HTTPAdapter):
    """A `requests` adapter that uses the console's SSL context."""

    def __init__(self, context: ssl.SSLContext) -> None:
        super().__init__()
        self._context = context

    def build_connection_pool_key_attributes(self, request: Any, verify: Any, cert: Any = None) -> tuple[Any, Any]:
        """Return the pool key, using the SSL context instead of certificate files."""
        host, _ = super().build_connection_pool_key_attributes(request, verify, cert)
        return host, {"ssl_context": self._context, "cert_reqs": self._context.verify_mode}

    def cert_verify(self, *_: Any, **__: Any) -> None:
        """Do nothing, because the SSL context already holds the certificates."""


def load_ssh_support() -> None:
    from docker.transport.sshconn import SSHHTTPAdapter

    docker.api.client.SSHHTTPAdapter = SSHHTTPAdapter
