"""Test the audit log and KPI screens."""

import pytest

from console.ui.widgets.chart import draw_sparkline
from tests.ui.driving import open_app


@pytest.mark.thorough
async def test_audit_screen_shows_row_details_and_esc_closes_it() -> None:
    """The sample log lists rows 4 to 1, newest first. Row 3 records a kill of tikv1."""
    async with open_app() as ui:
        await ui.press("L")
        text = ui.read_text("#audit")
        assert "4 rows, verified: none changed or removed" in text
        assert "id 9f · kind kill · target tikv1" in text

        await ui.press("j")
        assert "row 3" in ui.read_text("#audit-row")
        assert '│   "kind": "kill"' in ui.read_text("#audit-row")

        await ui.press("enter")
        assert ui.app.focused is not None
        assert ui.app.focused.id == "audit-row"

        await ui.press("escape", "escape")
        assert not ui.app.screen.query("#audit")


@pytest.mark.thorough
async def test_bracket_keys_change_kpi_window() -> None:
    """The window starts at 7 days, and steps through 1, 7, 30 and 90 without wrapping around."""
    async with open_app() as ui:
        await ui.press("K")
        assert "1 target missed" in ui.read_text("#kpis")  # tikv1's uptime in the sample KPIs

        await ui.press("right_square_bracket", "left_square_bracket", "left_square_bracket", "left_square_bracket")
        assert "for the last day" in ui.read_text("#kpis")
        assert ui.session.list_calls("kpis")[0] == (7,)
        assert ui.session.list_calls("kpis")[-1] == (1,)


def test_sparkline_handles_gaps_and_constant_values() -> None:
    assert draw_sparkline((0.0, None, 1.0)) == "▁ █"
    assert draw_sparkline((5.0, 5.0)) == "▄▄"
    assert draw_sparkline((None, None)) == ""
