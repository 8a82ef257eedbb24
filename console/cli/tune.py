"""The command `experiment tune`: compare two sets of settings by repeating an experiment in scratch labs."""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click
from msgspec import Struct

from console.faults.scratch.lifecycle import ScratchRequest
from console.model.component import Role
from console.model.election_advice import recommend_for_pd, recommend_for_stores
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Status
from console.model.platform import PlatformError
from console.model.scratch import MEMBER_NAMES, ScratchSpec, parse_setting
from console.model.session_api import RefusedError
from console.model.tuning import PauseResult, TuningCost
from console.reports.results import Results
from console.reports.run_comparison import MIN_RUNS
from console.reports.tuning_report import TuningReport, TuningSide, build_report
from console.session.options import Options
from console.storage import StorageError
from console.storage.runs import StoredRun, find_run
from console.util.formatting import format_duration
from console.util.safe_output import clean_line
from console.util.structs import replace

from .common import CommandError, build_options, emit_json, run_async, run_session
from .experiment_files import ask_for_approval, load_experiment
from .option_groups import group_options
from .result_output import collect_results
from .run_harness import require_harness
from .scratch import LabArgs, build_request, lab_options, open_own_lab
from .tune_result import print_report

if TYPE_CHECKING:
    from console.experiments.runs.harness import RunHarness

MAX_RUNS = 20
LAB_OVERHEAD_S = 90.0  # startup, cost measurements, recovery and removal; replaced by the measured time after one run
BASELINE = "baseline"
CANDIDATE = "candidate"


class _TuneArgs(Struct, frozen=True, kw_only=True):
    """The options specific to `experiment tune`."""

    repeat: int
    as_json: bool
    html: Path | None


@click.command()
@click.argument("name")
@click.option("--repeat", type=click.IntRange(MIN_RUNS, MAX_RUNS), default=MIN_RUNS, help="Runs per side (default 3).")
@lab_options
@click.option("--json", "as_json", is_flag=True, help="Print only the result, as one JSON object.")
@click.option("--html", type=click.Path(dir_okay=False, path_type=Path), help="Also write an HTML report.")
@group_options("args", _TuneArgs)
def tune(name: str, args: _TuneArgs, lab_args: LabArgs) -> int:
    """Measure whether other settings shorten an experiment's outage, and what they cost.

    The baseline is the defaults plus --config and --pd-config. The candidate adds --set, or else the recommended
    election settings. Runs alternate in scratch labs and take about 15 minutes. Your cluster is never changed.

    Exit 0 improved, 1 no significant difference, worse or unsafe, 6 inconclusive or failed to start, 4 rollback not
    COMPLETE, 3 refused by a safety rule.

    \b
    Examples:
      chaos-console experiment tune domain-n-1
      chaos-console experiment tune infra-pd-leader-killed --html tune.html
      chaos-console experiment tune domain-n-1 --config tikv.toml \\
        --set raftstore.raft-base-tick-interval=500ms \\
        --set raftstore.raft-store-max-leader-lease=4500ms
    """
    return collect_results(name, None, args.html, lambda results: _tune_and_print(results, name, args, lab_args))


def _tune_and_print(results: Results, name: str, args: _TuneArgs, lab_args: LabArgs) -> int:
    experiment = load_experiment(name, with_library_checks=True)
    results.title = f"Tuning: {experiment.title}"
    if not any(step.injects for step in experiment.method):
        raise CommandError(f"{name} injects no fault, so it has no outage to shorten; try domain-n-1", ExitCode.USAGE)
    options = build_options(own=True)
    if options.read_only:
        raise CommandError("READ_ONLY: cannot start a scratch lab in read-only mode", ExitCode.REFUSED)
    options.settings.safety.limit = experiment.max_targets  # nobody else uses these labs
    experiment = experiment.add_approver(ask_for_approval([experiment], required=options.settings.safety.ask_person))
    baseline = replace(lab_args, settings=()).build_request(experiment.lab or ScratchSpec())
    tuner = _Tuner(replace(experiment, consistency=True, canary=False), options, baseline, results)
    report = results.tuning = run_async(tuner.compare(lab_args.settings, args.repeat))
    if args.as_json:
        emit_json(report.to_data())
    else:
        print_report(report)
    return report.verdict.exit_code


def _print_progress(text: str) -> None:
    click.echo(clean_line(text, 1000), err=True)


