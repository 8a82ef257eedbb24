"""Test which hosts and sites the plan takes down, and that the single point of failure search (`spof`) agrees.

A step "run X" takes X down. "FAIL X" is decided without running, because X holds a quorum or the only proxy.
"INCONCLUSIVE X" would disconnect the test itself. In both cases, the plan adds a location that can be lost.
"""

from unittest.mock import AsyncMock, Mock

import pytest

from console.faults.safety.single_points import SinglePointSearch
from console.model.cluster import Cluster
from console.model.health.quorum import build_quorums
from console.model.retry import Backoff
from console.model.servers.domains import select_site_labels
from console.model.servers.placement import PlacedStore, Placement, RegionPeers, VoterRule
from console.model.servers.state import Instance
from console.suites.cluster import plan
from console.suites.cluster.scenarios import SCENARIOS
from console.tikv.names import guess_role
from console.util.structs import replace

THREE_SITES = ["dc=east zone=a", "dc=west zone=b", "dc=north zone=c"]
TWO_SITES = ["dc=east zone=a", "dc=east zone=b", "dc=west zone=c"]
REPEATED_ZONES = ["dc=east zone=z1", "dc=west zone=z1", "dc=north zone=z1"]


def add_labels(instance: Instance, text: str) -> Instance:
    labels = dict(label.split("=") for label in text.split())
    return replace(instance, zone=labels["zone"], site_labels=select_site_labels(labels))


@pytest.fixture
def plan_layout(monkeypatch):
    """Return the plan and the single points of failure. Server N of each role runs on host hN.

    The cluster has three PD members, one store per entry of `labels`, and the servers in `others`. `name` selects the
    scenario, `location` is the one that the user asked for, and `sql` is the address that the test connects to.
    With `pd_labels`, the platform reports all labels, as TiUP does, and each PD member with labels has its own host.
    The platform has no instance for the server `remote`.
    """

    async def run(
        labels: list[str], *, name="zone-kill", others="", location="", sql="", pd_labels=None, remote=""
    ) -> tuple:
        stores = {}
        for number, text in enumerate(labels):
            store_labels = dict(label.split("=") for label in text.split())
            stores[f"tikv{number}"] = PlacedStore(store_labels)
        hierarchy = tuple(stores["tikv0"].labels)
        placement = Placement(((VoterRule(3, location_labels=hierarchy),),), stores, hierarchy)
        names = ["pd0", "pd1", "pd2", *stores, *others.split()]
        instances = {n: Instance(n, n, guess_role(n), "running", host=f"h{n[-1]}") for n in names}
        if pd_labels is not None:
            for server, text in zip(stores, labels, strict=True):
                instances[server] = add_labels(instances[server], text)
            for number, text in enumerate(pd_labels):
                instances[f"pd{number}"] = add_labels(replace(instances[f"pd{number}"], host=f"p{number}"), text)
        cluster = Cluster(instances={name: each for name, each in instances.items() if name != remote})

        # The planner sees this cluster, and no safety rule refuses a fault.
        monkeypatch.setattr(plan, "build_quorums", lambda *_: build_quorums(cluster, placement, RegionPeers()))
        harness = Mock(actor=AsyncMock())
        harness.session.cluster = cluster
        harness.settings.sql.address = sql
        harness.session.operations.wait_for_preview = AsyncMock(return_value=Mock(refusal=None))
        harness.actor.lab.wait_for = lambda _: Backoff(timeout_s=0)
        harness.actor.lab.pd_queries.read_placement.return_value = placement

        scenarios = [each for each in SCENARIOS if each.name == name]
        rows = await plan.plan_test(harness, scenarios, duration_s=60, location=location)
        points = SinglePointSearch(cluster, placement, RegionPeers()).find_points()
        steps = [f"{row.result.verdict if row.result else 'run'} {row.target.title}" for row in rows if row.target]
        steps += [row.result.explanation for row in rows if not row.target] + plan.list_reach_warnings(rows)
        return steps, {point.what for point in points}

    return run


