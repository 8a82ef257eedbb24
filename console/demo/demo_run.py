"""Stores a demo in the same format as an experiment run.

The demo's output lines become the run's events. The hypothesis is that the fault is detected and the cluster recovers.
"""

import asyncio
import shutil
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from msgspec import Struct

from console import __version__
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.criteria import parse_criterion
from console.experiments.criterion_metrics import RunMeasures
from console.experiments.hardening import advise_on_outage
from console.experiments.outage import describe_outage, summarize_outage
from console.experiments.runs.experiment import create_run_id
from console.experiments.runs.run_files import write_run_files
from console.faults.revert.revert_procedure import find_worst_outcome
from console.model.advice import Advice
from console.model.checks import CheckStatus
from console.model.clients.impact_summary import ImpactSummary
from console.model.exit_codes import ExitCode
from console.model.experiment import CriterionVerdict, Experiment, Run, RunMark, Sample, Status, find_check_status
from console.model.fault import Outcome, Revert
from console.model.injections.fault_record import FaultRecord
from console.model.injections.user_command import COMMAND
from console.model.result_summary import REVERT_STEP, ResultSummary
from console.model.results.run_values import RunEvent
from console.model.servers.election_advice import ElectionSettings
from console.model.session.listed_rows import DEMO_TITLE_PREFIX
from console.model.view import Mode, View
from console.session.live import Session
from console.storage import Database, runs
from console.suites.app.advice import build_advice, list_advice
from console.suites.app.result import FaultTrial
from console.util.formatting import compact_units, pluralize
from console.util.structs import replace

DEMO_HYPOTHESIS = "The fault is detected, and the cluster returns to steady state."
APP_HYPOTHESIS = "The fault is detected, and both the cluster and the app recover."
RECOVERY_CRITERION = "recovery < 90s"
REPORT_STEP = "One-page report: `chaos-console report --session last --html report.html`"


class DemoEnd(Struct, frozen=True):
    """The outcome of a demo.

    `deviations` lists unexpected results, any of which fails the demo. `skipped` lists waits that were cut short, which
    do not. `fault_s` is the longest duration limit among the demo's faults.
    """

    code: int
    deviations: Sequence[str]
    reverts: Sequence[Revert]
    skipped: Sequence[str] = ()
    detect_s: float = 30.0  # The detection timeout.
    fault_s: float = 0.0
    app_trial: FaultTrial | None = None  # Set only if the demo evaluates an app.
    judged_ids: Sequence[str] | None = None  # An injection of each round. None judges the latest fault.
    unrun_count: int = 0  # The commands that the simulator did not run.


@dataclass
class DemoRun:
    """Collects a demo's output lines while it runs."""

    name: str  # The script name.
    title: str  # The script title.
    max_targets: int
    rerun_command: str
    began_wall: float = field(default_factory=time.time)
    marks: list[RunMark] = field(default_factory=list)

    def add_line(self, t: float, chapter: str, line: str) -> None:
        """Record a chapter's output line at session time `t`."""
        self.marks.append(RunMark(t, chapter, line))


class _FaultResult(Struct, frozen=True):
    """The measurements of one fault, or the worst of several. The defaults describe a demo that injected nothing."""

    count: int = 0
    title: str = ""
    unmet: tuple[str, ...] = ()  # The criteria that failed or were not measured.
    detection_times: tuple[tuple[str, float], ...] = ()  # Seconds after the injection, by source.
    detection_s: float | None = None
    recovery_s: float | None = None
    verdicts: tuple[CriterionVerdict, ...] = ()
    deviated: tuple[str, ...] = ()
    diagnosis_marks: str = ""
    impact: ImpactSummary | None = None
    steady_before: bool | None = None
    steady_after: bool | None = None


def list_judged_records(session: Session, demo_end: DemoEnd) -> list[FaultRecord]:
    if demo_end.judged_ids is None:
        return list(filter(None, [session.tracker.latest_injected]))
    return list(filter(None, map(session.tracker.find_record, demo_end.judged_ids)))


