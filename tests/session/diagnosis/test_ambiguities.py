"""Test that persistently conflicting hypotheses trigger one automatic, read-only deciding test.

A test is due once the same two hypotheses have competed for `MIN_AMBIGUITY_S` (3s). `probe` is the type of test, and
is empty if only a person can run it. Data-plane mode (`blind`) must diagnose without querying Docker.
"""

import pytest

from console.model.incidents.diagnosis import Ambiguity, Diagnosis
from console.model.incidents.incident import Incident
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.session.diagnosis.deciding_tests import MIN_AMBIGUITY_S, DecidingTestSchedule

CONTRADICTION = ("loss of tikv1", "latency of tikv1")


def build_diagnosed_incident(
    between: tuple[str, str] | None = CONTRADICTION, probe: str = "port", ended: float | None = None
) -> DiagnosedIncident:
    ambiguity = None if between is None else Ambiguity(between, "tikv1", "ask its port", probe)
    diagnosis = Diagnosis("loss", "tikv1", confidence=0.5, narrative="", hypotheses=(), action="", ambiguity=ambiguity)
    return DiagnosedIncident(
        Incident("i1", began=1.0, opened=1.0, findings=(), components=("tikv1",), ended=ended), diagnosis
    )


def claim_test(schedule: DecidingTestSchedule, incident: DiagnosedIncident, now: float, *, blind: bool = False) -> bool:
    """Claim a deciding test, and return whether one was due."""
    return schedule.claim_next_due([incident], now, blind=blind) is not None


def test_lasting_ambiguity_is_tested_once() -> None:
    schedule = DecidingTestSchedule()
    assert not claim_test(schedule, build_diagnosed_incident(), now=0)
    assert not claim_test(schedule, build_diagnosed_incident(), now=1)
    assert claim_test(schedule, build_diagnosed_incident(), now=MIN_AMBIGUITY_S)
    assert not claim_test(schedule, build_diagnosed_incident(), now=20)


def test_swap_of_two_close_hypotheses_changes_nothing() -> None:
    schedule = DecidingTestSchedule()
    swapped = build_diagnosed_incident(between=CONTRADICTION[::-1])
    assert not claim_test(schedule, build_diagnosed_incident(), now=0)
    assert claim_test(schedule, swapped, now=MIN_AMBIGUITY_S)


def test_resolved_ambiguity_resets_its_timer() -> None:
    schedule = DecidingTestSchedule()
    resolved = build_diagnosed_incident(between=None)
    assert not claim_test(schedule, build_diagnosed_incident(), now=0)
    assert not claim_test(schedule, resolved, now=2)
    assert not claim_test(schedule, build_diagnosed_incident(), now=MIN_AMBIGUITY_S)


@pytest.mark.parametrize(
    "incident", [build_diagnosed_incident(probe=""), build_diagnosed_incident(ended=3.0)], ids=["manual", "ended"]
)
def test_manual_or_ended_ambiguity_is_not_tested(incident: DiagnosedIncident) -> None:
    schedule = DecidingTestSchedule()
    assert not claim_test(schedule, incident, now=0)
    assert not claim_test(schedule, incident, now=MIN_AMBIGUITY_S)


@pytest.mark.parametrize(("blind", "is_due"), [(True, False), (False, True)], ids=["data-plane mode", "normal mode"])
def test_data_plane_mode_does_not_query_the_engine(blind: bool, is_due: bool) -> None:
    schedule = DecidingTestSchedule()
    needs_engine = build_diagnosed_incident(probe="state")  # inspects the container
    assert not claim_test(schedule, needs_engine, now=0, blind=blind)
    assert claim_test(schedule, needs_engine, now=MIN_AMBIGUITY_S, blind=blind) is is_due
