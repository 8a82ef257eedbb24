"""Watches the cluster and the app during `app test`, and waits until there is enough evidence for the next step."""

from collections.abc import Callable

from console.experiments.runs.harness import RunHarness
from console.model.application import ApplicationState, Period, ProbeErrorKind
from console.model.clients.client_impact import ClientImpact
from console.model.component import SERVER_ROLES
from console.model.health.cluster_level import list_open
from console.model.health.component_health import evaluate_components
from console.model.impact_periods import clip_periods
from console.monitor.impact.lag import (
    find_cluster_return,
    is_serving,
    list_cluster_outages,
    list_outages,
    list_stalls,
)
from console.monitor.impact.probe_errors import count_probes
from console.monitor.impact.thresholds import (
    MAX_APP_SILENCE_S,
)
from console.suites.runner import InconclusiveError

from .recovery import ProbeBaseline

CALM_S = 10.0  # Availability required around a fault. Longer than a partitioned leader's lease.
STEADY_S = 20.0  # For the baseline and a restarted app. 80 probes are enough to detect a 5% error rate.
PATIENCE_S = 20.0  # Extra time beyond `within` before a late app counts as stuck.
ERROR_WATCH_S = 50.0  # Extra time beyond `within` to watch an app that fails only some probes.
MAX_STEADYING_S = 50.0  # Time allowed for a new process to complete `STEADY_S` of steady service.
MAX_RECOVERY_S = 120.0  # Time allowed for the cluster to become available or steady.
MAX_SETTLING_S = 20.0  # Time for the previous incident to end, so that the next fault gets its own.
MAX_BASELINE_ERROR_RATE = 0.2
MAX_LATENCY_GROWTH_S = 1.0  # More growth between the two halves of the baseline means probes are queuing.


