"""Runs one evaluation case (a "flight"): injects a fault into a simulated world and collects the diagnoses."""

from __future__ import annotations

import time
from collections.abc import Sequence
from random import Random

from msgspec import Struct

from console.diagnose.llm.bundle import BaselineHistory, Bundle, build_bundle
from console.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.model.observation import Observation
from console.model.vocabulary import FaultWord
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.world import World

from .baselines import BASELINE_BY_NAME, BaselineGuess, SimpleMethod
from .engine_view import find_load_service
from .eval_case import SEVERITY_BY_NAME, EvalCase
from .simulated_observer import SimObserver
from .staged_changes import Undo
from .staged_faults import ACT_BY_NAME, choose_targets

WARMUP_S = 40.0
BEFORE_FAULT_S = (35.0, 50.0)
AFTER_REVERT_S = 30.0
DETECTION_MODES = ("host-aware", "data-plane")
STALL_S = {"mild": 2.0, "full": 6.0}


class FlightIncident(Struct, frozen=True):
    """An incident and its diagnosis, with times relative to the injection."""

    opened: float
    began: float
    ended: float | None
    detected: dict[str, float]
    severity: str
    ranked: tuple[tuple[str, str, float], ...]  # fault, component, confidence; best first
    rolled: str = ""  # components restarted so far, if the incident is part of a rolling restart

    @property
    def alarm(self) -> bool:
        """Whether the incident's severity is above `info`."""
        return self.severity != "info"


class ModeResult(Struct, frozen=True):
    """The incidents found in one detection mode."""

    incidents: tuple[FlightIncident, ...]
    live_ranked: tuple[tuple[str, str, float], ...] = ()  # top hypotheses just before the revert


class FlightResult(Struct, frozen=True):
    """A case with its ground truth and the results of each mode and baseline."""

    case: EvalCase
    target: str  # the component that should be diagnosed; empty if none
    views: dict[str, ModeResult]
    baselines: dict[str, BaselineGuess]
    simulated_s: float
    took_s: float = 0.0
    error: str = ""
    bundle: Bundle | None = None  # data-plane evidence for the model, captured just before the revert


class _Flight:
    """The simulated cluster, observer and diagnosis pipelines of a running case."""

    def __init__(self, case: EvalCase, modes: Sequence[str]) -> None:
        self.case = case
        self.chance = Random(f"flight/{case.seed}/{case.name}")
        self.world = World(case.build_spec())
        self.world.advance(WARMUP_S)
        sparse = case.style == "recorder"
        self.watches = {m: DiagnosisPipeline(blind=m == "data-plane", sparse=sparse) for m in modes}
        self.baselines: dict[str, SimpleMethod] = {name: make(case.seed) for name, make in BASELINE_BY_NAME.items()}
        self.sparse = sparse
        self.began: float | None = None
        self.observer = SimObserver(self.world, self._feed, style=case.style)

    def _feed(self, obs: Observation) -> None:
        for watch in self.watches.values():
            if self.sparse:
                watch.advance(obs.t)
            if watch.feed(obs) and obs.t > 0:  # at t=0 the observer is still being constructed
                self.observer.note_input()
        blind = self.watches.get("data-plane") or next(iter(self.watches.values()))
        for baseline in self.baselines.values():
            baseline.feed(obs, blind.cluster)

    def choose_targets(self) -> list[SimContainer]:
        return choose_targets(self.world, self.case.target, self.chance)

    def name_component(self, targets: Sequence[SimContainer]) -> str:
        """Return the component that a correct diagnosis must name."""
        if self.case.component == "target":
            return ",".join(sorted(c.service for c in targets))
        if self.case.component == "ycsb":
            return find_load_service(self.world)
        return "" if self.case.component == "none" else self.case.component

    def stage_fault(self, targets: Sequence[SimContainer]) -> Undo:
        if self.case.act == "stall":
            self.observer.stalls.add_stall(self.observer.t, STALL_S[self.case.severity])
            return lambda: None
        return ACT_BY_NAME[self.case.act](self.world, targets, SEVERITY_BY_NAME[self.case.severity])

    def advance(self, seconds: float) -> None:
        self.world.advance(self.world.now + seconds)
        if self.sparse:
            for watch in self.watches.values():
                watch.advance(self.observer.t)


def run_flight(case: EvalCase, modes: Sequence[str] = DETECTION_MODES) -> FlightResult:
    """Run one case. The result is deterministic, except for `took_s`."""
    started = time.perf_counter()
    flight = _Flight(case, modes)
    flight.advance(flight.chance.uniform(*BEFORE_FAULT_S))
    calm = BaselineHistory()
    calm.add_sample(flight.watches[modes[-1]].cluster)
    targets = flight.choose_targets()
    component = flight.name_component(targets)
    fault_t = flight.observer.t
    for baseline in flight.baselines.values():
        baseline.mark_fault_start(fault_t)
    undo = flight.stage_fault(targets)
    flight.advance(case.lasts_s)
    live = {m: _rank_first_incident(w, fault_t) for m, w in flight.watches.items()}
    bundle = _build_bundle(flight.watches["data-plane"], fault_t, calm) if "data-plane" in flight.watches else None
    undo()
    flight.advance(AFTER_REVERT_S)
    return FlightResult(
        case=case,
        target=component,
        views={
            m: ModeResult(
                tuple(_build_incident(j, fault_t) for j in w.diagnosed if not is_hold_of_pd(j, flight.world)), live[m]
            )
            for m, w in flight.watches.items()
        },
        baselines={name: b.get_guess() for name, b in flight.baselines.items()},
        simulated_s=flight.observer.t,
        took_s=time.perf_counter() - started,
        bundle=bundle,
    )


def is_hold_of_pd(diagnosed_incident: DiagnosedIncident, world: World) -> bool:
    """Return whether the incident correctly reports PD's own eviction of a slow store, which was not injected."""
    held = world.stores.get(world.pd.schedule.slow_hold.store or 0)
    return held is not None and (diagnosed_incident.diagnosis.fault, diagnosed_incident.diagnosis.component) == (
        FaultWord.EVICTION,
        held.name,
    )


def _build_bundle(watch: DiagnosisPipeline, fault_t: float, baseline_history: BaselineHistory) -> Bundle | None:
    diagnosed = next((j for j in watch.diagnosed if j.incident.opened >= fault_t - 0.5), None)
    return build_bundle(diagnosed.incident, watch.cluster, calm=baseline_history) if diagnosed else None


def _rank_first_incident(watch: DiagnosisPipeline, fault_t: float) -> tuple[tuple[str, str, float], ...]:
    diagnosed = next((j for j in watch.diagnosed if j.incident.opened >= fault_t - 0.5), None)
    return _list_hypotheses(diagnosed) if diagnosed else ()


def _list_hypotheses(diagnosed_incident: DiagnosedIncident) -> tuple[tuple[str, str, float], ...]:
    return tuple((h.fault, h.component, h.confidence) for h in diagnosed_incident.diagnosis.hypotheses)


def _build_incident(diagnosed_incident: DiagnosedIncident, fault_t: float) -> FlightIncident:
    i = diagnosed_incident.incident
    return FlightIncident(
        opened=round(i.opened - fault_t, 2),
        began=round(i.began - fault_t, 2),
        ended=None if i.ended is None else round(i.ended - fault_t, 2),
        detected={k: round(v - fault_t, 2) for k, v in i.find_detection_times().items()},
        severity=diagnosed_incident.diagnosis.severity,
        ranked=_list_hypotheses(diagnosed_incident),
        rolled=",".join(sorted((*i.restarted_before, *i.components))) if i.restarted_before else "",
    )
