"""Runs an experiment in a session, writes its files, and stores it in the database."""

import asyncio
import json
import time
import uuid
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from console.experiments.analysis import RunSetting, evaluate_run
from console.experiments.chaoslib import chaoslib_runner
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.chaoslib.chaoslib_secrets import remove_inline_secrets
from console.experiments.criteria import add_application_criteria, list_oracles
from console.experiments.file_format import add_lab
from console.experiments.protocol import Execution, SampleListener
from console.experiments.run_state import DiagnosisSummary
from console.experiments.runtime_block import is_dry
from console.faults.actor import Actor
from console.faults.canary_access import LabCanaryAccess
from console.faults.lab import Lab
from console.faults.pd.admin import expect_cluster
from console.faults.safety.guard import describe_disarmed
from console.faults.safety.write_consent import Writer, wait_for_consent
from console.faults.scratch.evidence import read_destroyed_logs
from console.faults.store_status import write_raft_settings
from console.model.clients.client_impact import ClientImpact
from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.consistency import CheckRequest, CheckState
from console.model.crash import Crash
from console.model.experiment import Experiment, HypothesisState, Run, Sample, Status, Step
from console.model.fault import Injection, InjectionRequest, InjectionState, Outcome, Refusal, Revert
from console.model.fault_types import FAULTS
from console.model.incidents.incident import Incident
from console.model.injections.refusal_code import RefusalCode
from console.model.platform import PlatformError
from console.model.results.run_values import RunEvent
from console.model.scratch import ServerSetting
from console.model.servers.election_advice import ElectionSettings
from console.model.session.session_api import RefusedError
from console.model.session.session_events import RunEnded
from console.monitor.detect.crashes import ExpectedExit
from console.monitor.observe.instance_facts import ENVIRONMENT_LABEL
from console.reports.finding_archive import EXPERIMENT_FILE, write_archive
from console.reports.run_report import build_report
from console.storage import Database, runs, started_runs
from console.storage.audit_log import audit
from console.tikv.canary import NO_CLIENT, NOT_WRITTEN, Canary, CanaryError
from console.tikv.cluster_identity import request_cluster_id
from console.util.correlation import use_correlation_id
from console.util.safe_output import clean_line
from console.util.structs import replace

from .client_use import observe_application
from .evidence import collect_evidence, map_roles, read_versions
from .follow_up import escalate_run
from .harness import RunHarness
from .rerun_command import build_rerun_command, describe_conditions, name_source
from .run_files import write_run_files
from .run_load import needs_builtin_load, run_with_load_tool, start_builtin_load
from .session_application import prepare_application, verify_application

StepListener = Callable[[str, str], None]


