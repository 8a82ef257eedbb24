"""Decoding of untrusted JSON: limited in size and depth, with finite numbers only."""

from codecs import BOM_UTF8
from typing import Any

import msgspec

from console.util.finite_number import is_in_counter_range

from .caps import MAX_DEPTH, Cap, ExcessError


def decode_json(content: bytes | str, cap: Cap) -> Any:
    """Decode JSON. Raises ExcessError if a limit is exceeded, and ValueError if the text is not valid JSON."""
    raw = content.encode(errors="replace") if isinstance(content, str) else content
    cap.check_size(len(raw))
    # Every item but the first of its container follows a comma, so items can be counted before they are decoded.
    cap.check_count(raw.count(b",") + raw.count(b"[") + raw.count(b"{"))
    try:
        value = msgspec.json.decode(raw.removeprefix(BOM_UTF8))  # some Windows editors write a BOM
    except RecursionError as error:
        raise ExcessError(f"nested deeper than {MAX_DEPTH} levels") from error
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ValueError(f"not JSON: {error}") from error
    return check_value(value)


def check_value(value: Any) -> Any:
    """Validate a decoded value and return it unchanged.

    Raises ExcessError if it is nested too deeply or contains a number that exceeds 64 bits.
    """
    level = [value]
    for _ in range(MAX_DEPTH + 2):  # the depth that `clean_structure` keeps, plus the innermost values
        inner: list[Any] = []
        for item in level:
            kind = type(item)
            if kind is dict:
                inner += item.values()
            elif kind is list:
                inner += item
            elif (kind is int or kind is float) and not is_in_counter_range(item):
                raise ExcessError("a number that exceeds 64 bits")
        if not inner:
            return value
        level = inner
    raise ExcessError(f"nested deeper than {MAX_DEPTH} levels")
