"""Plays the faults of `app test` in a session, one after the other, and watches the application under each."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence

from console.experiments.application_verdict import (
    BUSIEST_STORE,
    ApplicationFault,
    FaultTrial,
    Survival,
    evaluate_trial,
)
from console.faults.revert_procedure import find_worst_outcome
from console.model.application import ApplicationState, Period
from console.model.application_stats import find_cluster_return, is_serving, list_cluster_outages
from console.model.component import SERVER_ROLES
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal
from console.model.health.cluster_level import list_open
from console.model.health.component_health import evaluate_components
from console.model.refusal_code import RefusalCode
from console.model.run_values import RunEvent
from console.observe.supervised_source import run_meanwhile
from console.session.application_controller import NotReadyError
from console.util.correlation import use_correlation_id
from console.util.formatting import format_duration
from console.util.structs import replace

from .application_run import TrialRecord, store_trial
from .harness import RunHarness

CALM_S = 10.0  # in which both serve before a fault, and at least after it; longer than a cut-off leader's lease
PATIENCE_S = 20.0  # beyond `within`, after which a late application counts as stuck
MAX_RECOVERY_S = 120.0  # for the cluster to serve again, or to become steady
MAX_SETTLING_S = 20.0  # for the incident of the last fault to end, so that the next one has its own
DOWN_S = 5.0  # for which the whole cluster stays stopped
FAULT_DURATION_S = 600.0  # the test reverts each fault long before


class _InconclusiveError(Exception):
    """The application cannot be evaluated under this fault. The message says why."""


class ApplicationTest:
    """One test of the session's application.

    Args:
        report: Is told each step, with its detail.
    """

    def __init__(self, harness: RunHarness, report: Callable[[str, str], None]) -> None:
        session = harness.session
        assert session.application.settings is not None
        self._session = session
        self._harness = harness
        self._report = report
        self._within_s = session.application.settings.within
        self._stop_reason = ""  # why no further fault is played

    @property
    def _application(self) -> ApplicationState:
        assert self._session.cluster.application is not None, "it has been ready"
        return self._session.cluster.application

    async def prepare(self) -> None:
        """Wait until the application is ready, and has served steadily. Raises NotReadyError."""
        session = self._session
        session.reading.set_wanted(is_wanted=True)  # they alone tell when the cluster serves
        await session.application.wait_until_ready()
        ready_at = session.now()
        await self._harness.wait_until(
            lambda: self._is_calm(ready_at, CALM_S) or bool(self._application.end), MAX_RECOVERY_S
        )
        if not is_serving(self._application):
            raise await session.application.explain_failure("its probes keep failing with no active fault")

    async def play_faults(self, faults: Sequence[ApplicationFault], *, is_chosen: bool) -> AsyncIterator[FaultTrial]:
        """Yield the row of each fault. Raises StorageError and OSError.

        Args:
            is_chosen: The user has named the faults, so one that cannot work here is refused, and not left out.
        """
        scratch = await self._harness.find_scratch()
        for number, fault in enumerate(faults, 1):
            self._report(f"{number} of {len(faults)}", fault.name)
            if self._stop_reason:
                trial = FaultTrial(fault.name, Survival.NOT_PLAYED, self._stop_reason)
            elif fault.needs_scratch and scratch is None:
                trial = FaultTrial(
                    fault.name, Survival.NOT_PLAYED, "requires a scratch lab", refused=RefusalCode.UNAVAILABLE
                )
            else:
                trial = await self._play_fault(fault)
            yield replace(trial, refused="") if trial.refused == RefusalCode.UNAVAILABLE and not is_chosen else trial

    async def _play_fault(self, fault: ApplicationFault) -> FaultTrial:
        try:
            await self._wait_for_steady_state()
        except _InconclusiveError as error:
            self._stop_reason = str(error)
            return FaultTrial(fault.name, Survival.NOT_JUDGED, self._stop_reason)
        record = TrialRecord(self._harness, fault, self._report)
        with use_correlation_id(record.run_id):
            async with run_meanwhile("samples", record.keep_sampling()):
                trial = await self._run_trial(fault, record)
            if trial.verdict is Survival.NOT_PLAYED:
                return trial
            return await store_trial(record, await self._run_control(trial))

    async def _wait_for_steady_state(self) -> None:
        """Wait until all servers are healthy and the application serves requests. Raises _InconclusiveError."""
        session = self._session
        await self._harness.wait_until(lambda: not list_open(session.view().incidents), MAX_SETTLING_S)
        since = session.now() - CALM_S
        await self._harness.wait_until(lambda: not self._find_unsteadiness(since), MAX_RECOVERY_S)
        if reason := self._find_unsteadiness(since):
            raise _InconclusiveError(f"nothing was injected because {reason}")

    def _find_unsteadiness(self, since: float) -> str:
        cluster = self._session.cluster
        unwell = [health for role in SERVER_ROLES for health in evaluate_components(cluster, role) if not health.well]
        if unwell:
            return f"{unwell[0].name} is {unwell[0].condition.label}: {unwell[0].why}"
        if cluster.reads.pause_reason:
            return f"cluster availability is unknown: {cluster.reads.pause_reason}"
        if self._measure_service(since) < CALM_S:
            return "the cluster is unstable"
        return "" if is_serving(self._application) else "the app is unstable"

    async def _run_trial(self, fault: ApplicationFault, record: TrialRecord) -> FaultTrial:
        session = self._session
        doubt = ""
        injected = Period(session.now(), session.now())

        async def hold(injections: Sequence[Injection]) -> None:
            nonlocal doubt, injected
            began = min(session.now() if each.called is None else each.called for each in injections)
            record.begin_fault(began, injections)
            try:
                await self._hold_fault(fault, injections, record)
            except _InconclusiveError as error:
                doubt = str(error)
            injected = Period(began, session.now())
            record.begin_revert()

        cycle = await self._harness.run_fault(self._build_request(fault), hold, "test finished")
        if isinstance(cycle, Refusal):
            return await self._refuse(fault, cycle)
        record.end_revert(cycle.reverts)
        rollback = find_worst_outcome(cycle.reverts)
        if rollback is not Outcome.COMPLETE:
            self._stop_reason = f"the revert of {fault.name} is {rollback.value}"
            doubt = doubt or self._stop_reason
        elif not await self._watch_recovery(lambda: False):
            doubt = doubt or "cluster recovery was not observed after the revert"
        trial = evaluate_trial(fault, session.cluster, injected, doubt)
        return replace(
            trial,
            target=",".join(each.component for each in cycle.injections),
            began_wall=round(self._harness.clock.wall() - (session.now() - injected.began), 1),
            output=session.application.list_last_lines() if self._application.end else (),
            rollback=rollback,
        )

    def _build_request(self, fault: ApplicationFault) -> InjectionRequest:
        selector = self._find_busiest_store() if fault.selector == BUSIEST_STORE else fault.selector
        return InjectionRequest(
            fault.kind,
            selector,
            duration_s=FAULT_DURATION_S,
            allow_quorum_loss=fault.needs_scratch,
            whole_cluster=fault.needs_scratch,
        )

    def _find_busiest_store(self) -> str:
        stores = self._session.cluster.stores.values()
        rates = {store.name: store.metrics.rates.get("grpc_n", 0.0) for store in stores if store.metrics is not None}
        return max(sorted(rates), key=rates.__getitem__, default="store-with-most-leaders")

    async def _refuse(self, fault: ApplicationFault, refusal: Refusal) -> FaultTrial:
        """Return the row of a fault that was not injected. One that has failed halfway is reverted."""
        if refusal.code != RefusalCode.NOT_APPLIED:
            return FaultTrial(fault.name, Survival.NOT_PLAYED, refusal.reason, refused=refusal.code)
        reverts = await self._session.operations.revert_all("injection failed", disarm=False)
        return FaultTrial(fault.name, Survival.NOT_JUDGED, refusal.reason, rollback=find_worst_outcome(reverts))

    async def _hold_fault(self, fault: ApplicationFault, injections: Sequence[Injection], record: TrialRecord) -> None:
        """Wait as long as the fault has to last. Raises _InconclusiveError."""
        actor = self._harness.actor

        def has_ended() -> bool:
            return not any(each.id == injections[0].id and not each.state.undone for each in actor.injections)

        if not fault.fails_over:
            await self._harness.wait_until(has_ended, DOWN_S)
            return
        has_failed_over = await self._watch_recovery(has_ended)
        if has_ended():
            raise _InconclusiveError("the fault was reverted before the test finished")
        if not has_failed_over:
            raise _InconclusiveError("cluster recovery was not observed during the fault")
        record.add_mark(RunEvent.FAILED_OVER, self._describe_application())

    def _describe_application(self) -> str:
        if self._application.end:
            return f"cluster available; app exited with {self._application.end}"
        return f"cluster available; app {'available' if is_serving(self._application) else 'still down'}"

    async def _watch_recovery(self, is_stopped: Callable[[], bool]) -> bool:
        """Wait until the cluster has served for long enough to judge the application. Returns whether it has."""
        since = self._session.now()
        patience_s = self._within_s + PATIENCE_S

        def can_judge() -> bool:
            needed_s = CALM_S if self._application.end else patience_s
            return self._is_calm(since, CALM_S) or self._measure_service(since) >= needed_s

        await self._harness.wait_until(lambda: can_judge() or is_stopped(), MAX_RECOVERY_S + patience_s)
        return can_judge()

    def _measure_service(self, since: float) -> float:
        """Return for how long the cluster has served without a break, counted from `since` at most."""
        cluster = self._session.cluster
        return cluster.t - find_cluster_return(list_cluster_outages(cluster), Period(since, cluster.t))

    def _is_calm(self, since: float, seconds: float) -> bool:
        """Return whether the application serves, and its probes have met a cluster that served for so long."""
        undecided_s = self._session.cluster.t - self._application.decided_until
        return is_serving(self._application) and self._measure_service(since) - undecided_s >= seconds

    async def _run_control(self, trial: FaultTrial) -> FaultTrial:
        """Start a new process in place of one that is stuck or dead. If that fails too, the old one is not to blame."""
        session = self._session
        if is_serving(self._application) or self._stop_reason:
            return trial
        if not session.application.can_restart:
            self._stop_reason = "the app is stuck, and the console can only restart a command given after `--`"
            return trial
        self._report("control", "restarting the app")
        began = session.now()
        try:
            await session.application.start_anew()
        except NotReadyError as error:
            self._stop_reason = f"after {trial.fault}, {error}"
            verdict = Survival.NOT_JUDGED if trial.verdict is Survival.NEVER else trial.verdict
            return replace(trial, verdict=verdict, control="a restarted process also fails")
        return replace(trial, control=f"a restarted process works within {format_duration(session.now() - began)}")
