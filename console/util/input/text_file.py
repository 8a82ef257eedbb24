"""Size-limited reading of user-specified files, as bytes or as text in common encodings.

Input that cannot be decoded reliably, such as a file in a legacy code page, is rejected with the reason and a fix.
"""

from __future__ import annotations

import codecs
import zlib
from pathlib import Path

from .caps import Cap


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


_ENCODING_MARKS = (  # UTF-32 comes first, because its BOM starts with the UTF-16 BOM
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
GZIP_MARK = b"\x1f\x8b"
_BINARY_FORMATS = (  # the description, and the offset and value of the magic bytes
    ("Jepsen's binary store", 0, b"JEPSEN\0"),
    ("a zip archive", 0, b"PK\x03\x04"),
    ("a tar archive", 257, b"ustar\0"),
    ("a tar archive", 257, b"ustar  \0"),
    ("compressed by xz", 0, b"\xfd7zXZ\0"),
    ("compressed by zstd", 0, b"\x28\xb5\x2f\xfd"),
    ("compressed by bzip2", 4, b"1AY&SY"),
    ("a SQLite database", 0, b"SQLite format 3\0"),
    ("an executable", 0, b"\x7fELF"),
)
_SAMPLE_BYTES = 400  # bytes examined to detect UTF-16 without a BOM
_UTF16_NUL_SHARE = 0.7  # text is UTF-16 if more than this fraction of its high bytes are NUL
_GZIP_WBITS = 16 + zlib.MAX_WBITS  # makes zlib expect a gzip header and trailer


def read_text_file(path: Path, cap: Cap) -> str:
    """Read a text file and normalize its line endings. Raises OSError, and ValueError as in `decode_text`."""
    return decode_text(read_file(path, cap), cap)


def decode_text(raw: bytes, cap: Cap) -> str:
    """Decode the contents of a text file, which may be gzip-compressed.

    Raises ExcessError, and ValueError with a message that names the encoding and a fix.
    """
    if raw.startswith(GZIP_MARK):
        raw = _decompress(raw, cap)
    cap.check_size(len(raw))
    if binary_format := name_binary_format(raw):
        raise ValueError(f"not a text file: it is {binary_format}")
    encoding = find_encoding(raw)
    try:
        text = raw.decode(encoding)
    except UnicodeDecodeError as error:
        if encoding != "utf-8":
            raise ValueError(f"invalid {encoding.upper()} despite its byte order mark; save it as UTF-8") from error
        line = raw.count(b"\n", 0, error.start) + 1
        raise ValueError(
            f"line {line} is not UTF-8 (probably a legacy encoding such as Windows-1252); save it as UTF-8"
        ) from error
    if "\0" in text:
        raise ValueError("not a text file: it contains NUL bytes")
    return text.replace("\r\n", "\n").replace("\r", "\n")


def name_binary_format(raw: bytes) -> str | None:
    """Identify a binary format by its magic bytes, such as `a zip archive`. Returns None if none matches."""
    for name, offset, magic in _BINARY_FORMATS:
        if raw.startswith(magic, offset):
            return name
    return None


def find_encoding(raw: bytes) -> str:
    """Detect the encoding of a text from its BOM or from the positions of its NUL bytes."""
    for bom, encoding in _ENCODING_MARKS:
        if raw.startswith(bom):
            return encoding
    return _guess_without_mark(raw)


def _guess_without_mark(raw: bytes) -> str:
    """Return UTF-16 if every other byte is NUL, as in Latin text, and UTF-8 otherwise."""
    sample = raw[:_SAMPLE_BYTES]
    code_units = len(sample) // 2
    if code_units < 2 or len(raw) % 2:
        return "utf-8"

    even_bytes = sample[::2]
    odd_bytes = sample[1::2]
    if odd_bytes.count(0) > _UTF16_NUL_SHARE * code_units:
        return "utf-16-le"
    if even_bytes.count(0) > _UTF16_NUL_SHARE * code_units:
        return "utf-16-be"
    return "utf-8"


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
