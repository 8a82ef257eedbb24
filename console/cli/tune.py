"""The `experiment tune` command, which compares two sets of settings by repeating an experiment in scratch labs."""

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
from console.model.experiment import Experiment, Status, Step
from console.model.fault_catalogue import FAULTS
from console.model.platform import PlatformError
from console.model.scratch import ScratchSpec, parse_setting
from console.model.session_api import RefusedError
from console.model.tuning import PauseResult, TuningCost
from console.reports.results import Results
from console.reports.run_comparison import MIN_RUNS
from console.reports.tuning_report import TuningReport, build_report
from console.reports.tuning_verdict import MAX_UNCLEAR_RUNS, TuningSide, evaluate_candidate, find_danger
from console.session.options import Options
from console.storage import StorageError
from console.storage.runs import StoredRun, find_run
from console.tikv.names import guess_target_roles
from console.util.formatting import format_duration
from console.util.safe_output import clean_line
from console.util.structs import replace

from .common import CommandError, build_options, emit_json, run_async, run_session
from .experiment_files import ask_for_approval, load_experiment
from .help_text import WholeNumber
from .option_groups import group_options
from .result_output import collect_results
from .run_harness import require_harness
from .scratch import LabArgs, build_request, lab_options, lab_size_options, open_own_lab
from .tune_result import print_report

if TYPE_CHECKING:
    from console.experiments.runs.harness import RunHarness

MAX_RUNS = 20
LAB_OVERHEAD_S = 90.0  # Startup, cost measurements, recovery and removal. Used only for the first estimate.
ELECTION_ROLES = (Role.STORE, Role.PD)
BASELINE = "baseline"
CANDIDATE = "candidate"
_REPEAT_HELP = f"Runs per side (default {MIN_RUNS}). An unclear result adds runs, up to {MAX_UNCLEAR_RUNS}."


class _TuneArgs(Struct, frozen=True, kw_only=True):
    """The options specific to `experiment tune`."""

    repeat: int
    as_json: bool
    html: Path | None


