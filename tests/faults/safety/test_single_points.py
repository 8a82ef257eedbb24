"""Test which PD members, stores and zones are single points of failure.

`lab_env` is a test cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI.
"""

import asyncio
from collections.abc import Sequence

import pytest

from console.faults.safety.single_points import SinglePoint, SinglePointSearch
from console.model.cluster import Cluster
from console.model.servers.placement import PlacedStore, Placement, RegionPeers, RegionVoters, VoterRule
from console.model.servers.state import Instance
from console.platforms.docker.lab import DockerLab
from console.tikv.names import guess_role
from console.tikv.pd_responses import reduce_labels
from tests.faults.environment import STORES, SimEnv


def build_search(
    labels: Sequence[str] = ("", "", ""),
    *,
    location_labels: str = "",
    rule_labels: str | None = None,
    replicas: int = 3,
    members: int = 3,
    down: str = "",
    hosts: str = "",
    zones: str = "",
    regions: Sequence[str] = (),
) -> SinglePointSearch:
    """Build a search over stores tikv0, tikv1, ... with labels such as `zone=a rack=r1`.

    `location_labels` is PD's setting, outermost first. The placement rule spreads replicas by the same labels, unless
    `rule_labels` differs. A region such as "02" has voters on tikv0 and tikv2.

    `hosts` and `zones` are what the platform reports, with one letter for each of pd0, pd1, pd2, tikv0, tikv1 and
    tikv2. Results name these locations as `zone:a`, and those from store labels as `zone=a`.
    """
    stores = {
        f"tikv{number}": PlacedStore(dict(label.split("=") for label in text.split()))
        for number, text in enumerate(labels)
    }
    instances = {
        name: Instance(
            name,
            name,
            guess_role(name),
            "exited" if name in down else "running",
            host=hosts[n : n + 1],
            zone=zones[n : n + 1],
        )
        for n, name in enumerate([*(f"pd{number}" for number in range(members)), *stores])
    }
    rule = VoterRule(replicas, location_labels=tuple((location_labels if rule_labels is None else rule_labels).split()))
    placement = Placement(((rule,),), stores, tuple(location_labels.split()))
    voters = tuple(RegionVoters(n, frozenset(f"tikv{store}" for store in text)) for n, text in enumerate(regions, 1))
    return SinglePointSearch(Cluster(instances=instances), placement, RegionPeers(voters, is_complete=bool(voters)))


TWO_IN_A = ("zone=a", "zone=a", "zone=b")
THREE_ZONES = (*TWO_IN_A, "zone=c")
SAME_RACK_NAME = ("zone=a rack=r1", "zone=b rack=r1", "zone=c rack=r1")


