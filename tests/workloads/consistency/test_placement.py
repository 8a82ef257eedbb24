"""The data check moves its regions only where PD allows, and counts a voter as coverage only where no leader can be."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.experiments.runs.harness import RunHarness
from console.model.consistency import CheckRequest, StoreRoles
from console.model.fault import InjectionState
from console.model.servers.placement import PlacedStore, Placement
from console.sim.physics.kernel.kernel import ClusterSpec
from console.suites.cluster.plan import plan_test
from console.suites.cluster.results import ClusterReport
from console.suites.cluster.scenarios import SCENARIOS
from console.suites.cluster.series import run_scenarios
from console.suites.cluster.setup import start_workload
from console.suites.progress import Progress
from console.tikv.placement_rules import parse_ranges
from console.tikv.region_route import parse_region
from console.util.structs import replace
from console.workloads.consistency import keys
from console.workloads.consistency.coverage import FaultCoverage
from console.workloads.consistency.key_placement import KeyPlacement

NAMES = dict(enumerate(["a1", "a2", "b1", "b2", "c1", "c2", "d1", "exclusive"], start=1))
IDS = {name: store for store, name in NAMES.items()}
STORES = {name: PlacedStore({"zone": f"zone-{name[0]}"}) for name in IDS} | {
    "exclusive": PlacedStore({"zone": "zone-a", "$x": "y"})
}


def rule(role: str, count: int, zones: str, **fields) -> dict:
    constraints = [{"key": "zone", "op": "in", "values": [f"zone-{zone}" for zone in zones]}]
    return {"group_id": "pd", "id": role, "role": role, "count": count, "label_constraints": constraints, **fields}


STANDBY = [rule("voter", 2, "ab"), rule("follower", 1, "c"), rule("learner", 1, "d")]
ISOLATED = {"location_labels": ["zone"], "isolation_level": "zone"}


def build_placement(rules) -> KeyPlacement:
    return KeyPlacement(Placement(stores=STORES, ranges=parse_ranges(rules, None, STORES)), NAMES)


def build_region(voters: str = "a1 b1 c1", witness: str = "", **fields):
    """The first voter leads."""
    peers = [{"id": 1, "store_id": IDS[name], "is_witness": name == witness} for name in voters.split()]
    return parse_region({"id": 7, "start_key": "50", "peers": peers, "leader": peers[0], **fields})


def list_moves(placement: KeyPlacement, region) -> str:
    """Offer the region to each store. `>b1` is a leader transfer, and `b1>b2` a replica move."""
    operators = [each for store in NAMES for each in placement.plan_operators([region], [store])]
    return " ".join(f"{NAMES.get(each.get('from_store_id'), '')}>{NAMES[each['to_store_id']]}" for each in operators)


@pytest.mark.parametrize(
    ("rules", "moves"),
    [
        (STANDBY, "a1>a2 >b1 b1>b2 c1>c2"),
        ([rule("voter", 3, "abcd")], "a1>a2 >b1 b1>b2 >c1 c1>c2 b1>d1"),
        ([rule("voter", 3, "abcd"), rule("learner", 1, "d")], "a1>a2 >b1 b1>b2 >c1 c1>c2"),
        ([rule("voter", 2, "ab"), rule("follower", 1, "cd")], "a1>a2 >b1 b1>b2 c1>c2 c1>d1"),
        ([rule("leader", 1, "a"), rule("voter", 2, "bc")], "a1>a2 b1>b2 c1>c2"),
        ([rule("voter", 2, "ab"), rule("voter", 1, "c", id="w", is_witness=True)], "a1>a2 >b1 b1>b2 c1>c2"),
        ([rule("voter", 2, "abc", **ISOLATED), rule("follower", 1, "c")], "a1>a2 >b1 b1>b2"),
        ([*STANDBY, rule("voter", 3, "abc", index=1, override=True, start_key="50")], "a1>a2 >b1 b1>b2 >c1 c1>c2"),
        ([*STANDBY, rule("voter", 3, "abc", index=1, override=True, end_key="50")], "a1>a2 >b1 b1>b2 c1>c2"),
        ([rule("voter", 3, "abc", end_key="50")], ""),
    ],
    ids=["standby", "any", "learner", "same rule", "leader", "witness", "overlap", "range", "other range", "no rule"],
)
def test_regions_move_only_where_the_rules_allow(rules, moves) -> None:
    assert list_moves(build_placement(rules), build_region()) == moves


def test_move_must_satisfy_the_isolation_level() -> None:
    placement = build_placement([rule("voter", 3, "abc", **ISOLATED)])
    assert list_moves(placement, build_region("a1 b1 b2")) == "b1>c1 b1>c2"


def test_witness_is_not_made_leader() -> None:
    placement = build_placement([rule("voter", 2, "abc"), rule("voter", 1, "abc", id="w", is_witness=True)])
    assert ">c1" not in list_moves(placement, build_region(witness="c1"))


def test_only_a_running_and_current_voter_is_a_follower() -> None:
    placement = build_placement(STANDBY)
    roles = placement.find_roles([build_region()], list(NAMES))
    assert roles == StoreRoles(("c1", "c2", "d1", "exclusive"), followers=("c1",), nonvoters=("d1", "exclusive"))
    assert not placement.find_roles([build_region()], serving=[]).followers
    assert not placement.find_roles([build_region(pending_peers=[{"store_id": IDS["c1"]}])], list(NAMES)).followers


@pytest.mark.parametrize(
    ("samples", "served", "reason"),
    [
        (["c1"], ["a1"], None),
        (["c1 c2 d1"], ["a1"], None),
        (["d1", "c1 d1"], ["a1"], None),
        (["c1", "c1 d1"], ["a1"], None),
        (["c1"], [], "voted on no checked writes"),
        (["c2"], ["a1"], "voted on no checked writes"),
        (["d1"], ["a1"], "allow no voter"),
        (["b1"], ["a1"], "led no checked keys"),
        (["b1 c1"], ["a1"], "led no checked keys"),
    ],
)
def test_voter_is_coverage_only_where_no_leader_can_be(samples, served, reason) -> None:
    coverage = FaultCoverage(())
    coverage.roles = build_placement(STANDBY).find_roles([build_region()], list(NAMES))
    kill = {"kind": "kill", "params": {}, "state": InjectionState.APPLIED}
    for targets in samples:
        coverage.add_sample([SimpleNamespace(id=name, component=name, **kill) for name in targets.split()], served, IDS)
    coverage.finish()
    assert reason in coverage.describe_unmet() if reason else not coverage.unmet


@pytest.mark.thorough
@pytest.mark.parametrize(
    "case", ["evicted", "rejected", "/config/rules", "/config/rule_groups", "/config/label-property"]
)
def test_barred_store_is_a_follower_unless_pd_is_unreadable(monkeypatch, case) -> None:
    """PD keeps leaders off tikv2. A case that is a path returns an error."""
    submitted = []

    async def submit(_cluster, operators) -> None:
        submitted.extend(operators)

    async def run() -> None:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(seed=1, zones=3, target=200)) as session:
            lab = session.actor.lab
            store = await lab.pd_queries.find_store_id("tikv2")
            request = type(lab.pd).request_any

            async def respond(pd, method, path, *arguments, **options):
                response = await request(pd, method, path, *arguments, **options)
                if case == "rejected" and path == "/config/label-property":
                    return replace(response, status=200, body={"reject-leader": [{"key": "zone", "value": "zone-c"}]})
                return replace(response, status=403) if path == case else response

            if case == "evicted":
                lab.world.pd.schedule.evict_leaders(store)
            else:
                lab.world.pd.schedule.follower_stores.add(store)
            await asyncio.sleep(10)
            monkeypatch.setattr(type(lab.pd), "request_any", respond)
            monkeypatch.setattr(keys, "spread_leaders", submit)
            await session.consistency.start(CheckRequest(rate=8))
            await asyncio.sleep(3)
            state = await session.consistency.stop()
            if case.startswith("/"):
                assert not submitted
                assert "tikv2" in state.uncovered
                assert "failed to read PD" in state.describe_uncovered()
            else:
                assert store not in [operator["to_store_id"] for operator in submitted]
                assert state.roles.followers == ("tikv2",)

    run_in_virtual_time(run())


@pytest.mark.longest
@pytest.mark.parametrize(
    ("role", "voters", "tidb", "verdict", "text"),
    [("follower", 2, 2, "PASS", "the loss of followers"), ("learner", 3, 0, "INCONCLUSIVE", "allow no voter")],
)
def test_standby_site_is_judged_in_one_run(role, voters, tidb, verdict, text) -> None:
    async def run() -> ClusterReport:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(seed=1, stores=6, zones=3, tidb=tidb)) as session:
            harness = RunHarness(session, Path())
            for body in (rule("voter", voters, "ab", id="default"), rule(role, 1, "c")):
                assert (await harness.actor.lab.pd.request_any("POST", "/config/rule", body)).ok
            await asyncio.sleep(30)
            await start_workload(harness, Progress(lambda _: None), client_timeout_s=None)
            scenarios = [each for each in SCENARIOS if each.name == "zone-kill"]
            plan = await plan_test(harness, scenarios, duration_s=120, location="c")
            report = ClusterReport(project="lab", mode="SIMULATED", began_wall=0.0, rto_s=30)
            await run_scenarios(harness, plan, report, 1, lambda _: None)
            return report

    (result,) = run_in_virtual_time(run()).runs
    assert text in result.explanation
    assert (result.verdict, result.repeated_for) == (verdict, ())
