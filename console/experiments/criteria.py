"""Checks samples against steady-state limits, and evaluates success criteria such as `throughput >= 60%`.

The metrics that criteria can refer to are defined in `criterion_metrics.py`.
"""

import re
from collections.abc import Iterable, Sequence

from msgspec import Struct

from console.model.application import Verification
from console.model.cluster import Cluster
from console.model.experiment import CriterionVerdict, Sample, SteadyStateLimits
from console.model.health.region_health import hash_placement
from console.model.impact_periods import ImpactType, Source
from console.model.incidents.incident import Incident
from console.model.oracles import Oracle
from console.model.results.measures import SAMPLED_MEASURES, measure_cluster, measure_reported_coverage
from console.model.servers.election_settings import RaftSettings
from console.monitor.impact.thresholds import DEFAULT_RTO_S, MIN_MISSED_S
from console.util.structs import replace

from .criterion_metrics import (
    CLIENT_METRICS,
    CRITERION_METRICS,
    FAILURES_BY_DATA_STATUS,
    LAG_METRIC,
    LEVEL_ORDER,
    OUTAGE_METRIC,
    VERIFY_METRIC,
    RunMeasures,
)
from .run_conditions import describe_unreliable_monitoring

_CRITERION_PATTERN = re.compile(
    r"(?P<metric>[a-z_]+)\s*(?P<op><=|>=|<|>|=)\s*(?P<value>[0-9.]+|[A-Za-z0-9.]+)\s*(?P<unit>%|ms|s)?"
)
_LOST_SAMPLES = "client impact was not measured during a part of the fault"
_NO_CLIENT = "store metrics cannot show worst-case client impact; `y` starts a workload"
TOOL_WAS_DOWN = "the load tool was down"
_DEFAULT_OUTAGE_HELP = "the default limit; to expect a longer outage, add an `outage` criterion"


def take_sample(cluster: Cluster, t: float, phase: str, incidents: Sequence[Incident], level: str) -> Sample:
    stores = measure_cluster("stores", cluster)
    members = measure_cluster("members", cluster)
    deviating: set[str] = set()
    for incident in incidents:
        if incident.ended is None:
            deviating.update(incident.components)
    return Sample(
        t=t,
        phase=phase,
        ops=measure_cluster("throughput", cluster),
        latency_ms=measure_cluster("latency", cluster),
        errors_percent=measure_cluster("errors", cluster),
        coverage_percent=measure_cluster("coverage", cluster),
        stores=None if stores is None else int(stores),
        members=None if members is None else int(members),
        level=level,
        deviating=tuple(sorted(deviating)),
        rebalance_percent=measure_cluster("rebalance", cluster),
        moving_s=measure_cluster("moving", cluster),
        cpu_percent=measure_cluster("cpu", cluster),
        placement=hash_placement(cluster),
        reported_coverage_percent=measure_reported_coverage(cluster),
        bad_sight=describe_unreliable_monitoring(cluster),
        counted_by=cluster.workload.counted_by,
        is_tool_down=cluster.is_tool_down,
    )


def list_deviations(samples: Sequence[Sample], limits: SteadyStateLimits) -> list[str]:
    """Return the reasons why these samples are not a steady state, or an empty list if they are.

    A metric with no values counts as a reason, because an experiment needs a baseline.
    """
    messages = [measure.describe_deviation(samples, limits) for measure in SAMPLED_MEASURES]
    deviations = [message for message in messages if message]
    if samples and samples[-1].deviating:
        components = sorted(set(samples[-1].deviating))
        deviations.append(f"open incident: {', '.join(components)}")
    return deviations


class CriterionError(ValueError):
    """A success criterion is invalid."""


