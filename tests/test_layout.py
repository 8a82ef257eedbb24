"""Test that test modules share code only through fixtures and helper modules."""

import ast
from pathlib import Path

import pytest

TESTS = Path(__file__).parent


def list_borrowed_names(source: str) -> list[str]:
    """Return the names that the source imports from test modules, except for tests.

    tests/engine imports the tests of tests/faults to run them again on a real engine.
    """
    names = []
    for node in ast.walk(ast.parse(source)):
        if not isinstance(node, ast.ImportFrom) or node.module is None:
            continue
        is_ours = node.level > 0 or node.module.startswith("tests.")
        if is_ours and node.module.rpartition(".")[2].startswith("test_"):
            names += [alias.name for alias in node.names if not alias.name.startswith(("test_", "*"))]
    return names


def test_borrowed_helper_is_found() -> None:
    assert list_borrowed_names("from .test_guard import build_container, test_quorum") == ["build_container"]


@pytest.mark.longest
def test_no_module_borrows_from_a_test_module() -> None:
    borrowed = {str(path): list_borrowed_names(path.read_text()) for path in TESTS.rglob("*.py")}
    assert {path: names for path, names in borrowed.items() if names} == {}
