"""Test the safety guard: rule order, failing closed, blast radius and quorum."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from console.faults.preview.expected_clients import predict_client_impact
from console.faults.safety.guard import (
    REFUSAL_CODES,
    ForeignRisk,
    GuardInput,
    assume_confirmed,
    describe_quorum_effect,
    find_refusal,
    is_over_limit,
    may_be_allowed_soon,
)
from console.model.cluster import Cluster, Contact, SourceHealth
from console.model.fault import (
    Availability,
    Effect,
    Injection,
    InjectionState,
    Target,
    TransientRefusal,
    UnansweredPreflight,
)
from console.model.labs.lab_check import ForeignFault
from console.model.observation import Reach
from console.model.servers.placement import PlacedStore, Placement, RegionPeers, RegionVoters, VoterRule
from console.model.servers.state import Instance, Member, Probe, Store
from console.monitor.observe.instance_facts import ALLOW_LABEL, ENVIRONMENT_LABEL
from console.tikv.names import guess_role
from console.util.structs import replace
from tests.faults.containers import SERVICE_NAMES, build_container
from tests.faults.fixtures import KINDS
from tests.support.builders import build_pd_store


def build_situation(kind: str = "kill", targets: tuple[str, ...] = ("tikv1",), **more: object) -> GuardInput:
    """Return a request on a healthy cluster of 3 PD members, 3 stores and go-ycsb, last observed now (at 100s).

    Regions have 3 replicas. `live` lists the active faults, and `limit` (the blast radius) allows 1 faulted target.
    """
    containers = tuple(build_container(n) for n in SERVICE_NAMES)
    base = GuardInput(
        fault=KINDS[kind].spec,
        params={param.name: param.default for param in KINDS[kind].spec.params},
        duration_s=60,
        targets=tuple(container for container in containers if container.service in targets),
        selector=",".join(targets),
        instances=containers,
        cluster=Cluster(sources={"docker": SourceHealth("docker", ok=True, since=0, at=100, last_ok=100)}),
        live=(),
        availability=Availability(ok=True),
        now=100.0,
    )
    return replace(base, **more)


def find_refusal_code(situation: GuardInput) -> str | None:
    refusal = find_refusal(situation)
    return refusal.code if refusal else None


def build_live_injection(service: str, state: InjectionState = InjectionState.VERIFIED) -> Injection:
    return Injection("x1", "lab", "pause", (Target(service, service * 8, service, ""),), state=state)


def change_container(situation: GuardInput, service: str, **more: object) -> GuardInput:
    containers = tuple(
        replace(container, **more) if container.service == service else container for container in situation.instances
    )
    wanted = {target.service for target in situation.targets}
    return replace(
        situation,
        instances=containers,
        targets=tuple(container for container in containers if container.service in wanted),
    )


@pytest.mark.parametrize(("kind", "target"), [("kill", "tikv1"), ("kill", "pd0"), ("client-paused", "ycsb")])
def test_valid_request_is_allowed(kind: str, target: str) -> None:
    assert find_refusal(build_situation(kind, targets=(target,))) is None


REFUSED_SITUATIONS = {
    "READ_ONLY": build_situation(read_only="--read-only"),
    "DISARMED": build_situation(disarmed="kill switch"),
    "NO_JOURNAL": build_situation(unwritable="the disk is full"),
    "NO_TARGET": build_situation(targets=()),
    "ENV_PRODUCTION": change_container(
        build_situation(), "pd2", labels={ALLOW_LABEL: "true", ENVIRONMENT_LABEL: "Production"}
    ),
    "NOT_ALLOWED": change_container(build_situation(), "tikv1", labels={}),  # It lacks ALLOW_LABEL.
    "WRONG_TARGET": build_situation("client-paused", ("tikv1",)),  # This fault applies only to go-ycsb.
    "UNAVAILABLE": build_situation(availability=Availability(ok=False, reason="no netem in this kernel")),
    "BAD_PARAMETER": build_situation("stop", params={"grace": 1e9}),
    "BAD_DURATION": build_situation(duration_s=601),  # The range is 1s to 600s.
    "STUCK": build_situation(live=(build_live_injection("pd0", InjectionState.PARTIAL),)),  # an incomplete revert
    "CONFLICT": build_situation(live=(build_live_injection("tikv1"),), limit=5),  # The target already has a fault.
    "NOT_RUNNING": change_container(build_situation(), "tikv1", running=False, state="exited"),
    "SHARED_NETWORK": change_container(build_situation("latency"), "tikv1", network_mode="host"),
    "BLAST_RADIUS": build_situation(live=(build_live_injection("pd0"),)),
    "STALE_MONITORING": build_situation(
        cluster=Cluster(sources={"docker": SourceHealth("docker", ok=False, since=0, at=99, last_ok=1, error="gone")})
    ),
    "QUORUM": build_situation("kill", ("tikv0", "tikv1"), limit=5),
}


@pytest.mark.parametrize("kind", ["flapping", "partition", "latency"])
def test_network_fault_on_host_network_is_refused(kind: str) -> None:
    """With host networking, the fault would also drop the operator's SSH connection."""
    situation = change_container(build_situation(kind), "tikv1", network_mode="host")
    assert "the entire host" in find_refusal(situation).reason