def _name_round(record: FaultRecord) -> str:
    return next((each.title for each in record.injections if each.title), record.title)


def _build_marks(demo: DemoRun, records: Sequence[FaultRecord]) -> tuple[RunMark, ...]:
    """Return the demo's lines, plus the injection and revert events that reports use for the fault duration."""
    marks = [*demo.marks]
    for record in records:
        marks.append(RunMark(record.began, RunEvent.INJECTED, record.title))
        if record.reverted is not None:
            marks.append(RunMark(record.reverted, RunEvent.REVERT_STARTED, record.title))
    return tuple(sorted(marks, key=lambda m: m.t))


def _build_samples(view: View, records: Sequence[FaultRecord]) -> tuple[Sample, ...]:
    """Build samples of client metrics and deviating components from before, during and after the faults."""

    def find_phase(t: float) -> str:
        begun = [record for record in records if record.began <= t]
        if not begun:
            return "baseline"
        return "fault" if any(record.reverted is None or t < record.reverted for record in begun) else "recovery"

    def list_deviating(t: float) -> tuple[str, ...]:
        components = set[str]()
        for incident in view.incidents:
            has_ended = incident.ended is not None and incident.ended < t
            if incident.began <= t and not has_ended:
                components.update(incident.components)
        return tuple(sorted(components))

    load = view.cluster.workload
    samples = []
    for interval in load.intervals:
        latency_ms = None if interval.mean_us is None else interval.mean_us / 1000
        sample = Sample(
            interval.t,
            find_phase(interval.t),
            interval.ops,
            latency_ms,
            deviating=list_deviating(interval.t),
            counted_by=load.counted_by,
        )
        samples.append(sample)
    return tuple(samples)


def _evaluate_criteria(
    demo_end: DemoEnd, samples: Sequence[Sample], detection_s: float | None, recovery_s: float | None
) -> tuple[CriterionVerdict, ...]:
    run_measures = RunMeasures(samples, detection_s, recovery_s, incidents=0, affected=0)
    wanted_criteria = (f"detection < {demo_end.detect_s:g}s", RECOVERY_CRITERION)
    return tuple(parse_criterion(text).evaluate(run_measures) for text in wanted_criteria)


def _decide_status(demo_end: DemoEnd, fault: _FaultResult, view: View) -> tuple[Status, str]:
    if demo_end.code == ExitCode.INTERRUPTED and not demo_end.deviations:
        return Status.FAILED, "the demo was stopped before its end"
    unreverted = [
        f"the revert of {revert.kind} on {revert.component} is incomplete"
        for revert in demo_end.reverts
        if revert.outcome is not Outcome.COMPLETE
    ]
    unrun = [f"{pluralize(demo_end.unrun_count, 'command')} not run on the simulator"] if demo_end.unrun_count else []
    if problems := [*unreverted, *demo_end.deviations, *fault.unmet, *(() if fault.count else unrun)]:
        return Status.FAILED, "; ".join(problems)
    if demo_end.code:
        return Status.FAILED, f"exited with code {demo_end.code}"
    if demo_end.app_trial is not None and demo_end.app_trial.verdict.is_failure:
        return Status.REJECTED, demo_end.app_trial.reason
    if not fault.count:
        return Status.CONFIRMED, "demo completed"
    subject = {1: "the fault was", 2: "both faults were"}.get(fault.count, f"all {fault.count} faults were")
    unchecked = [] if _is_data_checked(view) else ["the data was not checked"]
    return Status.CONFIRMED, "; ".join([f"{subject} detected, and the cluster recovered", *unchecked, *unrun])


def _is_data_checked(view: View) -> bool:
    cluster = view.cluster
    checks = filter(None, (*cluster.earlier_checks, cluster.consistency))
    is_verified = cluster.application is not None and bool(cluster.application.verifications)
    return is_verified or any(check.analysis.checked for check in checks)


