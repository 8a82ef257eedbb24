"""Builds the authentication headers and TLS context for API server requests from kubeconfig entries."""

import base64
import math
import re
import ssl
import tempfile
import time
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from urllib.parse import quote

from console.model.platform import PlatformError
from console.tikv.tls import build_client_context

from .config import KubeAccess, PluginEntry, UserEntry, read_file
from .credential_plugin import PluginResponse

FILE_CACHE_S = 60.0  # token and certificate files are rotated externally, for example by the kubelet
_CERTIFICATE_PATTERN = re.compile(rb"-----BEGIN CERTIFICATE-----[\sA-Za-z0-9+/=]+-----END CERTIFICATE-----")
_CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f\ud800-\udfff]")
_HEADER_PUNCTUATION = "!#$&'*+^`|"  # allowed in header names, in addition to letters, digits and `-._~`


@dataclass(frozen=True, slots=True)
class Credentials:
    """The headers and TLS context that authenticate a request."""

    headers: tuple[tuple[str, str], ...] = field(repr=False)
    tls: ssl.SSLContext | None  # None if the server has no TLS
    origin: str = field(compare=False)  # a description of their source, for messages
    expires: float = field(default=math.inf, compare=False)  # Unix time


def find_plugin(access: KubeAccess) -> PluginEntry | None:
    """Return the credential plugin to run, or None. As in kubectl, other credentials take precedence."""
    user = access.user
    other_credentials = (
        user.token,
        user.token_file,
        user.username,
        user.client_certificate,
        user.client_certificate_data,
    )
    return user.exec if access.server.startswith("https:") and not any(other_credentials) else None


def build_credentials(access: KubeAccess, response: PluginResponse | None = None) -> Credentials:
    """Build credentials from the kubeconfig and its files, or from a plugin response. Raises PlatformError."""
    user = access.user
    folder = access.user_folder
    headers = _list_impersonation(user)
    if not access.server.startswith("https:"):
        return Credentials(headers, None, "a request without credentials (they are sent only to an https:// server)")
    expires = time.time() + FILE_CACHE_S if user.token_file or user.client_certificate else math.inf
    if response is None:
        authorization, origin = _choose_authorization(user, folder)
        certificate_and_key = (
            _read_data("client-certificate", user.client_certificate_data, user.client_certificate, folder),
            _read_data("client-key", user.client_key_data, user.client_key, folder),
        )
    else:
        origin = f"the credentials of the plugin {user.exec and user.exec.command}"
        authorization = _format_bearer(response.token or "", origin)
        certificate_and_key = (
            (response.client_certificate_data or "").encode(),
            (response.client_key_data or "").encode(),
        )
        expires = response.expiration_timestamp.timestamp() if response.expiration_timestamp else math.inf
    certificate_origin = "the plugin's clientCertificateData" if response else "the kubeconfig client-certificate"
    tls = _build_tls(
        read_authority(access), access.cluster.insecure_skip_tls_verify, *certificate_and_key, certificate_origin
    )
    if authorization:
        return Credentials((("Authorization", authorization), *headers), tls, origin, expires)
    return Credentials(
        headers, tls, certificate_origin if certificate_and_key[0] else "a request without credentials", expires
    )


def read_authority(access: KubeAccess) -> bytes:
    """Return the cluster's CA certificate, or empty bytes if none is set. Raises PlatformError."""
    data = access.cluster.certificate_authority_data
    file = access.cluster.certificate_authority
    return _read_data("certificate-authority", data, file, access.cluster_folder)


def _list_impersonation(user: UserEntry) -> tuple[tuple[str, str], ...]:
    extras = {f"Extra-{quote(key, _HEADER_PUNCTUATION)}": values for key, values in user.as_user_extra.items()}
    impersonation = {"User": (user.as_user,), "Uid": (user.as_uid,), "Group": user.as_groups, **extras}
    headers = []
    for name, values in impersonation.items():
        headers += [(f"Impersonate-{name}", value) for value in values if value]
    if any(_CONTROL_CHARACTER.search(value) or not value.strip() for _, value in headers):
        raise PlatformError("kubeconfig field as, as-uid, as-groups or as-user-extra is blank or has a line break")
    return tuple(headers)


def _choose_authorization(user: UserEntry, folder: Path) -> tuple[str, str]:
    """Return the Authorization header value, if any, and its origin. `tokenFile` takes precedence over `token`."""
    if user.token_file:
        origin = f"the token in the kubeconfig tokenFile {folder / user.token_file}"
        try:
            token = read_file(folder / user.token_file, "tokenFile").decode("utf-8-sig", "replace")
            if not token.strip():
                raise PlatformError(f"{origin} is empty")
            return _format_bearer(token, origin), origin
        except PlatformError:
            if not user.token:
                raise
    if user.token.strip():
        return _format_bearer(user.token, "the kubeconfig token"), "the kubeconfig token"
    if user.username:
        pair = base64.b64encode(f"{user.username}:{user.password}".encode()).decode()
        return f"Basic {pair}", "the kubeconfig username and password"
    if user.auth_provider is not None:
        # Refreshing consumes the refresh token, so leave it to kubectl, which saves the new one to the file.
        origin = "the id-token of the auth-provider oidc (only kubectl renews it: run any kubectl command)"
        if not (token := str(user.auth_provider.config.get("id-token") or "")):
            raise PlatformError(f"the kubeconfig lacks {origin}")
        return _format_bearer(token, origin), origin
    return "", ""


def _format_bearer(token: str, origin: str) -> str:
    token = token.strip()
    if _CONTROL_CHARACTER.search(token):
        raise PlatformError(f"found a line break or control character in {origin}")
    return f"Bearer {token}" if token else ""


def _read_data(name: str, data: str, file: str, folder: Path) -> bytes:
    """Return a certificate or key from inline base64 data or from a file."""
    if not data:
        return read_file(folder / file, name) if file else b""
    try:
        return base64.b64decode("".join(data.split()), validate=True)
    except ValueError as error:
        raise PlatformError(f"the kubeconfig {name}-data is not base64") from error


@lru_cache(maxsize=4)  # reusing the context lets the pool reuse its connections
def _build_tls(authority: bytes, is_insecure: bool, certificate: bytes, key: bytes, holder: str) -> ssl.SSLContext:
    """Build a TLS context. `holder` names the source of the client certificate in errors. Raises PlatformError."""
    try:
        trusted_certificates = b"\n".join(_CERTIFICATE_PATTERN.findall(authority)).decode()
        if authority and not trusted_certificates:
            raise ValueError("no PEM certificate found")
        context = build_client_context(cadata=trusted_certificates or None)
    except (OSError, ValueError) as error:
        raise PlatformError(f"the kubeconfig certificate-authority cannot be used: {error}") from error
    if is_insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    if certificate:
        try:
            with tempfile.NamedTemporaryFile() as file:  # `ssl` loads keys only from files; the mode is 0600
                file.write(certificate + b"\n" + key)
                file.flush()
                context.load_cert_chain(file.name, password=_refuse_password)
        except (OSError, ValueError) as error:
            raise PlatformError(f"{holder} and its key cannot be used: {error}") from error
    return context


def _refuse_password() -> str:
    raise ValueError("the key is encrypted")  # otherwise OpenSSL would prompt on the terminal
