"""Test that the console survives random key sequences and internal errors.

`FakeSession(fail_on=NAME)` makes that call raise "NAME broke", with an API key in the message.
`open_failing_app` expects such an error, which the app catches and raises again on exit.
"""

import asyncio
import inspect
import logging
import random

import pytest
from textual import events
from textual.geometry import Size
from textual.keys import key_to_character

from console.ui.keys import KEY_TABLE, list_command_keys
from console.ui.messages import CommandEntered
from console.ui.overlays.base import Overlay
from console.ui.overlays.check import CheckDialog
from console.ui.panes.faults import Faults
from console.ui.screens.audit import AuditScreen
from console.ui.screens.dashboard import Dashboard
from console.ui.terminal.error_boundary import ErrorBoundary
from tests.support.marks import parametrize_first_quick

from . import fake_session, fakes
from .driving import open_app, open_failing_app
from .fake_session import FakeSession

# never sent, because they leave the console
ENDING_ACTIONS = ("quit", "quit-soft", "copy-or-quit", "suspend", "detach")
ENDING_KEYS = {name for key in KEY_TABLE if key.id in ENDING_ACTIONS for name in key.keys.split(",")}
KEYS = sorted({name for key in KEY_TABLE for name in key.keys.split(",")} - ENDING_KEYS - {""})
COMMON_KEYS = ["enter", "enter", "escape", "escape", "ctrl+r", "j"]
COMMANDS = [
    *(key.verb for key in list_command_keys() if key.id not in ENDING_ACTIONS),
    *("inject kill tikv1", "check stale", "check start", "search kill", "ask why", "logs tikv1", "details pd0"),
]
# Each key opens a screen or dialog. Every seed favors one of them.
OPENING_KEYS = [
    "f",
    "C",
    "r",
    "i",
    "t",
    "e",
    "R",
    "L",
    "K",
    "o",
    "M",
    "w",
    "Q",
    "ctrl+f",
    "enter",
    "question_mark",
    "n",
]
SIZES = [(80, 24), (120, 40), (160, 48), (40, 12), (8, 3)]
BURSTS = 25


class ResponseGate:
    """Delays every answer of the fake session until the test lets it through."""

    def __init__(self, monkeypatch):
        self.waiting = []
        self.is_open = False
        for _, owner in inspect.getmembers(fake_session, inspect.isclass):
            if owner.__module__ == fake_session.__name__:
                for name, method in inspect.getmembers(owner, inspect.iscoroutinefunction):
                    monkeypatch.setattr(owner, name, self._delay(method))

    def _delay(self, method):
        async def answer_later(*arguments, **options):
            if not self.is_open:
                self.waiting.append(released := asyncio.Event())
                await released.wait()
            return await method(*arguments, **options)

        return answer_later

    def release_one(self, rng):
        if self.waiting:
            self.waiting.pop(rng.randrange(len(self.waiting))).set()

    def open(self):
        self.is_open = True
        while self.waiting:
            self.waiting.pop().set()


@pytest.fixture
def gate(monkeypatch):
    return ResponseGate(monkeypatch)


def post_keys(app, *keys):
    """Post keys without waiting for any effect, as a browser or a slow link delivers them."""
    for key in keys:
        app.post_message(events.Key(key, key_to_character(key)))


def act_at_random(ui, gate, rng, opening_key):
    weights = {"key": 5, "common": 6, "open": 3, "command": 1, "answer": 3, "resize": 1, "view": 1}
    (action,) = rng.choices(list(weights), list(weights.values()))
    match action:
        case "key":
            post_keys(ui.app, rng.choice(KEYS))
        case "common":
            post_keys(ui.app, rng.choice(COMMON_KEYS))
        case "open":
            post_keys(ui.app, opening_key)
        case "command":
            ui.app.post_message(CommandEntered(rng.choice(COMMANDS)))
        case "answer":
            gate.release_one(rng)
        case "resize":
            size = Size(*rng.choice(SIZES))
            ui.app.post_message(events.Resize(size, size))
        case "view":
            ui.session.set(rng.choice(list(fakes.STATES.values())))
            ui.app.tick()


async def send_random_burst(ui, gate, rng, opening_key):
    """Perform up to eight actions, with a random number of event loop iterations between them."""
    for _ in range(rng.randint(1, 8)):
        act_at_random(ui, gate, rng, opening_key)
        for _ in range(rng.choice([0, 0, 1, 3, 10])):
            await asyncio.sleep(0)
    await (ui.pilot.pause() if rng.random() < 0.3 else ui._drain())


