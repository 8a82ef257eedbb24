"""Test component and cluster health evaluation.

A component is WELL (healthy), ILL (reported as unhealthy by another one) or LOST (down). The cluster level is GREEN,
YELLOW (degraded), RED (quorum lost) or BLIND (the console cannot observe it). The `()` argument means no incidents.
`Observer` is the console's own health: it lags by `late_ms` from `sick_since` to `sick_until`.
"""

import pytest

from console.model.cluster import Cluster, Observer, SourceHealth
from console.model.component import Role
from console.model.health.cluster_level import Level, count_well, evaluate_level, find_lost_majority, is_unobservable
from console.model.health.component_health import Condition, evaluate_member, evaluate_store, list_failing, list_silent
from console.model.health.membership import is_leftover, list_components
from console.model.observation import Reach
from console.model.servers.state import Instance, Member, PdStore, Probe, Store
from console.util.structs import replace
from tests.support.builders import build_pd_store

HEALTHY_PROBE = Probe(Reach.OK, at=9.0, last_ok=9.0)
# A port counts as down after two timeouts (SILENT) in a row, or one refused connection.
SILENT_ONCE = Probe(Reach.SILENT, at=9.0, misses=1)
SILENT_PROBE = Probe(Reach.SILENT, at=9.0, misses=2)
REFUSED_PROBE = Probe(Reach.REFUSED, at=9.0, misses=1)


def build_store_in_state(state: str | None, number: int = 1) -> PdStore:
    return build_pd_store(number, f"tikv{number}:20160", state=state, leaders=1, regions=1)


def build_store_cluster(probe: Probe = HEALTHY_PROBE, state: str | None = "Up", container: str = "running") -> Cluster:
    """Build a cluster at t=10 with one store. `state` is what PD reports, or None if PD does not list the store."""
    instance = Instance("lab-tikv1-1", "tikv1", Role.STORE, container)
    store = Store("tikv1", build_store_in_state(state) if state else None)
    return Cluster(t=10, stores={"tikv1": store}, instances={"tikv1": instance}, probes={"tikv1": {"status": probe}})


def build_unprobed_cluster(state: str, age_s: float) -> Cluster:
    """Build a cluster that only PD can see, with one store whose last heartbeat is `age_s` old."""
    pd = replace(build_store_in_state(state), at=1000.0, beat_at=1000.0 - age_s)
    return Cluster(t=1000, stores={"tikv1": Store("tikv1", pd)})


@pytest.mark.parametrize(
    ("state", "age_s", "condition"),
    [
        ("Up", 5, Condition.WELL),
        ("Disconnected", 60, Condition.ILL),  # some clusters send a heartbeat a minute
        ("Disconnected", 100, Condition.LOST),  # the limit is 90s
        ("Down", 0, Condition.LOST),  # no store has a new heartbeat, so the ages are unknown
        ("Offline", 5, Condition.LEAVING),
        ("Offline", 100, Condition.LOST),
    ],
)
def test_unprobed_store_is_evaluated_by_heartbeats(state: str, age_s: float, condition: Condition) -> None:
    assert evaluate_store(build_unprobed_cluster(state, age_s), "tikv1").condition is condition


@pytest.mark.parametrize(
    ("cluster", "condition", "why"),
    [
        (build_store_cluster(), Condition.WELL, "PD reports it as Up"),
        (build_store_cluster(SILENT_ONCE), Condition.WELL, "PD reports it as Up"),
        (build_store_cluster(SILENT_PROBE), Condition.LOST, "silent"),
        (build_store_cluster(REFUSED_PROBE), Condition.LOST, "refused"),
        (build_store_cluster(state="Disconnected"), Condition.ILL, "PD reports it as Disconnected"),
        (build_store_cluster(state="Down"), Condition.ILL, "PD reports it as Down"),
        (build_store_cluster(state="Offline"), Condition.LEAVING, "1 regions to move"),
        (build_store_cluster(SILENT_PROBE, state="Offline"), Condition.LOST, "silent"),
        (build_store_cluster(state="Tombstone", container="exited"), Condition.REMOVED, "removed from the cluster"),
        (build_store_cluster(container="paused"), Condition.LOST, "its container is paused"),
        (build_store_cluster(container="exited"), Condition.LOST, "its container is exited"),
        (build_store_cluster(state=None), Condition.UNKNOWN, "its port is ok, no status from PD"),
        (build_store_cluster(Probe(), state=None), Condition.UNKNOWN, "no data received"),
        (Cluster(), Condition.UNKNOWN, "no data received"),
    ],
)
def test_store_condition_has_its_reason(cluster: Cluster, condition: Condition, why: str) -> None:
    health = evaluate_store(cluster, "tikv1")
    assert health.condition is condition
    assert why in health.why


