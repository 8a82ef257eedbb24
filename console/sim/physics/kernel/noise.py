"""Random variation in the simulation: throughput noise, delay noise and host CPU contention.

CPU contention (strain) delays all processes at the same time. Its parameters come from a session on two cores with a
load average of 8 to 15 (tests/records). There, the median round-trip time stays at 3, 12, 40 or 70ms for about ten
seconds at a time, 5% of requests take ten times longer, and all processes occasionally freeze for a second.
"""

import math
from random import Random

# (mean wait for a CPU in seconds, relative frequency of this state, freezes per minute)
_LOAD_LEVELS = ((0.0004, 5, 0.2), (0.002, 4, 1.0), (0.007, 3, 3.0), (0.018, 1, 8.0))
LEVEL_DURATION_S = (8.0, 45.0)
WAIT_SIGMA = 1.2  # sigma of the log-normal distribution
MAX_WAIT_S = 1.5
SLOWDOWN_PER_WAIT_S = 100.0  # per second of mean wait
FREEZE_DURATION_S = (0.08, 1.1)


class CpuShortage:
    """Models CPU contention on the host. Calls must be made in chronological order.

    Args:
        level: 0 for no contention, or 1 for the recorded level.
    """

    def __init__(self, chance: Random, level: float) -> None:
        self._chance = chance
        self._level = level
        # The host moves between the states in `_LOAD_LEVELS`. `level` scales the effects of all of them.
        self._mean = 0.0  # mean wait for a CPU in the current state, in seconds
        self._level_until = -1.0  # when the current state ends
        self._freezes = 0.0  # freezes per minute in the current state
        self._freeze = (-1.0, -1.0)  # start and end of the current or next freeze

    def draw_wait(self, now: float) -> float:
        """Sample how many seconds a runnable process waits for a CPU, including any host freeze."""
        if self._level <= 0:
            return 0.0
        self._update_state(now)
        return self._draw_queue_wait(self._chance) + self.get_freeze_left(now)

    def draw_wait_apart(self, now: float, chance: Random) -> float:
        """Like `draw_wait`, but use the caller's random stream so that the host's future state is unaffected."""
        if self._level <= 0:
            return 0.0
        begins, ends = self._freeze
        return self._draw_queue_wait(chance) + (ends - now if begins <= now < ends else 0.0)

    def _draw_queue_wait(self, chance: Random) -> float:
        # Log-normal. The offset of -sigma^2 / 2 gives the random factor a mean of 1.
        drawn = self._mean * math.exp(chance.gauss(-(WAIT_SIGMA**2) / 2, WAIT_SIGMA))
        return min(MAX_WAIT_S, drawn) * self._level

    def get_speed(self, now: float) -> float:
        """Return the host's relative speed, where 1 means no contention."""
        if self._level <= 0:
            return 1.0
        self._update_state(now)
        return 1 / (1 + SLOWDOWN_PER_WAIT_S * self._mean * self._level)

    def get_freeze_left(self, now: float) -> float:
        """Return the seconds until the current host freeze ends, or 0 if the host is not frozen."""
        if self._level <= 0:
            return 0.0
        self._update_state(now)
        return max(0.0, self._freeze[1] - now) if self._freeze[0] <= now else 0.0

    def _update_state(self, now: float) -> None:
        if now >= self._level_until:
            self._mean, _, self._freezes = self._chance.choices(_LOAD_LEVELS, [w for _, w, _ in _LOAD_LEVELS])[0]
            self._level_until = now + self._chance.uniform(*LEVEL_DURATION_S)
        while now >= self._freeze[1]:
            begins = max(now, self._freeze[1]) + self._chance.expovariate(self._freezes / 60)
            self._freeze = (begins, begins + self._chance.uniform(*FREEZE_DURATION_S) * self._level)
            if begins > now:
                break


