"""Test that the health level tells a cut console link from an outage, in real recordings and seeded simulations."""

from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from itertools import accumulate
from pathlib import Path
from random import Random

import pytest

from console.extras.watch.alerts.alert import Phase
from console.extras.watch.alerts.other_causes import ProblemAlerts
from console.extras.watch.alerts.register import AlertRegister
from console.model.clients.reads import READER
from console.model.cluster import Cluster, SourceHealth
from console.model.component import Role
from console.model.health.cluster_level import Level, evaluate_level, find_lost_majority, list_reasons
from console.model.health.component_health import Condition, list_failing, list_unconfirmed
from console.model.health.quorum import build_quorums
from console.model.health.reachability import Reachability, evaluate_reachability
from console.model.observation import DOCKER, Observation, Reach
from console.model.servers.placement import Placement
from console.model.servers.state import Instance, Probe
from console.model.view import Mode, View
from console.monitor.impact.cluster_status import build_cluster_status
from console.monitor.observe.record import read_record
from console.monitor.state.fold import fold, fold_all
from console.sim.evaluate.eval_case import build_control
from console.sim.evaluate.flight import WARMUP_S
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import disconnect_networks, do_nothing, kill, pause
from console.sim.physics.world import World
from console.ui.last_known import LastKnownState
from console.util.structs import replace

FAULT_AT_S = 12.0
END_S = 40.0
STORES = ("tikv0", "tikv1", "tikv2")
MEMBERS = ("pd0", "pd1", "pd2")
TIMEOUT = {"error": "ConnectTimeout", "rtt_ms": 500.0}
REFUSAL = {"error": "ConnectError"}
UNREACHABLE = "cluster state unknown: the cluster is unreachable from this host"


@cache
def simulate(act=do_nothing, targets: tuple[str, ...] = ()) -> tuple[Observation, ...]:
    world = World(replace(build_control(0, seed=1), stores=3, busy=False).build_spec())
    world.advance(WARMUP_S)
    observations: list[Observation] = []
    SimObserver(world, observations.append, stalls=False)
    world.advance(WARMUP_S + FAULT_AT_S)
    act(world, [each for each in world.engine.containers.values() if each.service in targets], 1.0)
    world.advance(WARMUP_S + END_S)
    return tuple(observations)


def drop_platform(observations: Iterable[Observation]) -> list[Observation]:
    """Keep what `--pd` observes."""
    return [obs for obs in observations if DOCKER not in obs.src + obs.kind and obs.kind != "direct"]


def cut(
    observations: Iterable[Observation], spans: Mapping[str, tuple[float, float]], failure=TIMEOUT
) -> Iterator[Observation]:
    """Fail each source's requests during its span, and drop its other observations."""
    for obs in observations:
        began, ended = spans.get(obs.src, (0, 0))
        if not began <= obs.t < ended:
            yield obs
        elif isinstance(obs.data, dict) and "status" in obs.data:
            yield replace(obs, data=failure)


def cut_until_end(*names: str) -> Iterator[Observation]:
    return cut(drop_platform(simulate()), dict.fromkeys((*names, READER), (FAULT_AT_S, END_S + 1)))


def replay(observations: Iterable[Observation]) -> list[Cluster]:
    return list(accumulate(observations, fold, initial=Cluster()))


def build_view(cluster: Cluster) -> View:
    return View(
        seq=0,
        now=cluster.t,
        wall=0.0,
        mode=Mode.LIVE,
        project="lab",
        cluster=cluster,
        level=evaluate_level(cluster, ()),
        starting=False,
    )


def assert_nothing_is_down(clusters: Iterable[Cluster]) -> None:
    for cluster in clusters:
        assert not [health for health in list_failing(cluster) if health.condition is Condition.LOST], cluster.t
        assert find_lost_majority(cluster) is None, cluster.t


@pytest.mark.thorough
@pytest.mark.parametrize("name", ["healthy_link_down", "healthy_tls_tiup"])
def test_healthy_recording_never_has_a_down_server(records: Path, name: str) -> None:
    assert_nothing_is_down(replay(read_record(next(records.rglob(f"{name}.jsonl.gz"))).observations))


