"""The values of a Compose file as Compose reads them where no variable is set."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

UNKNOWN_VALUE = "$VARIABLE"  # stands for a variable without a default
MAX_NESTING = 10  # of variables in the defaults of others
_DOLLAR_SIGN = "\ue000"  # stands for `$$` until all variables are replaced
_UNKNOWN_MARK = "\ue001"
_VARIABLE_PATTERN = re.compile(r"\$\{\w++(?::?([-?+])([^${}]*+))?\}|\$[A-Za-z_]\w*+")


def interpolate(value: Any) -> str:
    """Return a value as text, with each variable replaced by its default or by `UNKNOWN_VALUE`."""
    text = "" if value is None else str(value).replace("$$", _DOLLAR_SIGN)
    for _ in range(MAX_NESTING):
        text, count = _VARIABLE_PATTERN.subn(lambda match: match[2] if match[1] == "-" else _UNKNOWN_MARK, text)
        if not count:
            break
    return text.replace(_DOLLAR_SIGN, "$").replace(_UNKNOWN_MARK, UNKNOWN_VALUE)


def is_true(value: Any) -> bool:
    """Return whether a switch is on."""
    return interpolate(value).lower() in ("true", "yes", "y", "on", "1")


def read_pairs(value: Any) -> dict[str, Any]:
    """Return the names and values of a mapping, or of a list of `NAME=value`."""
    if isinstance(value, Mapping):
        return {str(name): item for name, item in value.items()}
    return dict(str(item).partition("=")[::2] for item in value) if isinstance(value, list) else {}
