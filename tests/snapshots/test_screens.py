"""Compare screens, dialogs and themes at several terminal sizes with reviewed snapshots.

The expected images are the SVG files in `__snapshots__`. After an intended change, run
`make test ARGS='tests/snapshots --snapshot-update'` and review the differences.
"""

import asyncio
from collections.abc import Awaitable, Callable

import pytest
from textual.pilot import Pilot

from console.model.fault import Refusal
from console.session.sql_monitor import NO_PASSWORD
from console.ui.app import ConsoleApp
from tests.support.marks import parametrize_first_quick
from tests.ui import app_views, fakes
from tests.ui.fake_session import FakeSession
from tests.ui.kill_samples import COMPLETE_REVERT, PARTIAL_REVERT

Compare = Callable[..., bool]

# (state, columns, rows). A state names a fixed view of a cluster, most of them stages of a store kill. Others are:
#   blind: Docker and PD do not respond     silent: the workload logs nothing     zero: it logs 0 ops/s
#   stuck: a revert failed                  hostile: escape sequences in names    crowded: 30 stores
#   explained: rule-based diagnosis         diagnosed: model diagnosis            checking: consistency check
STATES = [
    *((s, 120, 40) for s in ("starting", "healthy", "injected", "diagnosing", "diagnosed", "disarmed", "stuck", "blind",
                             "silent", "demo", "replay", "hostile", "read_only", "explained", "ended")),
    *((s, 80, 24) for s in ("healthy", "detected", "demo", "disarmed", "replay", "hostile", "checking")),
    *((s, 160, 48) for s in ("healthy", "diagnosed", "crowded", "zero", "explained")),
    *((s, 200, 60) for s in ("contradicting", "crowded")),
]  # fmt: skip
QUORUM_REFUSAL = Refusal("quorum", "tikv2 is already down: losing tikv0 too would break quorum in every region")
# (snapshot name, columns, rows, initial state, keys to press)
KEY_CASES = [
    ("faults", 80, 24, "detected", ("3", "enter")),
    ("timer", 80, 24, "explained", ("4", "enter")),
    ("diagnosis", 80, 24, "contradicting", ("5",)),
    ("evidence", 80, 24, "explained", ("E",)),
    ("table", 120, 40, "explained", ("v",)),
    ("throughput", 120, 40, "detected", ("2", "z")),
    ("zoomed", 120, 40, "contradicting", ("5", "z")),
    ("picker", 120, 40, "healthy", ("f",)),
    ("preview", 80, 24, "healthy", ("f", "enter")),
    ("command", 120, 40, "healthy", ("colon", "i", "n", "j", "e", "c", "t", "space")),
    ("filter", 120, 40, "crowded", ("slash", "1", "2")),
    ("help", 120, 40, "healthy", ("question_mark",)),
    ("details", 120, 40, "diagnosed", ("j", "enter")),
    ("regions", 120, 40, "electing", ("r",)),
    ("regions", 80, 24, "electing", ("r", "j", "enter")),
    ("regions-many", 80, 24, "many-regions", ("r",)),
    ("check-preview", 80, 24, "healthy", ("C",)),
    ("lanes", 120, 40, "checking", ("C",)),
    ("lanes", 80, 24, "violated", ("C",)),
    ("incidents", 120, 40, "detected", ("i",)),
    ("experiments", 120, 40, "healthy", ("e", "enter")),
    ("experiment-ended", 80, 24, "experimenting", ("e",)),
    ("experiment-running", 120, 40, "experiment-running", ("e",)),
    ("experiment-running", 80, 24, "experiment-running", ("e",)),
    ("reports", 120, 40, "healthy", ("R",)),
    ("audit", 120, 40, "healthy", ("L",)),
    ("audit", 80, 24, "healthy", ("L",)),
    ("figures", 120, 40, "healthy", ("K",)),
    ("figures", 80, 24, "healthy", ("K",)),
    ("comparison", 120, 40, "healthy", ("R", "j", "m", "k", "m")),
    ("comparison", 80, 24, "healthy", ("R", "j", "m", "k", "m")),
    ("services", 120, 40, "healthy", ("o",)),
    ("services", 80, 24, "healthy", ("o",)),
    ("timeline", 80, 24, "detected", ("t",)),
    ("trial", 120, 40, "healthy", ("M", "j")),
    ("trial", 80, 24, "healthy", ("M",)),
    ("drill", 120, 40, "drilling", ("w",)),
    ("drill", 80, 24, "drilling", ("w", "enter", *"paus")),
    ("advice", 120, 40, "detected", ("Q", *"why?", "enter")),
    ("advice", 80, 24, "detected", ("Q", *"why?", "enter")),
    ("arm", 120, 40, "disarmed", ("A",)),
]
THEMES = [("projector", 120, 40), ("ansi", 120, 40), ("mono", 120, 40), ("mono", 80, 24)]
MANY_APPS = (*app_views.list_tenants(47), *app_views.LONG_NAMES, app_views.CJK_NAME)
APP_VIEWS = {
    "two": lambda: app_views.build_apps("shop", "billing"),
    "three": lambda: app_views.build_apps(
        "orders", "catalog", "billing", down=["catalog"], view=fakes.build_explained()
    ),
    "fifty": lambda: app_views.build_apps(*MANY_APPS, down=[app_views.LONG_NAMES[1]]),
    "disabled": app_views.build_summary_disabled,
    "no-password": lambda: app_views.build_without_login(NO_PASSWORD),
}
APP_CASES = [
    ("three", 100, 30, "chaos"), ("three", 80, 24, "mono"), ("two", 160, 48, "chaos"), ("fifty", 80, 24, "chaos"),
    ("fifty", 160, 48, "chaos"), ("disabled", 100, 30, "chaos"), ("no-password", 80, 24, "chaos"),
]  # fmt: skip


