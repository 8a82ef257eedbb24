"""The docker SDK, imported as a whole on first use.

If several threads imported different parts of it at once, Python would give them half-loaded packages to avoid a
deadlock. The SDK works without paramiko, which takes half of its loading time, for every engine but one behind SSH.
"""

from __future__ import annotations

import ssl
import sys
from typing import Any

from console.tikv.tls import build_client_context

sys.modules["paramiko"] = None  # type: ignore[assignment]  # Python's way to say that a module is not to be had
try:
    import docker
    import docker.api.client
    import docker.errors
    from docker.context import ContextAPI
    from docker.errors import DockerException
    from docker.tls import TLSConfig
    from docker.utils import kwargs_from_env, parse_bytes, version_gte
    from requests.adapters import HTTPAdapter
finally:
    del sys.modules["paramiko"]

__all__ = [
    "ContextAPI",
    "DockerException",
    "TLSConfig",
    "TlsAdapter",
    "docker",
    "kwargs_from_env",
    "load_ssh_support",
    "parse_bytes",
    "version_gte",
]


class TlsAdapter(HTTPAdapter):
    """TLS to an engine with the console's own context. Raises OSError for certificates that cannot be loaded.

    Args:
        verify: The file of the authority, True for the system's, False or None for no check.
        pair: The files of the client's certificate and key.
    """

    def __init__(self, verify: str | bool | None, pair: tuple[str, str] | None) -> None:
        super().__init__()
        self._context = build_client_context(cafile=verify if isinstance(verify, str) else None)
        if not verify:
            self._context.check_hostname = False
            self._context.verify_mode = ssl.CERT_NONE
        if pair:
            self._context.load_cert_chain(*pair)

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
