"""Probes an application at a bounded rate and reports the results once per second.

Probes are sent four times per second, or once per second while any probe is pending. A hung probe therefore does not
delay the others, and a hung application has at most ten pending probes.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

import msgspec

from console.model.application import (
    APPLICATION,
    PROBES_PER_S,
    REPORT_KIND,
    ApplicationPhase,
    ApplicationReport,
    ProbeErrorKind,
    ProbeOutcome,
    ProbeResult,
)
from console.model.observation import Observation
from console.monitor.impact.thresholds import MIN_HUNG_S
from console.monitor.observe.clock import Clock
from console.util.formatting import elide_middle

from .hung_requests import HungRequests
from .logs import ProbeLog

PROBE_PERIOD_S = 1 / PROBES_PER_S
REPORT_PERIOD_S = 1.0  # also the probe interval while a probe is pending
PROBE_DEADLINE_S = 10.0
AGE_DIGITS = 3
REPORTED_ERROR_LENGTH = 160  # the probe log has the full error


class Application(Protocol):
    """The interface to a real or simulated application under test."""

    @property
    def can_restart(self) -> bool:
        """Whether the console manages the app's process."""

    @property
    def end(self) -> str:
        """How the process exited, or an empty string if it is running or not managed by the console."""

    async def start(self, pd_endpoints: Sequence[str], sql_endpoint: str = "") -> None:
        """Start the app. Raises `ProgramError` if it cannot start."""

    async def stop(self) -> None:
        """Stop the app."""

    async def probe(self, probe_id: str) -> ProbeResult:
        """Send one request to the app. Any error in the result is sanitized. This call may hang indefinitely."""

    def find_start_hint(self) -> str:
        """Return the likely mistake in the command line of a program that did not become ready, if any."""

    def take_panics(self) -> tuple[str, ...]:
        """Return the panic lines in the app's output since the last call."""

    def list_last_lines(self) -> tuple[str, ...]:
        """Return the last lines of the app's output."""


@dataclass
class _Tally:
    """The probes that have completed since the last report."""

    began: float
    passed: list[float] = field(default_factory=list)  # when each response arrived
    failed: list[float] = field(default_factory=list)  # send times
    timed_out: list[float] = field(default_factory=list)  # the part of `failed` without a response
    spent_s: float = 0.0  # total latency of the passed probes
    last_failure: ProbeResult = field(default_factory=ProbeResult)
    is_paused: bool = False


async def send_probe(
    application: Application, log: ProbeLog, timeout_s: float, hung_requests: HungRequests | None = None
) -> ProbeResult:
    """Send one probe with a new ID, and log its outcome. The outcome of a canceled probe stays `UNKNOWN`."""
    number = log.add_probe()
    try:
        async with asyncio.timeout(timeout_s):
            request = application.probe(log.format_id(number))
            if hung_requests is None:
                result = await request
            else:
                result = await hung_requests.send(request)
    except TimeoutError:
        result = ProbeResult(ProbeOutcome.UNKNOWN, f"timed out after {PROBE_DEADLINE_S:g}s", ProbeErrorKind.TIMEOUT)
    log.set_result(number, result)
    return result


