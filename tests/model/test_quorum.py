"""Test which sets of servers lose the quorum of PD or of a region, and the reasons given.

A reason says "holds" if the voters were observed, and "may hold" for the worst case that the placement rules allow.
No reason means that quorum survives. `Placement()` defaults to three voters on any stores.
"""

import random
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import combinations

import pytest

from console.model.cluster import Cluster, Contact
from console.model.component import Role
from console.model.health.cluster_level import Level, evaluate_level, find_lost_majority, list_reasons
from console.model.health.health_problems import list_notes
from console.model.health.quorum import (
    Quorums,
    RegionOwner,
    build_planned_quorums,
    build_quorums,
    count_tolerated_losses,
    keeps_pd_quorum,
)
from console.model.observation import Observation, Reach
from console.model.servers.placement import PlacedStore, Placement, RegionPeers, RegionVoters, VoterRule
from console.model.servers.state import Instance, Probe, Store
from console.monitor.state.fold import fold_all
from console.tikv.pd_responses import reduce_members
from console.util.structs import replace
from tests.faults.containers import build_container
from tests.support.builders import build_pd_store

# Added to etcd but never started, so it has no name or client URL. It still counts toward the quorum size.
UNSTARTED = {"member_id": 4104, "peer_urls": ["http://pd3:2380"]}


def build_member(number: int, **more: object) -> dict[str, object]:
    return {"name": f"pd{number}", "member_id": number + 1, "client_urls": [f"http://pd{number}:2379"], **more}


THREE_MEMBERS = [build_member(number) for number in range(3)]
UNSTARTED_LEARNER = {**UNSTARTED, "is_learner": True}
TWO_VOTERS_AND_LEARNER = [build_member(0), build_member(1), build_member(2, is_learner=True)]


def observe_members(*lists: list[dict[str, object]], containers: int = 3, down: tuple[str, ...] = ()) -> Cluster:
    """Return a cluster with containers pd0, pd1, ... after PD has returned these member lists."""
    instances = {
        name: Instance(name, name, Role.PD, "exited" if name in down else "running", addresses=(name,))
        for name in (f"pd{number}" for number in range(containers))
    }
    probes = {name: {"ping": Probe(Reach.OK, at=1, last_ok=1)} for name in instances}
    responses = [{"status": 200, "body": reduce_members({"members": members})} for members in lists]
    observations = [Observation(1.0, "pd0", "members", response) for response in responses]
    return fold_all(observations, Cluster(instances=instances, probes=probes))


def explain_losses(quorums: Quorums, servers: str) -> list[str]:
    """Describe each quorum that is lost without these space-separated servers."""
    return [loss.describe("it") for loss in quorums.find_losses(servers.split())]


@pytest.mark.parametrize(
    ("members", "containers", "lost", "reasons"),
    [
        pytest.param(THREE_MEMBERS, 3, "pd1", [], id="minority"),
        pytest.param(THREE_MEMBERS, 3, "pd1 pd2 tidb0", ["it holds 2 of 3 PD members"], id="majority"),
        pytest.param([*THREE_MEMBERS, build_member(3)], 4, "pd1 pd2", ["it holds 2 of 4 PD members"], id="half"),
        pytest.param([*THREE_MEMBERS, UNSTARTED], 4, "pd3", [], id="only the unstarted member"),
        pytest.param([*THREE_MEMBERS, build_member(3), UNSTARTED], 4, "pd1", [], id="three of five remain"),
        pytest.param([*THREE_MEMBERS, UNSTARTED_LEARNER], 3, "pd1", [], id="unstarted learner is ignored"),
        pytest.param(TWO_VOTERS_AND_LEARNER, 3, "pd1", ["it holds 1 of 2 PD members"], id="one of two voters"),
        pytest.param(TWO_VOTERS_AND_LEARNER, 3, "pd2", [], id="only the learner"),
    ],
)
def test_pd_members_are_counted_as_etcd_counts_them(members: list, containers: int, lost: str, reasons: list) -> None:
    quorums = build_quorums(observe_members(members, containers=containers), Placement())
    assert explain_losses(quorums, lost) == reasons


