"""Monitors CPU load on the console's host, because CPU starvation there slows every measurement."""

import os
from pathlib import Path
from typing import NamedTuple

from console.model.observation import CONSOLE, Observation

from .clock import Clock
from .supervised_source import Emit, repeat_every

HOST_PERIOD_S = 2.0
PRESSURE_FILE = Path("/proc/pressure/cpu")
STAT_FILE = Path("/proc/stat")


class _CpuTicks(NamedTuple):
    """The host's cumulative CPU time since boot."""

    total: int
    stolen: int  # CPU steal time


class HostSource:
    """Emits the host's CPU metrics.

    `pressure` is the percentage of the last 10s in which a task waited for a CPU. `stolen` is the CPU steal percentage
    since the previous sample. `load` is the load average per core. Unavailable metrics are omitted, and nothing is
    emitted if there are none.
    """

    def __init__(self, clock: Clock, emit: Emit) -> None:
        self._clock = clock
        self._emit = emit
        self._ticks: _CpuTicks | None = None

    async def run(self) -> None:
        """Sample the host until canceled."""
        await repeat_every(self._clock, HOST_PERIOD_S, self._emit_figures)

    async def _emit_figures(self) -> None:
        figures = {"pressure": _read_pressure(PRESSURE_FILE), "stolen": self._read_stolen_share(), "load": _read_load()}
        known_figures = {name: round(value, 1) for name, value in figures.items() if value is not None}
        if known_figures:
            self._emit(Observation(self._clock.now(), CONSOLE, "host", known_figures))

    def _read_stolen_share(self) -> float | None:
        before = self._ticks
        self._ticks = _read_cpu_ticks(STAT_FILE)
        if before is None or self._ticks is None or self._ticks.total <= before.total:
            return None
        return 100 * (self._ticks.stolen - before.stolen) / (self._ticks.total - before.total)


def _read_pressure(path: Path) -> float | None:
    """Parse `some avg10=12.34 ...` from the kernel's pressure stall information."""
    try:
        return float(path.read_text(encoding="utf-8").split("avg10=", 1)[1].split(" ", 1)[0])
    except OSError, IndexError, ValueError:
        return None


def _read_cpu_ticks(path: Path) -> _CpuTicks | None:
    """Parse the total and steal CPU time from the first line of /proc/stat."""
    try:
        times = [int(word) for word in path.read_text(encoding="utf-8").split("\n", 1)[0].split()[1:9]]
    except OSError, ValueError:
        return None
    return _CpuTicks(total=sum(times), stolen=times[7]) if len(times) == 8 else None


def _read_load() -> float | None:
    try:
        return os.getloadavg()[0] / (os.cpu_count() or 1)
    except OSError:
        return None
