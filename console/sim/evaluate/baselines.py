"""Naive detection methods that serve as baselines for the console's own detection and diagnosis."""

from collections import deque
from collections.abc import Callable
from random import Random
from statistics import median
from typing import NamedTuple, Protocol

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.fault_types import DIAGNOSIS_WORDS
from console.model.observation import HttpResponse, Observation, Reach
from console.model.vocabulary import FaultType

_FAULT_BY_REACH = {
    Reach.REFUSED: FaultType.KILL,
    Reach.RESET: FaultType.KILL,
    Reach.SILENT: FaultType.PAUSE,
    Reach.UNREACHABLE: FaultType.PARTITION,
}
ALARM_Z_SCORE = 8.0
PAST_SAMPLES = 60
MIN_PAST_SAMPLES = 20
MAD_TO_SIGMA = 1.4826  # scales the median absolute deviation to a standard deviation
MIN_RELATIVE_SPREAD = 0.02  # keeps a flat series from raising an alarm on a tiny change


class BaselineGuess(Struct, frozen=True):
    """The first alarm of a baseline detector. `alarm_s` is the time since injection, or None if there was no alarm."""

    alarm_s: float | None
    fault: str
    component: str
    earlier_alarms: int = 0  # alarms raised before the injection


class SimpleMethod(Protocol):
    """A baseline detector that consumes the same observations as the console."""

    def feed(self, obs: Observation, cluster: Cluster) -> None:
        """Process one observation. `cluster` already includes it."""

    def mark_fault_start(self, t: float) -> None:
        """Record the injection time, which is used only to count earlier alarms separately."""

    def get_guess(self) -> BaselineGuess:
        """Return the first alarm after the injection."""


class _Alarm(NamedTuple):
    t: float
    fault: str
    component: str


class _FirstAlarm:
    """Base class that keeps the first alarm after the injection and counts earlier ones."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self._fault_t: float | None = None
        self._first_alarm: _Alarm | None = None
        self._earlier_alarms = 0

    def mark_fault_start(self, t: float) -> None:
        self._fault_t = t

    def raise_alarm(self, t: float, fault: str, component: str) -> None:
        if self._fault_t is None:
            self._earlier_alarms += 1
        elif self._first_alarm is None:
            self._first_alarm = _Alarm(t, fault, component)

    def get_guess(self) -> BaselineGuess:
        if self._first_alarm is None or self._fault_t is None:
            return BaselineGuess(None, "", "", self._earlier_alarms)
        t, fault, component = self._first_alarm
        return BaselineGuess(round(t - self._fault_t, 2), fault, component, self._earlier_alarms)


class FirstFailedProbe(_FirstAlarm):
    """Blames the first component that fails a probe."""

    def feed(self, obs: Observation, cluster: Cluster) -> None:
        """Raise an alarm if a probe got no response."""
        del cluster
        if obs.kind in ("status", "ping"):
            reach = HttpResponse.parse(obs.data).reach
            if reach not in (Reach.OK, Reach.UNKNOWN):
                self.raise_alarm(obs.t, _FAULT_BY_REACH.get(reach, FaultType.UNKNOWN), obs.src)


class PdOnly(_FirstAlarm):
    """Reports only what PD reports: disconnected or down stores, and unhealthy members."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._reported_components: set[str] = set()

    def feed(self, obs: Observation, cluster: Cluster) -> None:
        """Raise an alarm for each component that PD newly reports as unhealthy."""
        unhealthy: set[str] = set()
        for name, store in cluster.stores.items():
            if store.pd is not None and store.pd.state in ("Disconnected", "Down"):
                unhealthy.add(name)
        for member in cluster.members.values():
            unhealthy.update(name for name, is_healthy in member.health.items() if not is_healthy)

        for name in sorted(unhealthy - self._reported_components):
            self.raise_alarm(obs.t, FaultType.KILL, name)
        self._reported_components = unhealthy


class LargestZ(_FirstAlarm):
    """Blames the series (throughput, round-trip time or leader count) that deviates most from its history."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._past: dict[str, deque[float]] = {}
        self._sampled_at = -1.0

    def feed(self, obs: Observation, cluster: Cluster) -> None:
        """Calculate a robust z-score for each series once per second, and raise an alarm on an outlier."""
        if obs.t - self._sampled_at < 1.0:
            return
        self._sampled_at = obs.t

        max_z = 0.0
        worst_series = ""
        for name, value in _collect_series(cluster).items():
            past = self._past.setdefault(name, deque(maxlen=PAST_SAMPLES))
            if len(past) >= MIN_PAST_SAMPLES:
                z = _calculate_z_score(value, past)
                if z > max_z:
                    max_z = z
                    worst_series = name
            past.append(value)

        if max_z > ALARM_Z_SCORE:
            component = worst_series.split("/")[0]
            self.raise_alarm(obs.t, FaultType.UNKNOWN, component)


def _calculate_z_score(value: float, past: deque[float]) -> float:
    center = median(past)
    deviation = median(abs(sample - center) for sample in past)
    spread = MAD_TO_SIGMA * deviation + MIN_RELATIVE_SPREAD * abs(center) + 1e-9
    return abs(value - center) / spread


def _collect_series(cluster: Cluster) -> dict[str, float]:
    """Return the latest value of each series, keyed by `component/metric`."""
    values: dict[str, float] = {}
    for name in cluster.stores:
        rtt_ms = cluster.get_port_probe(name).rtt_ms
        if rtt_ms is not None:
            values[f"{name}/rtt"] = rtt_ms
    for name, store in cluster.stores.items():
        if store.pd and store.pd.leaders is not None:
            values[f"{name}/leaders"] = float(store.pd.leaders)
    if cluster.workload.intervals:
        values["cluster/ops"] = cluster.workload.intervals[-1].ops
    return values


class RandomGuess(_FirstAlarm):
    """Guesses a fault and a component at random."""

    def feed(self, obs: Observation, cluster: Cluster) -> None:
        """Raise a single alarm with a random guess after the injection."""
        if self._fault_t is not None and self._first_alarm is None:
            chance = Random(f"chance/{self.seed}")
            names = sorted([*cluster.stores, *cluster.members, "ycsb"])
            self.raise_alarm(obs.t, chance.choice(DIAGNOSIS_WORDS), chance.choice(names))


BASELINE_BY_NAME: dict[str, Callable[[int], SimpleMethod]] = {
    "first failed probe": FirstFailedProbe,
    "PD only": PdOnly,
    "largest |z|": LargestZ,
    "chance": RandomGuess,
}
