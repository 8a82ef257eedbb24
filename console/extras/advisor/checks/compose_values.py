"""Reads the values in a Compose file: variables, booleans and `NAME=value` lists."""

import re
from collections.abc import Mapping
from typing import Any

UNKNOWN_VALUE = "$VARIABLE"  # placeholder for a variable without a default
MAX_NESTING = 10  # maximum depth of variables nested in defaults
_DOLLAR_SIGN = "\ue000"  # placeholder for `$$` during interpolation
_UNKNOWN_MARK = "\ue001"  # placeholder for `UNKNOWN_VALUE`, which would itself be interpolated
# The groups are the operator (`-`, `?` or `+`) and its argument, as in `${NAME:-default}`.
_VARIABLE_PATTERN = re.compile(r"\$\{\w++(?::?([-?+])([^${}]*+))?\}|\$[A-Za-z_]\w*+")


def interpolate(value: Any) -> str:
    """Return a value as text, with each variable replaced by its default or by `UNKNOWN_VALUE`."""
    text = "" if value is None else str(value).replace("$$", _DOLLAR_SIGN)
    for _ in range(MAX_NESTING):
        text, count = _VARIABLE_PATTERN.subn(_substitute_default, text)
        if not count:
            break
    return text.replace(_DOLLAR_SIGN, "$").replace(_UNKNOWN_MARK, UNKNOWN_VALUE)


def _substitute_default(variable: re.Match[str]) -> str:
    operator, argument = variable.groups()
    return argument if operator == "-" else _UNKNOWN_MARK


def is_true(value: Any) -> bool:
    """Return whether a Compose boolean is true after interpolation."""
    return interpolate(value).lower() in ("true", "yes", "y", "on", "1")


def read_pairs(value: Any) -> dict[str, Any]:
    """Convert a mapping or a list of `NAME=value` strings to a dict."""
    if isinstance(value, Mapping):
        return {str(name): item for name, item in value.items()}
    if not isinstance(value, list):
        return {}

    pairs = {}
    for item in value:
        name, _, text = str(item).partition("=")
        pairs[name] = text
    return pairs
