"""Test that a bad link between the console and a healthy cluster is not blamed on a server."""

import pytest

from console.model.clients.reads import READER, ROUND_KIND
from console.model.observation import Observation
from console.model.vocabulary import Symptom
from console.monitor.detect import Detection

from .builders import MEMBERS, OK_ANSWER, REFUSED_ANSWER, SILENT_ANSWER, STORES, Stream

PROBES = [*((name, "status") for name in STORES), *((name, "ping") for name in MEMBERS)]


def feed(detection: Detection, stream: Stream, start: float, end: float) -> set[tuple[str, Symptom]]:
    for obs in stream.run(start, end):
        detection.feed(obs)
    return {(each.component, each.symptom) for incident in detection.incidents for each in incident.findings}


def respond(path_ms: float, resent: int = 0) -> dict[str, object]:
    return {**OK_ANSWER, "rtt_ms": path_ms + 1, "path_ms": path_ms, "resent": resent}


@pytest.mark.parametrize(
    ("is_link_lossy", "silent_s", "is_reported"),
    [(False, 4, True), (True, 4, False), (True, 9, True)],
    ids=["good link", "lossy link", "long silence on a lossy link"],
)
def test_short_silence_counts_only_on_a_good_link(is_link_lossy: bool, silent_s: int, is_reported: bool) -> None:
    detection, stream = Detection(), Stream()
    stream.broken = dict.fromkeys(PROBES, respond(20))
    feed(detection, stream, 0, 15)
    stream.broken = dict.fromkeys(PROBES, respond(20, resent=int(is_link_lossy)))
    feed(detection, stream, 15, 15.25)
    stream.broken = {**dict.fromkeys(PROBES, respond(20)), ("tikv1", "status"): SILENT_ANSWER}

    findings = feed(detection, stream, 15.25, 15.25 + silent_s)

    assert (("tikv1", Symptom.SILENT) in findings) is is_reported


@pytest.mark.parametrize("is_cut", [True, False])
def test_missing_reads_and_client_output_count_only_while_a_server_responds(is_cut: bool) -> None:
    """An idle console's next probes have yet to fail."""
    detection, stream = Detection(), Stream()
    feed(detection, stream, 0, 15)
    stream.broken["ycsb", "line"] = None
    if is_cut:
        pd_requests = [(name, kind) for name in MEMBERS for kind in ("stores", "members", "health")]
        stream.broken |= dict.fromkeys((*PROBES, *pd_requests))
    feed(detection, stream, 15, 19)
    detection.feed(Observation(19, READER, ROUND_KIND, {"seconds": 1, "regions": 1, "stalled": [1], "waited_s": 2}))
    feed(detection, stream, 19, 20)

    symptoms = {finding.symptom for finding in detection.active_findings}

    assert symptoms == (set() if is_cut else {Symptom.UNSERVED, Symptom.NO_LINES})


@pytest.mark.parametrize("is_shared", [True, False])
def test_delay_is_compared_with_servers_that_have_no_baseline_yet(is_shared: bool) -> None:
    detection, stream = Detection(), Stream()
    stream.broken = {**dict.fromkeys(PROBES, OK_ANSWER), ("tikv1", "status"): respond(1)}
    feed(detection, stream, 0, 29)
    stream.broken = dict.fromkeys(PROBES, respond(1))
    feed(detection, stream, 29, 30)
    stream.broken = {**dict.fromkeys(PROBES, respond(200 if is_shared else 1)), ("tikv1", "status"): respond(200)}

    findings = feed(detection, stream, 30, 36)

    assert findings == set() if is_shared else ("tikv1", Symptom.FAR) in findings


@pytest.mark.parametrize("response", [respond(300), respond(1, resent=1)], ids=["slow", "lossy"])
def test_down_servers_do_not_make_a_bad_link_look_good(response: dict[str, object]) -> None:
    detection, stream = Detection(), Stream()
    stream.broken = dict.fromkeys(PROBES, respond(1))
    feed(detection, stream, 0, 15)
    stream.broken = {**dict.fromkeys(PROBES, REFUSED_ANSWER), PROBES[0]: response, PROBES[-1]: response}

    symptoms = {symptom for _, symptom in feed(detection, stream, 15, 22)}

    assert Symptom.REFUSED in symptoms
    assert symptoms.isdisjoint((Symptom.FAR, Symptom.RESENDS))


@pytest.mark.parametrize(("resent", "is_reported"), [(9, False), (18, True)])
def test_loss_on_a_lossy_link_must_exceed_that_of_every_other_server(resent: int, is_reported: bool) -> None:
    detection, stream = Detection(), Stream()
    stream.broken = dict.fromkeys(PROBES, respond(1))
    feed(detection, stream, 0, 15)
    counts = dict(zip(PROBES, (2, 0, 3, 0, 0, resent), strict=True))

    for step in range(resent):
        stream.broken = {probe: respond(1, resent=int(step < count)) for probe, count in counts.items()}
        findings = feed(detection, stream, 15 + step / 4, 15.25 + step / 4)

    assert (("pd2", Symptom.RESENDS) in findings) is is_reported


def test_timeout_on_a_lossy_link_does_not_hide_that_the_loss_is_shared() -> None:
    detection, stream = Detection(), Stream()
    stream.broken = dict.fromkeys(PROBES, respond(1))
    feed(detection, stream, 0, 15)
    lossy = {**dict.fromkeys(PROBES, REFUSED_ANSWER), PROBES[0]: respond(1, resent=1), PROBES[1]: respond(1, resent=1)}
    stream.broken = lossy
    feed(detection, stream, 15, 18)
    stream.broken = {**lossy, PROBES[0]: SILENT_ANSWER}

    assert ("tikv1", Symptom.RESENDS) not in feed(detection, stream, 18, 19)


@pytest.mark.thorough
def test_refusal_that_began_just_after_a_cut_keeps_its_onset() -> None:
    """Otherwise, a server that is still starting seems to have failed again."""
    detection, stream = Detection(), Stream()
    feed(detection, stream, 0, 15)
    pd_requests = [(name, kind) for name in MEMBERS for kind in ("stores", "members", "health")]
    stream.broken = dict.fromkeys((*PROBES, *pd_requests), SILENT_ANSWER)
    feed(detection, stream, 15, 20)
    stream.broken = {}
    feed(detection, stream, 20, 22)
    stream.broken = {("tikv1", "status"): REFUSED_ANSWER}
    feed(detection, stream, 22, 32)

    assert [each.onset for each in detection.active_findings if each.symptom is Symptom.REFUSED] == [22]
