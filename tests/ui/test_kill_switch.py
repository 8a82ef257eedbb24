"""Test the kill switch from every screen, dialog and input, and that leaving the console reverts first.

A `FakeSession` with a `hold` event does not finish reverting or closing until the event is set.
`fakes.build_detected()` has an active kill of tikv1, and `fakes.build_reverting()` has reverted one of two faults.
`COMPLETE_REVERT`, the default result, verified the status port. `PARTIAL_REVERT` left a qdisc behind.
"Sheet" is the body of the open dialog.
"""

import asyncio
from unittest import mock

import pytest

from console.model.exit_codes import ExitCode
from console.model.fault import InjectionState, Outcome
from console.model.labs.lab_check import ForeignFault, LabCheck
from console.model.view import RevertProgress
from console.ui.overlays.revert import ArmPrompt, QuitOverlay, RevertOverlay
from console.util.structs import replace
from tests.support.marks import parametrize_first_quick

from . import fakes
from .driving import Driver, open_app
from .fake_session import FakeSession
from .kill_samples import COMPLETE_REVERT, PARTIAL_REVERT

KEYS_BY_PLACE = {
    "dashboard": (),
    "another pane": ("5",),
    "zoom": ("z",),
    "help": ("question_mark",),
    "details": ("enter",),
    "incidents": ("i",),
    "timeline": ("t",),
    "kind picker": ("f",),
    "preview": ("f", "enter"),
    "command line": ("colon", "l", "o", "a", "d"),
    "filter": ("slash", "x"),
    "arm": ("A", "x"),
    "command line over details": ("enter", "colon", "x"),
    "filter over the timeline": ("t", "slash", "x"),
}


@parametrize_first_quick("keys", KEYS_BY_PLACE.values(), ids=KEYS_BY_PLACE.keys())
async def test_kill_switch_works_everywhere(keys: tuple[str, ...]) -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.press(*keys)
        await ui.press("ctrl+r")
        assert ui.session.list_calls("revert_all") == [("kill switch",)]
        assert isinstance(ui.overlay, RevertOverlay)
        assert "COMPLETE" in ui.read_text("Sheet")
        assert "status port responds" in ui.read_text("Sheet")

        await ui.press("escape")
        assert ui.overlay is None


async def test_kill_switch_badge_is_red_only_during_fault() -> None:
    """The badge is the header's last (text, style) span, and "kill" is the red style."""
    async with open_app() as ui:
        header = ui.app.current.query_one("Header")
        assert header.rows_shown[0][-1] == (" ctrl+r revert all ", "kill-idle")  # type: ignore[attr-defined]
        await ui.show(fakes.build_detected())
        assert header.rows_shown[0][-1] == (" ctrl+r revert all ", "kill")  # type: ignore[attr-defined]


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (60, 20), (100, 30), (200, 60)])
async def test_chip_state_and_mode_are_never_dropped(size: tuple[int, int]) -> None:
    """The states are a failed revert, hostile names, a demo's fault, an unobservable cluster, and startup."""
    async with open_app(size=size) as ui:
        for state in ("stuck", "hostile", "demo", "blind", "starting"):
            await ui.show(fakes.STATES[state])
            header = ui.screen_text.splitlines()[0]
            assert "ctrl+r" in header
            assert " SIM" in header or " LIVE " in header
            assert any(w in header for w in ("NOT REVERTED", "FAULT ACTIVE", "UNKNOWN", "STARTING"))


@pytest.mark.parametrize(
    ("columns", "words"),
    [
        (80, ("tikvlab", "SIM", "CLIENTS SLOWED", "05:00")),
        (60, ("SIM", "CLIENTS SLOWED")),
        (50, ("SIM", "CLIENTS SLOWED")),
        (40, ("SIM",)),
    ],
)
async def test_narrow_header_keeps_essential_fields(columns: int, words: tuple[str, ...]) -> None:
    """The cluster name and session clock are dropped first, then the cluster state."""
    async with open_app(size=(columns, 10)) as ui:
        await ui.show(fakes.STATES["detected"])
        header = ui.screen_text.splitlines()[0]
        assert all(word in header for word in (*words, "FAULT ACTIVE", "ctrl+r")), header


async def test_progress_is_shown_and_cannot_be_stopped() -> None:
    session = FakeSession(fakes.build_reverting(), results=(COMPLETE_REVERT, PARTIAL_REVERT), hold=asyncio.Event())
    async with open_app(session) as ui:
        await ui.press("ctrl+r")
        assert "1 of 2 done" in ui.read_text("Sheet")
        assert "reverting 1 injection" in ui.read_text("Sheet")

        await ui.press("escape")
        assert isinstance(ui.overlay, RevertOverlay)
        assert "cannot be canceled" in ui.notice

        await ui.press("ctrl+r")
        assert ui.notice == "already reverting"
        assert len(session.list_calls("revert_all")) == 1
        assert session.hold is not None
        session.hold.set()
        await ui.wait_until_idle()
        text = ui.read_text("Sheet")
        assert "PARTIAL" in text
        assert "one qdisc is left on eth0" in text
        assert "revert incomplete" in ui.notice


@parametrize_first_quick("size", [(14, 24), (14, 4), (10, 3), (4, 2), (1, 1)])
async def test_kill_switch_works_on_any_terminal_size(size: tuple[int, int]) -> None:
    session = FakeSession(fakes.build_reverting(), results=(COMPLETE_REVERT, PARTIAL_REVERT), hold=asyncio.Event())
    async with open_app(session) as ui:
        await ui.press("ctrl+r")
        await ui.pilot.resize_terminal(*size)
        await ui.wait_until_idle()

        assert session.hold is not None
        session.hold.set()
        await ui.wait_until_idle()
        assert "revert incomplete" in ui.notice


