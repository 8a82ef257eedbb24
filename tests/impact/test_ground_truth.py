"""Test each source's impact periods against the operations that the simulated client completed.

One simulation is rendered as the output of go-ycsb, sysbench, go-tpc and TiDB metrics. `YCSB` is the channel for any
client log, and `READER` is the channel for read probes.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator
from itertools import groupby
from random import Random

import pytest

from console.cluster import fold
from console.impact.attribution import FaultSpan, summarize_faults
from console.impact.measurement import measure_impact
from console.model.application import Period
from console.model.cluster import Cluster, SqlServer
from console.model.component import Role
from console.model.fault_catalogue import FAULTS
from console.model.impact_periods import ImpactType, measure_overlap, merge_periods
from console.model.observation import YCSB, Observation
from console.model.reads import READER
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from tests.support.marks import parametrize_first_quick

STEP_S = 0.25
TARGET_OPS = 1000
BASELINE_S = 45
FAULT_S = 30
RECOVERY_S = 30
# Fractions of the target rate. They leave a margin around the console's thresholds: 0.3 for a stall, 0.75 for a loss.
MUST_REPORT_STALL_BELOW = 0.01
MAY_REPORT_STALL_BELOW = 0.5
MUST_REPORT_LOSS_BELOW = 0.6
MAY_REPORT_LOSS_BELOW = 0.8
# Every store or PD fault that the simulator can apply (`ACT_BY_NAME`).
# Faults on the load generator change what it reports, which the classifier's own tests cover.
KINDS = [kind for kind in FAULTS if kind in ACT_BY_NAME and {Role.STORE, Role.PD} & set(FAULTS[kind].targets)]


class Simulation:
    """A simulated cluster, with the operations that its client has completed at each step."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.world = World(ClusterSpec(seed=seed, target=TARGET_OPS))
        self.world.advance(20)
        self.observed = list[Observation]()
        self.observer = SimObserver(self.world, self.observed.append)
        self.times = [0.0]
        self.completed = [self._count()]
        self.faults = list[Period]()

    def _count(self) -> float:
        self.world.workload.catch_up()
        return sum(thread.done for thread in self.world.workload.threads.threads)

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds / STEP_S)):
            self.world.advance(self.world.now + STEP_S)
            self.times.append(self.observer.t)
            self.completed.append(self._count())

    def inject(self, kind: str, number: int) -> Callable[[], None]:
        """Inject a full-severity fault on the store or PD member with this number, and return its revert."""
        family = "tikv" if Role.STORE in FAULTS[kind].targets else "pd"
        target = self.world.find_container(f"{family}{number}")
        self.faults.append(Period(self.observer.t, self.observer.t + FAULT_S + RECOVERY_S))
        return ACT_BY_NAME[kind](self.world, [target], 1.0)

    def count_until(self, t: float) -> float:
        return self.completed[min(bisect_left(self.times, t), len(self.times) - 1)]

    def measure_share(self, began: float, ended: float) -> float:
        """Return the true throughput in a period, as a fraction of the target rate."""
        return (self.count_until(ended) - self.count_until(began)) / (ended - began) / TARGET_OPS

    def list_spans_below(self, share: float, min_seconds: float) -> list[Period]:
        """Return the periods in which throughput stayed below the fraction `share` of the target rate."""
        seconds = [t for t in self.times[:-4] if t > BASELINE_S]  # leaves one second (4 steps) to measure
        runs = (list(run) for is_low, run in groupby(seconds, lambda t: self.measure_share(t, t + 1) < share) if is_low)
        return [span for run in runs if (span := Period(run[0], run[-1] + 1)).seconds >= min_seconds]

    def list_report_times(self, period_s: float) -> list[float]:
        """Return the steps at which a tool with this period reports, in a random phase."""
        steps = round(period_s / STEP_S)
        return self.times[self.random.randrange(steps) :: steps]


def observe_ycsb(simulation: Simulation) -> Iterator[Observation]:
    return (obs for obs in simulation.observed if obs.src == YCSB)


def observe_sysbench(simulation: Simulation) -> Iterator[Observation]:
    for t in simulation.list_report_times(1)[1:]:
        tps = TARGET_OPS * simulation.measure_share(t - 1, t)
        yield Observation(t, YCSB, "line", f"[ {t:.0f}s ] thds: 8 tps: {tps:.2f} qps: 0 err/s: 0.00 reconn/s: 0.00")


