"""Test the impact estimated without client reports against the simulated client's own counts.

`fold_rounds` takes probe rounds by second. `served` holds [store ID, latency in ms], and `stalled` holds store IDs.
`{}` is a healthy round, which samples 9 regions and reads in 2ms. `build_stall` includes both `first` and `last`.
"""

import re

import pytest

from console.model.clients.reads import OwnReads, ReadRound
from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.observation import CHECK, YCSB, Observation
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.impact.impact_text import NOT_MEASURED, describe_impact, summarize_impact
from console.monitor.state import fold
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from console.ui.host import BLANK_VIEW
from console.ui.styled_text import get_plain_text
from console.ui.widgets.header import build_header_fields, compose_header
from console.util.structs import replace
from tests.support.builders import build_traffic
from tests.support.impact import measure_impact

from .clusters import build_stall, fold_rounds, summarize

FULL_SEVERITY = 1.0
FAULT_S = 24
MAX_ERROR_S = 3.0  # probes lose up to a round at each end, and the client backs off for another second
UNSUPPORTED_PHRASES = ("unaffected", "saw latency", "dropped to", "Clients")  # the probe data justifies none of these


class ProbeOnlySimulation:
    """A simulated cluster whose client reports to `truth`, and not to the console."""

    def __init__(self, seed: int) -> None:
        self.world = World(ClusterSpec(seed=seed, stores=3, regions=12, target=3000))
        self.world.advance(40)
        self.pipeline = DiagnosisPipeline()
        self.truth = Cluster()
        self.observer = SimObserver(self.world, self._feed)

    def _feed(self, obs: Observation) -> None:
        if obs.src == YCSB:
            self.truth = fold(self.truth, obs)
        elif obs.kind == "containers":
            self.pipeline.feed(replace(obs, data=[row for row in obs.data if "ycsb" not in row["name"]]))
        elif "ycsb" not in obs.kind:
            self.pipeline.feed(obs)

    def run_fault(self, fault_type: str, component: str, after_s: float) -> float:
        """Wait `after_s`, inject and revert a fault, and return the longest stall by the client's own count."""
        self.world.advance(self.world.now + after_s)
        began = self.observer.t
        target = self.world.find_container(component)
        undo = ACT_BY_NAME[fault_type](self.world, [target], FULL_SEVERITY)
        self.world.advance(self.world.now + FAULT_S)
        stalled_s = summarize(self.truth, began=began, ended=self.observer.t).stalled_s
        undo()
        self.world.advance(self.world.now + 5)
        return stalled_s


def check_stall(fault_type: str, seed: int) -> None:
    simulation = ProbeOnlySimulation(seed)
    # After an 11s baseline, each seed injects at a different point of the 1s probe cycle.
    true_stall_s = simulation.run_fault(fault_type, f"tikv{seed % 3}", after_s=11 + 0.37 * seed)
    (diagnosed,) = (each for each in simulation.pipeline.diagnosed if each.incident.is_confirmed)
    narrative = diagnosed.diagnosis.narrative
    assert abs(diagnosed.diagnosis.stalled_s - true_stall_s) <= MAX_ERROR_S, narrative
    assert (" stalled for " in narrative) == (true_stall_s > 0)
    assert not any(claim in narrative for claim in UNSUPPORTED_PHRASES)


@pytest.mark.thorough
@pytest.mark.parametrize("fault_type", ["kill", "isolate-peers", "stop"])
def test_reported_stall_matches_the_true_stall(fault_type: str) -> None:
    check_stall(fault_type, seed=0)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(1, 5))
@pytest.mark.parametrize("fault_type", ["kill", "pause", "partition", "isolate-peers", "flapping", "stop", "latency"])
@pytest.mark.sampled(every=3)
def test_reported_stall_matches_the_true_stall_with_any_seed(fault_type: str, seed: int) -> None:
    check_stall(fault_type, seed)


HEALTHY_ROUNDS = {t: {} for t in range(1, 41)}
NO_STALL = "Read probes did not stall. Other clients were not measured."


@pytest.mark.parametrize(
    ("rounds", "message"),
    [
        pytest.param(HEALTHY_ROUNDS, NO_STALL, id="healthy"),
        pytest.param(HEALTHY_ROUNDS | build_stall(first=15, last=15), NO_STALL, id="1s is too short"),
        pytest.param(HEALTHY_ROUNDS | build_stall(first=15, last=26), "Read probes stalled for 12s.", id="12s stall"),
        pytest.param(
            HEALTHY_ROUNDS | build_stall(first=15, last=18) | build_stall(first=25, last=27),
            "Read probes stalled for 4s (7s total).",
            id="longest of two stalls",
        ),
        pytest.param(
            HEALTHY_ROUNDS | {t: {"served": [[1, 110.0]]} for t in range(15, 25)},
            "Read probes saw 110ms (baseline 2ms) latency for 10s.",
            id="slow",
        ),
        pytest.param({t: {} for t in HEALTHY_ROUNDS if not 15 <= t <= 25}, NOT_MEASURED, id="gap"),
        pytest.param({t: {"regions": 0} for t in HEALTHY_ROUNDS}, NOT_MEASURED, id="no regions"),
        pytest.param({t: {"stalled": [1] * 10} for t in HEALTHY_ROUNDS}, NOT_MEASURED, id="10 of 9 regions stalled"),
        pytest.param({t: {"served": "none"} for t in HEALTHY_ROUNDS}, NOT_MEASURED, id="bad type"),
    ],
)
def test_client_summary_follows_the_read_rounds(rounds: dict[int, dict], message: str) -> None:
    assert describe_impact(summarize(fold_rounds(rounds), began=10.0, ended=35.0), is_open=False) == message