@pytest.mark.parametrize("kind", ["flapping", "partition", "latency"])
def test_network_fault_on_shared_namespace_is_refused(kind: str) -> None:
    pd1_id = build_container("pd1").id
    situation = change_container(build_situation(kind), "tikv1", network_mode=f"container:{pd1_id}", networks={})
    assert "shares a network namespace with pd1" in find_refusal(situation).reason


def test_kill_on_host_network_is_allowed() -> None:
    situation = change_container(build_situation("kill"), "tikv1", network_mode="host")
    assert find_refusal(situation) is None


def test_leftover_container_does_not_count_against_quorum() -> None:
    """A store that never registered with PD holds no replicas."""
    leftover = build_container("tikv9", running=False, state="exited")
    base = build_situation()
    registered_stores = {
        name: Store(name, build_pd_store(store_id, f"{name}:20160", leaders=1, regions=1))
        for store_id, name in enumerate(("tikv0", "tikv1", "tikv2"))
    }
    containers = {
        container.service: Instance(container.name, container.service, container.role, container.state)
        for container in (*base.instances, leftover)
    }
    cluster = replace(base.cluster, stores=registered_stores, instances=containers)

    assert find_refusal(replace(base, instances=(*base.instances, leftover), cluster=cluster)) is None


@pytest.mark.parametrize("code", REFUSAL_CODES)
def test_every_refusal_has_code_and_one_line_reason(code: str) -> None:
    refusal = find_refusal(REFUSED_SITUATIONS[code])
    assert refusal is not None
    assert refusal.code == code
    assert refusal.reason
    assert "\n" not in refusal.reason


def test_guard_rules_apply_in_a_fixed_order() -> None:
    breaks_many_rules = build_situation(
        read_only="x",
        disarmed="y",
        duration_s=9999,
        live=(build_live_injection("tikv1", InjectionState.FAILED),),
        availability=Availability(ok=False, reason="z"),
    )
    situation = change_container(breaks_many_rules, "tikv1", labels={}, running=False)

    assert find_refusal_code(situation) == "READ_ONLY"
    assert find_refusal_code(replace(situation, read_only="")) == "DISARMED"
    assert find_refusal_code(replace(situation, read_only="", disarmed="")) == "NOT_ALLOWED"


@pytest.mark.parametrize("seconds", [0, -1, 0.9, 600.5, float("nan"), float("inf")])
def test_a_duration_outside_the_cap_is_refused(seconds: float) -> None:
    assert find_refusal_code(build_situation(duration_s=seconds)) == "BAD_DURATION"


@pytest.mark.parametrize("seconds", [1, 600])
def test_shortest_and_longest_durations_are_allowed(seconds: float) -> None:
    assert find_refusal(build_situation(duration_s=seconds)) is None


def test_production_has_no_override() -> None:
    with_overrides = replace(REFUSED_SITUATIONS["ENV_PRODUCTION"], limit=50, allow_quorum_loss=True)
    assert find_refusal_code(with_overrides) == "ENV_PRODUCTION"


def test_monitoring_that_never_began_is_stale() -> None:
    assert find_refusal_code(build_situation(cluster=Cluster())) == "STALE_MONITORING"


def test_monitoring_that_went_quiet_is_stale() -> None:
    """The last data is 50s old, and the guard accepts 8s."""
    assert find_refusal_code(build_situation(now=150.0)) == "STALE_MONITORING"