@pytest.mark.thorough
def test_cut_link_is_not_counted_as_zero_sql_traffic(records: Path) -> None:
    clusters = replay(read_record(next(records.rglob("healthy_link_down.jsonl.gz"))).observations)
    histories = [history for cluster in clusters for history in cluster.sql_traffic.servers.values()]
    assert histories
    assert not any(span.is_down for history in histories for span in history.spans)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", list(range(8)))
def test_cut_link_is_never_an_outage(seed: int) -> None:
    """Servers go silent and return up to 3s apart, and the platform up to 8s later."""
    rng = Random(seed)
    spans = {name: (rng.uniform(12, 15), rng.uniform(26, 29)) for name in (*STORES, *MEMBERS, READER)}
    spans[DOCKER] = (rng.uniform(12, 20), rng.uniform(26, 34))
    clusters = replay(cut(simulate() if seed % 2 else drop_platform(simulate()), spans))
    assert_nothing_is_down(clusters)
    assert {tuple(list_reasons(each, ())) for each in clusters if 19 < each.t < 26} == {(UNREACHABLE,)}
    assert evaluate_level(clusters[-1], ()) is Level.GREEN


def test_heartbeat_of_the_first_listing_does_not_vouch_for_a_store() -> None:
    """PD's clock is not yet known, so the newest heartbeat seems to be as new as each listing."""
    row = {"id": 1, "addr": "tikv1:20160", "state": "Up", "last_heartbeat": 10**12}
    observations = [Observation(t, "pd0", "stores", {"status": 200, "body": [row]}) for t in (2.5, 3.0)]
    probe = Probe(Reach.SILENT, at=3.0, misses=2, down_since=0.3)

    assert evaluate_reachability(fold_all(observations), "tikv1", probe) is Reachability.UNDECIDED


@pytest.mark.thorough
def test_closed_tunnel_is_not_an_outage() -> None:
    spans = dict.fromkeys((*STORES, *MEMBERS, READER), (12, 26))
    assert_nothing_is_down(replay(cut(drop_platform(simulate()), spans, REFUSAL)))


@pytest.mark.thorough
@pytest.mark.parametrize("act", [kill, pause, disconnect_networks])
@pytest.mark.parametrize(
    ("targets", "role"), [(STORES[:2], Role.STORE), (MEMBERS[:2], Role.PD), (MEMBERS[1:], Role.PD)]
)
def test_real_quorum_loss_is_named(act, targets: tuple[str, ...], role: Role) -> None:
    observations = simulate(act, targets)
    for visible in (observations, drop_platform(observations)):
        settled = [each for each in replay(visible) if each.t > FAULT_AT_S + 16]
        assert {(evaluate_level(each, ()), find_lost_majority(each)) for each in settled} == {(Level.RED, role)}


@pytest.mark.thorough
@pytest.mark.parametrize(("targets", "role"), [(STORES[:2], Role.STORE), (MEMBERS[:2], Role.PD)])
def test_quorum_loss_is_named_if_the_hosts_are_silent_too(targets: tuple[str, ...], role: Role) -> None:
    cluster = fold_all(simulate(disconnect_networks, targets))
    silent = {name: replace(cluster.instances[name], state="unobservable") for name in targets}
    assert find_lost_majority(replace(cluster, instances={**cluster.instances, **silent})) is role


@pytest.mark.thorough
def test_total_outage_is_named_if_the_platform_confirms_it() -> None:
    cluster = replace(fold_all(simulate(kill, STORES + MEMBERS)), sources={DOCKER: SourceHealth(DOCKER)})
    assert evaluate_level(cluster, ()) is Level.RED


@pytest.mark.thorough
@pytest.mark.parametrize("names", [STORES[:2], MEMBERS[:2]])
def test_servers_that_pd_sees_are_never_down(names: tuple[str, ...]) -> None:
    assert_nothing_is_down(replay(cut_until_end(*names)))


def test_store_that_only_the_console_cannot_reach() -> None:
    cluster = fold_all(cut_until_end("tikv0"))
    assert list_reasons(cluster, ()) == [
        "tikv0 is unreachable: probes from this host time out, but PD still gets its heartbeats"
    ]
    assert build_cluster_status(build_view(cluster)).state.summary == "1 store unreachable"
    assert build_quorums(cluster, Placement()).find_losses(["tikv1"])