def test_check_clients_are_fallback_impact_source() -> None:
    """Without a load generator, impact is measured from the consistency check's own requests."""
    cluster = Cluster()
    for t in range(1, 31):
        served = 0 if 20 <= t < 26 else 100  # 100 requests per second, each 4ms, with a 6s outage
        tick = {"began": t - 1, "ended": t, "tested": 100, "served": served, "served_s": served * 0.004}
        cluster = fold(cluster, Observation(t, CHECK, "state", {"run": "a", "phase": "recording", "ticks": [tick]}))

    summary = summarize(cluster, began=18.0, ended=28.0)
    assert describe_impact(summary, is_open=False) == "Check clients stalled for 6s. 600 requests failed."
    assert cluster.workload.counted_by == "check"
    assert cluster.workload.intervals[-1].mean_us == pytest.approx(4000)

    cluster = fold(cluster, Observation(31, CHECK, "state", {"run": "a", "phase": "ended"}))
    assert cluster.workload.finished


@pytest.mark.thorough
def test_finished_client_is_not_reported_as_stalled() -> None:
    """Store counters drop to zero, but no cluster fault explains that, and read probes still succeed."""
    simulation = ProbeOnlySimulation(seed=0)
    simulation.world.advance(simulation.world.now + 20)

    ACT_BY_NAME["kill"](simulation.world, [simulation.world.find_container("ycsb")], FULL_SEVERITY)
    simulation.world.advance(simulation.world.now + 20)

    assert simulation.pipeline.cluster.workload.intervals[-1].ops == 0
    assert not measure_impact(simulation.pipeline.cluster, ()).periods


@pytest.mark.thorough
def test_the_header_shows_a_stall_in_place_of_the_counters() -> None:
    simulation = ProbeOnlySimulation(seed=1)

    def read_header_after(seconds: float) -> str:
        simulation.world.advance(simulation.world.now + seconds)
        view = replace(
            BLANK_VIEW,
            cluster=simulation.pipeline.cluster,
            now=simulation.observer.t,
            starting="",
            impact=simulation.pipeline.measure_impact(),
        )
        fields = build_header_fields(view, connected=True, failed=False, quiet=0, read_only=False)
        return get_plain_text(compose_header(fields, kill_style="kill", columns=160))

    assert re.search(r"\d\S* req/s", read_header_after(seconds=15))

    target = simulation.world.find_container("tikv1")
    ACT_BY_NAME["kill"](simulation.world, [target], FULL_SEVERITY)
    stalled = read_header_after(seconds=5)
    assert "READS STALLED FOR" in stalled
    assert "— req/s" in stalled


def test_one_late_scrape_does_not_hide_a_stall_from_the_counters() -> None:
    """The data is from a real TiKV cluster under isolate-peers, where the client stalled for 20s."""
    times = [*range(140, 206, 5), 211.4, 220.3, 225.5, 230.3, 236.1, 240.6, 246.1]  # every 5s, but 220.3 is late
    rates = [*[90.0] * 14, 85.7, 49.5, 0.2, 0.1, 13.2, 30.8, 103.7]
    # The sample at 225.5s lacks a scrape of all stores (`scraped_at=None`), but the next one confirms the stall.
    intervals = tuple(
        build_traffic(t=t, seconds=t - before, count=int(ops * 5), ops=ops, scraped_at=None if t == 225.5 else t - 3)
        for before, t, ops in zip([135, *times], times, rates, strict=False)
    )
    rounds = tuple(ReadRound(seconds=1.0, regions=16, t=float(t)) for t in range(200, 247))
    cluster = Cluster(t=246.5, workload=Workload(intervals, by_stores=True), reads=OwnReads(rounds))

    assert summarize(cluster, began=212.0, ended=246.0).stalled_s == pytest.approx(20, abs=3)


@pytest.mark.parametrize(("served_rounds", "longest_s"), [(1, 5 + 1 + 4), (2, 5 + 2 + 4), (3, 5)])
def test_brief_read_recovery_does_not_split_outage(served_rounds: int, longest_s: int) -> None:
    # A 5s stall and a 4s stall. They merge unless at least 3 served rounds separate them.
    rounds = HEALTHY_ROUNDS | build_stall(11, 15) | build_stall(16 + served_rounds, 19 + served_rounds)
    assert summarize(fold_rounds(rounds), began=10.0).stalled_s == longest_s


def test_a_later_incident_does_not_inherit_the_stall_of_a_load_that_has_ended() -> None:
    rates = [60] * 10 + [0] * 20  # 5s samples: the load ends at 50s, and the probes stall until 60s
    intervals = tuple(
        build_traffic(t=5.0 * n, seconds=5.0, ops=ops, scraped_at=5.0 * n) for n, ops in enumerate(rates, 1)
    )
    rounds = tuple(
        ReadRound(seconds=1.0, regions=3, waited_s=t - 50 if 50 < t <= 60 else 0, t=t) for t in range(1, 151)
    )
    cluster = Cluster(t=150.0, workload=Workload(intervals=intervals, by_stores=True), reads=OwnReads(rounds))

    assert summarize_impact(summarize(cluster, began=85.0, ended=150.0)) == "read probes did not stall"
