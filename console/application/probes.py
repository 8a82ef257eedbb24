"""Probes an application at a bounded rate, and reports each second of that.

Probes are sent four times a second, and once a second while one is open. So one that hangs delays no other, and an
application that hangs never has more than ten of them to answer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

import msgspec

from console.model.application import APPLICATION, PROBES_PER_S, REPORT_KIND, ApplicationPhase, ApplicationReport
from console.model.observation import Observation
from console.observe.clock import Clock

PROBE_PERIOD_S = 1 / PROBES_PER_S
REPORT_PERIOD_S = 1.0  # and that of the probes while one is open
PROBE_DEADLINE_S = 10.0
AGE_DIGITS = 3


class Application(Protocol):
    """A real application, or one of the simulator."""

    @property
    def can_restart(self) -> bool:
        """Whether the console starts its process."""

    @property
    def end(self) -> str:
        """How its process has ended by itself; empty while it runs, or if the console has not started it."""

    async def start(self, pd_endpoints: Sequence[str]) -> None:
        """Start its process. Raises ProgramError."""

    async def stop(self) -> None:
        """End its process."""

    async def probe(self) -> str:
        """Have it do one piece of work. Returns why that failed, or an empty text. It may never return."""

    def take_panics(self) -> tuple[str, ...]:
        """Return the lines of its output about panics since the last call."""

    def list_last_lines(self) -> tuple[str, ...]:
        """Return the end of its output."""


@dataclass
class _Tally:
    """The probes that have ended since the last report."""

    began: float
    passed: list[float] = field(default_factory=list)  # when each was answered
    failed: list[float] = field(default_factory=list)  # when each was sent
    spent_s: float = 0.0
    error: str = ""


class Prober:
    """Probes one process of an application."""

    def __init__(
        self, application: Application, within_s: float, clock: Clock, emit: Callable[[Observation], None]
    ) -> None:
        self._application = application
        self._within_s = within_s
        self._clock = clock
        self._emit = emit
        self._open: set[float] = set()  # when each open probe was sent
        self._tally = _Tally(clock.now())
        self._has_passed = False

    async def run(self) -> None:
        """Probe and report until cancelled."""
        due = self._clock.now()
        report_due = self._clock.get_next_due(due, REPORT_PERIOD_S)
        async with asyncio.TaskGroup() as probes:
            while True:
                due = await self._clock.sleep_until_due(due, PROBE_PERIOD_S)
                is_new_second = due >= report_due
                if is_new_second:
                    self._report()
                    report_due = self._clock.get_next_due(report_due, REPORT_PERIOD_S)
                if is_new_second or not self._open:
                    probes.create_task(self._send_probe())

    async def _send_probe(self) -> None:
        sent = self._clock.now()
        self._open.add(sent)
        try:
            async with asyncio.timeout(self._clock.to_real_seconds(PROBE_DEADLINE_S)):
                error = await self._application.probe()
        except TimeoutError:
            error = f"timed out after {PROBE_DEADLINE_S:g}s"
        self._open.discard(sent)
        if error:
            self._tally.failed.append(sent)
            self._tally.error = error
        else:
            self._tally.passed.append(self._clock.now())
            self._tally.spent_s += self._clock.now() - sent
            self._has_passed = True

    def _report(self) -> None:
        now = self._clock.now()
        tally = self._tally
        self._tally = _Tally(now)
        end = self._application.end
        phase = ApplicationPhase.RUNNING if self._has_passed else ApplicationPhase.STARTING
        report = ApplicationReport(
            phase=ApplicationPhase.ENDED if end else phase,
            seconds=round(now - tally.began, AGE_DIGITS),
            within_s=self._within_s,
            passed=tuple(round(now - t, AGE_DIGITS) for t in tally.passed),
            failed=tuple(round(now - t, AGE_DIGITS) for t in tally.failed),
            waited_s=round(now - min(self._open, default=now), AGE_DIGITS),
            spent_us=round(1e6 * tally.spent_s),
            error=tally.error,
            panics=self._application.take_panics(),
            end=end,
        )
        self._emit(Observation(now, APPLICATION, REPORT_KIND, msgspec.to_builtins(report)))
