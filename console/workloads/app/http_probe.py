"""Probes an app over HTTP. The method, body and headers follow curl's conventions."""

import re
import ssl
from collections.abc import Mapping
from http import HTTPStatus
from pathlib import Path
from urllib.parse import unquote_plus

from console.model.application import ProbeErrorKind, ProbeOutcome, ProbeResult
from console.settings import ApplicationSettings
from console.util.http.http_client import HttpError, HttpPool, Response
from console.util.http.http_request import CONTROL_CHARACTER, TOKEN
from console.util.input import caps
from console.util.input.secret_reference import resolve_secret
from console.util.input.text_file import read_text_file
from console.util.safe_output import clean_line
from console.util.secret_names import is_secret_name
from console.util.secrets import register_secret

from .command_line import fill_placeholders
from .probes import PROBE_DEADLINE_S

CONNECT_TIMEOUT_S = PROBE_DEADLINE_S - 1  # expires first, so that a request that was never sent counts as failed
MAX_ERROR_LENGTH = 8000
_MANAGED_HEADERS = frozenset({"connection", "content-length", "transfer-encoding"})
_NAMED_VALUE = re.compile(r"""(?<![\w.-])([\w.-]++)["']?\s*+[=:]\s*+(?:"([^"]*+)"|([^\s"'&,;}]++))""")
_NOT_A_SECRET = re.compile(r"true|false|null|none|[{\[$].*", re.IGNORECASE)
_ERROR_KIND_BY_STATUS: Mapping[int, ProbeErrorKind] = {
    HTTPStatus.UNAUTHORIZED: ProbeErrorKind.UNAUTHORIZED,
    HTTPStatus.FORBIDDEN: ProbeErrorKind.UNAUTHORIZED,
    HTTPStatus.TOO_MANY_REQUESTS: ProbeErrorKind.RATE_LIMITED,
}
_GATEWAY_ERRORS = (HTTPStatus.BAD_GATEWAY, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT)
# A proxy may send these after the app has received the request. 499 is nginx's "client closed request".
_INDETERMINATE_CLIENT_ERRORS = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.CONFLICT, 499)


class HttpProbe:
    """Sends the configured request, on a new connection each time so that no probe waits behind another.

    Construction reads the body file and secret references, and registers all secrets for redaction. It blocks, and
    raises ValueError with a message that starts with the name of the option.
    """

    def __init__(self, settings: ApplicationSettings) -> None:
        self._url = settings.url
        self._method = settings.request or ("POST" if settings.data else "GET")
        if not TOKEN.fullmatch(self._method):
            raise ValueError(f"request: {clean_line(self._method, 40)!r} is not an HTTP method")
        self._body = _load_body(settings.data)
        given = [_parse_header(header) for header in settings.headers]
        defaults = {"Accept": "*/*", "Connection": "close"}
        if settings.data:
            defaults["Content-Type"] = "application/x-www-form-urlencoded"
        names = {name.lower() for name, _ in given}
        self._headers = [*(header for header in defaults.items() if header[0].lower() not in names), *given]
        for text in (self._url.partition("?")[2], self._body):
            _register_named_secrets(text)
        self._tls = ssl.create_default_context() if self._url.lower().startswith("https:") else None
        self._pool = HttpPool(idle_s=0)  # A reused connection could make the pool repeat a request with the same ID.
        self.has_app_responded = False  # whether the latest probe got a response other than a gateway error

    async def close(self) -> None:
        """Close all connections. The probe remains usable."""
        await self._pool.close()

    async def send(self, variables: Mapping[str, str]) -> ProbeResult:
        """Send one request. It passes only with a 2xx status and a complete body."""
        request = self._pool.stream(
            self._method,
            fill_placeholders(self._url, variables),
            connect_s=CONNECT_TIMEOUT_S,
            read_s=None,
            headers=[(name, fill_placeholders(value, variables)) for name, value in self._headers],
            body=fill_placeholders(self._body, variables).encode(errors="surrogateescape"),
            context=self._tls,
        )
        self.has_app_responded = False
        try:
            async with request as response:
                self.has_app_responded = response.status_code not in _GATEWAY_ERRORS
                return _evaluate_response(response, await _read_body_start(response))
        except HttpError as error:
            return _describe_transport_error(error)
        except caps.ExcessError as error:
            return ProbeResult(ProbeOutcome.UNKNOWN, f"response too large: {error}")


