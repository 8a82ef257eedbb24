"""Opens the console on a drill: a simulated cluster with a fault, and a session that hides its diagnosis."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import click

from .common import Failure, build_options, run_async, start_session
from .offline import query_database

if TYPE_CHECKING:
    from console.extras.drills.drill import Drill
    from console.extras.drills.drill_answer import DrillAnswer
    from console.extras.drills.drill_score import Score
    from console.model.session_api import SessionApi
    from console.storage import Database


def run_drill_screen(chosen: Drill, seed: int) -> int:
    """Run the drill until the console is closed, and return the exit code."""
    from console.sim.server import SimServer
    from console.storage.injected_tickets import end_drill_tickets

    from .console_screen import show_console

    server = SimServer(seed=seed, engine="27.5")
    address = server.start()
    options = build_options(docker_host=address.docker_host, project=address.project, seed=seed, blind=chosen.blind)
    options.settings.safety.limit = chosen.limit
    results: list[str] = []
    records: list[str] = []

    async def connect() -> SessionApi:
        from console.extras.drills.curtain import HiddenEvents
        from console.extras.drills.lesson import Lesson
        from console.extras.drills.other_terminal import serve_drill
        from console.extras.drills.veil import build_learner_session
        from console.model.session_events import Noted

        session = await start_session(options)
        if session.components.recording is not None:
            records.append(str(session.components.recording.path))
        for line in address.format_client_lines():
            session.tell(Noted(0.0, "simulated", line))  # for the tools of the learner's second terminal
        if session.live is not None and session.view().disarmed:  # by the kill switch in an earlier drill
            await session.live.arm("another drill")

        def record_result(score: Score, answer: DrillAnswer) -> None:
            results.append(f"{chosen.name}, seed {seed}: {score.points} points. {'; '.join(score.lines)}")
            session.start_task("drill kept", _save_attempt(session.components.database, chosen, seed, score, answer))

        tools = tuple(address.format_client_lines())
        lesson = Lesson(session, HiddenEvents(chosen, seed, server.call), record_result, tools=tools)
        session.start_task("drill", lesson.run())
        session.start_task("other terminal", serve_drill(options.home, lesson))
        await asyncio.sleep(0)
        return build_learner_session(session, lesson)

    try:
        code: Any = show_console(connect, options.settings, theme=None, no_mouse=False, read_only=False)
    finally:
        server.close()
    if records:
        with suppress(Failure):  # the drill is finished even if its tickets cannot be written
            run_async(query_database(lambda db: end_drill_tickets(db, records[0], chosen.name)))
    for line in results:
        click.echo(line)
    return int(code)


async def _save_attempt(db: Database, drill: Drill, seed: int, score: Score, answer: DrillAnswer) -> None:
    from console.storage import StorageError
    from console.storage.drill_attempts import Attempt, add_attempt
    from console.storage.login import read_login

    answer_text = f"{answer.fault} {answer.component}".strip()
    with suppress(StorageError):  # the drill is finished even if it cannot be stored
        user = read_login()["user"]
        await add_attempt(
            db, Attempt(user, drill.name, drill.level, seed, score.points, answer.hints, answer.after, answer_text)
        )
