"""Decoding of untrusted TOML, with the same limits as JSON."""

import tomllib
from collections.abc import Collection
from enum import StrEnum
from pathlib import Path
from typing import Any, Literal, get_args, get_origin

import msgspec

from console.util.formatting import describe_not_found

from . import text_file
from .caps import MAX_DEPTH, Cap, ExcessError
from .json_text import check_value
from .text_file import decode_text


def find_unknown_word(value: Any, kind: Any, place: str = "") -> str:
    """Return an error that locates the first unknown field name or enum value, or an empty string if all are known."""
    if isinstance(value, dict) and isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        return _check_table(value, kind, place)
    if isinstance(value, list):
        (item_kind, *_) = get_args(kind) or (None,)
        return next(filter(None, (find_unknown_word(item, item_kind, place) for item in value)), "")
    choices = _list_choices(kind)
    return (
        f"{place}: {describe_not_found('choice', value, choices)}"
        if choices and _is_unknown_choice(value, choices)
        else ""
    )


def _check_table(table: dict[str, Any], kind: type[msgspec.Struct], place: str) -> str:
    fields = {f.encode_name: f.type for f in msgspec.structs.fields(kind)}
    for name, value in table.items():
        if name not in fields:
            message = describe_not_found("field", name, fields)
            return f"{place}: {message}" if place else message
        field_place = f"{place}.{name}" if place else name
        if message := find_unknown_word(value, fields[name], field_place):
            return message
    return ""


def _list_choices(kind: Any) -> Collection[str]:
    if get_origin(kind) is Literal:
        return [str(choice) for choice in get_args(kind)]
    return list(kind) if isinstance(kind, type) and issubclass(kind, StrEnum) else ()


def _is_unknown_choice(value: Any, choices: Collection[str]) -> bool:
    return isinstance(value, str) and value not in choices


def decode_toml(content: bytes, cap: Cap) -> dict[str, Any]:
    """Decode TOML. Raises ExcessError if a limit is exceeded, and ValueError if the text is not valid TOML."""
    text = decode_text(content, cap)
    try:
        tables = tomllib.loads(text)
    except RecursionError as error:
        raise ExcessError(f"nested deeper than {MAX_DEPTH} levels") from error
    except ValueError as error:
        raise ValueError(f"not TOML: {error}") from error
    check_value(tables)
    return tables


def convert_tables[T](tables: dict[str, Any], kind: type[T]) -> T:
    """Convert TOML tables to a msgspec struct. Raises ValueError naming the invalid field and the closest match."""
    try:
        return msgspec.convert(tables, kind)
    except msgspec.ValidationError as error:
        what, _, place = (
            str(error).replace("Object missing required field", "missing required field").partition(" - at `$.")
        )
        message = f"{place.rstrip('`')}: {what}" if place else what
        raise ValueError(find_unknown_word(tables, kind) or message) from error


def read_as[T](path: Path, cap: Cap, kind: type[T]) -> T:
    """Read a TOML file into a msgspec struct. Raises OSError, and ValueError as in `convert_tables`."""
    return convert_tables(decode_toml(text_file.read_file(path, cap), cap), kind)
