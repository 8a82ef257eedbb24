"""The diagnosis explains an outage with the election settings, and short outages are measured correctly.

`ClusterSpec()` has TiKV's defaults, so an election takes 10 to 20 ticks of 1s. With `TUNED`, it takes 2-4s.
"""

import asyncio
from typing import NamedTuple

import pytest

from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
from console.model.component import Role
from console.model.fault import InjectionRequest
from console.model.servers.election_settings import PdSettings, RaftSettings
from console.model.view import View
from console.monitor.diagnose.election_text import explain_outage
from console.monitor.diagnose.llm.bundle import build_bundle
from console.monitor.impact.lag import find_lease, list_cluster_outages
from console.sim.physics.kernel.kernel import ClusterSpec
from console.util.structs import replace
from tests.support.impact import measure_impact

pytestmark = pytest.mark.thorough

TUNED = ClusterSpec(raft=RaftSettings(tick_s=0.2, lease_s=1.8), pd=PdSettings(tick_s=0.1, election_s=1.0, lease_s=2.0))
STORE = "store-with-most-leaders"
STEP_S = 0.05
WARM_UP_S = 14
PHASE_STEP_S = 0.37  # Each seed injects at a different point between two probes.


class FaultResult(NamedTuple):
    view: View
    leaderless_s: float  # the simulator's truth
    client_stall_s: float

    @property
    def narrative(self) -> str:
        return " ".join(diagnosis.narrative for diagnosis in self.view.verdicts.values())


def run_fault(
    spec: ClusterSpec, kind: str, seconds: float, target: str = STORE, after_revert_s: float = 0.0
) -> FaultResult:
    """Inject a fault in the simulator for `seconds`. With `after_revert_s`, revert it and observe that much longer."""

    async def run() -> FaultResult:
        async with open_virtual_session(spec.seed, cluster=spec) as session:
            await asyncio.sleep(WARM_UP_S + spec.seed * PHASE_STEP_S % 1)
            world = get_world_lab(session).world
            await session.operations.inject(InjectionRequest(kind, target, {}))
            leaderless_s = client_stall_s = 0.0
            for _ in range(round(seconds / STEP_S)):
                await asyncio.sleep(STEP_S)
                leaderless_s += STEP_S * bool(world.raft.unhealthy)
                client_stall_s += STEP_S * bool(world.workload.routes.lost_regions)
            if after_revert_s:
                await session.operations.revert_all("test", disarm=False)
                await asyncio.sleep(after_revert_s)
            return FaultResult(session.view(), leaderless_s, client_stall_s)

    return run_in_virtual_time(run())


def test_default_settings_account_for_a_killed_store() -> None:
    result = run_fault(ClusterSpec(), "kill", seconds=28)
    wait = "Followers wait 10–20s before electing a new leader (10 ticks × 1s)."
    assert f"{wait} That accounts for this " in result.narrative
    assert wait in build_bundle(result.view.incidents[0], result.view.cluster).text


def test_ongoing_stall_gets_no_comparison() -> None:
    narrative = run_fault(ClusterSpec(), "kill", seconds=6).narrative
    assert "Followers wait" in narrative
    assert "account" not in narrative


@pytest.mark.longest
def test_election_timeout_does_not_explain_stall_on_paused_store() -> None:
    """Connections to a paused store hang instead of breaking, so the stall far outlasts the election."""
    assert "(10 ticks × 200ms). That does not account for this " in run_fault(TUNED, "pause", seconds=30).narrative


def test_pd_settings_account_for_a_tso_outage() -> None:
    """A PD failover takes 2 to 3 election intervals, plus the lease."""
    narrative = run_fault(TUNED, "kill", seconds=12, target="pd-leader").narrative
    assert "PD takes 4–5s to elect a new leader (1s election interval, 2s lease). That accounts for" in narrative


def test_pd_failover_has_one_duration() -> None:
    """The narrative gives the measured TSO outage, and omits the slightly different time without a leader."""
    (diagnosis,) = run_fault(ClusterSpec(), "kill", seconds=20, target="pd-leader").view.verdicts.values()
    assert "(former PD leader) was killed" in diagnosis.sections.headline
    assert "blocking transactions for" in diagnosis.narrative
    assert " took over." in diagnosis.narrative
    assert "leaderless" not in diagnosis.narrative


@pytest.mark.parametrize(
    ("spec", "kind", "seconds", "after_revert_s"),
    [
        (ClusterSpec(metrics=False), "kill", 28, 0),
        (ClusterSpec(), "isolate-clients", 12, 0),
        (ClusterSpec(), "pause", 8, 8),
    ],
    ids=["settings unknown without metrics", "fault causes no election", "reverted before the election"],
)
def test_settings_are_not_cited(spec: ClusterSpec, kind: str, seconds: float, after_revert_s: float) -> None:
    narrative = run_fault(spec, kind, seconds=seconds, after_revert_s=after_revert_s).narrative
    assert "stalled" in narrative
    assert "Followers wait" not in narrative


@pytest.mark.parametrize("seed", range(1, 7))
def test_short_outage_is_measured(seed: int) -> None:
    result = run_fault(ClusterSpec(seed=seed, raft=TUNED.raft), "kill", seconds=10)
    cluster = result.view.cluster
    assert find_lease(cluster) == TUNED.raft.lease_s
    assert list_cluster_outages(cluster, measure_impact(cluster))[-1].seconds == pytest.approx(
        result.leaderless_s, abs=1.0
    )
    assert result.view.latest_record.impact.stalled_s == pytest.approx(result.client_stall_s, abs=1.0)


@pytest.mark.parametrize(("fault", "is_explained"), [("pause", True), ("partition", True), ("kill", False)])
def test_stall_behind_an_unresponsive_tidb_server_is_explained(fault: str, is_explained: bool) -> None:
    """Only faults that leave connections open make queries hang. The store pause just supplies a client stall."""
    view = run_fault(ClusterSpec(), "pause", seconds=6).view
    tidb = replace(view.cluster.instances["tikv0"], service="tidb0", role=Role.TIDB)
    cluster = replace(view.cluster, instances={**view.cluster.instances, "tidb0": tidb})

    text = explain_outage(fault, ["tidb0"], view.incidents[0], cluster, view.latest_record.impact)
    assert ("Queries sent to tidb0 hang" in text) == is_explained