@pytest.mark.parametrize(
    "unhealthy",
    [
        {"stores": {"tikv0": Store("tikv0")}, "probes": {"tikv0": {"status": Probe(Reach.REFUSED, at=1)}}},
        {
            "stores": {
                "tikv0": Store(
                    "tikv0",
                    pd=build_pd_store(1, "tikv0:1", state="Disconnected", leaders=None, regions=None, slow_score=None),
                )
            }
        },
    ],
    ids=["probe refused", "disconnected in PD"],
)
def test_unhealthy_store_counts_against_quorum(unhealthy: dict[str, object]) -> None:
    """With tikv0 unhealthy, killing tikv1 would leave 1 of 3 replicas."""
    base = build_situation()
    cluster = replace(base.cluster, **unhealthy)
    assert find_refusal_code(replace(base, cluster=cluster)) == "QUORUM"


def test_unreachable_pd_member_counts_against_quorum() -> None:
    base = build_situation("kill", ("pd0",))
    members = {"pd1": Member("pd1", health={"pd2": False}), "pd2": Member("pd2")}  # pd1 reports pd2 as unhealthy.
    assert find_refusal_code(replace(base, cluster=replace(base.cluster, members=members))) == "QUORUM"


def test_allowed_quorum_loss_still_obeys_blast_radius() -> None:
    two_stores = build_situation("kill", ("tikv0", "tikv1"))
    assert find_refusal_code(replace(two_stores, allow_quorum_loss=True)) == "BLAST_RADIUS"
    assert find_refusal(replace(two_stores, allow_quorum_loss=True, limit=2)) is None


def test_preview_counts_the_remaining_stores() -> None:
    assert describe_quorum_effect(build_situation()) == "2 of 3 stores remain; quorum holds"


def test_preview_warns_of_pd_quorum_loss() -> None:
    assert "PD would lose quorum" in describe_quorum_effect(build_situation("kill", ("pd0", "pd1"), limit=5))


def test_preview_of_a_client_fault_leaves_quorum_unaffected() -> None:
    assert describe_quorum_effect(build_situation("client-paused", ("ycsb",))) == "quorum is unaffected"


@pytest.mark.parametrize("state_fields", [{"running": False, "state": "exited"}, {"paused": True, "state": "paused"}])
def test_preview_counts_a_lost_store_once(state_fields: dict[str, object]) -> None:
    target_down = change_container(build_situation("stop"), "tikv1", **state_fields)
    other_store_down = change_container(build_situation("stop"), "tikv0", **state_fields)

    assert describe_quorum_effect(target_down) == "2 of 3 stores remain; quorum holds"
    assert "tikv0 is already down" in describe_quorum_effect(other_store_down)


def test_preview_warns_of_an_allowed_quorum_loss() -> None:
    both = build_situation("kill", ("tikv0", "tikv1"), limit=2, allow_quorum_loss=True)
    assert "a region could lose quorum" in describe_quorum_effect(both)


@pytest.mark.thorough
@settings(max_examples=300)
@given(
    st.lists(
        st.tuples(st.sampled_from(sorted(KINDS)), st.sets(st.sampled_from(SERVICE_NAMES), max_size=4)), max_size=12
    ),
    st.integers(1, 7),
)
def test_no_sequence_of_requests_gets_past_a_limit(requests: list[tuple[str, set[str]]], limit: int) -> None:
    """No request sequence exceeds the blast radius or causes quorum loss."""
    injected: list[Injection] = []
    down: set[str] = set()
    for kind, targets in requests:
        situation = build_situation(kind, tuple(sorted(targets)), live=tuple(injected), limit=limit)
        for service in down:
            situation = change_container(situation, service, running=False, state="exited")
        # A rolling restart affects one target at a time, and a background fault does not count toward the limit.
        if find_refusal(situation) is not None or situation.fault.one_by_one or situation.fault.is_background:
            continue

        injected += [build_live_injection(target.service) for target in situation.targets]
        down |= {target.service for target in situation.targets} if situation.fault.removes_target else set()

        faulted = {target.container_id for injection in injected for target in injection.targets}
        assert len(faulted) <= limit
        assert len(faulted) == len(injected), "nothing carries two faults"
        assert sum(n.startswith("tikv") for n in down) <= 1
        assert sum(n.startswith("pd") for n in down) <= 1


# Every store is Up, but region 7 has only two replicas left.
TWO_REPLICAS = RegionPeers((RegionVoters(id=7, voters=frozenset(("tikv1", "tikv2"))),))
UNREAD_REGIONS = RegionPeers(unread="1,000,000 regions lack a replica")


