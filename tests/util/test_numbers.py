"""Test that parsing untrusted numbers rejects digit look-alikes and overlong values."""

import re
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.model.component import natural_sort_key
from console.util.finite_number import parse_int

SOURCE_FOLDER = Path(__file__).parents[2] / "console"


@pytest.mark.parametrize(("value", "number"), [("12", 12), ("007", 7), (12, 12), ("\N{ARABIC-INDIC DIGIT THREE}", 3)])
def test_integer_is_parsed(value: object, number: int) -> None:
    assert parse_int(value) == number


@pytest.mark.parametrize("value", ["1²", "①", "9" * 5000, "", "-1", -1, True, None, [1], 2.0, 10**30])
def test_invalid_integer_is_rejected(value: object) -> None:
    """Only an int from 0 to 2**63 - 1, or a string of up to 18 decimal digits, is valid. Bools and floats are not."""
    assert parse_int(value) is None


@pytest.mark.thorough
@given(st.lists(st.text(alphabet="0129²①\u0663ab-") | st.just("pd1²") | st.just("9" * 5000)))
def test_natural_sort_accepts_any_names(names: list[str]) -> None:
    """The sort key must not raise on digits that `int` rejects, such as ², ① or a run of 5,000."""
    assert len(sorted(names, key=natural_sort_key)) == len(names)
    assert sorted(["tikv10", "tikv2"], key=natural_sort_key) == ["tikv2", "tikv10"]


def test_source_never_calls_str_isdigit() -> None:
    """`str.isdigit` accepts characters that `int` refuses. `bytes.isdigit` does not."""
    calls = [
        f"{path.relative_to(SOURCE_FOLDER)}: {line.strip()}"
        for path in SOURCE_FOLDER.rglob("*.py")
        for line in path.read_text().splitlines()
        if re.search(r"\.is(digit|numeric)\(\)", line)
    ]
    allowed = ("monitor/observe/probe.py", "util/secret_names.py")  # One checks bytes, and the other never calls `int`.
    assert [line for line in calls if not line.startswith(allowed)] == []
