"""Test that a PD clock jump marks no store as down, although all heartbeats briefly look stale."""

import pytest

from console.monitor.diagnose.pipeline import DiagnosisPipeline
from tests.monitor.detect.builders import Stream

JUMP_AT = 42.0


@pytest.mark.thorough
@pytest.mark.parametrize("offset_s", [37.0, 600.0, -37.0, -600.0])
def test_pd_clock_jump_opens_no_incident(offset_s: float) -> None:
    stream = Stream()
    pipeline = DiagnosisPipeline()
    stream.clock_jump = (JUMP_AT, offset_s)
    for observation in stream.run(0, JUMP_AT + 60):
        pipeline.feed(observation)
    assert not pipeline.diagnosed


@pytest.mark.thorough
def test_a_store_that_is_lost_during_the_jump_is_found() -> None:
    stream = Stream()
    pipeline = DiagnosisPipeline()
    stream.clock_jump = (JUMP_AT, 600.0)
    stream.stopped_beats["tikv1"] = JUMP_AT
    for observation in stream.run(0, JUMP_AT + 30):
        pipeline.feed(observation)
    assert [entry.diagnosis.component for entry in pipeline.diagnosed] == ["tikv1"]