def _measure_faults(
    session: Session, view: View, records: Sequence[FaultRecord], samples: Sequence[Sample], demo_end: DemoEnd
) -> _FaultResult:
    """Return the criteria of every round, with the figures of the one that stalled clients the longest."""
    results = [_measure_fault(session, view, record, samples, demo_end) for record in records]
    if len(results) < 2:
        return results[0] if results else _FaultResult()
    worst = max(results, key=lambda result: (result.impact and result.impact.stalled_s) or 0.0)
    return replace(
        worst,
        count=len(results),
        title=", ".join(result.title for result in results),
        verdicts=tuple(verdict for result in results for verdict in result.verdicts),
        unmet=tuple(
            f"{_name_round(record)}: {text}"
            for record, result in zip(records, results, strict=True)
            for text in result.unmet
        ),
        deviated=results[0].deviated,  # It covers all later incidents.
        steady_after=all(result.steady_after for result in results),
    )


def _measure_fault(
    session: Session, view: View, record: FaultRecord, samples: Sequence[Sample], demo_end: DemoEnd
) -> _FaultResult:
    detection_times = tuple((lane, t - record.began) for lane, t in record.lanes if t is not None)
    detection_s = min((delay_s for _, delay_s in detection_times), default=None)

    recovery_s = None
    ended = record.reverted or record.ended  # A restart ends without a revert.
    if record.healthy is not None and ended is not None:
        recovery_s = max(0.0, record.healthy - ended)

    deviated = set[str]()
    for incident in view.incidents:
        if incident.ended is None or incident.ended >= record.began:
            deviated.update(incident.components)

    diagnosis_marks = ""
    diagnosis = session.diagnoser.find_run(record.incident)
    if diagnosis is not None and diagnosis.score is not None:
        diagnosis_marks = diagnosis.score.format_marks()

    verdicts = _evaluate_criteria(demo_end, samples, detection_s, recovery_s)
    unmet = tuple(
        f"{compact_units(verdict.criterion)} {'was not measured' if verdict.passed is None else 'failed'}"
        for verdict in verdicts
        if not verdict.passed
    )
    return _FaultResult(
        count=1,
        unmet=("the fault was not detected",) if detection_s is None else unmet,
        title=record.title,
        detection_times=detection_times,
        detection_s=detection_s,
        recovery_s=recovery_s,
        verdicts=verdicts,
        deviated=tuple(sorted(deviated)),
        diagnosis_marks=diagnosis_marks,
        impact=record.impact,
        steady_before=True,
        steady_after=record.healthy is not None,
    )


def _build_experiment(session: Session, demo: DemoRun, demo_end: DemoEnd, target: str) -> Experiment:
    return Experiment(
        title=f"{DEMO_TITLE_PREFIX}{demo.title}",
        description="Guided demo run by `chaos-console demo`.",
        type="demo",
        target=target,
        hypothesis=DEMO_HYPOTHESIS if demo_end.app_trial is None else APP_HYPOTHESIS,
        environment=session.mode.value.lower(),
        max_targets=demo.max_targets,
        duration_s=demo_end.fault_s,
        rollback_plan=(),
        method=(),
        raw={"title": demo.title, "description": DEMO_HYPOTHESIS, "method": []},
        source=demo.name,
        failure_type="demo",
    )


def judge_demo(session: Session, demo_end: DemoEnd) -> ResultSummary:
    """Return the verdict that the demo's stored run will have, with the cause of the impact and what to try next."""
    view = session.view()
    records = list_judged_records(session, demo_end)
    fault = _measure_faults(session, view, records, _build_samples(view, records), demo_end)
    run_status, reason = _decide_status(demo_end, fault, view)
    status = find_check_status(run_status) or CheckStatus.UNKNOWN
    if demo_end.app_trial is not None:
        advice: tuple[Advice, ...] = (build_advice(demo_end.app_trial),)
        next_step = "To test your own app, see `chaos-console app test --help`"
    else:
        advice = tuple(
            Advice(why=cause, scenarios=(_name_round(record),) if len(records) > 1 else ())
            for record in records
            if (cause := _describe_cause(record))
        )
        options = "--sim --tidb 2" if session.mode is Mode.SIMULATED else "--help"
        next_step = f"Test a whole cluster: `chaos-console cluster test {options}`"
    next_steps: tuple[str, ...] = (next_step,)
    if session.db is not None:
        next_steps = (REPORT_STEP,) if len(records) > 1 else (REPORT_STEP, next_step)
    if find_worst_outcome(demo_end.reverts) is not Outcome.COMPLETE:
        status, next_steps = CheckStatus.FAIL, (REVERT_STEP,)
    return ResultSummary(status=status, reason=reason, advice=advice, next_steps=next_steps)


