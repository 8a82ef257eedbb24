"""Pairs each sample with its baseline, which consists of the medians of the most recent fault-free samples."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import deque
from collections.abc import Iterable, Sequence
from itertools import islice, pairwise
from statistics import median

from msgspec import Struct, field

from console.model.application import Period
from console.model.cluster import TrafficSample
from console.model.error_codes import ErrorCodes, count_errors
from console.model.impact_periods import Source
from console.util.structs import replace

from .caching import memoize_by_chunk
from .thresholds import (
    BASELINE_INTERVALS,
    BASELINE_S,
    CATCH_UP_S,
    DEGRADED_SHARE,
    HOLD_S,
    IMMEDIATE_ONSET_S,
    MAX_JITTER_S,
    MAX_MISSING_SAMPLES,
    MIN_BASELINE_INTERVALS,
    MIN_BASELINE_S,
    MIN_BASELINE_SAMPLES,
    MIN_BURST_SIGMAS,
    MIN_CLIENT_OPS,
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


class RatedSample(Struct, frozen=True):
    """A sample with the baseline and fault state at its time, as input for the classifier."""

    began: float
    ended: float
    ops: float
    errors: int
    latency_ms: float | None
    baseline: Baseline
    share: float  # fraction of the baseline throughput; without a baseline, 0 if a client completed nothing, else 1
    is_in_fault: bool
    error_codes: ErrorCodes = ()

    @property
    def seconds(self) -> float:
        return self.ended - self.began

    @property
    def failures(self) -> int:
        """The error count from the report or from the printed error codes, whichever is greater."""
        return max(self.errors, count_errors(self.error_codes) if self.error_codes else 0)

    @property
    def missed_s(self) -> float:
        """The time that the missing operations would have taken at the baseline rate."""
        return self.seconds * max(0.0, 1 - self.share)


class _BaselineLearner(Struct):
    """Computes the baseline from samples in order, skipping each fault and the recovery that follows it."""

    _source: Source
    baseline: Baseline = Baseline()
    _samples: deque[RatedSample] = field(default_factory=deque)
    _updated_at: float = -math.inf
    _fault_ended: float = -math.inf
    _is_recovering: bool = False
    _unsettled_at: float = -math.inf  # the end of the last sample in a fault, its recovery or a catch-up burst
    _resumed_ops: float | None = None  # becomes the baseline once servers count traffic, since a client may start later
    _former: Baseline = Baseline()  # from before a gap in the samples
    _load_changed: float = -math.inf
    _harmless_until: float = -math.inf  # until then, samples are learned despite a fault

    def copy(self) -> _BaselineLearner:
        return replace(self, _samples=self._samples.copy())

    def restart(self) -> _BaselineLearner:
        """Return a learner for a client that may have been restarted at a different rate."""
        return _BaselineLearner(self._source, _former=self.baseline if self.baseline.ops else self._former)

    def note_fault(self) -> None:
        """Go back to the former baseline if a fault leaves no time to learn a new one."""
        if self.baseline.ops is None:
            self.baseline = self._former

    def note_load_change(self, last: RatedSample, fault: Period | None) -> None:
        """Learn the rate again from the samples after `last`, unless an active fault may be affecting clients."""
        if fault is not None:
            if last.share <= DEGRADED_SHARE or last.ended - fault.began < IMMEDIATE_ONSET_S:
                return
            self._harmless_until = min(fault.ended, last.ended + RELEARN_S)
        self._load_changed = last.ended

    def resume_history(self, samples: Sequence[TrafficSample], faults: Sequence[Period]) -> None:
        """Restore the baseline if the samples from before a fault have been discarded.

        The oldest remaining samples then show the fault or the catch-up burst after it. The median of a longer
        fault-free period ignores both.
        """
        start = samples[0].t
        earlier = [fault for fault in faults if fault.began < start + BASELINE_S and fault.ended > start - CATCH_UP_S]
        if not earlier:
            return
        fault_free = (each for each in samples if not any(fault.began < each.t <= fault.ended for fault in faults))
        normal = list(islice(fault_free, BASELINE_INTERVALS))
        if len(normal) < MIN_BASELINE_SAMPLES:
            return
        ops = median(sample.ops for sample in normal)
        self._fault_ended = self._unsettled_at = start
        if not self._source.is_server_side:
            self.baseline = Baseline(ops=ops or None)
            self._is_recovering = True
        elif ops >= MIN_CLIENT_OPS:
            self._resumed_ops = ops

    def add_sample(self, sample: RatedSample) -> None:
        if self._resumed_ops is not None:
            if sample.ops >= MIN_CLIENT_OPS:
                self.baseline = Baseline(ops=self._resumed_ops)
                self._resumed_ops = None
            return
        if self._is_abnormal(sample):
            return
        samples = self._samples
        samples.append(sample)
        if self._source.is_server_side and self.baseline.ops is None:
            self._drop_idle_samples()
        seconds = sample.ended - samples[0].began
        has_enough = len(samples) >= MIN_BASELINE_SAMPLES or seconds >= MIN_BASELINE_S
        if not has_enough:
            return
        is_starting = self.baseline.ops is None or seconds <= 2 * UPDATE_PERIOD_S
        is_relearning = sample.began - self._load_changed <= RELEARN_S
        if is_starting or is_relearning or sample.ended - self._updated_at >= UPDATE_PERIOD_S:
            self._update_baseline()

    def _is_abnormal(self, sample: RatedSample) -> bool:
        """Return whether to keep a sample out of the baseline, and update the recovery state.

        Once there is a baseline, this excludes a fault, the low throughput until clients recover from it, the burst in
        which they catch up, and any stall that a client reports.

        A burst excludes the samples that follow it, whatever their rates. Skipping only the high samples would lower
        the baseline of noisy traffic with every fault.
        """
        is_stalled = sample.share < STALL_SHARE and not self._source.is_server_side
        if self.baseline.ops is None:
            return is_stalled  # if the session began during a fault, there are no better samples
        if sample.ended <= self._harmless_until:
            return is_stalled
        if sample.is_in_fault:
            self._fault_ended = self._unsettled_at = sample.ended
            self._is_recovering = True
            return True
        if sample.share > DEGRADED_SHARE:
            self._is_recovering = False
        is_settling = sample.began - self._unsettled_at < HOLD_S
        is_catching_up = _is_burst(sample) and sample.ended - self._fault_ended < CATCH_UP_S
        if self._is_recovering or is_catching_up:
            self._unsettled_at = sample.ended
        return self._is_recovering or is_stalled or is_settling

    def _drop_idle_samples(self) -> None:
        """Keep only the latest continuous traffic, so that a client gets a baseline soon after it starts."""
        if self._samples[-1].ops < MIN_CLIENT_OPS:
            last = self._samples.pop()
            self._samples.clear()
            self._samples.append(last)
        elif self._samples[0].ops < MIN_CLIENT_OPS:
            self._samples.popleft()

    def _update_baseline(self) -> None:
        samples = self._samples
        seconds = sum(sample.seconds for sample in samples)
        while len(samples) > MIN_BASELINE_SAMPLES and seconds - samples[0].seconds >= BASELINE_S:
            seconds -= samples.popleft().seconds
        self._updated_at = samples[-1].ended
        current = [sample for sample in samples if sample.ended > self._load_changed]
        if sum(sample.seconds for sample in current) < MIN_BASELINE_S:
            if self.baseline.ops is not None and len(current) < len(samples):
                return
            current = list(samples)
        ops = median(sample.ops for sample in current)
        if self._source.is_server_side and ops < MIN_CLIENT_OPS:
            self.baseline = Baseline()
            return
        latencies = [sample.latency_ms for sample in current if sample.latency_ms is not None]
        errors = sum(sample.failures for sample in samples)
        self.baseline = Baseline(
            ops, median(latencies) if latencies else None, errors / seconds, _measure_dispersion(samples, ops)
        )


def _is_burst(sample: RatedSample) -> bool:
    """Return whether throughput is well above the baseline, and the baseline's own variation does not explain it."""
    if sample.share <= 1 / DEGRADED_SHARE or not sample.baseline.ops:
        return False
    deviation_ops = math.sqrt(sample.baseline.dispersion * sample.baseline.ops / sample.seconds)
    return sample.ops - sample.baseline.ops > MIN_BURST_SIGMAS * deviation_ops


