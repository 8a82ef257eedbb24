"""Enforces size limits on engine responses received through the Docker SDK.

The SDK reads every response in full and accepts any JSON, so a `requests` response hook validates each one first.
"""

import io
import time
from collections.abc import Iterable
from functools import partial
from typing import Any

from console.util.http import http_body
from console.util.input import caps, json_text

from .errors import EngineError
from .refusals import build_refusal, is_refusal

PIECE_BYTES = 65_536


class _CappedStream:
    """Wraps the raw stream of a streaming response and limits the size of each read."""

    def __init__(self, raw: Any) -> None:
        self._raw = raw

    def read(self, amount: int | None = None, *how: Any, **named: Any) -> Any:
        """Read from the stream. Raises EngineError if the requested chunk exceeds the limit."""
        try:
            caps.ENGINE_PIECE.check_size(caps.ENGINE_PIECE.most_bytes + 1 if amount is None else amount)
        except caps.ExcessError as error:
            raise EngineError(f"response chunk rejected: {error}") from error
        return self._raw.read(amount, *how, **named)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._raw, name)


def build_response_hook(whole_s: float) -> Any:
    """Return a `requests` response hook that raises EngineError for a rejected response.

    Args:
        whole_s: The deadline for the entire response. `requests` only limits the time between chunks.
    """

    def check_response(response: Any, *, stream: bool = False, **_: Any) -> None:
        if response.ok and is_refusal(response.status_code, response.headers):
            response.close()  # the SDK would follow a redirect, and treat a login page as success
            raise build_refusal(response.request.method, response.request.path_url, response.status_code, b"")
        try:
            http_body.refuse_compressed(response.headers)
            if stream:
                response.raw = _CappedStream(response.raw)
                return
            content = _join_pieces(
                iter(partial(response.raw.read1, PIECE_BYTES, decode_content=False), b""), caps.ENGINE_RESPONSE, whole_s
            )
            if "json" in response.headers.get("content-type", "") and content.strip():
                json_text.decode_json(content, caps.ENGINE_RESPONSE)
        except caps.ExcessError as error:
            response.close()
            raise EngineError(f"response rejected: {error}") from error
        except ValueError:
            pass  # the SDK reports invalid JSON
        response.raw = io.BytesIO(content)

    return check_response


def _join_pieces(pieces: Iterable[bytes], cap: caps.Cap, whole_s: float) -> bytes:
    """Join all chunks. Raises ExcessError if they exceed the size cap or take longer than `whole_s` seconds."""
    parts = []
    size = 0
    until = time.monotonic() + whole_s
    for piece in pieces:
        size += len(piece)
        cap.check_size(size)
        if time.monotonic() > until:
            raise caps.ExcessError(f"more than {whole_s:g}s")
        parts.append(piece)
    return b"".join(parts)


def collect_output(pieces: Iterable[bytes], cap: caps.Cap, whole_s: float) -> bytes:
    """Collect the output of a running command.

    Raises EngineError if it exceeds the size cap or takes longer than `whole_s` seconds.
    """
    try:
        return _join_pieces(pieces, cap, whole_s)
    except caps.ExcessError as error:
        raise EngineError(f"output rejected: {error}") from error
