"""Checks the settings of the screen before it opens; other commands ignore a mistake in them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from console.model.exit_codes import ExitCode
from console.model.text import describe_not_found
from console.model.theme_names import THEME_NAMES

from .common import Failure

if TYPE_CHECKING:
    from console.settings import ScreenSettings


def check_screen_settings(screen: ScreenSettings) -> None:
    """Raise Failure with the file and the first setting that the screen does not support."""
    if wrong := find_mistake(screen):
        raise Failure(wrong, ExitCode.USAGE)


def find_mistake(screen: ScreenSettings) -> str:
    """Return one line about the first mistake, or an empty text."""
    from console.settings import get_config_path

    wrong = next(_iterate_mistakes(screen), "")
    return f"{get_config_path()}: {wrong}" if wrong else ""


def _iterate_mistakes(screen: ScreenSettings) -> Iterator[str]:
    from console.ui.keys import KILL_KEY, list_rebindable_actions
    from console.ui.panes.topology import COLUMN_NAMES

    if screen.theme and screen.theme not in THEME_NAMES:
        yield f"screen.theme: {describe_not_found('theme', screen.theme, THEME_NAMES)}"
    for column in screen.columns:
        if column not in COLUMN_NAMES:
            yield f"screen.columns: {describe_not_found('column', column, COLUMN_NAMES)}"
    for action, keys in screen.keys.items():
        if action not in list_rebindable_actions():
            yield f"screen.keys: {describe_not_found('action', action, list_rebindable_actions())}"
        if action != "kill" and KILL_KEY in (key.strip() for key in keys.split(",")):
            yield f"screen.keys: {action} cannot have {KILL_KEY}, which is the kill switch"
