"""Test dashboard keys: focus, accordion, zoom, filters and session actions.

The keys 1 to 5 focus the topology, throughput, faults, detection and diagnosis panes.
`fakes.build_detected()` has one active fault: inj-7, a kill of tikv1.
The sample cluster lists pd0 to pd2, tikv0 to tikv2, and the ycsb client. j and k move the cursor, g and G jump to the
first and last row, z toggles full screen, and ctrl+r is the kill switch.
"""

import asyncio
from pathlib import Path
from typing import Any

import pytest
from textual import events
from textual.geometry import Size

from console.ui.panes.base import Pane
from console.ui.styled_text import get_plain_text
from console.ui.view_feed import CHECK_PERIOD_S
from console.util.structs import replace

from . import fakes
from .driving import open_app
from .fake_session import FakeSession

TOPOLOGY, THROUGHPUT, FAULTS, DETECTION, DIAGNOSIS = range(5)  # pane indexes


def get_opened_pane(ui: object) -> int:
    return ui.app.current.open_pane  # type: ignore[attr-defined,no-any-return]


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40)])
async def test_tab_and_digits_choose_the_pane(size: tuple[int, int]) -> None:
    async with open_app(size=size) as ui:
        seen = [get_opened_pane(ui)]
        for _ in range(5):
            await ui.press("tab")
            seen.append(get_opened_pane(ui))
        assert seen == [TOPOLOGY, THROUGHPUT, FAULTS, DETECTION, DIAGNOSIS, TOPOLOGY]

        await ui.press("shift+tab")
        assert get_opened_pane(ui) == DIAGNOSIS

        for digit in "13524":
            await ui.press(digit)
            assert get_opened_pane(ui) == int(digit) - 1
            assert isinstance(ui.app.focused, Pane)
            assert ui.app.focused.number == int(digit)


@pytest.mark.thorough
async def test_compact_shows_all_five_panes() -> None:
    async with open_app(size=(80, 24), view=fakes.build_detected()) as ui:
        for n in range(1, 6):
            await ui.press(str(n))
            heights = [p.size.height for p in ui.app.current.panes]  # type: ignore[attr-defined]
            assert heights == [12, 7, 1, 1, 12]  # Faults and detection collapse to one line.
            for title in ("Topology", "Throughput", "Faults", "Detection", "Diagnosis"):
                assert title in ui.screen_text
            assert "ctrl+r" in ui.screen_text.splitlines()[0]


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(40, 10), (80, 24), (160, 48)])
async def test_zoom_shows_pane_full_screen_until_esc(size: tuple[int, int]) -> None:
    async with open_app(size=size, view=fakes.build_diagnosed()) as ui:
        diagnosis = ui.app.current.query_one("#diagnosis")
        await ui.press("tab", "tab", "tab", "tab")
        before = diagnosis.size
        await ui.press("z")
        columns, rows = size
        bar_rows = ui.app.current.query_one("Bars").size.height

        assert diagnosis.size == (columns, rows - bar_rows - 2)  # minus the header and footer
        assert "Topology" not in ui.screen_text

        await ui.press("tab")
        assert "Diagnosis" not in ui.screen_text
        assert "Topology" in ui.screen_text

        await ui.press("5", "escape")
        assert diagnosis.size == before


@pytest.mark.thorough
@pytest.mark.parametrize("key", ["enter", "z"])
async def test_collapsed_panes_open_full_screen(key: str) -> None:
    async with open_app(size=(40, 10), view=fakes.build_detected()) as ui:
        for title in ("Topology", "Throughput", "Faults", "Detection", "Diagnosis"):
            assert title in ui.screen_text

        # Each pane shows its content: a store, the time to detect, and the client impact before a diagnosis.
        for number, inside in (("1", "tikv0"), ("4", "0.3s"), ("5", "Clients slowed")):
            await ui.press(number)
            assert inside in ui.screen_text
        # Collapse the panes again, and focus the topology.
        await ui.press("escape", "tab")
        assert "open" in ui.read_text("Footer")
        assert "tikv2" not in ui.screen_text

        await ui.press(key)
        assert "tikv2" in ui.screen_text
        assert "open" not in ui.read_text("Footer")


