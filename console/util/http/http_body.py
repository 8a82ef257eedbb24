"""Streaming reads of HTTP bodies that stop as soon as the size limit is exceeded."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Protocol

from console.util.input.caps import STREAMED_LINE, Cap, ExcessError

# Compression is disabled: one kilobyte can expand to a gigabyte, and all servers are close enough not to need it.
PLAIN_ONLY = {"Accept-Encoding": "identity"}
BLOCK_BYTES = 64_000  # processed without yielding to the event loop
YIELDS_PER_BLOCK = 8  # A key takes dozens of loop iterations to paint, and would otherwise wait for a block in each.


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


async def stream_lines(response: HttpResponse, cap: Cap, consume: Callable[[str], None]) -> None:
    """Pass the body to `consume` in blocks of whole lines, and let other tasks run between blocks.

    Raises ExcessError. The caller must enforce a timeout.
    """
    refuse_compressed(response.headers)
    size = 0
    unfinished = b""
    async for part in response.aiter_raw():
        size += len(part)
        cap.check_size(size)
        for start in range(0, len(part), BLOCK_BYTES):
            if size > BLOCK_BYTES:
                for _ in range(YIELDS_PER_BLOCK):
                    await asyncio.sleep(0)
            lines, newline, unfinished = (unfinished + part[start : start + BLOCK_BYTES]).rpartition(b"\n")
            STREAMED_LINE.check_size(len(unfinished))
            consume((lines + newline).decode(errors="replace"))
    consume(unfinished.decode(errors="replace"))
