"""Waits for the steady state, the failover and the rejoin during `cluster test`."""

from console.experiments.runs.harness import RunHarness
from console.model.application import Period
from console.model.clients.client_impact import ClientImpact
from console.model.component import SERVER_ROLES
from console.model.health.component_health import evaluate_components
from console.model.impact_periods import ImpactType
from console.monitor.impact.impact_text import label_period
from console.monitor.impact.recovery import list_client_samples, list_unmeasured
from console.monitor.impact.sources import convert_tso_probe
from console.monitor.impact.thresholds import FAILOVER_S, MAX_RECURRENCE_GAP_S

from .measurement import measure_fault

STABLE_S = MAX_RECURRENCE_GAP_S  # Normal service required before an injection, after a failover and after a rejoin.
OVERTIME_S = 30.0  # Extra time beyond the RTO, to measure how late a slow failover is.
MIN_REJOIN_S = 20.0  # PD moves leaders back only after a store's first heartbeats.
MAX_RECOVERY_S = 180.0
EXPIRY_MARGIN_S = 60.0  # The test reverts each fault this long before the watchdog would.
_HARMLESS_TYPES = (ImpactType.HIGH_LATENCY,)  # A new leader may be permanently farther from the clients.


class ClusterWatch:
    def __init__(self, harness: RunHarness, rto_s: float) -> None:
        self._harness = harness
        self._session = harness.session
        self.rto_s = rto_s
        self.fault_duration_s = rto_s + OVERTIME_S + EXPIRY_MARGIN_S

    def measure_impact(self) -> ClientImpact:
        self._session.update_records()
        return self._session.pipeline.measure_impact()

    @property
    def baseline_ops(self) -> float | None:
        """The workload's normal throughput."""
        return self.measure_impact().baseline_ops

    def find_unhealthy_server(self) -> str:
        """Describe a server that is not healthy, or return an empty string."""
        for role in SERVER_ROLES:
            for health in evaluate_components(self._session.cluster, role):
                if not health.well:
                    return f"{health.name} is {health.condition.label}: {health.why}"
        return ""

    async def wait_for_servers(self) -> str:
        """Wait until every server is healthy. Return the remaining problem on timeout, or an empty string."""
        await self._harness.wait_until(lambda: not self.find_unhealthy_server(), MAX_RECOVERY_S)
        return self.find_unhealthy_server()

    async def wait_for_steady_state(self, stable_s: float = STABLE_S, reported_after: float = 0.0) -> str:
        """Wait for healthy servers and normal throughput.

        Return the remaining problem on timeout, or an empty string.

        Args:
            reported_after: Also wait until the workload's reports reach this time.
        """
        await self._harness.wait_until(lambda: not self._find_unsteadiness(stable_s, reported_after), MAX_RECOVERY_S)
        return self._find_unsteadiness(stable_s, reported_after)

    def is_workload_reporting(self, after: float = 0.0) -> bool:
        impact = self.measure_impact()
        samples = list_client_samples(impact)
        return impact.is_traffic_live and bool(samples) and samples[-1].t >= after

    def _find_unsteadiness(self, stable_s: float, reported_after: float) -> str:
        if problem := self.find_unhealthy_server():
            return problem
        impact = self.measure_impact()
        traffic = impact.traffic
        if traffic is None or not self.is_workload_reporting(reported_after):
            return "the workload is not reporting"
        if not traffic.baseline_ops or traffic.span.seconds < STABLE_S:
            return "the workload has no baseline"
        for period in reversed(impact.periods):
            has_tool_finished = period.tool_failure is not None and period.tool_failure.is_finished
            if period.type in _HARMLESS_TYPES or has_tool_finished:
                continue
            if period.is_ongoing or period.ended > impact.t - stable_s:
                return f"{period.source.subject}: {label_period(period)}"
        return ""

    def has_failed_over(self, began: float, baseline_ops: float | None, capacity: float) -> bool:
        """Return whether service has recovered from the fault that was injected at `began`, and is stable."""
        impact = self.measure_impact()
        if impact.traffic is None or not impact.is_traffic_live or impact.find_ongoing(ImpactType.BLOCKED):
            return False
        measured = Period(began, impact.traffic.span.ended)
        errors = [period for period in impact.periods if period.type is ImpactType.FAILING]
        if errors and errors[-1].ended > measured.ended - STABLE_S:
            return False  # Even a single error may be the first of a series.
        recovery_s = measure_fault(impact, measured, baseline_ops, capacity).recovery_s
        return recovery_s is not None and measured.seconds >= max(FAILOVER_S, recovery_s + STABLE_S)

    def is_tso_probed(self, window: Period) -> bool:
        gaps = list_unmeasured(convert_tso_probe(self._session.cluster.reads.rounds), window)
        return all(gap.seconds <= STABLE_S for gap in gaps)

    def is_storage_available(self) -> bool:
        """Return whether the read probes and the TSO probe currently succeed."""
        impact = self.measure_impact()
        if impact.probes is None or self._session.cluster.reads.find_present_round(impact.t) is None:
            return False
        outages = (ImpactType.STALLED, ImpactType.BLOCKED)
        return not any(period.is_ongoing and period.type in outages for period in impact.probes.periods)
