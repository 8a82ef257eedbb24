"""Test the wording of a scenario's result row."""

import pytest

from console.suites.cluster.rows import _collect_figures
from console.util.structs import replace

from .builders import measure


@pytest.mark.parametrize(("errors", "tool_down_s", "text"), [(0, 0, "0"), (7, 5, "≥7"), (0, 5, "unknown")])
def test_error_count_is_a_lower_bound_if_the_load_tool_was_down(errors: int, tool_down_s: float, text: str) -> None:
    assert (
        _collect_figures(replace(measure([100] * 10), all_errors=errors, tool_down_s=tool_down_s)).format_errors()
        == text
    )
