"""Decoding of untrusted YAML, with the same limits as JSON.

Parser events are counted before any value is constructed. A few lines of aliases can expand to billions of items, and
the C parser's recursion depth is limited only by its stack size.
"""

from collections.abc import Iterable
from typing import Any

lazy import yaml
lazy from yaml import events as kinds

from .caps import MAX_DEPTH, Cap, ExcessError
from .json_text import check_value

# The errors that PyYAML's constructors raise for values such as `!!int x`, `!!bool x` or an invalid date.
_CONSTRUCTION_ERRORS = (ValueError, LookupError, AttributeError, TypeError, ArithmeticError, RecursionError)
_TAG_PREFIX = "tag:yaml.org,2002:"
_TAG_BY_NODE = {"scalar": "str", "sequence": "seq", "mapping": "map"}


class YamlError(ValueError):
    """The text is not valid YAML.

    Args:
        line: The 1-based line number of the error.
    """

    def __init__(self, message: str, line: int = 1) -> None:
        super().__init__(message)
        self.line = line


def decode_yaml(text: str, cap: Cap) -> tuple[Any, Any]:
    """Decode a single document into its value and its PyYAML node tree, which has the line numbers.

    Both are None for empty input. Raises YamlError, and ExcessError if a limit is exceeded.
    """
    documents = decode_yaml_documents(text, cap)
    if len(documents) > 1:
        raise YamlError("expected a single document, found several", documents[1][1].start_mark.line + 1)
    return documents[0] if documents else (None, None)


def decode_yaml_documents(text: str, cap: Cap, *, as_compose: bool = False) -> list[tuple[Any, Any]]:
    """Decode all documents, each into a value and a node tree as in `decode_yaml`.

    Args:
        as_compose: Whether to interpret the text as Docker Compose does.
    """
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
    except ExcessError, YamlError:
        raise
    except yaml.MarkedYAMLError as error:
        raise YamlError(str(error.problem), error.problem_mark.line + 1 if error.problem_mark else 1) from error
    except (yaml.YAMLError, *_CONSTRUCTION_ERRORS) as error:
        raise YamlError(" ".join(str(error).split())[:300] or type(error).__name__) from error
    return [(check_value(value), node) for value, node in documents]


def _adapt_to_compose(node: Any, seen: set[int]) -> None:
    """Apply Docker Compose semantics to a node tree.

    `!override` keeps a value, `!reset` clears it, and `2222:22` is a string instead of a base-60 number. Raises
    YamlError for a duplicate key, where PyYAML would silently drop the first value.
    """
    if id(node) in seen:
        return
    seen.add(id(node))

    may_be_base_60 = node.id == "scalar" and ":" in node.value and node.tag.startswith(_TAG_PREFIX)
    if node.tag == "!reset":
        node.value = node.value[:0]  # an empty string or list, depending on the node
    if node.tag in ("!reset", "!override") or may_be_base_60:
        node.tag = f"{_TAG_PREFIX}{_TAG_BY_NODE[node.id]}"

    if node.id == "sequence":
        for item in node.value:
            _adapt_to_compose(item, seen)
    elif node.id == "mapping":
        keys: set[str] = set()
        for key, value in node.value:
            if key.id == "scalar":
                if key.value in keys:
                    raise YamlError(f"duplicate key {key.value[:80]!r}", key.start_mark.line + 1)
                keys.add(key.value)
            _adapt_to_compose(value, seen)


def _check_events(events: Iterable[Any], cap: Cap) -> None:
    """Raise ExcessError for too many items after alias expansion, excessive nesting, or a recursive structure."""
    sizes: dict[str, int] = {}  # item count by anchor; 0 while the anchored node is still open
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