def observe_go_tpc(simulation: Simulation) -> Iterator[Observation]:
    """go-tpc prints nothing for an empty interval, and times an interval from its first completion."""
    for t in simulation.list_report_times(5)[1:]:
        before = simulation.count_until(t - 5)
        if count := round(simulation.count_until(t) - before):
            first = max(each for each in simulation.times if each < t and simulation.count_until(each) - before < 1)
            line = f"[Current] PAYMENT - Takes(s): {t - first:.1f}, Count: {count}, TPM: 1.0, Avg(ms): 1.0"
            yield Observation(t, YCSB, "line", line)


def observe_tidb(simulation: Simulation, period_s: float = 1) -> Iterator[Observation]:
    """Two servers share the statements, and are scraped at different times."""
    for name in ("tidb0", "tidb1"):
        for t in simulation.list_report_times(period_s):
            yield Observation(t, name, "sql-metrics", {"sql_n": simulation.count_until(t) / 2})


# The converter of each source, and how far its periods may be off in seconds.
SOURCES = {
    "go-ycsb": (observe_ycsb, 2),
    "sysbench": (observe_sysbench, 2),
    "go-tpc every 5s": (observe_go_tpc, 5),
    "TiDB counters": (observe_tidb, 3),
}


def check_source(simulation: Simulation, name: str) -> None:
    """Assert that the source misses no loss, invents none, and attributes each to exactly one fault."""
    observe, tolerance_s = SOURCES[name]
    probes = (obs for obs in simulation.observed if obs.src == READER)
    cluster = Cluster(sql_servers=dict.fromkeys(("tidb0", "tidb1"), SqlServer()))
    for obs in sorted([*observe(simulation), *probes], key=lambda obs: obs.t):
        cluster = fold(cluster, obs)
    impact = measure_impact(cluster, tuple(merge_periods(simulation.faults)))
    stalls = [period for period in impact.periods if period.type is ImpactType.STALLED]
    losses = [period for period in impact.periods if period.type in (ImpactType.STALLED, ImpactType.DEGRADED)]
    context = name, [(period.type.value, period.span) for period in losses]

    # Every true outage and slowdown is reported.
    for outage in simulation.list_spans_below(MUST_REPORT_STALL_BELOW, min_seconds=tolerance_s + 1):
        covered_s = sum(measure_overlap(outage, stall.span) for stall in stalls)
        assert covered_s >= outage.seconds - tolerance_s, ("missed outage", outage, context)
    for slowdown in simulation.list_spans_below(MUST_REPORT_LOSS_BELOW, min_seconds=10):
        covered_s = sum(measure_overlap(slowdown, loss.span) for loss in losses)
        assert covered_s >= slowdown.seconds - 2 * tolerance_s, ("missed slowdown", slowdown, context)

    # Every reported stall and loss really happened.
    low_spans = simulation.list_spans_below(MAY_REPORT_STALL_BELOW, min_seconds=0)
    for stall in stalls:
        inside = [span for span in low_spans if measure_overlap(span, stall.span)]
        assert inside, ("invented stall", stall, context)
        assert inside[0].began - tolerance_s <= stall.began < stall.ended <= inside[-1].ended + tolerance_s, context
    for loss in losses:
        lowest = min(simulation.measure_share(t, t + 1) for t in simulation.times if loss.began - 1 <= t < loss.ended)
        assert lowest < MAY_REPORT_LOSS_BELOW, ("invented loss", loss, context)

    # Each loss belongs to exactly one fault.
    spans = [FaultSpan(str(number), *fault) for number, fault in enumerate(simulation.faults)]
    owned = [period for summary in summarize_faults(impact, spans).values() for period in summary.periods]
    assert all(owned.count(loss) == 1 for loss in losses), context


@parametrize_first_quick("kind", KINDS)
def test_the_impact_of_each_fault_type(kind: str) -> None:
    simulation = Simulation(seed=KINDS.index(kind))
    simulation.run(BASELINE_S)

    revert = simulation.inject(kind, number=1)
    simulation.run(FAULT_S)
    revert()
    simulation.run(RECOVERY_S)

    if kind == "kill":  # A known outage shows that the checks below are not vacuous.
        assert simulation.list_spans_below(MUST_REPORT_STALL_BELOW, min_seconds=5), "the oracle must see the election"
    for name in SOURCES:
        check_source(simulation, name)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(25))
def test_the_impact_of_overlapping_faults(seed: int) -> None:
    simulation = Simulation(seed)
    reverts = []
    simulation.run(BASELINE_S)

    for number, kind in enumerate(simulation.random.sample(KINDS, 2)):
        reverts.append(simulation.inject(kind, number))
        simulation.run(simulation.random.uniform(2, FAULT_S / 2))
    for revert in simulation.random.sample(reverts, 2):
        revert()
        simulation.run(simulation.random.uniform(2, FAULT_S / 2))
    simulation.run(RECOVERY_S)

    for name in SOURCES:
        check_source(simulation, name)