@pytest.mark.parametrize(
    ("member", "containers", "detail"),
    [
        pytest.param(UNSTARTED, 3, "member-4104 is listed but never started", id="no name or container"),
        pytest.param(UNSTARTED, 4, "pd3 is listed but never started", id="named after its container"),
        pytest.param(
            {**UNSTARTED, "peer_urls": ["http://pd1:2390"]},
            3,
            "member-4104 is listed but never started",
            id="on the host of another member",
        ),
        pytest.param({**UNSTARTED, "name": "pd3"}, 3, "pd3 is listed but never started", id="named by PD"),
        pytest.param(build_member(3), 3, "pd3 is in an unknown state", id="started but has no container"),
    ],
)
def test_absent_fourth_member_makes_one_failure_lose_the_quorum(member: dict, containers: int, detail: str) -> None:
    quorums = build_quorums(observe_members([*THREE_MEMBERS, member], containers=containers), Placement())
    assert explain_losses(quorums, "pd1") == [f"it holds 1 of 4 PD members; {detail}"]


@pytest.mark.parametrize(
    ("members", "down", "is_lost"),
    [
        pytest.param(THREE_MEMBERS, ("pd1",), False, id="2 of 3 remain"),
        pytest.param([*THREE_MEMBERS, UNSTARTED], (), False, id="3 of 4 remain"),
        pytest.param([*THREE_MEMBERS, UNSTARTED], ("pd1",), True, id="2 of 4 remain"),
        pytest.param([*THREE_MEMBERS, UNSTARTED_LEARNER], ("pd1",), False, id="2 of 3 voters remain"),
        pytest.param(THREE_MEMBERS[:2], ("pd1",), True, id="1 of 2 remains"),
    ],
)
def test_health_level_agrees_with_the_prediction(members: list, down: tuple[str, ...], is_lost: bool) -> None:
    predicted_losses = build_quorums(observe_members(members), Placement()).find_losses(down)
    lost_role = find_lost_majority(observe_members(members, down=down))
    assert bool(predicted_losses) == is_lost
    assert (lost_role is Role.PD) == is_lost


def test_unstarted_member_degrades_the_cluster_until_it_is_removed() -> None:
    degraded = observe_members([*THREE_MEMBERS, UNSTARTED])
    assert evaluate_level(degraded, ()) is Level.YELLOW
    assert list_reasons(degraded, ()) == ["member-4104 is down: it was added to PD but never started"]

    repaired = observe_members([*THREE_MEMBERS, UNSTARTED], THREE_MEMBERS)
    assert evaluate_level(repaired, ()) == Level.GREEN
    assert sorted(repaired.members) == ["pd0", "pd1", "pd2"]


def test_learner_is_noted() -> None:
    cluster = observe_members([*THREE_MEMBERS, build_member(3, is_learner=True)], containers=4)
    assert list_notes(cluster) == ["pd3 is an etcd learner and does not vote"]


@pytest.mark.parametrize(("listed", "count"), [(3, 4), (3, 5), (2, 3), (2, 2)])
def test_older_recording_counts_its_nameless_member(listed: int, count: int) -> None:
    """Older recordings include an unstarted member in the count, but not in the list."""
    cluster = replace(observe_members(THREE_MEMBERS[:listed]), member_count=count)
    assert build_quorums(cluster, Placement()).find_losses(["pd1"])[0].voter_count == count


def build_stores(**paths: str) -> dict[str, PlacedStore]:
    """Build stores from paths such as `a/r1`, which means zone a and rack r1."""
    return {
        name: PlacedStore(dict(zip(("zone", "rack"), path.split("/"), strict=False))) for name, path in paths.items()
    }


def restrict_to(stores: Mapping[str, PlacedStore], allowed: str) -> frozenset[str]:
    """Return the stores that a rule must exclude to use only the space-separated `allowed` ones."""
    return frozenset(stores.keys() - allowed.split())


SIX_STORES = build_stores(a1="a", a2="a", b1="b", b2="b", c1="c", c2="c")  # two stores in each of three zones
BY_ZONE = VoterRule(count=3, location_labels=("zone",))
ISOLATED = replace(BY_ZONE, isolation_level="zone")
ONE_DOWN = {**SIX_STORES, "a2": replace(SIX_STORES["a2"], is_up=False)}
TWO_OF_THREE = "it may hold 2 of 3 voters of a region"


