"""TLS connections to PD and the stores, with one context made from the certificates in the settings.

TiKV and PD use one set of certificates for every port (docs/facts/tikv.md 3.1), so there is one CA and one client
certificate here too.
"""

from __future__ import annotations

import ssl
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from functools import cache
from typing import TypeVar

from .address import get_host

T = TypeVar("T")

# The response of Go's HTTP server to a plain request on a TLS port, and the beginning of a TLS record.
PLAIN_TO_TLS = b"Client sent an HTTP request to an HTTPS server"
TLS_ALERT = b"\x15\x03"
SPEAKS_TLS = "SpeaksTls"  # the name of this error in a response
MAX_NAMES = 16  # names of one URL, tried one after the other
_NAME_MISMATCH_CODES = (62, 64)  # X509_V_ERR_HOSTNAME_MISMATCH, X509_V_ERR_IP_ADDRESS_MISMATCH
TLS_ADVICE = (
    "it requires TLS: set its CA (and a client certificate) under [tls] in the config file, or use https:// in --pd"
)


class TlsError(Exception):
    """Certificates that cannot be used; the message names the file on one line."""


@dataclass(frozen=True, slots=True)
class TlsAccess:
    """The way to reach the cluster's ports."""

    context: ssl.SSLContext | None = None  # None without TLS
    # The name in the certificates, if it is neither the address nor a name of the instance.
    server_name: str | None = None
    _names: dict[str, tuple[str, ...]] = field(default_factory=dict, compare=False, repr=False)

    @property
    def scheme(self) -> str:
        """The scheme of the URLs of the cluster's ports."""
        return "http" if self.context is None else "https"

    def get_context(self, url: str) -> ssl.SSLContext | None:
        """Return the context for a URL; the system's trusted certificates if the settings name none."""
        if not url.startswith("https://"):
            return None
        return self.context or _load_system_trust()

    def add_names(self, url: str, names: Iterable[str]) -> None:
        """Accept certificates for these names too at a URL: a certificate seldom names a published port or a
        instance's own address."""
        if self.context is not None and not self.server_name:
            right_before = self._names.get(url, ())[:1]
            hosts = dict.fromkeys((*right_before, get_host(url), *map(get_host, names)))
            self._names[url] = tuple(hosts)[:MAX_NAMES]

    async def connect_by_name(self, url: str, connect: Callable[[str], Awaitable[T]]) -> T:
        """Call `connect` with the names of a URL until one matches its certificate, and return the result.

        The last matching name comes first. If none matches, raises the first error.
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
    """Return a context that trusts these authorities, or the system's, as programs in Go do.

    From 3.13 on Python refuses an authority without a key usage, which pd-ctl, docker and kubectl accept. They also
    accept an intermediate authority without its root. Raises OSError.
    """
    context = ssl.create_default_context(cafile=cafile, cadata=cadata)
    context.verify_flags = context.verify_flags & ~ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


@cache
def _load_system_trust() -> ssl.SSLContext:
    """Return the system's trust store; cached, since it holds some hundred certificates and ports are probed often."""
    return build_client_context()


def is_name_mismatch(error: BaseException | None) -> bool:
    """Return whether a connection failed only because the certificate has another name."""
    while error is not None:
        if isinstance(error, ssl.SSLCertVerificationError):
            return error.verify_code in _NAME_MISMATCH_CODES
        error = error.__cause__ or error.__context__
    return False


NO_TLS = TlsAccess()


def load_tls(ca: str | None, cert: str | None, key: str | None, server_name: str | None) -> TlsAccess:
    """Load the certificates from PEM files; returns `NO_TLS` if none is given. Raises TlsError."""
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
    return TlsAccess(context, server_name or None)