def test_region_majority_counts_its_own_replicas() -> None:
    situation = build_situation("kill", ("tikv1",), peers=TWO_REPLICAS)

    refusal = find_refusal(situation)

    assert refusal.code == "QUORUM"
    assert "region 7 would lose quorum" in refusal.reason
    assert "at most 0 of 2 may be lost" in describe_quorum_effect(situation)


def test_unread_regions_count_as_under_replicated() -> None:
    refusal = find_refusal(build_situation("kill", ("tikv1",), peers=UNREAD_REGIONS))

    assert refusal.code == "QUORUM"
    assert "1,000,000 regions" in refusal.reason


@pytest.mark.parametrize(
    ("kind", "target", "peers"),
    [
        pytest.param("kill", "tikv0", TWO_REPLICAS, id="store without a replica"),
        pytest.param("cpu", "tikv1", TWO_REPLICAS, id="replica stays available"),
        pytest.param("kill", "pd1", UNREAD_REGIONS, id="PD holds no regions"),
    ],
)
def test_fault_that_removes_no_replica_is_allowed(kind: str, target: str, peers: RegionPeers) -> None:
    assert find_refusal(build_situation(kind, (target,), peers=peers)) is None


@pytest.mark.parametrize("peers", [TWO_REPLICAS, UNREAD_REGIONS], ids=["two replicas", "unread regions"])
def test_allowed_quorum_loss_overrides_under_replication(peers: RegionPeers) -> None:
    assert find_refusal(build_situation("kill", ("tikv1",), peers=peers, allow_quorum_loss=True)) is None


def test_only_listed_pd_members_are_targets_and_vote() -> None:
    """The containers pd1 and pd2 run, but PD lists only pd0, which is therefore the entire quorum."""
    containers = {name: Instance(name, name, guess_role(name), "running") for name in SERVICE_NAMES}
    sources = build_situation().cluster.sources
    cluster = Cluster(sources=sources, instances=containers, member_names={"pd0": "pd0"}, member_count=1)
    assert find_refusal_code(build_situation("kill", ("pd1",), cluster=cluster)) == "WRONG_TARGET"
    assert find_refusal_code(build_situation("kill", ("pd0",), cluster=cluster)) == "QUORUM"


def test_member_that_never_started_counts_toward_quorum() -> None:
    names = {name: name for name in ("pd0", "pd1", "pd2", "member-9")}
    cluster = replace(build_situation().cluster, member_names=names, unstarted_members=frozenset({"member-9"}))
    refusal = find_refusal(build_situation("kill", ("pd1",), cluster=cluster))
    assert refusal.reason == (
        "pd1: PD would lose quorum; at most 1 of 4 may be lost; member-9 is listed but never started"
    )
    assert find_refusal(build_situation("kill", ("tikv1",), cluster=cluster)) is None


# A `Placement` takes one tuple of rules per key range. Each rule places `count` voters on stores that it does not
# exclude.
FIVE_STORES = tuple(build_container(f"tikv{n}") for n in range(5))
ONLY_FIRST_TWO = VoterRule(count=2, excluded=frozenset(("tikv2", "tikv3", "tikv4")))
ONLY_LAST_THREE = VoterRule(count=3, excluded=frozenset(("tikv0", "tikv1")))


def build_five_store_kill(placement: Placement, killed: int) -> GuardInput:
    """Return a request to kill the first `killed` of five stores."""
    return replace(build_situation(), instances=FIVE_STORES, targets=FIVE_STORES[:killed], limit=5, placement=placement)


@pytest.mark.parametrize(
    ("placement", "killed", "reason"),
    [
        pytest.param(Placement.from_count(3), 2, "at most 1 of 3 may be lost", id="three replicas"),
        pytest.param(Placement.from_count(100), 3, "at most 2 of 5 may be lost", id="more replicas than stores"),
        pytest.param(Placement(((ONLY_FIRST_TWO,),)), 1, "at most 0 of 2 may be lost", id="voters on two stores"),
        pytest.param(
            Placement(((VoterRule(count=5),), (VoterRule(count=1),))),
            1,
            "at most 0 of 1 may be lost",
            id="one range has one voter",
        ),
        pytest.param(
            Placement.from_count(3, doubt="PD's placement rules cannot be read"),
            1,
            "cannot be read",
            id="unknown rules",
        ),
    ],
)
def test_majority_follows_the_voters_of_the_placement_rules(placement: Placement, killed: int, reason: str) -> None:
    refusal = find_refusal(build_five_store_kill(placement, killed))

    assert refusal.code == "QUORUM"
    assert reason in refusal.reason


