"""Test that persistent problems are reported and turn the health level yellow. Planned store removal does not."""

import pytest

from console.model.cluster import Cluster, SourceHealth
from console.model.component import Role
from console.model.health.cluster_level import Level, evaluate_level, list_reasons
from console.model.health.health_problems import find_health_problems, list_notes
from console.model.observation import Observation
from console.model.servers.regions import Regions
from console.model.servers.state import Instance, Member, PdStore, Store
from console.monitor.state.fold import fold_all
from console.util.structs import replace
from tests.support.builders import build_pd_store

HEALTHY = build_pd_store(1, "tikv0:20160", last_heartbeat_ns=1, regions=12, capacity="100GiB", available="50GiB")
NO_STORE_UP = "PD reports no TiKV store as Up"
RESERVE_HINT = "TiKV rejects writes below its reserve (default 5 GiB)"


def build_cluster(pd: PdStore, **regions: int) -> Cluster:
    """Build a cluster with one store and 12 regions. `regions` has the counts from PD's region checks."""
    return Cluster(t=10, stores={"tikv0": Store("tikv0", pd=pd)}, regions=Regions(12, regions))


def add_healthy_store(cluster: Cluster) -> Cluster:
    """Keep one store Up, so that `NO_STORE_UP` is not reported."""
    return replace(cluster, stores={**cluster.stores, "tikv1": Store("tikv1", pd=replace(HEALTHY, id=2))})


@pytest.mark.parametrize(
    ("pd", "regions", "expected"),
    [
        (HEALTHY, {}, []),
        (replace(HEALTHY, available="4.9GiB"), {}, [f"tikv0 has 4.9 GiB of disk space left; {RESERVE_HINT}"]),
        (replace(HEALTHY, available="0B"), {}, [f"tikv0 has no disk space left; {RESERVE_HINT}"]),
        (
            replace(HEALTHY, capacity="50GiB", available="4GiB"),
            {},
            [f"tikv0 has 4 GiB of disk space left; {RESERVE_HINT}"],
        ),
        # A volume of up to 10 GiB needs a custom reserve, so only 5% is assumed.
        (replace(HEALTHY, capacity="9GiB", available="3GiB"), {}, []),
        (replace(HEALTHY, available="a lot"), {}, []),  # an invalid size is ignored
        (replace(HEALTHY, slow_score=100), {}, ["PD reports the maximum slow score for tikv0"]),
        # A pending peer is only catching up, so it is not reported.
        (HEALTHY, {"miss-peer": 12, "pending-peer": 3}, ["12 of 12 regions are missing a replica"]),
        (HEALTHY, {"down-peer": 1}, ["1 of 12 regions has a down peer"]),
        (replace(HEALTHY, state="Down"), {"down-peer": 12}, []),  # the down store already explains the down peers
        (replace(HEALTHY, state="Tombstone", available="0B", slow_score=100), {}, []),  # no longer part of the cluster
    ],
)
def test_problem_is_reported_and_turns_level_yellow(pd: PdStore, regions: dict[str, int], expected: list[str]) -> None:
    cluster = add_healthy_store(build_cluster(pd, **regions))
    assert [problem.text for problem in find_health_problems(cluster)] == expected
    if pd.state == "Up":  # otherwise, the store's state also affects the level
        assert evaluate_level(cluster, ()) is (Level.YELLOW if expected else Level.GREEN)


def test_notes_leave_the_level_green() -> None:
    cluster = add_healthy_store(build_cluster(replace(HEALTHY, state="Offline")))
    container = Instance("lab-tikv0-1", "tikv0", Role.STORE, "running", unhealthy=True)
    cluster = replace(cluster, instances={"tikv0": container})
    assert evaluate_level(cluster, ()) is Level.GREEN
    assert list_notes(cluster) == [
        "tikv0 is leaving: 12 regions to move",
        "tikv0: container health check failing",
    ]