class SessionContext:
    """Implements `run_state.RunContext` on top of a session."""

    def __init__(self, harness: RunHarness, experiment: Experiment, watched_since: float | None = None) -> None:
        actor = harness.actor
        self._harness = harness
        self._session = harness.session
        self._actor = actor
        self.lab = actor.lab
        self._experiment = experiment
        self._injections: list[Injection] = []
        self._watched_since = harness.clock.now() if watched_since is None else watched_since
        self._was_armed = actor.disarmed == ""
        self._canary = Canary()
        self._canary_cluster = ""  # The ID of the cluster that holds the canary records.
        self._toolkit = chaoslib_runner.ToolkitProcess(experiment.raw, experiment.runtime)
        self._has_controls = '"controls"' in json.dumps(experiment.raw, default=str)

    async def prepare_toolkit(self) -> tuple[str, tuple[str, ...]]:
        """Validate the file with chaoslib, and load its configuration and secrets.

        Returns the reason it cannot run, or an empty string, and the configuration keys that failed to load.
        """
        try:
            complaints = await self._toolkit.list_complaints()
            if complaints:
                return "; ".join(f"{path or 'file'}: {message}" for path, message in complaints), ()
            return "", await self._toolkit.open()
        except RuntimeError as error:
            return f"Chaos Toolkit failed to validate the file: {error}", ()

    async def close_toolkit(self) -> None:
        """Stop the chaoslib subprocess."""
        await self._toolkit.close()

    def now(self) -> float:
        return self._session.now()

    def cluster(self) -> Cluster:
        return self._session.view().cluster

    def list_incidents(self) -> Sequence[Incident]:
        return self._session.view().incidents

    def measure_impact(self, since: float | None = None) -> ClientImpact:
        if since is not None:
            self._harness.pipeline.impact_log.start_test(since)
        return self._session.view().impact

    async def list_crashes(self, expected_exits: Sequence[ExpectedExit], *, allows_kills: bool) -> tuple[Crash, ...]:
        return await self._session.list_crashes(self._watched_since, expected_exits, allows_kills=allows_kills)

    def find_diagnosis(self, incident: str) -> DiagnosisSummary | None:
        for diagnosed in self._harness.pipeline.diagnosed:
            if diagnosed.incident.id == incident:
                diagnosis = diagnosed.diagnosis
                return DiagnosisSummary(diagnosis.fault, diagnosis.component, diagnosis.confidence)
        return None

    def level(self) -> str:
        return self._session.view().level.value

    def find_halt_reason(self) -> str:
        return f"disarmed: {self._actor.disarmed}" if self._was_armed and self._actor.disarmed else ""

    async def sleep(self, seconds: float) -> None:
        await self._harness.clock.sleep(seconds)

    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal:
        # The file's blast radius can only narrow the console's limit.
        narrowed_request = replace(request, limit=self._experiment.max_targets)
        return await self._harness.inject_tracked(narrowed_request, self._injections)

    async def revert(self, reason: str, kind: str = "") -> tuple[Revert, ...]:
        # Concurrent steps can track the same injection.
        ids = list(dict.fromkeys(each.id for each in self._injections if kind in ("", each.kind)))
        return await self._session.operations.revert_injections(ids, reason)

    def is_still_injected(self, injections: Sequence[Injection]) -> bool:
        active_ids = {injection.id for injection in self._actor.live if injection.state is InjectionState.VERIFIED}
        return all(injection.id in active_ids for injection in injections)

    async def perform_activity(self, step: Step) -> str:
        return await self._toolkit.perform_activity(step.raw, step.path)

    async def evaluate_hypothesis(self, sample: Sample, phase: str) -> HypothesisState | None:
        return await self._toolkit.evaluate_hypothesis(sample, phase)

    async def apply_controls(
        self, level: str, scope: str, step: Step | None = None, state: Mapping[str, Any] | None = None
    ) -> None:
        if self._has_controls:
            await self._toolkit.apply_controls(level, scope, step.path if step is not None else "", state)

    async def write_canary(self) -> tuple[bool | None, str]:
        """Write the canary records, and return `(written, reason)`.

        `written` is True on success and False if the write failed. It is None if the records were skipped, because no
        client can write them or writing is not allowed. `reason` is empty on success.
        """
        lab = self._actor.lab
        access = LabCanaryAccess(lab)
        failure = ""
        try:
            if await access.find_load_client() is None:
                return None, NO_CLIENT
            self._canary_cluster = await lab.wait_for("PD").retry(lambda: request_cluster_id(lab.pd))
            consent = await wait_for_consent(lab, Writer.CANARY, is_raw=self._harness.settings.safety.raw)
            if consent.refusal:
                return None, f"canary records are not allowed: {consent.refusal}"
            with expect_cluster(self._canary_cluster):
                await self._canary.write(access)
        except CanaryError as error:
            failure = str(error)
        except PlatformError as error:
            failure = f"{NOT_WRITTEN}: {error}"
        if not self._canary.has_client or not lab.can_execute:
            return None, failure
        return not failure, failure

    async def read_canary(self) -> tuple[bool | None, str]:
        """Verify and remove the canary records. Return `(intact, message)`, with None if they cannot be checked."""
        with expect_cluster(self._canary_cluster):
            answer = await self._canary.read(LabCanaryAccess(self._actor.lab))
            await self._canary.remove(LabCanaryAccess(self._actor.lab))
        return answer

    async def start_check(self) -> CheckState | Refusal:
        check = self._session.consistency
        oracles = list_oracles(self._experiment.criteria)
        try:
            return await check.start(CheckRequest(oracles=oracles, settle_s=self._experiment.recovery_s))
        except RefusedError as error:
            return Refusal(RefusalCode.NO_CHECK, f"failed to start the consistency check: {error}")

    def set_stale_reads(self, on: bool) -> None:
        self._session.consistency.set_stale_reads(on)

    async def set_online(self, setting: ServerSetting) -> None:
        stores = [name for name in self.cluster().stores if setting.servers in ("tikv", name)]
        value = setting.value if isinstance(setting.value, str) else json.dumps(setting.value)
        await self._actor.record_action("set online", stores=stores, key=setting.key, value=value)
        key = setting.key.removeprefix("raftstore.")
        await write_raft_settings(self.lab, {store: {key: value} for store in stores})

    async def stop_check(self) -> CheckState | None:
        return await self._session.consistency.stop()

    async def list_environments(self) -> list[str]:
        """Return the environment labels of all instances in the project."""
        try:
            labels = [instance.labels for instance in await self._actor.lab.list_instances()]
        except PlatformError:  # One timeout must not lose a finished run, and retries would delay an interrupt.
            labels = [instance.labels for instance in self._session.cluster.instances.values()]
        return sorted({each.get(ENVIRONMENT_LABEL, "none") for each in labels})


