"""Streaming reads of HTTP bodies that stop as soon as the size limit is exceeded."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from typing import Protocol

from .caps import Cap, ExcessError

# Compression is disabled: one kilobyte can expand to a gigabyte, and all servers are close enough not to need it.
PLAIN_ONLY = {"Accept-Encoding": "identity"}


class HttpResponse(Protocol):
    """The response interface shared by httpx and similar clients."""

    @property
    def headers(self) -> Mapping[str, str]:
        """The headers, keyed by lowercase name."""
        ...

    def aiter_raw(self) -> AsyncIterator[bytes]:
        """Yield the bytes as they arrive."""
        ...


def refuse_compressed(headers: Mapping[str, str]) -> None:
    """Raise ExcessError if the body is compressed."""
    encoding = headers.get("content-encoding") or "identity"
    if encoding.strip().lower() != "identity":
        raise ExcessError(f"unexpectedly compressed ({encoding[:20]!r})")


async def read_body(response: HttpResponse, cap: Cap, enough: int | None = None) -> bytes:
    """Return the whole body, or stop after at least `enough` bytes.

    Raises ExcessError. The caller must enforce a timeout.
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
