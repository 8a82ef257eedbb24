"""The `experiment rehearse` command, which tests an experiment's reverts before a real run depends on them."""

from typing import Any

import click
from msgspec import to_builtins

from console.cli.common import CommandError
from console.cli.observation import build_unobserved_failure, wait_until_observed
from console.cli.options.cluster_options import ClusterCommand, build_options, cluster_options, require_platform
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.quantities import Seconds
from console.cli.output.help_text import WholeNumber
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.result_output import publish_if_aborted
from console.cli.output.standard_streams import set_exit_code
from console.cli.run_harness import require_harness
from console.cli.running import run_async, run_session
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment
from console.model.platform import PlatformError
from console.model.results.run_values import RunEvent
from console.session.options import Options
from console.storage import StorageError
from console.util.safe_output import clean_line
lazy from console.suites.progress import ProgressEvent
lazy from console.suites.rehearsal import Rehearsal, RehearsedStep, choose_exit_code

from .experiment_files import ask_for_approval, load_experiment


@click.command(cls=ClusterCommand)
@click.argument("name")
@cluster_options
@click.option(
    "--for",
    "--hold",
    "hold",
    type=Seconds(0.5, 60),
    default=2.0,
    show_default=True,
    help="Duration of each fault.",
)
@click.option("--limit", type=WholeNumber(1, 50), help="Maximum number of concurrent fault targets.")
@click.option(
    "--dry-run",
    "--dry",
    "dry",
    is_flag=True,
    help="Show targets, refusals and reverts; inject nothing.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the steps as a JSON list.")
def rehearse(name: str, hold: float, limit: int | None, dry: bool, as_json: bool, cluster_args: ClusterArgs) -> int:
    """Rehearse an experiment from a FILE or the library: inject each fault briefly, revert it twice, and verify.

    Exit 0 all reverts COMPLETE and idempotent, 1 a server crashed, 3 refused, 4 rollback not COMPLETE, 6 a fault failed
    to apply and was reverted.
    """
    # A detached session takes no lease and does not revert other sessions' faults.
    options = build_options(cluster_args, reverts_own_only=True, detached=dry)
    require_platform(options, "a rehearsal")
    if limit is not None:
        options.settings.safety.limit = limit
    experiment = load_experiment(name)
    must_ask = options.settings.safety.ask_person and not dry
    experiment = experiment.add_approver(ask_for_approval([experiment], required=True) if must_ask else "")
    return run_async(_rehearse_and_print(options, experiment, hold, dry, as_json))


async def _rehearse_and_print(options: Options, experiment: Experiment, hold: float, dry: bool, as_json: bool) -> int:
    def print_step(event: ProgressEvent) -> None:
        if event.step and not as_json:
            label = RunEvent.find_label(event.step)
            click.echo(f"{session.now():8.1f}  {label:<14} {clean_line(event.detail, 300)}")

    try:
        async with run_session(options, "rehearsal finished") as session:
            harness = require_harness(session, options.home)
            if not await wait_until_observed(session):
                raise build_unobserved_failure(session)
            rehearsal = Rehearsal(harness, experiment, print_step)
            with publish_if_aborted(lambda _: _print_steps(rehearsal.steps, as_json=as_json)):
                steps = await rehearsal.plan_steps() if dry else await rehearsal.run(hold)
            return _print_steps(steps, as_json=as_json)
    except PlatformError as error:
        raise CommandError(str(error), ExitCode.UNREACHABLE) from error
    except StorageError as error:
        raise CommandError(str(error), ExitCode.NOT_RUN) from error


def _print_steps(steps: list[RehearsedStep], *, as_json: bool) -> ExitCode:
    """Print the steps, and return their exit code."""
    code = choose_exit_code(steps)
    if code is ExitCode.ROLLBACK:
        set_exit_code(code)
    if as_json:
        emit_json([_to_data(step) for step in steps])
    else:
        print_table([_format_row(step) for step in steps], ("step", "what", "targets", "result", "details"))
    return code


def _format_row(d: RehearsedStep) -> tuple[object, ...]:
    if d.refusal:
        result = "REFUSED"
    elif d.outcome:
        result = d.outcome.value
    elif d.message:
        result = "-"
    else:
        result = "ALLOWED"
    message = f"{d.refusal.code}: {d.refusal.reason}" if d.refusal else d.message or d.undo
    return d.step, d.what or "-", ", ".join(d.targets) or "-", result, clean_line(message, 160)


def _to_data(step: RehearsedStep) -> dict[str, Any]:
    refusal = None
    if step.refusal:
        refusal = {"code": step.refusal.code, "sentence": step.refusal.reason}
    return {
        "step": step.step,
        "what": step.what,
        "targets": list(step.targets),
        "undo": step.undo,
        "said": step.message,
        "outcome": step.outcome.value if step.outcome else None,
        "refused": refusal,
        "checks": to_builtins(step.checks),
    }
