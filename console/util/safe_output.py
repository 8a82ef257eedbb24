"""Cleaning of untrusted text for terminals and files: instance names, log lines, PD answers, model output."""

from __future__ import annotations

import io
import re
import unicodedata
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

from .finite_number import COUNTERS_END, is_in_counter_range
from .secrets import MAX_CACHED_LENGTH, redact_known_secrets, redact_secrets, register_redaction_cache

# CSI, OSC and the other two-character escapes; the remains of an incomplete one are removed character by character.
MAX_MARKDOWN_CHARS = 600
_ESCAPE_SEQUENCES = re.compile(
    r"\x1b\[[0-?]*+[ -/]*+[@-~]|\x1b\][^\x07\x1b]*+(?:\x07|\x1b\\)|\x1b[PX^_][^\x1b]*+\x1b\\|\x1b[@-Z\\-_]"
)
_INVISIBLE_CATEGORIES = {"Cc", "Cf", "Cs", "Co", "Zl", "Zp"}
_LINE_SPACES = "\t\n\r"
_REDACTION_MARGIN = 1000  # characters read beyond the limit, because a secret that is cut is not recognised
_SPACES_TO_BLANKS = str.maketrans(_LINE_SPACES, "   ")


def strip_unprintable(text: str, kept_characters: str = _LINE_SPACES) -> str:
    """Return the text without escape sequences and without control, bidi, private-use and surrogate characters, except
    those in `kept_characters`: every terminal and file accepts the result."""
    if text.isprintable():
        return text
    text = _ESCAPE_SEQUENCES.sub("", text)
    return "".join(ch for ch in text if ch in kept_characters or unicodedata.category(ch) not in _INVISIBLE_CATEGORIES)


def clean_line(text: object, limit: int = 2000) -> str:
    """Return one printable line without secrets, cut to `limit`. All text from outside is shown through this."""
    clean_text = redact_secrets(
        strip_unprintable(redact_known_secrets(str(text)[: limit * 4 + _REDACTION_MARGIN], words=False))
    ).translate(_SPACES_TO_BLANKS)
    return clean_text if len(clean_text) <= limit else clean_text[: limit - 1] + "…"


def clean_block(text: object, limit: int = 20_000) -> str:
    """Return several lines, each cleaned as by `clean_line`; line ends stay, so parts can be cleaned apart."""
    return "\n".join(
        clean_line(line) for line in redact_secrets(str(text)[: limit + _REDACTION_MARGIN])[:limit].split("\n")
    )


def clean_lines(lines: Iterable[str], limit: int) -> tuple[str, ...]:
    """Return the lines of a log, each cleaned and cut; a secret of several lines, as a private key, is redacted."""
    return tuple(
        clean_line(line, limit)
        for line in redact_secrets("\n".join(line.replace("\n", " ") for line in lines)).split("\n")
    )


class CleanStream:
    """A text stream that removes known secrets and escape sequences.

    It replaces standard output and error while a command runs, because a command prints names and texts from outside.
    """

    def __init__(self, stream: Any) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        """Write the text without known secrets and escape sequences."""
        self._stream.write(strip_unprintable(redact_known_secrets(text)))
        return len(text)

    @property
    def buffer(self) -> io.RawIOBase:
        """A binary stream with the same cleaning; click writes to it where the encoding is ASCII."""
        return _CleanBytes(self)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


class _CleanBytes(io.RawIOBase):
    """A binary stream that writes through a `CleanStream`, so that bytes are cleaned like text."""

    def __init__(self, stream: CleanStream) -> None:
        super().__init__()
        self._stream = stream

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self._stream.write(bytes(data).decode(errors="replace"))
        return len(data)

    def flush(self) -> None:
        if not self.closed:
            self._stream.flush()


MAX_DEPTH = 40  # levels of a structure; answers of PD and the engine have fewer than ten