def create_run_id(wall: float) -> str:
    """Return a new run or campaign ID, made of the UTC start time and a random suffix."""
    return time.strftime("%Y%m%dT%H%M%S", time.gmtime(wall)) + "-" + uuid.uuid4().hex[:6]


def find_disarmed_refusal(actor: Actor, experiment: Experiment) -> Refusal | None:
    """Return a refusal if the console is disarmed, so that the run fails before its baseline instead of after it.

    A run without injections, such as a dry run, does not need the console to be armed.
    """
    injects = any(step.injects and not is_dry(step.raw, experiment.runtime.dry) for step in experiment.method)
    if actor.disarmed and injects:
        return Refusal(RefusalCode.DISARMED, describe_disarmed(actor.disarmed))
    return None


async def audit_refusal(actor: Actor, experiment: Experiment, refusal: Refusal) -> None:
    """Record in the audit log that an experiment was refused before its baseline."""
    await actor.record_action("refused", experiment=experiment.title, code=refusal.code, why=refusal.reason)


async def run_experiment(
    harness: RunHarness,
    experiment: Experiment,
    emit: StepListener,
    run_id: str = "",
    on_sample: SampleListener = lambda _: None,
    watched_since: float | None = None,
    *,
    first_run_id: str = "",
) -> Run:
    """Run an experiment, and save its database rows and files.

    Args:
        run_id: The ID for the run. A new one is generated by default.
        on_sample: Called with the run state at the start and after every sample.
        watched_since: The session time from which crashes count. Defaults to now.
        first_run_id: The ID of the first run, if this run is part of a series.

    Raises:
        StorageError: A row cannot be written. If it is the first row, the run does not start.
    """
    began = time.time()
    run_id = run_id or create_run_id(began)
    folder = harness.home / runs.FOLDER / run_id
    application = harness.session.application.settings
    if application is not None and experiment.breaks:
        criteria = add_application_criteria(experiment.criteria, application.within, verifies=bool(application.verify))
        experiment = replace(experiment, criteria=criteria)
    await started_runs.add_begun_run(
        harness.db, run_id, e=experiment, place=_build_location(harness), began_wall=began, folder=str(folder)
    )
    try:
        context = SessionContext(harness, experiment, watched_since)
        try:
            # The run, its injections, their reverts and the report share one correlation ID.
            with use_correlation_id(run_id):
                if experiment.approved_by:
                    approval = {"id": run_id, "title": experiment.title, "approved_by": experiment.approved_by}
                    await audit.append(harness.db, "experiment", "approval", approval)
                async with harness.session.application.control_verification():
                    return await _run_and_store(
                        context,
                        harness,
                        experiment,
                        folder,
                        emit=emit,
                        began=began,
                        on_sample=on_sample,
                        first_run_id=first_run_id,
                    )
        finally:
            await context.close_toolkit()
    except BaseException as error:
        reason = "interrupted" if isinstance(error, asyncio.CancelledError) else f"{type(error).__name__}: {error}"
        await started_runs.record_failure(harness.db, run_id, clean_line(reason, 300))
        raise


