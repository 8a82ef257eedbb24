"""The `tickets` commands, which list and update incident tickets without opening the console."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import click
from msgspec import to_builtins

from console.cli.common import CommandError
from console.cli.options.option_types import UserPath
from console.cli.output.help_text import CommandGroup
from console.cli.output.plain_output import emit_json, print_table
from console.cli.running import query_database, run_async
from console.extras import load_extra
from console.model.exit_codes import ExitCode
from console.model.incidents.ticket import Ticket, TicketAct, TicketEntry
from console.monitor.impact.apps.app_text import format_apps
from console.session.history.tickets import draft_postmortem, write_postmortem
from console.settings import SettingsError, load_settings
from console.storage import Database, StorageError
from console.storage.audit_log.audit import append
from console.storage.fault_times import end_reverted_tickets, list_injected_ids
from console.storage.tickets import TicketError, apply_act, find_ticket, list_entries, list_tickets
from console.util.formatting import format_outage, format_utc_minute, format_utc_second, pluralize
from console.util.http.web_api import ApiError
from console.util.input.secret_reference import MissingSecretError
from console.util.own_process import describe_operator

STILL_INJECTED = "yes; the fault is revealed after it is reverted"
_COLUMNS = (
    "id",
    "state",
    "severity",
    "component",
    "symptom",
    "diagnosis",
    "duration",
    "affected apps",
    "times",
    "last (utc)",
    "cluster",
    "injected",
)
_json = click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")


@click.group(cls=CommandGroup)
def tickets() -> None:
    """Manage incident tickets. Each cause has one ticket, with evidence and history."""


async def _list_current_tickets(db: Database, everything: bool) -> list[Ticket]:
    """List the tickets, after resolving those whose faults have been reverted."""
    with suppress(StorageError):  # A read-only database is listed unchanged.
        await end_reverted_tickets(db)
    return await list_tickets(db, unresolved=not everything)


def _list_injected_ids(ticket_list: list[Ticket]) -> set[str]:
    return run_async(query_database(lambda db: list_injected_ids(db, ticket_list)))


@tickets.command("list")
@click.option("--all", "everything", is_flag=True, help="List resolved tickets too.")
@click.option("--project", metavar="NAME", help="Filter tickets by project.")
@_json
def print_tickets(everything: bool, project: str | None, as_json: bool) -> int:
    """List the unresolved tickets, newest first, with the duration and affected apps of the latest occurrence."""
    ticket_list = run_async(query_database(lambda db: _list_current_tickets(db, everything)))
    ticket_list = [ticket for ticket in ticket_list if project in (None, ticket.project)]
    if as_json:
        emit_json(_to_data(ticket_list))
    elif ticket_list:
        injected_ids = _list_injected_ids(ticket_list)
        print_table([_build_row(ticket, is_injected=ticket.id in injected_ids) for ticket in ticket_list], _COLUMNS)
    else:
        click.echo("no tickets" if everything else "no open tickets; --all shows resolved ones")
    return ExitCode.OK


def _build_row(ticket: Ticket, *, is_injected: bool) -> tuple[object, ...]:
    return (
        ticket.id,
        ticket.state.label,
        ticket.severity,
        ticket.place,
        ticket.symptom,
        ticket.diagnosis_summary or "-",
        "ongoing" if ticket.duration_s is None else format_outage(ticket.duration_s),
        _name_apps(ticket),
        ticket.count,
        format_utc_minute(ticket.last_wall),
        f"{ticket.project} ({ticket.mode})",
        "yes" if is_injected else "-",
    )


def _name_apps(ticket: Ticket) -> str:
    return "unknown" if ticket.affected_apps is None else format_apps(ticket.affected_apps) or "none"


@tickets.command("show")
@click.argument("ticket")
@_json
def show_ticket(ticket: str, as_json: bool) -> int:
    """Show one ticket in full: evidence, diagnosis, links, history."""
    stored, entries = run_async(query_database(lambda db: _read_ticket(db, ticket)))
    if as_json:
        emit_json({**_to_data([stored])[0], "history": [to_builtins(entry) for entry in entries]})
        return ExitCode.OK
    state = "ongoing" if stored.over_wall is None else f"ended {format_utc_second(stored.over_wall)}"
    click.echo(f"{stored.id}  {stored.subject}: {stored.symptom}  {stored.severity}, {stored.state.label}, {state}")
    facts = (
        ("cluster", f"{stored.project} ({stored.mode})"),
        ("seen", f"{pluralize(stored.count, 'time')}, first {format_utc_second(stored.first_wall)}"),
        ("last", format_utc_second(stored.last_wall)),
        ("apps", ", ".join(stored.affected_apps or ())),
        *(("evidence", line) for line in stored.evidence),
        ("diagnosis", stored.narrative),
        ("action", stored.action),
        ("injected", _describe_injection(stored)),
        ("run", stored.run),
        ("record", stored.describe_record()),
    )
    for name, text in facts:
        if text:
            click.echo(f"  {name:<10} {text}")
    for entry in entries:
        click.echo(f"  {format_utc_second(entry.at_wall)}  {entry.label:<12} {entry.text}  ({entry.who})")
    return ExitCode.OK


def _describe_injection(ticket: Ticket) -> str:
    if ticket.injection:
        return ticket.injection
    return STILL_INJECTED if _list_injected_ids([ticket]) else ""


@tickets.command("ack")
@click.argument("ticket")
@click.argument("text", nargs=-1)
@_json
def acknowledge_ticket(ticket: str, text: tuple[str, ...], as_json: bool) -> int:
    """Acknowledge a ticket to mark it in progress."""
    return _apply_act(ticket, TicketAct.ACK, text, as_json)


@tickets.command("hold")
@click.argument("ticket")
@click.argument("reason", nargs=-1)
@_json
def hold_ticket(ticket: str, reason: tuple[str, ...], as_json: bool) -> int:
    """Keep a ticket open until it is resolved manually, even after the incident ends."""
    return _apply_act(ticket, TicketAct.HOLD, reason, as_json)


@tickets.command("resolve")
@click.argument("ticket")
@click.argument("how", nargs=-1)
@_json
def resolve_ticket(ticket: str, how: tuple[str, ...], as_json: bool) -> int:
    """Resolve a ticket. It reopens if the incident recurs."""
    return _apply_act(ticket, TicketAct.RESOLVE, how, as_json)


@tickets.command("note")
@click.argument("ticket")
@click.argument("text", nargs=-1, required=True)
@_json
def add_note(ticket: str, text: tuple[str, ...], as_json: bool) -> int:
    """Add a note to a ticket."""
    return _apply_act(ticket, TicketAct.NOTE, text, as_json)


@tickets.command("postmortem")
@click.argument("ticket")
@click.option(
    "--out",
    "--output",
    "output",
    metavar="FILE",
    type=UserPath(),
    help="Output file (default: in the data directory); - for stdout.",
)
@_json
def save_postmortem(ticket: str, output: str | None, as_json: bool) -> int:
    """Draft a postmortem (Markdown) with known facts, impact and open questions.

    \b
    Examples:
      chaos-console tickets postmortem T3
      chaos-console tickets postmortem T3 --out - | less
    """

    async def write_draft(db: Database) -> tuple[Ticket, str]:
        """Return the ticket and the text to print: the draft itself, or the path that it was saved to."""
        if output == "-":
            return await draft_postmortem(db, ticket)
        stored, path = await write_postmortem(db, describe_operator(), ticket, Path(output) if output else None)
        audit_data = {"ticket": stored.id, "act": TicketAct.POSTMORTEM.value, "text": str(path)}
        await append(db, describe_operator(), "ticket", audit_data)
        return stored, str(path)

    try:
        stored, text = run_async(query_database(write_draft))
    except TicketError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    except OSError as error:
        raise CommandError(f"failed to write the draft: {error.strerror or error}", ExitCode.NOT_RUN) from error
    if as_json:
        key = "text" if output == "-" else "file"
        emit_json({**_to_data([stored])[0], key: text})
    else:
        click.echo(text.rstrip())
    return ExitCode.OK


@tickets.command("issue")
@click.argument("ticket")
@_json
def open_issue(ticket: str, as_json: bool) -> int:
    """Open a GitHub issue with the ticket's draft postmortem and open questions. One issue per ticket.

    \b
    Example:
      GITHUB_TOKEN=... chaos-console tickets issue T3      uses the [github] repository setting
    """
    try:
        settings = load_settings().github
        name, url = run_async(query_database(lambda db: load_extra("open_ticket_issue")(db, settings, ticket)))
    except (TicketError, SettingsError, MissingSecretError) as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    except ApiError as error:
        raise CommandError(f"GitHub: {error}", ExitCode.UNREACHABLE) from error
    if as_json:
        emit_json({"ticket": name, "issue": url})
    else:
        click.echo(url)
    return ExitCode.OK


def _apply_act(ticket: str, what: TicketAct, words: tuple[str, ...], as_json: bool) -> int:
    text = " ".join(words)

    async def act_and_audit(db: Database) -> Ticket:
        updated_ticket = await apply_act(db, describe_operator(), ticket, what, text)
        await append(db, describe_operator(), "ticket", {"ticket": updated_ticket.id, "act": what.value, "text": text})
        return updated_ticket

    try:
        updated_ticket = run_async(query_database(act_and_audit))
    except TicketError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    if as_json:
        emit_json(_to_data([updated_ticket])[0])
    elif what is TicketAct.NOTE:
        click.echo(f"note added to {updated_ticket.id}")
    else:
        click.echo(f"{updated_ticket.id} is {updated_ticket.state.label}")
    return ExitCode.OK


async def _read_ticket(db: Database, ticket: str) -> tuple[Ticket, list[TicketEntry]]:
    stored_ticket = await find_ticket(db, ticket)
    if stored_ticket is None:
        raise CommandError(f"ticket {ticket!r} not found; see `chaos-console tickets list --all`", ExitCode.USAGE)
    return stored_ticket, await list_entries(db, stored_ticket.id)


def _to_data(ticket_list: list[Ticket]) -> list[dict[str, Any]]:
    """Convert tickets to JSON data with Unix times. `incidents` is omitted because its IDs are session-specific."""
    injected_ids = _list_injected_ids(ticket_list)
    rows = []
    for ticket in ticket_list:
        fields = {name: value for name, value in to_builtins(ticket).items() if name != "incidents"}
        derived = {"duration_s": ticket.duration_s, "affected_apps": ticket.affected_apps}
        rows.append({**fields, **derived, "injected": ticket.id in injected_ids})
    return rows
