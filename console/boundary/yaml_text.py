"""Decoding of untrusted YAML, with the same limits as JSON.

The parser's events are counted before any value is built: a few lines of aliases may mean billions of items, and the
parser in C has no limit to its depth but the end of its stack.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from .caps import MAX_DEPTH, Cap, ExcessError
from .json_text import check_value

# Errors of PyYAML's constructors for `!!int x`, `!!bool x`, an invalid date and similar values.
_CONSTRUCTION_ERRORS = (ValueError, LookupError, AttributeError, TypeError, ArithmeticError, RecursionError)
_TAG_PREFIX = "tag:yaml.org,2002:"
_TAG_BY_NODE = {"scalar": "str", "sequence": "seq", "mapping": "map"}


class YamlError(ValueError):
    """A text that is not valid YAML.

    Args:
        line: Place of the error, from 1.
    """

    def __init__(self, message: str, line: int = 1) -> None:
        super().__init__(message)
        self.line = line


def decode_yaml(text: str, cap: Cap) -> tuple[Any, Any]:
    """Return the value, and PyYAML's nodes, which know their lines (None for an empty text).

    Raises YamlError, and ExcessError for too much data.
    """
    documents = decode_yaml_documents(text, cap)
    if len(documents) > 1:
        raise YamlError("expected a single document, found several", documents[1][1].start_mark.line + 1)
    return documents[0] if documents else (None, None)


def decode_yaml_documents(text: str, cap: Cap, *, as_compose: bool = False) -> list[tuple[Any, Any]]:
    """Return each document of the text as `decode_yaml` returns one.

    Args:
        as_compose: Read it as Docker Compose does.
    """
    import yaml

    cap.check_size(len(text))
    kind = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
    documents: list[tuple[Any, Any]] = []
    try:
        _check_events(yaml.parse(text, Loader=kind), cap)
        loader = kind(text)
        try:
            while loader.check_node():
                node = loader.get_node()
                if as_compose:
                    _adapt_to_compose(node, set())
                documents.append((loader.construct_document(node), node))
        finally:
            loader.dispose()
    except (ExcessError, YamlError):
        raise
    except yaml.MarkedYAMLError as error:
        raise YamlError(str(error.problem), error.problem_mark.line + 1 if error.problem_mark else 1) from error
    except (yaml.YAMLError, *_CONSTRUCTION_ERRORS) as error:
        raise YamlError(" ".join(str(error).split())[:300] or type(error).__name__) from error
    return [(check_value(value), node) for value, node in documents]


def _adapt_to_compose(node: Any, seen: set[int]) -> None:
    """Give nodes Compose's meaning: `!override` keeps a value, `!reset` removes it, and `2222:22` is no number to the
    base 60. Raises YamlError for a key that is there twice, of which PyYAML would drop the first."""
    if id(node) in seen:
        return
    seen.add(id(node))
    if node.tag == "!reset":
        node.tag = f"{_TAG_PREFIX}{_TAG_BY_NODE[node.id]}"
        node.value = node.value[:0]
    elif node.tag == "!override" or (node.id == "scalar" and ":" in node.value and node.tag.startswith(_TAG_PREFIX)):
        node.tag = f"{_TAG_PREFIX}{_TAG_BY_NODE[node.id]}"
    keys: set[str] = set()
    if node.id != "scalar":
        for item in node.value:
            if node.id == "mapping" and item[0].id == "scalar":
                if item[0].value in keys:
                    raise YamlError(f"duplicate key {item[0].value[:80]!r}", item[0].start_mark.line + 1)
                keys.add(item[0].value)
            _adapt_to_compose(item[1] if node.id == "mapping" else item, seen)


def _check_events(events: Iterable[Any], cap: Cap) -> None:
    """Raise ExcessError for too many items once aliases are expanded, for too much depth, and for recursion."""
    from yaml import events as kinds

    sizes: dict[str, int] = {}  # number of items by anchor; 0 until its end
    begun: list[tuple[str | None, int]] = []
    total = 0
    for event in events:
        if isinstance(event, kinds.AliasEvent):
            anchor = event.anchor or ""
            size = sizes.get(anchor, 1)
            if not size:
                raise ExcessError(f"a recursive structure (*{anchor[:40]})")
            total += size
        elif isinstance(event, kinds.CollectionStartEvent):
            begun.append((event.anchor, total))
            if event.anchor:
                sizes[event.anchor] = 0
            total += 1
            if len(begun) > MAX_DEPTH:
                raise ExcessError(f"nested deeper than {MAX_DEPTH} levels")
        elif isinstance(event, kinds.CollectionEndEvent):
            opened, before = begun.pop()
            if opened:
                sizes[opened] = total - before
        elif isinstance(event, kinds.ScalarEvent):
            total += 1
            if event.anchor:
                sizes[event.anchor] = 1
        cap.check_count(total)
