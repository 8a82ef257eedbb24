"""Test region polling and state with real PD responses and simulated clusters."""

import asyncio
from typing import Any

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.cluster import Cluster
from console.model.fault import InjectionRequest
from console.model.health.region_health import RegionState, evaluate_regions
from console.model.observation import Observation
from console.model.servers.regions import REGION_LIST_KIND, RegionChange
from console.monitor.observe.clock import Clock
from console.monitor.observe.regions import RegionSource
from console.monitor.state.fold import fold, fold_all
from console.tikv.key_encoding import encode_key
from console.tikv.pd_client import PdResponse
from console.tikv.region_responses import format_key, list_hot_regions, map_operators, reduce_region_rows
from console.util.input import caps
from tests.fuzz.targets import read_region_answers


def build_list(t: float, **row: Any) -> Observation:
    """Return a list of one region with voters on stores 1 to 3, led by store 1, unless `row` overrides that."""
    body = {"count": 1, "regions": [{"id": 7, "leader": 1, "voters": [1, 2, 3], **row}]}
    return Observation(t, "pd0", REGION_LIST_KIND, {"status": 200, "body": body})


def test_real_responses_are_parsed() -> None:
    """The expected values come from the PD 8.5.5 responses in tests/records/pd-api-samples-v8.5.5.txt."""
    listed, hot, operators = read_region_answers()
    (row,) = reduce_region_rows(listed)
    assert row["id"] == 1000
    assert row["leader"] == 1
    assert row["voters"] == [1, 2, 3]
    assert format_key(row["end"]) == "usertable:user17"
    assert list_hot_regions(hot, total=12) == []  # no region has over twice the average flow
    assert map_operators(operators)[1011].startswith("labeler-split-region {split: region 1011")


def test_key_is_escaped_for_display() -> None:
    assert format_key(b"t\x1b[2J\xff".hex()) == "t\\x1b[2J\\xff"


@pytest.mark.parametrize(("flows", "hot"), [((5, 5, 5, 5), []), ((1, 20, 1, 1), [2])])
def test_only_outlier_flow_is_hot(flows: tuple[int, ...], hot: list[int]) -> None:
    """`flows` are those of regions 1 to 4. A region is hot above twice the average."""
    rows = [{"region_id": n, "flow_bytes": flow} for n, flow in enumerate(flows, 1)]
    assert list_hot_regions({"as_leader": {"1": {"statistics": rows}}}, len(flows)) == hot


@pytest.mark.parametrize(
    ("second", "change"),
    [
        (build_list(t=2, leader=2), RegionChange(t=2, of_leader=True, left=1, reached=2)),
        (build_list(t=2, learners=[4]), RegionChange(t=2, of_leader=False, left=None, reached=4)),
        (build_list(t=2), None),
        (build_list(t=60, leader=2), None),
    ],
    ids=["election", "new replica", "nothing", "at an unknown time"],
)
def test_change_between_two_lists_is_recorded(second: Observation, change: RegionChange | None) -> None:
    """`left` and `reached` are store IDs. A change between lists over 12s apart cannot be timed, so it is dropped."""
    assert fold_all([build_list(t=1), second]).region_list.regions[0].change == change


@pytest.mark.parametrize("data", [None, [], {"body": {"regions": [1, {"id": "x"}, {"id": 1, "voters": [[], -1]}]}}])
def test_malformed_region_list_does_not_raise(data: Any) -> None:
    evaluate_regions(fold(Cluster(), Observation(1, "pd0", REGION_LIST_KIND, data)))


async def test_a_failure_keeps_the_last_list() -> None:
    async def refuse(path: str, count_only: bool) -> PdResponse:
        return PdResponse("pd0", error="ConnectError")

    observations = [build_list(t=0)]
    await RegionSource(refuse, Clock(), observations.append).emit_list()
    listed = fold_all(observations).region_list
    assert len(listed.regions) == 1
    assert listed.error == "pd0: ConnectError"


async def test_unhealthy_regions_are_listed_among_thousands() -> None:
    """The list is limited to 200 regions. The 300 lagging ones take precedence over the 200 healthy ones."""

    def build_region(n: int, **fields: Any) -> dict[str, Any]:
        return {"id": n, "peers": [{"store_id": s} for s in (1, 2, 3)], "leader": {"store_id": 1}, **fields}

    lagging = [build_region(n, pending_peers=[{"store_id": 3}]) for n in range(5000, 5300)]
    bodies = {
        "/regions/count": {"count": 9000},
        "/regions/key?limit=200": {"count": 200, "regions": [build_region(n) for n in range(1, 201)]},
        "/regions/check/pending-peer": {"count": len(lagging), "regions": lagging},
        "/operators": ["merge-region {merge: region 7000 to 7001} (kind:merge, region:7000(1, 1), createAt:now)"],
    }

    async def answer(path: str, count_only: bool) -> PdResponse:
        if path == "/region/id/7000":  # it was merged a moment ago
            return PdResponse("pd0", 404, text="region 7000 not found")
        return PdResponse("pd0", 200, bodies.get(path, {"count": 0}))

    observations: list[Observation] = []
    await RegionSource(answer, Clock(), observations.append).emit_list()
    evaluated = evaluate_regions(fold_all(observations))
    assert [health.state for health in evaluated] == [RegionState.LAGGING] * caps.MAX_LISTED_REGIONS


@pytest.mark.longest
def test_regions_are_polled_during_elections_and_on_demand() -> None:
    async def watch_kill() -> None:
        async with open_virtual_session(seed=1) as session:
            await asyncio.sleep(15)
            idle_poll_at = session.view().cluster.region_list.at
            assert idle_poll_at < 10, "a healthy cluster is polled only at startup"

            # Polling follows the elections after a kill.
            await session.operations.inject(InjectionRequest("kill", "tikv1"))
            await asyncio.sleep(3)
            leaderless = {
                h.region.id for h in evaluate_regions(session.view().cluster) if h.state is RegionState.NO_LEADER
            }
            assert len(leaderless) == 4  # tikv1 led a third of the 12 regions
            await asyncio.sleep(25)  # elections take 10–20s
            evaluated = evaluate_regions(session.view().cluster)
            assert all(health.leader and health.region.change for health in evaluated if health.region.id in leaderless)

            # It stops after the recovery.
            await session.operations.revert_all("enough", disarm=False)
            await asyncio.sleep(90)
            last_poll_at = session.view().cluster.region_list.at
            await asyncio.sleep(5)
            assert session.view().cluster.region_list.at == last_poll_at

            # It resumes while the user watches the regions.
            session.watch_regions(is_watching=True)
            await asyncio.sleep(2)
            assert session.view().cluster.region_list.at > last_poll_at

    run_in_virtual_time(watch_kill())


@pytest.mark.parametrize(
    ("suffix", "text"),
    [
        (b"", "t_75"),
        (b"_r\x80\0\0\0\0\0\x03\xe8", "t_75_r_1000"),
        (b"_r\x7f" + b"\xff" * 7, "t_75_r_-1"),
        (b"_r\x01" + encode_key(b"alice@example"), "t_75_r_alice@example"),
        (b"_i\x80\0\0\0\0\0\0\x02\x1b", "t_75_i_2_\\x1b"),
    ],
)
def test_tidb_keys_are_decoded(suffix: bytes, text: str) -> None:
    assert format_key(encode_key(b"t\x80\0\0\0\0\0\0\x4b" + suffix).hex()) == text
