"""Checks samples against steady-state limits, and evaluates success criteria such as `throughput >= 60%`."""

from __future__ import annotations

import re
import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence

from msgspec import Struct

from console.impact.attribution import ImpactSummary
from console.impact.periods import ImpactType, Source
from console.model import measures
from console.model.application import NOT_VERIFIED, DataStatus, Verification
from console.model.cluster import Cluster
from console.model.consistency import CheckState, Verdict
from console.model.election_settings import RaftSettings
from console.model.experiment import CriterionVerdict, MeasuredLoad, RunEffects, Sample, SteadyStateLimits
from console.model.health.region_health import MoveSeries, hash_placement
from console.model.incident import Incident
from console.model.oracles import Oracle, OracleResult

from .run_conditions import describe_bad_sight

_CRITERION_PATTERN = re.compile(
    r"(?P<metric>[a-z_]+)\s*(?P<op><=|>=|<|>|=)\s*(?P<value>[0-9.]+|[A-Za-z0-9.]+)\s*(?P<unit>%|ms|s)?"
)
_LEVEL_ORDER = ("GREEN", "YELLOW", "ORANGE", "RED")
_NO_EFFECTS = RunEffects()
_NO_CLIENT = "store metrics cannot show worst-case client impact; `y` starts a workload"
TOOL_WAS_DOWN = "the load tool was down"
LAG_METRIC = "app_lag"
VERIFY_METRIC = "verify_failures"
_FAILURES_BY_DATA_STATUS = {DataStatus.PASSED: 0.0, DataStatus.FAILED: 1.0}


def take_sample(cluster: Cluster, t: float, phase: str, incidents: Sequence[Incident], level: str) -> Sample:
    """Take a sample of the cluster's current metrics."""
    stores = measures.measure_cluster("stores", cluster)
    members = measures.measure_cluster("members", cluster)
    names = {c for i in incidents if i.ended is None for c in i.components}
    return Sample(
        t=t,
        phase=phase,
        ops=measures.measure_cluster("throughput", cluster),
        latency_ms=measures.measure_cluster("latency", cluster),
        errors_percent=measures.measure_cluster("errors", cluster),
        coverage_percent=measures.measure_cluster("coverage", cluster),
        stores=None if stores is None else int(stores),
        members=None if members is None else int(members),
        level=level,
        deviating=tuple(sorted(names)),
        rebalance_percent=measures.measure_cluster("rebalance", cluster),
        moving_s=measures.measure_cluster("moving", cluster),
        cpu_percent=measures.measure_cluster("cpu", cluster),
        placement=hash_placement(cluster),
        outdated_percent=measures.measure_outdated_coverage(cluster),
        bad_sight=describe_bad_sight(cluster),
        counted_by=cluster.workload.counted_by,
        is_tool_down=cluster.is_tool_down,
    )


def list_deviations(samples: Sequence[Sample], limits: SteadyStateLimits) -> list[str]:
    """Return the reasons why these samples are not a steady state, or an empty list if they are.

    A metric with no values counts as a reason, because an experiment needs a baseline.
    """
    messages = [measure.describe_deviation(samples, limits) for measure in measures.SAMPLED_MEASURES]
    deviations = [message for message in messages if message]
    if samples and samples[-1].deviating:
        components = sorted(set(samples[-1].deviating))
        deviations.append(f"open incident: {', '.join(components)}")
    return deviations


class CriterionError(ValueError):
    """A success criterion is invalid."""


class RunMeasures(Struct, frozen=True):
    """The run data that criteria are evaluated against. Durations are in seconds."""

    samples: Sequence[Sample]
    detection_s: float | None
    recovery_s: float | None
    incidents: int
    affected: int  # Number of non-target components that deviated.
    loads: Sequence[MeasuredLoad] = ()
    effects: RunEffects = _NO_EFFECTS
    revert_began: float | None = None  # Uses the same clock as the samples.
    store_fault_s: float | None = None  # The fault's duration so far, if it may have hit a store.
    check: CheckState | None = None
    application_lag_s: float | None = None
    verification: Verification = NOT_VERIFIED
    impact: ImpactSummary = ImpactSummary()
    raft: RaftSettings | None = None  # From the store with the longest election timeout. None if not read.