@pytest.mark.parametrize("since", [0.0, FAULT_AT_S], ids=["from the start", "later"])
def test_refused_port_is_not_a_dead_store_while_pd_gets_heartbeats(since: float) -> None:
    def is_firewalled(obs: Observation) -> bool:
        return obs.src in STORES and obs.t >= since

    observations = [
        replace(each, data=REFUSAL) if is_firewalled(each) else each
        for each in drop_platform(simulate())
        if not is_firewalled(each) or each.kind == "status"
    ]
    states = [each for each in replay(observations) if each.t > (since + 13 if since else 1)]
    assert_nothing_is_down(states)
    assert {health.why for health in list_failing(states[-1])} == {
        "probes from this host are refused, but PD still gets its heartbeats"
    }


@pytest.mark.thorough
@pytest.mark.parametrize(("act", "is_counted"), [(do_nothing, True), (disconnect_networks, False)])
def test_store_that_never_responded_is_a_voter_only_while_pd_hears_from_it(act, is_counted: bool) -> None:
    observations = cut(drop_platform(simulate(act, ("tikv0",))), dict.fromkeys(("tikv0", READER), (0, END_S + 1)))
    states = [each for each in replay(observations) if each.t > 4]

    def is_safe(cluster: Cluster) -> bool:
        return not build_quorums(cluster, Placement()).find_losses(["tikv1", *list_unconfirmed(cluster, bool)])

    assert not is_safe(states[0]), "no heartbeat has followed the first timeout yet"
    assert is_safe(states[-1]) == is_counted


def test_last_known_state_predates_the_cut() -> None:
    last_known = LastKnownState()
    views = [last_known.attach_to(build_view(each)) for each in replay(cut_until_end(*STORES, *MEMBERS))]
    assert all(views[-1].known.cluster.get_port_probe(name).reach.answered for name in STORES + MEMBERS)


def test_watch_alerts_while_the_cluster_is_unreachable() -> None:
    alerts = ProblemAlerts("lab", AlertRegister())
    cluster = fold_all(cut_until_end(*STORES, *MEMBERS))
    assert alerts.collect_due_alerts(cluster, (), 40, 0, is_observable=False) == []
    (alert,) = alerts.collect_due_alerts(cluster, (), 100, 0, is_observable=False)
    assert (alert.severity, alert.title) == ("critical", f"lab: {UNREACHABLE}")
    (ended,) = alerts.collect_due_alerts(fold_all(simulate()), (), 140, 0)
    assert (ended.key, ended.phase) == (alert.key, Phase.OVER)


@pytest.mark.parametrize(("state", "level"), [("running", Level.YELLOW), ("exited", Level.ORANGE)])
def test_cluster_without_a_tidb_server_is_not_serving(state: str, level: Level) -> None:
    cluster = fold_all(simulate())
    servers = {name: Instance(name, name, Role.TIDB, each) for name, each in (("tidb0", "exited"), ("tidb1", state))}
    view = build_view(replace(cluster, instances={**cluster.instances, **servers}))
    assert view.level is level
    assert (build_cluster_status(view).state.summary == "all TiDB servers down") == (level is Level.ORANGE)


@pytest.mark.parametrize(("silent_at", "expected"), [(19.5, Reachability.UNDECIDED), (16.5, Reachability.SEEN_BY_PD)])
def test_only_a_heartbeat_after_the_silence_counts(silent_at: float, expected: Reachability) -> None:
    """Every poll sees a new heartbeat 1.8s late, so the one at 19s is dated 20.8s."""
    observations = []
    for second in range(0, 26, 2):
        beat_s = second // 10 * 10 - 1
        store = {"id": 1, "addr": "tikv0:20160", "state": "Up", "last_heartbeat": (1_800_000_000 + beat_s) * 10**9}
        observations.append(Observation(second + 0.8, "pd0", "stores", {"status": 200, "body": [store]}))
    for second in range(1, 26):
        success = {"status": 200, "rtt_ms": 1.0}
        observations.append(Observation(second, "tikv1", "status", success))
        observations.append(Observation(second, "tikv0", "status", TIMEOUT if second > silent_at else success))
    cluster = replay(sorted(observations, key=lambda obs: obs.t))[-1]

    assert evaluate_reachability(cluster, "tikv0", cluster.get_port_probe("tikv0")) is expected
