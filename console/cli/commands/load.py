"""The `load` command, which runs the built-in workload without the UI."""

from typing import Any

import click

from console.cli.common import CommandError
from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.quantities import Seconds
from console.cli.output.help_text import WholeNumber
from console.cli.output.plain_output import emit_json
from console.cli.running import run_async, run_session, show_waits
from console.model.clients.builtin_load import (
    MAX_RATE,
    MIN_RATE,
    READ_SHARE_BY_WORKLOAD,
    BuiltinLoadState,
    LoadRequest,
    LoadTick,
)
from console.model.exit_codes import ExitCode
from console.model.session.session_api import RefusedError
from console.model.sql.error_codes import describe_error_codes, read_error_codes, sum_error_codes
from console.session.options import Options
lazy from console.session.clients.load_controller import LoadFailedError

from .history_record import raw_option

MAX_SECONDS = 86_400


@click.command()
@cluster_options
@click.option(
    "--workload",
    type=click.Choice(list(READ_SHARE_BY_WORKLOAD), case_sensitive=False),
    help="YCSB workload: a (50% reads), b (95%) or c (read-only). Default: from the config file.",
)
@click.option(
    "--rate",
    type=WholeNumber(MIN_RATE, MAX_RATE),
    help="Operations per second. Default: from the config file.",
)
@click.option(
    "--for",
    "seconds",
    type=Seconds(1, MAX_SECONDS),
    default=60.0,
    help="Workload duration (default 60s).",
)
@raw_option
@click.option("--dry-run", is_flag=True, help="Preview without making changes.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object at the end, with per-second metrics.")
def load(
    workload: str | None,
    rate: int | None,
    seconds: float,
    is_raw: bool,
    dry_run: bool,
    as_json: bool,
    cluster_args: ClusterArgs,
) -> int:
    """Run the built-in workload and print throughput every second.

    Your other consoles show the workload and can inject faults while it runs. Uses SQL if the cluster has TiDB.
    Exit 3: refused, 5: failed to start, run or clean up.

    \b
    Examples:
      chaos-console load --local --for 10m
      chaos-console load --tiup lab --raw --workload b --rate 500 --json
    """
    options = build_options(cluster_args, detached=True, record=False)
    request = LoadRequest(workload, rate, is_raw)
    if dry_run:
        run_async(_print_preview(options, request, as_json=as_json))
        return ExitCode.OK
    state, ticks = run_async(_run_load(options, request, seconds, as_json=as_json))
    total = _sum_ticks(ticks)
    if as_json:
        emit_json(
            {
                "run": state.run,
                "workload": state.workload,
                "rate": state.rate,
                "through_sql": state.through_sql,
                **_to_data(total),
                "trouble": state.error or None,
                "intervals": [_to_data(tick) for tick in ticks],
            }
        )
    else:
        click.echo(_format_row("all", total))
    if state.error:
        raise CommandError(f"the workload stopped: {state.error}", ExitCode.UNREACHABLE)
    return ExitCode.OK


async def _print_preview(options: Options, request: LoadRequest, *, as_json: bool) -> None:
    async with run_session(options, "workload previewed") as session:
        preview = await session.builtin_load.preview(request)
    if as_json:
        emit_json({**dict(preview.rows), "refused": preview.refusal or None})
    else:
        for label, text in preview.rows:
            click.echo(f"{label:<8} {text}")
    if preview.refusal:
        raise CommandError(f"refused: {preview.refusal}", ExitCode.REFUSED)


async def _run_load(
    options: Options, request: LoadRequest, seconds: float, *, as_json: bool
) -> tuple[BuiltinLoadState, list[LoadTick]]:
    """Run the workload, and return its final state and per-second ticks. Raises CommandError."""
    ticks: list[LoadTick] = []
    async with run_session(options, "workload finished") as session:
        show_waits(session)
        load = session.builtin_load
        try:
            description = await load.start(request)
        except LoadFailedError as error:
            raise CommandError(f"failed to start the workload: {error}", ExitCode.UNREACHABLE) from error
        except RefusedError as error:
            raise CommandError(f"refused: {error}", ExitCode.REFUSED) from error
        began = session.now()

        def add_tick(state: BuiltinLoadState) -> None:
            if state.tick is None:
                return
            ticks.append(state.tick)
            if not as_json:
                click.echo(_format_row(f"{session.now() - began:.0f}", state.tick))

        if not as_json:
            click.echo(description, err=True)
            click.echo(f"{'SECOND':>6} {'SERVED':>10} {'OPS/S':>7} {'MEAN MS':>9} {'ERRORS':>6}")
        load.listeners.append(add_tick)
        real_s = session.clock.to_real_seconds(seconds + 0.5)  # Let the last second complete.
        await session.wait_until(lambda: load.state is not None and not load.state.is_running, real_s)
        await load.stop()
        assert load.state is not None
        return load.state, ticks


def _sum_ticks(ticks: list[LoadTick]) -> LoadTick:
    error_codes = sum_error_codes(tuple(tick.error_codes.items()) for tick in ticks)
    return LoadTick(
        seconds=round(sum(tick.seconds for tick in ticks), 4),
        count=sum(tick.count for tick in ticks),
        errors=sum(tick.errors for tick in ticks),
        spent_us=sum(tick.spent_us for tick in ticks),
        error_codes=dict(error_codes),
    )


def _to_data(tick: LoadTick) -> dict[str, Any]:
    ops = round(tick.count / tick.seconds, 1) if tick.seconds else None
    mean_ms = round(tick.spent_us / tick.count / 1000, 2) if tick.count else None
    return {
        "seconds": tick.seconds,
        "operations": tick.count,
        "ops": ops,
        "mean_ms": mean_ms,
        "errors": tick.errors,
        "errors_by_code": tick.error_codes,
    }


def _format_row(label: str, tick: LoadTick) -> str:
    data = _to_data(tick)
    ops = "-" if data["ops"] is None else f"{data['ops']:,.0f}"
    mean = "-" if data["mean_ms"] is None else f"{data['mean_ms']:,.1f}"
    codes = describe_error_codes(read_error_codes(tick.error_codes), stated_total=tick.errors)
    return f"{label:>6} {tick.count:>10,} {ops:>7} {mean:>9} {tick.errors:>6,}  {codes}".rstrip()
