"""URL parsing and HTTP/1.1 request encoding."""

import base64
import ipaddress
import re
from collections.abc import Iterable
from functools import lru_cache
from urllib.parse import quote, unquote, urlsplit

from msgspec import Struct

Headers = Iterable[tuple[str, str]]
_DEFAULT_PORTS = {"http": 80, "https": 443}
_UNQUOTED = "%/?:@!$&'()*+,;="
TOKEN = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
CONTROL_CHARACTER = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")


class Url(Struct, frozen=True):
    scheme: str
    host: str
    port: int
    authority: str  # the value of the Host header
    target: str  # path and query
    authorization: str  # the Authorization header for the credentials in the URL, or empty if there are none
    is_address: bool  # the host is an IP address


@lru_cache(maxsize=4096)
def parse_url(url: str) -> Url:
    """Parse a URL. Results are cached, because the same URLs are requested repeatedly. Raises ValueError."""
    parts = urlsplit(url)
    host = parts.hostname or ""
    is_host_valid = host != "" and " " not in host
    if not url.isprintable() or parts.scheme not in _DEFAULT_PORTS or not is_host_valid:
        without_credentials = parts.scheme + "://" + parts.netloc.rpartition("@")[2]
        raise ValueError(f"{without_credentials!r} is not a valid address")

    if not host.isascii():
        host = host.encode("idna").decode()
    port = _DEFAULT_PORTS[parts.scheme] if parts.port is None else parts.port
    authority = format_authority(host, port).removesuffix(f":{_DEFAULT_PORTS[parts.scheme]}")
    target = parts.path or "/"
    if parts.query:
        target += f"?{parts.query}"
    authorization = ""
    if parts.username is not None:
        pair = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
        authorization = f"Basic {base64.b64encode(pair.encode()).decode()}"
    return Url(
        scheme=parts.scheme,
        host=host,
        port=port,
        authority=authority,
        target=quote(target, _UNQUOTED),
        authorization=authorization,
        is_address=_is_address(host),
    )


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def format_authority(host: str, port: int) -> str:
    """Return `host:port`, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def encode_request(method: str, target: str, authority: str, headers: Headers = (), body: bytes = b"") -> bytes:
    """Encode a complete request. Raises ValueError if the method, target or a header contains invalid characters."""
    if not TOKEN.fullmatch(method) or " " in target or not (target + authority).isprintable():
        raise ValueError("the request has an invalid method or target")
    lines = [f"{method} {target} HTTP/1.1", f"Host: {authority}"]
    for name, value in headers:
        if not TOKEN.fullmatch(name) or CONTROL_CHARACTER.search(value):
            raise ValueError(f"the header {name[:60]!r} is invalid")
        if name.lower() == "host":
            lines[1] = f"Host: {value}"
        else:
            lines.append(f"{name}: {value}")
    if body or method in ("POST", "PUT", "PATCH"):
        lines.append(f"Content-Length: {len(body)}")
    return "\r\n".join(lines).encode(errors="surrogateescape") + b"\r\n\r\n" + body