def measure_deviation(rates: Iterable[float]) -> float:
    """Estimate the standard deviation from the steps between consecutive rates, so that a load change is ignored."""
    steps = [abs(later - earlier) for earlier, later in pairwise(rates)]
    return median(steps) / _MEDIAN_STEP_SIGMAS if steps else 0.0


def _measure_dispersion(samples: Sequence[RatedSample], ops: float) -> float:
    if len(samples) < MIN_BASELINE_INTERVALS or not ops:
        return 1.0
    variance = measure_deviation(sample.ops for sample in samples) ** 2
    return max(1.0, variance * samples[-1].seconds / ops)


class _RatingState(Struct, frozen=True):
    """The state that is carried from one chunk of samples to the next."""

    learner: _BaselineLearner
    pending_faults: tuple[Period, ...]
    previous: RatedSample | None = None


def rate_samples(
    samples: Sequence[TrafficSample],
    source: Source,
    faults: Sequence[Period],
    fixed_baseline: Baseline | None = None,
    restarts: Sequence[float] = (),
    *,
    is_truncated: bool = False,
    load_changes: tuple[float, ...] = (),
) -> list[list[RatedSample]]:
    """Pair each sample with its baseline, and group the results into runs of consecutive samples.

    A new run starts wherever data is missing.

    Args:
        faults: The periods in which faults or incidents were active, oldest first and not overlapping.
        fixed_baseline: A baseline to use instead of computing one, for samples that show only availability.
        restarts: The times at which the load tool failed. A new run starts at each of them, but the baseline is kept,
            because the tool is restarted with the same command.
        is_truncated: Whether older samples have been discarded.
        load_changes: When the console added load of its own, oldest first. The baseline is then learned again.
    """
    learner = _BaselineLearner(source)
    if is_truncated and samples:
        learner.resume_history(samples, faults)
    state = _RatingState(learner, tuple(faults))
    runs: list[list[RatedSample]] = [[]]
    for rate, chunk in memoize_by_chunk(_rate_chunk, samples, series=(source, fixed_baseline)):
        (continued, *started), state = rate(chunk, state, source, fixed_baseline, tuple(restarts), load_changes)
        runs[-1] += continued
        runs += map(list, started)  # copies, because the originals are cached
    return [run for run in runs if run]


