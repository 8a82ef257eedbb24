"""Blocking requests to third-party HTTP APIs (PagerDuty, Discord, GitHub, Vault), with a timeout and a size limit."""

import time
from collections.abc import Mapping
from typing import Any
lazy from datetime import UTC, datetime
lazy from email.utils import parsedate_to_datetime

lazy import httpx
lazy from socksio import SOCKSError

from console.util.input import caps, json_text

from .http_body import PLAIN_ONLY, refuse_compressed

DEADLINE_S = 10.0
MAX_WAIT_S = 6 * 3600.0


class ApiError(Exception):
    """An API request failed.

    Args:
        status: The HTTP status code, or 0 if there was no response.
        wait_s: The delay that the service requested before a retry.
        final: Whether a retry would also fail.
    """

    def __init__(self, why: str, status: int = 0, wait_s: float = 0.0, *, final: bool = False) -> None:
        super().__init__(why)
        self.status = status
        self.wait_s = wait_s
        self.final = final


def call_api(
    method: str,
    url: str,
    body: Any = None,
    headers: Mapping[str, str] | None = None,
    *,
    deadline_s: float = DEADLINE_S,
    cap: caps.Cap = caps.WEB_API,
) -> Any:
    """Send a request and return the decoded JSON response, or None if the body is empty or not JSON.

    Raises ApiError.
    """
    end = time.monotonic() + deadline_s
    request_headers = {**PLAIN_ONLY, "User-Agent": "chaos-console", **(headers or {})}
    try:
        with (
            httpx.Client(timeout=deadline_s, follow_redirects=False) as client,
            client.stream(method, url, json=body, headers=request_headers) as response,
        ):
            refuse_compressed(response.headers)
            parts = []
            size = 0
            for part in response.iter_raw():
                size += len(part)
                cap.check_size(size)
                if time.monotonic() > end:
                    raise ApiError(f"no complete response within {deadline_s:g}s")
                parts.append(part)
            raw = b"".join(parts)
    except (httpx.HTTPError, httpx.InvalidURL, httpx.StreamError, SOCKSError) as error:
        raise ApiError(f"no response ({type(error).__name__})") from error
    except caps.ExcessError as error:
        raise ApiError(f"response rejected: {error}") from error
    if response.status_code >= 300:
        raise _build_error(response.status_code, response.headers, raw)
    try:
        return json_text.decode_json(raw, cap) if raw.strip() else None
    except ValueError:
        return None


def _build_error(status: int, headers: Mapping[str, str], raw: bytes) -> ApiError:
    if status == 429 or status >= 500:
        return ApiError(f"returned HTTP {status}", status, parse_retry_after(headers.get("retry-after", "")))
    return ApiError(f"returned HTTP {status}: {raw[:200].decode(errors='replace')}", status, final=True)


def parse_retry_after(text: str) -> float:
    """Parse a `Retry-After` header, which is a number or a date, into seconds. Returns 0 if it is invalid."""
    try:
        seconds = (
            float(text) if text[:1].isdecimal() else (parsedate_to_datetime(text) - datetime.now(UTC)).total_seconds()
        )
    except ValueError, TypeError:
        return 0.0
    return min(MAX_WAIT_S, max(0.0, seconds)) if seconds == seconds else 0.0
