"""Regression tests for cases found in evaluation runs, each reduced to a short sparse stream.

`stream.run(start, end)` yields observations of a healthy cluster between those seconds, with pd0 as the PD leader. An
entry in `stream.broken[source, endpoint]` overrides that response. See docs/internals/evaluation.md. Clients do 1,000
ops/s, and each store has 4 leaders. With `blind`, the engine reports only starts and exits.
"""

from collections.abc import Iterable, Iterator
from typing import Any

import pytest

from console.model.observation import Observation
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from tests.monitor.detect.builders import MEMBERS, STORES, Stream, build_event

REFUSED_ANSWER = {"error": "ConnectError", "msg": "Connection refused"}
HUNG_ANSWER = {"error": "ReadTimeout", "msg": ""}
REDIRECT_ANSWER = {"status": 500, "body": "[PD:apiutil:ErrRedirect]redirect failed\n"}
CLOSING_ANSWER = {"status": 500, "body": "[PD:server:ErrServerNotStarted]server not started\n"}


class Recorder:
    """A pipeline that is fed as a replay feeds it: without repeated answers, ticks and pings."""

    def __init__(self, *, blind: bool = False) -> None:
        self.pipeline = DiagnosisPipeline(blind=blind, sparse=True)
        self._last: dict[tuple[str, str], Any] = {}

    def feed(self, stream: Iterable[Observation]) -> None:
        for obs in stream:
            if obs.src == "console" or obs.kind == "ping" or self._is_repeated(obs):
                continue
            self.pipeline.advance(obs.t)
            self.pipeline.feed(obs)

    def _is_repeated(self, obs: Observation) -> bool:
        if obs.kind in ("line", "event") or obs.kind.startswith("stats/"):
            return False
        known = self._last.get((obs.src, obs.kind))
        self._last[obs.src, obs.kind] = obs.data
        return bool(known == obs.data)

    @property
    def only_incident(self) -> DiagnosedIncident:
        (diagnosed,) = self.pipeline.diagnosed
        return diagnosed

    def get_diagnosis(self) -> tuple[str, str]:
        return self.only_incident.diagnosis.fault, self.only_incident.diagnosis.component


def start_recorder(*, blind: bool = False) -> tuple[Recorder, Stream]:
    """Return a recorder and its stream after 40 healthy seconds."""
    recorder = Recorder(blind=blind)
    stream = Stream()
    recorder.feed(add_stats(stream.run(0, 40)))
    return recorder, stream


def add_stats(stream: Iterable[Observation]) -> Iterator[Observation]:
    """Yield the stream with the engine's counters every two seconds, of stores that share the load."""
    return add_shared_stats(stream, dict.fromkeys(STORES, 1.0), {})


def add_shared_stats(
    stream: Iterable[Observation], share: dict[str, float], bytes_sent: dict[str, float], load: float = 1.0
) -> Iterator[Observation]:
    """Yield the stream with traffic counters: each store's `share` of `load`, accumulated in `bytes_sent`."""
    for obs in stream:
        yield obs
        if obs.src == "docker" and obs.kind == "containers" and obs.t % 2 == 0:
            for name in STORES:
                bytes_sent[name] = bytes_sent.get(name, 0.0) + 2e6 * share[name] * load
                data = {"cpu_total_ns": int(bytes_sent[name] * 300), "rx_bytes": 0, "tx_bytes": int(bytes_sent[name])}
                yield Observation(obs.t, "docker", f"stats/lab-{name}-1", data)


ONLY_TIKV2_SERVES = {"tikv0": 0.002, "tikv1": 0.002, "tikv2": 1.0}


def without_docker(stream: Iterable[Observation]) -> Iterator[Observation]:
    return (obs for obs in stream if obs.src != "docker")


def set_pd_answer(stream: Stream, member: str, answer: Any) -> None:
    for kind in ("stores", "members", "health"):
        stream.broken[member, kind] = answer


@pytest.mark.thorough
def test_pd_health_is_stale_once_another_member_hangs() -> None:
    """A frozen leader makes its followers hang one by one, although no store or follower has failed."""
    recorder, stream = start_recorder()

    stream.states["pd0"] = "paused"
    recorder.feed([build_event(40.0, "pause", "pd0")])
    set_pd_answer(stream, "pd0", HUNG_ANSWER)
    set_pd_answer(stream, "pd1", HUNG_ANSWER)
    set_pd_answer(stream, "pd2", None)  # Its requests are still pending.
    recorder.feed(add_stats(stream.run(42, 56)))

    assert recorder.get_diagnosis() == ("pause", "pd0")