def clean_structure(data: Any, max_length: int = 10_000_000) -> Any:
    """Return a structure that may be shown, sent and stored: its texts are printable and without secrets, recognised by
    their form or by the name of their field.

    Line ends and numbers stay; values nested deeper than `MAX_DEPTH` and numbers beyond every counter become None.

    Args:
        max_length: Characters of one text.
    """
    return _clean_value(data, "", 0, max_length)


def _clean_value(data: Any, name: str, depth: int, max_length: int) -> Any:
    if isinstance(data, str):
        is_short = len(data) + len(name) < MAX_CACHED_LENGTH
        if is_short:
            return _clean_field(data, name, max_length)
        return _clean_field.__wrapped__(data, name, max_length)
    if data is None:
        return None
    if isinstance(data, (int, float)):
        return data if is_in_counter_range(data) else None
    if depth > MAX_DEPTH:
        return None
    if isinstance(data, (dict, Mapping)):  # the check for dict is cheap and nearly always decides
        named = _find_value_name(data) if "value" in data or "Value" in data else ""
        keys = tuple(data)
        is_common = (
            len(keys) <= MAX_CACHED_KEYS and {*map(type, keys)} == {str} and max(map(len, keys)) < MAX_CACHED_LENGTH
        )
        clean_keys = _clean_keys if is_common else _clean_keys.__wrapped__
        cleaned_mapping = {}
        for clean_key, (key, value) in zip(clean_keys(keys, max_length), data.items(), strict=True):
            if type(value) in _NUMBER_TYPES and -COUNTERS_END < value < COUNTERS_END:
                cleaned_mapping[clean_key] = value  # most values are such numbers, so they cost no call
            else:
                value_name = named if key in _VALUE_KEYS else str(key)
                cleaned_mapping[clean_key] = _clean_value(value, value_name, depth + 1, max_length)
        return cleaned_mapping
    if isinstance(data, (list, tuple)):
        before = (name, *(v if isinstance(v, str) and v.startswith("--") else name for v in data))
        return [_clean_value(v, n, depth + 1, max_length) for v, n in zip(data, before, strict=False)]
    return data


_VALUE_KEYS = ("value", "Value")
_NUMBER_TYPES = (int, float)
MAX_CACHED_KEYS = 100


@lru_cache(maxsize=256)
def _clean_keys(keys: tuple[Any, ...], max_length: int) -> tuple[Any, ...]:
    return tuple(_clean_value(key, "", 0, max_length) for key in keys)


@lru_cache(maxsize=8192)
def _clean_field(text: str, name: str, max_length: int) -> str:
    """Return the text of a field of this name, printable and without secrets."""
    text = (text if text.isprintable() else strip_unprintable(text))[:max_length]
    return (_redact_named_value(name, text) if name and _is_secret(name) else "") or redact_secrets(text)


register_redaction_cache(_clean_keys.cache_clear)
register_redaction_cache(_clean_field.cache_clear)


def _find_value_name(data: Mapping[Any, Any]) -> str:
    """Return the name in a name-value pair such as `{"name": ..., "value": ...}`; empty if there is none."""
    return next((data[k] for k in ("name", "Name", "key", "Key") if isinstance(data.get(k), str)), "")


@lru_cache(maxsize=8192)
def _is_secret(name: str) -> bool:
    from .secret_names import is_secret_name

    return is_secret_name(name)


def _redact_named_value(name: str, text: str) -> str:
    """Return the replacement for a text in a field with a secret's name; empty if the text is harmless."""
    from .redaction import redact_named_value

    return redact_named_value(name, text)


def escape_markdown(text: str, limit: int = MAX_MARKDOWN_CHARS) -> str:
    """Return untrusted text for a Markdown file: one line, no escape sequences, and nothing that reads as HTML."""
    return _TAG_START.sub("&lt;", clean_line(text, limit))


def escape_markdown_cell(text: str, limit: int = MAX_MARKDOWN_CHARS) -> str:
    """Return untrusted text for a cell of a Markdown table."""
    return escape_markdown(text, limit).replace("|", "\\|")


MAX_MARKDOWN_CHARS = 600
_TAG_START = re.compile(r"<(?=[A-Za-z/!?])")
