"""Test the external services screen."""

import pytest

from console.util.formatting import format_duration
from tests.ui.driving import open_app


@pytest.mark.thorough
async def test_each_service_shows_its_state() -> None:
    """In the fake session, Prometheus and Discord are up, Grafana returns 502, and PagerDuty is not configured."""
    async with open_app(size=(120, 40)) as ui:
        await ui.press("o")  # Open the services screen.
        text = ui.read_text("#services")
        for expected in (
            "● up",
            "Prometheus",
            "✖ down",
            "returned HTTP 502",
            "not configured",
            "2 up",
            "1 service down",
        ):
            assert expected in text

        calls_before = len(ui.session.list_calls("services"))
        await ui.press("r")  # Recheck them.
        assert len(ui.session.list_calls("services")) == calls_before + 1

        await ui.press("escape")
        assert not ui.app.screen.query("#services")


@pytest.mark.parametrize(
    ("seconds", "message"), [(0, "1s"), (89, "89s"), (300, "5min"), (7200, "2h"), (9 * 86400, "9d")]
)
def test_duration_is_formatted(seconds: float, message: str) -> None:
    """A duration uses the largest unit that gives at least 2, and is never shown as 0s."""
    assert format_duration(seconds) == message