@pytest.mark.thorough
async def test_finished_dialog_offers_rearm_key() -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.press("ctrl+r")
        assert "Press A to re-arm" in ui.read_text("Sheet")

        await ui.press("A")
        assert isinstance(ui.overlay, ArmPrompt)

        await ui.press("A", "B", "enter")  # In the prompt, A is part of the reason.
        assert ui.session.list_calls("arm") == [("AB",)]


async def test_dialog_says_that_nothing_was_injected() -> None:
    async with open_app(FakeSession(results=())) as ui:
        await ui.press("ctrl+r")
        assert "no active faults to revert" in ui.read_text("Sheet")


@pytest.mark.thorough
async def test_kill_switch_before_the_session_is_remembered() -> None:
    from console.ui.app import ConsoleApp

    gate = asyncio.Event()
    session = FakeSession(fakes.build_detected())

    async def connect() -> FakeSession:
        await gate.wait()
        return session

    app = ConsoleApp(connect, theme="chaos")
    async with app.run_test(size=(120, 40)) as pilot:
        ui = Driver(app, pilot, session)
        await ui.wait_until_idle()
        await ui.press("ctrl+r")
        assert "runs once connected" in ui.notice

        gate.set()
        await ui.wait_until_idle()
        await ui.wait_until_idle()
        assert session.list_calls("revert_all")


# leaving


@pytest.mark.parametrize("key", ["q", "ctrl+q", "ctrl+c"])
async def test_quit_closes_session(key: str) -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.press(key)
        assert ui.session.list_calls("close") == [("quit",)]
        assert ui.app.return_code == ExitCode.OK


@parametrize_first_quick(
    "keys", [("f",), ("colon", "x"), ("t",), ("question_mark",)], ids=["picker", "command", "timeline", "help"]
)
async def test_ctrl_q_quits_from_anywhere(keys: tuple[str, ...]) -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.press(*keys)
        await ui.press("ctrl+q")
        assert ui.session.list_calls("close") == [("quit",)]


@pytest.mark.thorough
async def test_q_types_in_input_and_closes_dialog() -> None:
    async with open_app() as ui:
        await ui.press("colon", "q")
        assert ui.overlay.input.value == "q"

        await ui.press("escape", "f", "q")
        assert ui.overlay.typed == "q"

        # In the preview, which has no text input, q closes the dialog.
        await ui.press("backspace", "enter", "q")
        assert not hasattr(ui.overlay, "fault"), "the preview is still open"
        assert not ui.session.list_calls("close")


async def test_esc_does_not_cancel_quit() -> None:
    session = FakeSession(fakes.build_reverting(), hold=asyncio.Event())
    async with open_app(session) as ui:
        await ui.press("q")
        assert isinstance(ui.overlay, QuitOverlay)
        assert "Quitting" in ui.read_text("Sheet")
        assert "1 of 2 done" in ui.read_text("Sheet")

        await ui.press("escape", "q", "ctrl+c")
        assert isinstance(ui.overlay, QuitOverlay)
        assert ui.app.is_running
        assert session.hold is not None
        session.hold.set()
        await ui.wait_until_idle()
        assert ui.app.return_code == ExitCode.OK
        assert len(session.list_calls("close")) == 1


@pytest.mark.thorough
async def test_failed_revert_stays_on_screen_until_it_is_read() -> None:
    session = FakeSession(fakes.build_detected(), results=(PARTIAL_REVERT,))
    async with open_app(session) as ui:
        await ui.press("q")
        assert isinstance(ui.overlay, QuitOverlay)
        assert "one qdisc is left on eth0" in ui.read_text("Sheet")
        assert "watchdog" in ui.read_text("Sheet")

        await ui.press("enter")
        assert ui.app.return_code == ExitCode.ROLLBACK


async def test_dialog_shows_the_result_of_a_later_retry() -> None:
    session = FakeSession(fakes.build_detected(), results=(PARTIAL_REVERT,))
    async with open_app(session) as ui:
        await ui.press("ctrl+r")
        assert "0 of 1 reverted" in ui.read_text("Sheet")

        retry = replace(PARTIAL_REVERT, outcome=Outcome.COMPLETE, detail="reverted and verified")
        await ui.show(replace(session.shown, revert=RevertProgress(1, 1, (retry,), finished=True)))
        assert "1 of 1 reverted" in ui.read_text("Sheet")
        assert "incomplete" not in ui.read_text("Sheet")


async def test_hanging_close_is_abandoned_after_the_deadline() -> None:
    session = FakeSession(fakes.build_detected(), hold=asyncio.Event())
    async with open_app(session, close_deadline_s=0.05) as ui:
        await ui.press("q")
        await ui.pilot.pause(0.2)
        assert "did not close within" in ui.notice

        await ui.press("enter")
        assert ui.app.return_code == ExitCode.ROLLBACK


async def test_failed_injection_keeps_not_reverted_in_the_header() -> None:
    async with open_app(view=fakes.build_stuck()) as ui:
        assert ui.app.view.active[0].state is InjectionState.FAILED
        assert "NOT REVERTED" in ui.read_text("Header")


async def test_dialog_names_another_users_fault() -> None:
    fault = ForeignFault("ab12", "pause", "tikv1", "alice@lab", 0, "", "injected by [b]alice@lab")
    with mock.patch.object(FakeSession, "check_lab", return_value=LabCheck([fault], ["failed to check lab"])):
        async with open_app(FakeSession(results=())) as ui:
            await ui.press("ctrl+r")
            text = ui.read_text("Sheet")
            assert "pause on tikv1 is still active: injected by [b]alice@lab" in text
            assert "failed to check lab" in text
            assert "no active faults" not in text + ui.notice