@pytest.mark.parametrize(
    ("rules", "stores", "lost", "reason"),
    [
        # Without location labels, any two stores may share a region.
        ([VoterRule(count=3)], SIX_STORES, "a1", None),
        ([VoterRule(count=3)], SIX_STORES, "a1 a2", TWO_OF_THREE),
        # With them, voters are spread evenly over the zones.
        ([BY_ZONE], SIX_STORES, "a1 a2", None),
        ([BY_ZONE], SIX_STORES, "a1 b1", TWO_OF_THREE),
        ([replace(BY_ZONE, count=4)], SIX_STORES, "a1 a2", "it may hold 2 of 4 voters of a region"),
        ([replace(BY_ZONE, count=5)], SIX_STORES, "a1 a2", None),  # a zone holds at most 2 of 5
        # Neither a different case nor a missing label makes a third zone.
        ([BY_ZONE], build_stores(a1="a", a2="A", b1="b", b2="b"), "a1 a2", TWO_OF_THREE),
        ([BY_ZONE], build_stores(a1="a", a2="a", b1="b", x=""), "a1 a2", TWO_OF_THREE),
        # PD's spread is best effort, so it is not assumed while a store is down or still empty.
        ([BY_ZONE], ONE_DOWN, "a1", "it may hold 1 of 3 voters of a region; a2 is already down"),
        ([ISOLATED], ONE_DOWN, "a1", None),  # isolation is strict, so a1 and a2 share no region
        ([BY_ZONE], {**SIX_STORES, "c1": replace(SIX_STORES["c1"], is_empty=True)}, "a1 a2", TWO_OF_THREE),
        # A store that is both down and empty holds no voter.
        ([VoterRule(count=3)], {**SIX_STORES, "a2": PlacedStore(is_up=False, is_empty=True)}, "a1", None),
        # Isolation levels and label constraints limit where voters can be.
        ([ISOLATED], build_stores(a1="a", a2="a", b1="b"), "a1", "it may hold 1 of 2 voters of a region"),
        ([VoterRule(count=3, excluded=restrict_to(SIX_STORES, "a1 a2 b1"))], SIX_STORES, "b2 c1 c2", None),
        # Two rules compete for two stores, so regions have three voters instead of five.
        (
            [
                VoterRule(count=2, excluded=restrict_to(SIX_STORES, "a1 a2")),
                VoterRule(count=2, excluded=restrict_to(SIX_STORES, "a1 a2")),
                VoterRule(count=1, excluded=restrict_to(SIX_STORES, "b1 b2")),
            ],
            SIX_STORES,
            "a1 b1",
            "it may hold 2 of 3 voters of a region",
        ),
        # A witness votes, but holds no data.
        ([VoterRule(count=2), VoterRule(count=1, is_witness=True)], SIX_STORES, "a1", None),
        (
            [VoterRule(count=1), VoterRule(count=2, is_witness=True)],
            SIX_STORES,
            "a1",
            "it may hold 1 of 1 full replicas of a region",
        ),
    ],
)
def test_rules_give_the_worst_case(rules: list[VoterRule], stores: dict, lost: str, reason: str | None) -> None:
    quorums = build_quorums(Cluster(), Placement((tuple(rules),), stores))
    assert explain_losses(quorums, lost) == ([reason] if reason else [])


def build_region(number: int, voters: str, lagging: str = "", witnesses: str = "") -> RegionVoters:
    return RegionVoters(number, *(frozenset(names.split()) for names in (voters, lagging, witnesses)))


@pytest.mark.parametrize(
    ("region", "lost", "reason"),
    [
        (build_region(7, "a1 a2 b1"), "a1 a2", "it holds 2 of 3 voters of region 7"),  # against the rule
        (build_region(7, "a1 b1 c1"), "a1 b2 c2", None),  # although the rule allows worse
        (build_region(7, "a1 b1"), "a1", "it holds 1 of 2 voters of region 7"),
        (build_region(7, "a1 b1 c1", lagging="b1"), "a1", "it holds 1 of 3 voters of region 7; b1 is not up to date"),
        (build_region(7, "a1 b1 c1", lagging="b1"), "b1", None),  # the two up-to-date voters remain
        # A voter on a store that PD does not list counts as down.
        (build_region(7, "a1 b1 store-9"), "a1", "it holds 1 of 3 voters of region 7; store-9 is already down"),
        (build_region(7, "a1 b1 c1", lagging="b1 c1"), "a2", None),  # no quorum, but a2 is not the cause
        (build_region(7, "a1 b1 c1", witnesses="c1"), "a1", None),
        (build_region(7, "a1 b1 c1", witnesses="b1 c1"), "a1", "it holds 1 of 1 full replicas of region 7"),
    ],
)
def test_actual_voters_take_precedence_over_rules(region: RegionVoters, lost: str, reason: str | None) -> None:
    placement = Placement(((BY_ZONE,),), SIX_STORES, doubt="failed to read the rules")
    quorums = build_quorums(Cluster(), placement, RegionPeers((region,), is_complete=True))
    assert explain_losses(quorums, lost) == ([reason] if reason else [])
    assert quorums.doubt == ""  # all regions were read, so the rules are not needed


