"""Test the simulated observer's observation types, fields, rates and order, and that it has no side effects.

The observer reads a simulated cluster (3 PD members, 3 stores, go-ycsb) directly, and emits what real sources would.
"""

from collections import Counter
from itertools import pairwise
from typing import Any, NamedTuple

import pytest

from console.model.observation import HttpResponse, Observation, Reach
from console.monitor.detect import reduce_to_data_plane
from console.monitor.state import fold_all
from console.sim.evaluate.simulated_observer import SimObserver, Style
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World


class ObservedWorld(NamedTuple):
    world: World
    observer: SimObserver
    observations: list[Observation]


def observe_world(seconds: float, style: Style = "session", **spec: Any) -> ObservedWorld:
    world = World(ClusterSpec(**spec))
    world.advance(20)
    observations: list[Observation] = []
    observer = SimObserver(world, observations.append, style=style)
    world.advance(world.now + seconds)
    return ObservedWorld(world, observer, observations)


def count_kinds(observations: list[Observation]) -> Counter[str]:
    return Counter(obs.kind.split("/")[0] for obs in observations)


def test_observations_are_emitted_at_source_poll_rates() -> None:
    observations = observe_world(seconds=20).observations

    times = [obs.t for obs in observations if (obs.src, obs.kind) == ("tikv0", "status")]
    gaps_s = [round(later - earlier, 2) for earlier, later in pairwise(times)]
    assert gaps_s[0] == 0.25
    assert gaps_s[-1] == 1.0  # In a healthy cluster, probes alternate between the published port and the address.

    count = count_kinds(observations)
    assert abs(count["ping"] - count["status"]) <= 6  # PD members ("ping") are probed as often as stores ("status").
    assert 6 * 3 <= count["stores"] <= 7 * 3  # 3 PD members, polled every 2s at first and later every 4s
    pd_kinds = {"leader", "etcd", "members", "health", "check", "regions", "operators", "schedulers", "config"}
    assert pd_kinds <= set(count)
    assert {"metrics", "containers", "stats", "line", "tick", "source"} <= set(count)


def test_observations_are_ordered_and_build_cluster_state() -> None:
    observations = observe_world(seconds=12).observations
    assert all(earlier.t <= later.t for earlier, later in pairwise(observations))

    cluster = fold_all(observations)
    assert set(cluster.stores) == {"tikv0", "tikv1", "tikv2"}
    assert cluster.leader in cluster.members
    for store in cluster.stores.values():
        assert store.pd is not None
        assert store.pd.state == "Up"
        assert store.metrics is not None
    assert len(cluster.workload.intervals) > 8  # about one go-ycsb report per second


@pytest.mark.thorough
def test_recorder_mode_omits_extra_kinds_rtt_and_duplicates() -> None:
    """The "recorder" style polls fewer endpoints. Except for log lines and statistics, it emits only changes."""
    observations = observe_world(seconds=20, style="recorder").observations
    assert not {"ping", "tick", "source", "metrics", "tcp", "leader"} & set(count_kinds(observations))

    last: dict[tuple[str, str], Any] = {}
    for obs in observations:
        if obs.kind != "line" and not obs.kind.startswith("stats/"):
            assert last.get((obs.src, obs.kind)) != obs.data
            last[(obs.src, obs.kind)] = obs.data
        assert not (isinstance(obs.data, dict) and "rtt_ms" in obs.data)


@pytest.mark.thorough
def test_observing_does_not_change_the_world() -> None:
    world = observe_world(seconds=30, seed=5).world
    unobserved = World(ClusterSpec(seed=5))
    unobserved.advance(20)
    unobserved.advance(unobserved.now + 30)
    assert [line.text for line in world.load.container.log] == [line.text for line in unobserved.load.container.log]
    assert world.raft.leaders == unobserved.raft.leaders


@pytest.mark.thorough
def test_same_seed_gives_same_observations() -> None:
    assert observe_world(seconds=10, seed=7).observations == observe_world(seconds=10, seed=7).observations


def list_outcomes(observations: list[Observation], src: str, kind: str, since: float) -> set[Reach]:
    return {
        HttpResponse.parse(obs.data).reach
        for obs in observations
        if (obs.src, obs.kind) == (src, kind) and obs.t > since
    }


def test_probe_results_for_kill_pause_and_disconnect() -> None:
    world, observer, observations = observe_world(seconds=8)

    world.calls.kill(world.find_container("tikv0"))
    world.calls.pause(world.find_container("tikv1"))
    world.network_calls.disconnect(world.find_network(f"{world.spec.project}_chaos"), world.find_container("tikv2"))
    since = observer.t + 1.0
    world.advance(world.now + 4)

    assert list_outcomes(observations, "tikv0", "status", since) == {Reach.REFUSED}
    assert list_outcomes(observations, "tikv1", "status", since) == {Reach.SILENT}
    assert list_outcomes(observations, "tikv2", "status", since) == {Reach.REFUSED}  # Its published port is gone.
    # A "tcp" observation reports a closed idle connection. A paused process keeps its connections open.
    closed = {obs.src for obs in observations if obs.kind == "tcp"}
    assert closed == {"tikv0", "tikv2"}


def test_stalled_observer_receives_everything_late() -> None:
    world, observer, observations = observe_world(seconds=5)
    observer.stalls.add_stall(observer.t, seconds=3.0)
    began = observer.t
    world.advance(world.now + 4)

    during = [obs for obs in observations if began < obs.t < began + 3.0]
    assert during == []
    lags = [obs.data["lag_ms"] for obs in observations if obs.kind == "tick" and obs.t >= began + 3.0]
    assert max(lags) > 2000  # A tick that was due in the stall's first second is over 2s late.


def test_data_plane_keeps_only_allowed_observations() -> None:
    """Data-plane mode may see whether a container is running, but not its resource statistics."""
    observations = observe_world(seconds=6).observations

    reduced = [reduce_to_data_plane(obs) for obs in observations]

    docker_kinds = {obs.kind for obs in reduced if obs is not None and obs.src == "docker"}
    assert docker_kinds
    assert docker_kinds <= {"event", "containers"}
