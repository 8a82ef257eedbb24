"""The `audit` command, which lists, searches, exports and verifies the tamper-evident audit log."""

import json
import re
import sys
import unicodedata
from collections import deque
from collections.abc import Sequence
from typing import Any

import click
from msgspec import to_builtins

from console.cli.common import CommandError
from console.cli.output.help_text import CommandGroup, WholeNumber
from console.cli.output.plain_output import emit_json, print_and_wait, print_table
from console.cli.running import query_database, run_async
from console.model.exit_codes import ExitCode
from console.storage import Database
from console.storage.audit_log import audit as log
from console.storage.audit_log.audit import AuditRow, read_rows
from console.storage.audit_log.audit_rows import (
    find_row,
    format_brief,
    format_details,
    list_action_rows,
    list_related,
    parse_data,
)
from console.util.formatting import format_utc_second
from console.util.own_process import describe_operator

_UNICODE_ESCAPES = re.compile(r"(?:\\u[0-9a-f]{4}|\\\\)+")
_last = click.option("--last", type=WholeNumber(1, 100_000), default=30, help="Maximum number of rows.")
_json = click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")


@click.group(cls=CommandGroup)
def audit() -> None:
    """Read the audit log. It records every intent, refusal, injection, revert, operator action, workload change, note,
    ticket and model call.
    """


@audit.command("verify")
@_json
def verify_log(as_json: bool) -> int:
    """Verify audit log integrity. Exit 0 if intact, 1 if a row was modified, forged, moved or removed."""
    check = run_async(query_database(log.verify, "verifying the audit log"))
    if as_json:
        emit_json({"rows": check.rows, "intact": check.fault is None, "fault": check.fault, "unsealed": check.unsealed})
    else:
        if check.fault is not None:
            result = f"BROKEN: {check.fault}"
        elif check.unsealed:
            result = f"verified: none changed or removed ({check.unsealed} older than the key)"
        else:
            result = "verified: none changed or removed"
        noun = "row" if check.rows == 1 else "rows"
        click.echo(f"{check.rows} {noun}, {result}")
    return ExitCode.OK if check.fault is None else ExitCode.CHECK_FAILED


@audit.command("list")
@_last
@click.option("--action", metavar="WORD", help="Filter by action: inject, refused, revert, arm, load, note ...")
@_json
def list_rows(last: int, action: str | None, as_json: bool) -> int:
    """List the newest rows."""
    if action is None:
        rows = run_async(_read_rows(last))
    else:
        rows = run_async(query_database(lambda db: list_action_rows(db, action, last)))
    return _print_rows(rows, as_json)


@audit.command("show")
@click.argument("row", type=WholeNumber(1), required=False)
@_last
@_json
def show_row(row: int | None, last: int, as_json: bool) -> int:
    """Show a ROW and all rows for the same intent or injection. Without ROW, list the newest rows."""
    if row is None:
        return _print_rows(run_async(_read_rows(last)), as_json)
    selected, related_rows = run_async(query_database(lambda db: _read_request(db, row)))
    if as_json:
        emit_json({**_to_data(selected), "with_it": [_to_data(r) for r in related_rows]})
        return ExitCode.OK
    click.echo(f"{selected.seq}  {format_utc_second(selected.at_wall)}Z  {selected.action}  by {selected.actor}")
    click.echo(format_details(selected))
    if related_rows:
        click.echo("\nrelated rows:")
        _print_rows(related_rows, as_json=False)
    return ExitCode.OK


async def _read_request(db: Database, seq: int) -> tuple[AuditRow, list[AuditRow]]:
    row = await find_row(db, seq)
    if row is None:
        count = sum([len(rows) async for rows in log.iterate_pages(db)])
        raise CommandError(f"row {seq} not found (the log has {count})", ExitCode.USAGE)
    return row, await list_related(db, row)


@audit.command("search")
@click.argument("words", nargs=-1, required=True)
@_last
@_json
def search_rows(words: tuple[str, ...], last: int, as_json: bool) -> int:
    """List the newest rows that contain all WORDS, such as a name, ID, correlation ID or action."""
    folded_words = [_fold(word) for word in words]

    async def find_rows(db: Database) -> list[AuditRow]:
        matching_rows = deque[AuditRow](maxlen=last)
        async for rows in log.iterate_pages(db):
            for row in rows:
                text = _fold(f"{row.actor} {row.action} {_unescape(row.data)}")
                if all(word in text for word in folded_words):
                    matching_rows.append(row)
        return list(matching_rows)

    return _print_rows(run_async(query_database(find_rows)), as_json)


def _unescape(data: str) -> str:
    """Decode the escapes that stored JSON has for characters outside ASCII. A tampered row may not be valid JSON."""
    return _UNICODE_ESCAPES.sub(lambda match: json.loads(f'"{match[0]}"'), data)


def _fold(text: str) -> str:
    return unicodedata.normalize("NFC", text).casefold()


@audit.command("export")
def export_log() -> int:
    """Export the log with all hashes as JSON lines, for off-host storage."""

    async def print_rows(db: Database) -> None:
        async for rows in log.iterate_pages(db):
            await print_and_wait("".join(f"{json.dumps(to_builtins(row))}\n" for row in rows))

    run_async(query_database(print_rows, "" if sys.stdout.isatty() else "exporting"))
    return ExitCode.OK


@audit.command("accept")
@click.argument("reason", nargs=-1, required=True)
def accept_loss(reason: tuple[str, ...]) -> int:
    """Accept audit log damage after reviewing it. Keeps the remaining rows and records the damage and your REASON in
    a new row. The key and anchor files are renamed, not deleted."""
    check = run_async(query_database(lambda db: log.accept_loss(db, describe_operator(), " ".join(reason))))
    click.echo("the audit log is intact" if check.fault is None else f"accepted: {check.fault}")
    return ExitCode.OK


def _print_rows(rows: Sequence[AuditRow], as_json: bool) -> int:
    if as_json:
        emit_json([{"seq": r.seq, "at": r.at_wall, "actor": r.actor, "action": r.action, "data": r.data} for r in rows])
    else:
        print_table(
            [(r.seq, f"{format_utc_second(r.at_wall)}Z", r.actor, r.action, format_brief(r)) for r in rows],
            ("seq", "at", "actor", "action", "data"),
        )
    return ExitCode.OK


def _to_data(row: AuditRow) -> dict[str, Any]:
    return {**to_builtins(row), "data": parse_data(row)}


async def _read_rows(newest: int) -> list[AuditRow]:
    return await query_database(lambda db: read_rows(db, newest))
