"""Evaluates diagnosis on seeded random fault sequences, paced like a live demo.

Sequences include gaps of 0 to 30s, overlapping faults, repeated faults on one component, and unexpected crashes.

An "act" is the name under which `ACT_BY_NAME` simulates a fault. It equals the fault type, except for `crash`.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from functools import partial
from itertools import product
from random import Random
from statistics import fmean, median

from msgspec import Struct

from console.model.clients.workload import TrafficSample
from console.model.fault_types import LOAD_FAULTS
from console.model.observation import Observation
from console.model.vocabulary import FaultType
from console.monitor.diagnose.confidence import SURE_CONFIDENCE
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World

from .figures import (
    SequenceFigures,
)
from .flight import AFTER_REVERT_S, BEFORE_FAULT_S, WARMUP_S, is_pd_slow_store_eviction
from .matching import ExpectedFault, ScoredIncident, find_match, rank_by_onset
from .simulated_observer import SimObserver
from .staged_faults import ACT_BY_NAME

FAULTS_PER_SEQUENCE = 6
GAPS_S = (0.0, 30.0)
LASTS_S = (15.0, 30.0)
PAIR_DELAYS_S = (0.0, 10.0)
PAIR_SHARE = 0.25
SAME_COMPONENT_SHARE = 0.4
START_S = 2.0  # minimum time between a container start and the next fault
MAX_START_ERROR_S = 1.0  # onset tolerance for faults that the engine reports
MAX_POLLED_ERROR_S = 5.5  # onset tolerance for PD settings, which are polled every 5s in a healthy cluster
IMPACT_THROUGHPUT = 0.8  # client impact threshold, as a fraction of baseline throughput
IMPACT_SLOWDOWN = 2.0  # client impact threshold, as a multiple of baseline latency

_EXIT_ACTS = ("crash", FaultType.KILL, FaultType.STOP, FaultType.RESTART)
_OUTAGE_ACTS = (*_EXIT_ACTS, FaultType.PAUSE, FaultType.PARTITION)
_SETTING_ACTS = (FaultType.EVICTION, FaultType.STORE_LIMIT)
_EXPLICIT_ACTS = (*_OUTAGE_ACTS, FaultType.CPU, *_SETTING_ACTS)
_ISOLATION_ACTS = (FaultType.ISOLATE_PD, FaultType.ISOLATE_PEERS, FaultType.ISOLATE_CLIENTS, FaultType.FLAPPING)
_SLOWDOWN_ACTS = (FaultType.LATENCY, FaultType.LOSS, FaultType.BANDWIDTH, FaultType.DISK_SLOW)
_ALL_ACTS = (*_EXPLICIT_ACTS, *_ISOLATION_ACTS, *_SLOWDOWN_ACTS, *LOAD_FAULTS)


class FaultClass(Enum):
    """How visible a fault is, which decides how strictly its diagnosis is scored."""

    EXPLICIT = auto()  # the platform or PD reports it, so the onset must be accurate too
    GRAY_WITH_IMPACT = auto()  # it must be inferred from symptoms, and it affects clients
    GRAY_WITHOUT_IMPACT = auto()  # missing it is not a mistake


class SequenceStep(Struct, frozen=True):
    """One fault in a sequence. Times are in seconds on the observer's clock."""

    act: str
    component: str
    began: float
    until: float

    @property
    def expected(self) -> ExpectedFault:
        fault = FaultType.KILL if self.act == "crash" else self.act
        return ExpectedFault((fault,), self.component, self.began, self.until)

    def __str__(self) -> str:
        return f"{self.act} {self.component} from {self.began:.0f} to {self.until:.0f}s"


class SequenceResult(Struct, frozen=True):
    seed: int
    injected: Counter[FaultClass]
    correct: Counter[FaultClass]  # faults that were diagnosed correctly
    unexplained_count: int  # incidents that match no injected fault
    revised_count: int  # incidents whose confident diagnosis changed later
    mistakes: tuple[str, ...]  # one description per mistake
    simulated_s: float


