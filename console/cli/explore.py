"""The command `experiment explore`: random faults under the consistency check."""

from __future__ import annotations

import random
import shutil
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from console.experiments.chaoslib_journal import build_journal
from console.model.campaign import Budget
from console.model.exit_codes import ExitCode
from console.model.experiment import Run, shorten_status
from console.model.text import clean_line, pluralize
from console.session.options import Options
from console.storage import StorageError

from .campaign import load_named_campaign
from .common import (
    CommandError,
    Seconds,
    build_options,
    build_unobserved_failure,
    cluster_options,
    emit_json,
    read_only_option,
    run_async,
    run_session,
    wait_until_observed,
)
from .history_record import raw_option

if TYPE_CHECKING:
    from console.experiments.runs.exploration import Exploration

# The faults that move leaders or regions, or hold messages back. None fills a disk or changes data.
EXPLORED_KINDS = (
    "kill", "stop", "pause", "restart", "partition", "isolate-peers", "isolate-pd", "one-way", "cut-between",
    "flapping", "loss", "latency", "eviction", "leader-transfer", "shuffle-leader", "shuffle-region", "random-merge",
)  # fmt: skip


@click.command()
@cluster_options
@read_only_option
@click.option("--for", "seconds", type=Seconds(20, 86_400), default=600.0, help="How long; 10m by default.")
@click.option(
    "--fault", "kinds", type=click.Choice(EXPLORED_KINDS), metavar="KIND", multiple=True, help="Only these faults."
)
@click.option("--budget", metavar="CAMPAIGN", help="Keep to the budget of this campaign too.")
@click.option("--out", type=click.Path(dir_okay=False, path_type=Path), help="Copy a schedule that fails here.")
@raw_option
@click.option("--stale-reads", is_flag=True, help="Let followers answer from their own data; a round then fails.")
@click.option("--json", "as_json", is_flag=True, help="One JSON object.")
def explore(
    seconds: float, kinds: tuple[str, ...], budget: str | None, out: Path | None, as_json: bool, **given: Any
) -> int:
    """Play random faults, one at a time, while the consistency check runs; save a schedule that fails as an experiment.

    --seed repeats the schedule. Regions that random-merge has merged stay merged.

    Exit 0 nothing was found, 1 a round was rejected, 3 refused, 4 rollback not COMPLETE, 6 nothing could be tested.

    \b
    Examples:
      chaos-console experiment explore --for 10m --seed 7
      chaos-console experiment explore --fault kill --fault pause --out found.yaml
    """
    from console.experiments.runs.exploration import FOUND_CODES, Exploration

    if out is not None and (out.exists() or not out.parent.is_dir()):
        raise CommandError(f"--out {out}: expected a new file in a folder that exists", ExitCode.USAGE)
    limits = load_named_campaign(budget).budget if budget else Budget()
    limits = replace(limits, time_s=min(seconds, limits.time_s or seconds))
    given["seed"] = random.randrange(1_000_000) if given["seed"] is None else given["seed"]
    exploration = Exploration(given["seed"], limits, kinds or EXPLORED_KINDS, given.pop("stale_reads"))
    is_raw = given.pop("is_raw")
    options = build_options(**given, own=True)
    if options.pd:
        raise CommandError("--pd observes only; an exploration needs something to act through", ExitCode.USAGE)
    options.settings.safety.raw |= is_raw
    run_async(_play_rounds(options, exploration, as_json))
    code = exploration.exit_code
    runs = exploration.runs
    saved = runs[-1].experiment.source if code in FOUND_CODES else None
    saved = str(shutil.copyfile(saved, out)) if saved and out else saved
    if as_json:
        facts = {"seed": exploration.seed, "ended": exploration.ended, "saved": saved, "exit_code": code}
        emit_json(facts | {"spent": asdict(exploration.spent), "rounds": [build_journal(run) for run in runs]})
    else:
        rounds = f"{pluralize(len(runs), 'round')}, {sum(run.exit_code == ExitCode.OK for run in runs)} confirmed"
        click.echo(f"seed {exploration.seed}: {rounds}; {clean_line(exploration.ended, 500)}")
        click.echo(f"repeat it: chaos-console experiment run {saved}\n" if saved else "", nl=False)
    return code


async def _play_rounds(options: Options, exploration: Exploration, quiet: bool) -> None:
    """Raises CommandError."""
    async with run_session(options, "the exploration has ended") as session:

        def print_step(what: str, detail: str) -> None:
            if not quiet:
                click.echo(f"{session.now():8.1f}  {what:<14} {clean_line(detail, 500)}")

        def print_run(run: Run) -> None:
            print_step(
                shorten_status(run.status), f"{run.why}; report: {options.home / 'experiments' / run.id / 'report.md'}"
            )

        if not await wait_until_observed(session):
            raise build_unobserved_failure(session)
        try:
            await exploration.play(session, options.home, print_step, print_run)
        except StorageError as error:
            raise CommandError(f"the run could not be stored: {error}", ExitCode.NOT_RUN) from error
