"""Models TiKV's network inspections between stores, and the resulting round-trip metrics and slow scores."""

import math

from console.sim.physics.kernel.event_queue import Meter

from .raft import Raft

RTT_BOUNDS_S = (0.0005, 0.001, 0.002, 0.004, 0.016, 0.064, 0.256, 1.0, 4.0)
INSPECT_HZ = 10.0  # docs/facts/tikv.md 2.5: stores inspect each other every 100 ms
RTT_S = 0.0004
MIN_COUNTED_S = 0.1  # faster inspections are not recorded (docs/facts/tikv.md 2.5)
CUT_LINK_S = 3.2  # inspection duration across a partition between two running stores
SCORE_ROUND_S = 3.0  # a link's slow score doubles each round
SCORE_FALL_S = 6.0  # time for the score to drop by one point
MAX_SCORE = 100
MAX_INSPECTED_STORES = 16  # round-trip metrics are omitted in larger clusters


class LinkScore:
    """A link's slow score, from 1 to 100. It rises while inspections are slow, and decays over ten minutes."""

    def __init__(self) -> None:
        self._value = 1.0
        self._updated_at = 0.0
        self._is_rising = False

    def set_late(self, now: float, is_late: bool) -> None:
        """Set whether inspections are slow, effective from `now`."""
        if is_late is not self._is_rising:
            self._value = float(self.get_value(now))
            self._updated_at = now
            self._is_rising = is_late

    def get_value(self, now: float) -> int:
        if self._is_rising:
            return int(min(MAX_SCORE, self._value * 2 ** min(10, (now - self._updated_at) // SCORE_ROUND_S)))
        return int(max(1, self._value - (now - self._updated_at) / SCORE_FALL_S))


class Inspections:
    """The network inspection histograms and slow scores for each (source, target) pair of stores."""

    def __init__(self) -> None:
        self.count: dict[tuple[int, int], Meter] = {}
        self.seconds: dict[tuple[int, int], Meter] = {}
        self.buckets: dict[tuple[int, int], list[Meter]] = {}
        self._scores: dict[tuple[int, int], LinkScore] = {}
        self._lost_links: set[tuple[int, int]] = set()

    def list_scores(self, source: int, now: float) -> dict[int, int]:
        """Return a store's elevated link scores, keyed by peer store ID."""
        scores = {target: score.get_value(now) for (store, target), score in self._scores.items() if store == source}
        return {target: value for target, value in scores.items() if value > 1}

    def refresh(self, raft: Raft, now: float) -> None:
        """Update the inspection rates and slow scores after the world has changed.

        Only slow inspections are recorded. Inspections of a dead store fail immediately, so they are not recorded.
        """
        stores = raft.stores
        if len(stores) > MAX_INSPECTED_STORES:
            return
        for source in stores:
            for target in stores:
                if source != target:
                    self._update_link(raft, now, source, target)

    def _update_link(self, raft: Raft, now: float, source: int, target: int) -> None:
        key = (source, target)
        if key not in self.count:
            self.count[key] = Meter(now)
            self.seconds[key] = Meter(now)
            self.buckets[key] = [Meter(now) for _ in RTT_BOUNDS_S]
            self._scores[key] = LinkScore()

        is_linked = raft.is_linked(source, target)
        rtt = CUT_LINK_S
        if is_linked:
            rtt = RTT_S + raft.get_wire_delay(source, target)
        is_cut = not is_linked and raft.is_up(source) and raft.is_up(target)
        is_slow = is_linked and rtt >= MIN_COUNTED_S
        rate = INSPECT_HZ if is_cut or is_slow else 0.0
        self._scores[key].set_late(now, is_cut)

        if not is_linked and key not in self._lost_links and raft.is_up(source):
            failures = raft.stores[source].counters.unreachable
            failures[target] = failures.get(target, 0) + 1
        if is_linked:
            self._lost_links.discard(key)
        else:
            self._lost_links.add(key)

        self.count[key].set_rate(now, rate)
        self.seconds[key].set_rate(now, rate * rtt)
        log_rtt = math.log(rtt)
        for bound, meter in zip(RTT_BOUNDS_S, self.buckets[key], strict=True):
            # The cumulative distribution function of a log-normal distribution around `rtt`, with a sigma of 0.4.
            erf = math.erf((math.log(bound) - log_rtt) / (0.4 * math.sqrt(2)))
            meter.set_rate(now, rate * 0.5 * (1 + erf))

    def reset_store(self, source: int, now: float) -> None:
        """Reset the counters of a restarted store."""
        for key, meter in self.count.items():
            if key[0] == source:
                for counter in (meter, self.seconds[key], *self.buckets[key]):
                    counter.reset(now)
