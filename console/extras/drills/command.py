"""The `drill` command, for practicing fault diagnosis on a simulated cluster and tracking progress."""

import asyncio
import random
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

import click
from msgspec import to_builtins

from console.cli.commands.completion import DRILL, DRILL_OR_ALL
from console.cli.common import CommandError, build_not_found_failure
from console.cli.console_screen import require_terminal, show_console
from console.cli.options.cluster_options import build_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.option_types import FREE_TEXT, UserPath
from console.cli.output.help_text import CommandGroup, WholeNumber
from console.cli.output.plain_output import emit_json, print_table
from console.cli.running import query_database, run_async, start_session
from console.extras.drills import learning_path
from console.extras.drills.drill import LEVEL_NAMES, Drill, load_drills
from console.extras.drills.drill_score import Score
from console.extras.drills.learner_session import LearnerSession
from console.extras.drills.learning_path import choose_next_drill, list_finished_levels, list_learners, list_progress
from console.extras.drills.other_terminal import (
    DrillReply,
    DrillRequest,
    NoDrillError,
    read_sheet,
    send_request,
    serve_drill,
)
from console.model.exit_codes import ExitCode
from console.model.session.session_api import SessionApi
from console.model.session.session_events import Noted
from console.model.view import DrillEntry
from console.settings import get_state_dir
from console.storage import Database, StorageError
from console.storage.audit_log.audit import read_login
from console.storage.drill_attempts import PASSING_POINTS, Attempt, add_attempt, delete_attempts, list_attempts
from console.storage.fault_times import end_drill_tickets
from console.util.formatting import format_utc_minute
from console.util.pending_input import discard_pending_input
lazy from console.extras.drills.drill_attempt import DrillAttempt
lazy from console.extras.drills.hidden_events import HiddenEvents
lazy from console.sim.server import SimServer

from .drill_score import DrillAnswer
lazy from .scripted_operator import try_drill


def run_drill_screen(drill: Drill, seed: int) -> int:
    """Run the drill until the console is closed, and return the exit code."""
    server = SimServer(seed=seed, engine="27.5")
    address = server.start()
    options = build_options(
        ClusterArgs(docker_host=address.docker_host, project=address.project, seed=seed, blind=drill.blind)
    )
    options.settings.safety.limit = drill.limit
    result_lines: list[str] = []
    recording_paths: list[str] = []

    async def connect() -> SessionApi:
        session = await start_session(options)
        if session.recording is not None:
            recording_paths.append(str(session.recording.path))
        for line in address.format_client_lines():
            session.emit(Noted(0.0, "simulated", line))  # for use in the learner's second terminal
        if session.live is not None and session.view().disarmed:  # an earlier drill used the kill switch
            await session.live.arm("another drill")

        def record_result(score: Score, answer: DrillAnswer) -> None:
            result_lines.append(f"{drill.name}, seed {seed}: {score.points} points. {'; '.join(score.lines)}")
            assert session.db is not None
            session.start_task("drill kept", _save_attempt(session.db, drill, seed, score, answer))

        tools = tuple(address.format_client_lines())
        attempt = DrillAttempt(session, HiddenEvents(drill, seed, server.call), record_result, tools=tools)
        session.start_task("drill", attempt.run())
        session.start_task("other terminal", serve_drill(options.home, attempt))
        await asyncio.sleep(0)
        return LearnerSession(session, attempt)

    try:
        code: Any = show_console(connect, options.settings, theme=None, no_mouse=False, read_only=False)
    finally:
        server.close()

    if recording_paths:
        with suppress(CommandError):  # failing to close the tickets must not fail the drill
            run_async(query_database(lambda db: end_drill_tickets(db, recording_paths[0], drill.name)))
    for line in result_lines:
        click.echo(line)
    return int(code)


