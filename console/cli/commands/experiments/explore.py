"""The `experiment explore` command, which injects random faults under the consistency check."""

import random
import shutil
from pathlib import Path

import click
from msgspec import to_builtins

from console.cli.commands.history_record import raw_option
from console.cli.common import CommandError
from console.cli.observation import build_unobserved_failure, wait_until_observed
from console.cli.options.cluster_options import build_options, cluster_options, read_only_option, require_platform
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.option_types import UserPath
from console.cli.options.quantities import Seconds
from console.cli.output.plain_output import emit_json
from console.cli.running import run_async, run_session
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.schedule_file import describe_schedule
from console.model.exit_codes import ExitCode
from console.model.experiment import Run, Status, label_status
from console.model.injections.refusal_code import RefusalCode
from console.model.oracles import Oracle
from console.model.results.campaign import Budget
from console.model.results.run_values import RunEvent
from console.model.session.session_api import RefusedError
from console.reports.finding_archive import ARCHIVE_NAME
from console.session.options import Options
from console.storage import StorageError
from console.util.formatting import pluralize
from console.util.safe_output import clean_line
from console.util.structs import replace
lazy from console.experiments.runs.exploration import Exploration, ExplorationPlan, ExplorationResult
lazy from console.experiments.runs.harness import RunHarness

from .campaign import load_named_campaign

NO_ORACLE = "none"
# Faults that move leaders or regions, or delay messages. None of them fills a disk or changes data.
EXPLORED_KINDS = (
    "kill", "stop", "pause", "restart", "partition", "isolate-peers", "isolate-pd", "one-way", "cut-between",
    "flapping", "loss", "latency", "eviction", "leader-transfer", "disk-hang", "long-absence", "scale-out",
    "shuffle-leader", "shuffle-region", "random-merge",
)  # fmt: skip


@click.command()
@cluster_options
@read_only_option
@click.option(
    "--for", "seconds", type=Seconds(20, 86_400), default=600.0, help="How long to keep starting rounds (default 10m)."
)
@click.option(
    "--fault",
    "kinds",
    type=click.Choice(EXPLORED_KINDS),
    metavar="KIND",
    multiple=True,
    help="Use only this fault type. Repeatable.",
)
@click.option("--budget", metavar="CAMPAIGN", help="Also enforce this campaign's budget.")
@click.option("--out", type=UserPath(dir_okay=False, path_type=Path), help="Save a failing schedule to this new file.")
@raw_option
@click.option(
    "--oracle",
    "oracles",
    type=click.Choice([*map(str, Oracle), NO_ORACLE]),
    metavar="NAME",
    multiple=True,
    help=f"Only these oracles: {', '.join(Oracle)}, or {NO_ORACLE}.",
)
@click.option("--no-shrink", is_flag=True, help="Do not shrink a failing round or restart crashed servers.")
@click.option("--stale-reads", is_flag=True, help="Allow stale follower reads, which makes a round fail.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def explore(
    seconds: float,
    kinds: tuple[str, ...],
    budget: str | None,
    out: Path | None,
    as_json: bool,
    oracles: tuple[str, ...],
    stale_reads: bool,
    no_shrink: bool,
    is_raw: bool,
    read_only: bool,
    cluster_args: ClusterArgs,
) -> int:
    """Inject random faults during PD shuffling and merging, with the consistency check and its oracles.

    A failing round is shrunk to a minimal set of faults and saved as an experiment; this time is not counted in
    --for. --seed reproduces the schedule. Merges by random-merge are not reverted.

    Exit 0 no findings, 1 a round was rejected, 3 refused, 4 rollback not COMPLETE, 6 nothing could be tested.

    \b
    Examples:
      chaos-console experiment explore --for 10m --seed 7
      chaos-console experiment explore --fault kill --fault pause --out found.yaml
    """
    if out is not None and not _can_create_file(out):
        raise CommandError(f"--out {out}: must be a new file in an existing directory", ExitCode.USAGE)
    limits = load_named_campaign(budget).budget if budget else Budget()
    seed = random.randrange(1_000_000) if cluster_args.seed is None else cluster_args.seed
    chosen_oracles = None  # The default set. `--oracle none` selects an empty list instead.
    if oracles:
        chosen_oracles = [oracle for oracle in Oracle if oracle in oracles]
    plan = ExplorationPlan(
        seed=seed,
        budget=replace(limits, time_s=min(seconds, limits.time_s or seconds)),
        kinds=kinds or EXPLORED_KINDS,
        oracles=chosen_oracles,
        stale_reads=stale_reads,
        shrinks=not no_shrink,
    )
    options = build_options(replace(cluster_args, seed=seed), read_only=read_only, reverts_own_only=True)
    require_platform(options, "exploration")
    options.settings.safety.raw |= is_raw

    result = run_async(_run_rounds(options, plan, as_json))
    saved_file = result.finding.experiment.source if result.finding else None
    if saved_file and out:
        saved_file = str(shutil.copyfile(saved_file, out))
    archive = _find_archive(result, options.home)
    if as_json:
        emit_json(
            {
                "seed": plan.seed,
                "ended": result.stop_reason,
                "saved": saved_file,
                "archive": archive,
                "exit_code": result.exit_code,
                "spent": to_builtins(result.spent),
                "rounds": list(map(build_journal, result.rounds)),
                "tries": list(map(build_journal, result.shrink_attempts)),
                "shrinking_ended": result.shrink_stop_reason,
            }
        )
    else:
        _print_result(plan.seed, result, saved_file, archive)
    return result.exit_code


