"""Test that UI settings are validated only by commands that open the UI."""

import pytest

from console.cli.common import CommandError
from console.cli.console_screen import check_screen_settings, find_mistake
from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.settings import ScreenSettings, get_config_path


@pytest.mark.parametrize(
    ("screen", "message"),
    [
        (
            ScreenSettings(theme="cahos"),
            "screen.theme: unknown theme 'cahos'; did you mean 'chaos'? (available: chaos, ",
        ),
        (ScreenSettings(columns=["pd", "beet"]), "screen.columns: unknown column 'beet'; did you mean 'beat'?"),
        (
            ScreenSettings(keys={"diagnoze": "f5"}),
            "screen.keys: unknown action 'diagnoze'; did you mean 'diagnose'?",
        ),
        # ctrl+r is reserved for the kill switch, which is the action `kill`.
        (ScreenSettings(keys={"diagnose": "f5, ctrl+r"}), "screen.keys: cannot bind diagnose to ctrl+r"),
    ],
)
def test_settings_mistake_is_one_line_with_the_file(screen: ScreenSettings, message: str) -> None:
    with pytest.raises(CommandError) as raised:
        check_screen_settings(screen)
    assert raised.value.exit_code == ExitCode.USAGE
    assert raised.value.message.startswith(f"{get_config_path()}: {message}")
    assert "\n" not in raised.value.message


def test_valid_screen_settings_pass() -> None:
    screen = ScreenSettings(theme="mono", columns=["pd", "beat"], keys={"diagnose": "d,f5", "kill": "ctrl+r,f12"})
    assert find_mistake(screen) == ""


@pytest.mark.usefixtures("no_default_cluster")
def test_revert_ignores_bad_screen_settings(capfd: pytest.CaptureFixture[str]) -> None:
    get_config_path().write_text('[screen]\ntheme = "cahos"\n')  # An autouse fixture makes this a temporary file.
    assert run(["revert"]) == ExitCode.OK
    assert "cahos" not in "".join(capfd.readouterr())


def test_unknown_theme_is_refused_with_a_suggestion(capfd: pytest.CaptureFixture[str]) -> None:
    assert run(["run", "--theme", "projektor"]) == ExitCode.USAGE
    assert "'projector'" in capfd.readouterr().err
