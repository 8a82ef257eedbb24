"""Stores each `app test` fault as a run, so that it is available to reports, JUnit and `experiment compare`."""

import asyncio
import time
from collections.abc import Callable, Sequence

from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.criteria import Criterion, evaluate_verification, take_sample
from console.experiments.criterion_metrics import CRITERION_METRICS, LAG_METRIC
from console.experiments.runs.evidence import map_roles, read_versions
from console.experiments.runs.experiment import create_run_id, store_run
from console.experiments.runs.harness import RunHarness
from console.experiments.runs.rerun_command import describe_conditions, list_cluster_options
from console.experiments.runs.run_files import write_run_files
from console.experiments.runs.session_application import list_application_options
from console.faults.scratch.record import ScratchRecord
from console.model.application import DataStatus
from console.model.experiment import STATUS_BY_CHECK, CriterionVerdict, Experiment, Run, RunMark, Sample
from console.model.fault import Injection, Revert
from console.model.fault_types import FAULTS
from console.model.results.run_values import RunEvent
from console.suites.evidence import Evidence
from console.suites.proxy_advice import SqlProxy
from console.util.formatting import join_words, pluralize
from console.util.structs import replace

from .advice import list_advice
from .faults import ApplicationFault
from .result import FaultTrial, Survival

SAMPLE_PERIOD_S = 1.0


class TrialRecord:
    """Collects the samples and events of one fault while it runs.

    Args:
        report: Called with each event and its detail.
    """

    def __init__(self, harness: RunHarness, fault: ApplicationFault, report: Callable[[str, str], None]) -> None:
        self.harness = harness
        self.session = harness.session
        self.fault = fault
        self.began_wall = time.time()
        self.run_id = create_run_id(self.began_wall)
        self.samples: list[Sample] = []
        self.marks: list[RunMark] = []
        self.injections: Sequence[Injection] = ()
        self.reverts: Sequence[Revert] = ()
        self._report = report
        self._phase = "fault"

    def begin(self) -> None:
        """Take the baseline sample, just before the injection."""
        self.began_wall = time.time()
        self.samples.append(self._take_sample("baseline"))

    def _take_sample(self, phase: str) -> Sample:
        view = self.session.view()
        return take_sample(view.cluster, view.now, phase, view.incidents, view.level.value)

    async def keep_sampling(self) -> None:
        """Take a sample every second until canceled."""
        while True:
            await self.harness.clock.sleep(SAMPLE_PERIOD_S)
            self.samples.append(self._take_sample(self._phase))

    def add_mark(self, event: str, detail: str, t: float | None = None) -> None:
        """Record and report an event. `t` defaults to now."""
        self.marks.append(RunMark(self.session.now() if t is None else t, event, detail))
        self._report(event, detail)

    def begin_fault(self, t: float, injections: Sequence[Injection]) -> None:
        self.injections = injections
        components = ", ".join(injection.component for injection in injections)
        self.add_mark(RunEvent.INJECTED, f"{self.fault.kind} on {components}", t)

    def begin_revert(self) -> None:
        self.marks.append(RunMark(self.session.now(), RunEvent.REVERT_STARTED))

    def end_revert(self, reverts: Sequence[Revert]) -> None:
        """Record the revert results and switch to the recovery phase."""
        self.reverts = reverts
        self._phase = "recovery"
        self.add_mark(RunEvent.REVERT_FINISHED, ", ".join(dict.fromkeys(revert.outcome.value for revert in reverts)))


async def store_trial(record: TrialRecord, trial: FaultTrial, evidence: Evidence, proxy: SqlProxy) -> FaultTrial:
    """Save the trial as a run, with its files, and return it with the run ID. Raises StorageError or OSError."""
    session = record.session
    harness = record.harness
    record.marks.append(RunMark(session.now(), trial.verdict.value, trial.reason))
    run = _build_run(record, trial, await harness.find_scratch())
    versions = await read_versions(harness.actor.lab)
    run = replace(run, versions=versions, roles=map_roles(session.cluster, versions), crashes=evidence.crashes or ())
    assert session.application.settings is not None
    run = replace(run, advice=tuple(list_advice([trial], proxy, session.application.settings.command)))
    folder = harness.home / "experiments" / run.id
    journal = build_journal(run)
    await asyncio.to_thread(write_run_files, folder, run, journal, harness.record_path, (run.start, session.now()))
    logs = await session.application.save_logs(folder)
    await store_run(harness.db, run, folder, journal)
    return replace(trial, run=run.id, logs=tuple(map(str, logs)))