@pytest.mark.thorough
async def test_h_and_l_switch_columns() -> None:
    """Topology and faults are in the left column, and the diagnosis is in the right one."""
    async with open_app() as ui:
        await ui.press("l")
        assert get_opened_pane(ui) == DIAGNOSIS

        await ui.press("h")
        assert get_opened_pane(ui) == TOPOLOGY

        await ui.press("3", "right")
        assert get_opened_pane(ui) == DIAGNOSIS


@pytest.mark.thorough
async def test_the_cursor_begins_at_a_store_and_moves_with_jk_and_arrows() -> None:
    async with open_app() as ui:
        pane = ui.app.current.panes[TOPOLOGY]  # type: ignore[attr-defined]
        assert pane.cursor == "tikv0"

        await ui.press("j")
        assert pane.cursor == "tikv1"

        await ui.press("down", "k", "up")
        assert pane.cursor == "tikv0"

        await ui.press("g")
        assert pane.cursor == "pd0"

        await ui.press("G")
        assert pane.cursor == "ycsb"


async def test_default_cursor_moves_to_first_store_when_it_appears() -> None:
    full_view = fakes.build_view()
    pd_only = replace(full_view.cluster, stores={}, instances={})
    async with open_app(view=replace(full_view, cluster=pd_only)) as ui:
        pane = ui.app.current.panes[TOPOLOGY]  # type: ignore[attr-defined]
        assert pane.cursor == "pd0"

        await ui.show(full_view)
        assert pane.cursor == "tikv0"


@pytest.mark.thorough
async def test_a_cursor_that_was_moved_stays_when_stores_appear() -> None:
    full_view = fakes.build_view()
    pd_only = replace(full_view.cluster, stores={}, instances={})
    async with open_app(view=replace(full_view, cluster=pd_only)) as ui:
        pane = ui.app.current.panes[TOPOLOGY]  # type: ignore[attr-defined]
        await ui.press("j")
        await ui.show(full_view)

        assert pane.cursor == "pd1"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("keys", "call"),
    [
        (("y",), ("toggle_load", ())),
        (("d",), ("diagnose", ("",))),  # No incident ID means the latest one.
        (("ctrl+r",), ("revert_all", ("kill switch",))),
        (("j", "enter"), ("details", ("tikv1",))),
        (("3", "x"), ("revert", ("inj-7",))),
    ],
)
async def test_keys_call_session_actions(keys: tuple[str, ...], call: tuple[str, tuple[object, ...]]) -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.press(*keys)
        assert call in ui.session.calls


async def test_notices_appear_in_the_footer_and_expire() -> None:
    async with open_app() as ui:
        await ui.press("d")
        assert ui.notice == "diagnosing inc-3"  # the fake session's reply

        ui.app.clear_notice()
        await ui.wait_until_idle()
        assert "inject" in ui.read_text("Footer")


@pytest.mark.thorough
async def test_filters_belong_to_their_pane() -> None:
    async with open_app() as ui:
        # Filter the topology.
        await ui.press("slash")
        await ui.type_text("tikv2")
        assert "tikv2" in ui.read_text("#topology")
        assert "tikv1" not in ui.read_text("#topology")

        await ui.press("enter")
        assert ui.overlay is None
        assert "/tikv2" in ui.read_text("#topology")

        # From the throughput pane, the filter applies to the event strip. "pd0 does not respond" is a probe event.
        await ui.press("2", "slash")
        await ui.type_text("!probe")
        await ui.press("enter")
        assert "pd0 does not respond" not in ui.read_text("#strip")
        assert "PD leader is pd0" in ui.read_text("#strip")
        assert "tikv1" not in ui.read_text("#topology")  # still its own filter

        # Clear the topology filter.
        await ui.press("1", "escape")
        assert "tikv1" in ui.read_text("#topology")


@pytest.mark.thorough
async def test_esc_in_the_filter_clears_it() -> None:
    async with open_app() as ui:
        await ui.press("slash")
        await ui.type_text("tikv1")
        assert "tikv2" not in ui.read_text("#topology")

        await ui.press("escape")
        assert "tikv2" in ui.read_text("#topology")


