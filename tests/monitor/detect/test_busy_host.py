"""Test that a busy host, an engine outage or a new PD leader causes no false positives and hides no real faults.

`stream.run(start, end)` yields observations of a healthy cluster between those seconds. An entry in
`stream.broken[source, endpoint]` overrides that response. The `detection` fixture has already seen seconds 0 to 40.
Probes run every 0.25s, and clients do 1,000 ops/s at 900us. The host counts as busy above 50% CPU `pressure`.
"""

from collections.abc import Iterable, Iterator
from random import Random

import pytest

from console.model.health.cluster_level import Level, evaluate_level
from console.model.incidents.incident import Incident
from console.model.observation import Observation
from console.model.vocabulary import Symptom
from console.monitor.detect import Detection

from .builders import BASELINE_OPS, MEMBERS, OK_ANSWER, REFUSED_ANSWER, SILENT_ANSWER, STORES, Stream, build_event

OTHERS = ""  # the key for all servers without their own entry
CLOSED_ANSWER = {"error": "RemoteProtocolError", "msg": "idle connection closed", "rtt_ms": 0.4}


def feed_all(detection: Detection, observations: Iterable[Observation]) -> tuple[Incident, ...]:
    for obs in observations:
        detection.feed(obs)
    return detection.incidents


@pytest.fixture
def stream() -> Stream:
    return Stream()


@pytest.fixture
def detection(stream: Stream) -> Detection:
    detection = Detection()
    assert feed_all(detection, stream.run(0, 40)) == ()
    return detection


def list_symptoms(incidents: Iterable[Incident]) -> set[Symptom]:
    return {finding.symptom for incident in incidents for finding in incident.findings}


def freeze_store(stream: Stream, name: str, start: float, end: float) -> Iterator[Observation]:
    """Let two probes fail, then answer again."""
    stream.broken[name, "status"] = SILENT_ANSWER
    yield from stream.run(start, start + 0.5)
    del stream.broken[name, "status"]
    yield from stream.run(start + 0.5, end)


@pytest.mark.thorough
def test_short_freeze_after_earlier_exit_opens_no_incident(detection: Detection, stream: Stream) -> None:
    # tikv1 is killed at 40s and restarts at 50s.
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    feed_all(
        detection, [build_event(40.0, "die", "tikv1", exitCode="137"), Observation(40.0, "tikv1", "tcp", CLOSED_ANSWER)]
    )
    feed_all(detection, stream.run(40, 50))
    del stream.broken["tikv1", "status"]
    restart = [build_event(50.0, "start", "tikv1"), Observation(50.5, "tikv1", "tcp", OK_ANSWER)]
    feed_all(detection, [*restart, *stream.run(50.5, 90)])

    incidents = feed_all(detection, freeze_store(stream, "tikv1", start=90, end=110))

    assert [incident.components for incident in incidents] == [("tikv1",)], [
        finding.text for finding in incidents[-1].findings
    ]
    assert incidents[0].ended is not None


@pytest.mark.thorough
@pytest.mark.parametrize(("closed_at", "is_reported"), [(41.5, True), (60.0, False)])
def test_connection_close_during_timeouts_opens_no_second_incident(
    detection: Detection, stream: Stream, closed_at: float, is_reported: bool
) -> None:
    """A close within 5s of the first timeout suggests an exit. A later one only means that the connection expired."""
    stream.broken["tikv1", "status"] = SILENT_ANSWER
    feed_all(detection, [*stream.run(40, closed_at), Observation(closed_at, "tikv1", "tcp", CLOSED_ANSWER)])
    (incident,) = feed_all(detection, stream.run(closed_at, 70))
    assert any(finding.symptom is Symptom.CLOSED for finding in incident.findings) is is_reported


def test_brief_unconfirmed_timeout_is_transient(detection: Detection, stream: Stream) -> None:
    """Without a second source, timeouts must last 3.5s to confirm an incident."""
    stream.broken["tikv1", "status"] = SILENT_ANSWER
    feed_all(detection, stream.run(40, 41.75))

    del stream.broken["tikv1", "status"]
    incidents = feed_all(detection, stream.run(41.75, 55))

    assert all(incident.is_transient for incident in incidents), list_symptoms(incidents)
    assert evaluate_level(detection.cluster, incidents) is Level.GREEN


@pytest.mark.thorough
def test_lost_engine_is_not_a_lost_cluster(detection: Detection, stream: Stream) -> None:
    """The engine's port proxies stop with it: every published port refuses, and every process answers directly."""

    def add_direct_answers(start: float, end: float) -> Iterator[Observation]:
        for obs in stream.run(start, end):
            yield obs
            if obs.kind == "tick" and obs.t % 0.5 == 0:
                yield from (Observation(obs.t, name, "direct", OK_ANSWER) for name in (*STORES, *MEMBERS))

    feed_all(detection, add_direct_answers(40, 45))

    stream.broken |= {(name, "status"): REFUSED_ANSWER for name in STORES}
    stream.broken |= {(name, "ping"): REFUSED_ANSWER for name in MEMBERS}
    stream.broken["docker", "containers"] = None
    lost = Observation(45.0, "console", "source/docker events", {"ok": False, "error": "the event stream ended"})
    assert feed_all(detection, [lost, *add_direct_answers(45, 70)]) == ()
    assert evaluate_level(detection.cluster, ()) is not Level.RED