@pytest.mark.parametrize(
    ("cluster", "silent"),
    [
        (build_store_cluster(SILENT_PROBE), ["tikv1"]),
        (build_store_cluster(SILENT_PROBE, container="paused"), []),
        (build_store_cluster(REFUSED_PROBE), []),
        (build_store_cluster(), []),
    ],
)
def test_silent_port_is_distinguished_from_a_proven_failure(cluster: Cluster, silent: list[str]) -> None:
    """A store is listed if timeouts are the only evidence, because an overloaded console can cause those."""
    assert list_silent(cluster) == silent


def build_members(views: dict[str, dict[str, bool]], lost: str = "") -> Cluster:
    """Build three PD members. `views[a][b]` is whether a reports b as healthy, and `lost` ignores pings."""
    members = {n: Member(n, health=views.get(n, {})) for n in ("pd0", "pd1", "pd2")}
    return Cluster(
        t=10, members=members, probes={n: {"ping": SILENT_PROBE if n == lost else HEALTHY_PROBE} for n in members}
    )


@pytest.mark.parametrize(
    ("views", "condition"),
    [
        ({"pd1": {"pd0": True}, "pd2": {"pd0": True}}, Condition.WELL),
        ({"pd1": {"pd0": False}, "pd2": {"pd0": False}}, Condition.ILL),
        ({"pd1": {"pd0": False}, "pd2": {"pd0": True}}, Condition.WELL),  # a partitioned member reports all as down
        ({}, Condition.WELL),
    ],
)
def test_member_health_follows_majority_of_peers(views: dict[str, dict[str, bool]], condition: Condition) -> None:
    assert evaluate_member(build_members(views), "pd0").condition is condition


def test_health_report_from_down_member_is_ignored() -> None:
    cluster = build_members({"pd1": {"pd0": False}}, lost="pd1")
    assert evaluate_member(cluster, "pd0").condition is Condition.WELL
    assert evaluate_member(cluster, "pd1").condition is Condition.LOST


def test_quorum_ignores_tombstone_stores() -> None:
    stores = {f"tikv{n}": Store(f"tikv{n}", build_store_in_state("Up", n)) for n in range(3)}
    stores["tikv8"] = Store("tikv8", build_store_in_state("Tombstone", 8))
    stores["tikv9"] = Store("tikv9", build_store_in_state("Tombstone", 9))
    cluster = Cluster(t=10, stores=stores)
    assert list_components(cluster, Role.STORE) == ["tikv0", "tikv1", "tikv2"]
    assert find_lost_majority(cluster) is None

    lost = {n: {"status": SILENT_PROBE} for n in ("tikv0", "tikv1")}
    assert find_lost_majority(replace(cluster, probes=lost)) is Role.STORE
    assert evaluate_level(replace(cluster, probes=lost), ()) is Level.RED


@pytest.mark.parametrize(("state", "leftover"), [("exited", True), ("created", True), ("running", False)])
def test_container_that_never_joined_is_not_a_down_store(state: str, leftover: bool) -> None:
    """`docker run IMAGE --version` leaves a stopped container that PD has never heard of."""
    cluster = build_store_cluster()
    old = Instance("old-tikv", "old-tikv", Role.STORE, state)
    with_old_container = replace(cluster, instances={**cluster.instances, "old-tikv": old})
    assert is_leftover(with_old_container, "old-tikv") == leftover
    assert ("old-tikv" not in list_components(with_old_container, Role.STORE)) == leftover

    # If PD lists a store that matches no container, the old container may be that store.
    stores = {**cluster.stores, "10.0.0.7:20160": replace(cluster.stores["tikv1"], name="10.0.0.7:20160")}
    assert not is_leftover(replace(with_old_container, stores=stores), "old-tikv")


def test_unknown_cluster_is_neither_healthy_nor_lost() -> None:
    assert count_well(Cluster(), Role.STORE) is None
    assert find_lost_majority(Cluster()) is None


def test_overloaded_console_reports_unknown_health() -> None:
    """With a lag of 1s or more, the timeouts may be the console's own fault."""
    late = Observer(at=10, lag_ms=1200, sick_since=10, sick_until=13, late_ms=1200)
    cluster = replace(build_store_cluster(SILENT_PROBE), observer=late)
    assert count_well(cluster, Role.STORE) is None
    assert evaluate_level(cluster, ()) is Level.BLIND


