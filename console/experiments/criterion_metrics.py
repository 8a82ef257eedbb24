"""Defines the metrics that success criteria can refer to, and how each is computed from a run's data."""

import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence

from msgspec import Struct

from console.model.application import NOT_VERIFIED, DataStatus, Verification
from console.model.clients.impact_summary import ImpactSummary
from console.model.consistency import CheckState, Verdict
from console.model.experiment import MeasuredLoad, RunEffects, Sample
from console.model.health.region_health import MoveSeries
from console.model.oracles import Oracle, OracleResult
from console.model.servers.election_settings import RaftSettings
from console.monitor.impact.reference_rates import measure_run_baseline

from .outage import measure_outage

LEVEL_ORDER = ("GREEN", "YELLOW", "ORANGE", "RED")
_NO_EFFECTS = RunEffects()
LAG_METRIC = "app_lag"
OUTAGE_METRIC = "outage"
VERIFY_METRIC = "verify_failures"
CLIENT_METRICS = frozenset(
    {"throughput", "throughput_min", "throughput_after", "errors", "latency", "latency_late", OUTAGE_METRIC, LAG_METRIC}
)
FAILURES_BY_DATA_STATUS = {DataStatus.PASSED: 0.0, DataStatus.FAILED: 1.0}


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
    is_client_unproven: bool = False  # The samples come from a client that may not use this cluster.
    counts_drops: bool = True  # Whether a drop below half of the baseline is an outage, like a stall.


class CriterionMetric(Struct, frozen=True):
    """A metric that criteria can refer to, with its unit and the function that computes it."""

    unit: str
    help: str
    read_value: Callable[[RunMeasures], float | str | None]
    is_coverage: bool = False  # Depends on PD's leader counts, which can be stale until an election completes.
    # For worst-case client metrics: converts the duration of a read probe stall, in seconds, to a metric value. If the
    # probes did not stall, the criterion can pass only if a client reported the metric.
    read_stall: Callable[[float], float] | None = None
    explain: Callable[[RunMeasures], str] | None = None  # Describes this run's result, replacing `help`.
    # For client metrics: returns whether the load tool was down for too long for a criterion to pass.
    lacks_load: Callable[[RunMeasures], bool] | None = None
    # If gaps in the samples make `read_value` a lower bound: returns the upper bound.
    read_limit: Callable[[RunMeasures], float] | None = None

    @property
    def is_worst_case(self) -> bool:
        """Whether this is a worst-case client metric, which store metrics cannot measure."""
        return self.read_stall is not None

    def was_load_tool_down(self, run: RunMeasures) -> bool:
        """Return whether this metric needs client load, and the load tool was down for too long."""
        return self.lacks_load is not None and self.lacks_load(run)


def _list_phase_samples(run: RunMeasures, phase: str) -> list[Sample]:
    return [sample for sample in run.samples if sample.phase == phase]


def _list_injected_samples(run: RunMeasures) -> list[Sample]:
    """Return the samples of the fault phase that were taken before the revert began."""
    samples = _list_phase_samples(run, "fault")
    if run.revert_began is None:
        return samples
    return [sample for sample in samples if sample.t <= run.revert_began]


def _list_values(samples: Iterable[Sample], field: str) -> list[float]:
    values = [getattr(sample, field) for sample in samples]
    return [value for value in values if value is not None]


def _build_fault_reader(
    field: str, aggregate: Callable[[Sequence[float]], float]
) -> Callable[[RunMeasures], float | None]:
    def read_value(run: RunMeasures) -> float | None:
        values = _list_values(_list_phase_samples(run, "fault"), field)
        return aggregate(values) if values else None

    return read_value


