"""Test which diagnosis is shown when a suspected incident overlaps a confirmed one."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from console.model.incidents.diagnosis import Diagnosis, DiagnosisRun, DiagnosisStatus
from console.model.incidents.incident import Incident
from console.monitor.diagnose.pipeline import DiagnosedIncident, can_displace, rank_incident
from console.session.diagnosis.diagnosis_policy import DiagnosisPolicy
from console.settings import Settings


def build_kill(cause_ended: float | None = None, ended: float | None = None) -> DiagnosedIncident:
    incident = Incident(
        "i1", began=1.0, opened=1.0, findings=(), components=("tikv1",), ended=ended, cause_ended=cause_ended
    )
    return DiagnosedIncident(
        incident,
        Diagnosis("kill", "tikv1", confidence=0.98, narrative="", hypotheses=(), action="", severity="critical"),
    )


def build_other(fault: str, *, is_confirmed: bool, severity: str = "info") -> DiagnosedIncident:
    incident = Incident("i2", began=5.0, opened=5.0, findings=(), components=("pd1",), is_confirmed=is_confirmed)
    return DiagnosedIncident(
        incident, Diagnosis(fault, "pd1", confidence=0.1, narrative="", hypotheses=(), action="", severity=severity)
    )


@pytest.mark.parametrize(
    ("other", "while_open", "afterwards"),
    [
        (build_other("unknown", is_confirmed=False), False, False),
        (build_other("unknown", is_confirmed=True), False, False),
        (build_other("latency", is_confirmed=False), False, True),
        (build_other("latency", is_confirmed=True), True, True),
        (build_other("unknown", is_confirmed=True, severity="critical"), True, True),
    ],
    ids=["suspected unknown", "confirmed unknown", "suspected latency", "confirmed latency", "critical unknown"],
)
def test_only_confirmed_known_or_critical_fault_displaces_open_incident(
    other: DiagnosedIncident, while_open: bool, afterwards: bool
) -> None:
    """Once the displayed kill has ended, a suspected incident may replace it too, if its fault type is known."""
    assert can_displace(other, build_kill(cause_ended=9.0)) is while_open
    assert can_displace(other, build_kill(cause_ended=9.0, ended=12.0)) is afterwards
    assert can_displace(other, None)  # nothing is displayed


def test_recovering_confirmed_incident_outranks_unconfirmed_one() -> None:
    assert rank_incident(build_kill(cause_ended=9.0)) > rank_incident(build_other("latency", is_confirmed=False))


def test_suspected_incident_is_diagnosed_only_once_confirmed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("ANTHROPIC_API_KEY", raising=False)
    pipeline: Any = SimpleNamespace(
        diagnosed=(build_kill(cause_ended=9.0, ended=12.0), build_other("unknown", is_confirmed=False))
    )
    # The kill, i1, is already diagnosed and displayed.
    diagnoser = Mock(run=DiagnosisRun("i1", "rules", DiagnosisStatus.DONE, started=2.0), streaming=False)
    policy = DiagnosisPolicy(Settings(), pipeline, diagnoser, AsyncMock(), Path())
    policy.follow_incidents(now=13.0)
    diagnoser.answer_by_rules.reset_mock()

    # `follow_incidents` returns newly handled incidents, and skips the unconfirmed i2.
    assert policy.follow_incidents(now=14.0) == []
    diagnoser.answer_by_rules.assert_not_called()

    confirmed = build_other("latency", is_confirmed=True)
    pipeline.diagnosed = (pipeline.diagnosed[0], confirmed)
    assert policy.follow_incidents(now=15.0) == [confirmed]
    diagnoser.answer_by_rules.assert_called_once_with(confirmed)
