"""Size-limited reading of user-specified files, as bytes or as text in UTF-8, UTF-16 or UTF-32.

Anything else, such as a binary file or a legacy code page, is rejected with `NOT_TEXT_MESSAGE`.
"""

import json
import zlib
from pathlib import Path

from .caps import Cap

GZIP_MARK = b"\x1f\x8b"
NOT_TEXT_MESSAGE = "not UTF-8 text; save the file as UTF-8"
_GZIP_WBITS = 16 + zlib.MAX_WBITS  # makes zlib expect a gzip header and trailer


def read_file(path: Path, cap: Cap) -> bytes:
    """Return the contents of a file. Raises OSError, and ExcessError if the file exceeds the limit."""
    with path.open("rb") as file:
        raw = file.read(cap.most_bytes + 1)
    cap.check_size(len(raw))
    return raw


def has_file(path: Path) -> bool:
    """Return whether a file exists. Returns False if the name is not a valid path."""
    try:
        return path.exists()
    except OSError:
        return False


def read_text_file(path: Path, cap: Cap) -> str:
    """Read a text file and normalize its line endings. Raises OSError, and ValueError as in `decode_text`."""
    return decode_text(read_file(path, cap), cap)


def decode_text(raw: bytes, cap: Cap) -> str:
    """Decode the contents of a text file, which may be gzip-compressed.

    Raises ExcessError, and ValueError if the content is not Unicode text or its compression is corrupt.
    """
    if raw.startswith(GZIP_MARK):
        raw = _decompress(raw, cap)
    cap.check_size(len(raw))
    try:
        text = raw.decode(json.detect_encoding(raw))
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ValueError(f"line {line}: {NOT_TEXT_MESSAGE}") from error
    if "\0" in text:
        raise ValueError(NOT_TEXT_MESSAGE)
    return text.replace("\r\n", "\n").replace("\r", "\n")


def _decompress(raw: bytes, cap: Cap) -> bytes:
    content = b""
    while raw.startswith(GZIP_MARK):  # concatenated gzip files form one text
        decompressor = zlib.decompressobj(wbits=_GZIP_WBITS)
        try:
            content += decompressor.decompress(raw, cap.most_bytes + 1 - len(content))
        except zlib.error as error:
            raise ValueError("invalid gzip data") from error
        cap.check_size(len(content))
        if not decompressor.eof:
            raise ValueError("truncated gzip data")
        raw = decompressor.unused_data
    return content
