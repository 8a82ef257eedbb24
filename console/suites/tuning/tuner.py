"""Runs an experiment with the baseline and candidate settings in turn, until the comparison is clear."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator, Sequence

from console.experiments.runs.experiment import run_experiment
from console.experiments.runs.harness import RunHarness
from console.experiments.runs.run_load import start_builtin_load
from console.faults.revert.revert_procedure import find_worst_outcome
from console.model.checks import CheckStatus, choose_exit_code, merge_results
from console.model.component import Role
from console.model.consistency import Verdict
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Status, Step, label_status
from console.model.fault import Outcome
from console.model.fault_types import FAULTS
from console.model.results.checklist import ChecklistRow
from console.model.scratch import parse_setting
from console.model.servers.election_advice import recommend_for_pd, recommend_for_stores
from console.model.session.session_api import RefusedError
from console.monitor.detect.crashes import ExpectedExit, list_expected_exits
from console.monitor.state.client_metrics.builtin_load import has_client
from console.reports.results import Results
from console.storage.runs import StoredRun, find_run
from console.suites.checks import check_lifecycle
from console.suites.progress import Phase, Progress, ProgressEvent, ProgressListener
from console.suites.runner import TrialError
from console.suites.series import Series
from console.tikv.names import guess_target_roles
from console.util.formatting import format_duration
from console.util.safe_output import clean_line
from console.util.structs import replace

from .cost import PAUSES_S, PauseTrial, measure_idle_cpu, read_settings
from .document import build_row
from .report import TuningReport, build_report
from .result import TuningCost
from .verdict import MAX_UNCLEAR_RUNS, TuningSide, check_safety, evaluate_candidate

LAB_OVERHEAD_S = 90.0  # Startup, cost measurements, recovery and removal.
ELECTION_ROLES = (Role.STORE, Role.PD)
BASELINE = "baseline"
CANDIDATE = "candidate"
SIDE_ORDER = (CANDIDATE, BASELINE)  # No baseline run is wasted if a server rejects the candidate's settings.

# Takes the side's name and the settings to add to the baseline.
LabOpener = Callable[[str, Sequence[str]], contextlib.AbstractAsyncContextManager[RunHarness]]


class Tuner(Series[str]):
    """Runs one experiment in a series of scratch labs. Each step is the name of a side.

    `build_report` works at any point, even after an interrupt.
    """

    def __init__(
        self,
        experiment: Experiment,
        baseline_settings: tuple[str, ...],
        open_lab: LabOpener,
        listener: ProgressListener,
        results: Results,
    ) -> None:
        super().__init__(listener)
        self._experiment = experiment
        self._open_lab = open_lab
        self._listener = listener
        self._results = results
        self._repeat = 0  # Runs per side.
        self._settings = {BASELINE: baseline_settings, CANDIDATE: ()}
        self._runs: dict[str, list[StoredRun]] = {CANDIDATE: [], BASELINE: []}
        self._costs: dict[str, list[TuningCost]] = {CANDIDATE: [], BASELINE: []}
        self._violating_side = ""  # The side whose interrupted run had violated consistency.
        self._rollback = Outcome.COMPLETE  # Of the latest fault. Any other outcome ends the comparison.

    async def compare(self, changes: Sequence[str], repeat: int) -> None:
        """Alternate runs with and without the changes. Raises TrialError, RefusedError, PlatformError or StorageError.

        If `changes` is empty, the recommended election settings are tested.
        """
        self._settings[CANDIDATE] = tuple(changes or await self._recommend_settings())
        self._report(CANDIDATE, " ".join(self._settings[CANDIDATE]))
        self._repeat = repeat
        await self.run_steps(self._alternate_sides())

    def _alternate_sides(self) -> Iterator[str]:
        while len(self._runs[BASELINE]) < self._repeat:
            self._report_remaining_runs()
            yield from SIDE_ORDER
            is_last_run = len(self._runs[BASELINE]) == self._repeat
            if is_last_run and self._repeat < MAX_UNCLEAR_RUNS and self._is_unclear():
                self._repeat += 1
                self._report("unclear result", "adding one run per side")

    @property
    def has_results(self) -> bool:
        return any(self._runs.values())

    def build_report(self, stop_reason: str = "") -> TuningReport:
        return build_report(self._get_side(BASELINE), self._get_side(CANDIDATE), stop_reason, self._rollback)

    def _report(self, step: str, detail: str, side: str = "") -> None:
        """Emit a step of the comparison, or a measurement in the lab of `side`."""
        self._listener(ProgressEvent(side, Phase.CHECK if side else Phase.PREPARE, step, detail))

    def _get_side(self, name: str) -> TuningSide:
        return TuningSide(name, self._settings[name], self._runs[name], self._costs[name], name == self._violating_side)

    def is_candidate_unsafe(self) -> bool:
        return check_safety(self._get_side(CANDIDATE)).status is CheckStatus.FAIL

    def _is_unclear(self) -> bool:
        return evaluate_candidate(self._get_side(BASELINE), self._get_side(CANDIDATE)).is_unclear

    def _report_remaining_runs(self) -> None:
        estimate_s = self._experiment.baseline_s + self._experiment.duration_s + LAB_OVERHEAD_S
        rows = []
        for number in range(len(self._runs[BASELINE]) + 1, self._repeat + 1):
            rows += [ChecklistRow(name=f"{side} {number}", estimate_s=estimate_s) for side in SIDE_ORDER]
        self.progress.update_rows(rows)

    async def attempt_step(self, step: str, _repeated_for: tuple[str, ...]) -> str:
        runs = self._runs[step]
        number = len(runs) + 1
        name = f"{step} {number}"
        finished = len(self._runs[BASELINE]) + len(self._runs[CANDIDATE])
        self.progress.enter_phase(name, Phase.HOLD)
        self.progress.report(f"run {finished + 1} of {2 * self._repeat}", step)
        try:
            await self._run_in_lab(step)
        finally:
            if len(runs) == number:
                self.progress.update_rows([build_row(name, runs[-1])])
        if self.is_candidate_unsafe():
            self.stop_reason = "the candidate is unsafe"
        return ""

    async def _recommend_settings(self) -> tuple[str, ...]:
        """Recommend settings for the servers that the experiment targets, based on the baseline's current values."""
        self._report(BASELINE, "reading its election settings")
        async with self._open_lab(BASELINE, ()) as harness:
            current = await read_settings(harness)

        roles: set[Role] = set()
        for step in self._experiment.method:
            if step.injects:
                roles.update(_list_target_roles(step))
        if not roles:
            message = "the experiment targets no store or PD member; specify a candidate with --set"
            raise TrialError(message, ExitCode.USAGE)
        lacks_pd_settings = Role.PD in roles and current.pd is None
        lacks_store_settings = Role.STORE in roles and not current.stores
        if lacks_pd_settings or lacks_store_settings:
            message = "the servers did not report their election settings; specify a candidate with --set"
            raise TrialError(message, ExitCode.NOT_RUN)

        settings: list[str] = []
        for role in roles:
            recommendation = recommend_for_pd(current) if role is Role.PD else recommend_for_stores(current)
            if recommendation is not None:
                settings += recommendation.settings
        if not settings:
            message = "the baseline's elections are already short; specify a candidate with --set"
            raise TrialError(message, ExitCode.USAGE)
        return tuple(sorted(settings))

    async def _run_in_lab(self, side: str) -> None:
        """Run the experiment in a new scratch lab, and measure what its settings cost in idle CPU and elections.

        The results are recorded under `side`, which is the baseline or the candidate. Completed measurements are kept
        even if a later step fails.
        """
        costs = self._costs[side]
        async with self._open_lab(side, self._settings[CANDIDATE] if side == CANDIDATE else ()) as harness:
            settings = await read_settings(harness)
            costs.append(TuningCost(settings, idle_cpu_percent=None, pauses=()))
            async with self._record_crashes(harness, side, since=0.0):
                idle_cpu = await measure_idle_cpu(harness)
                costs[-1] = replace(costs[-1], idle_cpu_percent=idle_cpu)
                self._report("idle CPU", "not measured" if idle_cpu is None else f"{idle_cpu:.0f}%", side)
                needs_load = not has_client(harness.session.cluster)
                if needs_load and (refusal := await start_builtin_load(harness.session, lambda *_: None)):
                    raise RefusedError(refusal.reason)
            if self.is_candidate_unsafe():
                return
            await self._run_experiment(harness, side)
            if self.is_candidate_unsafe():
                return
            # Measure the pauses last, because they move leaders away from the experiment's target.
            async with self._record_crashes(harness, side, since=harness.clock.now()):
                for role in _list_changed_roles(self._settings[CANDIDATE]):
                    for seconds in PAUSES_S:
                        await self._measure_pause(harness, side, role, seconds)

    async def _measure_pause(self, harness: RunHarness, side: str, role: Role, seconds: float) -> None:
        trial = PauseTrial(harness, Progress(self._listener), role, seconds)
        try:
            await self.run_trial(trial)
        finally:
            self._rollback = trial.evidence.rollback
        result = trial.result
        if result is None or not trial.evidence.is_complete:
            problem = merge_results(check_lifecycle(trial.evidence)).clause
            code = choose_exit_code(CheckStatus.UNKNOWN, [self._rollback])
            raise TrialError(f"the {side}'s {trial.name} failed: {problem}", code)
        costs = self._costs[side]
        costs[-1] = replace(costs[-1], pauses=(*costs[-1].pauses, result))
        self._report(trial.name, f"{result.lost} of {result.leaders} leaders replaced", side)

    @contextlib.asynccontextmanager
    async def _record_crashes(
        self, harness: RunHarness, side: str, since: float, expected_exits: Sequence[ExpectedExit] = ()
    ) -> AsyncIterator[None]:
        """When the block exits, add the server crashes since `since` to the side's latest `TuningCost`.

        A finished experiment records its own crashes.
        """
        try:
            yield
        finally:
            crashes = await harness.session.list_crashes(since, expected_exits, allows_kills=False)
            cost = self._costs[side][-1]
            lines = (clean_line(crash.summary, 400) for crash in crashes)
            self._costs[side][-1] = replace(cost, crashes=(*cost.crashes, *lines))

    async def _keep_findings(self, harness: RunHarness, side: str, since: float) -> None:
        """Record the violation, crashes and revert of an interrupted experiment, which stores no run."""
        check = harness.session.consistency.state
        if check is not None and check.analysis.verdict is Verdict.VIOLATED:
            self._violating_side = side
        expected_exits = []
        for injection in harness.actor.injections:
            expected_exits += list_expected_exits(injection, since)
        async with self._record_crashes(harness, side, since, expected_exits):
            if harness.actor.live:
                self._rollback = Outcome.PARTIAL  # Until it is verified.
                reverts = await harness.session.operations.revert_all("tuning interrupted", disarm=False)
                self._rollback = find_worst_outcome(reverts)

    async def _run_experiment(self, harness: RunHarness, side: str) -> None:
        runs = self._runs[side]
        first_id = runs[0].id if runs else ""
        began = harness.clock.now()
        try:
            run = await run_experiment(harness, self._experiment, lambda *_: None, first_run_id=first_id)
            stored_run = await find_run(harness.db, run.id)
        except asyncio.CancelledError:
            await self._keep_findings(harness, side, began)
            raise
        self._rollback = run.rollback
        assert stored_run is not None, "a run that has ended is stored"
        runs.append(stored_run)
        self._results.add_run(stored_run, side)
        if run.status is Status.FAILED or run.exit_code in (ExitCode.REFUSED, ExitCode.ROLLBACK):
            raise TrialError(f"the {side} run {run.id} was inconclusive: {clean_line(run.why, 400)}", run.exit_code)
        blocked = f"; transactions blocked for {format_duration(run.tso_stall_s)}" if run.tso_stall_s else ""
        outage = run.outage or ("Client impact was not measured" if run.outage_s is None else "No client outage")
        self._report(label_status(run.status), f"{outage}{blocked}", side)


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