@pytest.mark.parametrize(
    "placement", [Placement.from_count(5), Placement(((ONLY_LAST_THREE,),))], ids=["five replicas", "voters elsewhere"]
)
def test_two_stores_can_be_killed_if_a_voter_majority_remains(placement: Placement) -> None:
    assert find_refusal(build_five_store_kill(placement, killed=2)) is None


# Background faults, such as shuffle-leader and random-merge, add a PD scheduler. They do not count toward the limit,
# and conflict only with a fault of the same type.
BACKGROUND_SHUFFLE = replace(build_live_injection("pd0"), kind="shuffle-leader")
STORE_PAUSE = build_live_injection("tikv1")


@pytest.mark.parametrize(
    ("kind", "target", "live", "code"),
    [
        pytest.param("random-merge", "pd0", (BACKGROUND_SHUFFLE, STORE_PAUSE), None, id="second background fault"),
        pytest.param("kill", "pd0", (BACKGROUND_SHUFFLE,), None, id="same target"),
        pytest.param("kill", "tikv2", (BACKGROUND_SHUFFLE,), None, id="other target"),
        pytest.param("shuffle-leader", "pd1", (BACKGROUND_SHUFFLE,), "CONFLICT", id="same background fault"),
        pytest.param("kill", "pd1", (BACKGROUND_SHUFFLE, STORE_PAUSE), "BLAST_RADIUS", id="second regular fault"),
    ],
)
def test_background_faults_can_overlap_one_other_fault(
    kind: str, target: str, live: tuple[Injection, ...], code: str | None
) -> None:
    assert find_refusal_code(build_situation(kind, (target,), live=live)) == code


def test_quorum_guard_applies_during_background_fault() -> None:
    shuffling = replace(build_live_injection("pd0"), kind="shuffle-region")
    situation = build_situation("kill", ("tikv1", "tikv2"), live=(shuffling,), limit=2)
    assert find_refusal_code(situation) == "QUORUM"


def test_blast_radius_refusal_gives_the_total() -> None:
    refusal = find_refusal(build_situation(targets=("tikv0", "tikv1")))
    assert (
        refusal.reason == "2 targets would have a fault; the limit is 1: raise `safety.limit` to 2 in the config file"
    )


def test_blast_radius_refusal_counts_active_faults() -> None:
    refusal = find_refusal(build_situation(targets=("tikv1",), live=(build_live_injection("tikv0"),)))
    assert refusal.reason == (
        "2 targets would have a fault (1 already faulted); the limit is 1: "
        "revert a fault, or raise `safety.limit` to 2 in the config file"
    )


@pytest.mark.parametrize(
    ("targets", "alongside", "code"),
    [
        pytest.param(("pd0",), ("tikv0",), None, id="confirmed"),
        pytest.param(("pd0",), (), "BLAST_RADIUS", id="not confirmed"),
        pytest.param(("pd0",), ("tikv2",), "BLAST_RADIUS", id="stale"),  # the user saw a different fault
        pytest.param(("pd0", "tikv1"), ("tikv0",), "BLAST_RADIUS", id="two more targets"),
        pytest.param(("tikv1",), ("tikv0",), "QUORUM", id="second store"),  # although tikv0 still looks healthy
    ],
)
def test_confirmed_second_fault(targets: tuple[str, ...], alongside: tuple[str, ...], code: str | None) -> None:
    """A confirmation allows one more target, provided that the user saw all faulted targets (`alongside`)."""
    live = (build_live_injection("tikv0"),)
    situation = build_situation("kill", targets, live=live, exceed_limit=True, alongside=alongside)
    assert find_refusal_code(situation) == code


def test_quorum_counts_an_undetected_fault_within_the_limit() -> None:
    live = (build_live_injection("tikv0"),)  # tikv0 still looks healthy
    assert find_refusal_code(build_situation("kill", ("tikv1",), live=live, limit=2)) == "QUORUM"
    assert find_refusal_code(build_situation("kill", ("pd0",), live=live, limit=2)) is None


