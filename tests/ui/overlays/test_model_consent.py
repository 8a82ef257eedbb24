"""Test that the dashboard asks once before it uses the model."""

import pytest

from console.session.diagnosis.model_gate import ModelGate
from console.settings import Settings
from console.ui.overlays.model_consent import ModelConsentDialog
from tests.ui import fakes
from tests.ui.driving import open_app
from tests.ui.fake_session import FakeSession

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("command", ["diagnose", "ask what is wrong"])
@pytest.mark.parametrize(
    ("keys", "is_allowed", "asks_again"),
    [(["enter"], False, False), (["down", "enter"], True, False), (["escape"], False, True)],
)
async def test_request_waits_for_the_answer(command: str, keys: list[str], is_allowed: bool, asks_again: bool) -> None:
    session = FakeSession()
    gate = session.model_consent = ModelGate(Settings(), environ={"ANTHROPIC_API_KEY": "made-up"})
    name = command.partition(" ")[0]
    async with open_app(session, view=fakes.build_diagnosed()) as ui:
        await ui.run_command(command)
        await ui.wait_until_idle()
        assert ui.is_overlay(ModelConsentDialog)
        assert "https://api.anthropic.com" in ui.screen_text
        assert not session.list_calls(name)

        await ui.press(*keys)
        await ui.wait_until_idle()

        assert len(session.list_calls(name)) == 1
        assert (not gate.refusal, bool(gate.question)) == (is_allowed, asks_again)
