"""Runs one evaluation case (a "flight"): injects a fault into a simulated world and collects the diagnoses."""

from collections.abc import Sequence
from random import Random

from msgspec import Struct

from console.model.incidents.diagnosis import Diagnosis
from console.model.observation import Observation
from console.model.vocabulary import FaultType
from console.monitor.diagnose.llm.bundle import Bundle, build_bundle
from console.monitor.diagnose.llm.history import ClusterHistory
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.world import World

from .baselines import BASELINE_BY_NAME, BaselineGuess, SimpleMethod
from .engine_view import find_load_service
from .eval_case import SEVERITY_BY_NAME, EvalCase
from .matching import EARLY_S, Ranking, ScoredIncident
from .shown_causes import ShownCause, WatchedPipeline
from .simulated_observer import SimObserver
from .staged_changes import Undo
from .staged_faults import ACT_BY_NAME, choose_targets

WARMUP_S = 40.0
BEFORE_FAULT_S = (35.0, 50.0)
AFTER_REVERT_S = 30.0
DATA_PLANE_MODE = "data-plane"  # diagnoses without the platform's events and statistics
DETECTION_MODES = ("host-aware", DATA_PLANE_MODE)
STALL_S = {"mild": 2.0, "full": 6.0}  # duration of an observer stall, by severity


class ModeResult(Struct, frozen=True):
    """The incidents found in one detection mode, with times relative to the injection."""

    incidents: tuple[ScoredIncident, ...]
    live_ranked: Ranking = ()  # top hypotheses just before the revert
    shown: tuple[ShownCause, ...] | None = None  # None if the diagnoses were not watched over time


class FlightResult(Struct, frozen=True):
    """A case with its ground truth and the results of each mode and baseline."""

    case: EvalCase
    target: str  # the component that should be diagnosed; comma-separated if several, and empty if none
    results_by_mode: dict[str, ModeResult]
    baselines: dict[str, BaselineGuess]  # the guesses of the naive detectors, for comparison
    simulated_s: float
    error: str = ""
    bundle: Bundle | None = None  # data-plane evidence for the model, captured just before the revert


class _Flight:
    """The simulated cluster, observer and diagnosis pipelines of a running case."""

    def __init__(self, case: EvalCase, modes: Sequence[str]) -> None:
        self.case = case
        self.rng = Random(f"flight/{case.seed}/{case.name}")
        self.world = World(case.build_spec())
        self.world.advance(WARMUP_S)
        self.sparse = case.style == "recorder"  # no ticks are emitted, so the pipelines must be advanced explicitly
        self.pipelines = {mode: WatchedPipeline(blind=mode == DATA_PLANE_MODE, sparse=self.sparse) for mode in modes}
        self.baselines: dict[str, SimpleMethod] = {name: make(case.seed) for name, make in BASELINE_BY_NAME.items()}
        self.observer = SimObserver(self.world, self._feed, style=case.style)

    def _feed(self, obs: Observation) -> None:
        for pipeline in self.pipelines.values():
            if self.sparse:
                pipeline.advance(obs.t)
            if pipeline.feed(obs) and obs.t > 0:  # at t=0 the observer is still being constructed
                self.observer.note_input()

        # The baselines get the data-plane view of the cluster if that mode is running.
        baseline_pipeline = self.pipelines.get(DATA_PLANE_MODE) or next(iter(self.pipelines.values()))
        for baseline in self.baselines.values():
            baseline.feed(obs, baseline_pipeline.cluster)

    def choose_targets(self) -> list[SimContainer]:
        return choose_targets(self.world, self.case.target, self.rng)

    def get_expected_component(self, targets: Sequence[SimContainer]) -> str:
        """Return the component that a correct diagnosis must name."""
        match self.case.component:
            case "target":  # the containers that get the fault
                return ",".join(sorted(container.service for container in targets))
            case "ycsb":  # the load generator, whatever its service is called
                return find_load_service(self.world)
            case "none":
                return ""
            case group:  # all of `pd` or `tikv`
                return group

    def stage_fault(self, targets: Sequence[SimContainer]) -> Undo:
        if self.case.act == "stall":
            self.observer.stalls.add_stall(self.observer.t, STALL_S[self.case.severity])
            return lambda: None
        return ACT_BY_NAME[self.case.act](self.world, targets, SEVERITY_BY_NAME[self.case.severity])

    def advance(self, seconds: float) -> None:
        self.world.advance(self.world.now + seconds)
        if self.sparse:
            for pipeline in self.pipelines.values():
                pipeline.advance(self.observer.t)


