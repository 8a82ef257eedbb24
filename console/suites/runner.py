"""The lifecycle of a trial: steady state, inject, hold, revert, recover and collect evidence."""

import asyncio
import math
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Iterable, Sequence

from console.experiments.runs.harness import RunHarness
from console.model.application import Period
from console.model.exit_codes import ExitCode
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal
from console.monitor.detect.crashes import ExpectedExit, list_expected_exits

from .crash_ledger import CrashLedger
from .evidence import Evidence
from .progress import Phase, Progress


class InconclusiveError(Exception):
    """The trial cannot measure what it set out to measure. The message gives the reason."""


class TrialError(Exception):
    """A test cannot start or continue. `code` is the exit code of its command."""

    def __init__(self, message: str, code: ExitCode) -> None:
        super().__init__(message)
        self.code = code


async def defer_interrupt(work: Awaitable[None]) -> None:
    """Finish `work` before re-raising a cancellation. A second cancellation stops it."""
    task = asyncio.ensure_future(work)
    try:
        await asyncio.shield(task)
    except asyncio.CancelledError:
        await task
        raise


class Trial(ABC):
    """One test of a fault. A subclass says what to inject and what to wait for, and `run` does the rest.

    `run` always reverts, and records what it finds in `evidence` as it goes. Judge in a `finally` block, so that an
    interrupted trial keeps its findings::

        try:
            await trial.run()
        finally:
            results.append(merge_results(check_lifecycle(trial.evidence)))

    An instance runs once.
    """

    revert_reason = "test finished"  # Recorded in the journal and the audit log.

    def __init__(self, name: str, harness: RunHarness, progress: Progress) -> None:
        self.name = name
        self.harness = harness
        self.session = harness.session
        self.progress = progress
        self.evidence = Evidence()
        self.crash_ledger = CrashLedger(self.session)  # A series replaces it with its own.
        self._revert_began_by_id: dict[str, float] = {}

    @abstractmethod
    async def prepare(self) -> Iterable[InjectionRequest]:
        """Wait for the steady state, and return the faults to run, one after another. Raises InconclusiveError."""

    @abstractmethod
    async def hold(self, injections: Sequence[Injection]) -> None:
        """Return when the active fault should be reverted. Raises InconclusiveError."""

    async def recover(self) -> str:
        """Wait for the recovery after a complete revert. Return what is still unhealthy, or an empty string."""
        return ""

    async def collect(self) -> None:  # noqa: B027 - optional
        """Gather the remaining evidence, and stop what `prepare` started. Also called after an interrupt."""

    def find_stop_reason(self) -> str:
        """Return why no further trial can run after this one, or an empty string."""
        return ""

    def has_fault_ended(self) -> bool:
        """Return whether something else, such as the kill switch, has reverted the fault that is being held."""
        active_ids = {injection.id for injection in self.harness.actor.live if not injection.state.undone}
        return any(injection.id not in active_ids for injection in self.evidence.unreverted)

    async def run(self) -> None:
        """Run the trial. A cancellation is re-raised once the fault is reverted and the evidence is collected."""
        try:
            await self.run_steps()
        except InconclusiveError as error:
            self.evidence.gap = str(error)
        except asyncio.CancelledError:
            self.evidence.is_interrupted = True
            raise
        except Exception as error:
            self.evidence.gap = f"{type(error).__name__}: {error}"
            raise
        finally:
            await self._finish()

    async def run_steps(self) -> None:
        """Inject, hold and revert each fault. A trial that only observes a disruption overrides this."""
        evidence = self.evidence
        self._enter(Phase.PREPARE)
        for request in await self.prepare():
            if evidence.unrecovered:
                raise InconclusiveError(f"the cluster did not recover: {evidence.unrecovered}")
            try:
                await self._inject_and_hold(request)
            except InconclusiveError:
                await self._revert_and_recover()
                raise
            await self._revert_and_recover()
        evidence.is_complete = bool(evidence.injections)

    async def _inject_and_hold(self, request: InjectionRequest) -> None:
        self._enter(Phase.INJECT)
        try:
            result = await self.harness.inject_tracked(request, self.evidence.injections)
        finally:
            self._extend_fault_period()
        if isinstance(result, Refusal):
            self.evidence.refusal = result
            raise InconclusiveError(result.reason)

        self._enter(Phase.HOLD)
        try:
            await self.hold(result)
        finally:
            self._extend_fault_period()

    def _extend_fault_period(self) -> None:
        now = self.session.now()
        if self.evidence.injections:
            began = min(now if each.called is None else each.called for each in self.evidence.injections)
            self.evidence.fault = Period(began, now)
            self.harness.pipeline.impact_log.start_test(began)

    async def _revert_and_recover(self) -> None:
        if not self.evidence.unreverted:
            return
        self._enter(Phase.REVERT)
        await self._revert()
        if self.evidence.rollback is not Outcome.COMPLETE:
            raise InconclusiveError(f"the revert is {self.evidence.rollback.value}")
        self._enter(Phase.RECOVER)
        self.evidence.unrecovered = await self.recover()

    async def _revert(self) -> None:
        ids = [injection.id for injection in self.evidence.unreverted]
        for injection_id in ids:
            self._revert_began_by_id.setdefault(injection_id, self.session.now())
        if ids:
            self.evidence.reverts += await self.session.operations.revert_injections(ids, self.revert_reason)

    async def _finish(self) -> None:
        """Revert what is still active, and collect the evidence. Only a second interrupt cuts this short."""
        finishing = asyncio.create_task(self._revert_and_collect(), name=f"finish {self.name}")
        if not self.evidence.is_interrupted:
            try:
                await asyncio.shield(finishing)
            except asyncio.CancelledError:
                self.evidence.is_interrupted = True
                await finishing
                raise
        await finishing

    async def _revert_and_collect(self) -> None:
        try:
            await self._revert()  # Before any event, so that a failing listener cannot prevent it.
            self._enter(Phase.CHECK)
            await self.collect()
        finally:
            self.harness.pipeline.impact_log.end_test()
            fault = self.evidence.fault
            expected_exits = [] if fault is None else self.list_expected_exits(fault)
            self.evidence.crashes = await self.crash_ledger.collect(expected_exits)

    def list_expected_exits(self, fault: Period) -> list[ExpectedExit]:
        """Return the server exits that are not crashes."""
        expected_exits = []
        for injection in self.evidence.injections:
            called = fault.began if injection.called is None else injection.called
            revert_began = self._revert_began_by_id.get(injection.id, math.inf)
            for window in list_expected_exits(injection, called):
                expected_exits.append(window._replace(revert_began=revert_began))
        return expected_exits

    def _enter(self, phase: Phase) -> None:
        self.progress.enter_phase(self.name, phase)
