"""Pairs each sample with its baseline, which consists of the medians of the most recent fault-free samples."""

import math
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import pairwise
from statistics import median
from typing import NamedTuple

from msgspec import Struct

from console.model.application import Period
from console.model.clients.workload import TrafficSample
from console.model.impact_periods import ImpactType, Source
from console.model.sql.error_codes import ErrorCodes, count_errors
from console.util.structs import replace

from .apps.app_rhythm import Rhythm
from .thresholds import (
    AVERAGE_TOLERANCE,
    BASELINE_S,
    CATCH_UP_S,
    DEGRADED_SHARE,
    ERROR_RATE_RATIO,
    GAP_SHARE,
    HOLD_S,
    MAX_JITTER_S,
    MAX_MISSING_SAMPLES,
    MIN_BASELINE_INTERVALS,
    MIN_BASELINE_S,
    MIN_BASELINE_SAMPLES,
    MIN_BURST_SIGMAS,
    MIN_CLIENT_OPS,
    MIN_MISSED_OPERATIONS,
    MIN_MISSED_SIGMAS,
    RELEARN_S,
    STALL_SHARE,
)

UPDATE_PERIOD_S = 5.0  # the medians are too slow to recompute for every sample
_MEDIAN_STEP_SIGMAS = 0.954  # the median distance between two draws from a normal distribution
_TIME_TOLERANCE_S = 1e-6  # absorbs floating-point error


class Baseline(Struct, frozen=True):
    """Client metrics under normal conditions. A value is None until there are enough samples."""

    ops: float | None = None
    latency_ms: float | None = None
    errors_per_s: float | None = None
    dispersion: float = 1.0  # the variance of the throughput, as a multiple of that of random arrivals; at least 1
    has_lulls: bool = False  # some samples were almost empty, so chance can explain an empty one

    def exceeds_noise(self, work_s: float, seconds: float, sigmas: float) -> bool:
        """Return whether chance cannot explain this much extra or missing work within `seconds`.

        Args:
            work_s: The time that the operations would take at the baseline rate.
        """
        deviation_s = math.sqrt(self.dispersion * seconds / self.ops) if self.ops else math.inf
        return work_s >= sigmas * deviation_s


class Facts(NamedTuple):
    """A sample, with what was known about its time."""

    sample: TrafficSample
    is_in_fault: bool = False
    is_in_outage: bool = False  # see `floor.py`


class RatedSample(Struct, frozen=True):
    """A sample with the baseline at its time, as input for the classifier."""

    began: float
    ended: float
    ops: float
    errors: int
    latency_ms: float | None
    baseline: Baseline
    share: float  # fraction of the baseline throughput; without a baseline, 0 if a client completed nothing, else 1
    is_in_fault: bool
    is_in_outage: bool = False
    error_codes: ErrorCodes = ()
    starts_run: bool = False  # data is missing before it, or the load tool was restarted
    settled_as: ImpactType | None = None  # the stall or slowdown that it is known to be part of
    is_trying: bool = False  # requests failed, or sessions waited
    rhythm: Rhythm = Rhythm()  # of a SQL app, before this sample

    @property
    def seconds(self) -> float:
        return self.ended - self.began

    @property
    def failures(self) -> int:
        """The error count from the report or from the printed error codes, whichever is greater."""
        return max(self.errors, count_errors(self.error_codes) if self.error_codes else 0)

    @property
    def has_excess_errors(self) -> bool:
        if not self.errors and not self.error_codes:
            return False
        if self.is_in_outage or self.baseline.errors_per_s is None:
            return self.is_in_outage or not self.ops
        expected = self.baseline.errors_per_s * self.seconds
        return self.failures > ERROR_RATE_RATIO * expected + MIN_MISSED_SIGMAS * math.sqrt(expected)

    @property
    def missed_s(self) -> float:
        """The time that the missing operations would have taken at the baseline rate."""
        return self.seconds * max(0.0, 1 - self.share)


class _Aftermath(Struct, frozen=True):
    """How far clients have come since the last fault. Its samples are excluded from the baseline.

    Clients first *recover*, until their throughput is no longer degraded. They may then *catch up* in a burst. Traffic
    has *settled* `HOLD_S` after the last of these. A burst thus excludes the samples that follow it, whatever their
    rates. Skipping only the high ones would lower the baseline of noisy traffic with every fault.
    """

    fault_ended: float = -math.inf
    is_recovering: bool = False
    unsettled_at: float = -math.inf  # the end of the last sample in a fault, its recovery or a burst

    def advance(self, sample: RatedSample) -> _Aftermath:
        if sample.is_in_fault:
            return _Aftermath(fault_ended=sample.ended, is_recovering=True, unsettled_at=sample.ended)
        is_recovering = self.is_recovering and sample.share <= DEGRADED_SHARE
        is_catching_up = sample.ended - self.fault_ended < CATCH_UP_S and _is_burst(sample)
        unsettled_at = sample.ended if is_recovering or is_catching_up else self.unsettled_at
        return _Aftermath(self.fault_ended, is_recovering, unsettled_at)


