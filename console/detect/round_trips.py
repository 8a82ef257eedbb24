"""Detector of slow answers: a process that alone answers its probe more slowly than before, and how delays are spread.

An answer is late if nearly all earlier ones were faster. On a busy host all processes are late at the same moments;
such answers count against none of them.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from itertools import pairwise
from statistics import median, quantiles
from typing import ClassVar

from console.model.cluster import Cluster, Probe
from console.model.cluster_level import is_console_delayed
from console.model.component_health import may_wait_for_scrape
from console.model.incident import Finding, Vantage
from console.model.observation import Reach
from console.model.vocabulary import Shape, Symptom

from .cusum import LateTest
from .probe import is_lateness_expected, list_targets
from .standing_findings import Ledger

MIN_DELAY_MS = 4.0  # a smaller delay is ignored
MAX_PAST_ANSWERS = 480  # answers, two minutes of them
MAX_LATE_ANSWERS = 400  # late answers of one episode
MIN_SLOWDOWN = 2.0  # an answer below this multiple of the usual time is an ordinary one
FLOOR_ANSWERS, MAX_FLOORS, MIN_FLOORS = (
    12,
    40,
    4,
)  # answers of which the fastest counts; maximum and minimum number of past ones
# While the console is later than this itself, as in its first second, no answer says what is usual.
MAX_LEARNING_DELAY_MS = 50.0
ANSWERS_PER_REFRESH = 10  # answers between two estimates of the usual time
RECENT_ANSWERS = 40  # answers, ten seconds of them
MIN_LATE_SHARE, MIN_LATE_EXCESS = 0.2, 2.5  # minimum share of late answers, absolute and relative to any other target
MIN_TARGETS = 3
SAME_MOMENT_S = 0.8  # answers of other targets within this time are compared
MAX_CPU_WAIT_MS = 115.0  # a throttled process answers in the next CPU period of 100 ms at the latest
MIN_LOSS_TAIL = 2.4
MIN_SHAPE_ANSWERS = 10
MAX_LATE_GAP_S = 1.5
MAX_DATING_ANSWERS = 160  # answers, 40 s of them, among which the beginning of an episode is looked for
MAX_OBSERVER_DELAY_S = 10.0
RECENT_TICKS = 4  # of the console's event loop, one second


@dataclass
class LateEpisode:
    """The answers since the first late one: their number, and the late ones up to the last."""

    late: list[tuple[float, float]] = field(default_factory=list)  # (time, ms)
    answers: int = 0
    up_to_last: int = 0
    shape: Shape | None = None  # the distribution; a single late answer after the end does not change it

    def add_answer(self, t: float, value: float, late: bool) -> None:
        """Add one answer."""
        if late or self.late:
            self.answers += 1
        if late:
            self.late = [*self.late[-MAX_LATE_ANSWERS:], (t, value)]
            self.up_to_last = self.answers
            if len(self.late) > 1 and t - self.late[-2][0] <= MAX_LATE_GAP_S:
                self.shape = self._identify_shape()

    @property
    def began(self) -> float | None:
        """Time of the first late answer in the present sequence; single ones before it do not count."""
        times = [t for t, _ in self.late]
        apart = [b for a, b in pairwise(times) if b - a > MAX_LATE_GAP_S]
        return apart[-1] if apart else times[0] if times else None

    def _identify_shape(self) -> Shape | None:
        """Return the distribution of the delays: `shifted` by the same time, `lossy` or `starved` (see `Shape`)."""
        values = sorted(v for _, v in self.late)
        if self.up_to_last < MIN_SHAPE_ANSWERS or len(values) < 3:
            return None
        low, middle, high = (values[int(len(values) * q)] for q in (0.1, 0.5, 0.9))
        # A busy host makes some answers even later, so only the faster half tells whether all have the same delay.
        is_narrow = min(high - low, 2 * (middle - low)) < 0.6 * middle
        if len(values) > 0.85 * min(self.up_to_last, MAX_LATE_ANSWERS) and is_narrow:
            return Shape.SHIFTED
        # Lost packets wait ever longer, which gives a tail; the waits of a throttled process are evenly distributed.
        if high > MIN_LOSS_TAIL * middle or sum(v > MAX_CPU_WAIT_MS for v in values) >= max(2, len(values) // 50):
            return Shape.LOSSY
        return Shape.STARVED


@dataclass
class Floor:
    """The fastest of the last few answers. Even on a noisy host one of twelve is fast; if all packets are delayed, none
    is."""

    recent: deque[float] = field(default_factory=lambda: deque(maxlen=FLOOR_ANSWERS))
    past: deque[float] = field(default_factory=lambda: deque(maxlen=MAX_FLOORS))
    count: int = 0
    risen: bool = False

    def add_answer(self, value: float) -> None:
        """Add one answer."""
        self.recent.append(value)
        self.count += 1
        lowest = min(self.recent)
        self.risen = lowest > MIN_DELAY_MS and len(self.recent) == FLOOR_ANSWERS and self._is_above_usual(lowest)
        if self.count % FLOOR_ANSWERS == 0 and not self.risen:
            self.past.append(lowest)

    def _is_above_usual(self, lowest: float) -> bool:
        if len(self.past) < MIN_FLOORS:
            return False
        usual = median(self.past)
        return lowest > max(MIN_SLOWDOWN * usual, usual + MIN_DELAY_MS)


@dataclass
class _Target:
    floor: Floor = field(default_factory=Floor)
    test: LateTest = field(default_factory=LateTest)
    at: float = -1.0
    late: bool = False  # whether the newest answer was late
    past: deque[float] = field(default_factory=lambda: deque(maxlen=MAX_PAST_ANSWERS))
    learned: int = 0  # ordinary answers, of which `past` holds the newest
    usual: float = 0.0
    limit: float = 0.0  # milliseconds; a slower answer is late
    recent: deque[bool] = field(
        default_factory=lambda: deque(maxlen=RECENT_ANSWERS)
    )  # whether each recent answer was late
    episode: LateEpisode = field(default_factory=LateEpisode)
    ended: LateEpisode = field(default_factory=LateEpisode)  # the previous one
    # (time, ms) of every answer: a delay of the console or the host cannot make one faster.
    answers: deque[tuple[float, float]] = field(default_factory=lambda: deque(maxlen=MAX_DATING_ANSWERS))

    @property
    def share(self) -> float:
        """Share of late answers among the recent ones."""
        return sum(self.recent) / RECENT_ANSWERS

    def end_episode(self) -> None:
        """End the present episode of late answers, and the alarm with it."""
        self.test.clear_alarm()
        self.ended, self.episode = self.episode, LateEpisode()

    def find_onset(self, late_ms: float) -> float | None:
        """Return when the present episode began: after the last fast answer. `late_ms`: the median of its late ones.

        That may be long before the first answer that counted as late, because none counts while the console or most
        other targets are late too.
        """
        if (began := self.episode.began) is None:
            return None
        delayed_ms = max(self.limit, late_ms / MIN_SLOWDOWN)
        ends = (t for (_, ms), (t, _) in pairwise(self.answers) if ms < delayed_ms and t <= began)
        return max(ends, default=began)

    def learn_answer(self, value: float) -> None:
        """Update the usual time and the limit for late answers with an ordinary answer."""
        self.past.append(value)
        self.learned += 1
        if self.learned % ANSWERS_PER_REFRESH == 0:
            ordered = sorted(self.past)  # what is sorted already costs the two below nothing
            self.usual = median(ordered)
            self.limit = max(quantiles(ordered, n=20)[-1], self.usual * MIN_SLOWDOWN, self.usual + MIN_DELAY_MS)


class RoundTripDetector:
    """Detector over round trips of the console's probes, if the stream holds them."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.SLOW, Symptom.ALL_LATE)

    def __init__(self) -> None:
        self._targets: dict[str, _Target] = {}
        self._ticks: deque[tuple[float, float]] = deque(maxlen=RECENT_TICKS)
        self._sick_since: float | None = None

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge every target with a new answer."""
        own_delay_ms = self._measure_own_delay_ms(cluster)
        if self._is_blinded(cluster):
            for name, target in self._targets.items():
                target.test.clear_alarm()
                target.episode = LateEpisode()
                ledger.clear_finding(Vantage.PROBE, Symptom.SLOW, name, cluster.t)
        self._judge_host(cluster.t, ledger)
        for name, probe, _ in list_targets(cluster):
            target = self._targets.setdefault(name, _Target())
            if probe.at <= target.at:
                continue
            target.at = probe.at
            if probe.reach is Reach.OK and probe.rtt_ms is not None:
                target.answers.append((probe.at, probe.rtt_ms))
            if probe.reach is Reach.SILENT and may_wait_for_scrape(name, cluster):
                continue
            was_risen = target.floor.risen
            taken = not is_console_delayed(cluster) and self._add_answer(target, probe, own_delay_ms)
            if taken and ledger.has_finding(Vantage.PROBE, Symptom.SLOW, name) and not self._is_later_than_any(target):
                target.end_episode()
            if was_risen and not target.floor.risen and is_lateness_expected(name, cluster):
                target.end_episode()  # a fast answer ends the delay of all packets; a busy host makes others late
            if target.episode.shape is not Shape.SHIFTED and is_lateness_expected(name, cluster):
                ledger.clear_finding(Vantage.PROBE, Symptom.SLOW, name, probe.at)
            elif taken and (not target.test.alarmed or self._is_late_alone(target)):
                self._judge_target(name, target, cluster.t, ledger)

    def _judge_host(self, t: float, ledger: Ledger) -> None:
        """Judge the host: if most targets are late together, none of them is the cause. Opens no incident."""
        asked = [k for k in self._targets.values() if t - k.at <= SAME_MOMENT_S and len(k.recent) == RECENT_ANSWERS]
        late = sum(k.share >= MIN_LATE_SHARE for k in asked)
        if len(asked) > MIN_TARGETS and late * 2 > len(asked):
            text = f"{late} of {len(asked)} answer late in the same seconds: their common host is overloaded"
            ledger.raise_finding(
                Finding(Vantage.PROBE, Symptom.ALL_LATE, None, t - RECENT_ANSWERS / 8, t, text, alone=False)
            )
        elif late * 4 <= len(asked):
            ledger.clear_finding(Vantage.PROBE, Symptom.ALL_LATE, None, t)

    def _is_blinded(self, cluster: Cluster) -> bool:
        """Return whether the console was late for so long that its earlier measurements are void."""
        if not is_console_delayed(cluster):
            self._sick_since = None
        elif self._sick_since is None:
            self._sick_since = cluster.t
        return self._sick_since is not None and cluster.t - self._sick_since >= MAX_OBSERVER_DELAY_S

    def _measure_own_delay_ms(self, cluster: Cluster) -> float:
        """Return the console's own recent delay in ms; it explains answers that are no later than that."""
        if cluster.observer.at > (self._ticks[-1][0] if self._ticks else -1.0):
            self._ticks.append((cluster.observer.at, cluster.observer.lag_ms))
        return max((lag for _, lag in self._ticks), default=0.0)

    def _add_answer(self, target: _Target, probe: Probe, own_delay_ms: float) -> bool:
        if probe.reach is Reach.OK and probe.rtt_ms is not None:
            value = probe.rtt_ms
        elif probe.reach is Reach.SILENT and probe.misses <= 2 and target.limit > 0:
            value = 500.0  # a single time-out counts as a late answer; several in a row are a silence
        else:
            return False
        target.floor.add_answer(value)
        target.late = target.limit > 0 and value > target.limit and value - target.usual > own_delay_ms
        target.late = target.late or (target.floor.risen and value > target.usual + MIN_DELAY_MS)
        target.recent.append(target.late)
        if target.late and self._is_common_delay(target):
            return False
        target.test.add_answer(target.late)
        if not target.test.alarmed and own_delay_ms < MAX_LEARNING_DELAY_MS:
            target.learn_answer(value)
        if target.test.sum > 0 or target.test.alarmed:
            target.episode.add_answer(probe.at, value, target.late)
        elif target.episode.late:
            target.end_episode()
        return True

    def _list_others(self, target: _Target) -> list[_Target]:
        """Return the other targets that were asked at the same moment."""
        return [o for o in self._targets.values() if o is not target and target.at - o.at <= SAME_MOMENT_S]

    def _is_late_alone(self, target: _Target) -> bool:
        """Return whether the target is late far more often than any other, or alone has no fast answer any more.

        On a busy host every target is late often, but none of them always.
        """
        others = self._list_others(target)
        if target.floor.risen and not any(o.floor.risen for o in others):
            return True
        return target.share >= max(MIN_LATE_SHARE, MIN_LATE_EXCESS * max((o.share for o in others), default=0.0))

    def _is_later_than_any(self, target: _Target) -> bool:
        """Return whether the target is late more often than any other. If not, the rest of its delay is the host's."""
        return target.share > max((o.share for o in self._list_others(target)), default=0.0)

    def _is_common_delay(self, target: _Target) -> bool:
        """Return whether at least half of the other targets are late at the same moment."""
        others = self._list_others(target)
        return len(others) > 1 and sum(o.late for o in others) * 2 >= len(others)

    @staticmethod
    def _judge_target(name: str, target: _Target, t: float, ledger: Ledger) -> None:
        if not target.test.alarmed:
            last = target.ended.late[-1][0] if target.ended.late else t
            ledger.clear_finding(Vantage.PROBE, Symptom.SLOW, name, last)
            return
        values = [v for _, v in target.episode.late]
        if not values:
            return
        middle, shape = median(values), target.episode.shape
        text = f"{name} answers late: {middle:.0f} ms (median of the late ones), {max(values):.0f} ms at worst"
        text += f", usually {target.usual:.1f} ms"
        onset = target.find_onset(middle)
        attrs = {"shape": shape} if shape else {}
        finding = Finding(
            Vantage.PROBE, Symptom.SLOW, name, t if onset is None else onset, t, text, value=middle, attrs=attrs
        )
        ledger.raise_finding(finding)
        if shape:  # the first few answers show only that the target is slow; the distribution is known later
            ledger.describe_finding(Vantage.PROBE, Symptom.SLOW, name, text, attrs)
