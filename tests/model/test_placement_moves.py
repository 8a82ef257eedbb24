"""Test that abort conditions detect data movement that has no PD operator."""

import pytest

from console.model.cluster import Cluster
from console.model.injections.abort_conditions import start_watch
from console.model.servers.regions import Regions
from console.model.servers.state import Store
from tests.support.builders import build_pd_store


def build_cluster(t: int, leaders: int) -> Cluster:
    pd = build_pd_store(1, "tikv1:20160", leaders=leaders, regions=leaders, slow_score=None)
    return Cluster(t=t, stores={"tikv1": Store("tikv1", pd=pd)}, regions=Regions(total=99))


@pytest.mark.parametrize(
    ("period_s", "first_trip"), [(5, 25), (15, None), (999, None)], ids=["continuous", "occasional", "never"]
)
def test_only_continuous_movement_triggers_abort(period_s, first_trip):
    """The store gains one leader every `period_s` seconds. A break of more than 10s restarts the timing.

    Movement is timed from t=0 to the latest change. With a change every 5s, it first exceeds 20s at t=25.
    """
    watch = start_watch(["moving > 20 s"], baseline_ops=None)
    trips = []
    for t in range(60):
        watch, tripped = watch.check_cluster(build_cluster(t, leaders=t // period_s))
        if tripped:
            trips.append(t)

    assert min(trips, default=None) == first_trip