Before = Callable[[Pilot[int]], Awaitable[None]]


def create_app(session: FakeSession, theme: str = "chaos") -> tuple[ConsoleApp, Before]:
    """Return an app on a session, and the function that waits until it can be drawn."""
    app = ConsoleApp(session, theme=theme)

    async def wait_until_ready(pilot: Pilot[int]) -> None:
        while not app.connected:
            await pilot.pause()
        await pilot.pause()

    return app, wait_until_ready


@parametrize_first_quick(("state", "columns", "rows"), STATES)
def test_state(state: str, columns: int, rows: int, snap_compare: Compare) -> None:
    app, ready = create_app(FakeSession(fakes.STATES[state]))
    assert snap_compare(app, terminal_size=(columns, rows), run_before=ready)


@parametrize_first_quick(
    ("name", "columns", "rows", "state", "keys"), KEY_CASES, ids=[f"{p[0]}-{p[1]}" for p in KEY_CASES]
)
def test_pressed(name: str, columns: int, rows: int, state: str, keys: tuple[str, ...], snap_compare: Compare) -> None:
    app, ready = create_app(FakeSession(fakes.STATES[state]))

    async def press(pilot: Pilot[int]) -> None:
        await ready(pilot)
        await pilot.press(*keys)
        await pilot.pause()

    assert snap_compare(app, terminal_size=(columns, rows), run_before=press)


@pytest.mark.thorough
@pytest.mark.parametrize(("theme", "columns", "rows"), THEMES)
def test_theme(theme: str, columns: int, rows: int, snap_compare: Compare) -> None:
    app, ready = create_app(FakeSession(fakes.STATES["diagnosed"]), theme)
    assert snap_compare(app, terminal_size=(columns, rows), run_before=ready)


@parametrize_first_quick(("state", "columns", "rows", "theme"), APP_CASES)
def test_apps(state: str, columns: int, rows: int, theme: str, snap_compare: Compare) -> None:
    app, ready = create_app(FakeSession(APP_VIEWS[state]()), theme)
    assert snap_compare(app, terminal_size=(columns, rows), run_before=ready)


@pytest.mark.thorough
def test_a_refused_injection(snap_compare: Compare) -> None:
    app, ready = create_app(FakeSession(refusal=QUORUM_REFUSAL))

    async def press(pilot: Pilot[int]) -> None:
        await ready(pilot)
        await pilot.press("f", "enter")  # Open the fault picker and preview the first fault.
        await pilot.pause()

    assert snap_compare(app, terminal_size=(120, 40), run_before=press)


@pytest.mark.parametrize("done", [False, True])
def test_the_kill_switch_at_work(done: bool, snap_compare: Compare) -> None:
    """Ctrl+R reverts two faults. The fake session stays in progress until `hold` is set, then returns `results`."""
    session = FakeSession(fakes.build_reverting(), results=(COMPLETE_REVERT, PARTIAL_REVERT), hold=asyncio.Event())
    app, ready = create_app(session)

    async def press(pilot: Pilot[int]) -> None:
        await ready(pilot)
        await pilot.press("ctrl+r")
        await pilot.pause()
        assert session.hold is not None
        if done:
            session.hold.set()
            await pilot.pause()
            app.tick()
            await pilot.pause()

    assert snap_compare(app, terminal_size=(120, 40), run_before=press)


def test_no_session(snap_compare: Compare) -> None:
    async def connect() -> FakeSession:
        raise OSError("no Docker engine found at unix:///var/run/docker.sock")

    async def wait_until_ready(pilot: Pilot[int]) -> None:
        for _ in range(5):  # This app never connects, so wait for it to draw the error instead.
            await pilot.pause()

    assert snap_compare(ConsoleApp(connect, theme="chaos"), terminal_size=(120, 40), run_before=wait_until_ready)
