"""Converts HTTP error responses to EngineError, and distinguishes proxy responses from engine responses."""

import re
from collections.abc import Mapping
from http import HTTPStatus

from console.util.http.error_page import is_html, quote_body
from console.util.input import caps, json_text
from console.util.input.shapes import read_mapping
from console.util.safe_output import clean_line

from .errors import EngineError, shorten_id

MAX_REFUSAL_BYTES = 20_000
_DENIED_STATUSES = (401, 403, 405, 407)
_GATEWAY_STATUSES = (502, 503, 504)
_NO_ROUTE_TEXTS = ("", "not found", "404 page not found")  # the engine's own 404 names the missing object
_VERSION_PREFIX = re.compile(r"^/v\d+\.\d+")


def is_refusal(status: int, headers: Mapping[str, str]) -> bool:
    """Return whether a response is an error, a redirect or a web page, such as a proxy's login form."""
    if status == HTTPStatus.NOT_MODIFIED:  # the container is already in the requested state
        return False
    return status >= HTTPStatus.MULTIPLE_CHOICES or headers.get("content-type", "").startswith("text/html")


def build_refusal(method: str, path: str, status: int, content: bytes) -> EngineError:
    """Build the error for a response. If the body is not an engine JSON error, include the request and status."""
    content = content[:MAX_REFUSAL_BYTES]
    if message := _read_engine_message(content):
        return EngineError(f"{message} (HTTP {status})" if status in _DENIED_STATUSES else message, status)
    text = quote_body(content)
    endpoint = "/".join(map(shorten_id, _VERSION_PREFIX.sub("", path.partition("?")[0]).split("/")))
    request = f"{method} {clean_line(endpoint, 120)}"
    response = f"HTTP {status} ({text})" if text else f"HTTP {status}"
    if status in _DENIED_STATUSES:
        return EngineError(f"{request} was denied with {response}; allow it in the engine's proxy", status)
    if status in _GATEWAY_STATUSES:
        return EngineError(f"{request} returned {response}; check the engine behind the proxy", retryable=True)
    if status < HTTPStatus.BAD_REQUEST or is_html(content) or text.lower() in _NO_ROUTE_TEXTS:
        # Without a status, a revert cannot mistake a proxy's 404 for a removed container.
        return EngineError(f"{request} returned {response}, not a Docker API response; check the address and proxy")
    return EngineError(f"{request} returned {response}", status)


def _read_engine_message(content: bytes) -> str:
    try:
        body = read_mapping(json_text.decode_json(content, caps.ENGINE_RESPONSE))
    except ValueError:
        return ""
    return str(body.get("message") or "").strip()
