"""Test that persistently conflicting hypotheses trigger one automatic, read-only deciding test."""

from __future__ import annotations

from console.diagnose.pipeline import DiagnosedIncident
from console.model.diagnosis import Ambiguity, Diagnosis
from console.model.incident import Incident
from console.session.deciding_tests import MIN_AMBIGUITY_S, DecidingTestSchedule

CONTRADICTION = ("loss of tikv1", "latency of tikv1")


def build_diagnosed_incident(
    between: tuple[str, str] | None = CONTRADICTION, probe: str = "port", ended: float | None = None
) -> DiagnosedIncident:
    ambiguity = None if between is None else Ambiguity(between, "tikv1", "ask its port", probe)
    diagnosis = Diagnosis("loss", "tikv1", 0.5, "", (), "", ambiguity=ambiguity)
    return DiagnosedIncident(Incident("i1", 1.0, 1.0, (), ("tikv1",), ended), diagnosis)


def list_due(*steps: tuple[float, DiagnosedIncident], blind: bool = False) -> list[bool]:
    """Return, for each (time, incident) step, whether a deciding test is due."""
    schedule = DecidingTestSchedule()
    return [schedule.claim_next_due([incident], t, blind=blind) is not None for t, incident in steps]


def test_lasting_ambiguity_is_tested_once() -> None:
    assert list_due(
        (0, build_diagnosed_incident()),
        (1, build_diagnosed_incident()),
        (MIN_AMBIGUITY_S, build_diagnosed_incident()),
        (20, build_diagnosed_incident()),
    ) == [
        False,
        False,
        True,
        False,
    ]


def test_swap_of_two_close_hypotheses_changes_nothing() -> None:
    assert list_due(
        (0, build_diagnosed_incident()), (MIN_AMBIGUITY_S, build_diagnosed_incident(CONTRADICTION[::-1]))
    ) == [
        False,
        True,
    ]


def test_resolved_ambiguity_resets_its_timer() -> None:
    assert (
        list_due(
            (0, build_diagnosed_incident()),
            (2, build_diagnosed_incident(between=None)),
            (MIN_AMBIGUITY_S, build_diagnosed_incident()),
        )
        == [False] * 3
    )


def test_manual_or_ended_ambiguity_is_not_tested() -> None:
    for incident in (build_diagnosed_incident(probe=""), build_diagnosed_incident(ended=3.0)):
        assert list_due((0, incident), (MIN_AMBIGUITY_S, incident)) == [False, False]


def test_data_plane_mode_does_not_query_the_engine() -> None:
    steps = ((0, build_diagnosed_incident(probe="state")), (MIN_AMBIGUITY_S, build_diagnosed_incident(probe="state")))
    assert list_due(*steps, blind=True) == [False, False]
    assert list_due(*steps) == [False, True]