@click.command()
@click.argument("name")
@click.option("--repeat", type=WholeNumber(MIN_RUNS, MAX_RUNS), default=MIN_RUNS, help=_REPEAT_HELP)
@lab_options
@lab_size_options
@click.option("--json", "as_json", is_flag=True, help="Print only the result, as one JSON object.")
@click.option("--html", type=click.Path(dir_okay=False, path_type=Path), help="Also write an HTML report.")
@group_options("args", _TuneArgs)
def tune(name: str, args: _TuneArgs, lab_args: LabArgs) -> int:
    """Measure whether other settings shorten an experiment's outage, and what they cost.

    The baseline is the defaults plus --config and --pd-config. The candidate adds --set, or else the recommended
    election settings. Runs alternate in scratch labs and take about 15 minutes, or up to 40 if the result
    is unclear. Your cluster is never changed.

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
    options = build_options(reverts_own_only=True)
    if options.read_only:
        raise CommandError("READ_ONLY: cannot start a scratch lab in read-only mode", ExitCode.REFUSED)
    options.settings.safety.limit = experiment.max_targets  # These labs have no other users.
    approver = ask_for_approval([experiment], required=options.settings.safety.ask_person)
    experiment = experiment.add_approver(approver)

    baseline = replace(lab_args, settings=()).build_request(experiment.lab or ScratchSpec())
    tuner = _Tuner(replace(experiment, consistency=True, canary=False), options, baseline, results)
    report = run_async(tuner.compare(lab_args.settings, args.repeat))
    results.tuning = report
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
        self._settings: dict[str, tuple[str, ...]] = {BASELINE: baseline.spec.settings}
        self._runs: dict[str, list[StoredRun]] = {CANDIDATE: [], BASELINE: []}
        self._costs: dict[str, list[TuningCost]] = {CANDIDATE: [], BASELINE: []}

    async def compare(self, changes: Sequence[str], repeat: int) -> TuningReport:
        """Alternate runs with and without the changes, and return the comparison.

        If `changes` is empty, the recommended election settings are tested.
        """
        changes = tuple(changes or await self._recommend_settings())
        self._settings[CANDIDATE] = changes
        _print_progress(f"candidate: {' '.join(changes)}")
        try:
            await self._run_until_clear(repeat)
        except CommandError as error:
            if not self._is_candidate_unsafe():
                raise
            _print_progress(f"  {error.message}")  # The error is often a side effect, so report the crash or violation.
        return build_report(self._get_side(BASELINE), self._get_side(CANDIDATE))

    async def _run_until_clear(self, repeat: int) -> None:
        spec = self._baseline.spec
        changed_spec = replace(spec, settings=(*spec.settings, *self._settings[CANDIDATE]))
        candidate = build_request(changed_spec, like=self._baseline)
        began = time.monotonic()
        while len(self._runs[BASELINE]) < repeat:
            # Run the candidate first, so that no baseline run is wasted if a server rejects the settings.
            for side, request in ((CANDIDATE, candidate), (BASELINE, self._baseline)):
                self._print_next_run(side, total=2 * repeat, elapsed_s=time.monotonic() - began)
                await self._run_in_lab(request, side)
                if self._is_candidate_unsafe():
                    return
            is_last_run = len(self._runs[BASELINE]) == repeat
            if is_last_run and repeat < MAX_UNCLEAR_RUNS and self._is_unclear():
                repeat += 1
                _print_progress("the result is unclear; adding one run per side")

    def _get_side(self, name: str) -> TuningSide:
        return TuningSide(name, self._settings[name], self._runs[name], self._costs[name])

    def _is_candidate_unsafe(self) -> bool:
        return bool(find_danger(self._get_side(CANDIDATE)))

    def _is_unclear(self) -> bool:
        return evaluate_candidate(self._get_side(BASELINE), self._get_side(CANDIDATE)).is_unclear

    def _print_next_run(self, side: str, total: int, elapsed_s: float) -> None:
        finished = len(self._runs[BASELINE]) + len(self._runs[CANDIDATE])
        planned_s = self._experiment.baseline_s + self._experiment.duration_s + LAB_OVERHEAD_S
        run_s = elapsed_s / finished if finished else planned_s
        minutes = max(1, round(run_s * (total - finished) / 60))
        _print_progress(f"run {finished + 1} of {total}: {side}, about {minutes}min left")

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
        """Recommend settings for the servers that the experiment targets, based on the baseline's current values."""
        from console.experiments.runs.tuning_cost import read_settings

        _print_progress("reading the baseline's election settings")
        async with self._open_lab(self._baseline, BASELINE) as harness:
            current = await read_settings(harness)

        roles: set[Role] = set()
        for step in self._experiment.method:
            if step.injects:
                roles.update(_list_target_roles(step))
        if not roles:
            message = "the experiment targets no store or PD member; specify a candidate with --set"
            raise CommandError(message, ExitCode.USAGE)
        lacks_pd_settings = Role.PD in roles and current.pd is None
        lacks_store_settings = Role.STORE in roles and not current.stores
        if lacks_pd_settings or lacks_store_settings:
            message = "the servers did not report their election settings; specify a candidate with --set"
            raise CommandError(message, ExitCode.NOT_RUN)

        settings: list[str] = []
        for role in roles:
            recommendation = recommend_for_pd(current) if role is Role.PD else recommend_for_stores(current)
            if recommendation is not None:
                settings += recommendation.settings
        if not settings:
            message = "the baseline's elections are already short; specify a candidate with --set"
            raise CommandError(message, ExitCode.USAGE)
        return tuple(sorted(settings))

    async def _run_in_lab(self, request: ScratchRequest, side: str) -> None:
        """Run the experiment in a new scratch lab, and measure what its settings cost in idle CPU and elections.

        The results are recorded under `side`, which is the baseline or the candidate. Completed measurements are kept
        even if a later step fails.
        """
        from console.experiments.runs import tuning_cost
        from console.experiments.runs.run_load import start_own_load

        costs = self._costs[side]
        async with self._open_lab(request, side) as harness:
            settings = await tuning_cost.read_settings(harness)
            idle_cpu = await tuning_cost.measure_idle_cpu(harness)
            idle_cpu_text = "not measured" if idle_cpu is None else f"{idle_cpu:.0f}%"
            _print_progress(f"  idle CPU: {idle_cpu_text}")
            costs.append(TuningCost(settings, idle_cpu, pauses=()))
            async with self._record_crashes(harness, side, since=0.0):
                if refusal := await start_own_load(harness.session, lambda *_: None):
                    raise RefusedError(refusal.reason)
            if self._is_candidate_unsafe():
                return
            await self._run_experiment(harness, side)
            if self._is_candidate_unsafe():
                return
            # Measure the pauses last, because they move leaders away from the experiment's target.
            roles = _list_changed_roles(self._settings[CANDIDATE])
            async with self._record_crashes(harness, side, since=harness.clock.now()):
                costs[-1] = replace(costs[-1], pauses=await tuning_cost.measure_pauses(harness, roles, _print_pause))

    @contextlib.asynccontextmanager
    async def _record_crashes(self, harness: RunHarness, side: str, since: float) -> AsyncIterator[None]:
        """When the block exits, add the server crashes since `since` to the side's latest `TuningCost`.

        Use this for steps outside the experiment, which records its own crashes.
        """
        try:
            yield
        finally:
            crashes = await harness.session.list_crashes(since, allows_kills=False)
            cost = self._costs[side][-1]
            lines = (clean_line(crash.summary, 400) for crash in crashes)
            self._costs[side][-1] = replace(cost, crashes=(*cost.crashes, *lines))

    async def _run_experiment(self, harness: RunHarness, side: str) -> None:
        from console.experiments.runs.experiment import run_experiment

        runs = self._runs[side]
        first_id = runs[0].id if runs else ""
        run = await run_experiment(harness, self._experiment, lambda *_: None, first_run_id=first_id)
        stored_run = await find_run(harness.db, run.id)
        assert stored_run is not None, "a run that has ended is stored"
        runs.append(stored_run)
        self._results.add_run(stored_run, side)
        if run.status is Status.FAILED or run.exit_code in (ExitCode.REFUSED, ExitCode.ROLLBACK):
            raise CommandError(f"the {side} run {run.id} was inconclusive: {clean_line(run.why, 400)}", run.exit_code)
        blocked = f"; transactions blocked for {format_duration(run.tso_stall_s)}" if run.tso_stall_s else ""
        _print_progress(f"  {run.status.value}: {run.outage or 'No client outage'}{blocked}")


def _list_target_roles(step: Step) -> list[Role]:
    """Return the server roles that the injection step can target, limited to those that elect leaders."""
    allowed = FAULTS[step.kind].targets
    selected = guess_target_roles(step.target).intersection(allowed) or allowed
    return [role for role in ELECTION_ROLES if role in selected]


def _list_changed_roles(changes: Sequence[str]) -> list[Role]:
    changed: set[Role] = set()
    for change in changes:
        changed.update(guess_target_roles(parse_setting(change).servers))
    return [role for role in ELECTION_ROLES if role in changed]


def _print_pause(result: PauseResult) -> None:
    _print_progress(
        f"  {result.seconds:g}s {result.role.value} pause: {result.lost} of {result.leaders} leaders replaced"
    )
