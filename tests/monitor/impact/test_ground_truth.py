"""Test each source's impact periods against the operations that the simulated client completed.

One simulation is rendered as the output of go-ycsb, sysbench, go-tpc and TiDB metrics. `YCSB` is the channel for any
client log, and `READER` is the channel for read probes.
"""

import pytest

from console.model.clients.reads import READER
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault_types import FAULTS
from console.model.impact_periods import ImpactType, measure_overlap, merge_periods
from console.model.servers.state import SqlServer
from console.monitor.impact.attribution import FaultSpan, summarize_faults
from console.monitor.state import fold
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from tests.support.impact import measure_impact

from .simulation import BASELINE_S, FAULT_S, RECOVERY_S, SOURCES, Simulation

# Fractions of the target rate. They leave a margin around the console's thresholds: 0.3 for a stall, 0.75 for a loss.
MUST_REPORT_STALL_BELOW = 0.01
MAY_REPORT_STALL_BELOW = 0.5
MUST_REPORT_LOSS_BELOW = 0.6
MAY_REPORT_LOSS_BELOW = 0.8
# Every store or PD fault that the simulator can apply (`ACT_BY_NAME`).
# Faults on the load generator change what it reports, which the classifier's own tests cover.
KINDS = [kind for kind in FAULTS if kind in ACT_BY_NAME and {Role.STORE, Role.PD} & set(FAULTS[kind].targets)]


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


@pytest.mark.thorough
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.sampled(every=3)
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
@pytest.mark.sampled(every=3)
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
