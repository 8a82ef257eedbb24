"""Detector of stalled or fallen throughput, compared with the clients' own recent past."""

from __future__ import annotations

import math
from itertools import takewhile
from statistics import median
from typing import ClassVar

from console.model.cluster import Cluster, Interval, Workload
from console.model.cluster_level import is_console_delayed, is_host_busy
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom

from .certainty import BUSY_HOST
from .cusum import ChangeTest, Tuning
from .standing_findings import Ledger

MAX_STALLED_SHARE = 0.02  # of the usual throughput
MIN_RESUMED_SHARE = 0.3
# 192 simulated hours of noise (a third each at full speed, at 3,000 ops/s and nearly idle): the largest sums without a
# cause were 10.1 in the first 144 and 12.6 in the rest. (With 12.5 a fall by 73 % was detected in 5 s, by 90 % in 3 s.)
THROUGHPUT_TUNING = Tuning(sign=-1, threshold=15.0)
MAX_FALLEN_SHARE = 0.6  # a smaller fall is not worth an alarm, however certain it is
MIN_SHARE_ON_BUSY_HOST = 0.3  # other processes of a busy host take so much from the clients for some seconds
NEW_NORMAL_S = 600.0
# A client with a target works faster after an outage, until it has caught up. Its usual rate then looks like a fall,
# but nothing else is wrong, and after this time it counts as what the client asks for.
LOWER_DEMAND_S = 60.0
TARGET_TOLERANCE = 0.05
MIN_STUCK_S = 6.0  # without any operation, for a client that had hung before the session began
MIN_EARLY_INTERVALS, MIN_EARLY_S = 3, 15.0  # intervals and seconds that are enough to recognise a stall early


