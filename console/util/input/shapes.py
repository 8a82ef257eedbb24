"""Accessors that coerce decoded data to the expected type, so that callers need no type checks."""

from collections.abc import Mapping, Sequence
from typing import Any


def read_mapping(value: Any) -> Mapping[str, Any]:
    """Return the value if it is a mapping, or an empty mapping otherwise."""
    return value if isinstance(value, (dict, Mapping)) else {}  # dict is much faster to check


def read_list(value: Any) -> Sequence[Any]:
    """Return the value if it is a list, or an empty sequence otherwise, including for strings."""
    return value if isinstance(value, list) else ()