@pytest.mark.parametrize(
    ("search", "points"),
    [
        pytest.param(build_search(), [], id="healthy"),
        pytest.param(build_search(down="pd1"), ["pd0", "pd2"], id="1 of 3 PD down"),
        pytest.param(build_search(members=1), ["pd0"], id="1 PD"),
        pytest.param(build_search(members=2), ["pd0", "pd1"], id="2 PD"),
        pytest.param(build_search(members=4, down="pd3"), ["pd0", "pd1", "pd2"], id="1 of 4 PD down"),
        pytest.param(build_search(members=5, down="pd4"), [], id="1 of 5 PD down"),
        pytest.param(build_search(replicas=1), list(STORES), id="1 replica"),
        pytest.param(build_search(replicas=2), list(STORES), id="2 replicas"),
        pytest.param(build_search(down="tikv1"), ["tikv0", "tikv2"], id="1 of 3 stores down"),
        pytest.param(build_search([""] * 5, down="tikv1", replicas=5), [], id="1 of 5 replicas down"),
        pytest.param(
            build_search([""] * 5, down="tikv1", regions=["012", "034"]), ["tikv0", "tikv2"], id="peers of a down store"
        ),
        pytest.param(build_search(regions=["02", "012"]), ["tikv0", "tikv2"], id="under-replicated region"),
        pytest.param(build_search(TWO_IN_A), ["zone=a"], id="2 of 3 stores in a zone"),
        pytest.param(build_search(TWO_IN_A, location_labels="zone"), ["zone=a"], id="too few zones"),
        pytest.param(build_search(("zone=a", "zone=A", "zone=b"), location_labels="zone"), ["zone=a"], id="label case"),
        pytest.param(
            build_search(("cell=x", "cell=x", "cell=y"), location_labels="cell"), ["cell=x"], id="custom location label"
        ),
        pytest.param(
            build_search(("cell=x", "cell=x", "cell=y"), rule_labels="cell"), ["cell=x"], id="custom rule label"
        ),
        pytest.param(build_search(("disk=ssd", "disk=ssd", "disk=hdd")), [], id="not a location label"),
        pytest.param(build_search(THREE_ZONES, location_labels="zone"), [], id="spread over 3 zones"),
        pytest.param(
            build_search(THREE_ZONES, location_labels="zone", rule_labels=""), ["zone=a"], id="rule ignores zones"
        ),
        pytest.param(
            build_search(THREE_ZONES, location_labels="zone", regions=["023", "012"]), ["zone=a"], id="misplaced region"
        ),
        # Without location labels, PD may move a second replica into zone a at any time.
        pytest.param(build_search(THREE_ZONES, regions=["023"]), ["zone=a"], id="spread by chance"),
        pytest.param(
            build_search((*THREE_ZONES, "zone=a"), location_labels="zone", replicas=5),
            ["zone=a"],
            id="3 of 5 replicas in a zone",
        ),
        # As in PD, racks with the same name in different zones are different racks.
        pytest.param(build_search(SAME_RACK_NAME, location_labels="zone rack"), [], id="racks within zones"),
        pytest.param(build_search(SAME_RACK_NAME, location_labels="zone"), [], id="rack label unused"),
        pytest.param(
            build_search(SAME_RACK_NAME, location_labels="zone rack", rule_labels="rack"), [], id="rule spreads by rack"
        ),
        pytest.param(build_search(SAME_RACK_NAME, location_labels="rack zone"), ["rack=r1"], id="zones within a rack"),
        pytest.param(
            build_search(("az=a row=1", "az=a row=1", "az=b row=1"), location_labels="az row"),
            ["az=a", "az=a,row=1"],
            id="nested domains",
        ),
        pytest.param(build_search(hosts="abcabc"), [], id="3 hosts"),
        pytest.param(build_search(hosts="aababb"), ["host:a", "host:b"], id="PD majority on a, store majority on b"),
        pytest.param(build_search(zones="aababc"), ["zone:a"], id="PD majority in a zone"),
        pytest.param(build_search(zones="abcabb"), ["zone:b"], id="store majority in a zone"),
        pytest.param(build_search(TWO_IN_A, zones="abcaab"), ["zone=a"], id="zone reported once"),
    ],
)
def test_single_points_of_failure_are_listed(search: SinglePointSearch, points: list[str]) -> None:
    assert [point.what for point in search.find_points()] == points


def test_point_names_the_loss_and_a_remedy() -> None:
    assert build_search(down="pd1").find_points()[0] == SinglePoint(
        "pd0", "PD quorum: 1 of 3 PD members; pd1 is already down", "restore or replace pd1"
    )


def test_zone_point_names_the_region_and_a_remedy() -> None:
    assert build_search(TWO_IN_A, regions=["012"]).find_points() == [
        SinglePoint(
            "zone=a",
            "region quorum: 2 of 3 voters of region 1 (tikv0, tikv1)",
            "add zone to PD location-labels to spread replicas by it",
        )
    ]


def test_store_without_a_location_label_is_a_gap() -> None:
    assert build_search(("zone=a", "zone=b", ""), location_labels="zone").describe_gaps() == "no zone label on tikv2"
    assert build_search(THREE_ZONES, location_labels="zone").describe_gaps() == ""


async def test_labels_are_read_from_pd(lab_env: SimEnv, lab: DockerLab) -> None:
    """Each simulated store has a `host` label with its own name."""
    assert await lab.pd_queries.read_store_labels() == {name: {"host": name} for name in STORES}
    change = {"replication.location-labels": "zone, host"}
    await asyncio.to_thread(lab_env.server.call, lambda world: world.pd.config.update_values(change))
    assert await lab.pd_queries.read_location_labels() == ("zone", "host")


@pytest.mark.parametrize("answer", [None, [], {"stores": 3}, {"stores": [1, {"store": {"id": "x"}}]}])
def test_malformed_response_has_no_labels(answer: object) -> None:
    assert reduce_labels(answer) == {}
