"""Hypothesis strategies for hostile input: edge-case values, and valid structures or strings mutated with them."""

import copy
import json
from collections.abc import Iterator, Sequence
from typing import Any

from hypothesis import strategies as st

Path = tuple[str | int, ...]
HOSTILE_NUMBERS = (
    0,
    -1,
    1,
    2**31,
    2**53 + 1,
    2**63 - 1,
    2**63,
    -(2**63),
    2**64 - 1,
    2**64,
    10**400,
    1e-300,
    0.1,
    1e18,
    1e19,
    -1e19,
    1e300,
)
HOSTILE_TEXTS = (
    "", " ", "0", "-1", "²", "٣", "９", "1.2.3.4", "1e400", "nan", "inf", "-inf", "0x10", "1_000",
    "9" * 5000, "x" * 3000, "%s{}",
    "\x1b[31m", "\x1b]52;c;eA==\x07", "\x00", "\r", "\n", "\u202e", "\ud800", "漢" * 40, "[", "{", '"', "a,b", "a:b",
    "[::1]:1",
    "http://", "http://[", ":99999", "tikv0", "pd0", "docker", "console", "lab", "TOTAL", "true", "null",
)  # fmt: skip
HOSTILE_VALUES = (None, True, False, *HOSTILE_NUMBERS, float("inf"), float("-inf"), float("nan"), *HOSTILE_TEXTS)
HOSTILE_STRUCTURES: tuple[Any, ...] = (
    [],
    {},
    [[]],
    [None],
    [{}],
    {"": None},
    {"a": {"a": {}}},
    [0, "x", {}],
    {"id": 1, "name": "x"},
    [["a"], ["a"]],
)

atoms = st.sampled_from(HOSTILE_VALUES) | st.integers() | st.floats() | st.text(max_size=20)
values = st.sampled_from(HOSTILE_STRUCTURES) | st.recursive(
    atoms,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=8), inner, max_size=4),
    max_leaves=8,
)


numbers = st.sampled_from((*HOSTILE_NUMBERS, float("inf"), float("nan"))) | st.integers() | st.floats()
texts = st.sampled_from(HOSTILE_TEXTS) | st.text(max_size=20)


def list_similar(value: Any) -> Sequence[Any]:
    """Return hostile values of the same type as `value`."""
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        return (*HOSTILE_NUMBERS, float("inf"), float("nan"))
    return HOSTILE_TEXTS if isinstance(value, str) else (*HOSTILE_VALUES, *HOSTILE_STRUCTURES)


def generate_replacement(value: Any) -> st.SearchStrategy[Any]:
    """Generate replacements for `value`, favoring the same type because parsers are more likely to accept it."""
    if isinstance(value, (int, float)) and not isinstance(value, bool):
        return st.one_of(numbers, numbers, numbers, values)
    return st.one_of(texts, texts, values) if isinstance(value, str) else values


def get_part(value: Any, path: Path) -> Any:
    """Return the nested value at `path`."""
    for step in path:
        value = value[step]
    return value


def generate_path(value: Any) -> st.SearchStrategy[Path]:
    """Generate a path into a nested structure, favoring leaf values."""
    everywhere = list(list_paths(value))
    single = [p for p in everywhere if not isinstance(get_part(value, p), (dict, list))]
    return (
        st.one_of(*[st.sampled_from(single)] * 4, st.sampled_from(everywhere))
        if single
        else st.sampled_from(everywhere)
    )


def list_paths(value: Any, path: Path = ()) -> Iterator[Path]:
    """Yield the paths in a nested structure, including the root. Only the first 20 items of a list are visited."""
    yield path
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from list_paths(inner, (*path, key))
    elif isinstance(value, list):
        for index, inner in enumerate(value[:20]):
            yield from list_paths(inner, (*path, index))


def replace_part(value: Any, path: Sequence[str | int], new: Any) -> Any:
    """Return a copy with the value at `path` replaced, or the original if the path does not exist."""
    if not path:
        return copy.deepcopy(new)
    whole = copy.copy(value)
    try:
        whole[path[0]] = replace_part(value[path[0]], path[1:], new)
    except LookupError, TypeError:
        return value
    return whole


@st.composite
def change_structure(draw: st.DrawFn, good: Sequence[Any], most: int = 4) -> Any:
    """Pick one of the valid structures in `good` and replace up to `most` of its values."""
    value = draw(st.sampled_from(good))
    for _ in range(draw(st.integers(1, most))):
        place = draw(generate_path(value))
        value = replace_part(value, place, draw(generate_replacement(get_part(value, place))))
    return value


@st.composite
def change_text(draw: st.DrawFn, good: Sequence[str]) -> str:
    """Pick one of the valid strings in `good` and delete, repeat or replace random substrings."""
    text = draw(st.sampled_from(good))
    for _ in range(draw(st.integers(1, 4))):
        start = draw(st.integers(0, len(text)))
        end = min(len(text), start + draw(st.integers(0, 30)))
        piece = draw(st.sampled_from(("", text[start:end] * 2, *map(_to_text, HOSTILE_VALUES))) | st.text(max_size=10))
        text = text[:start] + piece + text[end:]
    return text


def _to_text(atom: object) -> str:
    return atom if isinstance(atom, str) else json.dumps(atom)