def _load_body(data: str) -> str:
    if not data.startswith("@"):
        return data
    try:
        return read_text_file(Path(data[1:]).expanduser(), caps.PROBE_BODY).rstrip("\n")
    except (OSError, ValueError) as error:
        raise ValueError(f"data: failed to read {data[1:]}: {getattr(error, 'strerror', None) or error}") from error


def _parse_header(header: str) -> tuple[str, str]:
    name, colon, value = (part.strip() for part in header.partition(":"))
    if not colon or not TOKEN.fullmatch(name):  # Do not echo the text, because it may be a bare token.
        raise ValueError("header must have the form 'Name: value'")
    if name.lower() in _MANAGED_HEADERS:
        raise ValueError(f"header {name} is set automatically; remove it")
    try:
        value = resolve_secret(value)
    except ValueError as error:
        raise ValueError(f"header {name}: {error}") from error
    if CONTROL_CHARACTER.search(value):
        raise ValueError(f"header {name} contains a control character; remove it")
    if is_secret_name(name) or "session" in name.lower():
        # An app may log a token without its scheme, or a cookie value without its name.
        _register_values(value, *value.split()[-1:], *re.findall(r"=([^;\s]{8,})", value))
    return name, value


def _register_named_secrets(text: str) -> None:
    """Register the values of secret fields for redaction, such as `x` in `"password": "x"`.

    An app may log such a value without its field name, so the value itself must be known.
    """
    values = [match[2] or match[3] or "" for match in _NAMED_VALUE.finditer(text) if is_secret_name(match[1])]
    _register_values(*values, *map(unquote_plus, values))


def _register_values(*values: str) -> None:
    """Register secret values for redaction.

    Placeholders and common literals such as `true` are skipped, because redacting them would corrupt unrelated output.
    """
    register_secret(*(value for value in values if not _NOT_A_SECRET.fullmatch(value)))


async def _read_body_start(response: Response) -> bytes:
    """Read the whole response body, and return only its first bytes.

    The rest is read because a server may send the status line before it has finished processing the request.
    """
    start = b""
    size = 0
    async for piece in response.aiter_raw():
        start += piece[: 2 * MAX_ERROR_LENGTH - len(start)]
        size += len(piece)
        caps.PROBE_RESPONSE.check_size(size)
    return start


def _evaluate_response(response: Response, body: bytes) -> ProbeResult:
    status = response.status_code
    if 200 <= status < 300:
        return ProbeResult()
    text = " ".join(body.decode(errors="replace").split())
    if 300 <= status < 400 and (location := response.headers.get("location")):
        text = f"redirect to {location}; probes do not follow redirects"
    is_rejected = 400 <= status < 500 and status not in _INDETERMINATE_CLIENT_ERRORS
    return ProbeResult(
        ProbeOutcome.FAILED if is_rejected else ProbeOutcome.UNKNOWN,
        clean_line(f"HTTP {status} {text}".strip(), MAX_ERROR_LENGTH),
        _ERROR_KIND_BY_STATUS.get(status, ProbeErrorKind.OTHER),
    )


def _describe_transport_error(error: HttpError) -> ProbeResult:
    text = clean_line(str(error) or error.name, MAX_ERROR_LENGTH)
    if isinstance(error.__cause__, ssl.SSLCertVerificationError):
        text += "; set SSL_CERT_FILE to the CA certificate"
    if error.name in ("ConnectError", "ConnectTimeout", "InvalidURL"):
        return ProbeResult(ProbeOutcome.FAILED, text, ProbeErrorKind.UNREACHABLE)
    return ProbeResult(ProbeOutcome.UNKNOWN, text)