@pytest.mark.thorough
def test_late_findings_of_the_old_leader_join_the_same_incident() -> None:
    recorder, stream = start_recorder(blind=True)
    # pd0 freezes. Its followers hang too, because they forward requests to it.
    for member in MEMBERS:
        set_pd_answer(stream, member, HUNG_ANSWER)
    recorder.feed(stream.run(42, 52))

    # pd1 takes over, and only pd0 still hangs.
    stream.leader = "pd1"
    for member, kind in list(stream.broken):
        if member != "pd0":
            del stream.broken[member, kind]
    recorder.feed(stream.run(52, 70))

    assert recorder.get_diagnosis() == ("pause", "pd0")


@pytest.mark.thorough
def test_pd_quorum_loss_is_diagnosed_without_engine_data() -> None:
    recorder = Recorder()
    stream = Stream()
    recorder.feed(without_docker(stream.run(0, 40)))

    set_pd_answer(stream, "pd0", REFUSED_ANSWER)
    set_pd_answer(stream, "pd1", REFUSED_ANSWER)
    set_pd_answer(stream, "pd2", REDIRECT_ANSWER)
    recorder.feed(without_docker(stream.run(40, 60)))

    assert recorder.get_diagnosis() == ("quorum-loss", "pd")


@pytest.mark.thorough
def test_member_that_logs_its_shutdown_is_diagnosed_as_stop() -> None:
    recorder = Recorder()
    stream = Stream()
    recorder.feed(without_docker(stream.run(0, 40)))

    set_pd_answer(stream, "pd2", CLOSING_ANSWER)
    recorder.feed(without_docker(stream.run(40, 41.5)))
    set_pd_answer(stream, "pd2", REFUSED_ANSWER)
    recorder.feed(without_docker(stream.run(41.5, 60)))

    assert recorder.get_diagnosis() == ("stop", "pd2")


@pytest.mark.thorough
def test_kill_and_stop_are_reported_as_ambiguous_without_an_exit_code() -> None:
    recorder = Recorder()
    stream = Stream()
    recorder.feed(without_docker(stream.run(0, 40)))

    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    stream.stopped_beats["tikv1"] = 40.0
    recorder.feed(without_docker(stream.run(40, 65)))

    ranked = recorder.only_incident.diagnosis.hypotheses
    assert [hypothesis.fault for hypothesis in ranked[:2]] == ["kill", "stop"]
    assert ranked[0].confidence < 0.75


@pytest.mark.thorough
def test_failed_start_does_not_change_earlier_stop_diagnosis() -> None:
    """The store shuts down gracefully and then crashes on its next start."""
    recorder, stream = start_recorder(blind=True)
    stream.states["tikv1"] = "exited"
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    recorder.feed([build_event(40.0, "die", "tikv1", exitCode="0")])
    recorder.feed(stream.run(40, 60))

    recorder.feed([build_event(60.0, "start", "tikv1"), build_event(60.2, "die", "tikv1", exitCode="1")])
    recorder.feed(stream.run(60.25, 64))

    assert [(entry.diagnosis.fault, entry.incident.began) for entry in recorder.pipeline.diagnosed] == [
        ("stop", 40),
        ("crash", 60.2),
    ]


def test_pd_operators_identify_evicted_store() -> None:
    recorder, stream = start_recorder()
    operator = (
        # Store 2 is tikv1.
        "evict-leader-scheduler {evict leader: from store 2 to one in [1 3], or to 1 (for compatibility)} (kind:leader"
    )

    recorder.feed([Observation(40.0, "pd0", "operators", {"status": 200, "body": [operator]})])
    recorder.feed([Observation(41.0, "pd0", "operators", {"status": 200, "body": []})])
    recorder.feed(add_stats(stream.run(41, 50)))

    assert recorder.get_diagnosis() == ("eviction", "tikv1")
    assert recorder.only_incident.incident.ended is None, "the scheduler stays when its operators are done"


@pytest.mark.thorough
def test_flat_throughput_is_diagnosed_as_cap_on_only_serving_store() -> None:
    recorder = Recorder()
    stream = Stream()
    bytes_sent = dict[str, float]()
    recorder.feed(add_shared_stats(stream.run(0, 40), ONLY_TIKV2_SERVES, bytes_sent))

    stream.ops = 200  # flat: a cap
    recorder.feed(add_shared_stats(stream.run(40, 64), ONLY_TIKV2_SERVES, bytes_sent, load=0.2))

    assert recorder.get_diagnosis() == ("bandwidth", "tikv2")


