"""Test which incident belongs to an injected fault."""

from __future__ import annotations

import pytest

from console.model.incident import Finding, Incident, Vantage
from console.model.vocabulary import Symptom
from console.session.verdict import match_incident

ZERO = 40.0


def build_incident(
    name: str, component: str | None, began: float, *, over: float | None = None, sure: bool = True, again: float = 0.0
) -> Incident:
    finding = Finding(Vantage.PROBE, Symptom.SILENT, component, began, began + 0.5, "silent", again=again or None)
    places = () if component is None else (component,)
    return Incident(name, began, began + 0.5, (finding,), places, over, sure)


LOCATED = build_incident("located", "tikv1", 41.0)
UNLOCATED = build_incident("unlocated", None, 40.5)
ELSEWHERE = build_incident("elsewhere", "tikv2", 40.2)
FLICKER = build_incident("flicker", "tikv1", 40.1, over=40.9, sure=False)
EARLIER = build_incident("earlier", "tikv1", 10.0)
JOINED = build_incident("joined", "tikv1", 10.0, again=41.0)


@pytest.mark.parametrize(
    ("incidents", "matched"),
    [
        ([], ""),
        ([EARLIER, ELSEWHERE, FLICKER], ""),
        ([ELSEWHERE, UNLOCATED, LOCATED], "located"),
        ([FLICKER, LOCATED], "located"),
        ([JOINED, ELSEWHERE, UNLOCATED], "unlocated"),
        ([JOINED, ELSEWHERE], "joined"),
        ([build_incident("first reading", "tikv1", 37.5 + 1.0)], "first reading"),
    ],
)
def test_the_first_rule_that_finds_an_incident_decides(incidents: list[Incident], matched: str) -> None:
    found = match_incident(ZERO, {"tikv1"}, incidents)
    assert (found.id if found is not None else "") == matched


def test_a_secret_fault_may_be_at_any_component() -> None:
    assert match_incident(ZERO, None, [JOINED, ELSEWHERE]) is ELSEWHERE
    assert match_incident(ZERO, None, [JOINED]) is None