async def wait_for_operator(ui):
    """Wait until every action of the operator has its result."""
    await ui.wait_until_idle()
    while workers := [worker for worker in ui.app.workers if worker.group == "operator" and not worker.is_finished]:
        await asyncio.wait([worker._task for worker in workers])
        await ui.wait_until_idle()


@parametrize_first_quick("seed", range(2 * len(OPENING_KEYS)), longest=range(len(OPENING_KEYS), 2 * len(OPENING_KEYS)))
async def test_random_keys_leave_the_screen_and_the_kill_switch_working(seed, gate, tmp_path):
    rng = random.Random(seed)
    opening_key = OPENING_KEYS[seed % len(OPENING_KEYS)]
    async with open_app(screenshot_dir=tmp_path) as ui:
        for _ in range(BURSTS):
            await send_random_burst(ui, gate, rng, opening_key)
        gate.open()
        await wait_for_operator(ui)
        await ui.show(fakes.build_injected())

        # Nothing has failed, and at most one dialog is open, which has the focus.
        assert not ui.app.error_places
        assert list(ui.app.screen.query(Overlay)) == ([ui.overlay] if ui.overlay else [])
        assert ui.overlay is None or ui.overlay in ui.app.focused.ancestors
        # Each of the console's own widgets catches its errors.
        widgets = ui.app.screen.query("*").exclude(".-textual-system")
        assert all(isinstance(widget, ErrorBoundary) for widget in widgets)

        # The kill switch still works.
        reverts = len(ui.session.list_calls("revert_all"))
        await ui.press("ctrl+r")
        await wait_for_operator(ui)
        assert len(ui.session.list_calls("revert_all")) == reverts + 1

        # Escape still returns to the dashboard. A screen may need several presses to clear its dialog or filter.
        await ui.press(*["escape"] * 4 * len(ui.app.screen_stack))
        assert ui.is_screen(Dashboard)
        assert ui.overlay is None


@pytest.mark.thorough
async def test_enter_waits_for_the_preview_of_a_check(gate):
    async with open_app() as ui:
        await ui.press("C", "enter")  # Open and confirm the consistency check while the gate delays its preview.
        assert ui.is_overlay(CheckDialog)

        gate.open()
        await wait_for_operator(ui)
        assert len(ui.session.list_calls("start check")) == 1
        assert ui.overlay is None


@pytest.mark.thorough
async def test_escape_cancels_a_check_that_waits_for_its_preview(gate):
    async with open_app() as ui:
        await ui.press("C", "enter", "escape")
        gate.open()
        await wait_for_operator(ui)
        assert not ui.session.list_calls("start check")


def fail(*_):
    raise RuntimeError("it broke")


@pytest.mark.thorough
@pytest.mark.parametrize(("key", "call"), [("d", "diagnose"), ("y", "toggle_load")], ids=["handler", "worker"])
async def test_key_handler_error_is_shown_and_logged(key, call, caplog):
    async with open_failing_app(FakeSession(fail_on=call)) as ui:
        await ui.press(key, key)  # A repeated error is logged only once.
        assert f"RuntimeError: {call} broke" in ui.notice
        assert "sk-ant-secret" not in ui.screen_text
        assert [record.exc_info[0] for record in caplog.records if record.levelno == logging.ERROR] == [RuntimeError]

        await ui.press("ctrl+r")
        assert ui.session.list_calls("revert_all")


@pytest.mark.thorough
async def test_a_failing_pane_does_not_stop_the_others(monkeypatch):
    async with open_failing_app() as ui:
        monkeypatch.setattr(Faults, "rebuild", fail)
        await ui.show(fakes.build_diagnosed())
        assert "it broke" in ui.notice
        assert all(pane.view is ui.app.view for pane in ui.app.current.panes)

        monkeypatch.undo()
        await ui.press("3")
        assert "kill" in ui.read_text(Faults)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("key", "owner", "method"),
    [("L", AuditScreen, "compose_body"), ("C", CheckDialog, "set_up")],
    ids=["screen", "dialog"],
)
async def test_screen_that_cannot_be_built_is_closed(key, owner, method, monkeypatch):
    monkeypatch.setattr(owner, method, fail)
    async with open_failing_app() as ui:
        await ui.press(key)
        assert ui.is_screen(Dashboard)
        assert ui.overlay is None
        assert "it broke" in ui.notice


@pytest.mark.thorough
async def test_another_process_reverts_if_the_kill_switch_fails():
    started = []
    session = FakeSession(fail_on="revert_all")
    async with open_failing_app(session, revert_by_process=lambda: started.append("revert")) as ui:
        await ui.press("ctrl+r")
        await wait_for_operator(ui)
        assert started == ["revert"]
        assert ui.overlay is None
        assert "revert_all broke" in ui.notice
