"""Test the replay and demo key bindings.

The fake replay is at 310s of 420s, and plays at 2x speed. The fake demo waits in chapter 4 of 7, "Detection".
"""

import asyncio

import pytest

from console.model.view import Chapter, ChapterFocus
from console.ui.screens.card import CardScreen
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import open_app

ESC_CONFIRMATION_TIMEOUT = "console.ui.screens.dashboard.ONCE_MORE_S"
# The bracket keys halve and double the speed.
CALL_BY_PLAYBACK_KEY: dict[str, tuple[str, tuple[object, ...]]] = {
    "space": ("play_pause", ()),
    "left": ("step", (-1.0,)),
    "right": ("step", (1.0,)),
    "shift+left": ("step", (-10.0,)),
    "shift+right": ("step", (10.0,)),
    "left_square_bracket": ("set_speed", (1.0,)),
    "right_square_bracket": ("set_speed", (4.0,)),
    "home": ("seek", (0.0,)),
    "end": ("seek", (420.0,)),
}


@pytest.mark.thorough
@pytest.mark.parametrize("pane", ["1", "5"], ids=["topology", "diagnosis"])
async def test_playback_keys_work_in_every_pane(pane: str) -> None:
    async with open_app(view=fakes.build_replay()) as ui:
        await ui.press(pane)
        for key, call in CALL_BY_PLAYBACK_KEY.items():
            ui.session.calls.clear()
            await ui.press(key)
            assert ui.session.calls == [call], key


@pytest.mark.thorough
async def test_seek_and_speed_by_number() -> None:
    async with open_app(view=fakes.build_replay()) as ui:
        for line, call in (("seek 12.5", ("seek", (12.5,))), ("speed 8", ("set_speed", (8.0,)))):
            await ui.run_command(line)
            assert call in ui.session.calls


@pytest.mark.thorough
async def test_the_transport_bar_shows_position_speed_and_marks() -> None:
    async with open_app(view=fakes.build_replay()) as ui:
        bar = ui.read_text("Bars")
        for word in ("05:10.0", "07:00.0", "×2", "detected", "●"):
            assert word in bar
        assert "REPLAY" in ui.read_text("Header")


@pytest.mark.thorough
async def test_replay_refuses_injection() -> None:
    async with open_app(view=fakes.build_replay()) as ui:
        await ui.press("f")
        assert ui.overlay is None
        assert "cannot inject faults into a recording" in ui.notice
        assert "READ-ONLY" not in ui.read_text("Header")


async def test_kill_switch_in_replay_reports_nothing_to_revert() -> None:
    async with open_app(view=fakes.build_replay()) as ui:
        await ui.press("ctrl+r")
        assert "no active faults to revert" in ui.read_text("Sheet")
        assert not ui.session.list_calls("revert_all")


@pytest.mark.thorough
async def test_replay_offers_no_experiments() -> None:
    async with open_app(view=fakes.build_replay()) as ui:
        await ui.press("e", "enter", "enter")
        assert "No experiments available" in ui.read_text("#experiments")
        assert not ui.session.calls


@pytest.mark.thorough
async def test_unavailable_command_is_named_in_the_notice() -> None:
    async with open_app() as ui:
        lines = {
            "seek 3": "seek works only in a replay",
            "speed 2": "speed works only in a replay",
            "next": "next works only in a demo",
            "abort-demo": "no demo is running",
        }
        for line, notice in lines.items():
            await ui.run_command(line)
            assert ui.notice == notice
        assert not ui.session.calls


@pytest.mark.thorough
async def test_space_goes_to_the_next_chapter_in_every_pane() -> None:
    async with open_app(view=fakes.build_demo()) as ui:
        assert "4/7 Detection" in ui.read_text("Bars")
        assert "Space: next" in ui.read_text("Bars")
        await ui.press("space", "5", "space")  # Outside a demo, space pauses the diagnosis pane (5).
        assert len(ui.session.list_calls("next_chapter")) == 2


@pytest.mark.thorough
async def test_a_clicker_advances_a_demo_and_its_back_button_does_no_harm() -> None:
    """A presentation clicker sends pagedown or right for forward, and pageup or left for back."""
    async with open_app(view=fakes.build_demo()) as ui:
        await ui.press("pageup", "left")
        assert not ui.session.calls

        await ui.press("pagedown", "right")
        assert len(ui.session.list_calls("next_chapter")) == 2

        await ui.press("colon", "right", "pagedown")
        assert len(ui.session.list_calls("next_chapter")) == 2, "an open dialog captures these keys"


@pytest.mark.thorough
async def test_clicker_keys_do_not_advance_drill_or_tutorial_task() -> None:
    demo = fakes.build_demo()
    drill = replace(demo, drill=fakes.build_drilling().drill)
    tutorial_task = replace(demo, chapter=replace(demo.chapter, passes=True))  # Advancing would skip the task.
    for view in (drill, tutorial_task):
        async with open_app(view=view) as ui:
            await ui.press("pagedown", "right")
            assert not ui.session.list_calls("next_chapter")


@pytest.mark.thorough
async def test_demo_shows_summary_even_if_space_precedes_frame() -> None:
    async with open_app(view=fakes.build_demo()) as ui:
        # The session has reached its last chapter, but the UI has not drawn it yet.
        ui.session.view = lambda: replace(
            fakes.build_demo(), chapter=Chapter(number=7, total=7, title="Result", caption="", focus=ChapterFocus.CARD)
        )
        await ui.press("space")
        assert isinstance(ui.app.current, CardScreen)


@pytest.mark.thorough
async def test_esc_closes_overlays_first_and_ends_the_demo_when_repeated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(ESC_CONFIRMATION_TIMEOUT, 600.0)
    async with open_app(view=fakes.build_demo()) as ui:
        # Escape closes a dialog, cancels a diagnosis and leaves full screen without ending the demo.
        await ui.press("f", "escape")
        ui.session.streaming = True
        await ui.press("escape")
        assert ui.notice == "diagnosis canceled"

        await ui.press("z", "escape")
        assert not ui.app.current.zoomed  # type: ignore[attr-defined]

        await ui.press("escape")
        assert ui.notice == "esc again ends the demo"
        assert not ui.session.list_calls("abort_demo")

        await ui.press("escape")
        assert ui.session.list_calls("abort_demo")


@pytest.mark.thorough
async def test_esc_confirmation_expires(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ESC_CONFIRMATION_TIMEOUT, 0.01)
    async with open_app(view=fakes.build_demo()) as ui:
        for _ in range(2):
            await ui.press("escape")
            async with asyncio.timeout(20):
                while ui.notice:  # noqa: ASYNC110 - the notice expires automatically
                    await asyncio.sleep(0.01)
        assert not ui.session.list_calls("abort_demo")


@pytest.mark.thorough
async def test_abort_demo_command_needs_no_confirmation() -> None:
    async with open_app(view=fakes.build_demo()) as ui:
        await ui.run_command("abort-demo")
        assert ui.session.list_calls("abort_demo")


@pytest.mark.thorough
async def test_the_keys_of_a_demo_are_shown_on_80_columns() -> None:
    async with open_app(view=fakes.build_demo(), size=(80, 24)) as ui:
        for key in ("space next", "backspace previous", "esc end", "f inject", "? help"):
            assert key in ui.read_text("Footer")


@pytest.mark.thorough
async def test_replay_and_demo_keys_are_ignored_in_live_session() -> None:
    async with open_app() as ui:
        await ui.press("space", "left_square_bracket", "shift+left", "home")
        assert not ui.session.calls
