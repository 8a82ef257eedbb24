"""Test classifying a server exit by its status and log, and whether the exit rejects a run.

`end_server` returns a pipeline that has observed a healthy cluster, and then the server's exit at time `ENDED`.
"""

import math
from collections.abc import Sequence

import pytest

from console.model.crash import EndReason
from console.model.incidents.diagnosis import MIN_STATED_CONFIDENCE
from console.model.injections.fault_record import FaultRecord, RecordedIncident
from console.monitor.detect.crashes import ExpectedExit, list_crashes
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.util.structs import replace
from tests.monitor.detect.builders import ENDED, end_server
from tests.support.results import format_session
from tests.ui import fakes


def count_crashes(pipeline: DiagnosisPipeline, injected_exits: Sequence[ExpectedExit] = ()) -> int:
    return len(list_crashes(pipeline.cluster, pipeline.detection.incidents, 0.0, injected_exits, allows_kills=True))


def format_summary(pipeline: DiagnosisPipeline, *records: FaultRecord) -> str:
    """Return the end-of-session summary, which includes a line about crashes."""
    incidents = tuple(pipeline.detection.incidents)
    view = replace(fakes.build_view(), cluster=pipeline.cluster, incidents=incidents, fault_records=records)
    return format_session(view)


@pytest.mark.parametrize(
    ("name", "code", "circumstances", "fault"),
    [
        # Exit code 128 + N means signal N: 2 INT, 3 QUIT, 6 ABRT, 7 BUS, 9 KILL, 11 SEGV.
        # "signal" is what the engine sent before the exit, such as 10 (USR1) or 15 (TERM).
        pytest.param("tikv1", 134, {"signal": "6"}, "crash", id="abort, even if sent by the engine"),
        pytest.param("tikv1", 139, {"signal": "15"}, "crash", id="segfault after a stop request"),
        pytest.param("tikv1", 135, {"logs_shutdown": True}, "crash", id="bus error during shutdown"),
        pytest.param("tikv1", 1, {"signal": "10"}, "crash", id="SIGUSR1 is not a stop request"),
        pytest.param("pd1", 1, {}, "crash", id="unexplained failure code"),
        # PD also exits with 1 after any shutdown signal except SIGTERM.
        pytest.param("pd1", 1, {"logs_shutdown": True}, "stop", id="PD logged a shutdown"),
        pytest.param("pd1", 1, {"signal": "2"}, "stop", id="PD was sent SIGINT"),
        pytest.param("tikv1", 130, {}, "stop", id="SIGINT"),
        pytest.param("tikv1", None, {"reason": EndReason.SHUT_DOWN}, "stop", id="no code, but a logged shutdown"),
        pytest.param("tikv1", None, {"reason": EndReason.EXITED, "logs_shutdown": True}, "stop", id="lost status"),
        pytest.param("tikv1", 137, {}, "kill", id="SIGKILL"),
        pytest.param("tikv1", 131, {}, "kill", id="SIGQUIT"),
        # The runtime sets 128 if the program never ran, so it can neither have crashed nor shut down.
        pytest.param("tikv1", 128, {}, "kill", id="failed start"),
        pytest.param("tikv1", 128, {"logs_shutdown": True}, "kill", id="failed start with a logged shutdown"),
    ],
)
def test_exit_is_classified_by_its_status_and_log(name: str, code: int | None, circumstances: dict, fault: str) -> None:
    pipeline = end_server(name, code, **circumstances)
    assert [diagnosed.diagnosis.fault for diagnosed in pipeline.diagnosed] == [fault]
    assert count_crashes(pipeline) == {"crash": 1, "stop": 0, "kill": 0}[fault]
    assert ("none detected" in format_summary(pipeline)) == (fault != "crash")


def test_segfault_during_injected_stop_counts_as_crash() -> None:
    pipeline = end_server("tikv1", code=139, signal="15")  # SIGSEGV after SIGTERM
    injected_stop = ExpectedExit("tikv1", since=0.0, until=math.inf)
    assert count_crashes(pipeline, [injected_stop]) == 1


@pytest.mark.parametrize("reason", [EndReason.SILENT, EndReason.EXITED, ""])
def test_exit_without_status_may_be_kill_or_crash(reason: str) -> None:
    pipeline = end_server("tikv1", code=None, reason=reason)

    (diagnosed,) = pipeline.diagnosed
    assert [hypothesis.fault for hypothesis in diagnosed.diagnosis.hypotheses] == ["kill", "crash"]
    assert diagnosed.diagnosis.confidence < MIN_STATED_CONFIDENCE
    assert diagnosed.diagnosis.sections.headline.endswith("left no exit status.")
    assert diagnosed.diagnosis.sections.cause == ("Unknown.", "It may be a killed process or a crash.")
    assert "possible: tikv1" in format_summary(pipeline)

    # An injected kill explains the exit.
    injected = FaultRecord(
        "kill tikv1",
        ENDED,
        (fakes.build_injection(kind="kill", service="tikv1"),),
        (RecordedIncident(diagnosed.incident, diagnosed.diagnosis),),
    )
    assert "no unexpected crashes" in format_summary(pipeline, injected)