@pytest.mark.parametrize(
    ("kind", "name", "mild", "severe"),
    [
        ("loss", "percent", 5, 90),
        ("corrupt", "percent", 5, 50),
        ("latency", "delay", 50, 2000),
        ("latency", "jitter", 5, 1000),
        ("reorder", "delay", 20, 500),
        ("bandwidth", "rate", 10_000, 32),
        ("cpu", "percent", 50, 1),
        ("disk-slow", "kilobytes", 10_000, 1),
    ],
)
def test_severe_fault_counts_against_quorum(kind: str, name: str, mild: float, severe: float) -> None:
    alone = build_situation(kind, params={name: severe}, limit=2)
    assert find_refusal(alone) is None

    second = change_container(alone, "tikv0", running=False, state="exited")
    assert find_refusal_code(second) == "QUORUM"
    assert f"severe {kind} fault counts as lost" in describe_quorum_effect(second)
    assert "may stall until the revert" in predict_client_impact(second, Effect())
    assert find_refusal(replace(second, allow_quorum_loss=True)) is None
    assert find_refusal(replace(second, params={name: mild})) is None

    for value, code in ((mild, None), (severe, "QUORUM")):
        active = replace(build_live_injection("tikv0"), kind=kind, params={name: value})
        assert find_refusal_code(build_situation("kill", live=(active,), limit=2)) == code


def test_unreachable_cluster_is_refused_before_the_platform_times_out() -> None:
    situation = build_situation(allow_quorum_loss=True)
    cluster = replace(situation.cluster, contact=Contact(failing_since=98, is_lost=True))
    assert find_refusal_code(replace(situation, cluster=cluster)) == "STALE_MONITORING"


@pytest.mark.parametrize(
    ("source", "problem"),
    [
        (SourceHealth("docker", at=92), None),  # three periods of 2s, and 2s for a late response
        (SourceHealth("docker", at=91.9), "docker: no data for 8s"),
        (SourceHealth("probes", at=83, period_s=5), None),
        (SourceHealth("probes", at=82.9, period_s=5), "probes: no data for 17s"),
        (SourceHealth("probes", at=1), "probes: no data for 99s"),
        (SourceHealth("probes", ok=False, at=100, error="refused"), "probes: refused"),
        (SourceHealth("ycsb", ok=False), None),
    ],
)
def test_only_the_platform_and_probes_must_be_current(source: SourceHealth, problem: str | None) -> None:
    sources = (SourceHealth("metrics", ok=False), SourceHealth("docker", at=100), source)
    refusal = find_refusal(build_situation(cluster=Cluster(sources={each.name: each for each in sources})))
    if problem is None:
        assert refusal is None
    else:
        assert f"({problem})" in refusal.reason


@pytest.mark.parametrize("code", REFUSAL_CODES)
@pytest.mark.parametrize("is_stale", [False, True])
def test_refusal_that_rests_on_evidence_is_final(code: str, is_stale: bool) -> None:
    refusal = find_refusal(replace(REFUSED_SITUATIONS[code], placement=Placement(is_stale=is_stale)))
    assert isinstance(refusal, TransientRefusal) == (code == "STALE_MONITORING")


@pytest.mark.parametrize(
    ("facts", "is_transient"),
    [
        ({"availability": UnansweredPreflight(ok=False)}, True),
        ({"placement": Placement(doubt="PD timed out", is_stale=True), "peers": UNREAD_REGIONS}, True),
        ({"placement": Placement(doubt="unsupported rule")}, False),
    ],
)
def test_refusal_for_a_missing_response_is_transient(facts: dict, is_transient: bool) -> None:
    assert isinstance(find_refusal(build_situation(**facts)), TransientRefusal) == is_transient


def test_waiting_for_replicas_helps_only_if_no_other_rule_fails() -> None:
    assert may_be_allowed_soon(build_situation(peers=TWO_REPLICAS))
    assert not may_be_allowed_soon(build_situation(peers=TWO_REPLICAS, disarmed="kill switch"))
    assert not may_be_allowed_soon(build_situation())


