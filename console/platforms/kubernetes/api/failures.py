"""Formats API request failures as one-line messages that say whether a proxy, a gateway or the server failed."""

import os
import ssl
from typing import Protocol

from console.util.http.error_page import quote_body
from console.util.http.http_body import HttpResponse
from console.util.http.http_parser import DisconnectedError, MalformedResponseError
from console.util.http.http_proxy import ProxyError
from console.util.input import caps, json_text
from console.util.input.shapes import read_mapping
from console.util.safe_output import clean_line

from .config import KubeAccess
from .proxy import describe_proxy

PROXY_LOGIN_STATUS = 407
_GATEWAY_STATUSES = (502, 504)  # PD and TiKV never return these, and the API server only with a Status


class ApiResponse(HttpResponse, Protocol):
    """An HTTP response, or the error response to a WebSocket handshake."""

    status_code: int
    reason: str


def read_status_message(raw: bytes) -> str | None:
    """Return the message of a Kubernetes Status object, or None for any other body."""
    try:
        body = read_mapping(json_text.decode_json(raw, caps.KUBE_OBJECT))
    except caps.ExcessError, ValueError:
        return None
    return clean_line(str(body.get("message")), 400) if body.get("kind") == "Status" else None


def may_be_from_gateway(response: ApiResponse) -> bool:
    """Return whether a response may be from a gateway: a redirect, an HTML page, or a proxy error status."""
    is_redirect = 300 <= response.status_code < 400
    is_page = "html" in response.headers.get("content-type", "").partition(";")[0].lower()
    return is_redirect or is_page or response.status_code in (PROXY_LOGIN_STATUS, *_GATEWAY_STATUSES)


def describe_gateway_response(access: KubeAccess, response: ApiResponse, raw: bytes) -> str:
    """Describe a response that came from a proxy or gateway instead of the API server."""
    if location := response.headers.get("location"):
        content = f"a redirect to {clean_line(location.partition('?')[0], 200)}, which is not followed"
    else:
        content = quote_body(raw) or clean_line(response.reason or "no text", 100)
    is_plain_http = access.server.startswith("http:")  # with HTTPS, a proxy cannot respond inside the tunnel
    may_be_proxy = response.status_code == PROXY_LOGIN_STATUS or is_plain_http
    if access.proxy and may_be_proxy:
        responder = f"the proxy {describe_proxy(access.proxy)}"
    else:
        responder = f"a gateway at {access.server}"
    return f"{responder} responded instead of Kubernetes with HTTP {response.status_code}: {content}"


def describe_connection_error(access: KubeAccess, error: Exception) -> str:
    """Return why a request got no response."""
    proxy = describe_proxy(access.proxy or "")
    reason = _describe_cause(error)
    if isinstance(error, ProxyError) and error.status is not None:
        return f"the proxy {proxy} refused to connect to {access.server}: HTTP {error.status} {reason}"
    if isinstance(error, ProxyError):
        return f"the proxy {proxy} cannot be used: {reason}"
    if proxy:
        return f"the API server at {access.server} is unreachable through the proxy {proxy}: {reason}"
    hint = "" if "://" in access.cluster.server else "; `server` has no scheme, so this is plain HTTP: write https://"
    return f"the API server at {access.server} is unreachable: {reason}{hint}"


def _describe_cause(error: BaseException) -> str:
    cause = error if isinstance(error, ssl.SSLError) and error.__cause__ is None else error.__cause__
    if isinstance(cause, ssl.SSLCertVerificationError):
        field = "tls-server-name" if "mismatch" in cause.verify_message else "certificate-authority"
        return f"its certificate was rejected ({clean_line(cause.verify_message)}); see the kubeconfig {field}"
    if isinstance(cause, ssl.SSLError):
        return f"TLS failed: {str(cause.reason or cause).lower().replace('_', ' ')}"
    if isinstance(cause, ConnectionError) and cause.errno:
        return os.strerror(cause.errno).lower()
    if isinstance(cause, DisconnectedError):
        return "the connection was reset"
    if isinstance(cause, MalformedResponseError):
        return f"the response is not HTTP ({clean_line(str(cause), 100)})"
    if isinstance(cause or error, TimeoutError):
        return "timed out"
    return clean_line(str(error) or type(cause or error).__name__, 200)