@pytest.mark.parametrize(
    ("labels", "options", "steps", "points"),
    [
        pytest.param([*THREE_SITES, "dc=east zone=d"], {}, ["run dc east"], set(), id="three sites"),
        pytest.param(
            ["zone=city room=x", "zone=city room=y", "zone=city room=z"],
            {},
            ["run room x"],
            {"zone=city"},
            id="single zone falls back to rooms",
        ),
        pytest.param(
            THREE_SITES,
            {"remote": "tikv0"},
            ["run dc north", "dc east is out of reach, and will be skipped"],
            set(),
            id="site out of reach",
        ),
        pytest.param(
            THREE_SITES,
            {"remote": "tikv0", "location": "east"},
            ["Not run: dc east is out of reach."],
            set(),
            id="location out of reach",
        ),
        pytest.param(TWO_SITES, {}, ["FAIL dc east", "run dc west"], {"dc=east"}, id="one site holds the majority"),
        pytest.param(TWO_SITES, {"location": "West"}, ["run dc west"], {"dc=east"}, id="location by value"),
        pytest.param(TWO_SITES, {"location": "zone=b"}, ["run zone b"], {"dc=east"}, id="location by label"),
        pytest.param(TWO_SITES, {"location": "dc=east"}, ["FAIL dc east"], {"dc=east"}, id="fatal location"),
        pytest.param(
            THREE_SITES,
            {"name": "host-kill", "others": "tiproxy0"},
            ["FAIL host h0", "run host h1"],
            {"tiproxy0"},
            id="single proxy",
        ),
        pytest.param(
            THREE_SITES, {"name": "host-kill", "others": "tiproxy0 tiproxy1"}, ["run host h0"], set(), id="two proxies"
        ),
        pytest.param(
            THREE_SITES,
            {"name": "host-kill", "sql": "h0:3390"},
            ["INCONCLUSIVE host h0", "run host h1"],
            set(),
            id="host has the SQL endpoint",
        ),
    ],
)
async def test_plan_takes_down_the_widest_survivable_location(plan_layout, labels, options, steps, points) -> None:
    planned_steps, single_points = await plan_layout(labels, **options)
    assert planned_steps == steps
    assert single_points == points


async def test_unknown_location_lists_the_known_ones(plan_layout) -> None:
    with pytest.raises(plan.UnknownLocationError, match="available: dc=east, dc=west, zone=a"):
        await plan_layout(TWO_SITES, location="south")


@pytest.mark.parametrize(
    ("options", "steps", "points"),
    [
        pytest.param({"pd_labels": []}, ["run dc east"], set(), id="members inherit the path"),
        pytest.param({"pd_labels": REPEATED_ZONES}, ["run dc east"], set(), id="members have their own path"),
        pytest.param({"pd_labels": [], "location": "west"}, ["run dc west"], set(), id="location by parent"),
        pytest.param({"pd_labels": [], "location": "west/z1"}, ["run zone west/z1"], set(), id="location by path"),
        pytest.param(
            {"pd_labels": ["dc=east zone=z1"] * 3},
            ["FAIL dc east", "run dc north"],
            {"zone:east/z1"},
            id="all members in one zone",
        ),
        pytest.param(
            {"pd_labels": ["dc=east zone=z2", "dc=east zone=z3", "dc=west zone=z1"]},
            ["FAIL dc east", "run dc north"],
            {"dc=east"},
            id="a majority in zones without stores",
        ),
    ],
)
async def test_zones_with_one_name_in_different_data_centers(plan_layout, options, steps, points) -> None:
    assert await plan_layout(REPEATED_ZONES, **options) == (steps, points)


@pytest.mark.parametrize("location", ["z1", "zone=z1"])
async def test_ambiguous_location_lists_the_full_paths(plan_layout, location: str) -> None:
    with pytest.raises(plan.UnknownLocationError, match=r"full path \(east/z1, north/z1, west/z1\)"):
        await plan_layout(REPEATED_ZONES, pd_labels=[], location=location)