# In a healthy run, ops/s has a coefficient of variation of 15-27% at full speed, and 1-6% with a target well below
# capacity (docs/facts/tikv.md 7.6). These components add up to 19% at full speed over ten minutes.
FAST_SIGMA = 0.11
FAST_MEMORY = 0.55  # correlation between consecutive seconds
DRIFT_SIGMA = 0.13
DRIFT_S = 45.0  # recorded throughput drifts between 5,000 and 13,000 ops/s over tens of seconds
DIP_EVERY_S = 38.0  # compaction halves throughput for about 1s every half minute (tests/records/steady)
DIP_LENGTH_S = (0.8, 2.5)
DIP_DEPTH = (0.35, 0.65)
# With added network delay, a store's bytes sent per second vary by about 50% (five consecutive samples in
# tests/records/live_session_grey), compared with about 11% normally.
DELAY_SIGMA = 0.27
DELAY_MEMORY = 0.6  # correlation between consecutive seconds
GC_EVERY_S = 21.0  # mean interval between the client's GC pauses
GC_LENGTH_S = (0.02, 0.12)


class RandomStreams:
    """Named, independent random streams. Drawing from one stream does not affect the others."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self._streams: dict[str, Random] = {}

    def __call__(self, name: str) -> Random:
        """Return the named stream, which is determined by the seed and the name."""
        stream = self._streams.get(name)
        if stream is None:
            stream = self._streams[name] = Random(f"{self.seed}/{name}")
        return stream


class DelayNoise:
    """Generates a correlated random multiplier for injected delays, one value per simulated second."""

    def __init__(self, chance: Random, level: float) -> None:
        self._chance = chance
        self._level = level
        self._deviation = 0.0

    def draw_factor(self) -> float:
        """Sample the multiplier for the next second. It is always 1.0 if noise is disabled."""
        # An AR(1) process. The square root keeps its long-run standard deviation at `DELAY_SIGMA`.
        change = self._chance.gauss(0, DELAY_SIGMA) * math.sqrt(1 - DELAY_MEMORY**2)
        self._deviation = DELAY_MEMORY * self._deviation + change
        return math.exp(self._level * self._deviation)


class Capacity:
    """Generates a random multiplier for cluster throughput, one value per simulated second."""

    def __init__(self, chance: Random, level: float) -> None:
        self._chance = chance
        self._level = level
        self._fast_noise = 0.0
        self._drift = 0.0
        self._dip_until = 0.0
        self._dip = 1.0
        self._next_dip = chance.expovariate(1 / DIP_EVERY_S)
        self._next_gc = chance.expovariate(1 / GC_EVERY_S)

    def draw_factor(self, now: float) -> float:
        """Sample the multiplier for the next second. It is always 1.0 if noise is disabled."""
        if self._level <= 0:
            return 1.0
        chance = self._chance
        # Two mean-reverting random walks, a fast one and a slow one. The square roots keep their long-run standard
        # deviations at about `FAST_SIGMA` and `DRIFT_SIGMA`.
        self._fast_noise = FAST_MEMORY * self._fast_noise + chance.gauss(0, FAST_SIGMA) * math.sqrt(1 - FAST_MEMORY**2)
        pull = 1 / DRIFT_S
        self._drift += -pull * self._drift + chance.gauss(0, DRIFT_SIGMA) * math.sqrt(2 * pull)

        if now >= self._next_dip:
            self._dip_until = now + chance.uniform(*DIP_LENGTH_S)
            self._dip = 1 - self._level * (1 - chance.uniform(*DIP_DEPTH))
            self._next_dip = self._dip_until + chance.expovariate(1 / DIP_EVERY_S)
        dip = max(0.05, self._dip) if now < self._dip_until else 1.0
        wander = max(-1.2, min(0.7, self._fast_noise + self._drift))
        return math.exp(self._level * wander) * dip

    def draw_pause(self, now: float) -> float:
        """Return the random duration of the client's GC pause in the next second, or 0 if there is none."""
        if self._level <= 0 or now < self._next_gc:
            return 0.0
        self._next_gc = now + self._chance.expovariate(1 / GC_EVERY_S)
        return self._level * self._chance.uniform(*GC_LENGTH_S)