class Rater(Struct):
    """Rates the samples of one source in order, and learns the baseline from them.

    It skips every outage, and once it has a baseline, each fault and the recovery that follows it. Its fields are
    immutable, so `replace` saves its state.
    """

    source: Source
    baseline: Baseline = Baseline()
    is_fixed: bool = False  # the samples show only availability, so there is nothing to learn
    _previous: RatedSample | None = None
    _learned: tuple[RatedSample, ...] = ()
    _former: Baseline = Baseline()  # from before a gap in the samples
    _updated_at: float = -math.inf
    _load_changed: float = -math.inf
    _first_average_ops: float = 0.0  # the tool's own average since its start, as it first reported it
    _aftermath: _Aftermath = _Aftermath()
    _rhythm: Rhythm = Rhythm()

    def rate(
        self, facts: Facts, restarts: Sequence[float] = (), load_changes: Sequence[float] = ()
    ) -> RatedSample | None:
        """Rate the next sample. Return None if the previous one already covers its time.

        Args:
            restarts: When the load tool failed. The baseline is kept, because it restarts with the same command.
            load_changes: When the console added load of its own. The baseline is then learned again.
        """
        sample, is_in_fault, is_in_outage = facts
        previous = self._previous
        began = sample.t - sample.seconds
        starts_run = True
        if previous is not None and not _has_time_between(restarts, previous.ended, sample.t):
            starts_run = began - previous.ended > self._find_max_gap_s(previous, sample) + _TIME_TOLERANCE_S
            if not starts_run:
                began = previous.ended  # stretch or trim the sample so that the run has no gaps or overlaps
            elif not (self.is_fixed or previous.is_in_fault or is_in_fault):
                self._forget_baseline()
        if sample.t <= began:
            return None

        if is_in_fault and self.baseline.ops is None:
            self.baseline = self._former  # The fault leaves no time to learn a new one.
        if previous is not None and _has_time_between(load_changes, previous.ended, sample.t):
            self._load_changed = previous.ended
            if previous.share > DEGRADED_SHARE:
                self._aftermath = _Aftermath(self._aftermath.fault_ended)
        self._first_average_ops = self._first_average_ops or sample.average_ops
        if not is_in_fault and self._has_burst_ended(sample):
            self.baseline = replace(self.baseline, ops=sample.average_ops)
            self._learned = ()
        self._previous = rated = RatedSample(
            began=began,
            ended=sample.t,
            ops=sample.ops,
            errors=sample.errors,
            latency_ms=None if sample.mean_us is None else sample.mean_us / 1000,
            baseline=self.baseline,
            share=0.0 if is_in_outage else self._calculate_share(sample.ops),
            is_in_fault=is_in_fault,
            is_in_outage=is_in_outage,
            error_codes=sample.error_codes,
            starts_run=starts_run,
            is_trying=bool(sample.errors or sample.sessions.waiting),
            rhythm=self._rhythm,
        )
        if self.source is Source.SQL_APP:
            self._rhythm = self._rhythm.advance(sample, is_in_fault=is_in_fault)
        if not self.is_fixed and not self._is_abnormal(rated):
            self._learn(rated)
        return rated

    def _has_burst_ended(self, sample: TrafficSample) -> bool:
        """Return whether the baseline was a client catching up after a fault that ended before the first sample."""
        average = sample.average_ops
        is_at_average = average / AVERAGE_TOLERANCE >= sample.ops >= AVERAGE_TOLERANCE * average > 0
        return is_at_average and max(average, self._first_average_ops) <= DEGRADED_SHARE * (self.baseline.ops or 0.0)

    def _find_max_gap_s(self, previous: RatedSample, sample: TrafficSample) -> float:
        max_gap_s = 0.0 if self.is_fixed else (MAX_MISSING_SAMPLES - 1) * sample.seconds
        is_affected = previous.is_in_fault and previous.share <= DEGRADED_SHARE
        return min(max_gap_s, MAX_JITTER_S) if is_affected else max_gap_s

    def _forget_baseline(self) -> None:
        """Start again, because the client may have been restarted at a different rate."""
        self._former = self.baseline if self.baseline.ops else self._former
        self.baseline = Baseline()
        self._learned = ()
        self._aftermath = _Aftermath()

    def _calculate_share(self, ops: float) -> float:
        if self._rhythm.pause_s:  # The rate of an app that pauses depends on its schedule.
            return 1.0
        if self.baseline.ops:
            return ops / self.baseline.ops
        return float(ops > 0 or self.source.is_server_side)

    def _is_abnormal(self, sample: RatedSample) -> bool:
        """Return whether to keep a sample out of the baseline, and advance the aftermath."""
        is_stalled = sample.is_in_outage or (sample.share < STALL_SHARE and not self.source.is_server_side)
        if self.baseline.ops is None:
            return is_stalled  # if the traffic began during a fault, there are no better samples
        is_settling = sample.began - self._aftermath.unsettled_at < HOLD_S
        self._aftermath = self._aftermath.advance(sample)
        return self._aftermath.is_recovering or is_stalled or is_settling

    def _learn(self, sample: RatedSample) -> None:
        learned = (*self._learned, sample)
        if self.source.is_server_side and self.baseline.ops is None:
            # Keep only the latest continuous traffic, so that a client gets a baseline soon after it starts.
            learned = () if sample.ops < MIN_CLIENT_OPS else learned[learned[0].ops < MIN_CLIENT_OPS :]
        self._learned = learned
        seconds = sample.ended - learned[0].began if learned else 0.0
        if len(learned) < MIN_BASELINE_SAMPLES and seconds < MIN_BASELINE_S:
            return
        is_starting = self.baseline.ops is None or seconds <= 2 * UPDATE_PERIOD_S
        is_relearning = sample.began - self._load_changed <= RELEARN_S
        if is_starting or is_relearning or sample.ended - self._updated_at >= UPDATE_PERIOD_S:
            self._update_baseline()

    def _update_baseline(self) -> None:
        samples = self._learned
        seconds = sum(sample.seconds for sample in samples)
        while len(samples) > MIN_BASELINE_SAMPLES and seconds - samples[0].seconds >= BASELINE_S:
            seconds -= samples[0].seconds
            samples = samples[1:]
        self._learned = samples
        self._updated_at = samples[-1].ended
        current = [sample for sample in samples if sample.ended > self._load_changed]
        if sum(sample.seconds for sample in current) < MIN_BASELINE_S:
            if self.baseline.ops is not None and len(current) < len(samples):
                return
            current = list(samples)
        ops = median(sample.ops for sample in current)
        if self.source.is_server_side and ops < MIN_CLIENT_OPS:
            self.baseline = Baseline()
            return
        latencies = [sample.latency_ms for sample in current if sample.latency_ms is not None]
        errors = _count_usual_errors(samples)
        dispersion = _measure_dispersion(samples, ops)
        has_lulls = any(
            each.ops * each.seconds < MIN_MISSED_OPERATIONS or each.ops <= GAP_SHARE * ops for each in current
        )
        self.baseline = Baseline(ops, median(latencies) if latencies else None, errors / seconds, dispersion, has_lulls)


