"""Test that rows written directly to the terminal match Textual's compositor output."""

import asyncio

import pyte
import pytest
from textual.drivers.headless_driver import HeadlessDriver

from console.ui.app import ConsoleApp
from tests.ui import fakes
from tests.ui.driving import Driver
from tests.ui.fake_session import FakeSession

SIZE = (120, 40)
VIEWS = (fakes.build_injected, fakes.build_detected, fakes.build_diagnosed, fakes.build_crowded, fakes.build_view)


@pytest.fixture
def terminal(monkeypatch):
    """An emulated terminal that receives the app's output, which Textual's test driver would discard."""
    screen = pyte.Screen(*SIZE)
    stream = pyte.Stream(screen)
    monkeypatch.setattr(HeadlessDriver, "is_headless", False)
    monkeypatch.setattr(HeadlessDriver, "write", lambda _, data: stream.feed(data))
    return screen


async def wait_until_drawn(driver):
    for _ in range(2):  # a new layout lets the panes paint once more
        await driver.wait_until_idle()
        drawn = asyncio.Event()
        driver.app.screen.call_after_refresh(drawn.set)
        await drawn.wait()


@pytest.mark.thorough
@pytest.mark.parametrize("key", ["j", "f", "question_mark"], ids=["dashboard", "under a dialog", "another screen"])
async def test_terminal_output_matches_compositor(terminal, key):
    """Dashboard updates bypass the compositor, so they must not paint over a dialog or screen that `key` opens."""
    session = FakeSession(fakes.build_view())
    app = ConsoleApp(session)
    async with app.run_test(size=SIZE) as pilot:
        driver = Driver(app, pilot, session)
        dashboard = app.screen
        await wait_until_drawn(driver)
        await driver.press(key)
        for build_view in VIEWS:
            await wait_until_drawn(driver)
            dashboard.show_view(build_view())
            await wait_until_drawn(driver)

            assert terminal.display == [strip.text for strip in app.screen._compositor.render_strips()]


@pytest.mark.thorough
@pytest.mark.parametrize("later_s", [1.0, 61.3, 6000.0], ids=["seconds change", "minutes change", "hours appear"])
async def test_clock_only_update_matches_full_redraw(terminal, later_s):
    session = FakeSession(fakes.build_injected())
    app = ConsoleApp(session)
    async with app.run_test(size=SIZE) as pilot:
        driver = Driver(app, pilot, session)
        await wait_until_drawn(driver)
        before = terminal.display
        now = session.now() + later_s
        app.screen.update_clock(now)
        await wait_until_drawn(driver)
        after_clock_update = terminal.display
        app.screen.apply_theme()  # This forces a full redraw.
        await wait_until_drawn(driver)

        assert after_clock_update != before
        assert after_clock_update == terminal.display
