"""Test the reports screen: run list, report text, run comparison and navigation.

The R key opens the screen, with the run list ("#reports") and the report ("#reading"), and m marks a run.
The fake session has five runs. For any of them, it returns the same report (a failed throughput criterion, followed by
recommendations) and the same comparison (recovery 6.1s slower, detection 1s faster, tikv2 also affected).
"""

import pytest

from tests.ui import screen_data
from tests.ui.driving import open_app
from tests.ui.fake_session import FakeSession


@pytest.mark.thorough
async def test_report_follows_cursor() -> None:
    async with open_app(size=(120, 40)) as ui:
        await ui.press("R")
        assert "PASS" in ui.read_text("#reports")
        assert "5 results" in ui.read_text("#reports")
        text = ui.read_text("#reading")
        assert "Throughput >= 50% failed" in text
        assert "FAIL" in text

        await ui.press("j")
        assert ui.session.list_calls("report")[-1] == (screen_data.REPORT_ENTRIES[1].id,)

        await ui.press("escape")
        assert not ui.app.screen.query("#reports")


@pytest.mark.thorough
async def test_two_marked_runs_are_compared_in_the_order_they_were_marked() -> None:
    first, second, third = (entry.id for entry in screen_data.REPORT_ENTRIES[:3])
    async with open_app(size=(120, 40)) as ui:
        await ui.press("R")
        await ui.press("j", "m")
        assert "on another run compares the two" in ui.read_text("#reports")

        await ui.press("k", "m")
        assert ui.session.list_calls("compare")[-1] == (second, first)
        text = ui.read_text("#reading")
        for expected in ("Comparison", "+6.10s worse", "-1.00s better", "tikv1, tikv2"):
            assert expected in text

        await ui.press("j", "j", "m")  # a third mark replaces the older one
        assert ui.session.list_calls("compare")[-1] == (first, third)

        await ui.press("m")  # removes the mark
        assert "Result" in ui.read_text("#reading")

        await ui.press("escape")  # removes the other mark
        assert ui.app.screen.query("#reports")

        await ui.press("escape")
        assert not ui.app.screen.query("#reports")


@pytest.mark.thorough
async def test_enter_focuses_report_and_esc_returns_to_list() -> None:
    async with open_app(size=(80, 24)) as ui:
        await ui.press("R")
        await ui.press("enter")
        assert ui.app.focused is not None
        assert ui.app.focused.id == "reading"

        await ui.press("pagedown")
        assert "Recommendations" in ui.read_text("#reading")

        await ui.press("escape")
        assert ui.app.focused is not None
        assert ui.app.focused.id == "reports"

        await ui.press("tab")
        assert ui.app.focused.id == "reading"


@pytest.mark.thorough
async def test_screen_handles_no_runs_and_an_unreadable_database() -> None:
    async with open_app(FakeSession(past=()), size=(80, 24)) as ui:
        await ui.press("R")
        assert "No results yet" in ui.read_text("#reports")
        await ui.press("m", "enter")  # Neither key may fail on an empty list.
    async with open_app(FakeSession(unavailable="console.db: disk I/O error"), size=(80, 24)) as ui:
        await ui.press("R")
        assert "console.db: disk I/O error" in ui.read_text("#reports")


@pytest.mark.thorough
async def test_reports_command_opens_screen_and_kill_switch_works() -> None:
    async with open_app(size=(80, 24)) as ui:
        await ui.run_command("reports")
        assert "START (UTC)" in ui.read_text("#reports")
        await ui.press("ctrl+r")
        assert ui.session.list_calls("revert_all")