def test_one_fault_can_lose_both_quorums() -> None:
    quorums = build_quorums(observe_members(THREE_MEMBERS), Placement(stores=SIX_STORES))
    assert [loss.describe("zone a") for loss in quorums.find_losses({"pd0", "pd1", "a1", "a2", "tidb0"})] == [
        "zone a holds 2 of 3 PD members",
        "zone a may hold 2 of 3 voters of a region",
    ]


def test_instance_that_pd_lists_under_another_address_still_votes() -> None:
    """PD's stores x, y and z match no container, so each lost container is assumed to be one of them."""
    instances = {name: Instance(name, name, Role.STORE, "running") for name in ("tikv0", "tikv1", "tikv2")}
    placement = Placement(stores=build_stores(x="", y="", z=""))
    peers = RegionPeers((build_region(7, "x y z"),), is_complete=True)
    quorums = build_quorums(Cluster(instances=instances), placement, peers)

    assert explain_losses(quorums, "tikv0") == []
    assert explain_losses(quorums, "tikv0 tikv1") == ["it holds 2 of 3 voters of region 7"]
    assert quorums.count_remaining(Role.STORE, ["tikv0"]) == 2


def test_stale_state_from_a_new_pd_leader_does_not_override_observed_health() -> None:
    """The placement data says that a2 is down. That counts only if the console has not observed a2 itself."""
    cluster = Cluster(
        stores={"a2": Store("a2", build_pd_store(2, "a2:20160", state="Up", last_heartbeat_ns=1, leaders=1, regions=1))}
    )
    peers = RegionPeers((build_region(7, "a1 a2 b1"),), is_complete=True)
    assert explain_losses(build_quorums(cluster, Placement(stores=ONE_DOWN), peers), "a1") == []
    assert explain_losses(build_quorums(Cluster(), Placement(stores=ONE_DOWN), peers), "a1") != []


def test_group_tolerates_the_loss_of_a_minority() -> None:
    assert [count_tolerated_losses(voters) for voters in range(1, 8)] == [0, 0, 1, 1, 2, 2, 3]


@pytest.mark.parametrize(("lost", "is_kept"), [("", True), ("pd0", True), ("pd0 pd1", False)])
def test_pd_quorum_is_lost_only_with_a_known_majority(lost: str, is_kept: bool) -> None:
    assert keeps_pd_quorum(observe_members(THREE_MEMBERS), set(lost.split())) == is_kept
    assert keeps_pd_quorum(Cluster(), set(lost.split()))


@pytest.mark.parametrize(
    ("voters", "votes"),
    [
        pytest.param(["a1 c1 c2", "a1 a2 c1"], "2 of 3 voters of region 1", id="after a safe region"),
        pytest.param(["", "c1", "c1", "a1 c1"], "1 of 2 voters of region 3", id="after empty and duplicate regions"),
        pytest.param(["a1 c1", "a1 a2 c1"], "2 of 3 voters of region 1", id="larger share last"),
        pytest.param(["a1 a2 c1", "a1 c1"], "2 of 3 voters of region 0", id="larger share first"),
        pytest.param(["a1 a2 b1 c1", "a1"], "1 of 1 voters of region 1", id="share before count"),
        pytest.param(["a1 c1", "a2 c2"], "1 of 2 voters of region 0", id="tie"),
    ],
)
def test_worst_observed_region_is_reported_before_any_worst_case(voters: list[str], votes: str) -> None:
    peers = RegionPeers(tuple(build_region(number, names) for number, names in enumerate(voters)))
    quorums = build_quorums(Cluster(), Placement(stores=SIX_STORES), peers)
    assert explain_losses(quorums, "a1 a2 b1") == [f"it holds {votes}"]


@pytest.mark.parametrize(("full", "witnesses"), [("a1 a2", "b1 b2 c1"), ("a1 a2 b1", "b2 c1 c2 d1")])
def test_one_full_replica_is_enough(full: str, witnesses: str) -> None:
    peers = RegionPeers((build_region(7, f"{full} {witnesses}", witnesses=witnesses),), is_complete=True)
    quorums = build_quorums(Cluster(), Placement(), peers)
    assert quorums.find_losses(full.split()[1:]) == []
    assert quorums.find_losses(full.split())[0].is_data_only


