"""The `search` command, which searches tickets, reports, the audit log, other stored data and component logs."""

from collections.abc import Mapping, Sequence

import click
from msgspec import to_builtins

from console.cli.common import CommandError
from console.cli.observation import check_answered
from console.cli.options.cluster_options import ClusterCommand, build_options, cluster_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.output.plain_output import emit_json, print_table
from console.cli.running import query_database, run_async, run_session
from console.model.exit_codes import ExitCode
from console.model.session.session_api import UnavailableError
from console.session.history.text_search import TextSearch
from console.session.options import Options
from console.util.formatting import format_utc_minute
from console.util.safe_output import clean_line
lazy from console.session.instance_details import LOG_LINES

INSTANCES_TIMEOUT_S = 15.0


@click.command(cls=ClusterCommand)
@click.argument("words", nargs=-1, required=True)
@click.option("--logs", is_flag=True, help="Also search component logs; implied by any cluster option.")
@cluster_options
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def search(words: tuple[str, ...], logs: bool, as_json: bool, cluster_args: ClusterArgs) -> int:
    """Search all stored data for WORDS. Covers tickets and their history, reports, the audit log, repository events,
    past questions and answers, faults and scenarios, newest first.

    All words must match, by prefix, or anywhere in Chinese and other scripts without case. Searched logs are listed on
    stderr. Exit 1 if nothing matches, 5 if the cluster is unreachable for a log search.

    \b
    Examples:
      chaos-console search disk tikv1
      chaos-console search --logs --project tikvlab leader changed
    """
    lines: Mapping[str, Sequence[str]] = {}
    note = "component logs were not searched; add --logs to include them"
    if logs or cluster_args.names_cluster:
        lines, note = run_async(_read_logs(build_options(cluster_args, read_only=True, record=False)))

    async def get_lines() -> Mapping[str, Sequence[str]]:
        return lines

    question = " ".join(words)
    try:
        results = run_async(query_database(lambda db: TextSearch(db, read_logs=get_lines).find(question, logs=True)))
    except UnavailableError as error:
        raise CommandError(str(error), ExitCode.NOT_RUN) from error
    if as_json:
        emit_json([to_builtins(result) for result in results])
    elif results:
        rows = []
        for result in results:
            timestamp = format_utc_minute(result.at_wall) if result.at_wall else ""
            rows.append((result.where.label, result.name, timestamp, result.title, result.snippet))
        print_table(rows, ("in", "name", "at (utc)", "title", "text"))
    else:
        click.echo("no results")
    click.echo(clean_line(note, 1000), err=True)
    return ExitCode.OK if results else ExitCode.CHECK_FAILED


async def _read_logs(options: Options) -> tuple[Mapping[str, Sequence[str]], str]:
    """Return the tail of each component's log, and a note saying which logs were read. Raises CommandError."""
    if options.pd:
        return {}, "component logs were not searched: unavailable with --pd"
    async with run_session(options, "log search finished") as session:
        await session.wait_until(lambda: bool(session.view().cluster.instances), INSTANCES_TIMEOUT_S)
        view = session.view()
        check_answered(view)
        lines = await session.lookups.search.read_logs()
    if not lines:
        return {}, "component logs were not searched: none could be read"
    unread = ", ".join(sorted(view.cluster.instances.keys() - lines.keys()))
    search_note = f"searched the last {LOG_LINES} log lines of {', '.join(sorted(lines))}"
    return lines, f"{search_note}; not searched: {unread}" if unread else search_note
