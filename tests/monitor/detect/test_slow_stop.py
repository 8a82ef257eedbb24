"""Test that the incident for a slow shutdown starts at the stop request."""

import pytest

from console.model.observation import Observation
from console.monitor.diagnose.pipeline import DiagnosisPipeline

from .builders import REFUSED_ANSWER, Stream, build_event

pytestmark = pytest.mark.thorough

SIGNALED_AT = 40.0
EXITED_AT = 65.0
SIGUSR1 = "10"
SIGTERM = "15"


def evaluate_exit(signal: str, exit_code: str, *, blind: bool = False) -> tuple[str, float]:
    """Return the diagnosis and the beginning for a store that gets a signal, and exits 25 s later."""
    pipeline = DiagnosisPipeline(blind=blind)
    stream = Stream()
    observations: list[Observation] = [
        *stream.run(0, SIGNALED_AT),
        build_event(SIGNALED_AT, "kill", "tikv1", signal=signal),
    ]
    observations += [*stream.run(SIGNALED_AT, EXITED_AT), build_event(EXITED_AT, "die", "tikv1", exitCode=exit_code)]
    stream.states["tikv1"] = "exited"
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    for obs in (*observations, *stream.run(EXITED_AT, EXITED_AT + 10)):
        pipeline.feed(obs)
    (diagnosed,) = pipeline.diagnosed
    return diagnosed.diagnosis.fault, diagnosed.incident.began


@pytest.mark.parametrize("exit_code", ["0", "137"], ids=["graceful", "killed after its grace"])
def test_stop_incident_starts_at_sigterm(exit_code: str) -> None:
    assert evaluate_exit(SIGTERM, exit_code=exit_code) == ("stop", SIGNALED_AT)


def test_unrelated_signal_does_not_set_start_time() -> None:
    assert evaluate_exit(SIGUSR1, exit_code="137") == ("kill", EXITED_AT)


def test_stop_incident_starts_at_exit_in_data_plane_mode() -> None:
    """Data-plane mode (`blind`) hides the engine's signal events, so only the exit is visible."""
    assert evaluate_exit(SIGTERM, exit_code="0", blind=True) == ("stop", EXITED_AT)