class ThroughputDetector:
    """Detector over the workload's throughput."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.STALLED, Symptom.FALLEN)

    def __init__(self) -> None:
        self._seen = -1.0
        self._run = 0
        self._test = ChangeTest(THROUGHPUT_TUNING)
        self._row: list[Interval] = []
        self._well: float | None = None
        self._only_fallen_since: float | None = None  # the time since when nothing else has been wrong
        self._early: list[Interval] = []
        self._is_stuck = False  # since the session began, so that there is no usual throughput to compare with
        self._justifies_incident = True
        self._is_host_busy = False

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the intervals that are new."""
        load = cluster.workload
        self._justifies_incident = not load.by_stores  # to the stores, a client that ends is like one that is stuck
        self._is_host_busy = is_host_busy(cluster)
        if load.counters.restarts != self._run:
            self._run, self._test, self._row, self._early = (
                load.counters.restarts,
                ChangeTest(THROUGHPUT_TUNING),
                [],
                [],
            )
            if self._is_stuck:
                self._is_stuck = False
                ledger.clear_finding(Vantage.WORKLOAD, Symptom.STALLED, None, cluster.t)
        for interval in find_newer_intervals(load, self._seen):
            self._seen = interval.t
            if not is_console_delayed(cluster):
                self._judge_interval(interval, load, ledger)

    def _judge_interval(self, now: Interval, load: Workload, ledger: Ledger) -> None:
        if self._is_stuck and now.ops < MIN_RESUMED_SHARE * _calculate_average(load):
            return
        if self._is_stuck:
            ledger.clear_finding(Vantage.WORKLOAD, Symptom.STALLED, None, now.t)
            self._is_stuck, self._row, self._test = False, [], ChangeTest(THROUGHPUT_TUNING)
        test = self._test
        test.add_value(now.t, now.ops)
        if not test.ready:
            self._judge_early_interval(now, load, ledger)
            return
        if test.usual <= 0:
            return
        usual = test.usual
        ratio = now.ops / usual
        self._row = [*self._row[-600:], now] if test.sum > 0 else []
        self._judge_stall(now, ratio, usual, ledger)
        self._judge_fall(now, usual, load, ledger)
        if self._accept_lower_demand(now, ledger) or (self._row and now.t - self._row[0].t > NEW_NORMAL_S):
            test.accept_present_level()
            self._row = []

    def _accept_lower_demand(self, now: Interval, ledger: Ledger) -> bool:
        """End the finding if the clients only ask for less than before. Return whether they do."""
        wrong = {finding.symptom for finding in ledger.active.values() if finding.alone}
        if wrong != {Symptom.FALLEN}:
            self._only_fallen_since = None
            return False
        since = self._only_fallen_since = self._only_fallen_since or now.t
        if now.t - since < LOWER_DEMAND_S:
            return False
        ledger.clear_finding(Vantage.WORKLOAD, Symptom.FALLEN, None, since)
        self._only_fallen_since = None
        return True

    def _judge_early_interval(self, now: Interval, load: Workload, ledger: Ledger) -> None:
        """Judge an interval before there is a full past: no operations after some is a stall all the same. A client
        that prints every ten seconds has reported only a few intervals in its first minute."""
        if now.count:
            self._early = [*self._early[-20:], now] if not self._row else [now]
            self._row = []
            ledger.clear_finding(Vantage.WORKLOAD, Symptom.STALLED, None, now.t)
            return
        self._row = [*self._row[-600:], now]
        if not self._early:
            self._judge_stuck_client(now, load, ledger)
        elif len(self._early) >= MIN_EARLY_INTERVALS and sum(i.seconds for i in self._early) >= MIN_EARLY_S:
            self._judge_stall(now, 0.0, median(i.ops for i in self._early), ledger)

    def _judge_stuck_client(self, now: Interval, load: Workload, ledger: Ledger) -> None:
        """Judge a client that has done nothing since the session began: its own total tells what it did before."""
        average, idle_s = _calculate_average(load), sum(i.seconds for i in self._row)
        if average > 0 and idle_s >= MIN_STUCK_S:
            self._is_stuck = True
            text = f"the clients get nothing done for {idle_s:.0f} s; their average was {average:,.0f} ops/s"
            onset = self._row[0].t - self._row[0].seconds
            ledger.raise_finding(
                Finding(Vantage.WORKLOAD, Symptom.STALLED, None, max(0.0, onset), now.t, text, value=0.0)
            )

    def _judge_stall(self, now: Interval, ratio: float, usual: float, ledger: Ledger) -> None:
        if ratio <= MAX_STALLED_SHARE and self._row:
            row = [i for i in self._row if i.ops <= usual * MAX_STALLED_SHARE]
            # The row may reach back to an earlier fault, since the test takes long to forget one.
            *_, first = takewhile(lambda i: i.ops < usual * MIN_RESUMED_SHARE, reversed(self._row))
            text = f"throughput fell from {usual:,.0f} to {now.ops:,.0f} ops/s"
            onset = _estimate_onset(first, usual)
            alone = len(row) >= 2 and self._justifies_incident
            ledger.raise_finding(
                Finding(Vantage.WORKLOAD, Symptom.STALLED, None, onset, now.t, text, alone=alone, value=ratio)
            )
        elif ratio >= MIN_RESUMED_SHARE:
            ledger.clear_finding(Vantage.WORKLOAD, Symptom.STALLED, None, now.t)

    def _judge_fall(self, now: Interval, usual: float, load: Workload, ledger: Ledger) -> None:
        if now.ops < MAX_FALLEN_SHARE * usual:
            self._well = None
        elif self._well is None:
            self._well = now.t
        if not self._test.alarmed:
            # The test confirms the end late: the finding ended with the first good interval.
            ledger.clear_finding(
                Vantage.WORKLOAD, Symptom.FALLEN, None, self._well if self._well is not None else now.t
            )
            return
        recent = self._row[-8:]
        mean = sum(i.ops for i in recent) / len(recent)
        stalled = ledger.has_finding(Vantage.WORKLOAD, Symptom.STALLED, None)
        if mean / usual > MAX_FALLEN_SHARE or mean / usual <= MAX_STALLED_SHARE or stalled:
            return
        if _has_caught_up(mean, load) and not ledger.has_finding(Vantage.WORKLOAD, Symptom.FALLEN, None):
            self._test.accept_present_level()
            return
        text = f"throughput fell from {usual:,.0f} to about {mean:,.0f} ops/s"
        low = list(takewhile(lambda i: i.ops < usual * MAX_FALLEN_SHARE, reversed(self._row)))
        first = low[-1] if low else self._row[-1]
        onset, alone = _estimate_onset(first, usual), self._justifies_incident
        may_be_host = self._is_host_busy and mean / usual > MIN_SHARE_ON_BUSY_HOST
        key, attrs = (Vantage.WORKLOAD, Symptom.FALLEN, None), {BUSY_HOST: "yes" if may_be_host else ""}
        ledger.raise_finding(Finding(*key, onset, now.t, text, alone=alone, value=mean / usual, attrs=attrs))
        if not may_be_host:  # it has become deeper, or has outlasted the load of the host
            ledger.describe_finding(*key, text, attrs)


def _calculate_average(load: Workload) -> float:
    """Return the operations a second since the client began, long before this session perhaps."""
    return (load.counters.count or 0) / max(1.0, load.counters.takes_s)


def _has_caught_up(ops: float, load: Workload) -> bool:
    """Return whether the client works at its own average. One with a target does, once it has made up for an outage."""
    return not load.by_stores and math.isclose(ops, _calculate_average(load), rel_tol=TARGET_TOLERANCE)


def _estimate_onset(first: Interval, usual: float) -> float:
    """Return when the throughput broke off within the first low interval, assuming the usual rate until then."""
    share = min(1.0, first.count / (usual * first.seconds)) if usual > 0 else 0.0
    return first.t - first.seconds * (1 - share)


def find_newer_intervals(load: Workload, t: float) -> list[Interval]:
    """Return the intervals that ended after `t`, in order."""
    fresh = []
    for interval in reversed(load.intervals):
        if interval.t <= t:
            break
        fresh.append(interval)
    return fresh[::-1]
