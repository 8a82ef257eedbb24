"""Compares the error rate of app probes with the rate before any fault (docs/internals/test-methods.md)."""

from bisect import bisect_left
from math import comb

from msgspec import Struct

from console.model.application import ApplicationState, Period
from console.util.structs import replace

SIGNIFICANCE = 0.05  # significance level for Fisher's one-sided exact test
MIN_RATE_RATIO = 3.0  # for a rate to be clearly above the baseline
SUSPICIOUS_RATE_RATIO = 2.0
SUSTAINED_PARTS = 3
BURST_WINDOW_S = 5.0


class ProbeCounts(Struct, frozen=True):
    """The number of passed and failed app probes in a period."""

    passed: int = 0
    failed: int = 0

    @property
    def total(self) -> int:
        """The number of probes."""
        return self.passed + self.failed

    @property
    def error_rate(self) -> float:
        """The failed fraction; 0 without probes."""
        return self.failed / self.total if self.total else 0.0

    def count_excess(self, baseline: ProbeCounts) -> float:
        """Return the number of failures above twice the baseline rate. A positive result warrants more sampling."""
        return self.failed - SUSPICIOUS_RATE_RATIO * baseline.error_rate * self.total

    def is_clearly_above(self, baseline: ProbeCounts) -> bool:
        """Return whether the error rate is several times the baseline, and chance is an unlikely explanation."""
        if not self.failed or self.error_rate < MIN_RATE_RATIO * baseline.error_rate:
            return False
        failed = self.failed + baseline.failed
        counts = range(self.failed, min(failed, self.total) + 1)
        as_extreme = sum(comb(self.total, count) * comb(baseline.total, failed - count) for count in counts)
        return as_extreme / comb(self.total + baseline.total, failed) < SIGNIFICANCE


def count_probes(application: ApplicationState, period: Period) -> ProbeCounts:
    """Count the probes in a period. Failed probes are counted by send time, and passed probes by finish time."""
    passed, failed = (
        max(0, bisect_left(times, period.ended) - bisect_left(times, period.began))
        for times in (application.passes, application.failures)
    )
    return ProbeCounts(passed, failed)


def has_sustained_errors(application: ApplicationState, period: Period, baseline: ProbeCounts) -> bool:
    """Return whether the error rate stayed clearly above the baseline throughout a period, and not only in a burst."""
    step_s = period.seconds / SUSTAINED_PARTS
    parts = (Period(period.began + n * step_s, period.began + (n + 1) * step_s) for n in range(SUSTAINED_PARTS))
    is_spread = all(count_probes(application, part).count_excess(baseline) > 0 for part in parts)
    return is_spread and count_probes(application, period).is_clearly_above(baseline)


def discount_baseline_errors(application: ApplicationState, baseline: ProbeCounts) -> ApplicationState:
    """Return the app state without the probe failures that are consistent with the app's normal error rate.

    Only bursts that are clearly above that rate are kept, so that routine failures are not mistaken for outages.
    """
    if not baseline.failed:
        return application

    def is_in_burst(sent: float) -> bool:
        window = Period(sent - BURST_WINDOW_S / 2, sent + BURST_WINDOW_S / 2)
        return count_probes(application, window).is_clearly_above(baseline)

    return replace(application, failures=tuple(filter(is_in_burst, application.failures)))