def _build_run(record: TrialRecord, trial: FaultTrial, scratch: ScratchRecord | None) -> Run:
    harness = record.harness
    application = record.session.application.settings
    assert application is not None
    detection_times = _list_detection_times(record)
    command = ["chaos-console app test --only", trial.fault, *list_cluster_options(harness, scratch)]
    targets = tuple(sorted(injection.component for injection in record.injections))
    deviated: set[str] = set()
    for sample in record.samples:
        deviated.update(sample.deviating)
    effects = [f"stalled for {trial.longest_stall_s:.0f}s"] if trial.stalls else []
    effects += [f"failed {pluralize(failed, 'request')}"] if (failed := trial.errors + trial.timeouts) else []
    return Run(
        id=record.run_id,
        experiment=_build_experiment(record, trial, application.within),
        status=STATUS_BY_CHECK[trial.verdict.status],
        rollback=trial.rollback,
        why=_explain_verdict(trial),
        project=harness.project,
        mode=harness.mode.value,
        began_wall=record.began_wall,
        ended_wall=time.time(),
        samples=tuple(record.samples),
        verdicts=(_build_lag_verdict(trial, application.within), evaluate_verification(trial.data)),
        marks=tuple(record.marks),
        intended=targets,
        deviated=tuple(sorted(deviated)),
        detection_s=min((seconds for _, seconds in detection_times), default=None),
        seen=detection_times,
        unexpected=_list_unexpected_output(trial),
        reverts=tuple(f"{r.kind} on {r.component}: {r.outcome.value}, {r.detail}" for r in record.reverts),
        steady_before=True,
        steady_after=trial.application_back_s is not None,
        record=str(harness.record_path or ""),
        rerun_command=" ".join([*command, *list_application_options(application)]),
        how=describe_conditions(harness),
        outage_s=trial.outage_s,
        outage=f"The app {join_words(effects)}" if effects else "",
    )


def _list_detection_times(record: TrialRecord) -> tuple[tuple[str, float], ...]:
    """Return each source that detected the fault, with the seconds that it took."""
    fault = record.session.tracker.latest_injected if record.injections else None
    if fault is None:
        return ()
    return tuple((source, t - fault.began) for source, t in fault.lanes if t is not None)


def _list_unexpected_output(trial: FaultTrial) -> tuple[str, ...]:
    lines = [f"app output: {line}" for line in (*trial.panics, *trial.output, *trial.control_output)]
    if trial.data.status is DataStatus.FAILED:
        lines += [f"verify output: {line}" for line in trial.data.output]
    return tuple(lines)


def _build_experiment(record: TrialRecord, trial: FaultTrial, within_s: float) -> Experiment:
    title = f"Application: {record.fault.title}"
    hypothesis = f"The app recovers within {within_s:g}s of cluster recovery."
    return Experiment(
        title=title,
        description="Run by `chaos-console app test`.",
        type="application",
        target=trial.target,
        hypothesis=hypothesis,
        environment=record.harness.mode.value.lower(),
        max_targets=max(1, len(record.injections)),
        duration_s=max((injection.expires_wall - injection.began_wall for injection in record.injections), default=0.0),
        rollback_plan=(),
        method=(),
        raw={"title": title, "description": hypothesis, "method": []},
        source=trial.fault,
        failure_type=FAULTS[record.fault.kind].failure_type,
    )


def _explain_verdict(trial: FaultTrial) -> str:
    data_note = ""
    if trial.data.status is DataStatus.FAILED and trial.data.output:
        data_note = f"verify output: {trial.data.output[-1]}"
    elif trial.data.status in (DataStatus.NOT_CHECKED, DataStatus.STILL_FAILING):
        data_note = "app data was not checked"
    is_label_redundant = trial.verdict is Survival.NOT_JUDGED  # The run's status already says so.
    reason = trial.reason if is_label_redundant else f"{trial.verdict.label}: {trial.reason}"
    return "; ".join(filter(None, (reason, trial.control, data_note)))


def _build_lag_verdict(trial: FaultTrial, within_s: float) -> CriterionVerdict:
    criterion = str(Criterion(LAG_METRIC, "<=", within_s))
    meaning = CRITERION_METRICS[LAG_METRIC].help
    if trial.verdict is Survival.NOT_JUDGED or trial.lag_s is None:
        return CriterionVerdict(criterion, "not measured", None, meaning)
    actual = f"{trial.lag_s:g}s"
    if trial.application_back_s is None:
        actual += " or more"
    if trial.verdict in (Survival.VERIFY_FAILED, Survival.SERVER_CRASHED):  # These say nothing about the lag.
        is_in_time = trial.lag_s <= within_s
    else:
        is_in_time = trial.verdict is Survival.SURVIVED
    return CriterionVerdict(criterion, actual, is_in_time, meaning)
