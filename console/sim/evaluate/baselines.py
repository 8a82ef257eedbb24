"""Simple methods of detection on the same flights, as a comparison: ours must be much better than these."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from random import Random
from statistics import median
from typing import Protocol

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.fault_catalogue import DIAGNOSIS_WORDS
from console.model.observation import HttpResponse, Observation, Reach
from console.model.vocabulary import FaultWord

_BY_REACH = {
    Reach.REFUSED: FaultWord.KILL,
    Reach.RESET: FaultWord.KILL,
    Reach.SILENT: FaultWord.PAUSE,
    Reach.UNREACHABLE: FaultWord.PARTITION,
}
ALARM_Z_SCORE = 8.0
PAST_SAMPLES = 60


class BaselineGuess(Struct, frozen=True):
    """The alarm of a baseline: when it came after the act (None: never), and the fault and component that it named."""

    alarm_s: float | None
    fault: str
    component: str
    earlier_alarms: int = 0  # the alarms before the act


class SimpleMethod(Protocol):
    """A simple method over the same stream.

    `mark_fault_start` tells it when the act began, only to separate earlier alarms.
    """

    def feed(self, obs: Observation, cluster: Cluster) -> None:
        """Take one observation, and the cluster that was folded with it."""

    def mark_fault_start(self, t: float) -> None:
        """Note that the act begins now."""

    def get_guess(self) -> BaselineGuess:
        """Return the result of the flight."""


class _FirstAlarm:
    """The common part: the first alarm after the act is the result, and those before it are counted."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self._fault_t: float | None = None
        self._first_alarm: tuple[float, str, str] | None = None
        self._earlier_alarms = 0

    def mark_fault_start(self, t: float) -> None:
        self._fault_t = t

    def raise_alarm(self, t: float, fault: str, component: str) -> None:
        if self._fault_t is None:
            self._earlier_alarms += 1
        elif self._first_alarm is None:
            self._first_alarm = (t, fault, component)

    def get_guess(self) -> BaselineGuess:
        if self._first_alarm is None or self._fault_t is None:
            return BaselineGuess(None, "", "", self._earlier_alarms)
        t, fault, component = self._first_alarm
        return BaselineGuess(round(t - self._fault_t, 2), fault, component, self._earlier_alarms)


class FirstFailedProbe(_FirstAlarm):
    """Names the component that first fails to answer."""

    def feed(self, obs: Observation, cluster: Cluster) -> None:
        """Raise an alarm for a probe without an answer."""
        del cluster
        if obs.kind in ("status", "ping"):
            reach = HttpResponse.parse(obs.data).reach
            if reach not in (Reach.OK, Reach.UNKNOWN):
                self.raise_alarm(obs.t, _BY_REACH.get(reach, FaultWord.UNKNOWN), obs.src)


class PdOnly(_FirstAlarm):
    """Repeats PD's dashboard: Disconnected and unhealthy."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._reported_components: set[str] = set()

    def feed(self, obs: Observation, cluster: Cluster) -> None:
        """Raise an alarm for every bad state that PD reports."""
        bad = {n for n, s in cluster.stores.items() if s.pd is not None and s.pd.state in ("Disconnected", "Down")}
        bad |= {n for m in cluster.members.values() for n, ok in m.health.items() if not ok}
        for name in sorted(bad - self._reported_components):
            self.raise_alarm(obs.t, FaultWord.KILL, name)
        self._reported_components = bad


class LargestZ(_FirstAlarm):
    """Names the series that differs most from its own past: throughput, round trips or leaders."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self._past: dict[str, deque[float]] = {}
        self._sampled_at = -1.0

    def feed(self, obs: Observation, cluster: Cluster) -> None:
        """Calculate one z-score per second and series."""
        if obs.t - self._sampled_at < 1.0:
            return
        self._sampled_at = obs.t
        max_z = 0.0
        series = ""
        for name, value in _collect_series(cluster).items():
            past = self._past.setdefault(name, deque(maxlen=PAST_SAMPLES))
            if len(past) >= 20:
                middle = median(past)
                spread = 1.4826 * median(abs(x - middle) for x in past) + 0.02 * abs(middle) + 1e-9
                z = abs(value - middle) / spread
                if z > max_z:
                    max_z = z
                    series = name
            past.append(value)
        if max_z > ALARM_Z_SCORE:
            self.raise_alarm(obs.t, FaultWord.UNKNOWN, series.split("/")[0])


def _collect_series(cluster: Cluster) -> dict[str, float]:
    out = {f"{n}/rtt": ms for n in cluster.stores if (ms := cluster.get_port_probe(n).rtt_ms) is not None}
    out |= {f"{n}/leaders": float(s.pd.leaders) for n, s in cluster.stores.items() if s.pd and s.pd.leaders is not None}
    if cluster.workload.intervals:
        out["cluster/ops"] = cluster.workload.intervals[-1].ops
    return out


class RandomGuess(_FirstAlarm):
    """Draws a fault and a component at random."""

    def feed(self, obs: Observation, cluster: Cluster) -> None:
        """Raise one alarm, for a component of the cluster."""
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
