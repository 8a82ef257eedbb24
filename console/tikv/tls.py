"""TLS configuration for connections to PD and the stores, built from the certificates in the settings.

TiKV and PD use the same certificates on every port, so one CA and one client certificate are enough.
"""

import os
import ssl
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from functools import cache

from .address import get_host

# Signs of a TLS port: Go's response to a plain HTTP request, and the first bytes of a TLS alert record.
PLAIN_TO_TLS = b"Client sent an HTTP request to an HTTPS server"
TLS_ALERT = b"\x15\x03"
SPEAKS_TLS = "SpeaksTls"  # the error name used in `PdResponse`
MAX_NAMES = 16  # maximum number of certificate names to try for one URL
_NAME_MISMATCH_CODES = (62, 64)  # X509_V_ERR_HOSTNAME_MISMATCH, X509_V_ERR_IP_ADDRESS_MISMATCH
TLS_ADVICE = (
    "it requires TLS: set its CA (and a client certificate) under [tls] in the config file, or use https:// in --pd"
)


class TlsError(Exception):
    """The certificates cannot be loaded. The message names the file."""


@dataclass(frozen=True, slots=True)
class TlsAccess:
    """The TLS settings for a cluster's ports, and the certificate names to try for each URL."""

    context: ssl.SSLContext | None = None  # None without TLS
    # Overrides the name to verify, for certificates that contain neither the address nor an instance name.
    server_name: str | None = None
    curl_options: tuple[str, ...] = ()  # select the same certificate files
    _names: dict[str, tuple[str, ...]] = field(default_factory=dict, compare=False, repr=False)

    @property
    def scheme(self) -> str:
        """The URL scheme for the cluster's ports."""
        return "http" if self.context is None else "https"

    def get_context(self, url: str) -> ssl.SSLContext | None:
        """Return the SSL context for an HTTPS URL, falling back to the system trust store. Returns None for HTTP."""
        if not url.startswith("https://"):
            return None
        return self.context or _load_system_trust()

    def add_names(self, url: str, names: Iterable[str]) -> None:
        """Accept additional certificate names for a URL.

        Certificates rarely contain the address of a published port, or an instance's IP address.
        """
        if self.context is not None and not self.server_name:
            right_before = self._names.get(url, ())[:1]
            hosts = dict.fromkeys((*right_before, get_host(url), *map(get_host, names)))
            self._names[url] = tuple(hosts)[:MAX_NAMES]

    def get_name(self, url: str) -> str:
        """Return the name that last matched the certificate at a URL, or else the first one to try."""
        return self.server_name or self._names.get(url, (get_host(url),))[0]

    async def connect_by_name[T](self, url: str, connect: Callable[[str], Awaitable[T]]) -> T:
        """Call `connect` with each candidate name for a URL until one matches the certificate, and return the result.

        The name that last matched is tried first. If none matches, the first error is raised.
        """
        if self.server_name:
            return await connect(self.server_name)
        first: Exception | None = None
        for name in self._names.get(url) or (get_host(url),):
            try:
                result = await connect(name)
            except Exception as error:
                if not is_name_mismatch(error):
                    raise
                first = first or error
                continue
            if first is not None:
                self._names[url] = tuple(dict.fromkeys((name, *self._names[url])))
            return result
        assert first is not None
        raise first


def build_client_context(*, cafile: str | None = None, cadata: str | None = None) -> ssl.SSLContext:
    """Return a context that trusts the given CAs, or the system's, with the same verification rules as Go.

    Go clients such as pd-ctl, docker and kubectl accept a CA without a key usage extension, which Python 3.13 and later
    reject by default. They also trust an intermediate CA without its root. This context accepts both. Raises OSError.
    """
    context = ssl.create_default_context(cafile=cafile, cadata=cadata)
    context.verify_flags = context.verify_flags & ~ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


@cache
def _load_system_trust() -> ssl.SSLContext:
    """Load the system trust store. It is cached because it has hundreds of certificates and probes are frequent."""
    return build_client_context()


def is_name_mismatch(error: BaseException | None) -> bool:
    """Return whether a connection failed because of a certificate name mismatch."""
    while error is not None:
        if isinstance(error, ssl.SSLCertVerificationError):
            return error.verify_code in _NAME_MISMATCH_CODES
        error = error.__cause__ or error.__context__
    return False


NO_TLS = TlsAccess()


def load_tls(ca: str | None, cert: str | None, key: str | None, server_name: str | None) -> TlsAccess:
    """Load certificates from PEM files, or return `NO_TLS` if none are given. Raises TlsError."""
    if not (ca or cert):
        return NO_TLS
    file = ca or ""
    try:
        context = build_client_context(cafile=ca)
        if cert and key:
            file = cert
            context.load_cert_chain(cert, key)
    except ssl.SSLError as error:
        raise TlsError(f"{file}: {error.reason or error}") from error
    except OSError as error:
        raise TlsError(f"{file}: {error.strerror or error}") from error
    files = {"--cacert": ca, "--cert": cert, "--key": key} if cert and key else {"--cacert": ca}
    curl_options = [word for option, path in files.items() if path for word in (option, os.path.abspath(path))]
    return TlsAccess(context, server_name or None, tuple(curl_options))
