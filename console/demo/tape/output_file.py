"""Formats asciicast v2 and v3 files (see docs.asciinema.org) and writes them atomically."""

import json
import os
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO, Any, Literal

from msgspec import Struct

from console.util.input import caps, json_text

Code = Literal["o", "m"]  # Terminal output or a marker.
TIME_DIGITS = 3


class TapeEvent(Struct, frozen=True):
    """An asciicast output or marker event, `t` seconds after the start."""

    t: float
    code: Code
    data: str


def format_tape(
    events: Iterable[TapeEvent], size: tuple[int, int], *, version: int = 2, title: str = "", began: int = 0
) -> Iterator[str]:
    """Yield the lines of an asciicast file.

    Args:
        size: The terminal size as (columns, rows).
        version: The asciicast version, 2 or 3.
        began: The start time as a Unix timestamp.
    """
    yield json.dumps(_build_header(size, version, title, began), ensure_ascii=False) + "\n"
    before = 0.0
    for event in events:
        t = round(event.t, TIME_DIGITS)
        at = t if version == 2 else round(t - before, TIME_DIGITS)  # Version 3 uses relative times.
        before = t
        yield json.dumps([at, event.code, event.data], ensure_ascii=False) + "\n"


def _build_header(size: tuple[int, int], version: int, title: str, began: int) -> dict[str, Any]:
    columns, rows = size
    header: dict[str, Any] = {"timestamp": began, "title": title} if title else {"timestamp": began}
    if version == 3:
        return {"version": 3, "term": {"cols": columns, "rows": rows, "type": "xterm-256color"}, **header}
    return {"version": 2, "width": columns, "height": rows, "env": {"TERM": "xterm-256color"}, **header}


CAST_VERSIONS = (2, 3)  # Supported asciicast versions.


class NotWritableError(ValueError):
    """An asciicast cannot be written. The message gives the path and the reason."""


def check_path(path: Path) -> None:
    """Check that an asciicast can be written to `path`, before rendering it. Raises NotWritableError."""
    if not path.parent.is_dir():
        raise NotWritableError(f"output directory {path.parent} does not exist")
    try:
        if path.is_dir():
            raise NotWritableError(f"{path} is a directory; specify a file name")
        if path.exists() and not _is_replaceable(path):
            raise NotWritableError(f"refusing to overwrite {path}: not an asciicast")
        with _create_temporary(path) as file:
            os.unlink(file.name)
    except OSError as error:
        raise NotWritableError(f"failed to write asciicast {path}: {error.strerror}") from error


def write_tape(path: Path, text: Iterable[str]) -> None:
    """Write the file atomically. Raises OSError."""
    with _create_temporary(path) as file:
        try:
            file.writelines(text)
            file.close()
            os.chmod(file.name, 0o644)
            os.replace(file.name, path)
        except BaseException:
            os.unlink(file.name)
            raise


def _create_temporary(path: Path) -> IO[str]:
    """Create a temporary file in the same directory, so that it can be renamed to `path` atomically."""
    return tempfile.NamedTemporaryFile(
        "w", encoding="utf-8", newline="\n", dir=path.parent, prefix=f".{path.name}.", delete=False
    )


def _is_replaceable(path: Path) -> bool:
    """Return whether the file is an asciicast or is empty, like a file created by `mktemp`."""
    if not path.is_file():  # A device or a pipe.
        return False
    with path.open("rb") as file:
        line = file.readline(caps.MAX_LINE_LENGTH)
    return not line or _is_header(line)


def _is_header(line: bytes) -> bool:
    """Return whether the line is an asciicast header."""
    try:
        header = json_text.decode_json(line, caps.RECORD_LINE)
    except ValueError:
        return False
    return isinstance(header, dict) and header.get("version") in CAST_VERSIONS and bool({"width", "term"} & set(header))