REFUSING_PD = SourceHealth("pd0", ok=False, error="pd0: 403 forbidden")


@pytest.mark.parametrize(
    ("cluster", "level", "reasons"),
    [
        pytest.param(build_cluster(HEALTHY), Level.GREEN, [], id="healthy"),
        pytest.param(
            build_cluster(replace(HEALTHY, state="Down")),
            Level.RED,
            ["more than half of the stores are down", "tikv0 is down: PD reports it as Down", NO_STORE_UP],
            id="down",
        ),
        pytest.param(
            build_cluster(replace(HEALTHY, state="Disconnected")),
            Level.YELLOW,
            ["tikv0 is unhealthy: PD reports it as Disconnected", NO_STORE_UP],
            id="disconnected",
        ),
        pytest.param(
            Cluster(t=10, members={"pd0": Member("pd0")}, sources={"pd0": REFUSING_PD}),
            Level.BLIND,
            ["cluster state unknown: pd0: 403 forbidden"],
            id="PD refuses requests",
        ),
    ],
)
def test_non_green_levels_have_reasons(cluster: Cluster, level: Level, reasons: list[str]) -> None:
    """`status`, `incidents`, chat replies and the header share these reasons."""
    assert evaluate_level(cluster, ()) is level
    assert list_reasons(cluster, ()) == reasons


def build_pd_response(t: float, kind: str, body: object) -> Observation:
    return Observation(t, "pd0", kind, {"status": 200, "body": body})


def list_problems(*observations: Observation) -> list[str]:
    return [problem.text for problem in find_health_problems(fold_all(observations))]


def test_leaderless_regions_are_reported_except_after_pd_election() -> None:
    def build_region_stats(t: float) -> Observation:
        return build_pd_response(t, "regions", {"count": 12, "leaders": {"1": 5, "2": 4}})  # leader count by store ID

    assert list_problems(build_region_stats(t=1)) == ["PD reports no leader for 3 of 12 regions"]

    # The leader changes at t=10. The new one gets 70s to learn the region leaders from heartbeats.
    election = [build_pd_response(t, "members", {"leader": leader}) for t, leader in ((0, "pd0"), (10, "pd1"))]
    assert list_problems(*election, build_region_stats(t=20)) == []
    assert list_problems(*election, build_region_stats(t=100))


def test_restart_loop_is_detected_from_pd_start_times() -> None:
    def build_poll(t: float, started_at: int) -> Observation:
        return build_pd_response(t, "stores", [{"id": 1, "addr": "tikv0:20160", "state": "Up", "start": started_at}])

    one_restart = [build_poll(t=0, started_at=100), build_poll(t=10, started_at=110)]
    two_restarts = [*one_restart, build_poll(t=20, started_at=120)]
    stable_again = [*two_restarts, build_poll(t=700, started_at=120)]  # both restarts are over 10 minutes old

    assert list_problems(*one_restart) == []
    assert list_problems(*two_restarts) == ["tikv0 keeps restarting: PD saw 2 starts within 10 minutes"]
    assert list_problems(*stable_again) == []


@pytest.mark.parametrize(
    ("image", "code", "problems", "notes"),
    [
        ("pingcap/tidb:v8.5.7", 137, ["sql, the cluster's SQL server, exited with code 137"], []),
        ("pingcap/tidb:v8.5.7", 0, [], []),
        ("grafana/grafana", 1, [], ["sql, in the same project, exited with code 1"]),
    ],
)
def test_exited_auxiliary_container_is_reported(image: str, code: int, problems: list[str], notes: list[str]) -> None:
    """A crash is a problem if the image is a cluster server, and otherwise only a note. A clean exit is neither."""
    container = Instance("lab-sql-1", "sql", Role.OTHER, "exited", exit_code=code, image=image)
    cluster = replace(build_cluster(HEALTHY), instances={"sql": container})
    assert [problem.text for problem in find_health_problems(cluster)] == problems
    assert list_notes(cluster) == notes