@pytest.mark.thorough
def test_trickling_link_suggests_loss_and_not_partition() -> None:
    """Throughput falls to an uneven 1% of the baseline. A partition would leave under 10 ops/s."""
    recorder = Recorder()
    stream = Stream()
    bytes_sent = dict[str, float]()
    stream.ops = 5000
    recorder.feed(add_shared_stats(stream.run(0, 40), ONLY_TIKV2_SERVES, bytes_sent))

    for second in range(40, 62):
        stream.ops = 40 + 17 * (second % 3)
        recorder.feed(
            add_shared_stats(stream.run(second, second + 1), ONLY_TIKV2_SERVES, bytes_sent, load=stream.ops / 5000)
        )

    assert recorder.get_diagnosis() == ("unknown", "cluster"), "the throughput pattern is the only evidence"
    assert "It may be packet loss on tikv2" in recorder.only_incident.diagnosis.narrative


def test_gap_in_recording_opens_no_incident() -> None:
    recorder, stream = start_recorder()
    recorder.pipeline.advance(47.0)
    recorder.feed(add_stats(stream.run(47, 60)))
    assert recorder.pipeline.diagnosed == ()


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("store_factor", "client_factor", "is_overload"),
    [(1.6, 0.7, True), (0.05, 0.01, False)],
    ids=["store traffic rises while the client slows", "both nearly idle"],
)
def test_store_traffic_above_client_traffic_is_diagnosed_as_overload(
    store_factor: float, client_factor: float, is_overload: bool
) -> None:
    """An idle client does not imply other clients, because stores still exchange background traffic."""
    recorder = Recorder()
    stream = Stream()
    bytes_sent = dict[str, float]()
    client_bytes = 0.0

    def add_client_stats(observed: Iterable[Observation], load: float, client_load: float) -> Iterator[Observation]:
        """Add the bytes that the stores receive and that the client sends, as multiples of their normal rates."""
        nonlocal client_bytes
        for obs in add_shared_stats(observed, ONLY_TIKV2_SERVES, bytes_sent, load):
            if obs.src == "docker" and obs.kind.startswith("stats/"):
                yield Observation(obs.t, obs.src, obs.kind, {**obs.data, "rx_bytes": obs.data["tx_bytes"]})
                if "tikv2" in obs.kind:  # once per round, after the last store
                    client_bytes += 2e6 * client_load
                    client_stats = {"cpu_total_ns": 0, "tx_bytes": int(client_bytes)}
                    yield Observation(obs.t, "docker", "stats/lab-ycsb-1", client_stats)
            else:
                yield obs

    recorder.feed(add_client_stats(stream.run(0, 60), load=1.0, client_load=1.0))
    stream.ops = int(1000 * client_factor)
    recorder.feed(add_client_stats(stream.run(60, 90), load=store_factor, client_load=client_factor))

    assert (recorder.get_diagnosis() == ("overload", "ycsb")) is is_overload


@pytest.mark.thorough
def test_each_repeated_pause_is_diagnosed_as_pause() -> None:
    recorder, stream = start_recorder()
    for turn in range(4):  # 4s paused, 4s running
        t = 40.0 + 8 * turn
        recorder.feed([build_event(t, "pause", "tikv1")])
        stream.states["tikv1"] = "paused"
        stream.broken["tikv1", "status"] = HUNG_ANSWER
        recorder.feed(add_stats(stream.run(t + 2.0, t + 4.0)))

        recorder.feed([build_event(t + 4.0, "unpause", "tikv1")])
        stream.states["tikv1"] = "running"
        del stream.broken["tikv1", "status"]
        recorder.feed(add_stats(stream.run(t + 4.25, t + 8.0)))

    assert [(entry.diagnosis.fault, entry.incident.began) for entry in recorder.pipeline.diagnosed] == [
        ("pause", t) for t in (40, 48, 56, 64)
    ]


@pytest.mark.thorough
def test_leader_loss_and_pending_peers_of_a_live_store_are_a_peer_partition() -> None:
    recorder = Recorder()
    stream = Stream()
    recorder.feed(stream.run(0, 60))

    stream.leaders["tikv0"] = 2
    recorder.feed([Observation(60.5, "pd0", "check/pending-peer", {"status": 200, "body": 2})])
    recorder.feed(stream.run(60.5, 80))

    assert recorder.get_diagnosis() == ("isolate-peers", "tikv0")


def test_briefly_lagging_peers_open_no_incident() -> None:
    """The peers are pending for 4.5s, which is below the 5s threshold."""
    recorder = Recorder()
    stream = Stream()
    recorder.feed(stream.run(0, 60))

    stream.leaders["tikv0"] = 2
    recorder.feed([Observation(60.5, "pd0", "check/pending-peer", {"status": 200, "body": 2})])
    recorder.feed(stream.run(60.5, 65))
    recorder.feed([Observation(65.0, "pd0", "check/pending-peer", {"status": 200, "body": 0})])
    recorder.feed(stream.run(65, 80))

    assert recorder.pipeline.diagnosed == ()