class Prober:
    """Probes one application process and emits an `ApplicationReport` observation every second.

    Run `run` as a background task and cancel it to stop. While it runs, use `pause` to suspend probing and
    `watch_hangs` to measure hung requests.
    """

    def __init__(
        self,
        application: Application,
        log: ProbeLog,
        within_s: float,
        clock: Clock,
        emit: Callable[[Observation], None],
    ) -> None:
        self._application = application
        self._log = log
        self._within_s = within_s
        self._clock = clock
        self._emit = emit
        self._pending: set[float] = set()  # send times of the pending probes
        self._tally = _Tally(clock.now())
        self._has_passed = False
        self._is_pause_requested = False
        self._hung_requests: HungRequests | None = None

    async def run(self) -> None:
        """Probe and report until canceled."""
        due = self._clock.now()
        report_due = self._clock.get_next_due(due, REPORT_PERIOD_S)
        async with asyncio.TaskGroup() as probes:
            while True:
                due = await self._clock.sleep_until_due(due, PROBE_PERIOD_S)
                is_new_second = due >= report_due
                if is_new_second:
                    self._report()
                    report_due = self._clock.get_next_due(report_due, REPORT_PERIOD_S)
                is_probe_due = is_new_second or not self._pending
                if is_probe_due and not self._tally.is_paused:
                    probes.create_task(self._send_probe())

    @contextlib.asynccontextmanager
    async def pause(self) -> AsyncIterator[None]:
        """Suspend probing for the duration of an `async with` block.

        Before the block starts, this waits a limited time for pending probes to finish. A pause covers whole report
        periods, so that no report shows a reduced rate.
        """
        self._is_pause_requested = True
        try:
            deadline = self._clock.now() + PROBE_DEADLINE_S + 2 * REPORT_PERIOD_S
            while not self._is_fully_paused() and self._clock.now() < deadline:
                await self._clock.sleep(PROBE_PERIOD_S / 2)
            yield
        finally:
            self._is_pause_requested = False

    def _is_fully_paused(self) -> bool:
        """Return whether a paused report period has begun and no probe is pending."""
        return self._tally.is_paused and not self._pending

    @contextlib.asynccontextmanager
    async def watch_hangs(self) -> AsyncIterator[None]:
        """Keep waiting for a few timed-out probes during a block, and report how long they remain unanswered."""
        hung_requests = HungRequests(self._clock)
        self._hung_requests = hung_requests
        try:
            yield
        finally:
            self._hung_requests = None
            await hung_requests.close()

    async def _send_probe(self) -> None:
        sent = self._clock.now()
        self._pending.add(sent)
        timeout_s = self._clock.to_real_seconds(PROBE_DEADLINE_S)
        result = await send_probe(self._application, self._log, timeout_s, self._hung_requests)
        self._pending.discard(sent)
        if result.error:
            self._tally.failed.append(sent)
            self._tally.last_failure = result
            if result.error_kind is ProbeErrorKind.TIMEOUT:
                self._tally.timed_out.append(sent)
        else:
            self._tally.passed.append(self._clock.now())
            self._tally.spent_s += self._clock.now() - sent
            self._has_passed = True

    def _report(self) -> None:
        now = self._clock.now()
        tally = self._tally
        self._tally = _Tally(now, is_paused=self._is_pause_requested)

        end = self._application.end
        if end:
            phase = ApplicationPhase.ENDED
        elif self._has_passed:
            phase = ApplicationPhase.RUNNING
        else:
            phase = ApplicationPhase.STARTING
        waited_s = now - min(self._pending, default=now)
        hung_s = 0.0
        ended_hangs = []
        if self._hung_requests is not None:  # A proxy can end a hang before the probe times out.
            hung_s = max(self._hung_requests.oldest_age_s, waited_s if waited_s >= MIN_HUNG_S else 0.0)
            ended_hangs = self._hung_requests.take_ended()

        report = ApplicationReport(
            phase=phase,
            seconds=round(now - tally.began, AGE_DIGITS),
            within_s=self._within_s,
            passed=tuple(round(now - t, AGE_DIGITS) for t in tally.passed),
            failed=tuple(round(now - t, AGE_DIGITS) for t in tally.failed),
            timed_out=tuple(round(now - t, AGE_DIGITS) for t in tally.timed_out),
            waited_s=round(waited_s, AGE_DIGITS),
            spent_us=round(1e6 * tally.spent_s),
            error=elide_middle(tally.last_failure.error, REPORTED_ERROR_LENGTH),
            error_kind=tally.last_failure.error_kind,
            paused=tally.is_paused,
            panics=self._application.take_panics(),
            end=end,
            hung_s=round(hung_s, AGE_DIGITS),
            ended_hangs=tuple(
                (round(now - sent, AGE_DIGITS), round(now - ended, AGE_DIGITS)) for sent, ended in ended_hangs
            ),
        )
        self._emit(Observation(now, APPLICATION, REPORT_KIND, msgspec.to_builtins(report)))