def _count_usual_errors(samples: Sequence[RatedSample]) -> int:
    """Leave out new errors until they have lasted as long as a new throughput takes to become the median."""
    failing = [sample for sample in samples if sample.has_excess_errors]
    if failing and failing[-1].ended - failing[0].began >= BASELINE_S / 2:
        failing = []
    return sum(sample.failures for sample in samples) - sum(sample.failures for sample in failing)


def _is_burst(sample: RatedSample) -> bool:
    """Return whether throughput is well above the baseline, and the baseline's own variation does not explain it."""
    extra_s = sample.seconds * (sample.share - 1)
    is_high = sample.share > 1 / DEGRADED_SHARE
    return is_high and sample.baseline.exceeds_noise(extra_s, sample.seconds, MIN_BURST_SIGMAS)


def measure_deviation(rates: Iterable[float]) -> float:
    """Estimate the standard deviation from the steps between consecutive rates, so that a load change is ignored."""
    steps = [abs(later - earlier) for earlier, later in pairwise(rates)]
    return median(steps) / _MEDIAN_STEP_SIGMAS if steps else 0.0


def _measure_dispersion(samples: Sequence[RatedSample], ops: float) -> float:
    if len(samples) < MIN_BASELINE_INTERVALS or not ops:
        return 1.0
    variance = measure_deviation(sample.ops for sample in samples) ** 2
    return max(1.0, variance * samples[-1].seconds / ops)


def _has_time_between(times: Sequence[float], since: float, until: float) -> bool:
    """Return whether any of the sorted times is at or after `since`, and before `until`."""
    return bisect_left(times, since) < bisect_left(times, until)


def is_in_any(sample: TrafficSample, faults: Iterable[Period]) -> bool:
    return any(fault.began < sample.t and sample.t - sample.seconds < fault.ended for fault in faults)