class Criterion(Struct, frozen=True):
    """A success criterion that compares a metric with a value, such as `recovery < 30s`."""

    metric: str
    op: str
    value: float | str

    def __str__(self) -> str:
        return f"{self.metric} {self.op} {_format_value(self.value, CRITERION_METRICS[self.metric].unit)}"

    def evaluate(self, measures: RunMeasures) -> CriterionVerdict:
        """Return the verdict: passed, failed, or not measured."""
        metric = CRITERION_METRICS[self.metric]
        if measures.is_client_unproven and self.metric in CLIENT_METRICS:
            return self._build_unmeasured("the client may not use this cluster")
        stall_verdict = self._evaluate_probe_stall(measures)
        if stall_verdict is not None:
            return stall_verdict

        actual = metric.read_value(measures)
        meaning = metric.explain(measures) if metric.explain else metric.help
        if actual is None:
            return self._build_unmeasured(TOOL_WAS_DOWN if metric.was_load_tool_down(measures) else meaning)

        # A failure always counts, but a pass counts only if the measurement is reliable.
        passed = _compare(actual, self.op, self.value)
        if metric.read_limit is not None and _compare(metric.read_limit(measures), self.op, self.value) != passed:
            return self._build_unmeasured(TOOL_WAS_DOWN if measures.impact.tool_downtimes else _LOST_SAMPLES)
        if passed and (reason := self._find_unreliable_reason(measures)):
            return self._build_unmeasured(reason)
        return CriterionVerdict(str(self), _format_value(actual, metric.unit), passed, meaning)

    def _evaluate_probe_stall(self, measures: RunMeasures) -> CriterionVerdict | None:
        """Evaluate this criterion from the longest stall of the read probes.

        Returns None if the probes did not stall, or if the metric cannot be derived from a stall.
        """
        metric = CRITERION_METRICS[self.metric]
        stalled_s = _find_longest_probe_stall(measures)
        if metric.read_stall is None or not stalled_s:
            return None
        value = metric.read_stall(stalled_s)
        explanation = f"{metric.help}; read probes stalled for {stalled_s:.0f}s"
        passed = _compare(value, self.op, self.value)
        if passed and _has_lost_samples(measures):
            return self._build_unmeasured(_LOST_SAMPLES)
        return CriterionVerdict(str(self), _format_value(value, metric.unit), passed, explanation)

    def _build_unmeasured(self, reason: str) -> CriterionVerdict:
        return CriterionVerdict(str(self), "not measured", None, reason)

    def _find_unreliable_reason(self, measures: RunMeasures) -> str:
        """Return why a passing value cannot be trusted, or an empty string."""
        metric = CRITERION_METRICS[self.metric]
        if metric.was_load_tool_down(measures):
            return TOOL_WAS_DOWN
        if metric.is_worst_case and not is_counted_by_client(measures.samples):
            return _NO_CLIENT
        if metric.is_worst_case and _has_lost_samples(measures):
            return _LOST_SAMPLES
        return self._find_stale_coverage_reason(measures)

    def _find_stale_coverage_reason(self, measures: RunMeasures) -> str:
        """Return why a passing coverage value may be based on stale PD data, or an empty string if it is reliable."""
        if not CRITERION_METRICS[self.metric].is_coverage:
            return ""
        if self.op in ("<", "<="):  # Stale leaders can only make coverage too high.
            return ""
        election_s = (measures.raft or RaftSettings()).max_election_s  # A new leader reports to PD immediately.
        if measures.store_fault_s is not None and measures.store_fault_s < election_s:
            return f"PD takes up to {election_s:g}s to detect lost leaders, and the fault was shorter"
        return ""


_DATA_CRITERION = Criterion(VERIFY_METRIC, "=", 0.0)


def is_counted_by_client(samples: Sequence[Sample]) -> bool:
    """Return whether no sample takes its throughput from the stores' request counters.

    Those counters cannot show the worst-case client impact.
    """
    return all(sample.counted_by != Source.STORES for sample in samples if sample.ops is not None)


def _has_lost_samples(measures: RunMeasures) -> bool:
    """Return whether a gap in the samples could hide a stall. The pauses between load steps are intended."""
    return measures.impact.unmeasured_s > MIN_MISSED_S and not measures.loads


def _find_longest_probe_stall(measures: RunMeasures) -> float | None:
    """Return the duration of the longest read probe stall, or None if there was none.

    Read probe stalls are recorded only if client traffic was not measured or could have missed them.
    """
    stalls = measures.impact.select(ImpactType.STALLED)
    return max((stall.seconds - stall.unmeasured_s for stall in stalls if stall.source is Source.PROBES), default=None)


