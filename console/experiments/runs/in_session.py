"""Runs library experiments from the UI, one at a time, and tracks their progress."""

import asyncio
from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path

from console.model.checks import CheckStatus
from console.model.experiment import CriterionVerdict, Experiment, GateResult, Run, Status
from console.model.fault import Outcome
from console.model.injections.fault_record import list_injected_since
from console.model.result_summary import build_unmeasured_summary
from console.model.results.checklist import Checklist
from console.model.results.run_values import Gate
from console.model.session.session_api import RefusedError
from console.model.session.tasks import TEST_RUNNING
from console.model.view import ExperimentEntry, ExperimentRun
from console.reports.run_result import build_run_result, describe_criterion
from console.session.live import Session
from console.storage import Database, StorageError
from console.storage.audit_log import audit
from console.storage.runs import find_run
from console.util.safe_output import clean_line
from console.util.structs import replace
lazy from console.experiments import library
lazy from console.experiments.parser import read_document
lazy from console.experiments.validation import check_experiment

from .harness import RunHarness
lazy from ..run_state import RunState
lazy from .experiment import audit_refusal, find_disarmed_refusal, run_experiment
lazy from .live_status import find_phase_end, read_live_status
lazy from .verification import check_cluster

ReportSender = Callable[[Run], Sequence[str]]  # A blocking call that returns timeline messages.


def install_experiments(session: Session, home: Path, send_report: ReportSender | None = None) -> None:
    """Enable experiments in a session. Does nothing if the session has no database."""
    if session.db is not None:
        session.set_experiments(LibraryExperiments(session, home, session.db, send_report))


