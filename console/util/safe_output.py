"""Sanitization of untrusted text, such as instance names, log lines, PD responses and model output."""

import io
import re
import unicodedata
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any

from .finite_number import COUNTERS_END, is_in_counter_range
from .secrets import MAX_CACHED_LENGTH, redact_known_secrets, redact_secrets, register_names, register_redaction_cache
lazy from .redaction import redact_named_value
lazy from .secret_names import is_secret_name

# `_ESCAPE_SEQUENCES` matches CSI, OSC and two-character escapes. Incomplete ones are stripped character by character.
_ESCAPE_SEQUENCES = re.compile(
    r"\x1b\[[0-?]*+[ -/]*+[@-~]|\x1b\][^\x07\x1b]*+(?:\x07|\x1b\\)|\x1b[PX^_][^\x1b]*+\x1b\\|\x1b[@-Z\\-_]"
)
_INVISIBLE_CATEGORIES = {"Cc", "Cf", "Cs", "Co", "Zl", "Zp"}
_LINE_SPACES = "\t\n\r"
_PRINTABLE_ASCII = bytes(range(0x20, 0x7F))
_REDACTION_MARGIN = 1000  # characters read beyond the limit, because a truncated secret is not recognized
_SPACES_TO_BLANKS = str.maketrans(_LINE_SPACES, "   ")


def strip_unprintable(text: str, kept_characters: str = _LINE_SPACES) -> str:
    """Remove escape sequences and control, bidi, private-use and surrogate characters, except `kept_characters`.

    The result is safe to write to any terminal or file. The kept characters must be ASCII.
    """
    if text.isprintable():
        return text
    # In most text with line breaks, only a few characters are not plain ASCII, and those are printable.
    others = text.encode(errors="surrogatepass").translate(None, _PRINTABLE_ASCII + kept_characters.encode())
    if others.decode(errors="surrogatepass").isprintable():
        return text
    text = _ESCAPE_SEQUENCES.sub("", text)
    return "".join(ch for ch in text if ch in kept_characters or unicodedata.category(ch) not in _INVISIBLE_CATEGORIES)


def clean_line(text: object, limit: int = 2000) -> str:
    """Return the text as one printable line with secrets redacted, truncated to `limit` characters.

    All untrusted text must pass through this function before it is displayed.
    """
    raw_text = str(text)[: limit * 4 + _REDACTION_MARGIN]  # extra input, because cleaning shortens the text
    clean = _clean_line if len(raw_text) < MAX_CACHED_LENGTH else _clean_line.__wrapped__
    return clean(raw_text, limit)


@lru_cache(maxsize=4096)
def _clean_line(raw_text: str, limit: int) -> str:
    return clean_verbatim(raw_text, limit).translate(_SPACES_TO_BLANKS)


def clean_verbatim(text: str, limit: int) -> str:
    """Clean text as `clean_line` does, but keep its tabs and line breaks, on which a command may depend."""
    # Redact multi-word secrets first, because they may contain characters that are about to be stripped.
    printable_text = strip_unprintable(redact_known_secrets(text[: limit * 4 + _REDACTION_MARGIN], words=False))
    clean_text = redact_secrets(printable_text)
    return clean_text if len(clean_text) <= limit else clean_text[: limit - 1] + "…"


def clean_block(text: object, limit: int = 20_000) -> str:
    """Apply `clean_line` to each line. Line breaks are preserved, so chunks of a text can be cleaned separately."""
    redacted_text = redact_secrets(str(text)[: limit + _REDACTION_MARGIN])
    lines = redacted_text[:limit].split("\n")
    return "\n".join(clean_line(line) for line in lines)


def clean_lines(lines: Iterable[str], limit: int) -> tuple[str, ...]:
    """Clean and truncate each line of a log. Multiline secrets, such as private keys, are also redacted."""
    text = "\n".join(line.replace("\n", " ") for line in lines)
    return tuple(clean_line(line, limit) for line in redact_secrets(text).split("\n"))


class StyledOutput(str):
    """Output whose text is already sanitized. A `CleanStream` keeps its color sequences."""


class CleanStream:
    """A text stream wrapper that removes known secrets and escape sequences.

    It replaces stdout and stderr while a command runs, because commands print untrusted names and text.
    """

    def __init__(self, stream: Any) -> None:
        self._stream = stream

    def write(self, text: str) -> int:
        redacted = redact_known_secrets(text)
        self._stream.write(redacted if isinstance(text, StyledOutput) else strip_unprintable(redacted))
        return len(text)

    @property
    def buffer(self) -> io.RawIOBase:
        """A binary stream with the same sanitization. Click writes to it if the encoding is ASCII."""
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
        self._stream.flush()

    def close(self) -> None:
        """Do nothing. The finalizer calls this, possibly during shutdown, when the stream can no longer flush."""