def run_flight(case: EvalCase, modes: Sequence[str] = DETECTION_MODES) -> FlightResult:
    """Run one case. The result is deterministic."""
    flight = _Flight(case, modes)
    flight.advance(flight.rng.uniform(*BEFORE_FAULT_S))

    # The evidence for the model compares the incident with this sample of the healthy cluster.
    data_plane_pipeline = flight.pipelines.get(DATA_PLANE_MODE)
    healthy_history = ClusterHistory()
    if data_plane_pipeline is not None:
        healthy_history.add(data_plane_pipeline.cluster, is_healthy=True)

    targets = flight.choose_targets()
    component = flight.get_expected_component(targets)
    fault_t = flight.observer.t
    for baseline in flight.baselines.values():
        baseline.mark_fault_start(fault_t)
    undo = flight.stage_fault(targets)
    flight.advance(case.lasts_s)

    # Capture the diagnoses and the evidence while the fault is still active.
    live_rankings = {mode: _rank_first_incident(pipeline, fault_t) for mode, pipeline in flight.pipelines.items()}
    bundle = None
    if data_plane_pipeline is not None:
        bundle = _build_bundle(data_plane_pipeline, fault_t, healthy_history)

    undo()
    flight.advance(AFTER_REVERT_S)

    results_by_mode = {}
    for mode, pipeline in flight.pipelines.items():
        incidents = tuple(
            _build_incident(diagnosed, fault_t)
            for diagnosed in pipeline.diagnosed
            if not is_pd_slow_store_eviction(diagnosed.diagnosis, flight.world)
        )
        results_by_mode[mode] = ModeResult(incidents, live_rankings[mode], pipeline.list_shown(fault_t))
    return FlightResult(
        case=case,
        target=component,
        results_by_mode=results_by_mode,
        baselines={name: baseline.get_guess() for name, baseline in flight.baselines.items()},
        simulated_s=flight.observer.t,
        bundle=bundle,
    )


def is_pd_slow_store_eviction(diagnosis: Diagnosis | ScoredIncident, world: World) -> bool:
    """Return whether the incident correctly reports PD's own eviction of a slow store, which was not injected."""
    evicted_store = world.stores.get(world.pd.schedule.slow_hold.store or 0)
    if evicted_store is None:
        return False
    return diagnosis.fault == FaultType.EVICTION and diagnosis.component == evicted_store.name


def _find_first_incident(pipeline: DiagnosisPipeline, fault_t: float) -> DiagnosedIncident | None:
    """Return the first incident that opened at or after the injection."""
    for diagnosed in pipeline.diagnosed:
        if diagnosed.incident.opened >= fault_t - EARLY_S:
            return diagnosed
    return None


def _build_bundle(pipeline: DiagnosisPipeline, fault_t: float, healthy_history: ClusterHistory) -> Bundle | None:
    diagnosed = _find_first_incident(pipeline, fault_t)
    if diagnosed is None:
        return None
    return build_bundle(diagnosed.incident, pipeline.cluster, history=healthy_history, impact=diagnosed.impact)


def _rank_first_incident(pipeline: DiagnosisPipeline, fault_t: float) -> Ranking:
    diagnosed = _find_first_incident(pipeline, fault_t)
    return _list_hypotheses(diagnosed) if diagnosed else ()


def _list_hypotheses(diagnosed_incident: DiagnosedIncident) -> Ranking:
    return tuple((h.fault, h.component, h.confidence) for h in diagnosed_incident.diagnosis.hypotheses)


def _build_incident(diagnosed_incident: DiagnosedIncident, fault_t: float) -> ScoredIncident:
    incident = diagnosed_incident.incident
    ended = None if incident.ended is None else round(incident.ended - fault_t, 2)
    detected = {source: round(t - fault_t, 2) for source, t in incident.find_detection_times().items()}
    restarted = (*incident.restarted_before, *incident.components) if incident.restarted_before else ()
    return ScoredIncident(
        opened=round(incident.opened - fault_t, 2),
        began=round(incident.began - fault_t, 2),
        ended=ended,
        detected=detected,
        severity=diagnosed_incident.diagnosis.severity,
        ranked=_list_hypotheses(diagnosed_incident),
        restarted=frozenset(restarted),
    )