async def _save_attempt(db: Database, drill: Drill, seed: int, score: Score, answer: DrillAnswer) -> None:
    answer_text = f"{answer.fault} {answer.component}".strip()
    with suppress(StorageError):  # failing to save the attempt must not fail the drill
        user = read_login()["user"]
        await add_attempt(
            db,
            Attempt(
                who=user,
                drill=drill.name,
                level=drill.level,
                seed=seed,
                points=score.points,
                hints=answer.hints,
                seconds=answer.elapsed_s,
                answer=answer_text,
            ),
        )


_json = click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")


@click.group(cls=CommandGroup)
def drill() -> None:
    """Practice diagnosing faults on the simulator.

    \b
    Examples:
      chaos-console drill run                          start your next drill
      chaos-console drill answer pause tikv1 --since 30s    from another terminal, while it runs
      chaos-console drill progress --team
    """


def _read_user() -> str:
    return read_login()["user"]


def _list_attempts(user: str) -> list[Attempt]:
    return run_async(query_database(lambda db: list_attempts(db, user)))


@drill.command("list")
@_json
def list_drills(as_json: bool) -> int:
    """List the drills with your best result in each."""
    attempts = _list_attempts(_read_user())
    now = time.time()
    rows = list_progress(attempts, load_drills(), now)
    if as_json:
        entries = [
            {"drill": r.drill.name, "level": LEVEL_NAMES[r.drill.level], "best": r.best, "title": r.drill.title}
            for r in rows
        ]
        emit_json(entries)
        return ExitCode.OK

    table_rows = []
    for row in rows:
        best = "-" if row.best is None else row.best
        table_rows.append((row.drill.name, LEVEL_NAMES[row.drill.level], best, row.drill.title))
    print_table(table_rows, ("drill", "level", "best", ""))
    next_drill = choose_next_drill(attempts, load_drills(), now)
    click.echo(f"\nnext: chaos-console drill run {next_drill}" if next_drill else "\nall passed; review in a few days")
    return ExitCode.OK


@drill.command("run")
@click.argument("name", required=False, shell_complete=DRILL_OR_ALL)
@click.option("--seed", type=WholeNumber(0, 2**31), help="Random seed for the drill variant.")
@click.option(
    "--scripted", is_flag=True, help="Run headless with a scripted operator, once correctly and once incorrectly."
)
@_json
def run_drill(name: str | None, seed: int | None, scripted: bool, as_json: bool) -> int:
    """Start a drill in the console; defaults to your next drill.

    `drill run all` scripts a correct and an incorrect attempt at every drill, and fails if an incorrect one passes.
    """
    all_names = list(load_drills())
    if name is not None and name in map(str, range(1, len(all_names) + 1)):
        name = all_names[int(name) - 1]

    if name == "all" or scripted:
        chosen_names = all_names if name is None or name == "all" else [name]
        return _run_scripted(chosen_names, 1 if seed is None else seed, as_json)

    if not name:
        name = choose_next_drill(_list_attempts(_read_user()), load_drills(), time.time()) or all_names[0]
    if name not in load_drills():
        raise build_not_found_failure("drill", name, load_drills())
    require_terminal()
    return open_drill(name, seed)


def open_drill(name: str, seed: int | None = None) -> int:
    """Open the console on a drill and return its exit code. The seed selects the variant, and is random by default."""
    return run_drill_screen(load_drills()[name], random.randrange(10_000) if seed is None else seed)


def list_drill_entries() -> tuple[DrillEntry, ...]:
    """Return the drills with the user's best scores, for the drill screen.

    This blocks while reading the database. If the database is unavailable, the drills have no scores.
    """
    try:
        attempts = asyncio.run(query_database(lambda db: list_attempts(db, _read_user())))
    except CommandError:
        attempts = []
    rows = list_progress(attempts, load_drills(), time.time())
    return tuple(DrillEntry(r.drill.name, r.drill.title, LEVEL_NAMES[r.drill.level], r.best) for r in rows)