MAX_DEPTH = 40  # maximum nesting depth; PD and engine responses have fewer than ten levels


def clean_structure(data: Any, max_length: int = 10_000_000) -> Any:
    """Return a copy of a data structure that is safe to display, send and store.

    Strings are made printable, and secrets are redacted by pattern or by field name. Line breaks and numbers are
    preserved. Values nested deeper than `MAX_DEPTH` and numbers that exceed 64 bits become None.

    Args:
        max_length: The maximum length of each string, in characters.
    """
    return _clean_value(data, "", 0, max_length)


def _clean_value(data: Any, name: str, depth: int, max_length: int) -> Any:
    """Clean one value. `name` is the field or option that holds it, which may mark it as a secret."""
    if isinstance(data, str):
        is_short = len(data) + len(name) < MAX_CACHED_LENGTH
        if is_short:
            return _clean_field(data, name, max_length)
        return _clean_field.__wrapped__(data, name, max_length)  # bypasses the cache
    if data is None:
        return None
    if isinstance(data, (int, float)):
        return data if is_in_counter_range(data) else None
    if depth > MAX_DEPTH:
        return None
    if isinstance(data, (dict, Mapping)):  # checking for dict first is faster and almost always sufficient
        return _clean_mapping(data, depth, max_length)
    if isinstance(data, (list, tuple)):
        return _clean_sequence(data, name, depth, max_length)
    return data


def _clean_mapping(data: Mapping[Any, Any], depth: int, max_length: int) -> dict[Any, Any]:
    # In a pair such as `{"name": "password", "value": ...}`, the value is checked under the pair's name.
    pair_name = _find_value_name(data) if "value" in data or "Value" in data else ""
    try:
        clean_keys = _clean_short_keys(tuple(data), max_length)
    except _UncacheableError:
        clean_keys = tuple(_clean_value(key, "", 0, max_length) for key in data)

    cleaned_mapping = {}
    for clean_key, (key, value) in zip(clean_keys, data.items(), strict=True):
        if type(value) in _NUMBER_TYPES and -COUNTERS_END < value < COUNTERS_END:
            cleaned_mapping[clean_key] = value  # fast path: most values are such numbers
        else:
            value_name = pair_name if key in _VALUE_KEYS else str(key)
            cleaned_mapping[clean_key] = _clean_value(value, value_name, depth + 1, max_length)
    return cleaned_mapping


def _clean_sequence(items: Iterable[Any], name: str, depth: int, max_length: int) -> list[Any]:
    """Clean each item. An item that follows an option, as in `["--password", "x"]`, takes the option's name."""
    cleaned_items = []
    item_name = name
    for item in items:
        is_plain_number = type(item) in _NUMBER_TYPES and -COUNTERS_END < item < COUNTERS_END
        cleaned_items.append(item if is_plain_number else _clean_value(item, item_name, depth + 1, max_length))
        is_option = isinstance(item, str) and item.startswith("--")
        item_name = item if is_option else name
    return cleaned_items


_NAME_FIELDS = frozenset({"project", "service", "component", "host", "address"})
_VALUE_KEYS = ("value", "Value")
_NUMBER_TYPES = (int, float, bool)
MAX_CACHED_KEYS = 100


class _UncacheableError(Exception):
    """Keeps a call out of `lru_cache`, so that hits need no check."""


@lru_cache(maxsize=256)
def _clean_short_keys(keys: tuple[Any, ...], max_length: int) -> tuple[Any, ...]:
    if len(keys) > MAX_CACHED_KEYS or not all(type(key) is str and len(key) < MAX_CACHED_LENGTH for key in keys):
        raise _UncacheableError
    return tuple(_clean_value(key, "", 0, max_length) for key in keys)


@lru_cache(maxsize=8192)
def _clean_field(text: str, name: str, max_length: int) -> str:
    text = strip_unprintable(text)[:max_length]
    if name in _NAME_FIELDS:
        register_names(text)
    if name and _is_secret(name):
        replacement = _redact_named_value(name, text)
        if replacement is not None:
            return replacement
    return redact_secrets(text)


register_redaction_cache(_clean_line.cache_clear)
register_redaction_cache(_clean_short_keys.cache_clear)
register_redaction_cache(_clean_field.cache_clear)


def _find_value_name(data: Mapping[Any, Any]) -> str:
    """Return the name from a pair such as `{"name": ..., "value": ...}`, or an empty string if there is none."""
    for key in ("name", "Name", "key", "Key"):
        name = data.get(key)
        if isinstance(name, str):
            return name
    return ""


@lru_cache(maxsize=8192)
def _is_secret(name: str) -> bool:
    return is_secret_name(name)


def _redact_named_value(name: str, text: str) -> str | None:
    return redact_named_value(name, text)