def test_loss_names_only_the_voters_of_its_group() -> None:
    stores = {**ONE_DOWN, "c1": PlacedStore(is_up=False, is_leaving=True), "c2": PlacedStore(is_up=False)}
    peers = RegionPeers((build_region(7, "a1 a2 b1 b2 c1", lagging="a1 b1 b2"),), is_complete=True)
    quorums = build_quorums(Cluster(), Placement(stores=stores), peers)

    [loss] = quorums.find_losses(["a1", "c2"])

    assert loss.holders == ("a1",)
    assert loss.describe_unavailable() == [
        "a2 is already down",
        "c1 is leaving the cluster",
        "b1, b2 are not up to date",
    ]
    assert quorums.list_available(Role.STORE) == ["a1", "b1", "b2"]
    assert quorums.count_remaining(Role.STORE, ["a1", "a2", "tidb0"]) == 2


@pytest.mark.parametrize(
    ("voters", "lost", "reason"),
    [
        ("tikv0 tikv1 x", "tikv2 tikv3", None),  # Only one of them can be x.
        ("tikv0 tikv1 x", "tikv2 x", None),
        ("tikv0 tikv1 x", "tikv0 tikv2", "it holds 2 of 3 voters of region 7"),
        ("tikv0 x y", "tikv0", None),
        ("tikv0 x y", "tikv1 tikv2", None),  # PD lists tikv1, so it is neither x nor y.
        ("tikv0 store-9", "tikv2", None),  # no quorum, but tikv2 cannot be one of its voters
    ],
)
def test_unidentified_server_counts_as_one_unmatched_voter(voters: str, lost: str, reason: str | None) -> None:
    servers = [build_container(f"tikv{number}") for number in range(5)]
    placement = Placement(stores=build_stores(tikv0="", tikv1="", x="", y=""))
    quorums = build_quorums(Cluster(), placement, RegionPeers((build_region(7, voters),), is_complete=True), servers)
    assert explain_losses(quorums, lost) == ([reason] if reason else [])
    assert quorums.count_remaining(Role.STORE, [server.service for server in servers]) == 0


@pytest.mark.parametrize("sources", ["servers", "instances", "probes", "servers instances", "servers instances probes"])
def test_extra_server_has_no_vote_once_every_voter_is_located(sources: str) -> None:
    facts = {"instances": {"tikv0": Instance("tikv0", "tikv0", Role.STORE, "running")}, "probes": {"tikv0": {}}}
    cluster = Cluster(**{key: value for key, value in facts.items() if key in sources})
    names = ["tikv0", "tikv9"] if "servers" in sources else ["tikv9"]
    quorums = build_quorums(cluster, Placement(stores=build_stores(tikv0="")), servers=[*map(build_container, names)])
    assert quorums.find_losses(["tikv9"]) == []
    assert quorums.count_remaining(Role.STORE, ["tikv9"]) == 1


@pytest.mark.parametrize(
    ("pd_fields", "is_running", "reasons"),
    [
        ({}, True, []),
        ({}, False, ["already down"]),
        ({"state": "Offline", "beat_at": 0}, True, ["leaving the cluster"]),
        ({"state": "Tombstone"}, False, []),
        ({"engine": "tiflash"}, False, []),
    ],
)
def test_only_a_voting_store_counts_as_unavailable(pd_fields: dict, is_running: bool, reasons: list[str]) -> None:
    cluster = Cluster(stores={"tikv3": Store("tikv3", build_pd_store(3, "tikv3:20160", **pd_fields))})
    servers = [*map(build_container, ("tikv0", "tikv1", "tikv2")), build_container("tikv3", running=is_running)]
    losses = build_quorums(cluster, Placement(), servers=servers).find_losses(["tikv0"])
    assert [loss.unavailable["tikv3"] for loss in losses] == reasons


@pytest.mark.parametrize(("is_running", "reason"), [(True, "unreachable from this host"), (False, "already down")])
def test_unreachable_voter_is_down_only_if_the_platform_says_so(is_running: bool, reason: str) -> None:
    cluster = replace(observe_members(THREE_MEMBERS), contact=Contact(failing_since=0, is_lost=True))
    quorums = build_quorums(cluster, Placement(), servers=[build_container("pd0", running=is_running)])
    assert quorums.find_losses(["pd1"])[0].unavailable["pd0"] == reason