def _run_scripted(names: list[str], seed: int, as_json: bool) -> int:
    results = []
    for name in names:
        if name not in load_drills():
            raise build_not_found_failure("drill", name, load_drills())
        results.append(try_drill(load_drills()[name], seed))

    entries = []
    for result in results:
        entries.append(
            {
                "drill": result.drill,
                "level": LEVEL_NAMES[load_drills()[result.drill].level],
                "result": "PASS" if result.fair else "FAIL",
                "right": result.right.points,
                "wrong": result.wrong.points,
            }
        )
    if as_json:
        emit_json([{**entry, "seed": seed} for entry in entries])
    else:
        rows = [tuple(entry.values()) for entry in entries]
        print_table(rows, ("drill", "level", "result", "correct", "incorrect"))
    are_all_fair = all(result.fair for result in results)
    return ExitCode.OK if are_all_fair else ExitCode.CHECK_FAILED


# -- commands from another terminal, while a drill runs --------------------------------------------------------------


def _send_to_drill(act: str, text: str = "") -> DrillReply:
    try:
        return send_request(get_state_dir(), DrillRequest(act, text))
    except NoDrillError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error


@drill.command("hint")
def buy_hint() -> int:
    """Show the next hint (costs points)."""
    reply = _send_to_drill("hint")
    click.echo(f"{reply.said}  ({reply.sheet.left} left, {reply.sheet.price} points each)")
    return ExitCode.OK


@drill.command("answer")
@click.argument("words", nargs=-1, required=True, metavar="KIND [COMPONENT]")
@click.option("--since", metavar="TIME", type=FREE_TEXT, help='Onset: timeline time ("0:42") or time ago ("30s").')
@click.option("--evidence", metavar="TEXT", type=FREE_TEXT, help="The evidence for your answer.")
@click.option("--action", metavar="TEXT", type=FREE_TEXT, help="Your recommended action.")
def answer_drill(words: tuple[str, ...], since: str | None, evidence: str | None, action: str | None) -> int:
    """Answer the running drill. Exits 1 if the drill is failed."""
    details = {"since": since, "evidence": evidence, "action": action}
    parts = [" ".join(words), *(f"{name} {text.replace(';', ',')}" for name, text in details.items() if text)]
    reply = _send_to_drill("answer", "; ".join(parts))
    click.echo(reply.said)
    has_failed = reply.sheet.points is not None and reply.sheet.points < PASSING_POINTS
    return ExitCode.CHECK_FAILED if has_failed else ExitCode.OK


@drill.command("score")
@_json
def show_score(as_json: bool) -> int:
    """Show the running drill's status, or the last result."""
    try:
        sheet = read_sheet(get_state_dir())
    except NoDrillError:
        _print_last_attempt(as_json)
        return ExitCode.OK

    if as_json:
        emit_json(to_builtins(sheet))
    else:
        state = "running" if sheet.points is None else f"{sheet.points} points"
        click.echo("\n".join([f"{sheet.title} ({sheet.level}): {state}", sheet.goal, *sheet.hints, *sheet.parts]))
    return ExitCode.OK


def _print_last_attempt(as_json: bool) -> None:
    attempts = _list_attempts(_read_user())
    if not attempts:
        raise CommandError("no drill attempts yet", ExitCode.USAGE) from None

    last = attempts[-1]
    if as_json:
        emit_json(to_builtins(last))
    else:
        date = format_utc_minute(last.at_wall)
        click.echo(f"{last.drill}, seed {last.seed}: {last.points} points on {date} ({last.answer})")


# -- stored attempts -------------------------------------------------------------------------------------------------


