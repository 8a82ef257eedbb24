"""Runs a simulated client, and renders its operations as the output of each workload source."""

from bisect import bisect_left
from collections.abc import Callable, Iterator
from itertools import groupby
from random import Random

from console.model.application import Period
from console.model.component import Role
from console.model.fault_types import FAULTS
from console.model.observation import YCSB, Observation
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World

STEP_S = 0.25
TARGET_OPS = 1000
BASELINE_S = 45
FAULT_S = 30
RECOVERY_S = 30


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