def test_overloaded_console_with_responses_stays_green() -> None:
    """Late responses on an overloaded host still show the cluster's state."""
    late = Observer(at=10, lag_ms=1200, sick_since=1, sick_until=13, late_ms=1200)
    cluster = replace(build_store_cluster(), observer=late)
    assert evaluate_level(cluster, ()) is Level.GREEN


def test_only_repeated_delays_make_the_console_blind() -> None:
    """A lag below 1s matters only after it has lasted 5s."""
    cluster = build_store_cluster()
    one_delay = Observer(at=10, lag_ms=400, sick_since=cluster.t, sick_until=cluster.t + 3, late_ms=400)
    assert evaluate_level(replace(cluster, observer=one_delay), ()) is Level.GREEN

    repeated_delays = Observer(at=16, lag_ms=400, sick_since=10, sick_until=19, late_ms=400)
    # By now, the last response is also stale.
    assert evaluate_level(replace(cluster, t=16, observer=repeated_delays), ()) is Level.BLIND


def test_cluster_is_unobservable_if_no_source_works() -> None:
    sources = {n: SourceHealth(n, ok=False) for n in ("docker", "probes")}
    assert is_unobservable(Cluster(t=10, sources=sources))
    assert not is_unobservable(Cluster(t=10, sources={**sources, "probes": SourceHealth("probes", ok=True)}))


def test_failing_component_is_never_green_even_without_an_incident() -> None:
    cluster = build_store_cluster(state="Down")
    assert evaluate_level(cluster, ()) is Level.YELLOW
    assert [h.name for h in list_failing(cluster)] == ["tikv1"]


def test_cluster_without_any_response_is_blind() -> None:
    """A TLS mismatch shows that a process is listening, but says nothing about its health."""
    tls = Probe(Reach.ERROR, at=9.0, detail="SpeaksTls it speaks TLS: give its CA")
    cluster = Cluster(t=10, members={"pd0": Member("pd0")}, probes={"pd0": {"ping": tls}})
    assert evaluate_level(cluster, ()) is Level.BLIND
    assert "it speaks TLS" in evaluate_member(cluster, "pd0").why


def test_cluster_without_a_store_is_not_green() -> None:
    """A PD that was never bootstrapped answers its health checks, but a cluster that stores nothing is not GREEN."""
    cluster = Cluster(t=10, members={"pd0": Member("pd0")}, probes={"pd0": {"ping": HEALTHY_PROBE}})
    assert evaluate_level(cluster, ()) is Level.BLIND
    assert evaluate_level(replace(cluster, t=2), ()) is Level.GREEN  # stores get 5s to be discovered


def test_member_health_is_unknown_without_pd_api_response() -> None:
    """The port answers pings, but has never served the PD API, so another program may be listening."""
    wrong = Probe(Reach.UNKNOWN, at=9.0, misses=2)
    cluster = Cluster(
        t=10, members={"pd0": Member("pd0")}, probes={"pd0": {"ping": HEALTHY_PROBE, "stores": wrong, "members": wrong}}
    )
    assert evaluate_member(cluster, "pd0").condition is Condition.UNKNOWN


@pytest.mark.parametrize(
    ("probe", "beat_at", "sick_until", "level"),
    [
        (SILENT_PROBE, -4.0, -1.0, Level.RED),
        (SILENT_PROBE, 9.0, -1.0, Level.BLIND),
        (SILENT_PROBE, -4.0, 12.0, Level.BLIND),
        (replace(REFUSED_PROBE, last_ok=4.5), -4.0, 12.0, Level.RED),
        (replace(REFUSED_PROBE, last_ok=4.5), 1.0, -1.0, Level.BLIND),
    ],
    ids=["no heartbeats", "heartbeats", "silent while overloaded", "refused while overloaded", "heartbeat not due"],
)
def test_failed_probes_alone_do_not_mean_quorum_loss(probe, beat_at, sick_until, level) -> None:
    """At t=10, the only store has failed its probes since t=5. A heartbeat from t=-4 is overdue.

    A later heartbeat, or a console that is still lagging, casts doubt on timeouts. A closed port of a running
    process is conclusive once its heartbeat is overdue.
    """
    cluster = replace(
        build_store_cluster(replace(probe, down_since=5.0)),
        stores={"tikv1": Store("tikv1", replace(build_store_in_state("Up"), at=10.0, beat_at=beat_at))},
        observer=Observer(sick_since=9.0, sick_until=sick_until, late_ms=300.0),
    )
    assert evaluate_level(cluster, ()) is level
