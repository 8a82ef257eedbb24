"""Schedules the app's verify command and interprets its result."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence

import msgspec

from console.model.application import APPLICATION, VERIFY_KIND, DataStatus, ProbeErrorKind, Verification
from console.model.observation import Observation
from console.monitor.impact.lag import (
    is_serving,
    measure_silence,
)
from console.monitor.observe.supervised_source import Emit, Tasks
from console.session.resources import SessionResources
from console.util.structs import replace
from console.workloads.app.logs import ApplicationLogs
from console.workloads.app.verify_command import VerifyAttempt, VerifyCommand

GRACE_S = 20.0  # the lock TTL of client-go; until it expires, an abandoned transaction can block readers
RETRY_PERIOD_S = 3.0
QUIET_S = 10.0  # fault-free time required before an automatic verification
POLL_S = 0.25
_AUTOMATIC_TASK = "automatic verification"
_REJECTIONS = (ProbeErrorKind.RATE_LIMITED, ProbeErrorKind.UNAUTHORIZED)


class DataVerifier:
    """Runs the verify command of a session, and publishes each result as an observation.

    In the dashboard, `verify_after_faults` verifies automatically. A runner verifies at the moments it chooses::

        async with verifier.take_control():
            ...
            verification = await verifier.verify()

    Args:
        pause_probes: Returns a context in which no probe is pending.
        list_pd_endpoints: Returns the `host:port` of each PD member.
        get_sql_endpoint: Returns the app's SQL endpoint, or an empty string.
    """

    def __init__(
        self,
        resources: SessionResources,
        logs: ApplicationLogs,
        feed: Emit,
        *,
        pause_probes: Callable[[], contextlib.AbstractAsyncContextManager[None]],
        list_pd_endpoints: Callable[[], Sequence[str]],
        get_sql_endpoint: Callable[[], str],
    ) -> None:
        assert resources.application is not None
        self._resources = resources
        self._command = VerifyCommand(resources.application, logs)
        self._feed = feed
        self._pause_probes = pause_probes
        self._list_pd_endpoints = list_pd_endpoints
        self._get_sql_endpoint = get_sql_endpoint
        self._tasks = Tasks()
        self._controlling_runners = 0
        self._timeout_s = resources.application.verify_timeout

        # What earlier results have shown. An inconclusive result changes none of these.
        self.has_passed = False  # at least once
        self._last_pass_duration_s = 0.0
        self._covered_injections = frozenset[str]()  # those that began before the last result
        self.is_failing = False  # the last result was a failure
        self._has_known_damage = False  # a failure since the last pass showed damaged data rather than a timeout

    @property
    def is_due(self) -> bool:
        """Whether verification has never passed, or a fault was injected since the last conclusive result."""
        return not self.has_passed or not self._list_injections() <= self._covered_injections

    async def verify(self) -> Verification:
        """Pause the probes and run the command, retrying during the grace period."""
        clock = self._resources.clock
        injections = self._list_injections()
        async with self._pause_probes():
            attempts, last_began = await self._run_with_retries()
        verification = self._evaluate_attempts(attempts, last_began)
        self._remember_result(verification, injections, last_began)

        self._feed(Observation(clock.now(), APPLICATION, VERIFY_KIND, msgspec.to_builtins(verification)))
        actor = self._resources.actor
        if actor is not None:
            await actor.record_action(
                "verify", status=verification.status.value, why=verification.reason, attempts=len(attempts)
            )
        return verification

    async def _run_with_retries(self) -> tuple[list[VerifyAttempt], float]:
        """Run the command until it passes, cannot be run, or the grace period ends.

        Returns the attempts, and the start time of the last one.
        """
        clock = self._resources.clock
        # Known damage gets no grace period, which would otherwise slow down every later fault.
        deadline = clock.now() + (0.0 if self._has_known_damage else GRACE_S)
        attempts: list[VerifyAttempt] = []
        while True:
            began = clock.now()
            attempt = await self._command.run(self._list_pd_endpoints(), self._get_sql_endpoint())
            attempts.append(attempt)
            is_retryable = bool(attempt.error) and attempt.could_run
            if not is_retryable or began >= deadline:
                return attempts, began
            await clock.sleep(min(RETRY_PERIOD_S, deadline - clock.now()))

    def _remember_result(self, verification: Verification, injections: frozenset[str], last_began: float) -> None:
        status = verification.status
        if status is not DataStatus.INCONCLUSIVE:
            self._covered_injections = injections
            self.is_failing = status is not DataStatus.PASSED
        if status is DataStatus.PASSED:
            self._has_known_damage = False
            self._last_pass_duration_s = self._resources.clock.now() - last_began
            self.has_passed = True
        elif verification.shows_damage:
            self._has_known_damage = True

    def _evaluate_attempts(self, attempts: Sequence[VerifyAttempt], last_began: float) -> Verification:
        last = attempts[-1]
        if not last.error:
            failed = [attempt for attempt in attempts if attempt.error]
            quoted = failed[-1] if failed else last
            return Verification(DataStatus.PASSED, quoted.error, quoted.output, len(attempts))

        application = self._resources.pipeline.cluster.application
        impact = self._resources.pipeline.measure_impact()
        is_app_down = application is not None and bool(application.end or measure_silence(impact))
        failure = Verification(
            status=DataStatus.FAILED,
            reason=last.error,
            output=last.output,
            attempts=len(attempts),
            was_app_down=is_app_down,
            has_timed_out=last.has_timed_out,
        )
        if self._has_known_damage:
            return replace(failure, status=DataStatus.STILL_FAILING)
        explanation = self._find_other_explanation(failure, last_began) if last.could_run else "it did not start"
        if explanation:
            return replace(failure, status=DataStatus.INCONCLUSIVE, reason=f"{last.error}; {explanation}")
        if self.is_failing:
            caveat = "the previous verification also failed, so an earlier fault may be the cause"
            return replace(failure, reason=f"{last.error}; {caveat}")
        return failure

    def _find_other_explanation(self, result: Verification, began: float) -> str:
        """Return a more likely explanation for a failure than damaged data, or an empty string."""
        cluster = self._resources.pipeline.cluster
        rounds = (each for each in cluster.reads.rounds if each.t >= began - each.seconds)
        if any(each.is_stall or each.is_timestamp_stall for each in rounds):
            return "the cluster was unavailable"
        application = cluster.application
        if application is not None:
            if any(each.error for each in application.sql_rounds if each.t >= began):
                return "TiDB was unavailable"
            if result.was_app_down and application.error_kind in _REJECTIONS:
                return "the app was rejecting requests"
        if result.has_timed_out and self.is_failing:
            return "it also failed before this fault"
        # The data grows after each fault, so a slow run is followed by a slower one.
        if result.has_timed_out and self._last_pass_duration_s > self._timeout_s / 2:
            return f"the previous run already took {self._last_pass_duration_s:.0f}s, so raise --verify-timeout"
        return ""

    @contextlib.asynccontextmanager
    async def take_control(self) -> AsyncIterator[None]:
        """Suspend automatic verification during a block."""
        self._controlling_runners += 1
        try:
            await self._tasks.stop(_AUTOMATIC_TASK)
            yield
        finally:
            self._controlling_runners -= 1

    async def verify_after_faults(self) -> None:
        """Run the verify command after each recovery, until canceled. A new fault cancels a running verification."""
        clock = self._resources.clock
        actor = self._resources.actor
        quiet_since = clock.now()
        while True:
            await clock.sleep(POLL_S)
            has_active_fault = actor is not None and bool(actor.live)
            if self._controlling_runners or has_active_fault:
                await self._tasks.stop(_AUTOMATIC_TASK)
                quiet_since = clock.now()
            elif _AUTOMATIC_TASK in self._tasks or not self.is_due:
                quiet_since = clock.now()  # the quiet time counts only while a verification is waiting to start
            elif clock.now() - quiet_since >= QUIET_S and self._is_app_serving():
                self._tasks.start(_AUTOMATIC_TASK, self.verify())
                quiet_since = clock.now()

    async def close(self) -> None:
        """Stop any running verification."""
        await asyncio.gather(self._tasks.close(), self._command.stop())

    def _is_app_serving(self) -> bool:
        application = self._resources.pipeline.cluster.application
        return application is not None and is_serving(application, self._resources.pipeline.measure_impact())

    def _list_injections(self) -> frozenset[str]:
        actor = self._resources.actor
        if actor is None:
            return frozenset()
        return frozenset(injection.id for injection in actor.injections)