@pytest.mark.parametrize("empty", ["0B", "0 B", "0"])
def test_new_pd_leader_without_disk_metrics_reports_no_full_disk(
    detection: Detection, stream: Stream, empty: str
) -> None:
    stream.leader = "pd1"
    stream.capacity = empty
    incidents = feed_all(detection, stream.run(40, 52))
    assert Symptom.NO_SPACE not in list_symptoms(incidents)


def test_fivefold_latency_is_detected_at_normal_throughput(
    detection: Detection,
    stream: Stream,
) -> None:
    stream.mean_us = 4500  # The baseline is 900.
    incidents = feed_all(detection, stream.run(40, 52))
    assert Symptom.CLIENT_SLOW in list_symptoms(incidents)


@pytest.mark.thorough
def test_stalled_clients_remain_an_incident(detection: Detection, stream: Stream) -> None:
    """All components are healthy again, so after a while the stall has a cause of its own."""
    stream.ops = 0
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    feed_all(detection, stream.run(40, 50))

    del stream.broken["tikv1", "status"]
    incidents = feed_all(detection, stream.run(50, 200))

    assert [(incident.component, incident.ended) for incident in incidents] == [("tikv1", 50), ("cluster", None)]
    assert evaluate_level(detection.cluster, incidents) in (Level.ORANGE, Level.RED)


@pytest.mark.thorough
def test_no_component_is_blamed_when_all_are_late(detection: Detection, stream: Stream) -> None:
    late = {**OK_ANSWER, "rtt_ms": 80.0}
    for second in range(40, 100):
        slow = second % 3 != 0
        stream.broken = {}
        if slow:
            stream.broken = {(n, "status"): late for n in STORES} | {(n, "ping"): late for n in MEMBERS}
        feed_all(detection, stream.run(second, second + 1))

    lasting = [incident for incident in detection.incidents if not incident.is_transient]
    assert not any(incident.components for incident in lasting)


def delay_store(
    stream: Stream, random: Random, start: float, end: float, delay_ms: float, noise_ms: float = 15.0
) -> Iterator[Observation]:
    """Yield the stream with random delays averaging `noise_ms` on all servers, plus `delay_ms` on tikv1."""
    for quarter in range(int(start * 4), int(end * 4)):
        for kind, names in (("status", STORES), ("ping", MEMBERS)):
            for name in names:
                rtt_ms = 1 + random.expovariate(1 / noise_ms) + delay_ms * (name == "tikv1")
                stream.broken[name, kind] = {**OK_ANSWER, "rtt_ms": rtt_ms}
        yield from stream.observe_at(quarter / 4)


def cycle_rtts(stream: Stream, start: int, end: int, rtts_ms: dict[str, tuple[float, ...]]) -> Iterator[Observation]:
    """Yield the stream while each server cycles through its response times."""
    for quarter in range(start * 4, end * 4):
        for kind, names in (("status", STORES), ("ping", MEMBERS)):
            for name in names:
                times_ms = rtts_ms.get(name, rtts_ms[OTHERS])
                stream.broken[name, kind] = {**OK_ANSWER, "rtt_ms": times_ms[quarter % len(times_ms)]}
        yield from stream.observe_at(quarter / 4)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("rtts_before", "rtts_after", "blamed"),
    [
        pytest.param(
            {OTHERS: (5, 25, 40), "pd1": (5, 14, 25)},
            {OTHERS: (5, 25, 40), "pd1": (5, 14, 37)},
            [],
            id="rises to the level of the others",
        ),
        pytest.param({OTHERS: (2, 4, 6)}, {OTHERS: (2, 4, 15), "pd1": (2, 4, 20)}, [], id="all rise a little"),
        pytest.param(
            {OTHERS: (5, 25, 40), "pd1": (5, 14, 25)},
            {OTHERS: (5, 25, 40), "pd1": (5, 14, 110)},
            ["pd1"],
            id="far slower",
        ),
        pytest.param({OTHERS: (2, 4, 6)}, {OTHERS: (2, 4, 6), "pd1": (2, 4, 37)}, ["pd1"], id="idle host"),
        pytest.param(
            {OTHERS: (80, 81, 82), "pd1": (2, 4, 6)},
            {OTHERS: (80, 81, 82), "pd1": (2, 4, 37)},
            ["pd1"],
            id="the others are remote",
        ),
    ],
)
def test_late_responses_blame_only_a_process_slower_than_the_others(
    rtts_before: dict[str, tuple[float, ...]], rtts_after: dict[str, tuple[float, ...]], blamed: list[str]
) -> None:
    """A server is blamed if its delay, measured from its own fastest response, is over twice that of any other."""
    detection = Detection()
    stream = Stream()
    feed_all(detection, cycle_rtts(stream, start=0, end=30, rtts_ms=rtts_before))

    incidents = feed_all(detection, cycle_rtts(stream, start=30, end=50, rtts_ms=rtts_after))

    assert [incident.component for incident in incidents] == blamed


