"""Launches the terminal UI for the commands that show it, and handles its terminal checks, settings and theme."""

import os
import sys
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from console.model.exit_codes import ExitCode
from console.model.session.theme_names import THEME_NAMES
from console.settings import ScreenSettings, get_config_path, get_state_dir
from console.util.formatting import describe_not_found
from console.util.own_process import pause_garbage_collection
from console.util.safe_output import clean_line
lazy from console.model.session.session_events import Noted
lazy from console.model.view import DrillEntry
lazy from console.session.crash_recovery.offline_revert import spawn_revert
lazy from console.session.live import Session
lazy from console.ui.app import ConsoleApp
lazy from console.ui.keys import KILL_KEY, list_rebindable_actions
lazy from console.ui.panes.topology_table import COLUMN_NAMES
lazy from console.util.data_folder import refuse_link
lazy from console.util.input import caps, text_file

from .common import CommandError
from .task_launcher import replace_process


def check_screen_settings(screen: ScreenSettings) -> None:
    """Raise CommandError naming the config file and its first invalid screen setting."""
    if wrong := find_mistake(screen):
        raise CommandError(wrong, ExitCode.USAGE)


def find_mistake(screen: ScreenSettings) -> str:
    """Describe the first invalid screen setting in one line, or return an empty string."""
    wrong = next(_iterate_mistakes(screen), "")
    return f"{get_config_path()}: {wrong}" if wrong else ""


def _iterate_mistakes(screen: ScreenSettings) -> Iterator[str]:
    if screen.theme and screen.theme not in THEME_NAMES:
        yield f"screen.theme: {describe_not_found('theme', screen.theme, THEME_NAMES)}"
    for column in screen.columns:
        if column not in COLUMN_NAMES:
            yield f"screen.columns: {describe_not_found('column', column, COLUMN_NAMES)}"
    for action, keys in screen.keys.items():
        if action not in list_rebindable_actions():
            yield f"screen.keys: {describe_not_found('action', action, list_rebindable_actions())}"
        if action != "kill" and KILL_KEY in (key.strip() for key in keys.split(",")):
            yield f"screen.keys: cannot bind {action} to {KILL_KEY}, which is the kill switch"


def require_terminal() -> None:
    """Raise CommandError unless a terminal that supports a full-screen UI is attached."""
    if os.environ.get("TEXTUAL_DRIVER"):  # Running in a browser.
        return
    if os.environ.get("TERM") == "dumb":
        reason = "this terminal (TERM=dumb) does not support cursor positioning"
        raise CommandError(
            f"{reason}; use `status`, `inject` or `demo --auto --plain` for plain output", ExitCode.USAGE
        )
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        raise CommandError(
            "the console requires a terminal; `status`, `inject`, `revert` and `replay --json` do not", ExitCode.USAGE
        )


def show_console(
    connect: Any,
    settings: Any,
    *,
    theme: str | None,
    no_mouse: bool,
    read_only: bool,
    fps: float = 4.0,
    read_drills: Callable[[], tuple[DrillEntry, ...]] = tuple,
    open_drill: Callable[[str], int] | None = None,
) -> int:
    """Run the terminal UI and return the exit code.

    If the operator chooses a drill, `open_drill` is called with its name after the console closes.
    """
    with pause_garbage_collection():
        from console.ui.app import ConsoleApp
        from console.ui.app_options import DisplayOptions, HostServices
        from console.ui.app_runner import run_app
        from console.ui.terminal.plain_characters import needs_ascii
        from console.util.login_prompts import show_prompts_by

    check_screen_settings(settings.screen)
    display = DisplayOptions(
        keymap=settings.screen.keys,
        fps=fps,
        columns=settings.screen.columns,
        notify=settings.screen.notify,
        is_ascii=settings.screen.ascii or needs_ascii(os.environ, getattr(sys.__stderr__, "encoding", None)),
    )
    services = HostServices(
        screenshot_dir=get_state_dir() / "screenshots",
        copied_file=get_state_dir() / "copied.txt",
        on_theme=save_theme,
        revert_by_process=_spawn_revert,
        read_drills=read_drills,
    )
    app = ConsoleApp(
        connect,
        theme=theme or read_theme() or settings.screen.theme,
        read_only=read_only,
        display=display,
        services=services,
    )
    with show_prompts_by(partial(_show_prompt, app)):
        code = run_app(app, mouse=settings.screen.mouse and not no_mouse)
    if code != ExitCode.OK:
        return code
    if app.next_command:
        replace_process(app.next_command)
    if app.chosen_drill:
        return code if open_drill is None else open_drill(app.chosen_drill)
    if settings.alerts and app.view.unsent_alert:
        raise CommandError(app.view.unsent_alert, ExitCode.UNREACHABLE)
    return code


def _show_prompt(app: ConsoleApp, text: str) -> None:
    """Show a credential plugin's output in the footer, and in full in the timeline."""
    lines = [clean_line(line.strip()) for line in text.splitlines() if line.strip()]
    if lines and app.is_running:
        app.show_notice(f"login: {' '.join(lines)}", "warn", keep=app.session is None)
    if isinstance(app.session, Session):
        for line in lines:
            app.session.emit(Noted(app.view.now, "login", line, "warn"))


def _spawn_revert() -> None:
    spawn_revert()


def read_theme() -> str | None:
    """Return the saved theme name, or None."""
    try:
        return text_file.read_file(get_state_dir() / "theme", caps.SETTINGS_FILE).decode().strip() or None
    except OSError, ValueError:
        return None


def save_theme(name: str) -> None:
    """Save the theme name for the next start. Write errors are ignored."""
    try:
        get_state_dir().mkdir(parents=True, exist_ok=True, mode=0o700)
        refuse_link(get_state_dir() / "theme").write_text(name + "\n", encoding="utf-8")
    except OSError:
        return
