"""Streaming reads of logs of any size, either plain or gzip-compressed, in UTF-8, UTF-16 or UTF-32."""

import codecs
import json
import re
import zlib
from collections.abc import Iterator
from itertools import chain
from typing import BinaryIO

from . import caps
from .text_file import GZIP_MARK, NOT_TEXT_MESSAGE

BLOCK_BYTES = 256_000
_NOT_TEXT = re.compile("[\0-\x08\N{REPLACEMENT CHARACTER}]")


class LogStream:
    """A single-pass reader for a log."""

    def __init__(self, stream: BinaryIO) -> None:
        self._stream = stream
        self.gaps: dict[str, None] = {}  # an ordered set of warnings about content that could not be read

    def read_blocks(self) -> Iterator[bytes]:
        """Yield blocks of whole lines in UTF-8. Raises OSError, and ValueError if the content is not text."""
        partial_line = b""
        size = 0
        for piece in self._read_text():
            size += len(piece)
            text = partial_line + piece.replace(b"\0", b"")  # a crash or log rotation can leave runs of NUL bytes
            trailing_cr = b"\r" if text.endswith(b"\r") else b""  # the line feed may be in the next chunk
            lines, end, partial_line = (
                text.removesuffix(trailing_cr).replace(b"\r\n", b"\n").replace(b"\r", b"\n").rpartition(b"\n")
            )
            if len(partial_line) > caps.MAX_LINE_LENGTH:
                partial_line = partial_line[: caps.MAX_LINE_LENGTH]
                self.gaps[f"Long lines were truncated to {caps.MAX_LINE_LENGTH:,} bytes."] = None
            partial_line += trailing_cr
            if end:
                yield lines + end
            if size > caps.LOG_FILE.most_bytes:
                self.gaps[f"Only the first {caps.LOG_FILE.size_text} were read."] = None
                return
        if partial_line:
            yield partial_line.removesuffix(b"\r") + b"\n"

    def _read_text(self) -> Iterator[bytes]:
        pieces = iter(lambda: self._stream.read(BLOCK_BYTES), b"")
        first = next(pieces, b"")
        if first.startswith(GZIP_MARK):
            pieces = self._unpack(chain([first], pieces))
            first = next(pieces, b"")
            if not first and self.gaps:
                raise ValueError("invalid gzip data")
        # Rotation with `copytruncate` leaves NUL bytes at the start, which would look like UTF-32.
        encoding = "utf-8" if first.startswith(bytes(4)) else json.detect_encoding(first)
        # Only the first line must be valid, so that a few damaged bytes do not make a whole log unreadable.
        first_line, _, _ = first.decode(encoding, "replace").strip("\0\r\n").partition("\n")
        if _NOT_TEXT.search(first_line):
            raise ValueError(NOT_TEXT_MESSAGE)
        yield from map(str.encode, codecs.iterdecode(chain([first], pieces), encoding, "replace"))

    def _unpack(self, pieces: Iterator[bytes]) -> Iterator[bytes]:
        """Yield the content of one or more concatenated gzip files, stopping at the first corruption."""
        unpacker = zlib.decompressobj(wbits=31)
        try:
            for packed_bytes in pieces:
                while packed_bytes:
                    if unpacker.eof:
                        unpacker = zlib.decompressobj(wbits=31)
                    if content := unpacker.decompress(packed_bytes, BLOCK_BYTES):
                        yield content
                    packed_bytes = unpacker.unused_data if unpacker.eof else unpacker.unconsumed_tail
            if content := unpacker.flush():
                yield content
        except zlib.error:
            self.gaps["The compressed file is corrupt and was only partly read."] = None
            return
        if not unpacker.eof:
            self.gaps["The compressed file is truncated."] = None