def _build_location(harness: RunHarness) -> started_runs.RunLocation:
    record = str(harness.record_path or "")
    return started_runs.RunLocation(
        harness.project, harness.mode.value, harness.actor.lab.id, harness.actor.policy.owner, record
    )


async def _run_and_store(
    context: SessionContext,
    harness: RunHarness,
    experiment: Experiment,
    folder: Path,
    emit: StepListener,
    began: float,
    on_sample: SampleListener,
    first_run_id: str,
) -> Run:
    """Run the experiment unless it is refused, then evaluate and save the result.

    `began` is a Unix time. The name of `folder` is the run ID.
    """
    session = harness.session
    versions = await read_versions(context.lab)
    file_error, missing_keys = await context.prepare_toolkit()
    session_began = context.now()

    def report_step(event: str, detail: str) -> None:
        message = f"experiment: {RunEvent.find_label(event)}"
        if detail:
            message += f": {clean_line(detail, 300)}"
        session.report_action(message)
        emit(event, detail)

    execution = Execution(experiment, context, report_step, on_sample)
    execution.state.minor_failures += [
        f"failed to load configuration {key}: ${{{key}}} is not substituted" for key in missing_keys
    ]
    state = execution.state
    on_sample(state)

    # Run the phases, unless a precondition fails. An "own lab" is a temporary scratch lab, which has no other users.
    scratch = await harness.find_scratch()
    has_own_lab = scratch is not None and scratch.is_temporary
    refusal = await _find_refusal(harness, experiment, file_error, has_own_lab=has_own_lab)
    if refusal is None:
        try:
            await _run_under_load(harness, execution, report_step)
        finally:
            harness.pipeline.impact_log.end_test()
    else:
        state.refusal = refusal  # Still store a run, which a campaign needs to stop and resume.
    await verify_application(session, state, report_step)

    # Evaluate the final state.
    setting = RunSetting(
        id=folder.name,
        project=harness.project,
        mode=harness.mode.value,
        began_wall=began,
        ended_wall=time.time(),
        environments=await context.list_environments(),
        rerun_command=build_rerun_command(harness, experiment, name_source(experiment), scratch),
        conditions=describe_conditions(harness),
        record=str(harness.record_path or ""),
        elections=ElectionSettings.read(session.cluster),
        tso_stall_s=_read_tso_stall(session.cluster, state.impact, state.began),
    )
    roles = map_roles(session.cluster, versions)
    run = replace(evaluate_run(state, setting), versions=versions, roles=roles, repeats=first_run_id)

    # Save the files and the database row, then announce the result.
    journal = build_journal(run)

    span = (session_began, context.now())
    await asyncio.to_thread(write_run_files, folder, run, journal, harness.record_path, span)
    await session.application.save_logs(folder)
    if run.status is Status.REJECTED:
        await _archive_finding(harness, context.lab, run, folder)
    await store_run(harness.db, run, folder, journal)
    session.emit(RunEnded(session.now(), run))
    if run.rollback is not Outcome.COMPLETE or run.status is Status.REJECTED:
        # `tickets.lab` is not a `Lab`, but the name under which this lab's tickets are stored.
        await escalate_run(harness.db, session.lookups.tickets.lab, folder, run)
    return run


