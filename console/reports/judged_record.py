"""Runs detection and rules over a flight record, as they would have run live."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from console.diagnose.pipeline import DiagnosisPipeline
from console.model.incident import Vantage
from console.model.observation import CONSOLE, DOCKER, LAB, YCSB, Observation
from console.observe.record import FlightRecord

_PROBE_KINDS = ("status", "direct", "tcp", "ping", "metrics")


def find_vantage(obs: Observation) -> Vantage | None:
    """Return the vantage point of an observation; None if it has none (the injector, the console)."""
    if obs.src == DOCKER:
        return Vantage.DOCKER
    if obs.src == YCSB:
        return Vantage.WORKLOAD
    if obs.src in (LAB, CONSOLE):
        return None
    return Vantage.PROBE if obs.kind in _PROBE_KINDS else Vantage.PD


def _ignore_time(t: float) -> None:
    del t


def judge_record(
    record: FlightRecord,
    *,
    blind: bool = False,
    without: Iterable[str] = (),
    passed: Callable[[float], None] = _ignore_time,
    until: float | None = None,
) -> DiagnosisPipeline:
    """Run detection and rules over a record, or over its beginning up to `until` (seconds of the record). They never
    see the injector's observations. `passed` is called with the time of each observation."""
    hidden = set(without)
    pipeline = DiagnosisPipeline(blind=blind, sparse=record.sparse)
    for obs in record.observations:
        if until is not None and obs.t > until:
            break
        if obs.src == LAB or find_vantage(obs) in hidden:
            continue
        if not record.has_ticks:
            pipeline.advance(obs.t)
        pipeline.feed(obs)
        passed(obs.t)
    if not record.has_ticks:
        pipeline.advance(record.duration if until is None else min(until, record.duration))
    return pipeline
