"""Test the consistency check UI: preview, status bar and client lanes.

The C key previews a check, or toggles the screen of a running one. In `fakes.build_checking()`, a check runs during a
kill of tikv1. It has 4,812 checked operations, 7 writes with unknown outcomes, and a 12s write gap. With `is_violated`,
client 5 writes 44 at 291.9s, and client 3 still reads 41 at 294.4s.
"""

import pytest

from console.model.consistency import CheckRequest, CheckTick
from console.model.fault import Refusal
from console.ui.screens.consistency import ConsistencyScreen, draw_lanes
from console.ui.screens.dashboard import Dashboard
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import open_app
from tests.ui.fake_session import FakeSession


@pytest.mark.thorough
async def test_a_check_starts_only_after_its_preview() -> None:
    async with open_app(size=(80, 24)) as ui:
        await ui.press("C")
        assert "chaos-console-check." in ui.screen_text  # The preview names the key prefix that will be written.
        assert not ui.session.list_calls("start check")

        await ui.press("enter")
        assert ui.session.list_calls("start check") == [(CheckRequest(),)]


@pytest.mark.thorough
async def test_a_refused_check_says_why_and_cannot_be_started() -> None:
    async with open_app(FakeSession(refusal=Refusal("CHECK", "a TiDB has registered")), size=(80, 24)) as ui:
        await ui.press("C", "enter")
        assert "a TiDB has registered" in ui.screen_text
        assert not ui.session.list_calls("start check")


@pytest.mark.thorough
async def test_a_wide_bar_has_the_longest_write_gap() -> None:
    async with open_app(size=(120, 40), view=fakes.build_checking()) as ui:
        await ui.press("C")
        assert "longest write gap 12.0s" in ui.screen_text


@pytest.mark.thorough
async def test_bar_shows_counts_and_check_screen_keys_work() -> None:
    async with open_app(size=(80, 24), view=fakes.build_checking()) as ui:
        assert "4,812 operations checked, 7 writes got no response, no violation" in ui.read_text("#throughput")

        await ui.press("C", "S", "x")  # Open the check, enable stale reads, and stop it.
        assert " kill on tik" in ui.screen_text  # the start of the fault's label
        assert ui.session.list_calls("stale reads") == [(True,)]
        assert ui.session.list_calls("stop check") == [()]

        await ui.press("C")
        assert ui.is_screen(Dashboard)


@pytest.mark.thorough
async def test_violation_details_open_consistency_screen() -> None:
    async with open_app(size=(80, 24), view=fakes.build_checking(is_violated=True)) as ui:
        ui.app.show_details("data")
        await ui.wait_until_idle()
        assert ui.is_screen(ConsistencyScreen)
        assert "write 44 at tikv0, 291.880 to 291.900s" in ui.screen_text
        assert "read 41 at tikv2, 294.400 to 294.410s" in ui.screen_text


def test_violation_stays_marked_at_its_time() -> None:
    """Ten minutes later, the lanes of both clients still show the violation as "!". Each column is 0.5s."""
    view = fakes.build_checking(is_violated=True)
    check = view.cluster.consistency
    assert check is not None
    later = replace(check, ticks=(*check.ticks, CheckTick(began=900.0, ended=901.0, lanes=("rrrr",) * 9)))
    axis, _, *lanes = ("".join(text for text, _ in row) for row in draw_lanes(view, later, cell_s=0.5, columns=80))
    assert lanes[3].index("!") - axis.index("╷290s") == int((294.4 - 290) / 0.5)
    assert "!" in lanes[5]