@pytest.mark.parametrize(("is_empty", "reasons"), [(False, []), (True, [TWO_OF_THREE])])
def test_only_eligible_stores_decide_whether_voters_are_spread(is_empty: bool, reasons: list[str]) -> None:
    excluded = {f"x{number}": PlacedStore(is_up=False) for number in range(50)}
    stores = {**excluded, **SIX_STORES, "c1": replace(SIX_STORES["c1"], is_empty=is_empty)}
    placement = Placement(((replace(BY_ZONE, excluded=frozenset(excluded)),),), stores)
    assert explain_losses(build_quorums(Cluster(), placement), "a1 a2") == reasons


@pytest.mark.parametrize(("is_leaving", "reasons"), [(False, []), (True, [TWO_OF_THREE])])
def test_planned_placement_includes_a_down_store_unless_it_is_leaving(is_leaving: bool, reasons: list[str]) -> None:
    stores = build_stores(a1="a", a2="a", b1="b", c1="c")
    stores["c1"] = replace(stores["c1"], is_up=False, is_leaving=is_leaving)
    assert explain_losses(build_planned_quorums(Placement(((BY_ZONE,),), stores)), "a1 a2") == reasons


def list_best_placements(rule: VoterRule, stores: Mapping[str, PlacedStore]) -> Iterator[set[str]]:
    """Yield, by brute force, the placements with the most voters and PD's highest isolation score."""

    def score_pair(one: str, other: str) -> int:
        """Score the first label that differs. Each level outweighs the next by a factor of 100."""
        for depth, key in enumerate(rule.location_labels):
            values = stores[one].labels[key], stores[other].labels[key]
            if all(values) and values[0] != values[1]:
                return 100 ** (len(rule.location_labels) - depth - 1)
        return 0

    def is_isolated(names: tuple[str, ...]) -> bool:
        if not rule.isolation_level:
            return True
        keys = rule.location_labels[: rule.location_labels.index(rule.isolation_level) + 1]
        return max(Counter(tuple(stores[name].labels[key] for key in keys) for name in names).values()) == 1

    options = [names for size in range(1, rule.count + 1) for names in combinations(stores, size) if is_isolated(names)]
    scores = {names: (len(names), sum(score_pair(*pair) for pair in combinations(names, 2))) for names in options}
    best_score = max(scores.values())
    return (set(names) for names, score in scores.items() if score == best_score)


@pytest.mark.thorough
@pytest.mark.parametrize("labels", [("zone",), ("zone", "rack")])
@pytest.mark.parametrize("has_unlabeled", [False, True])
def test_worst_case_never_misses_a_placement_that_pd_could_choose(labels: tuple[str, ...], has_unlabeled: bool) -> None:
    rng = random.Random(1)
    missing = [""] if has_unlabeled else []
    outcomes = Counter[bool]()
    for _ in range(1_500):
        count = rng.randint(2, 8)
        paths = {f"s{n}": f"{rng.choice([*'abcd', *missing])}/{rng.choice([*'xyz', *missing])}" for n in range(count)}
        stores = build_stores(**paths)
        rule = VoterRule(
            count=rng.randint(1, 5),
            excluded=frozenset(),
            location_labels=labels,
            isolation_level=rng.choice(("", "", *labels)),
        )
        lost = set(rng.sample(sorted(stores), rng.randint(1, min(3, count))))

        can_lose = any(2 * len(voters - lost) <= len(voters) for voters in list_best_placements(rule, stores))
        is_predicted = bool(build_planned_quorums(Placement(((rule,),), stores)).find_losses(lost))

        # A possible loss is always predicted. With one label that every store has, there are no false alarms either.
        assert is_predicted or not can_lose, (paths, rule, lost)
        if len(labels) == 1 and not has_unlabeled:
            assert is_predicted == can_lose, (paths, rule, lost)
        outcomes[is_predicted] += 1

    assert min(outcomes[True], outcomes[False]) > 200  # both outcomes are well covered


@pytest.mark.parametrize(
    ("owner", "text"),
    [
        (RegionOwner(), "region 7"),
        (RegionOwner(("pd/east",), 9, "shop.orders"), "region 7 (table shop.orders, rule pd/east)"),
        (RegionOwner(("pd/east", "pd/west"), 9), "region 7 (table ID 9, rule group pd)"),
    ],
)
def test_region_is_described_by_what_is_known(owner: RegionOwner, text: str) -> None:
    assert owner.describe("region 7") == text
