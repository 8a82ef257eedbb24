"""Reads the last committed state of a database by merging its file and WAL, without SQLite and without writing.

This is needed in read-only directories, where SQLite cannot open a database in WAL mode. The file alone would lack the
last writes of a crashed console. File formats: https://sqlite.org/fileformat2.html 1.3 and 4.
"""

import array
import struct
import sys
from pathlib import Path

# The suffixes of SQLite's auxiliary files.
WAL_SUFFIX = "-wal"
SHM_SUFFIX = "-shm"
JOURNAL_SUFFIX = "-journal"
DEFAULT_PAGE_BYTES = 4096  # SQLite's default, used if the header has no valid page size
_LOG_HEADER = struct.Struct(">8I")
_FRAME_HEADER = struct.Struct(">6I")
_WAL_MAGIC = 0x377F0682  # the lowest bit gives the byte order of the checksums
_MAX_ATTEMPTS = 5


def read_committed(path: Path) -> bytearray:
    """Return a standalone database image with all committed WAL pages applied. Raises OSError.

    Do not call this for a file that this process has open, because closing any descriptor for it would drop SQLite's
    locks.
    """
    log = path.with_name(path.name + WAL_SUFFIX)
    for _ in range(_MAX_ATTEMPTS):
        frames = _read_if_exists(log)
        image = bytearray(path.read_bytes())
        if _read_if_exists(log) == frames:  # no write or checkpoint happened during the read
            break
    _apply_log(image, frames)
    if len(image) >= 20 and image.startswith(b"SQLite format 3\0"):
        image[18:20] = b"\1\1"  # disable WAL mode, which in-memory databases do not support
    return image


def read_page_size(image: bytes | bytearray) -> int:
    """Return the page size in the header, or the default if that is invalid."""
    stated_size = int.from_bytes(image[16:18], "big")
    size = 65536 if stated_size == 1 else stated_size
    return size if 512 <= size <= 65536 and size & (size - 1) == 0 else DEFAULT_PAGE_BYTES


def _read_if_exists(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""


def _apply_log(image: bytearray, log: bytes) -> None:
    if len(log) < _LOG_HEADER.size:
        return
    magic, _, size, _, *salts, first, second = _LOG_HEADER.unpack_from(log)
    little = not magic & 1
    sums = _compute_checksum(log[:24], (0, 0), little)
    if magic & ~1 != _WAL_MAGIC or sums != (first, second) or size == 0:
        return
    pages: dict[int, bytes] = {}
    for offset in range(_LOG_HEADER.size, len(log) - _FRAME_HEADER.size - size + 1, _FRAME_HEADER.size + size):
        number, pages_after, *rest = _FRAME_HEADER.unpack_from(log, offset)
        data = log[offset + _FRAME_HEADER.size : offset + _FRAME_HEADER.size + size]
        sums = _compute_checksum(data, _compute_checksum(log[offset : offset + 8], sums, little), little)
        if rest != [*salts, *sums]:
            return  # a stale or incomplete frame; nothing after it was committed
        pages[number] = data
        if pages_after:  # this is the last frame of a transaction
            image.extend(bytes(max(0, pages_after * size - len(image))))
            for page, content in pages.items():
                image[(page - 1) * size : page * size] = content
            del image[pages_after * size :]
            pages.clear()


def _compute_checksum(data: bytes, sums: tuple[int, int], little: bool) -> tuple[int, int]:
    words = array.array("I", data)
    if little != (sys.byteorder == "little"):
        words.byteswap()
    one, two = sums
    for offset in range(0, len(words), 2):
        one = (one + words[offset] + two) & 0xFFFFFFFF
        two = (two + words[offset + 1] + one) & 0xFFFFFFFF
    return one, two
