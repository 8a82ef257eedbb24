"""The docker SDK, imported as a whole on first use.

If several threads imported different parts of it at once, Python would give them half-loaded packages to avoid a
deadlock. The SDK works without paramiko, which takes half of its loading time, for every engine but one behind SSH.
"""

from __future__ import annotations

import ssl
import sys
from typing import Any

sys.modules["paramiko"] = None  # type: ignore[assignment]  # Python's way to say that a module is not to be had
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
    """TLS to an engine with the console's own context."""

    def __init__(self, context: ssl.SSLContext) -> None:
        super().__init__()
        self._context = context

    def build_connection_pool_key_attributes(self, request: Any, verify: Any, cert: Any = None) -> tuple[Any, Any]:
        """Return the host of a request, and the context in place of the files."""
        host, _ = super().build_connection_pool_key_attributes(request, verify, cert)
        return host, {"ssl_context": self._context, "cert_reqs": self._context.verify_mode}

    def cert_verify(self, *_: Any, **__: Any) -> None:
        """Load nothing more: the context has the certificates."""


def load_ssh_support() -> None:
    """Load what the SDK needs for an engine behind SSH."""
    from docker.transport.sshconn import SSHHTTPAdapter

    docker.api.client.SSHHTTPAdapter = SSHHTTPAdapter