STORES = ("tikv0", "tikv1", "tikv2")
PD_PAUSE = build_live_injection("pd2")
ZONE_KILL = build_situation("kill", ("pd0", "tikv0"), domain="zone:b")
ROLLING_RESTART = build_situation("rolling-restart", STORES)
SEVERE_LOSS = replace(build_live_injection("tikv0"), kind="loss", params={"percent": 90})
REVERTED_LOSS = replace(SEVERE_LOSS, state=InjectionState.WATCHED)
SITUATION_BY_REASON_END = {
    "available: ycsb": build_situation("client-paused", ()),
    "available: none": build_situation(targets=(), instances=()),
    "no parameter 'x' (available: grace, down_time)": build_situation("stop", params={"x": 1}),
    "no parameter 'x' (available: none)": build_situation("pause", params={"x": 1}),
    "grace is not a number": build_situation("stop", params={"grace": float("nan")}),
    "tikv1 is already paused": change_container(build_situation(), "tikv1", paused=True, state="paused"),
    "not connected to any network": change_container(
        build_situation("loss"), "tikv1", networks={}, network_mode="none"
    ),
    "with 0123456789ab: loss would affect both": change_container(
        build_situation("loss"), "tikv1", network_mode="container:0123456789abcdef"
    ),
    "tikv1 already has the fault pause (x1)": build_situation(live=(STORE_PAUSE,)),
    "loss (x1) may take effect late": build_situation(targets=("tikv0",), live=(REVERTED_LOSS,)),
    "another console paused it": build_situation(foreign_conflict="another console paused it"),
    "zone b holds 2 of 3 PD members; PD would lose quorum": build_situation("kill", ("pd0", "pd1"), domain="zone:b"),
    "3 voters of a region; the region could lose quorum": build_situation("kill", STORES, domain="zone:b"),
    "at most 0 of 2 may be lost": replace(ROLLING_RESTART, peers=TWO_REPLICAS, domain="zone:b"),
    "a server with a severe loss fault counts as lost": build_situation(live=(SEVERE_LOSS,), limit=2),
    "at most 1 of 3 may be lost": build_situation("kill", STORES[1:], live=(REVERTED_LOSS,), limit=2),
    "would lose all full replicas; at most 0 of 1 may be lost": build_situation(
        peers=RegionPeers((RegionVoters(7, frozenset(STORES), witnesses=frozenset(("tikv0", "tikv2"))),))
    ),
}


@pytest.mark.parametrize("reason_end", SITUATION_BY_REASON_END)
def test_refusal_names_its_cause(reason_end: str) -> None:
    assert find_refusal(SITUATION_BY_REASON_END[reason_end]).reason.endswith(reason_end)


@pytest.mark.parametrize(("value", "code"), [(" True ", None), ("false", "NOT_ALLOWED"), ("yes", "NOT_ALLOWED")])
def test_allow_label_must_be_true(value: str, code: str | None) -> None:
    assert find_refusal_code(change_container(build_situation(), "tikv1", labels={ALLOW_LABEL: value})) == code


@pytest.mark.parametrize(("size", "majority"), [(2, 2), (3, 2), (4, 3), (5, 3), (7, 4)])
def test_majority_fault_requires_a_majority(size: int, majority: int) -> None:
    stores = [build_container(f"tikv{number}") for number in range(size)]
    base = build_situation(instances=(*stores, build_container("ycsb")), limit=size, allow_quorum_loss=True)
    situation = replace(base, fault=replace(base.fault, majority=True, targets=(stores[0].role,)))

    assert f"requires {majority} of {size}" in find_refusal(replace(situation, targets=stores[: majority - 1])).reason
    assert find_refusal(replace(situation, targets=stores[:majority])) is None
    assert find_refusal(replace(situation, targets=stores)) is None


@pytest.mark.parametrize(
    ("situation", "remedy"),
    [
        (ZONE_KILL, "confirm with --exceed-limit, or raise `safety.limit` to 2"),
        (replace(ZONE_KILL, live=(PD_PAUSE,)), "revert a fault, or raise `safety.limit` to 3"),
        (replace(ROLLING_RESTART, live=(PD_PAUSE,)), "revert a fault, or raise `safety.limit` to 2"),
        (build_situation(live=(PD_PAUSE, SEVERE_LOSS), limit=2), "revert a fault, or raise `safety.limit` to 3"),
        (build_situation("shuffle-leader", ("pd0", "pd1")), "raise `safety.limit` to 2"),
    ],
)
def test_blast_radius_refusal_suggests_what_would_help(situation: GuardInput, remedy: str) -> None:
    assert f": {remedy}" in find_refusal(situation).reason


@pytest.mark.parametrize(
    ("situation", "can_confirm"),
    [
        pytest.param(build_situation(), False, id="within the limit"),
        pytest.param(ROLLING_RESTART, False, id="one at a time"),
        pytest.param(build_situation(targets=("pd0",), live=(REVERTED_LOSS,)), False, id="after a revert"),
        pytest.param(ZONE_KILL, True, id="one zone"),
        pytest.param(build_situation(live=(PD_PAUSE,)), True, id="second fault"),
    ],
)
def test_confirmation_is_offered_only_above_the_limit(situation: GuardInput, can_confirm: bool) -> None:
    confirmed = assume_confirmed(situation)
    assert is_over_limit(confirmed) == can_confirm
    assert (find_refusal(situation) is not None) == can_confirm
    assert find_refusal(confirmed) is None