def _describe_cause(record: FaultRecord) -> str:
    diagnosis = record.diagnosis
    if diagnosis is None or diagnosis.sections is None or record.is_misdiagnosed:
        return ""
    if diagnosis.sql is not None:
        return diagnosis.sql.headline
    return " ".join(diagnosis.sections.cause[:2])


def _build_run(session: Session, demo: DemoRun, demo_end: DemoEnd, recording: Path | None) -> Run:
    view = session.view()
    records = list_judged_records(session, demo_end)
    samples = _build_samples(view, records)
    fault = _measure_faults(session, view, records, samples, demo_end)
    status, reason = _decide_status(demo_end, fault, view)
    reverts = demo_end.reverts
    intended = set[str]()
    for revert in reverts:
        intended.update(fault.deviated if revert.kind == COMMAND else revert.component.split(","))
    length_s = max(0.0, session.now() - demo.marks[0].t) if demo.marks else 0.0
    impact = fault.impact
    outage_s, outage = summarize_outage(impact)
    if demo_end.app_trial is None:
        advice = advise_on_outage(impact or ImpactSummary(), ElectionSettings.read(view.cluster))
    else:
        advice = list_advice([demo_end.app_trial])
    return Run(
        id=create_run_id(demo.began_wall),
        experiment=_build_experiment(session, demo, demo_end, fault.title),
        status=status,
        rollback=find_worst_outcome(reverts),
        why=reason,
        project=session.project,
        mode=session.mode.value,
        began_wall=demo.began_wall,
        ended_wall=demo.began_wall + length_s,  # Cluster time, which runs faster in a simulation.
        samples=samples,
        verdicts=fault.verdicts,
        marks=_build_marks(demo, records),
        intended=tuple(sorted(intended)),
        deviated=fault.deviated,
        unexpected=(*demo_end.deviations, *demo_end.skipped, *describe_outage(impact)),
        detection_s=fault.detection_s,
        seen=fault.detection_times,
        explained=fault.diagnosis_marks,
        advice=tuple(advice),
        recovery_s=fault.recovery_s,
        outage_s=outage_s,
        slow_tail_s=None if impact is None or outage_s is None else round(impact.slow_tail_s, 1),
        outage=outage,
        periods=() if impact is None else impact.periods,
        apps={} if impact is None else impact.apps,
        steady_before=fault.steady_before,
        steady_after=fault.steady_after,
        reverts=tuple(f"{r.kind} on {r.component}: {r.outcome.value}, {r.detail}" for r in reverts),
        record=str(recording or ""),
        rerun_command=demo.rerun_command,
        how=f"chaos-console {__version__}",
    )


async def store_demo_run(db: Database, session: Session, home: Path, demo: DemoRun, demo_end: DemoEnd) -> Run:
    """Save the demo's database row and files. Raises StorageError or OSError."""
    recording = session.recording.path if session.recording else None
    run = _build_run(session, demo, demo_end, recording)
    folder = home / "experiments" / run.id
    data = build_journal(run)
    await asyncio.to_thread(write_run_files, folder, run, data, recording, (0.0, session.now()))
    await runs.add_run(db, run, str(folder), data)
    return run


async def remove_demo_run(db: Database, home: Path, run: Run) -> None:
    """Delete the row and files written by `store_demo_run`. Raises StorageError or OSError."""
    await runs.remove_run(db, run.id)
    await asyncio.to_thread(shutil.rmtree, home / "experiments" / run.id)