class LibraryExperiments:
    """Implements the session's `Experiments` interface for the built-in library.

    `run` is the current or most recent run, or None before the first.
    """

    def __init__(self, session: Session, home: Path, db: Database, send_report: ReportSender | None = None) -> None:
        self._session = session
        self._home = home
        self._db = db
        self._send_report = send_report
        self.run: ExperimentRun | None = None
        self._run_id = ""  # The ID of the last finished run.

    def list_experiments(self) -> tuple[ExperimentEntry, ...]:
        return tuple(_build_entry(e) for e in _load_library())

    def begin(self, name: str) -> None:
        """Start an experiment. Raises RefusedError."""
        experiment = _find_in_library(name)
        if experiment is None:
            raise RefusedError(f"unknown experiment {clean_line(name, 60)}")
        if self.run is not None and self.run.running:
            raise RefusedError(f"{self.run.name} is still running")
        if self._session.view().is_testing:
            raise RefusedError(TEST_RUNNING)
        harness = RunHarness(self._session, self._home)
        actor = harness.actor
        if actor.read_only:
            raise RefusedError(f"this console is read-only: {actor.read_only}")
        if (refusal := find_disarmed_refusal(actor, experiment)) is not None:
            self._session.start_task("experiment refused", audit_refusal(actor, experiment, refusal))
            raise RefusedError(refusal.reason)
        if experiment.max_targets > actor.policy.limit:
            raise RefusedError(f"{name} requires {experiment.max_targets} targets; the limit is {actor.policy.limit}")
        experiment = experiment.add_approver(f"{actor.policy.who}, in the UI")  # Approved by the second `enter`.
        self.run = ExperimentRun(name, self._session.now())
        self._session.start_task("experiment", self._run_experiment(harness, experiment))

    async def confirm_rollback(self) -> None:
        """Confirm the rollback of the last run in the audit log. Raises RefusedError."""

        if self.run is None or not self.run.awaits_confirmation:
            raise RefusedError("no rollback to confirm")
        actor = RunHarness(self._session, self._home).actor
        checks = check_cluster(self._session.view().cluster)
        for check in checks:
            if check.status is CheckStatus.FAIL:
                raise RefusedError(f"not confirmed because a check failed: {check.name}: {check.explanation}")
        row = {
            "id": self._run_id,
            "unchecked": sum(c.status is CheckStatus.UNKNOWN for c in checks),
            "checked": "cluster",
        }
        try:
            await audit.append(self._db, actor.policy.who, "confirm", row)
        except StorageError as error:
            raise RefusedError(f"not confirmed: {error}") from error
        if self.run is not None:
            self.run = replace(self.run, awaits_confirmation=False)
        self._session.report_action(f"confirmed the rollback of run {self._run_id}")

    async def _run_experiment(self, harness: RunHarness, experiment: Experiment) -> None:
        def add_step(event: str, detail: str) -> None:
            if self.run is not None:
                step = (self._session.now(), event, clean_line(detail, 300))
                self.run = replace(self.run, steps=(*self.run.steps, step))

        try:
            run = await run_experiment(harness, experiment, add_step, on_sample=self._update_status)
            stored_run = await find_run(harness.db, run.id)
        except (StorageError, OSError) as error:
            reason = f"failed to save the run: {error}"
            next_step = "Check the data directory with `chaos-console doctor`."
            summary = build_unmeasured_summary(clean_line(reason, 400), next_step)
            result = Checklist(
                id="", task=None, project=harness.project, mode=harness.mode, began_wall=0.0, summary=summary
            )
            if self.run is not None:
                self.run = replace(self.run, status=Status.FAILED.value, result=result)
            self._session.report_action(f"experiment {experiment.name}: EXPERIMENT_FAILED, {reason}")
        else:
            assert stored_run is not None, "a run that has ended is stored"
            records = list_injected_since(self._session.view().fault_records, run.start) if run.samples else []
            if self.run is not None:
                self.run = replace(
                    self.run,
                    status=run.status.value,
                    result=build_run_result(stored_run, records),
                    verdicts=tuple(map(describe_criterion, run.verdicts)),
                    gates=_build_gate_rows(run.gates),
                    report=self._get_report_path(run),
                    awaits_confirmation=bool(run.reverts) and run.rollback is Outcome.COMPLETE,
                )
            self._run_id = run.id
            if self._send_report is not None:
                # Use a separate task so that slow delivery does not delay the next experiment.
                self._session.start_task(f"report {run.id}", self._deliver_report(self._send_report, run))

    async def _deliver_report(self, send_report: ReportSender, run: Run) -> None:
        for message in await asyncio.to_thread(send_report, run):
            self._session.report_action(f"experiment {run.experiment.name}: {clean_line(message, 300)}")

    def _update_status(self, state: RunState) -> None:
        """Update the gauges, criteria and gates from the run's current state."""
        status = read_live_status(state)
        if self.run is not None:
            self.run = replace(
                self.run,
                phase=status.phase,
                phase_ends=find_phase_end(state),
                gauges=status.gauges,
                verdicts=_build_verdict_rows(status.verdicts),
                gates=_build_gate_rows(status.gates),
            )

    def _get_report_path(self, run: Run) -> str:
        return str(self._home / "experiments" / run.id / "report.md")


def _build_verdict_rows(verdicts: Sequence[CriterionVerdict]) -> tuple[tuple[str, str, bool | None], ...]:
    """Return provisional results, without the explanations that would push the gauges off the screen."""
    return tuple(describe_criterion(replace(verdict, meaning="")) for verdict in verdicts)


def _build_gate_rows(gates: Sequence[GateResult]) -> tuple[tuple[str, str, bool | None], ...]:
    return tuple(
        (Gate.find_label(gate.name), clean_line(gate.message, 200), gate.checked_result)
        for gate in gates
        if gate.mandatory
    )


@cache
def _load_library() -> tuple[Experiment, ...]:
    results = (check_experiment(read_document(path)) for path in library.list_files())
    return tuple(e for e in results if isinstance(e, Experiment))


def _find_in_library(name: str) -> Experiment | None:
    for experiment in _load_library():
        if experiment.name == name:
            return experiment
    return None


def _build_entry(experiment: Experiment) -> ExperimentEntry:
    method = tuple(step.summary for step in experiment.method)
    return ExperimentEntry(
        name=experiment.name,
        title=experiment.title,
        type=experiment.type,
        scope=experiment.scope,
        failure=experiment.failure_type,
        targets=experiment.max_targets,
        hypothesis=experiment.hypothesis,
        method=method,
        criteria=experiment.criteria,
        abort_if=(*experiment.abort_if, *(f"{condition} (after the restore)" for condition in experiment.abort_after)),
        duration_s=experiment.duration_s,
    )
