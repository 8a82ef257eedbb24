"""Calculates the answer times of clients, PD and chats. Minutes with an injected fault do not count."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

from console.model.listed_rows import Kpi
from console.model.text import pluralize
from console.storage.answer_times import CHAT_SERVICE, PD_SERVICE, AnswerTime
from console.storage.client_minutes import MINUTE_S, ClientMinute
from console.storage.fault_times import MAX_AFTERMATH_S, FaultTime

from .kpi import build_kpi, find_percentile

TARGET_ANSWER_MS = 50.0  # in nineteen of twenty minutes
TARGET_FAILED = 0.1  # percent of the requests
TARGET_MS_BY_SERVICE = {PD_SERVICE: 500.0, CHAT_SERVICE: 2000.0}
Measurement = TypeVar("Measurement", ClientMinute, AnswerTime)


def select_quiet_minutes(minutes: Sequence[Measurement], faults: Sequence[FaultTime]) -> list[Measurement]:
    """Return the measurements of minutes in which no injected fault had an effect on their lab."""
    busy = {
        (lab, minute)
        for lab in {m.lab for m in minutes if m.lab}
        for fault in faults
        if fault.is_of_lab(lab)
        for minute in range(
            int(fault.began_wall // MINUTE_S), int((fault.ended_wall + MAX_AFTERMATH_S) // MINUTE_S) + 1
        )
    }
    return [m for m in minutes if (m.lab, m.minute) not in busy]


def measure_service(since: float, until: float, minutes: Sequence[ClientMinute]) -> list[Kpi]:
    """Return the figures of a period, given in Unix seconds."""
    served = [m for m in minutes if since <= m.at_wall < until]
    asked, failed = sum(m.operations + m.failed for m in served), sum(m.failed for m in served)
    slowest = find_percentile(sorted(m.answer_ms for m in served if m.operations), 95)
    return [
        build_kpi("answer time p95", slowest, "ms", TARGET_ANSWER_MS, pluralize(len(served), "minute")),
        build_kpi(
            "failed requests", 100 * failed / asked if asked else None, "%", TARGET_FAILED, pluralize(asked, "request")
        ),
    ]


def measure_answers(since: float, until: float, answers: Sequence[AnswerTime]) -> list[Kpi]:
    """Return the answer times of PD and of chat commands in a period, given in Unix seconds."""
    figures = []
    for service, target_ms in TARGET_MS_BY_SERVICE.items():
        times = sorted(a.answer_ms for a in answers if a.service == service and since <= a.at_wall < until)
        sample = pluralize(len(times), "answer")
        figures.append(build_kpi(f"{service} answer time p99", find_percentile(times, 99), "ms", target_ms, sample))
    return figures
