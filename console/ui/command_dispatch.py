"""Dispatches commands entered at the `:` prompt. Each command runs the same action as its key."""

from collections.abc import Awaitable, Callable

from console.model.session.tasks import TEST_RUNNING, Task
lazy from console.ui.overlays.preview import PreviewForm
lazy from console.ui.screens.dashboard import Dashboard

from .commands import Command, Problem, find_command_key, find_fault, parse_command
from .messages import FilterChanged
from .screens.base import ScreenApp

CommandHandler = Callable[[ScreenApp, Command], object]  # If the result is awaitable, it is awaited.


async def run_command(app: ScreenApp, text: str) -> None:
    """Parse and run a command. Show a notice if it is invalid or disabled."""
    command = parse_command(text, app.view)
    if isinstance(command, Problem):
        app.show_notice(command.reason, "warn")
        return
    key = find_command_key(command.verb)
    assert key is not None  # The parser rejects unknown verbs.
    if not app.is_key_enabled(key):
        app.show_notice(app.disabled_key_message, "warn")
        return
    handler = _COMMAND_HANDLERS.get(command.verb)
    if handler is None:  # Commands without arguments run their key's action.
        await app.current.run_action(key.action)
        return
    result = handler(app, command)
    if isinstance(result, Awaitable):
        await result


async def _open_preview(app: ScreenApp, command: Command) -> None:
    fault = find_fault(app.view, command.kind)
    assert fault is not None  # The parser rejects unknown fault types.
    form = PreviewForm(fault, command.target, duration_s=command.number, params=command.params)
    await app.current.open_overlay(form)


async def _arm_console(app: ScreenApp, command: Command) -> None:
    if command.text:
        app.operator.arm(command.text)
    else:
        await app.current.action_arm()


def _select_theme(app: ScreenApp, command: Command) -> None:
    if command.text:
        app.set_theme(command.text)
    else:
        app.switch_theme()


def _add_note(app: ScreenApp, command: Command) -> None:
    if app.session is not None:
        app.session.note(command.text)
        app.show_notice("note added to the timeline", "good")


def _set_read_probes(app: ScreenApp, command: Command) -> None:
    if not command.text:
        app.show_notice("missing argument; usage: reads on|off", "warn")
    elif app.view.is_testing:
        app.show_notice(TEST_RUNNING, "warn")
    elif app.session is not None:
        app.show_notice(app.session.set_own_reads(command.text == "on"), "info")


def _cancel_diagnosis(app: ScreenApp, _: Command) -> None:
    if not app.operator.cancel_diagnosis():
        app.show_notice("no diagnosis in progress", "info")


def _control_replay(app: ScreenApp, command: Command) -> None:
    if app.transport is None:
        app.show_notice(f"{command.verb} works only in a replay", "warn")
    elif command.number is not None and command.verb == "seek":
        app.transport.seek(command.number)
    elif command.number is not None:
        app.transport.set_speed(command.number)


def _change_chapter(app: ScreenApp, command: Command) -> None:
    if app.demo is None:
        app.show_notice(f"{command.verb} works only in a demo", "warn")
    elif command.verb == "next":
        app.demo.next_chapter()
    else:
        app.demo.previous_chapter()


def _answer_demo(app: ScreenApp, command: Command) -> None:
    app.show_notice("the tutorial has no questions" if app.demo is None else app.demo.answer(command.text), "info")


def _abort_demo(app: ScreenApp, _: Command) -> None:
    if app.demo is None:
        app.show_notice("no demo is running", "warn")
    else:
        app.operator.abort_demo()


def _zoom_pane(app: ScreenApp, _: Command) -> None:
    if isinstance(app.current, Dashboard):
        app.current.action_zoom()


_COMMAND_HANDLERS: dict[str, CommandHandler] = {
    "inject": _open_preview,
    "revert": lambda app, command: app.operator.revert_named(command.text),
    "kill-switch": lambda app, _: app.operator.pull_kill_switch(),
    "arm": _arm_console,
    "check": lambda app, command: app.operator.control_check(command.text),
    "load": lambda app, command: app.operator.control_load(command.text),
    "cluster": lambda app, _: app.show_tasks(Task.CLUSTER_TEST),
    "app": lambda app, _: app.show_tasks(Task.APP_TEST),
    "demo": lambda app, _: app.show_tasks(Task.DEMO),
    "tune": lambda app, _: app.show_tasks(Task.TUNE),
    "theme": _select_theme,
    "note": _add_note,
    "reads": _set_read_probes,
    "details": lambda app, command: app.show_details(command.target),
    "logs": lambda app, command: app.show_details(command.target, only_log=True),
    "regions": lambda app, _: app.show_screen("regions"),
    "stores": lambda app, _: app.show_stores(),
    "filter": lambda app, command: app.current.post_message(FilterChanged(command.text)),
    "search": lambda app, command: app.open_search(command.text),
    "ask": lambda app, command: app.ask_advisor(command.text),
    "cancel": _cancel_diagnosis,
    "decide": lambda app, _: app.operator.run_deciding_test(),
    "seek": _control_replay,
    "speed": _control_replay,
    "next": _change_chapter,
    "previous": _change_chapter,
    "answer": _answer_demo,
    "abort-demo": _abort_demo,
    "zoom": _zoom_pane,
    "detach": lambda app, _: app.operator.detach(),
}
