"""Test that an outage gets no confident cause until the observation that tells it from similar ones has arrived."""

from __future__ import annotations

from console.diagnose.pipeline import DiagnosisPipeline
from console.diagnose.rules import MAX_UNVERIFIED_CONFIDENCE
from console.model.diagnosis import Hypothesis
from console.model.observation import Observation
from tests.detect.builders import MEMBERS, OK_ANSWER, REFUSED_ANSWER, SILENT_ANSWER, STORES, Stream


def diagnose(pipeline: DiagnosisPipeline, stream: Stream, start: float, end: float) -> Hypothesis | None:
    for obs in stream.run(start, end):
        pipeline.feed(obs)
    return pipeline.diagnosed[-1].diagnosis.hypotheses[0] if pipeline.diagnosed else None


def test_closed_port_is_no_partition_until_the_platform_lists_the_server_again() -> None:
    pipeline, stream = DiagnosisPipeline(), Stream()
    diagnose(pipeline, stream, 0, 15)
    stream.broken = {("tikv1", "status"): REFUSED_ANSWER, ("docker", "containers"): None}
    stream.stopped_beats["tikv1"] = 15
    stream.leaders["tikv1"] = 0

    assert diagnose(pipeline, stream, 15, 40).confidence <= MAX_UNVERIFIED_CONFIDENCE

    del stream.broken["docker", "containers"]
    assert diagnose(pipeline, stream, 40, 43).confidence > MAX_UNVERIFIED_CONFIDENCE


def test_silent_port_is_no_pause_until_the_direct_probe_has_failed() -> None:
    pipeline, stream = DiagnosisPipeline(), Stream()
    confidences = {}
    for t in range(40):
        direct_probes = dict.fromkeys((*STORES, *MEMBERS), OK_ANSWER)
        if t >= 15:
            stream.broken["tikv1", "status"] = SILENT_ANSWER
            stream.stopped_beats["tikv1"] = 15
            del direct_probes["tikv1"]
        if t >= 35:
            direct_probes["tikv1"] = SILENT_ANSWER
        for name, response in direct_probes.items():
            pipeline.feed(Observation(t, name, "direct", response))
        if top := diagnose(pipeline, stream, t, t + 1):
            confidences[t] = top.confidence

    assert confidences[34] <= MAX_UNVERIFIED_CONFIDENCE < confidences[39]
