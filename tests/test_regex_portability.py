"""Test that no regular expression depends on a bug fix in Python 3.11.5. Debian 12 ships 3.11.2.

Before that version, a possessive repeat of a group keeps the position that its last, failed iteration reached. An
atomic group restores the position, so write `(?>...)*+` instead of `(?:...)*+`.
"""

import ast
import re
from pathlib import Path

import pytest

SOURCE = Path(__file__).parent.parent / "console"
POSSESSIVE_END = re.compile(r"\)(?:[*+?]|\{[\d,]+\})\+")  # ")" followed by *+, ++, ?+ or {m,n}+
# Escapes and character classes are single tokens, so that their parentheses do not count as groups.
TOKEN = re.compile(rf"\\.|\[(?:\\.|[^]])+\]|\(\?>|\(|{POSSESSIVE_END.pattern}|\)")
NOT_PATTERNS = {"%/?:@!$&'()*+,;="}  # the characters that a URL may contain


def is_portable(pattern: str) -> bool:
    """Return whether every group with a possessive repeat is atomic."""
    openings = []
    for token in TOKEN.findall(pattern):
        if token.startswith("("):
            openings.append(token)
        elif token.startswith(")"):
            opening = openings.pop() if openings else ""
            if token != ")" and opening != "(?>":
                return False
    return True


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [("(?:ab)*+", False), ("((?>a)b){1,2}+", False), ("(?>a(b)|[(])++", True), (r"(?:ab)*\)++[)]*+", True)],
    ids=["plain group", "only the inner group is atomic", "atomic group", "literal parentheses"],
)
def test_only_a_possessive_repeat_of_a_plain_group_is_rejected(pattern: str, expected: bool) -> None:
    assert is_portable(pattern) is expected


def test_possessive_repeats_use_atomic_groups() -> None:
    sources = [text for path in SOURCE.rglob("*.py") if POSSESSIVE_END.search(text := path.read_text())]
    nodes = [node for source in sources for node in ast.walk(ast.parse(source))]
    literals = {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}

    assert literals
    assert [literal for literal in literals - NOT_PATTERNS if not is_portable(literal)] == []