class _Tuner:
    """Runs one experiment in a series of scratch labs. All methods raise CommandError."""

    def __init__(self, experiment: Experiment, options: Options, baseline: ScratchRequest, results: Results) -> None:
        self._experiment = experiment
        self._options = options
        self._baseline = baseline
        self._results = results

    async def compare(self, changes: Sequence[str], repeat: int) -> TuningReport:
        """Alternate runs with and without the changes. Without changes, use the recommended settings."""
        changes = tuple(changes or await self._recommend_settings())
        spec = self._baseline.spec
        candidate = build_request(replace(spec, settings=(*spec.settings, *changes)), like=self._baseline)
        roles = dict.fromkeys(_find_role(parse_setting(change).servers) for change in changes)
        _print_progress(f"candidate: {' '.join(changes)}")
        runs: dict[str, list[StoredRun]] = {CANDIDATE: [], BASELINE: []}
        costs: dict[str, list[TuningCost]] = {CANDIDATE: [], BASELINE: []}
        # The candidate goes first, so that settings which a server refuses cost no run.
        order = [(CANDIDATE, candidate), (BASELINE, self._baseline)] * repeat
        began = time.monotonic()
        for number, (side, request) in enumerate(order):
            planned_s = self._experiment.baseline_s + self._experiment.duration_s + LAB_OVERHEAD_S
            run_s = (time.monotonic() - began) / number if number else planned_s
            minutes = max(1, round(run_s * (len(order) - number) / 60))
            _print_progress(f"run {number + 1} of {len(order)}: {side}, about {minutes}min left")
            run, cost = await self._run_in_lab(request, side, tuple(roles), first_run=next(iter(runs[side]), None))
            runs[side].append(run)
            costs[side].append(cost)
            self._results.add_run(run, side)
        return build_report(
            TuningSide(BASELINE, spec.settings, runs[BASELINE], costs[BASELINE]),
            TuningSide(CANDIDATE, changes, runs[CANDIDATE], costs[CANDIDATE]),
        )

    @contextlib.asynccontextmanager
    async def _open_lab(self, request: ScratchRequest, side: str) -> AsyncIterator[RunHarness]:
        async with (
            open_own_lab(request, self._options, purpose=side, is_quiet=True) as options,
            run_session(options, "tuning run finished") as session,
        ):
            try:
                yield require_harness(session, options.home)
            except (RefusedError, PlatformError, StorageError) as error:
                raise CommandError(f"the {side} run failed: {error}", ExitCode.NOT_RUN) from error

    async def _recommend_settings(self) -> tuple[str, ...]:
        """Return the recommendation for the servers that the experiment targets, from the baseline's own values."""
        from console.experiments.runs.tuning_cost import read_settings

        _print_progress("reading the baseline's election settings")
        async with self._open_lab(self._baseline, BASELINE) as harness:
            current = await read_settings(harness)
        roles = {_find_role(step.target) for step in self._experiment.method if step.injects}
        if (current.pd is None and Role.PD in roles) or (not current.stores and Role.STORE in roles):
            message = "the servers did not report their election settings; specify a candidate with --set"
            raise CommandError(message, ExitCode.NOT_RUN)
        recommendations = [
            recommend_for_pd(current) if role is Role.PD else recommend_for_stores(current) for role in roles
        ]
        settings = sorted(setting for each in recommendations if each is not None for setting in each.settings)
        if not settings:
            message = "the baseline's elections are already short; specify a candidate with --set"
            raise CommandError(message, ExitCode.USAGE)
        return tuple(settings)

    async def _run_in_lab(
        self, request: ScratchRequest, side: str, roles: Sequence[Role], first_run: StoredRun | None
    ) -> tuple[StoredRun, TuningCost]:
        from console.experiments.runs import tuning_cost
        from console.experiments.runs.experiment import run_experiment
        from console.experiments.runs.run_load import start_own_load

        async with self._open_lab(request, side) as harness:
            settings = await tuning_cost.read_settings(harness)
            idle_cpu = await tuning_cost.measure_idle_cpu(harness)
            _print_progress(f"  idle CPU: {'not measured' if idle_cpu is None else f'{idle_cpu:.0f}%'}")
            if refusal := await start_own_load(harness.session, lambda *_: None):
                raise RefusedError(refusal.reason)
            repeats = "" if first_run is None else first_run.id
            run = await run_experiment(harness, self._experiment, lambda *_: None, repeats=repeats)
            if run.status is Status.FAILED or run.exit_code in (ExitCode.REFUSED, ExitCode.ROLLBACK):
                reason = f"the {side} run {run.id} was inconclusive: {clean_line(run.why, 400)}"
                raise CommandError(reason, run.exit_code)
            blocked = f"; transactions blocked for {format_duration(run.tso_stall_s)}" if run.tso_stall_s else ""
            _print_progress(f"  {run.status.value}: {run.outage or 'No client outage'}{blocked}")
            # The pauses come last, because they move the leaders that the experiment's fault must hit.
            pauses = await tuning_cost.measure_pauses(harness, roles, _print_pause)
            stored_run = await find_run(harness.db, run.id)
        assert stored_run is not None, "a run that has ended is stored"
        return stored_run, TuningCost(settings, idle_cpu, pauses)


def _find_role(servers: str) -> Role:
    """Return the role that a fault's target or a setting's prefix refers to."""
    return Role.PD if servers in ("pd", *MEMBER_NAMES) or servers.startswith(("pd-", "pd:")) else Role.STORE


def _print_pause(result: PauseResult) -> None:
    _print_progress(
        f"  {result.seconds:g}s {result.role.value} pause: {result.lost} of {result.leaders} leaders replaced"
    )
