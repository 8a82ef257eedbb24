"""The `history record` command, which runs the consistency check without the UI."""

from typing import NamedTuple

import click
import msgspec

from console.cli.common import CommandError
from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.quantities import Seconds
from console.cli.output.plain_output import emit_json
from console.cli.running import run_async, run_session, show_waits
from console.model.consistency import CheckRequest, CheckState, Verdict, format_counts
from console.model.crash import Crash
from console.model.exit_codes import ExitCode
from console.model.session.session_api import RefusedError
from console.session.options import Options

EXIT_CODE_BY_VERDICT = {Verdict.VALID: ExitCode.OK, Verdict.VIOLATED: ExitCode.CHECK_FAILED}
raw_option = click.option("--raw", "is_raw", is_flag=True, help="Confirm the cluster has no transactional data.")


class _Recording(NamedTuple):
    state: CheckState
    crashes: tuple[Crash, ...]


@click.command()
@cluster_options
@click.option("--for", "seconds", type=Seconds(1, 3600), default=60.0, help="Recording duration (default 60s).")
@raw_option
@click.option("--stale-reads", is_flag=True, help="Allow stale follower reads, which makes the check fail.")
@click.option("--dry-run", is_flag=True, help="Preview without making changes.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def record(
    seconds: float, is_raw: bool, stale_reads: bool, dry_run: bool, as_json: bool, cluster_args: ClusterArgs
) -> int:
    """Read and write test keys and check for data loss while you inject faults from another terminal.
    Uses SQL if the cluster has TiDB. Exit 0: valid, 1: violated or a server crashed, 3: refused, 6: unknown or not
    tested.

    \b
    Examples:
      chaos-console history record --for 2m
      chaos-console history record --stale-reads --json
    """
    options = build_options(cluster_args, detached=True, record=False)
    recording = run_async(
        _record_history(options, CheckRequest(is_raw, stale_reads), 0 if dry_run else seconds, as_json)
    )
    if recording is None:
        return ExitCode.OK
    state, crashes = recording
    analysis = state.analysis
    if as_json:
        figures = {name: getattr(state, name) for name in ("run", "not_done", "longest_gap_s", "history")}
        figures["unled"] = state.uncovered
        figures["trouble"] = state.error
        emit_json({**msgspec.to_builtins(analysis), **figures, "crashes": [crash.to_data() for crash in crashes]})
    else:
        lines = (format_counts(analysis), analysis.reason, f"longest write gap: {state.longest_gap_s:.1f}s")
        click.echo(
            "\n".join(filter(None, (*lines, state.describe_uncovered(), f"history: {state.history}", state.error)))
        )
        for crash in crashes:
            click.echo("\n    ".join((crash.summary, *crash.log.excerpt)))
        if crashes:
            click.echo("rejected: save the log and data of each crashed server")
    if crashes:
        return ExitCode.CHECK_FAILED
    return EXIT_CODE_BY_VERDICT.get(analysis.verdict, ExitCode.NOT_RUN)


async def _record_history(options: Options, request: CheckRequest, seconds: float, as_json: bool) -> _Recording | None:
    """Print the preview, then record for `seconds`. If `seconds` is 0, only preview. Raises CommandError."""
    async with run_session(options, "the history was recorded") as session:
        show_waits(session)
        check = session.consistency
        preview = await check.preview(request)
        if as_json and not seconds:
            emit_json({**dict(preview.rows), "refused": preview.refusal or None})
        if not as_json:
            for label, text in preview.rows:
                click.echo(f"{label:<8} {text}", err=bool(seconds))
        if not seconds:
            if preview.refusal:
                raise CommandError(f"refused: {preview.refusal}", ExitCode.REFUSED)
            return None
        try:
            await check.start(request)
        except RefusedError as error:
            code = ExitCode.REFUSED if preview.refusal else ExitCode.UNREACHABLE
            raise CommandError(f"refused: {error}", code) from error
        await session.wait_until(lambda: not check.is_running, session.clock.to_real_seconds(seconds))
        state = await check.stop()
        if state is None:
            return None
        # The user may kill servers manually during the recording.
        return _Recording(state, await session.list_crashes(state.began, allows_kills=True))