def _can_create_file(path: Path) -> bool:
    return not path.exists() and path.parent.is_dir()


def _find_archive(result: ExplorationResult, home: Path) -> str | None:
    if result.finding is None or result.finding.status is not Status.REJECTED:
        return None
    return str(home / "experiments" / result.finding.id / ARCHIVE_NAME)


def _print_result(seed: int, result: ExplorationResult, saved: str | None, archive: str | None) -> None:
    confirmed_count = sum(run.exit_code == ExitCode.OK for run in result.rounds)
    rounds = f"{pluralize(len(result.rounds), 'round')}, {confirmed_count} confirmed"
    click.echo(f"seed {seed}: {rounds}; {clean_line(result.stop_reason, 500)}")
    if result.shrink_attempts:
        click.echo(f"smallest failing schedule: {clean_line(describe_schedule(result.finding_schedule), 500)}")
    if result.shrink_stop_reason:
        click.echo(f"the schedule may not be minimal; {clean_line(result.shrink_stop_reason, 500)}")
    if saved:
        click.echo(f"reproduce: chaos-console experiment run {saved}")
    if archive and result.exit_code == ExitCode.CHECK_FAILED:  # Otherwise an unreverted fault may be the cause.
        click.echo(f"for TiKV maintainers: {archive}")


async def _run_rounds(options: Options, plan: ExplorationPlan, quiet: bool) -> ExplorationResult:
    """Run the exploration in a new session. Raises CommandError."""
    async with run_session(options, "exploration finished") as session:

        def print_step(what: str, detail: str) -> None:
            if not quiet:
                label = RunEvent.find_label(what)
                click.echo(f"{session.now():8.1f}  {label:<14} {clean_line(detail, 500)}")

        def print_run(run: Run) -> None:
            report = options.home / "experiments" / run.id / "report.md"
            print_step(label_status(run.status), f"{run.why}; report: {report}")

        if not await wait_until_observed(session):
            raise build_unobserved_failure(session)
        try:
            return await Exploration(plan, RunHarness(session, options.home), print_step, print_run).run()
        except RefusedError as error:
            raise CommandError(f"{RefusalCode.READ_ONLY}: {error}", ExitCode.REFUSED) from error
        except StorageError as error:
            raise CommandError(f"failed to save the run: {error}", ExitCode.NOT_RUN) from error
