"""Streams values from a history file in JSON or EDN. The file may be a single list or a sequence of values."""

import gzip
import io
import json
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import IO, Any

from console.util.input.caps import HISTORY_EVENT, HISTORY_FILE, MAX_DEPTH
from console.util.input.text_file import GZIP_MARK, NOT_TEXT_MESSAGE
from console.util.safe_output import clean_line

from .edn import EdnError, decode_edn

BLOCK_LENGTH = 1 << 18  # characters per read
HEAD_LENGTH = 4096  # characters used to detect the format
_JSON_GAP = re.compile(r"[\s,]*")
_EDN_GAP = re.compile(r"(?>[\s,]|;[^\n]*\n)*+")
_EDN_START = re.compile(r"(?>[\s\[(]|;[^\n]*+)*+(?:#[\w.$/-]+\s*)?\{\s*:")
_TABLE_START = re.compile(r"\s*(?:\d+|:nemesis)\s+:(?:invoke|info)\s")
_NOT_TEXT = re.compile("[\udc80-\udcff\0]")
_RESULTS_START = re.compile(r"\s*\{(?:(?!:process\s).)*?:valid\?\s", re.DOTALL)
_LOG_START = re.compile(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\S*\s+(?:INFO|WARN)\s|(?:INFO|WARN)\s.*jepsen\.")
# History file names used by Jepsen and by the console.
_HISTORY_NAMES = ("history.edn", "history.edn.gz", "history*.jsonl", "history*.json", "history*.jsonl.gz", "*.jsonl")
MAX_NAMED_FILES = 5
_CLOSING_BY_OPENING = {"[": "]", "(": ")"}


class HistoryError(ValueError):
    """The file is not a valid history. The message gives the location and the cause."""


def find_history_file(path: Path) -> Path:
    """Return `path`, or the only history in it if it is a run directory. Raises HistoryError or OSError."""
    if not path.is_dir():
        return path
    files = next(filter(None, (sorted(path.glob(name)) for name in _HISTORY_NAMES)), [])
    if len(files) == 1:
        return files[0]
    if files:
        names = clean_line(", ".join(file.name for file in files[:MAX_NAMED_FILES]), 300)
        raise HistoryError(f"the directory contains {len(files)} histories, such as {names}; specify one")
    example = path / "latest" if (path / "latest").is_dir() else "store/latest"
    raise HistoryError(f"no history.edn or history*.jsonl in the directory; specify a run directory, such as {example}")


def open_text(path: Path, files: ExitStack) -> IO[str]:
    """Open a file as Unicode text, which may be gzip-compressed. Raises OSError."""
    raw: Any = files.enter_context(path.open("rb"))
    if raw.peek(2).startswith(GZIP_MARK):
        raw = files.enter_context(gzip.GzipFile(fileobj=raw))
    encoding = json.detect_encoding(raw.peek(4))
    return files.enter_context(io.TextIOWrapper(raw, encoding, "surrogateescape"))


def list_values(file: IO[str]) -> Iterator[tuple[int, Any]]:
    """Yield each value with its line number. Raises HistoryError."""
    reader = _ValueReader(file)
    try:
        yield from reader.list_values()
    except UnicodeError:
        raise
    except (ValueError, RecursionError) as error:
        raise reader.explain_error(error) from error


def _refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is not a number")


class _ValueReader:
    """Parses values from a sliding window that holds at least the current value."""

    def __init__(self, file: IO[str]) -> None:
        self._file = file
        self._text = ""
        self._start = 0  # offset of the unread part of `_text`
        self._line = 1  # the line number at `_start`
        self._length = 0  # total characters read
        self._has_more = True
        self._gap = _JSON_GAP
        self._decode: Callable[[str, int], tuple[Any, int]]
        self._decode = json.JSONDecoder(parse_constant=_refuse_constant).raw_decode

    def list_values(self) -> Iterator[tuple[int, Any]]:
        self._choose_format()
        if not self._peek():
            self._line = 1
            raise ValueError("the file is empty")
        # Without an enclosing list, `closing_bracket` is empty. No bracket is skipped then, and the loop ends when
        # `_peek` returns an empty string at the end of the file.
        closing_bracket = _CLOSING_BY_OPENING.get(self._peek(), "")
        self._advance(self._start + len(closing_bracket))
        while (first := self._peek()) != closing_bracket:
            if not first:
                raise ValueError("unterminated list; is the file truncated?")
            value, end = self._decode_next()
            yield self._line, value
            self._advance(end)
        self._advance(self._start + len(closing_bracket))
        if self._peek():
            raise ValueError("unexpected data after the list")

    def _choose_format(self) -> None:
        self._read_block(HEAD_LENGTH)
        if _TABLE_START.match(self._text):
            raise ValueError("this is Jepsen's human-readable history.txt; use history.edn in the same directory")
        if _RESULTS_START.match(self._text):
            raise ValueError("this is Jepsen's verdict file, results.edn; use history.edn in the same directory")
        if _LOG_START.match(self._text):
            raise ValueError("this is a log, such as jepsen.log; use history.edn in the same directory")
        if _EDN_START.match(self._text):
            self._decode = decode_edn
            self._gap = _EDN_GAP

    def _peek(self) -> str:
        """Skip to the next value and return its first character, or an empty string at the end of the file."""
        while True:
            gap = self._gap.match(self._text, self._start)
            assert gap is not None, "the pattern matches everywhere"
            self._advance(gap.end())
            first = self._text[self._start : self._start + 1]
            is_open_comment = first == ";" and self._gap is _EDN_GAP
            if first and not is_open_comment:
                return first
            if not self._has_more:
                return ""
            self._read_block(BLOCK_LENGTH)

    def _decode_next(self) -> tuple[Any, int]:
        """Return the next value and its end offset, reading more text while the value may be merely incomplete."""
        while True:
            try:
                return self._decode(self._text, self._start)
            except json.JSONDecodeError as error:
                if not self._has_more or self._text.find("\n", error.pos) >= 0:  # Tokens never span lines.
                    raise
            self._read_block(BLOCK_LENGTH)

    def _advance(self, position: int) -> None:
        self._line += self._text.count("\n", self._start, position)
        self._start = position

    def _read_block(self, length: int) -> None:
        remaining_text = self._text[self._start :]
        HISTORY_EVENT.check_size(len(remaining_text))
        block = self._file.read(max(length, len(remaining_text)))
        self._text = remaining_text + block
        self._start = 0
        self._length += len(block)
        self._has_more = bool(block)
        HISTORY_FILE.check_size(self._length)
        if (not block.isascii() or "\0" in block) and (wrong := _NOT_TEXT.search(self._text)):
            self._advance(wrong.start())
            raise ValueError(NOT_TEXT_MESSAGE)

    def explain_error(self, error: Exception) -> HistoryError:
        line = self._line
        cause = f"nested deeper than {MAX_DEPTH} levels" if isinstance(error, RecursionError) else str(error)
        if isinstance(error, json.JSONDecodeError):
            line += self._text.count("\n", self._start, min(error.pos, len(self._text.rstrip())))
            remaining_text = self._text[error.pos :]
            excerpt = remaining_text[:20].partition("\n")[0]
            language = "EDN" if isinstance(error, EdnError) else "JSON"
            cause = f"invalid {language}: {error.msg.removesuffix(' at')} at {excerpt!r}"
            if "\n" not in remaining_text.strip() and "}" not in remaining_text:
                cause += "; is the file truncated?"
        return HistoryError(f"line {line}: {clean_line(cause, 200)}")