@pytest.mark.thorough
async def test_esc_cancels_a_streaming_diagnosis_first_and_never_quits() -> None:
    session = FakeSession(fakes.build_diagnosing(), streaming=True)
    async with open_app(session) as ui:
        await ui.press("5", "z", "escape")
        assert ui.notice == "diagnosis canceled"
        assert ui.app.current.zoomed  # type: ignore[attr-defined]

        await ui.press("escape", "escape", "escape")
        assert not ui.app.current.zoomed  # type: ignore[attr-defined]
        assert ui.app.is_running


@pytest.mark.thorough
async def test_scrolling_up_pauses_the_stream_and_end_follows_again() -> None:
    async with open_app(view=fakes.build_diagnosing(), size=(60, 17)) as ui:
        pane = ui.app.current.panes[DIAGNOSIS]  # type: ignore[attr-defined]
        await ui.press("5")
        assert pane.follow

        await ui.press("k")
        assert not pane.follow

        longer = fakes.build_diagnosing()
        run = longer.diagnosis
        assert run is not None

        await ui.show(replace(longer, seq=50, diagnosis=replace(run, text=run.text + "\nmore " * 30)))
        assert "new" in get_plain_text(pane.build_footer())
        assert "paused" in ui.read_text("#diagnosis")

        await ui.press("end")
        assert pane.follow
        assert pane.new_rows == 0

        await ui.press("space")
        assert not pane.follow


@pytest.mark.thorough
async def test_read_only_disables_fault_keys_with_notice() -> None:
    async with open_app(view=fakes.build_read_only()) as ui:
        assert "READ-ONLY" in ui.read_text("Header")

        assert "inject" not in ui.read_text("Footer")

        for key in ("f", "y", "A"):  # inject, toggle the workload, re-arm
            ui.app.clear_notice()
            await ui.press(key)
            assert ui.overlay is None
            assert ui.notice.startswith("READ-ONLY")
        await ui.press("3", "enter")  # This would open the fault picker.
        assert ui.overlay is None
        assert not ui.session.list_calls("toggle_load")

        await ui.press("ctrl+r")  # the kill switch works all the same
        assert ui.session.list_calls("revert_all")


@pytest.mark.thorough
async def test_read_only_option_is_shown() -> None:
    async with open_app(read_only=True) as ui:
        assert "READ-ONLY" in ui.read_text("Header")
        await ui.run_command("inject kill tikv1")
        assert ui.notice.startswith("READ-ONLY")
        assert ui.overlay is None