def _list_late_samples(run: RunMeasures) -> list[Sample]:
    """Return the samples from the second half of the fault, after the initial failover.

    The fault phase lasts until the revert is verified. Samples taken after the revert began are excluded, because they
    show the cluster recovering and clients catching up.
    """
    fault_samples = _list_phase_samples(run, "fault")
    injected_samples = _list_injected_samples(run)
    late_samples = injected_samples[len(fault_samples) // 2 :]
    if late_samples:
        return late_samples
    # The fault was so short that its revert took up the whole second half of the phase.
    return injected_samples[len(injected_samples) // 2 :]


def _build_late_reader(
    field: str, aggregate: Callable[[Sequence[float]], float]
) -> Callable[[RunMeasures], float | None]:
    def read_value(run: RunMeasures) -> float | None:
        values = _list_values(_list_late_samples(run), field)
        return aggregate(values) if values else None

    return read_value


def _find_late_coverage(run: RunMeasures) -> float | None:
    """Return the minimum coverage in the second half of the fault.

    Elections may extend into that half, so a lost leader counts only if it has no successor when the fault ends.
    """
    samples = _list_late_samples(run)
    final = _list_values(samples, "coverage_percent")[-1:]
    return min([*_list_values(samples, "reported_coverage_percent"), *final], default=None)


def _has_tool_downtime(run: RunMeasures) -> bool:
    return any(s.is_tool_down for s in run.samples if s.phase == "fault")


def _is_tool_mostly_down(run: RunMeasures) -> bool:
    late_samples = _list_late_samples(run)
    return 2 * sum(s.is_tool_down for s in late_samples) > len(late_samples)


def _build_share_reader(read_value: Callable[[RunMeasures], float | None]) -> Callable[[RunMeasures], float | None]:
    """Build a reader that converts a throughput to a percentage of the baseline."""

    def read_share(run: RunMeasures) -> float | None:
        baseline = measure_run_baseline(run.samples)
        value = read_value(run)
        return 100 * value / baseline if baseline and value is not None else None

    return read_share


def _build_last_reader(field: str) -> Callable[[RunMeasures], float | None]:
    """Build a reader that returns a field's last value in the recovery phase."""

    def read_value(run: RunMeasures) -> float | None:
        values = _list_values(_list_phase_samples(run, "recovery"), field)
        return values[-1] if values else None

    return read_value


def _find_longest_move(run: RunMeasures) -> float | None:
    """Return the longest rebalancing period since the fault began, including any that continues after the revert."""
    later_samples = [s for s in run.samples if s.phase != "baseline" and s.moving_s is not None]
    # `moving_s` may include movement from before the fault, so cap it at the time since the first of these samples.
    by_operators = [min(s.moving_s or 0.0, s.t - later_samples[0].t) for s in later_samples]
    return max([*by_operators, *_list_placement_changes(run.samples)], default=None)


def _list_placement_changes(samples: Sequence[Sample]) -> list[float]:
    """Return how long the stores' leader and region counts had been changing at each sample after the baseline."""
    durations: list[float] = []
    series = MoveSeries()
    phase = "baseline"
    for sample in samples:
        if sample.placement is None:
            continue
        if sample.phase == "baseline":
            series = MoveSeries(sample.t, sample.placement)
            continue
        series = series.add_look(sample.t, sample.placement, has_cause=sample.phase != phase)
        phase = sample.phase
        if series.seconds:
            durations.append(series.seconds)
    return durations


def _find_worst_level(run: RunMeasures) -> str | None:
    seen_levels = [s.level for s in run.samples if s.phase == "fault" and s.level in LEVEL_ORDER]
    return max(seen_levels, key=LEVEL_ORDER.index) if seen_levels else None


def _build_steps_reader(
    read_load: Callable[[MeasuredLoad], float | None], aggregate: Callable[[Sequence[float]], float]
) -> Callable[[RunMeasures], float | None]:
    """Return a function that aggregates one value over a run's load steps, except the step that measures peak load.

    The function returns None if any of those steps was not measured.
    """

    def read_steps(run: RunMeasures) -> float | None:
        values = [read_load(load) for load in run.loads if load.percent is not None]
        measured_values = [v for v in values if v is not None]
        return aggregate(measured_values) if measured_values and len(measured_values) == len(values) else None

    return read_steps


def _calculate_reached_share(load: MeasuredLoad) -> float | None:
    return 100 * load.reached / load.offered if load.offered else None


def _find_outage_limit(run: RunMeasures) -> float:
    times = [sample.t for sample in run.samples if sample.phase != "baseline"]
    elapsed_s = times[-1] - times[0] if times else 0.0
    outage = measure_outage(run.impact, includes_drops=run.counts_drops)
    return max(outage.at_least_s, min(outage.at_most_s, elapsed_s))


def _count_violations(run: RunMeasures) -> float | None:
    if run.check is None:
        return None
    return {Verdict.VALID: 0.0, Verdict.VIOLATED: 1.0}.get(run.check.analysis.verdict)


def _get_write_gap(run: RunMeasures) -> float | None:
    return None if run.check is None else run.check.longest_gap_s


def _count_spare_stores(run: RunMeasures) -> float | None:
    if not run.effects.stores:
        return None
    return sum(store.spare for store in run.effects.stores)


def _count_lost_replicas(run: RunMeasures) -> float | None:
    if not run.effects.lost_replicas:
        return None
    _, at_end_of_fault = run.effects.lost_replicas
    return at_end_of_fault


_HELP_BY_ORACLE = {
    Oracle.REPLICAS: "key ranges whose replicas differ at the end",
    Oracle.SETTLED: "convergence problems remaining at the end",
    Oracle.TIMESTAMPS: "non-monotonic PD timestamps",
    Oracle.FOLLOWER_READS: "follower reads that missed an acknowledged write",
}


def _build_oracle_metric(oracle: Oracle) -> CriterionMetric:
    def find_result(run: RunMeasures) -> OracleResult:
        results = run.check.oracles if run.check is not None else ()
        for result in results:
            if result.oracle is oracle:
                return result
        return OracleResult(oracle, None, _HELP_BY_ORACLE[oracle])

    return CriterionMetric(
        "",
        _HELP_BY_ORACLE[oracle],
        lambda run: find_result(run).violations,
        explain=lambda run: find_result(run).message,
    )


CHECK_METRICS: Mapping[str, CriterionMetric] = {  # A criterion on any of these starts the consistency check.
    "violations": CriterionMetric("", "1 if the consistency check found a violation", _count_violations),
    "write_gap": CriterionMetric(
        "s",
        "longest write stall in any key range of the consistency check",
        _get_write_gap,
    ),
    **{oracle: _build_oracle_metric(oracle) for oracle in Oracle},
}
CRITERION_METRICS: Mapping[str, CriterionMetric] = {
    "detection": CriterionMetric("s", "time from injection to first detection", lambda run: run.detection_s),
    "recovery": CriterionMetric("s", "time from revert to steady state", lambda run: run.recovery_s),
    OUTAGE_METRIC: CriterionMetric(
        "s",
        "longest client stall or drop below half of the baseline",
        lambda run: measure_outage(run.impact, includes_drops=run.counts_drops).at_least_s,
        read_limit=_find_outage_limit,
    ),
    LAG_METRIC: CriterionMetric(
        "s", "longest app downtime while the cluster was available", lambda run: run.application_lag_s
    ),
    VERIFY_METRIC: CriterionMetric(
        "",
        "1 if the app's verify command failed after the recovery",
        lambda run: FAILURES_BY_DATA_STATUS.get(run.verification.status),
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
        "ms", "highest load step mean, excluding the peak", _build_steps_reader(lambda load: load.latency_ms, max)
    ),
    "steps_errors": CriterionMetric(
        "%",
        "highest load step error rate, excluding the peak",
        _build_steps_reader(lambda load: load.errors_percent, max),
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
        is_coverage=True,
    ),
    "coverage_late": CriterionMetric(
        "%",
        "minimum leader coverage of regions, second half of the fault",
        _find_late_coverage,
        is_coverage=True,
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
        _count_spare_stores,
    ),
    "short_regions": CriterionMetric(
        "", "under-replicated regions at the end, per PD placement rules", lambda run: run.effects.short_regions
    ),
    "lost_replicas": CriterionMetric(
        "",
        "replicas still assigned to down stores at the end of the fault",
        _count_lost_replicas,
    ),
    "logged_secrets": CriterionMetric(
        "", "client log lines with a possible secret", lambda run: run.effects.secret_lines
    ),
    "members": CriterionMetric("", "minimum reachable PD members", _build_fault_reader("members", min)),
    "level": CriterionMetric("", "worst health level during the fault", _find_worst_level),
    "incidents": CriterionMetric("", "incidents opened", lambda run: float(run.incidents)),
    "affected": CriterionMetric("", "non-target components that deviated", lambda run: float(run.affected)),
    **CHECK_METRICS,
}
