"""Test that a dialog keeps the keyboard until it closes."""

import pytest
from textual import events

from console.ui.overlays.preview import PreviewForm
from tests.ui.driving import open_app


@pytest.mark.thorough
@pytest.mark.parametrize("keys", [(), ("L",), ("e",)], ids=["dashboard", "audit log", "experiments"])
async def test_click_behind_a_dialog_does_not_take_the_keyboard(keys: tuple[str, ...]) -> None:
    async with open_app() as ui:
        await ui.press(*keys)
        await ui.run_command("inject kill tikv0")
        for half in (events.MouseDown, events.MouseUp) * 2:  # `Pilot.click` would bypass the app.
            ui.app.post_message(half(None, 3, 5, 0, 0, 1, shift=False, meta=False, ctrl=False))
        await ui.wait_until_idle()
        await ui.press("y")

        assert ui.is_overlay(PreviewForm)
        assert ui.app.focused is ui.overlay.focus_target
        assert "toggle_load" not in [name for name, _ in ui.session.calls]