class CriterionMetric(Struct, frozen=True):
    """A metric that criteria can refer to, with its unit and the function that computes it."""

    unit: str
    help: str
    read_value: Callable[[RunMeasures], float | str | None]
    # For coverage metrics: returns the samples that must not rely on stale PD data for a criterion to pass.
    list_decisive: Callable[[RunMeasures], Sequence[Sample]] | None = None
    # For worst-case client metrics: converts the duration of a read probe stall, in seconds, to a metric value. If the
    # probes did not stall, the criterion can pass only if a client reported the metric.
    read_stall: Callable[[float], float] | None = None
    explain: Callable[[RunMeasures], str] | None = None  # Describes this run's result, replacing `help`.
    # For client metrics: returns whether the load tool was down for too long for a criterion to pass.
    lacks_load: Callable[[RunMeasures], bool] | None = None


def _list_injected_samples(m: RunMeasures) -> list[Sample]:
    return [s for s in m.samples if s.phase == "fault" and (m.revert_began is None or s.t <= m.revert_began)]


def _list_values(samples: Iterable[Sample], field: str) -> list[float]:
    values = [getattr(sample, field) for sample in samples]
    return [value for value in values if value is not None]


def _build_fault_reader(field: str, pick: Callable[[Sequence[float]], float]) -> Callable[[RunMeasures], float | None]:
    def read_value(m: RunMeasures) -> float | None:
        values = _list_values([s for s in m.samples if s.phase == "fault"], field)
        return pick(values) if values else None

    return read_value


