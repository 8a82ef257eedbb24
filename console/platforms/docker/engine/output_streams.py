"""Decoders for engine streams: multiplexed container output, and length-limited lines."""

import struct

from console.util.input import caps

_FRAME_HEAD = struct.Struct(">BxxxL")  # stream number and payload size
_FRAME_MARKS = tuple(bytes((stream, 0, 0, 0)) for stream in range(4))  # stdin, stdout, stderr, the engine's errors


class FrameDecoder:
    """Strips the frame headers from container output. Unframed TTY output is detected from the first bytes."""

    def __init__(self, frame_cap: caps.Cap) -> None:
        self._frame_cap = frame_cap
        self._is_framed: bool | None = None
        self._partial_head = b""
        self._missing_bytes = 0  # payload bytes remaining in the current frame

    def decode(self, piece: bytes) -> bytes:
        """Return the payload in the next chunk of the stream. Raises ExcessError for an oversized frame."""
        data = self._partial_head + piece
        self._partial_head = b""
        if self._is_framed is None and not any(mark.startswith(data) for mark in _FRAME_MARKS):
            self._is_framed = data.startswith(_FRAME_MARKS)
        if self._is_framed is False:
            return data
        payloads = []
        position = 0
        while position < len(data):
            if self._missing_bytes:
                payloads.append(data[position : position + self._missing_bytes])
                position += len(payloads[-1])
                self._missing_bytes -= len(payloads[-1])
            elif len(data) - position < _FRAME_HEAD.size:
                self._partial_head = data[position:]
                break
            else:
                _, self._missing_bytes = _FRAME_HEAD.unpack_from(data, position)
                self._frame_cap.check_size(self._missing_bytes)
                position += _FRAME_HEAD.size
        return b"".join(payloads)


class LineSplitter:
    """Splits a stream into lines, truncating each to `max_bytes`."""

    def __init__(self, max_bytes: int = caps.MAX_LINE_LENGTH) -> None:
        self._max_bytes = max_bytes
        self._partial_line = b""

    def split(self, piece: bytes) -> list[bytes]:
        """Return the lines completed by the next chunk of the stream."""
        *lines, self._partial_line = (line[: self._max_bytes] for line in (self._partial_line + piece).split(b"\n"))
        return lines
