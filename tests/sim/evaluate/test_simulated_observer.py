"""Test the simulated observer's observation types, fields, rates and order, and that it has no side effects."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise
from typing import Any

import pytest

from console.cluster import fold_all
from console.detect import reduce_to_data_plane
from console.model.observation import HttpResponse, Observation, Reach
from console.sim.evaluate.simulated_observer import SimObserver, Style
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World


def observe_world(
    seconds: float, style: Style = "session", **spec: Any
) -> tuple[World, SimObserver, list[Observation]]:
    world = World(ClusterSpec(**spec))
    world.advance(20)
    observations: list[Observation] = []
    observer = SimObserver(world, observations.append, style=style)
    world.advance(world.now + seconds)
    return world, observer, observations


def count_kinds(observations: list[Observation]) -> Counter[str]:
    return Counter(o.kind.split("/")[0] for o in observations)


def test_observations_are_emitted_at_source_poll_rates() -> None:
    _, _, observations = observe_world(seconds=20)
    count = count_kinds(observations)
    times = [o.t for o in observations if (o.src, o.kind) == ("tikv0", "status")]
    gaps_s = [round(b - a, 2) for a, b in pairwise(times)]
    assert (gaps_s[0], gaps_s[-1]) == (0.25, 1.0)  # in a healthy cluster the port and the address are asked in turns
    assert abs(count["ping"] - count["status"]) <= 6
    assert 7 * 3 <= count["stores"] <= 9 * 3  # 3 PD members, polled every 2s at first and later every 4s
    assert {"leader", "etcd", "members", "health", "check", "regions", "operators", "schedulers", "config"} <= set(
        count
    )
    assert {"metrics", "containers", "stats", "line", "tick", "source"} <= set(count)


def test_observations_are_ordered_and_build_cluster_state() -> None:
    _, _, observations = observe_world(seconds=12)
    assert all(a.t <= b.t for a, b in pairwise(observations))
    cluster = fold_all(observations)
    assert set(cluster.stores) == {"tikv0", "tikv1", "tikv2"}
    assert cluster.leader in cluster.members
    assert all(s.pd is not None and s.pd.state == "Up" and s.metrics is not None for s in cluster.stores.values())
    assert len(cluster.workload.intervals) > 8


@pytest.mark.thorough
def test_recorder_mode_omits_extra_kinds_rtt_and_duplicates() -> None:
    _, _, observations = observe_world(seconds=20, style="recorder")
    assert not {"ping", "tick", "source", "metrics", "tcp", "leader"} & set(count_kinds(observations))
    last: dict[tuple[str, str], Any] = {}
    for o in observations:
        if o.kind != "line" and not o.kind.startswith("stats/"):
            assert last.get((o.src, o.kind)) != o.data
            last[(o.src, o.kind)] = o.data
        assert not (isinstance(o.data, dict) and "rtt_ms" in o.data)


@pytest.mark.thorough
def test_observing_does_not_change_the_world() -> None:
    world, _, _ = observe_world(seconds=30, seed=5)
    unobserved = World(ClusterSpec(seed=5))
    unobserved.advance(20)
    unobserved.advance(unobserved.now + 30)
    assert [x.text for x in world.load.container.log] == [x.text for x in unobserved.load.container.log]
    assert world.raft.leaders == unobserved.raft.leaders


@pytest.mark.thorough
def test_same_seed_gives_same_observations() -> None:
    assert observe_world(seconds=10, seed=7)[2] == observe_world(seconds=10, seed=7)[2]


def list_outcomes(observations: list[Observation], src: str, kind: str, since: float) -> set[Reach]:
    return {HttpResponse.parse(o.data).reach for o in observations if (o.src, o.kind) == (src, kind) and o.t > since}


def test_probe_results_for_kill_pause_and_disconnect() -> None:
    world, observer, observations = observe_world(seconds=8)
    world.calls.kill(world.find_container("tikv0"))
    world.calls.pause(world.find_container("tikv1"))
    world.network_calls.disconnect(world.find_network(f"{world.spec.project}_chaos"), world.find_container("tikv2"))
    since = observer.t + 1.0
    world.advance(world.now + 4)
    assert list_outcomes(observations, "tikv0", "status", since) == {Reach.REFUSED}
    assert list_outcomes(observations, "tikv1", "status", since) == {Reach.SILENT}
    assert list_outcomes(observations, "tikv2", "status", since) == {Reach.REFUSED}, (
        "the published port goes with the network"
    )
    closed = {o.src for o in observations if o.kind == "tcp"}
    assert closed == {"tikv0", "tikv2"}


def test_stalled_observer_receives_everything_late() -> None:
    world, observer, observations = observe_world(seconds=5)
    observer.stalls.add_stall(observer.t, seconds=3.0)
    began = observer.t
    world.advance(world.now + 4)
    during = [o for o in observations if began < o.t < began + 3.0]
    assert during == []
    lags = [o.data["lag_ms"] for o in observations if o.kind == "tick" and o.t >= began + 3.0]
    assert max(lags) > 2000


def test_data_plane_keeps_only_allowed_observations() -> None:
    _, _, observations = observe_world(seconds=6)
    kept = [k for o in observations if (k := reduce_to_data_plane(o)) is not None and k.src == "docker"]
    assert kept
    assert all(o.kind in ("event", "containers") for o in kept)