def starve_console(observations: Iterable[Observation]) -> Iterator[Observation]:
    """Add 900ms of console lag to every tick, which makes response times unreliable."""
    for obs in observations:
        yield obs
        if obs.kind == "tick":
            yield Observation(obs.t, "console", "tick", {"lag_ms": 900.0})


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(3))
def test_constant_delay_is_detected_as_latency_on_busy_host(seed: int) -> None:
    detection = Detection()
    stream = Stream()
    random = Random(seed)
    feed_all(detection, delay_store(stream, random, start=0, end=60, delay_ms=0))
    feed_all(detection, starve_console(delay_store(stream, random, start=60, end=75, delay_ms=0)))
    assert detection.incidents == ()

    (incident,) = feed_all(detection, delay_store(stream, random, start=75, end=90, delay_ms=100))
    assert incident.components == ("tikv1",)
    assert incident.is_confirmed
    assert Symptom.DELAYED in {finding.symptom for finding in incident.findings}


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(3))
def test_latency_during_console_lag_starts_at_last_fast_response(seed: int) -> None:
    """The delay begins at 60s, but cannot be reported until the console stops lagging at 75s."""
    detection = Detection()
    stream = Stream()
    random = Random(seed)
    feed_all(detection, delay_store(stream, random, start=0, end=60, delay_ms=0))

    feed_all(detection, starve_console(delay_store(stream, random, start=60, end=75, delay_ms=100)))
    (incident,) = feed_all(detection, delay_store(stream, random, start=75, end=90, delay_ms=100))

    assert incident.opened > 75
    assert incident.began == pytest.approx(60, abs=1)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(3))
def test_slow_responses_with_low_rtt_stay_unconfirmed_on_busy_host(seed: int) -> None:
    """`path_ms` is the kernel's TCP RTT. It rules out the network, so the busy host explains the delays."""
    detection = Detection()
    stream = Stream()
    random = Random(seed)
    feed_all(detection, delay_store(stream, random, start=0, end=60, delay_ms=0))

    for second in range(60, 90):
        detection.feed(Observation(second, "console", "host", {"pressure": 90.0}))
        detection.feed(Observation(second, "tikv1", "direct", {**OK_ANSWER, "path_ms": 0.02}))
        delay_ms = random.choice((0, 60, 150, 300))
        feed_all(detection, delay_store(stream, random, start=second, end=second + 1, delay_ms=delay_ms))

    assert not any(incident.is_confirmed for incident in detection.incidents)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(3))
def test_latency_incident_ends_even_if_host_gets_busier(seed: int) -> None:
    detection = Detection()
    stream = Stream()
    random = Random(seed)
    feed_all(detection, delay_store(stream, random, start=0, end=60, delay_ms=0, noise_ms=2))

    (incident,) = feed_all(detection, delay_store(stream, random, start=60, end=80, delay_ms=100, noise_ms=2))
    assert incident.ended is None

    incidents = feed_all(detection, delay_store(stream, random, start=80, end=110, delay_ms=0, noise_ms=15))
    assert incidents[0].ended is not None
    assert incidents[0].ended < 95  # within 15s of the end of the delay


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("pressure", "mean_us", "is_confirmed"),
    [
        pytest.param(5, 4000, True, id="idle host, 4x latency"),
        pytest.param(90, 4000, False, id="busy host, 4x latency"),
        pytest.param(90, 200_000, True, id="busy host, 200x latency"),
    ],
)
def test_busy_host_raises_client_latency_threshold(
    detection: Detection, stream: Stream, pressure: float, mean_us: int, is_confirmed: bool
) -> None:
    """The threshold is 2.5 times the baseline on an idle host, and 6.25 times on a busy one."""
    detection.feed(Observation(40.0, "console", "host", {"pressure": pressure}))
    stream.mean_us = mean_us

    incidents = feed_all(detection, stream.run(40, 70))

    assert [incident.is_confirmed for incident in incidents] == ([True] if is_confirmed else [])


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("pressure", "baseline_fractions", "is_confirmed"),
    [
        pytest.param(5, (0.45,), True, id="idle host, halved"),
        pytest.param(90, (0.45,), False, id="busy host, halved"),
        pytest.param(90, (0.1,), True, id="busy host, collapsed"),
        pytest.param(90, (0.45, 0.1), True, id="busy host, halved and then collapsed"),
    ],
)
def test_halved_throughput_is_tolerated_on_busy_host(
    detection: Detection, stream: Stream, pressure: float, baseline_fractions: tuple[float, ...], is_confirmed: bool
) -> None:
    """The threshold is 55% of the baseline on an idle host, and 30% on a busy one."""
    detection.feed(Observation(40.0, "console", "host", {"pressure": pressure}))

    # Each throughput level lasts 20s, and the last one is the baseline again.
    for step, share in enumerate((*baseline_fractions, 1.0)):
        stream.ops = int(share * BASELINE_OPS)
        feed_all(detection, stream.run(40 + 20 * step, 60 + 20 * step))

    assert [incident.is_confirmed for incident in detection.incidents] == ([True] if is_confirmed else [])