async def _find_refusal(
    harness: RunHarness, experiment: Experiment, file_error: str, *, has_own_lab: bool
) -> Refusal | None:
    """Return why the experiment must not start, or None if it may. Also waits for the session's app, if any."""
    if file_error:
        return Refusal(RefusalCode.INVALID, file_error)
    # `experiment.lab` is the spec of the scratch lab that the file asks for.
    if experiment.lab is not None and not has_own_lab:
        return Refusal(
            RefusalCode.OWN_LAB, "the experiment requires a scratch lab, which only `experiment run` can start"
        )
    refusal = find_disarmed_refusal(harness.actor, experiment)
    if refusal is not None:
        await audit_refusal(harness.actor, experiment, refusal)
        return refusal
    refusal = await prepare_application(harness.session)
    if refusal is None and not has_own_lab:
        return await harness.check_blast_radius(experiment)
    return refusal


async def _run_under_load(harness: RunHarness, execution: Execution, report: StepListener) -> None:
    """Run the experiment's phases, starting the user's load tool or the built-in workload if needed.

    If the load cannot be started, the run is recorded as refused.
    """
    session = harness.session
    state = execution.state
    if state.experiment.breaks:
        await observe_application(harness, report)
    if session.load_tool is not None and not state.experiment.runtime.dry:
        refusal = await run_with_load_tool(harness, state.experiment, execution.run, report)
        state.refusal = refusal or state.refusal
    elif await needs_builtin_load(harness, state.experiment):
        state.refusal = await start_builtin_load(session, report)
        if state.refusal is None:
            try:
                await execution.run()
            finally:
                await session.builtin_load.stop()
    else:
        await execution.run()


def _read_tso_stall(cluster: Cluster, impact: ImpactSummary | None, began: float | None) -> float | None:
    """Return how long transactions were blocked, in seconds, or None if TSO was not probed after the injection."""
    if impact is None or began is None:
        return None
    is_measured = any(each.t > began and each.timestamp_waited_s is not None for each in cluster.reads.rounds)
    return round(impact.blocked_s, 1) if is_measured else None


async def store_run(db: Database, run: Run, folder: Path, journal: dict[str, Any]) -> None:
    """Add a finished run to the database and the audit log. Raises StorageError."""
    await runs.add_run(db, run, str(folder), journal, build_report(run))
    row = {"id": run.id, "title": run.experiment.title, "status": run.status, "rollback": run.rollback}
    await audit.append(db, "experiment", "run", row)


async def _archive_finding(harness: RunHarness, lab: Lab, run: Run, folder: Path) -> None:
    """Write the archive for TiKV maintainers: a rejected run's evidence, and a file and command to reproduce it."""
    evidence = await collect_evidence(lab, {*run.intended, *run.deviated})
    scratch = await harness.find_scratch()
    if scratch is not None and any(FAULTS[step.kind].destroys_data for step in run.experiment.method if step.injects):
        # The running servers belong to the recreated lab, so add the logs of the destroyed one.
        destroyed_logs = await asyncio.to_thread(read_destroyed_logs, scratch)
        evidence = replace(evidence, logs={**evidence.logs, **destroyed_logs})

    archived = run.experiment
    document = remove_inline_secrets(run.experiment.raw)
    if scratch is not None:  # The recipient does not have this lab, so describe it in the file.
        document = add_lab(document, scratch.spec)
        scratch = replace(scratch, is_temporary=True)
        archived = replace(archived, lab=scratch.spec)
    command = build_rerun_command(harness, archived, EXPERIMENT_FILE, scratch)
    await asyncio.to_thread(write_archive, folder, run, document, command, evidence)