@drill.command("progress")
@click.option("--team", "whole_team", is_flag=True, help="Show progress for all users of this data directory.")
@_json
def show_progress(whole_team: bool, as_json: bool) -> int:
    """Show progress by level, drills due for review, and the next drill."""
    now = time.time()
    if whole_team:
        _print_team_progress(as_json)
        return ExitCode.OK

    attempts = _list_attempts(_read_user())
    rows = list_progress(attempts, load_drills(), now)
    due = [r.drill.name for r in rows if r.due]
    next_drill = choose_next_drill(attempts, load_drills(), now)
    by_level = {}  # level name -> (drills passed, drills in the level)
    for level, name in LEVEL_NAMES.items():
        level_rows = [row for row in rows if row.drill.level == level]
        by_level[name] = (sum(row.passed for row in level_rows), len(level_rows))

    if as_json:
        emit_json({"levels": by_level, "due": due, "next": next_drill or None})
        return ExitCode.OK
    for name, (passed_count, count) in by_level.items():
        click.echo(f"{name:<9} {'■' * passed_count}{'·' * (count - passed_count)}  {passed_count} of {count}")
    if due:
        click.echo(f"due for review: {', '.join(due)}")
    click.echo(f"next: chaos-console drill run {next_drill}" if next_drill else "all passed; review in a few days")
    return ExitCode.OK


def _print_team_progress(as_json: bool) -> None:
    learners = list_learners(_list_attempts(""), load_drills())  # an empty user name matches everyone
    if as_json:
        emit_json([to_builtins(learner) for learner in learners])
        return

    rows = []
    for learner in learners:
        levels = ", ".join(LEVEL_NAMES[level] for level in learner.levels) or "-"
        retention = "-" if learner.kept is None else f"{learner.kept:.0%}"
        rows.append((learner.who, learner.passed, levels, f"{learner.mean:.0f}", learner.tries, retention))
    print_table(rows, ("who", "passed", "levels", "points", "tries", "retention"))


@drill.command("reset")
@click.argument("name", required=False, default="", shell_complete=DRILL)
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt.")
def reset_attempts(name: str, yes: bool) -> int:
    """Delete your attempts for one drill, or for all drills."""
    if name and name not in load_drills():
        raise build_not_found_failure("drill", name, load_drills())
    user = _read_user()
    if not yes:
        discard_pending_input()
        if not click.confirm(f"Delete {user}'s attempts at {name or 'every drill'}?"):
            return ExitCode.OK
    count = run_async(query_database(lambda db: delete_attempts(db, user, name)))
    click.echo(f"{count} attempts deleted")
    return ExitCode.OK


@drill.command("certificate")
@click.argument("level", required=False)
@click.option(
    "--verify",
    "path",
    metavar="FILE",
    type=UserPath(path_type=Path),
    help="Check this certificate instead of writing one.",
)
def write_certificate(level: str | None, path: Path | None) -> int:
    """Write and seal a certificate for LEVEL, or your highest completed level."""
    if path is not None:
        changes = run_async(query_database(lambda db: learning_path.find_changes(db, path)))
        click.echo("\n".join(changes) or "unchanged since it was sealed")
        return ExitCode.CHECK_FAILED if changes else ExitCode.OK

    level_numbers = {name: number for number, name in LEVEL_NAMES.items()}
    if level is not None and level not in level_numbers:
        raise build_not_found_failure("level", level, level_numbers)

    user = _read_user()
    attempts = _list_attempts(user)
    levels = list_finished_levels(attempts, load_drills())
    is_completed = bool(levels) if level is None else level_numbers[level] in levels
    if not is_completed:
        finished_levels = ", ".join(LEVEL_NAMES[number] for number in levels) or "none yet"
        raise CommandError(
            f"pass every drill in a level to complete it (completed: {finished_levels})",
            ExitCode.CHECK_FAILED,
        )
    chosen_level = level_numbers[level] if level is not None else levels[-1]

    text = learning_path.build_page(user, chosen_level, attempts, load_drills(), time.time())
    try:
        certificate = run_async(
            query_database(lambda db: learning_path.write_certificate(db, get_state_dir(), user, text, chosen_level))
        )
    except (StorageError, OSError, ValueError) as error:
        raise CommandError(f"failed to write the certificate: {error}", ExitCode.NOT_RUN) from error
    click.echo(str(certificate))
    return ExitCode.OK
