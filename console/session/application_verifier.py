"""Schedules the app's verify command and interprets its result."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence

import msgspec

from console.application.logs import ApplicationLogs
from console.application.verify_command import VerifyAttempt, VerifyCommand
from console.impact.lag import (
    is_serving,
    measure_silence,
)
from console.model.application import APPLICATION, VERIFY_KIND, DataStatus, ProbeErrorKind, Verification
from console.model.observation import Observation
from console.observe.supervised_source import Emit, Tasks
from console.util.structs import replace

from .resources import SessionResources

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
        self._runners = 0
        self._timeout_s = resources.application.verify_timeout
        self._passing_s = 0.0  # duration of the last passing run
        self._covered_injections = frozenset[str]()
        self.is_failing = False  # the last conclusive result was a failure
        self._has_known_damage = False  # that failure showed damaged data rather than a timeout
        self.has_passed = False  # at least once

    @property
    def is_due(self) -> bool:
        """Whether verification has never passed, or a fault was injected since the last conclusive result."""
        return not self.has_passed or not self._list_injections() <= self._covered_injections

    async def verify(self) -> Verification:
        """Pause the probes and run the command, retrying during the grace period."""
        clock = self._resources.clock
        injections = self._list_injections()
        async with self._pause_probes():
            # Known damage gets no grace period, which would otherwise slow down every later fault.
            deadline = clock.now() + (0.0 if self._has_known_damage else GRACE_S)
            attempts: list[VerifyAttempt] = []
            while True:
                began = clock.now()
                attempt = await self._command.run(self._list_pd_endpoints(), self._get_sql_endpoint())
                attempts.append(attempt)
                is_retryable = bool(attempt.error) and attempt.could_run
                if not is_retryable or began >= deadline:
                    break
                await clock.sleep(min(RETRY_PERIOD_S, deadline - clock.now()))
        verification = self._evaluate_attempts(attempts, began)
        status = verification.status
        if status is not DataStatus.INCONCLUSIVE:
            self._covered_injections = injections
            self.is_failing = status is not DataStatus.PASSED
        if status is DataStatus.PASSED:
            self._has_known_damage = False
            self._passing_s = clock.now() - began
            self.has_passed = True
        elif verification.shows_damage:
            self._has_known_damage = True
        self._feed(Observation(clock.now(), APPLICATION, VERIFY_KIND, msgspec.to_builtins(verification)))
        actor = self._resources.actor
        if actor is not None:
            await actor.record_action("verify", status=status.value, why=verification.reason, attempts=len(attempts))
        return verification

    def _evaluate_attempts(self, attempts: Sequence[VerifyAttempt], last_began: float) -> Verification:
        last = attempts[-1]
        failed = [attempt for attempt in attempts if attempt.error]
        quoted = failed[-1] if failed else last
        result = Verification(DataStatus.PASSED, quoted.error, quoted.output, len(attempts))
        if not last.error:
            return result
        application = self._resources.pipeline.cluster.application
        is_app_down = application is not None and bool(application.end or measure_silence(application))
        result = replace(result, was_app_down=is_app_down, has_timed_out=last.has_timed_out)
        if self._has_known_damage:
            return replace(result, status=DataStatus.STILL_FAILING)
        excuse = self._find_excuse(result, last_began) if last.could_run else "it did not start"
        if excuse:
            return replace(result, status=DataStatus.INCONCLUSIVE, reason=f"{last.error}; {excuse}")
        if self.is_failing:
            caveat = "the previous verification also failed, so an earlier fault may be the cause"
            result = replace(result, reason=f"{last.error}; {caveat}")
        return replace(result, status=DataStatus.FAILED)

    def _find_excuse(self, result: Verification, began: float) -> str:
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
        if result.has_timed_out and self._passing_s > self._timeout_s / 2:  # The data grows after each fault.
            return f"the previous run already took {self._passing_s:.0f}s, so raise --verify-timeout"
        return ""

    @contextlib.asynccontextmanager
    async def take_control(self) -> AsyncIterator[None]:
        """Suspend automatic verification during a block."""
        self._runners += 1
        try:
            await self._tasks.stop(_AUTOMATIC_TASK)
            yield
        finally:
            self._runners -= 1

    async def verify_after_faults(self) -> None:
        """Run the verify command after each recovery, until canceled. A new fault cancels a running verification."""
        clock = self._resources.clock
        actor = self._resources.actor
        quiet_since = clock.now()
        while True:
            await clock.sleep(POLL_S)
            has_active_fault = actor is not None and bool(actor.live)
            if self._runners or has_active_fault:
                await self._tasks.stop(_AUTOMATIC_TASK)
            elif _AUTOMATIC_TASK not in self._tasks and self.is_due:
                if clock.now() - quiet_since < QUIET_S or not self._is_app_serving():
                    continue
                self._tasks.start(_AUTOMATIC_TASK, self.verify())
            quiet_since = clock.now()

    async def close(self) -> None:
        """Stop any running verification."""
        await asyncio.gather(self._tasks.close(), self._command.stop())

    def _is_app_serving(self) -> bool:
        application = self._resources.pipeline.cluster.application
        return application is not None and is_serving(application)

    def _list_injections(self) -> frozenset[str]:
        actor = self._resources.actor
        if actor is None:
            return frozenset()
        return frozenset(injection.id for injection in actor.injections)