def _rate_chunk(
    samples: Sequence[TrafficSample],
    state: _RatingState,
    source: Source,
    fixed_baseline: Baseline | None,
    restarts: Sequence[float],
    load_changes: Sequence[float],
) -> tuple[list[list[RatedSample]], _RatingState]:
    """Return the runs and the new state. The first run continues the previous chunk, and any run can be empty."""
    runs: list[list[RatedSample]] = [[]]
    learner = state.learner.copy()
    pending_faults = deque(state.pending_faults)
    previous = state.previous
    for sample in samples:
        began = sample.t - sample.seconds
        while pending_faults and pending_faults[0].ended <= began:
            pending_faults.popleft()
        is_in_fault = bool(pending_faults) and pending_faults[0].began < sample.t

        # Continue the current run, or start a new one after a restart or missing data.
        max_gap_s = 0.0 if fixed_baseline else (MAX_MISSING_SAMPLES - 1) * sample.seconds
        if previous is not None and previous.is_in_fault and previous.share <= DEGRADED_SHARE:
            max_gap_s = min(max_gap_s, MAX_JITTER_S)
        if previous is None or _has_time_between(restarts, previous.ended, sample.t):
            runs.append([])
        elif began - previous.ended <= max_gap_s + _TIME_TOLERANCE_S:
            began = previous.ended  # stretch or trim the sample so that the run has no gaps or overlaps
        else:
            runs.append([])
            if not previous.is_in_fault and not is_in_fault:
                learner = learner.restart()
        if sample.t <= began:
            continue

        if is_in_fault:
            learner.note_fault()
        if previous is not None and _has_time_between(load_changes, previous.ended, sample.t):
            learner.note_load_change(previous, pending_faults[0] if is_in_fault else None)
        baseline = fixed_baseline or learner.baseline
        latency_ms = None if sample.mean_us is None else sample.mean_us / 1000
        share = _calculate_share(sample.ops, baseline, source)
        previous = RatedSample(
            began=began,
            ended=sample.t,
            ops=sample.ops,
            errors=sample.errors,
            latency_ms=latency_ms,
            baseline=baseline,
            share=share,
            is_in_fault=is_in_fault,
            error_codes=sample.error_codes,
        )
        runs[-1].append(previous)
        if fixed_baseline is None:
            learner.add_sample(previous)
    return runs, _RatingState(learner, tuple(pending_faults), previous)


def _has_time_between(times: Sequence[float], since: float, until: float) -> bool:
    """Return whether any of the sorted times is at or after `since`, and before `until`."""
    return bisect_left(times, since) < bisect_left(times, until)


def _calculate_share(ops: float, baseline: Baseline, source: Source) -> float:
    if baseline.ops:
        return ops / baseline.ops
    if ops > 0 or source.is_server_side:
        return 1.0
    return 0.0