def plan_sequence(seed: int, stores: Sequence[str], members: Sequence[str], client: str) -> list[SequenceStep]:
    """Generate a random fault sequence. Overlapping faults never break quorum, which the guard would reject."""
    rng = Random(f"sequence/{seed}")
    steps: list[SequenceStep] = []
    t = rng.uniform(*BEFORE_FAULT_S)
    while len(steps) < FAULTS_PER_SEQUENCE:
        act = rng.choice(_ALL_ACTS)
        if act in LOAD_FAULTS:
            allowed = [client]
        elif act in _OUTAGE_ACTS:
            allowed = [*stores, *members]
        else:
            allowed = list(stores)

        previous_component = steps[-1].component if steps else ""
        if previous_component in allowed and rng.random() < SAME_COMPONENT_SHARE:
            component = previous_component
        else:
            component = rng.choice(allowed)

        group = [SequenceStep(act, component, t, t + rng.uniform(*LASTS_S))]
        if rng.random() < PAIR_SHARE:
            second_act, second_component = rng.choice(list(_list_partners(group[0], stores, members)))
            began = t + rng.uniform(*PAIR_DELAYS_S)
            group.append(SequenceStep(second_act, second_component, began, began + rng.uniform(*LASTS_S)))
        steps += group

        starts_container = any(step.act in _EXIT_ACTS for step in group)
        min_gap_s = START_S if starts_container else 0.0
        t = max(step.until for step in group) + max(rng.uniform(*GAPS_S), min_gap_s)
    return steps


def _list_partners(
    first_step: SequenceStep, stores: Sequence[str], members: Sequence[str]
) -> Iterator[tuple[str, str]]:
    """Yield the (fault, component) pairs that may overlap with `first_step`."""
    if first_step.component in members:
        yield from product((*_OUTAGE_ACTS, *_SLOWDOWN_ACTS), stores)
        return
    yield from product((FaultType.KILL, FaultType.PAUSE), members)
    if first_step.act in (FaultType.CPU, FaultType.LATENCY, FaultType.DISK_SLOW, *_SETTING_ACTS):
        other_acts = [act for act in (FaultType.PAUSE, FaultType.CPU) if act != first_step.act]
        yield from product(other_acts, stores)


class _Run:
    """A world with its observer and pipeline. Tracks every high-confidence diagnosis made during the run."""

    def __init__(self, seed: int) -> None:
        target_ops = 3000 if seed % 2 == 0 else None  # None is unthrottled
        self.world = World(ClusterSpec(seed=seed, stores=3, regions=12, target=target_ops))
        self.world.advance(WARMUP_S)
        self.pipeline = DiagnosisPipeline()
        self.confident_diagnoses: dict[str, set[tuple[str, str]]] = {}  # (fault, component) by incident ID
        self.observer = SimObserver(self.world, self._feed, style="session")

    def _feed(self, obs: Observation) -> None:
        if self.pipeline.feed(obs) and obs.t > 0:  # at t=0 the observer is still being constructed
            self.observer.note_input()
            for diagnosed in self.pipeline.diagnosed:
                diagnosis = diagnosed.diagnosis
                if diagnosis.confidence >= SURE_CONFIDENCE:
                    history = self.confident_diagnoses.setdefault(diagnosed.incident.id, set())
                    history.add((diagnosis.fault, diagnosis.component))

    def stage_step(self, step: SequenceStep) -> None:
        containers = [c for c in self.world.engine.containers.values() if c.service == step.component]
        undo = ACT_BY_NAME[step.act](self.world, [containers[0]], 1.0)
        self.world.kernel.call_later(step.until - step.began, undo)


def play_sequence(seed: int) -> tuple[list[SequenceStep], _Run]:
    """Run the fault sequence for a seed, and return its steps and the finished run."""
    run = _Run(seed)
    stores = sorted(node.name for node in run.world.stores.values())
    steps = plan_sequence(seed, stores, sorted(run.world.pd.members), run.world.load.container.service)
    for step in steps:
        run.world.kernel.call_later(step.began - run.observer.t, partial(run.stage_step, step))
    run.world.advance(run.world.now + max(step.until for step in steps) + 2 * AFTER_REVERT_S)
    return steps, run


