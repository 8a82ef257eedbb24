"""Test that rotation keeps the parts of a recording that hold evidence."""

from pathlib import Path

import pytest

from console.model.consistency import CheckState
from console.model.observation import Observation
from console.monitor.observe.record import RecordWriter, list_parts, read_record
from console.session.history.evidence import holds_evidence
from console.util.structs import replace
from tests.monitor.diagnose.llm.model_requests import observe_kill

HOUR_S = 3600.0


@pytest.mark.parametrize(
    ("began_h", "ended_h", "violated_h", "kept_hours"),
    [
        pytest.param(4.5, 4.6, None, [5], id="short incident"),
        pytest.param(4.01, 4.6, None, [4, 5], id="baseline in the previous part"),
        pytest.param(4.5, None, None, list(range(5, 30)), id="first day of an open incident"),
        pytest.param(4.5, 33.5, None, [*range(5, 30), 34], id="end of a long incident"),
        pytest.param(4.5, 4.6, 9.5, [5, 10], id="violation"),
    ],
)
def test_rotation_keeps_evidence(
    tmp_path: Path, began_h: float, ended_h: float | None, violated_h: float | None, kept_hours: list[int]
) -> None:
    """Part N holds the hour that ends at N."""
    kill = observe_kill().diagnosed[-1]
    kill = replace(kill, incident=replace(kill.incident, began=began_h * HOUR_S, ended=ended_h and ended_h * HOUR_S))
    check = CheckState("run", violated_at=violated_h and violated_h * HOUR_S)
    writer = RecordWriter(tmp_path / "a.jsonl", {}, max_bytes=1, max_parts=2)
    writer.is_needed = lambda start, end: holds_evidence(start, end, [kill], [], check)
    for hour in range(40):
        writer.write(Observation(hour * HOUR_S, "console", "tick", {}))
    writer.close()

    hours = [read_record(part).duration / HOUR_S for part in list_parts(writer.path)[:-1]]
    assert hours == [0, *kept_hours, 39]