class ApplicationWatch:
    """Waits for the app and cluster states that one test needs. Call `measure_baseline` before the first fault."""

    def __init__(self, harness: RunHarness, within_s: float) -> None:
        self._harness = harness
        self._session = harness.session
        self._within_s = within_s
        self.baseline = ProbeBaseline()

    @property
    def application(self) -> ApplicationState:
        assert self._session.cluster.application is not None, "it has been ready"
        return self._session.cluster.application

    @property
    def impact(self) -> ClientImpact:
        return self._session.pipeline.measure_impact()

    @property
    def is_app_serving(self) -> bool:
        return is_serving(self.application, self.impact)

    async def warm_up(self) -> None:
        """Wait for the probes to write some data."""
        await self._harness.wait_until(lambda: bool(self.application.end), CALM_S)

    async def measure_baseline(self) -> None:
        """Measure the probes with no active fault. Raises InconclusiveError if they are too slow or too unreliable."""
        began = self._session.now()

        def is_finished() -> bool:
            if self.application.end:  # The app has exited, so there is nothing left to wait for.
                return True
            window = self._find_last_window(began)
            return window is not None and not self._find_baseline_problem(window)

        await self._harness.wait_until(is_finished, MAX_STEADYING_S)
        window = self._find_last_window(began) or Period(began, self.application.t)
        if problem := self._find_baseline_problem(window):
            raise InconclusiveError(problem)
        self.baseline = ProbeBaseline(
            counts=count_probes(self.application, window),
            latency_s=self._measure_latency(window),
        )
        self._session.pipeline.impact_log.set_probe_baseline(self.baseline.counts)

    def _find_baseline_problem(self, window: Period) -> str:
        application = self.application
        counts = count_probes(application, window)
        middle = window.began + window.seconds / 2
        early_s = self._measure_latency(Period(window.began, middle))
        late_s = self._measure_latency(Period(middle, window.ended))
        has_stalled = bool(clip_periods(list_stalls(self.impact), window))
        if application.end:
            return "it exited"
        if counts.failed and application.error_kind is ProbeErrorKind.RATE_LIMITED:
            return "it rate-limits the probes; allow four requests per second"
        mean_s = self._measure_latency(Period(0.0, window.ended))  # An overloaded app may no longer pass any probe.
        is_queuing = late_s - early_s > MAX_LATENCY_GROWTH_S
        is_overloaded = has_stalled and mean_s > MAX_APP_SILENCE_S
        if is_queuing or is_overloaded:
            latency = f"{max(mean_s, late_s):.1f}s"
            return f"its probe is too slow ({latency}) to keep up with one request per second; use a faster request"
        if counts.error_rate > MAX_BASELINE_ERROR_RATE:
            return f"{counts.error_rate:.0%} of its probes fail with no active fault"
        if has_stalled:
            return f"it stalls for over {MAX_APP_SILENCE_S:g}s with no active fault"
        return ""

    def _find_last_window(self, since: float) -> Period | None:
        """Return the latest `STEADY_S` window in which all probes finished, or None if it starts before `since`."""
        ended = self.application.decided_until
        return Period(ended - STEADY_S, ended) if ended - STEADY_S >= since else None

    def _measure_latency(self, period: Period) -> float:
        """Return the mean probe latency in this period, in seconds."""
        all_intervals = self._session.cluster.workload.intervals
        intervals = [interval for interval in all_intervals if period.began < interval.t <= period.ended]
        total_s = sum(interval.spent_us or 0 for interval in intervals) / 1e6
        count = sum(interval.count for interval in intervals)
        return total_s / max(1, count)

    async def wait_for_steady_process(self) -> bool:
        """Return whether a restarted app serves for `STEADY_S` without an outage or extra errors."""
        began = self._session.now()

        def is_steady() -> bool:
            window = self._find_last_window(began)
            if window is None or self.application.end or clip_periods(list_outages(self.impact), window):
                return False
            return count_probes(self.application, window).count_excess(self.baseline.counts) <= 1

        await self._harness.wait_until(lambda: is_steady() or bool(self.application.end), MAX_STEADYING_S)
        return is_steady()

    async def wait_for_steady_state(self) -> None:
        """Wait until all servers are healthy and the app is available. Raises InconclusiveError."""
        session = self._session
        await self._harness.wait_until(lambda: not list_open(session.view().incidents), MAX_SETTLING_S)
        since = session.now() - CALM_S
        await self._harness.wait_until(
            lambda: not self._find_unsteadiness(since) or bool(self.application.end), MAX_RECOVERY_S
        )
        if reason := self._find_unsteadiness(since):
            raise InconclusiveError(f"nothing was injected because {reason}")

    def _find_unsteadiness(self, since: float) -> str:
        cluster = self._session.cluster
        if self.application.end:
            return f"the app exited with {self.application.end} while no fault was active"
        for role in SERVER_ROLES:
            for health in evaluate_components(cluster, role):
                if not health.well:
                    return f"{health.name} is {health.condition.label}: {health.why}"
        if cluster.reads.pause_reason:
            return f"cluster availability is unknown: {cluster.reads.pause_reason}"
        if self.measure_service(since) < CALM_S:
            return f"the cluster is unstable{self.describe_sql_error()}"
        if self.application.passes[-1] < cluster.t - MAX_APP_SILENCE_S or not self.is_app_serving:
            return f"the app is unstable ({self.application.error or 'no probe passes'})"
        return ""

    async def watch_recovery(self, is_stopped: Callable[[], bool]) -> bool:
        """Wait until the cluster has been available long enough to evaluate the app. Return False if it never was."""
        since = self._session.now()
        timeout_s = MAX_RECOVERY_S + self._within_s + ERROR_WATCH_S
        await self._harness.wait_until(lambda: self._can_evaluate(since) or is_stopped(), timeout_s)
        return self._can_evaluate(since)

    def _can_evaluate(self, since: float) -> bool:
        """Return whether the app has been watched for long enough, with an available cluster, to be judged.

        Only the cluster's current period of availability counts, and no time before `since`.
        """
        application = self.application
        served_s = self.measure_service(since)
        if application.end:
            return served_s >= CALM_S
        if served_s >= self._within_s + ERROR_WATCH_S:
            return True

        # A hung or unavailable app counts as stuck once it has had enough time with an available cluster.
        stuck_after_s = self._within_s + PATIENCE_S
        if application.has_hung_request:
            return min(served_s, application.hangs[-1].seconds) >= stuck_after_s
        if not self.is_app_serving:
            outages = list_outages(self.impact)
            down_s = application.t - outages[-1].began if outages else 0.0
            return min(served_s, down_s) >= stuck_after_s

        # An available app must stay that way for a while, with no more errors than at baseline.
        returned_at = self._session.cluster.t - served_s
        decided_until = application.decided_until
        # Requests that were in flight during the outage may fail just after it.
        recent = Period(max(returned_at + MAX_APP_SILENCE_S, decided_until - STEADY_S), decided_until)
        has_extra_errors = count_probes(self.application, recent).count_excess(self.baseline.counts) > 0
        return decided_until - returned_at >= CALM_S and not has_extra_errors

    def measure_service(self, since: float) -> float:
        """Return the seconds that the cluster has been continuously available, counting no earlier than `since`."""
        cluster = self._session.cluster
        return cluster.t - find_cluster_return(list_cluster_outages(cluster, self.impact), Period(since, cluster.t))

    def describe_sql_error(self) -> str:
        """Return a recent SQL probe error in parentheses, or an empty string."""
        since = self._session.cluster.t - CALM_S
        errors = [probe.error for probe in self.application.sql_rounds if probe.error and probe.t >= since]
        return f" ({errors[-1]})" if errors else ""

    def describe_state(self) -> str:
        """Describe the current availability of the cluster and the app."""
        cluster = "available" if self.measure_service(0.0) > MAX_APP_SILENCE_S else "unavailable"
        if end := self.application.end:
            return f"cluster {cluster}; app exited with {end}"
        app = "available" if self.is_app_serving else "down"
        hang = ", but a request hung" if app == "available" and self.application.has_hung_request else ""
        return f"cluster {cluster}; app {app}{hang}"