def _list_late_samples(m: RunMeasures) -> list[Sample]:
    """Return the samples from the second half of the fault, after the initial failover.

    The fault phase lasts until the revert is verified. Samples taken after the revert began are excluded, because they
    show the cluster recovering and clients catching up.
    """
    fault = [s for s in m.samples if s.phase == "fault"]
    injected_samples = _list_injected_samples(m)
    # The revert may take longer than a short fault.
    return injected_samples[len(fault) // 2 :] or injected_samples[len(injected_samples) // 2 :]


def _build_late_reader(field: str, pick: Callable[[Sequence[float]], float]) -> Callable[[RunMeasures], float | None]:
    def read_value(m: RunMeasures) -> float | None:
        values = _list_values(_list_late_samples(m), field)
        return pick(values) if values else None

    return read_value


def _has_tool_downtime(m: RunMeasures) -> bool:
    return any(s.is_tool_down for s in m.samples if s.phase == "fault")


def _is_tool_mostly_down(m: RunMeasures) -> bool:
    late_samples = _list_late_samples(m)
    return 2 * sum(s.is_tool_down for s in late_samples) > len(late_samples)


def measure_baseline(samples: Sequence[Sample]) -> float | None:
    """Return the median throughput before the injection, in operations per second."""
    values = [s.ops for s in samples if s.phase == "baseline" and s.ops is not None]
    return statistics.median(values) if values else None


def _build_share_reader(read_value: Callable[[RunMeasures], float | None]) -> Callable[[RunMeasures], float | None]:
    def read_share(m: RunMeasures) -> float | None:
        before = measure_baseline(m.samples)
        value = read_value(m)
        return 100 * value / before if before and value is not None else None

    return read_share


def _build_last_reader(field: str) -> Callable[[RunMeasures], float | None]:
    """Build a reader that returns a field's last value in the recovery phase."""

    def read_value(m: RunMeasures) -> float | None:
        values = _list_values([s for s in m.samples if s.phase == "recovery"], field)
        return values[-1] if values else None

    return read_value


def _find_longest_move(m: RunMeasures) -> float | None:
    """Return the longest rebalancing period since the fault began, including any that continues after the revert."""
    later_samples = [s for s in m.samples if s.phase != "baseline" and s.moving_s is not None]
    by_operators = [min(s.moving_s or 0.0, s.t - later_samples[0].t) for s in later_samples]
    return max([*by_operators, *_list_placement_changes(m.samples)], default=None)


def _list_placement_changes(samples: Sequence[Sample]) -> list[float]:
    """Return how long the stores' leader and region counts had been changing at each sample after the baseline."""
    durations = list[float]()
    series = MoveSeries()
    phase = "baseline"
    for sample in (s for s in samples if s.placement is not None):
        if sample.phase == "baseline":
            series = MoveSeries(sample.t, sample.placement)
            continue
        series = series.add_look(sample.t, sample.placement, has_cause=sample.phase != phase)
        phase = sample.phase
        if series.seconds:
            durations.append(series.seconds)
    return durations


def _find_worst_level(m: RunMeasures) -> str | None:
    seen_levels = [s.level for s in m.samples if s.phase == "fault" and s.level in _LEVEL_ORDER]
    return max(seen_levels, key=_LEVEL_ORDER.index) if seen_levels else None


def _build_steps_reader(
    read_load: Callable[[MeasuredLoad], float | None], pick: Callable[[Sequence[float]], float]
) -> Callable[[RunMeasures], float | None]:
    """Build a reader over all load steps except the peak. The reader returns None if any step was not measured."""

    def read_steps(m: RunMeasures) -> float | None:
        values = [read_load(load) for load in m.loads if load.percent is not None]
        measured_values = [v for v in values if v is not None]
        return pick(measured_values) if measured_values and len(measured_values) == len(values) else None

    return read_steps


def _calculate_reached_share(load: MeasuredLoad) -> float | None:
    return 100 * load.reached / load.offered if load.offered else None


def _count_violations(m: RunMeasures) -> float | None:
    return None if m.check is None else {Verdict.VALID: 0.0, Verdict.VIOLATED: 1.0}.get(m.check.analysis.verdict)


_HELP_BY_ORACLE = {
    Oracle.REPLICAS: "key ranges whose replicas differ at the end",
    Oracle.SETTLED: "convergence problems remaining at the end",
    Oracle.TIMESTAMPS: "non-monotonic PD timestamps",
    Oracle.FOLLOWER_READS: "follower reads that missed an acknowledged write",
}


def _build_oracle_metric(oracle: Oracle) -> CriterionMetric:
    def find_result(m: RunMeasures) -> OracleResult:
        results = m.check.oracles if m.check is not None else ()
        unknown = OracleResult(oracle, None, _HELP_BY_ORACLE[oracle])
        return next((result for result in results if result.oracle is oracle), unknown)

    return CriterionMetric(
        "", _HELP_BY_ORACLE[oracle], lambda m: find_result(m).violations, explain=lambda m: find_result(m).message
    )


CHECK_METRICS: Mapping[str, CriterionMetric] = {  # A criterion on any of these starts the consistency check.
    "violations": CriterionMetric("", "1 if the consistency check found a violation", _count_violations),
    "write_gap": CriterionMetric(
        "s",
        "longest write stall in any key range of the consistency check",
        lambda m: None if m.check is None else m.check.longest_gap_s,
    ),
    **{oracle: _build_oracle_metric(oracle) for oracle in Oracle},
}
CRITERION_METRICS: Mapping[str, CriterionMetric] = {
    "detection": CriterionMetric("s", "time from injection to first detection", lambda m: m.detection_s),
    "recovery": CriterionMetric("s", "time from revert to steady state", lambda m: m.recovery_s),
    LAG_METRIC: CriterionMetric(
        "s", "longest app downtime while the cluster was available", lambda m: m.application_lag_s
    ),
    VERIFY_METRIC: CriterionMetric(
        "",
        "1 if the app's verify command failed after the recovery",
        lambda m: _FAILURES_BY_DATA_STATUS.get(m.verification.status),
    ),
    "throughput": CriterionMetric(
        "%",
        "percent of baseline, median over the second half of the fault",
        _build_share_reader(_build_late_reader("ops", statistics.median)),
        lacks_load=_is_tool_mostly_down,
    ),
    "throughput_min": CriterionMetric(
        "%",
        "percent of baseline, minimum during the fault",
        _build_share_reader(_build_fault_reader("ops", min)),
        read_stall=lambda _: 0.0,
        lacks_load=_has_tool_downtime,
    ),
    "throughput_after": CriterionMetric(
        "%", "percent of baseline at the end", _build_share_reader(_build_last_reader("ops"))
    ),
    "errors": CriterionMetric(
        "%",
        "peak error rate during the fault",
        _build_fault_reader("errors_percent", max),
        lacks_load=_has_tool_downtime,
    ),
    "latency": CriterionMetric(
        "ms",
        "highest interval mean during the fault",
        _build_fault_reader("latency_ms", max),
        read_stall=lambda seconds: 1000 * seconds,
        lacks_load=_has_tool_downtime,
    ),
    "latency_late": CriterionMetric(
        "ms",
        "mean in the second half of the fault",
        _build_late_reader("latency_ms", statistics.median),
        lacks_load=_is_tool_mostly_down,
    ),
    "steps_latency": CriterionMetric(
        "ms", "highest load step mean, excluding the peak", _build_steps_reader(lambda s: s.latency_ms, max)
    ),
    "steps_errors": CriterionMetric(
        "%",
        "highest load step error rate, excluding the peak",
        _build_steps_reader(lambda s: s.errors_percent, max),
    ),
    "steps_reached": CriterionMetric(
        "%",
        "lowest percentage of offered load completed in any step",
        _build_steps_reader(_calculate_reached_share, min),
    ),
    "coverage": CriterionMetric(
        "%",
        "minimum leader coverage of regions during the fault",
        _build_fault_reader("coverage_percent", min),
        _list_injected_samples,
    ),
    "coverage_late": CriterionMetric(
        "%",
        "minimum leader coverage of regions, second half of the fault",
        _build_late_reader("coverage_percent", min),
        lambda m: _list_injected_samples(m)[-1:],  # Elections may extend into the second half.
    ),
    "rebalance": CriterionMetric(
        "%",
        "peer count spread across stores at the end, as a percentage of the mean",
        _build_last_reader("rebalance_percent"),
    ),
    "moving": CriterionMetric("s", "longest continuous PD rebalancing since injection", _find_longest_move),
    "cpu": CriterionMetric(
        "%",
        "CPU of the busiest store, median of the second half of the fault",
        _build_late_reader("cpu_percent", statistics.median),
    ),
    "stores": CriterionMetric("", "minimum reachable stores in state Up", _build_fault_reader("stores", min)),
    "spare_stores": CriterionMetric(
        "",
        "stores able to host lost replicas at the end of the fault",
        lambda m: sum(s.spare for s in m.effects.stores) if m.effects.stores else None,
    ),
    "short_regions": CriterionMetric(
        "", "under-replicated regions at the end, per PD placement rules", lambda m: m.effects.short_regions
    ),
    "lost_replicas": CriterionMetric(
        "",
        "replicas still assigned to down stores at the end of the fault",
        lambda m: m.effects.lost_replicas[1] if m.effects.lost_replicas else None,
    ),
    "logged_secrets": CriterionMetric("", "client log lines with a possible secret", lambda m: m.effects.secret_lines),
    "members": CriterionMetric("", "minimum reachable PD members", _build_fault_reader("members", min)),
    "level": CriterionMetric("", "worst health level during the fault", _find_worst_level),
    "incidents": CriterionMetric("", "incidents opened", lambda m: float(m.incidents)),
    "affected": CriterionMetric("", "non-target components that deviated", lambda m: float(m.affected)),
    **CHECK_METRICS,
}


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
        stalled_s = _find_deciding_stall(measures)
        if metric.read_stall is not None and stalled_s:
            value = metric.read_stall(stalled_s)
            explanation = f"{metric.help}; read probes stalled for {stalled_s:.0f}s"
            passed = _compare(value, self.op, self.value)
            return CriterionVerdict(str(self), _format_value(value, metric.unit), passed, explanation)
        actual = metric.read_value(measures)
        meaning = metric.explain(measures) if metric.explain else metric.help
        passed = actual is not None and _compare(actual, self.op, self.value)
        if (passed or actual is None) and metric.lacks_load is not None and metric.lacks_load(measures):
            return CriterionVerdict(str(self), "not measured", None, TOOL_WAS_DOWN)
        if actual is None:
            return CriterionVerdict(str(self), "not measured", None, meaning)
        if passed and metric.read_stall is not None and not is_counted_by_client(measures.samples):
            return CriterionVerdict(str(self), "not measured", None, _NO_CLIENT)
        if passed and (doubt := self._find_noise_reason(measures)):
            return CriterionVerdict(str(self), "not measured", None, doubt)
        return CriterionVerdict(str(self), _format_value(actual, metric.unit), passed, meaning)

    def _find_noise_reason(self, measures: RunMeasures) -> str:
        """Return why a passing coverage value may be based on stale PD data, or an empty string if it is reliable."""
        list_decisive = CRITERION_METRICS[self.metric].list_decisive
        if list_decisive is None or self.op in ("<", "<="):  # Stale leaders can only make coverage too high.
            return ""
        election_s = (measures.raft or RaftSettings()).max_election_s  # A new leader reports to PD immediately.
        if measures.store_fault_s is not None and measures.store_fault_s < election_s:
            return f"PD takes up to {election_s:g}s to detect lost leaders, and the fault was shorter"
        for sample in list_decisive(measures):
            if sample.coverage_percent is None or not sample.outdated_percent:
                continue
            if not _compare(sample.coverage_percent - sample.outdated_percent, self.op, self.value):
                return f"PD still reported {sample.outdated_percent:.0f}% of region leaders on down stores"
        return ""


_DATA_CRITERION = Criterion(VERIFY_METRIC, "=", 0.0)


def is_counted_by_client(samples: Sequence[Sample]) -> bool:
    """Return whether all throughput values come from clients. Store metrics cannot show worst-case client impact."""
    return all(sample.counted_by != Source.STORES for sample in samples if sample.ops is not None)


def _find_deciding_stall(measures: RunMeasures) -> float | None:
    """Return the duration of the longest read probe stall, or None if there was none.

    Read probe stalls are recorded only if client traffic was not measured or could have missed them.
    """
    stalls = measures.impact.select(ImpactType.STALLED)
    return max((stall.seconds for stall in stalls if stall.source is Source.PROBES), default=None)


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
        if match["value"].upper() not in _LEVEL_ORDER:
            raise CriterionError(f"{text!r}: level must be one of {', '.join(_LEVEL_ORDER)}")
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


def evaluate_verification(verification: Verification) -> CriterionVerdict:
    """Convert the verify command's result to a criterion verdict, for reports and JUnit."""
    meaning = CRITERION_METRICS[VERIFY_METRIC].help
    failures = _FAILURES_BY_DATA_STATUS.get(verification.status)
    if failures is None:
        return CriterionVerdict(str(_DATA_CRITERION), verification.status.label, None, meaning)
    actual = f"1: {verification.describe()}" if failures else "0"
    return CriterionVerdict(str(_DATA_CRITERION), actual, not failures, meaning)


def list_oracles(texts: Iterable[str]) -> tuple[Oracle, ...]:
    """Return the oracles that these criteria need. Raises CriterionError."""
    metrics = {parse_criterion(text).metric for text in texts}
    return tuple(oracle for oracle in Oracle if oracle in metrics)


def _compare(actual: float | str, op: str, limit: float | str) -> bool:
    actual_value: float = _LEVEL_ORDER.index(actual) if isinstance(actual, str) else actual
    right: float = _LEVEL_ORDER.index(limit) if isinstance(limit, str) else limit
    return {
        "<": actual_value < right,
        "<=": actual_value <= right,
        ">": actual_value > right,
        ">=": actual_value >= right,
        "=": actual_value == right,
    }[op]


def _format_value(value: float | str, unit: str) -> str:
    if isinstance(value, str):
        return value
    # Keep the space before the unit, because stored runs are compared by this text. `compact_units` removes it for
    # display.
    text = f"{value:.1f}".removesuffix(".0")
    return f"{text}{unit}" if unit == "%" else f"{text} {unit}".strip()