def run_sequence(seed: int) -> SequenceResult:
    """Run and score one sequence. The result depends only on the seed."""
    steps, run = play_sequence(seed)
    unmatched = [_build_incident(each) for each in run.pipeline.diagnosed if not each.incident.is_transient]
    injected = Counter[FaultClass]()
    correct = Counter[FaultClass]()
    mistakes = []
    for step in sorted(steps, key=lambda step: step.act not in _EXPLICIT_ACTS):  # explicit faults are matched first
        match = find_match(step.expected, unmatched, rank_by_onset)
        unmatched = [incident for incident in unmatched if incident is not match]

        fault_class = _classify_fault(step, steps[0].began, run.pipeline.cluster.workload.intervals)
        injected[fault_class] += 1
        if match is not None and _is_diagnosed_correctly(match, step):
            correct[fault_class] += 1
        elif fault_class is not FaultClass.GRAY_WITHOUT_IMPACT:
            description = _describe_incident(match) if match else "no incident"
            mistakes.append(f"{step}: {description}")

    unexplained = [incident for incident in unmatched if not is_pd_slow_store_eviction(incident, run.world)]
    revised = [history for history in run.confident_diagnoses.values() if len(history) > 1]
    mistakes += [f"without a cause: {_describe_incident(incident)}" for incident in unexplained]
    mistakes += [f"confident diagnosis revised: {sorted(map(' '.join, history))}" for history in revised]
    return SequenceResult(
        seed=seed,
        injected=injected,
        correct=correct,
        unexplained_count=len(unexplained),
        revised_count=len(revised),
        mistakes=tuple(mistakes),
        simulated_s=run.observer.t,
    )


def _classify_fault(step: SequenceStep, first_fault_t: float, intervals: Sequence[TrafficSample]) -> FaultClass:
    if step.act in _EXPLICIT_ACTS:
        return FaultClass.EXPLICIT
    if _affects_clients(step, first_fault_t, intervals):
        return FaultClass.GRAY_WITH_IMPACT
    return FaultClass.GRAY_WITHOUT_IMPACT


def _build_incident(diagnosed: DiagnosedIncident) -> ScoredIncident:
    """Score the diagnosis that the user sees, which is `unknown` if the top hypothesis has a low confidence."""
    incident, diagnosis = diagnosed.incident, diagnosed.diagnosis
    ranked = ((diagnosis.fault, diagnosis.component, diagnosis.confidence),)
    return ScoredIncident(incident.opened, incident.began, incident.ended, {}, diagnosis.severity, ranked=ranked)


def _is_diagnosed_correctly(incident: ScoredIncident, step: SequenceStep) -> bool:
    """Return whether the diagnosis names the correct fault type.

    For a fault that the platform or PD reports directly, the incident's start time must also be accurate.
    """
    if not step.expected.accepts_fault(incident.fault):
        return False
    if step.act not in _EXPLICIT_ACTS:
        return True
    max_error_s = MAX_POLLED_ERROR_S if step.act in _SETTING_ACTS else MAX_START_ERROR_S
    return abs(incident.began - step.began) <= max_error_s


def _describe_incident(incident: ScoredIncident) -> str:
    return f"{incident} from {incident.began:.1f}s"


def _affects_clients(step: SequenceStep, first_fault_t: float, intervals: Sequence[TrafficSample]) -> bool:
    """Return whether throughput or latency in the second half of the fault was worse than the baseline."""
    before = [i for i in intervals if i.t < first_fault_t]
    during = [i for i in intervals if (step.began + step.until) / 2 < i.t <= step.until]
    is_throughput_low = fmean(i.ops for i in during) < IMPACT_THROUGHPUT * median(i.ops for i in before)
    mean_us = median(interval.mean_us or 0.0 for interval in during)
    baseline_us = median(interval.mean_us or 0.0 for interval in before)
    return is_throughput_low or mean_us > IMPACT_SLOWDOWN * baseline_us


def summarize_sequences(results: Sequence[SequenceResult]) -> SequenceFigures:
    """Aggregate the results of all sequences. The JSON keys are defined in `figures.py`."""
    injected = Counter[FaultClass]()
    correct = Counter[FaultClass]()
    mistakes = []
    for result in results:
        injected += result.injected
        correct += result.correct
        mistakes += [f"seed {result.seed}: {mistake}" for mistake in result.mistakes]

    def calculate_accuracy(fault_class: FaultClass) -> float:
        return round(correct[fault_class] / max(1, injected[fault_class]), 4)

    return {
        "sequences": len(results),
        "stated": injected[FaultClass.EXPLICIT],
        "stated_right": calculate_accuracy(FaultClass.EXPLICIT),
        "felt": injected[FaultClass.GRAY_WITH_IMPACT],
        "felt_named": calculate_accuracy(FaultClass.GRAY_WITH_IMPACT),
        "left_out": {"no client impact": injected[FaultClass.GRAY_WITHOUT_IMPACT]},
        "left_out_named": correct[FaultClass.GRAY_WITHOUT_IMPACT],
        "without_cause": sum(result.unexplained_count for result in results),
        "renamed": sum(result.revised_count for result in results),
        "mistakes": mistakes,
    }
