"""Run the commands of the command line: each calls the same action as its key."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from .commands import Command, Problem, parse_command
from .keys import list_command_keys
from .messages import FilterChanged

if TYPE_CHECKING:
    from .intent_runner import Workplace

CommandHandler = Callable[["Workplace", Command], Awaitable[None]]


async def run_command(app: Workplace, text: str) -> None:
    """Parse and run a command, or show why that is not possible."""
    command = parse_command(text, app.view)
    if isinstance(command, Problem):
        app.show_notice(command.reason, "warn")
        return
    key = next(k for k in list_command_keys() if k.verb == command.verb)
    if not app.is_key_enabled(key):
        app.show_notice(app.read_only_message, "warn")
        return
    handler = _COMMAND_HANDLERS.get(command.verb)
    if handler is not None:
        await handler(app, command)
    else:  # a command without arguments runs the action of its key
        await app.current.run_action(key.action)


async def _open_preview(app: Workplace, command: Command) -> None:
    from console.ui.overlays.preview import PreviewForm

    fault = next(e.fault for e in app.view.faults if e.fault.kind == command.kind)
    form = PreviewForm(fault, command.target, duration_s=command.number, params=command.params)
    await app.current.open_overlay(form)


async def _revert_named(app: Workplace, command: Command) -> None:
    app.operator.revert_named(command.text)


async def _pull_kill_switch(app: Workplace, command: Command) -> None:  # noqa: ARG001
    app.operator.pull_kill_switch()


async def _arm_console(app: Workplace, command: Command) -> None:
    if command.text:
        app.operator.arm(command.text)
    else:
        await app.current.action_arm()


async def _select_theme(app: Workplace, command: Command) -> None:
    if command.text:
        app.set_theme(command.text)
    else:
        app.switch_theme()


async def _add_note(app: Workplace, command: Command) -> None:
    if app.session is not None:
        app.session.note(command.text)
        app.show_notice("note added to the timeline", "good")


async def _show_details(app: Workplace, command: Command) -> None:
    app.show_details(command.target, only_log=command.verb == "logs")


async def _show_regions(app: Workplace, command: Command) -> None:  # noqa: ARG001
    app.show_screen("regions")


async def _show_stores(app: Workplace, command: Command) -> None:  # noqa: ARG001
    await app.show_stores()


async def _open_search(app: Workplace, command: Command) -> None:
    app.open_search(command.text)


async def _ask_advisor(app: Workplace, command: Command) -> None:
    app.ask_advisor(command.text)


async def _set_filter(app: Workplace, command: Command) -> None:
    app.current.post_message(FilterChanged(command.text, done=True))


async def _cancel_diagnosis(app: Workplace, command: Command) -> None:  # noqa: ARG001
    if not app.operator.cancel_diagnosis():
        app.show_notice("no diagnosis is being written", "info")


async def _run_deciding_test(app: Workplace, command: Command) -> None:  # noqa: ARG001
    app.operator.run_deciding_test()


async def _seek_replay(app: Workplace, command: Command) -> None:
    if app.transport is None:
        app.show_notice("seek works only in a replay", "warn")
    elif command.number is not None:
        app.transport.seek(command.number)


async def _set_replay_speed(app: Workplace, command: Command) -> None:
    if app.transport is None:
        app.show_notice("speed works only in a replay", "warn")
    elif command.number is not None:
        app.transport.set_speed(command.number)


async def _show_next_chapter(app: Workplace, command: Command) -> None:  # noqa: ARG001
    if app.demo is None:
        app.show_notice("next works only in a demo", "warn")
    else:
        app.demo.next_chapter()


async def _show_previous_chapter(app: Workplace, command: Command) -> None:  # noqa: ARG001
    if app.demo is None:
        app.show_notice("previous works only in a demo", "warn")
    else:
        app.demo.previous_chapter()


async def _answer_demo(app: Workplace, command: Command) -> None:
    app.show_notice("the tutorial asks no question" if app.demo is None else app.demo.answer(command.text), "info")


async def _abort_demo(app: Workplace, command: Command) -> None:  # noqa: ARG001
    if app.demo is None:
        app.show_notice("no demo is running", "warn")
    else:
        app.operator.abort_demo()


async def _detach_console(app: Workplace, command: Command) -> None:  # noqa: ARG001
    app.operator.detach()


async def _zoom_pane(app: Workplace, command: Command) -> None:  # noqa: ARG001
    from console.ui.screens.dashboard import Dashboard

    if isinstance(app.current, Dashboard):
        app.current.action_zoom()


_COMMAND_HANDLERS: dict[str, CommandHandler] = {
    "inject": _open_preview,
    "revert": _revert_named,
    "kill-switch": _pull_kill_switch,
    "arm": _arm_console,
    "theme": _select_theme,
    "note": _add_note,
    "details": _show_details,
    "logs": _show_details,
    "regions": _show_regions,
    "stores": _show_stores,
    "filter": _set_filter,
    "search": _open_search,
    "ask": _ask_advisor,
    "cancel": _cancel_diagnosis,
    "decide": _run_deciding_test,
    "seek": _seek_replay,
    "speed": _set_replay_speed,
    "next": _show_next_chapter,
    "previous": _show_previous_chapter,
    "answer": _answer_demo,
    "abort-demo": _abort_demo,
    "zoom": _zoom_pane,
    "detach": _detach_console,
}