@pytest.mark.thorough
async def test_copy_takes_the_recommended_commands_to_clipboard_and_file(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The sample diagnosis recommends two Docker commands."""
    file = tmp_path / "data" / "copied.txt"
    async with open_app(view=fakes.build_diagnosed(), copied_file=file) as ui:
        copied: list[str] = []
        monkeypatch.setattr(ui.app, "copy_to_clipboard", copied.append)
        await ui.press("5", "c")

        assert copied == ["docker start tikvlab-tikv1-1\ndocker logs --tail 50 tikvlab-tikv1-1"]
        assert file.read_text() == copied[0] + "\n"
        assert str(file) in ui.notice


@pytest.mark.thorough
async def test_copy_refuses_symlink_and_reports_failure(tmp_path: Path) -> None:
    (tmp_path / "elsewhere").write_text("as it was")
    (tmp_path / "copied.txt").symlink_to(tmp_path / "elsewhere")
    async with open_app(view=fakes.build_diagnosed(), copied_file=tmp_path / "copied.txt") as ui:
        await ui.press("5", "c")
        assert "failed to write" in ui.notice

    assert (tmp_path / "elsewhere").read_text() == "as it was"


@pytest.mark.thorough
async def test_a_screenshot_is_saved_without_secrets(tmp_path: Path) -> None:
    view = fakes.build_view(project="sk-ant-abcdefgh1234")  # The header shows this name, which looks like an API key.
    async with open_app(view=view, screenshot_dir=tmp_path / "deep") as ui:
        await ui.press("s")
        (picture,) = (tmp_path / "deep").iterdir()
        assert picture.suffix == ".svg"
        assert "sk-ant-abc" not in picture.read_text()
        assert str(picture) in ui.notice


@pytest.mark.thorough
async def test_a_screenshot_that_cannot_be_saved_says_so(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")  # a file in place of the directory
    async with open_app(screenshot_dir=tmp_path / "file") as ui:
        await ui.press("s")
        assert ui.notice.startswith("failed to save screenshot")


@pytest.mark.thorough
async def test_resizing_changes_the_arrangement_and_back() -> None:
    async with open_app(size=(120, 40)) as ui:
        await ui.pilot.resize_terminal(80, 24)
        await ui.wait_until_idle()
        heights = [pane.size.height for pane in ui.app.current.panes]  # type: ignore[attr-defined]
        assert heights.count(1) == 2  # Two panes collapse to one line.

        await ui.pilot.resize_terminal(160, 48)
        await ui.wait_until_idle()
        assert all(p.size.height > 5 for p in ui.app.current.panes)  # type: ignore[attr-defined]

        await ui.pilot.resize_terminal(30, 6)
        await ui.wait_until_idle()
        assert "ctrl+r" in ui.screen_text


async def test_back_to_back_resizes_do_not_loop() -> None:
    async with open_app(size=(120, 40)) as ui, asyncio.timeout(60):
        for size in (Size(80, 24), Size(120, 40)):
            ui.app.screen.post_message(events.Resize(size, size))
            ui.app.screen.post_message(events.Blur())  # Textual would merge two resizes in a row
        await ui.pilot.pause()  # until no message is queued
        assert ui.app.screen.size == (120, 40)


async def test_resized_screen_is_repainted_once_it_has_settled(monkeypatch: pytest.MonkeyPatch) -> None:
    """Output rendered for the old size may still be in flight, and can wrap onto any line."""
    async with open_app() as ui:
        redrawn = asyncio.Event()
        monkeypatch.setattr(ui.app, "action_redraw", redrawn.set)
        await ui.pilot.resize_terminal(90, 30)
        async with asyncio.timeout(20):
            await redrawn.wait()


async def test_an_unchanged_view_repaints_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    from console.ui.widgets.board import Board

    async with open_app() as ui:
        refreshes: list[object] = []
        original = Board.refresh

        def refresh(self: Board, *args: Any, **options: Any) -> Board:
            refreshes.append(args)
            return original(self, *args, **options)

        monkeypatch.setattr(Board, "refresh", refresh)
        for board in ui.app.current.query(Board):
            board.rebuild()

        assert refreshes == []


@pytest.mark.thorough
async def test_a_click_selects_and_focuses() -> None:
    async with open_app() as ui:
        await ui.pilot.click("#faults", offset=(5, 6))
        await ui.wait_until_idle()
        assert get_opened_pane(ui) == FAULTS

        await ui.pilot.click("Header", offset=(115, 0))  # the kill switch badge
        await ui.wait_until_idle()
        assert ui.session.list_calls("revert_all")


async def test_drawing_stops_while_the_screens_close(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy host, closing the screens can take longer than one frame."""
    ticks: list[bool] = []
    async with open_app(size=(80, 24)) as ui:
        close_all = ui.app._close_all

        async def close_slowly() -> None:
            monkeypatch.setattr(ui.app, "tick", lambda: ticks.append(True))
            await asyncio.sleep(3 * CHECK_PERIOD_S)
            await close_all()

        monkeypatch.setattr(ui.app, "_close_all", close_slowly)
    assert ticks == []


@pytest.mark.thorough
async def test_unsent_critical_alert_is_shown_under_the_header() -> None:
    async with open_app(
        view=fakes.build_view(unsent_alert="alert not sent for kill of tikv1: oncall: error 404")
    ) as ui:
        assert "ALERT NOT SENT  kill of tikv1: oncall: error 404" in ui.read_text("Bars")
        await ui.show(fakes.build_view())
        assert not ui.app.current.query_one("Bars").display


@pytest.mark.thorough
@pytest.mark.parametrize("pane", "12345")
async def test_x_reverts_the_fault_from_every_pane(pane: str) -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.press(pane, "x")
        assert ui.session.list_calls("revert") == [("inj-7",)]


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40)])
async def test_x_asks_for_selection_with_two_active_faults(size) -> None:
    view = fakes.build_detected()
    second = replace(view.injections[0], id="inj-8")
    async with open_app(view=replace(view, injections=(*view.injections, second)), size=size) as ui:
        await ui.press("x")
        assert ui.session.list_calls("revert") == []

        await ui.press("j", "x")  # The first x focused the faults pane.
        assert ui.session.list_calls("revert") == [("inj-8",)]
