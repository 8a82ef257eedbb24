"""Test that the examples in docstrings produce the output that they show."""

import doctest
import importlib
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent


def list_modules_with_examples() -> list[str]:
    """Return the name of every module under `console/` whose source contains a doctest prompt."""
    names = []
    for path in sorted((ROOT / "console").rglob("*.py")):
        if ">>>" in path.read_text(encoding="utf-8"):
            parts = path.relative_to(ROOT).with_suffix("").parts
            names.append(".".join(parts).removesuffix(".__init__"))
    return names


@pytest.mark.parametrize("module_name", list_modules_with_examples())
def test_docstring_examples_are_correct(module_name: str) -> None:
    results = doctest.testmod(importlib.import_module(module_name), verbose=False)
    assert results.attempted > 0, "the source contains `>>>`, but no example ran"
    assert results.failed == 0, "see the captured stdout for the failing examples"
