"""Test that no two modules import each other, even indirectly or inside functions.

A module may import a class of its own package for its type alone.
"""

from __future__ import annotations

from collections.abc import Mapping

import grimp
import pytest

# Circles that are allowed, each with its reason. An entry without a circle fails too.
ALLOWED_CIRCLES: tuple[frozenset[str], ...] = ()


def list_reached(start: str, imports: Mapping[str, frozenset[str]]) -> set[str]:
    """Return everything that a module imports, even indirectly; this includes itself if it is in a circle."""
    found: set[str] = set()
    waiting = [start]
    while waiting:
        following = imports[waiting.pop()] - found
        found |= following
        waiting += following
    return found


def find_circles(imports: Mapping[str, frozenset[str]]) -> set[frozenset[str]]:
    """Return the groups of modules that all import each other."""
    reach = {module: list_reached(module, imports) for module in imports}
    return {frozenset(other for other in reach[m] if m in reach[other]) for m in imports if m in reach[m]}


def test_import_cycle_is_detected() -> None:
    imports = {
        "a": frozenset({"b"}),
        "b": frozenset({"c", "d"}),
        "c": frozenset({"a"}),
        "d": frozenset({"e"}),
        "e": frozenset[str](),
    }
    assert find_circles(imports) == {frozenset({"a", "b", "c"})}


@pytest.mark.thorough
def test_no_new_import_cycle_exists() -> None:
    graph = grimp.build_graph("console", cache_dir=None, exclude_type_checking_imports=True)
    imports = {m: frozenset(graph.find_modules_directly_imported_by(m)) for m in graph.modules}
    found = find_circles(imports)
    new = sorted(sorted(group) for group in found - set(ALLOWED_CIRCLES))
    assert not new, f"import circles: {new}"
    gone = sorted(sorted(group) for group in set(ALLOWED_CIRCLES) - found)
    assert not gone, f"no circle any more, so take it off the list: {gone}"
