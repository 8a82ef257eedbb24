"""Follows the load generator's container log, and rate-limits floods of similar lines."""

import re
from collections import Counter
from collections.abc import AsyncIterator, Callable
from typing import Protocol

from console.model.observation import YCSB, Observation
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.ycsb_output import is_decoration, parse_error_code, parse_interval, parse_rows, strip_line
from console.util.input import caps
from console.util.input.cpu_budget import CpuBudget

from .clock import Clock
from .supervised_source import HEALTH_REPEAT_S, Emit, HealthReporter, supervise

TAIL_LINES = 30  # initial backlog; its last summary is the base for the first delta
NOT_IMPLEMENTED_STATUS = 501  # returned by the engine if the log driver stores no logs
MAX_ALIKE_PER_S = 5  # similar lines emitted per second; the rest are only counted
MAX_SUMMARY_LINES_PER_S = 500
LOG_CPU_SHARE = 0.25  # fraction of one core
_NUMBER_PATTERN = re.compile(r"\d+")


class LogThinner:
    """A filter that limits summary lines and similar log lines per second, and counts the dropped ones."""

    def __init__(self, source: str = YCSB) -> None:
        self._source = source
        self._dropped_errors = Counter[str]()
        self._shapes: dict[str, int] = {}
        self._summary_lines = 0
        self._second = -1
        self._dropped = 0

    def filter_line(self, now: float, line: str) -> list[Observation]:
        """Return the observations for a line, preceded by the previous second's drop counts if there are any."""
        out = list[Observation]()
        if int(now) != self._second:
            self._second = int(now)
            self._shapes.clear()
            self._summary_lines = 0
            out = self.take_dropped(now)
        text = strip_line(line[: caps.MAX_TEXT_LENGTH])
        if parse_rows(text) is None and parse_interval(text) is None and not is_decoration(text):
            shape = _NUMBER_PATTERN.sub("#", text[26:200])
            self._shapes[shape] = self._shapes.get(shape, 0) + 1
            is_excess = self._shapes[shape] > MAX_ALIKE_PER_S or len(self._shapes) > 200
        else:
            self._summary_lines += 1
            is_excess = self._summary_lines > MAX_SUMMARY_LINES_PER_S
        if is_excess:
            self._dropped += 1
            if code := parse_error_code(text):
                self._dropped_errors[code] += 1
            return out
        return [*out, Observation(now, self._source, "line", text)]

    def take_dropped(self, now: float) -> list[Observation]:
        """Return the number of lines dropped since the last call, and the error codes in them."""
        counts = {"suppressed": self._dropped, "errors": dict(self._dropped_errors)}
        self._dropped = 0
        self._dropped_errors.clear()
        return [Observation(now, self._source, kind, data) for kind, data in counts.items() if data]


class LogReader(Protocol):
    def follow_log(self, instance: str, tail: int) -> AsyncIterator[str]:
        """Yield the lines of a container's output as they are written."""
        ...


class YcsbSource:
    """Emits the load container's log lines, reconnecting when the container is restarted or replaced."""

    def __init__(
        self, instances: LogReader, load: Callable[[], InstanceFacts | None], clock: Clock, emit: Emit
    ) -> None:
        self._instances = instances
        self._load = load
        self._clock = clock
        self._emit = emit
        self._health = HealthReporter("ycsb", emit, clock, 2.0)
        self._thinner = LogThinner()
        self._budget = CpuBudget(LOG_CPU_SHARE)

    async def run(self) -> None:
        """Follow the log until canceled."""
        await supervise("ycsb", self._health, self._follow_log)

    async def _follow_log(self) -> None:
        facts = self._load()
        while facts is None or not facts.running:
            await self._clock.sleep(0.5)
            facts = self._load()
        try:
            async for line in self._instances.follow_log(facts.id, TAIL_LINES):
                async with self._budget:
                    for obs in self._thinner.filter_line(self._clock.now(), line):
                        self._emit(obs)
                    self._health.report_ok()
        except PlatformError as error:
            if error.status != NOT_IMPLEMENTED_STATUS:
                raise
            driver = f"its log driver is {facts.log_driver} ({error})" if facts.log_driver else str(error)
            await self._wait_for_another(facts.id, f"failed to read the workload log: {driver}")
        # The stream ends when the container exits. Sleep to avoid a busy loop until it restarts.
        await self._clock.sleep(1.0)

    async def _wait_for_another(self, instance: str, reason: str) -> None:
        """Keep reporting that the container's log is unreadable, until another container replaces it."""
        while (facts := self._load()) is None or facts.id == instance:
            self._health.report_failure(reason)
            await self._clock.sleep(HEALTH_REPEAT_S)