def test_active_fault_follows_the_platform_definition() -> None:
    """A mild latency fault removes no server, unless the platform says so or does not know the fault type."""
    latency = KINDS["latency"].spec
    situation = build_situation(live=(replace(SEVERE_LOSS, kind="latency", params={"delay": 50}),), limit=2)
    severe = replace(latency, params=tuple(replace(param, severe_from=50) for param in latency.params))

    assert find_refusal(situation) is None
    assert "severe latency fault" in find_refusal(replace(situation, specs={"latency": severe})).reason
    assert find_refusal_code(replace(situation, specs={"kill": situation.fault})) == "QUORUM"


@pytest.mark.parametrize("facts", [{"limit": 4}, {"domain": "zone:b"}, {"limit": 4, "live": (PD_PAUSE, SEVERE_LOSS)}])
def test_loss_of_both_quorums_names_pd(facts: dict) -> None:
    targets = ("pd1", "tikv1") if "live" in facts else ("pd1", "pd2", "tikv0", "tikv1")
    assert "PD would lose quorum" in find_refusal(build_situation("kill", targets, **facts)).reason


@pytest.mark.parametrize(
    ("targets", "live", "is_allowed"),
    [
        pytest.param(("tikv1",), (), True, id="one store"),
        pytest.param(("tikv1",), (PD_PAUSE,), True, id="one store and PD"),
        pytest.param(("tikv0", "tikv1"), (), False, id="two stores"),
        pytest.param(("tikv1",), (SEVERE_LOSS,), False, id="second store"),
    ],
)
def test_unmonitored_stores_never_make_a_fault_safe(targets: tuple, live: tuple, is_allowed: bool) -> None:
    """Regions have five replicas, but the platform sees only three of the five stores."""
    names = [store.service for store in FIVE_STORES]
    placement = replace(Placement.from_count(5), stores=dict.fromkeys(names, PlacedStore()))
    situation = build_situation("kill", targets, live=live, limit=2, placement=placement)
    cluster = replace(
        situation.cluster,
        platform="processes",
        instances={name: Instance(name, name, guess_role(name), "running") for name in SERVICE_NAMES},
        stores={name: Store(name, build_pd_store(number, f"{name}:20160")) for number, name in enumerate(names)},
    )

    refusal = find_refusal(replace(situation, cluster=cluster))

    assert (refusal is None) == is_allowed
    assert is_allowed or "only 3 of the 5 stores" in refusal.reason


@pytest.mark.parametrize(
    ("situation", "preview"),
    [
        (replace(ROLLING_RESTART, targets=()), "quorum is unaffected"),
        (build_situation("kill", ("ycsb",)), "quorum is unaffected"),
        (build_situation("loss", params={"percent": 5}), "quorum is unaffected"),
        (
            build_situation("loss", params={"percent": 90}),
            "2 of 3 stores remain; quorum holds even if the target stalls",
        ),
        (ROLLING_RESTART, "one at a time; quorum holds"),
        (build_situation("kill", ("pd0",)), "2 of 3 PD members remain; quorum holds"),
    ],
)
def test_preview_of_a_fault_that_keeps_quorum(situation: GuardInput, preview: str) -> None:
    assert describe_quorum_effect(situation) == preview


def test_silent_voter_makes_the_guard_wait() -> None:
    situation = build_situation(silent=("tikv0",))
    refusal = find_refusal(situation)
    assert isinstance(refusal, TransientRefusal)
    assert refusal.reason == "no response from tikv0: a region may lose quorum"
    assert may_be_allowed_soon(situation)
    assert find_refusal(build_situation(silent=("pd0",))) is None


def test_reverted_fault_counts_while_its_call_may_arrive() -> None:
    assert find_refusal_code(build_situation(live=(REVERTED_LOSS,))) == "QUORUM"


@pytest.mark.parametrize(("service", "is_refused"), [("tikv0", True), ("pd0", False), ("", True)])
def test_hidden_foreign_fault_counts_without_being_named(service: str, is_refused: bool) -> None:
    fault = ForeignFault("ab12", "hidden", "hidden", "alice@lab", 0, "", "injected by alice@lab")
    refusal = find_refusal(build_situation(foreign_risks=(ForeignRisk(service, fault),)))
    assert (refusal is not None) == is_refused
    if is_refused:
        assert "a hidden fault (ab12) was injected by alice@lab" in refusal.reason
        assert "tikv0" not in refusal.reason
