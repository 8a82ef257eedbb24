"""Reading of HTTP bodies piece by piece, stopping as soon as one exceeds its limit."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from typing import Protocol

from .caps import Cap, ExcessError

# A compressed kilobyte may hold a gigabyte, and all servers are near enough to do without compression.
PLAIN_ONLY = {"Accept-Encoding": "identity"}


class HttpResponse(Protocol):
    """The common part of responses of httpx and similar clients."""

    @property
    def headers(self) -> Mapping[str, str]:
        """The headers by name in lower case."""
        ...

    def aiter_raw(self) -> AsyncIterator[bytes]:
        """Yield the bytes as they arrive."""
        ...


def refuse_compressed(headers: Mapping[str, str]) -> None:
    """Raise ExcessError for a compressed body."""
    encoding = headers.get("content-encoding") or "identity"
    if encoding.strip().lower() != "identity":
        raise ExcessError(f"unexpectedly compressed ({encoding[:20]!r})")


async def read_body(response: HttpResponse, cap: Cap, enough: int | None = None) -> bytes:
    """Return the whole body, or at least its first `enough` bytes.

    Raises ExcessError. The caller has to limit the time.
    """
    refuse_compressed(response.headers)
    parts = []
    size = 0
    async for part in response.aiter_raw():
        size += len(part)
        cap.check_size(size)
        parts.append(part)
        if enough is not None and size >= enough:
            break
    return b"".join(parts)
