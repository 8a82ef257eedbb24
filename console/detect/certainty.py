"""The decision whether findings are certain enough for an incident.

A symptom that one vantage point sees for a second or two may come from the host itself. The engine's statements on a
process are conclusive. All other symptoms need a second vantage point, or some seconds.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from console.model.incident import Finding
from console.model.vocabulary import Shape, Symptom

MIN_SINGLE_VANTAGE_S = 3.5  # minimum duration for a single vantage point
MIN_CONFIRMED_S = 0.7  # minimum duration for each of two that agree
MIN_WAITS_S = 8.0  # more than one scrape: any other process of the host can make a store wait for so long
MIN_ON_BUSY_HOST_S = 60.0  # for a finding with the attribute below
BUSY_HOST = "busy_host"  # not empty where a host that is short of CPU time may explain what the clients feel
# Conclusive symptoms: acts of the engine or of PD, and counts of a kernel.
_CONCLUSIVE_SYMPTOMS = frozenset(
    (
        *(Symptom.EXITED, Symptom.PAUSED, Symptom.NO_NETWORK, Symptom.RESTARTING, Symptom.OOM, Symptom.THROTTLED),
        *(Symptom.EVICTED, Symptom.SCHEDULING_STOPPED, Symptom.STORE_LIMITED, Symptom.LEADER_MOVED, Symptom.RESENDS),
        *(Symptom.FAR, Symptom.UNPLACED),
    )
)
_CONCLUSIVE_PAIR = frozenset((Symptom.REFUSED, Symptom.CLOSED))  # conclusive together: two signs that the process ended


def has_conclusive_finding(findings: Iterable[Finding]) -> bool:
    """Return whether any finding, or a pair of them, is conclusive by itself."""
    alone = [f for f in findings if f.alone]
    return any(f.symptom in _CONCLUSIVE_SYMPTOMS for f in alone) or {f.symptom for f in alone} >= _CONCLUSIVE_PAIR


def _find_min_duration_s(finding: Finding) -> float:
    """Return how long a finding has to last if no other vantage point confirms it.

    A busy host makes many answers late, each by another time, for longer than any limit. If all are late by the same
    time, the path delays every packet.
    """
    if finding.symptom is Symptom.SLOW and finding.attrs.get("shape") != Shape.SHIFTED:
        return math.inf
    if finding.symptom in (Symptom.CPU_WAITS, Symptom.COMMIT_WAITS):
        return MIN_WAITS_S
    return MIN_ON_BUSY_HOST_S if finding.attrs.get(BUSY_HOST) else MIN_SINGLE_VANTAGE_S


def is_certain(findings: Iterable[Finding], t: float) -> bool:
    """Return whether the findings up to `t` are enough for an incident."""
    listed = list(findings)
    if has_conclusive_finding(listed):
        return True
    lasted = [(f, (f.cleared if f.cleared is not None else t) - f.seen) for f in listed if f.alone]
    firm = any(s >= _find_min_duration_s(f) for f, s in lasted)
    if any(f.symptom is Symptom.ALL_LATE for f in listed):  # then an overloaded host makes clients slow for a while
        lasted = [(f, s) for f, s in lasted if f.symptom is not Symptom.CLIENT_SLOW]
    return firm or len({f.vantage for f, s in lasted if s >= MIN_CONFIRMED_S}) > 1
