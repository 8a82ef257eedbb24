"""Detector of a bandwidth cap: a container sends a constant number of bytes per second, and less than before.

Latency slows a closed loop as much, but then the rate varies with the requests; a token bucket lets out the same number
of bytes every second (measured: within 6 % under a cap, 70 % apart under latency). A lowered load may be as constant.
Therefore the finding opens no incident: it only helps to explain one.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from statistics import median
from typing import ClassVar

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Shape, Symptom

from .standing_findings import Ledger

_WATCHED_ROLES = (Role.PD, Role.STORE)
FLAT_SAMPLES, FLAT_TOLERANCE = 5, 0.08  # samples in a row, and their maximum spread
# On a busy machine the moments of sampling vary, so that a cap shows a spread of 17 % (measured).
CLEAR_SAMPLES, CLEAR_TOLERANCE, CLEAR_SHARE = 4, 0.2, 0.15
# A sample may cover 8 s: in older records, or of many containers before Docker 25. Two are then enough for a process
# whose answers stay away although it sends: a frozen or cut one sends next to nothing.
LONG_SAMPLES, MIN_LONG_SAMPLE_S = 2, 5.0
# Under a constant latency, which the round trips show, a rate is even now and then; under a cap it is from the start.
MAX_DELAY_S = 4.0  # from the first long round trip to the first even sample
MAX_SHARE_OF_USUAL = 0.7  # of the usual rate
MAX_BURST = 2.0  # times the capped rate; a sample above it ends the cap
MIN_RATE = 4000.0  # bytes per second; heartbeats alone are below it, and as regular
PAST_SAMPLES = 60  # samples that define the usual rate


@dataclass
class _SentRates:
    at: float = -1.0
    leads_pd: bool = False
    now: deque[tuple[float, float]] = field(default_factory=lambda: deque(maxlen=FLAT_SAMPLES))  # (t, bytes a second)
    usual: deque[float] = field(default_factory=lambda: deque(maxlen=PAST_SAMPLES))


class EgressDetector:
    """Detector over the engine's count of sent bytes."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.CAPPED,)

    def __init__(self) -> None:
        self._sent: dict[str, _SentRates] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the samples that are new."""
        for c in cluster.containers.values():
            stats = c.stats
            if c.role not in _WATCHED_ROLES or stats is None or stats.tx_rate is None:
                continue
            sent = self._sent.setdefault(c.service, _SentRates())
            if sent.leads_pd != (cluster.leader == c.service):  # a follower sends much less than a leader, and evenly
                sent = self._sent[c.service] = _SentRates(sent.at, not sent.leads_pd)
            if stats.at > sent.at:
                sent.at = stats.at
                self._judge_rate(c.service, sent, stats.tx_rate, ledger)

    @staticmethod
    def _judge_rate(name: str, sent: _SentRates, rate: float, ledger: Ledger) -> None:
        if len(sent.now) == FLAT_SAMPLES and not ledger.has_finding(Vantage.DOCKER, Symptom.CAPPED, name):
            sent.usual.append(sent.now[0][1])
        sent.now.append((sent.at, rate))
        rates = [r for _, r in sent.now]
        middle, usual = median(rates), median(sent.usual) if sent.usual else 0.0
        far = _find_delay(ledger, name)
        is_flat = (
            middle < MAX_SHARE_OF_USUAL * usual
            and _is_even(rates, FLAT_SAMPLES, FLAT_TOLERANCE)
            and (far is None or sent.now[0][0] <= far.onset + MAX_DELAY_S)
        )
        is_clear = (
            far is None
            and rates[-1] < CLEAR_SHARE * usual
            and _is_even(rates[-CLEAR_SAMPLES:], CLEAR_SAMPLES, CLEAR_TOLERANCE)
        )
        is_queued = rates[-1] < MAX_SHARE_OF_USUAL * usual and _is_sending_in_silence(name, sent, ledger)
        if is_flat or is_clear or is_queued:
            text = f"{name} sends {rates[-1] / 1000:,.0f} kB every second, a constant rate"
            onset = sent.now[0 if is_flat else -CLEAR_SAMPLES if is_clear else -LONG_SAMPLES][0]
            ledger.raise_finding(
                Finding(Vantage.DOCKER, Symptom.CAPPED, name, onset, sent.at, text, alone=False, value=rate)
            )
        elif middle > (1 + FLAT_TOLERANCE) * MAX_SHARE_OF_USUAL * usual or _is_above_cap(name, rate, ledger):
            ledger.clear_finding(Vantage.DOCKER, Symptom.CAPPED, name, sent.at)


def _is_above_cap(name: str, rate: float, ledger: Ledger) -> bool:
    capped = ledger.active.get((Vantage.DOCKER, Symptom.CAPPED, name))
    return capped is not None and rate > MAX_BURST * (capped.value or rate)


def _is_sending_in_silence(name: str, sent: _SentRates, ledger: Ledger) -> bool:
    """Return whether a process has sent evenly for two long samples, while none of its answers arrived in time."""
    silence = ledger.active.get((Vantage.PROBE, Symptom.SILENT, name))
    latest = list(sent.now)[-LONG_SAMPLES:]
    if silence is None or silence.onset > latest[0][0] or sent.at - latest[0][0] < MIN_LONG_SAMPLE_S:
        return False
    return _is_even([rate for _, rate in latest], LONG_SAMPLES, CLEAR_TOLERANCE)


def _find_delay(ledger: Ledger, name: str) -> Finding | None:
    """Return the finding that every answer comes later by the same time: by the path, or where that cannot be measured
    (over a proxy or this machine's loopback) by the answers."""
    far = ledger.active.get((Vantage.PROBE, Symptom.FAR, name))
    slow = ledger.active.get((Vantage.PROBE, Symptom.SLOW, name))
    return far or (slow if slow is not None and slow.attrs.get("shape") == Shape.SHIFTED else None)


def _is_even(rates: list[float], count: int, tolerance: float) -> bool:
    """Return whether there are `count` rates of real traffic with a small spread."""
    middle = median(rates)
    return len(rates) == count and middle >= MIN_RATE and max(rates) - min(rates) <= tolerance * middle
