"""Models a container's CPU, memory, network and disk usage and CPU throttling, as reported by `docker stats`."""

import math

from msgspec import Struct

from console.sim.physics.kernel.event_queue import Meters, SimTimer
from console.sim.physics.kernel.kernel import MIB, SimKernel

from .containers import SimContainer

CPU_PERIODS_HZ = 10.0  # CFS periods of 100 ms
MAX_THROTTLED_S = 0.95  # throttled seconds per second at full throttling (tests/records/cpu_quota_leader)


class UsageProfile(Struct, frozen=True):
    """The idle resource usage of a process type.

    Rates are per second. Memory is in bytes, and grows from `cold` toward `warm` with time constant `warm_s`.
    """

    cores: float
    rx: float
    tx: float
    cold: float
    warm: float
    warm_s: float
    pids: int
    write: float = 0.0


# Measured on idle stores and followers in tests/records/steady_with_stats.
PROFILE_BY_KIND = {
    "pd": UsageProfile(cores=0.023, rx=42e3, tx=41e3, cold=38 * MIB, warm=75 * MIB, warm_s=300, pids=10, write=6e3),
    "store": UsageProfile(
        cores=0.02, rx=2.3e3, tx=1.6e3, cold=140 * MIB, warm=500 * MIB, warm_s=90, pids=18, write=4e3
    ),
    "tidb": UsageProfile(cores=0.03, rx=9e3, tx=9e3, cold=150 * MIB, warm=350 * MIB, warm_s=90, pids=12),  # [inference]
    "load": UsageProfile(cores=0.01, rx=200, tx=200, cold=60 * MIB, warm=95 * MIB, warm_s=20, pids=14),
    "other": UsageProfile(cores=0.0, rx=0, tx=0, cold=1 * MIB, warm=2 * MIB, warm_s=10, pids=1),
}


class ContainerUsage:
    """The usage counters of one container since its start."""

    def __init__(self, kernel: SimKernel, container: SimContainer, kind: str) -> None:
        self.kernel = kernel
        self.container = container
        self.profile = PROFILE_BY_KIND[kind]
        self.meters = Meters()
        self.extra_memory = 0.0
        self.burners = 0  # number of CPU stress workers in the container's cgroup
        self._booked_burners = 0
        self._last_state: tuple[str, float | None] = ("", None)
        self._jitter = kernel.chance("memory").uniform(0.94, 1.06)
        self._oom: SimTimer | None = None
        self._oom_key: tuple[int, float, float | None] = (0, 0.0, None)

    def refresh(self) -> bool:
        """Update the usage rates from the container's state, and return whether anything changed."""
        container = self.container
        state = (container.status, container.started_at)
        if state == self._last_state and self.burners == self._booked_burners:
            return False
        self._booked_burners = self.burners
        if state[1] != self._last_state[1]:
            self.meters.reset(self.kernel.now)
        self._last_state = state
        self.meters.stop(self.kernel.now)
        if container.running:
            now = self.kernel.now
            p = self.profile
            cores = self.container.limits.calculate_cores(self.kernel.spec.host_cores)
            self.meters["cpu"].set_rate(now, min(cores, p.cores + self.burners))
            self.meters["rx"].set_rate(now, p.rx)
            self.meters["tx"].set_rate(now, p.tx)
            self.meters["write"].set_rate(now, p.write)
        return True

    def set_throttling(self, share: float) -> None:
        """Set the fraction of CPU periods that are throttled."""
        now = self.kernel.now
        is_limited = self.container.limits.calculate_cores(self.kernel.spec.host_cores) < self.kernel.spec.host_cores
        self.meters["periods"].set_rate(now, CPU_PERIODS_HZ if is_limited and self.container.running else 0.0)
        self.meters["throttled"].set_rate(now, CPU_PERIODS_HZ * share)
        self.meters["throttled_s"].set_rate(now, MAX_THROTTLED_S * share)

    def measure_memory(self) -> int:
        """Return the resident memory in bytes, which grows with uptime."""
        if not self.container.alive:
            return 0
        age = self.kernel.now - (self.container.started_at or 0.0)
        return int(self._calculate_memory(age))

    def _calculate_memory(self, age: float) -> float:
        p = self.profile
        grown = p.cold + (p.warm - p.cold) * (1 - math.exp(-age / p.warm_s))
        return grown * self._jitter + self.extra_memory

    def get_memory_share(self) -> float:
        """Return the resident memory as a fraction of the limit, or 0 if there is no limit."""
        limit = self.container.limits.memory
        return self.measure_memory() / limit if limit > 0 else 0.0

    def estimate_oom_delay(self) -> float | None:
        """Return the seconds until memory reaches the limit: 0 if it already has, or None if it never will."""
        limit = self.container.limits.memory
        if limit <= 0 or not self.container.alive:
            return None
        age = self.kernel.now - (self.container.started_at or 0.0)
        if self._calculate_memory(age) >= limit:
            return 0.0
        p = self.profile
        room = (limit - self.extra_memory) / self._jitter
        if room >= p.warm:
            return None
        reached_after_s = -p.warm_s * math.log(1 - (room - p.cold) / (p.warm - p.cold))
        return max(0.0, reached_after_s - age)

    def schedule_oom_kill(self, kill: object) -> None:
        """Schedule `kill` for when memory reaches the limit, replacing any previously scheduled OOM kill."""
        key = (self.container.limits.memory, self.extra_memory, self.container.started_at)
        is_timer_spent = self._oom is not None and not self._oom.pending
        if key == self._oom_key and not is_timer_spent:
            return
        self._oom_key = key
        if self._oom:
            self._oom.cancel()
            self._oom = None
        wait = self.estimate_oom_delay()
        if wait is not None and callable(kill):
            self._oom = self.kernel.call_later(wait + 0.05, kill)
