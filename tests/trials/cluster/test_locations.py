"""Test which hosts and sites the plan takes down, and that the single point of failure search (`spof`) agrees.

A step "run X" takes X down. "FAIL X" is decided without running, because X holds a quorum or the only proxy.
"INCONCLUSIVE X" would disconnect the test itself. In both cases, the plan adds a location that can be lost.
"""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest

from console.faults.single_points import SinglePointSearch
from console.model.cluster import Cluster, Instance
from console.model.health.quorum import build_quorums
from console.model.placement import PlacedStore, Placement, RegionPeers, VoterRule
from console.tikv.names import guess_role
from console.trials.cluster import plan
from console.trials.cluster.scenarios import SCENARIOS

THREE_SITES = ["dc=east zone=a", "dc=west zone=b", "dc=north zone=c"]
TWO_SITES = ["dc=east zone=a", "dc=east zone=b", "dc=west zone=c"]


@pytest.fixture
def plan_layout(monkeypatch):
    """Return the plan and the single points of failure. Server N of each role runs on host hN.

    The cluster has three PD members, one store per entry of `labels`, and the servers in `others`. `name` selects the
    scenario, `location` is the one that the user asked for, and `sql` is the address that the test connects to.
    """

    async def run(labels: list[str], *, name="zone-kill", others="", location="", sql="") -> tuple[list, set]:
        stores = {}
        for number, text in enumerate(labels):
            store_labels = dict(label.split("=") for label in text.split())
            stores[f"tikv{number}"] = PlacedStore(store_labels)
        hierarchy = tuple(stores["tikv0"].labels)
        placement = Placement(((VoterRule(3, location_labels=hierarchy),),), stores, hierarchy)
        names = ["pd0", "pd1", "pd2", *stores, *others.split()]
        cluster = Cluster(instances={n: Instance(n, n, guess_role(n), "running", host=f"h{n[-1]}") for n in names})

        # The planner sees this cluster, and no safety rule refuses a fault.
        monkeypatch.setattr(plan, "build_quorums", lambda *_: build_quorums(cluster, placement, RegionPeers()))
        harness = Mock(actor=AsyncMock())
        harness.session.cluster = cluster
        harness.settings.sql.address = sql
        harness.session.operations.preview = AsyncMock(return_value=Mock(refusal=None))
        harness.actor.lab.pd_queries.read_placement.return_value = placement

        scenarios = [each for each in SCENARIOS if each.name == name]
        rows = await plan.plan_test(harness, scenarios, duration_s=60, location=location)
        points = SinglePointSearch(cluster, placement, RegionPeers()).find_points()
        steps = [f"{row.result.verdict if row.result else 'run'} {row.target.title}" for row in rows]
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