def parse_criterion(text: str) -> Criterion:
    """Parse a criterion. Raises CriterionError if it is invalid."""
    match = _CRITERION_PATTERN.fullmatch(str(text).strip())
    if match is None:
        raise CriterionError(f"{text!r}: expected METRIC <, <=, >, >= or = VALUE")
    metric = match["metric"]
    unit = match["unit"] or ""
    if metric not in CRITERION_METRICS:
        raise CriterionError(f"{text!r}: unknown metric {metric!r}; valid metrics: {', '.join(CRITERION_METRICS)}")
    if metric == "level":
        if match["value"].upper() not in LEVEL_ORDER:
            raise CriterionError(f"{text!r}: level must be one of {', '.join(LEVEL_ORDER)}")
        return Criterion(metric, match["op"], match["value"].upper())
    if unit != CRITERION_METRICS[metric].unit:
        wanted_unit = CRITERION_METRICS[metric].unit or "no unit"
        raise CriterionError(f"{text!r}: {metric} is measured in {wanted_unit}")
    try:
        return Criterion(metric, match["op"], float(match["value"]))
    except ValueError as error:
        raise CriterionError(f"{text!r}: {match['value']!r} is not a number") from error


def add_application_criteria(texts: Sequence[str], within_s: float, *, verifies: bool) -> tuple[str, ...]:
    """Add default criteria for app lag and data verification, unless already present. Raises CriterionError."""
    defaults = [Criterion(LAG_METRIC, "<=", within_s)]
    if verifies:
        defaults.append(_DATA_CRITERION)
    metrics = {parse_criterion(text).metric for text in texts}
    return (*texts, *(str(criterion) for criterion in defaults if criterion.metric not in metrics))


def evaluate_default_outage(texts: Iterable[str], measures: RunMeasures) -> list[CriterionVerdict]:
    """Return the verdict of the default outage limit, unless the run is within it or these criteria set their own.

    A `write_gap` limit can raise the default. A throughput criterion decides which drops are acceptable, which leaves
    only the stalls.
    """
    stated = [parse_criterion(text) for text in texts]
    metrics = {criterion.metric for criterion in stated}
    if OUTAGE_METRIC in metrics:
        return []
    gap_limits = (float(each.value) for each in stated if each.metric == "write_gap" and each.op in ("<", "<="))
    default = Criterion(OUTAGE_METRIC, "<=", max([DEFAULT_RTO_S, *gap_limits]))
    verdict = default.evaluate(replace(measures, counts_drops=metrics.isdisjoint({"throughput", "throughput_min"})))
    if verdict.passed:
        return []
    return [verdict if verdict.passed is None else replace(verdict, meaning=_DEFAULT_OUTAGE_HELP)]


def evaluate_verification(verification: Verification) -> CriterionVerdict:
    """Convert the verify command's result to a criterion verdict, for reports and JUnit."""
    meaning = CRITERION_METRICS[VERIFY_METRIC].help
    failures = FAILURES_BY_DATA_STATUS.get(verification.status)
    if failures is None:
        return CriterionVerdict(str(_DATA_CRITERION), verification.status.label, None, meaning)
    actual = f"1: {verification.describe()}" if failures else "0"
    return CriterionVerdict(str(_DATA_CRITERION), actual, not failures, meaning)


def list_oracles(texts: Iterable[str]) -> tuple[Oracle, ...]:
    """Return the oracles that these criteria need. Raises CriterionError."""
    metrics = {parse_criterion(text).metric for text in texts}
    return tuple(oracle for oracle in Oracle if oracle in metrics)


def _compare(actual: float | str, op: str, limit: float | str) -> bool:
    actual_value: float = LEVEL_ORDER.index(actual) if isinstance(actual, str) else actual
    limit_value: float = LEVEL_ORDER.index(limit) if isinstance(limit, str) else limit
    return {
        "<": actual_value < limit_value,
        "<=": actual_value <= limit_value,
        ">": actual_value > limit_value,
        ">=": actual_value >= limit_value,
        "=": actual_value == limit_value,
    }[op]


def _format_value(value: float | str, unit: str) -> str:
    if isinstance(value, str):
        return value
    # Keep the space before the unit, because stored runs are compared by this text. `compact_units` removes it for
    # display.
    text = f"{value:.1f}".removesuffix(".0")
    return f"{text}{unit}" if unit == "%" else f"{text} {unit}".strip()
