"""Evaluates diagnosis on seeded random fault sequences, paced like a live demo.

Sequences include gaps of 0 to 30s, overlapping faults, repeated faults on one component, and unexpected crashes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from random import Random
from statistics import fmean, median

from msgspec import Struct

from console.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.diagnose.rules import SURE_CONFIDENCE
from console.model.cluster import Interval
from console.model.correct_diagnosis import is_correct_diagnosis
from console.model.fault_catalogue import LOAD_FAULTS
from console.model.observation import Observation
from console.model.vocabulary import FaultWord
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from console.tikv.names import WHOLE_PD

from .figures import (
    SequenceFigures,
)
from .flight import AFTER_REVERT_S, BEFORE_FAULT_S, WARMUP_S, is_hold_of_pd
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
MAX_GREY_ERROR_S = 12.0  # an incident with a larger onset error is not matched to the fault
FELT_THROUGHPUT = 0.8  # client impact threshold, as a fraction of baseline throughput
FELT_SLOWDOWN = 2.0  # client impact threshold, as a multiple of baseline latency

_END_ACTS = ("crash", FaultWord.KILL, FaultWord.STOP, FaultWord.RESTART)
_OUTAGE_ACTS = (*_END_ACTS, FaultWord.PAUSE, FaultWord.PARTITION)
_SETTING_ACTS = (FaultWord.EVICTION, FaultWord.STORE_LIMIT)
_STATED_ACTS = (*_OUTAGE_ACTS, FaultWord.CPU, *_SETTING_ACTS)
_CUT_ACTS = (FaultWord.ISOLATE_PD, FaultWord.ISOLATE_PEERS, FaultWord.ISOLATE_CLIENTS, FaultWord.FLAPPING)
_SLOWDOWN_ACTS = (FaultWord.LATENCY, FaultWord.LOSS, FaultWord.BANDWIDTH, FaultWord.DISK_SLOW)
_ALL_ACTS = (*_STATED_ACTS, *_CUT_ACTS, *_SLOWDOWN_ACTS, *LOAD_FAULTS)


class SequenceStep(Struct, frozen=True):
    """One fault in a sequence. Times are in seconds on the observer's clock."""

    act: str
    component: str
    began: float
    until: float

    @property
    def fault(self) -> str:
        """The fault type that a correct diagnosis must name."""
        return FaultWord.KILL if self.act == "crash" else self.act

    def __str__(self) -> str:
        return f"{self.act} {self.component} from {self.began:.0f} to {self.until:.0f}s"


class SequenceResult(Struct, frozen=True):
    """The score of one sequence."""

    seed: int
    # Fault counts (`stated`, `stated_right`, `felt`, `felt_right`, `unfelt`, `unfelt_right`) and incident counts
    # (`without_cause`, `renamed`).
    counts: Counter[str]
    mistakes: tuple[str, ...]  # one description per mistake
    simulated_s: float


def plan_sequence(seed: int, stores: Sequence[str], members: Sequence[str], client: str) -> list[SequenceStep]:
    """Generate a random fault sequence. Overlapping faults never break quorum, which the guard would reject."""
    chance = Random(f"sequence/{seed}")
    steps: list[SequenceStep] = []
    t = chance.uniform(*BEFORE_FAULT_S)
    while len(steps) < FAULTS_PER_SEQUENCE:
        act = chance.choice(_ALL_ACTS)
        last = steps[-1].component if steps else ""
        if act in LOAD_FAULTS:
            allowed = [client]
        elif act in _OUTAGE_ACTS:
            allowed = [*stores, *members]
        else:
            allowed = list(stores)
        name = last if last in allowed and chance.random() < SAME_COMPONENT_SHARE else chance.choice(allowed)
        group = [SequenceStep(act, name, t, t + chance.uniform(*LASTS_S))]
        if chance.random() < PAIR_SHARE:
            second = chance.choice(list(_list_partners(group[0], stores, members)))
            began = t + chance.uniform(*PAIR_DELAYS_S)
            group.append(SequenceStep(*second, began, began + chance.uniform(*LASTS_S)))
        steps += group
        is_starting = any(step.act in _END_ACTS for step in group)
        least_gap_s = START_S if is_starting else 0.0
        t = max(step.until for step in group) + max(chance.uniform(*GAPS_S), least_gap_s)
    return steps


def _list_partners(
    first_step: SequenceStep, stores: Sequence[str], members: Sequence[str]
) -> Iterator[tuple[str, str]]:
    """Yield the (fault, component) pairs that may overlap with `first_step`."""
    if first_step.component in members:
        yield from ((act, name) for act in (*_OUTAGE_ACTS, *_SLOWDOWN_ACTS) for name in stores)
        return
    yield from ((act, name) for act in (FaultWord.KILL, FaultWord.PAUSE) for name in members)
    if first_step.act in (FaultWord.CPU, FaultWord.LATENCY, FaultWord.DISK_SLOW, *_SETTING_ACTS):
        yield from ((act, name) for act in (FaultWord.PAUSE, FaultWord.CPU) if act != first_step.act for name in stores)


class _Run:
    """A world with its observer and pipeline. Tracks every high-confidence diagnosis made during the run."""

    def __init__(self, seed: int) -> None:
        self.world = World(ClusterSpec(seed=seed, stores=3, regions=12, target=(3000, None)[seed % 2]))
        self.world.advance(WARMUP_S)
        self.pipeline = DiagnosisPipeline()
        self.sure_names: dict[str, set[tuple[str, str]]] = {}
        self.observer = SimObserver(self.world, self._feed, style="session")

    def _feed(self, obs: Observation) -> None:
        if self.pipeline.feed(obs) and obs.t > 0:  # at t=0 the observer is still being constructed
            self.observer.note_input()
            for j in self.pipeline.diagnosed:
                if j.diagnosis.confidence >= SURE_CONFIDENCE:
                    self.sure_names.setdefault(j.incident.id, set()).add((j.diagnosis.fault, j.diagnosis.component))

    def stage_step(self, step: SequenceStep) -> None:
        target = next(c for c in self.world.engine.containers.values() if c.service == step.component)
        undo = ACT_BY_NAME[step.act](self.world, [target], 1.0)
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
    left = [j for j in run.pipeline.diagnosed if not j.incident.flicker]
    counts = Counter[str]()
    mistakes = []
    for step in sorted(steps, key=lambda step: step.act not in _STATED_ACTS):
        near = [j for j in left if _is_about(j, step)]
        correct = [
            diagnosed_incident
            for diagnosed_incident in near
            if is_correct_diagnosis(diagnosed_incident.diagnosis.fault, step.fault)
        ]
        reported = next(iter(correct or near), None)
        left = [j for j in left if j is not reported]
        is_named = reported is not None and is_correct_diagnosis(reported.diagnosis.fault, step.fault)
        if step.act in _STATED_ACTS:
            limit_s = MAX_POLLED_ERROR_S if step.act in _SETTING_ACTS else MAX_START_ERROR_S
            kind = "stated"
            is_right = is_named and reported is not None and abs(reported.incident.began - step.began) <= limit_s
        else:
            is_felt = _affects_clients(step, steps[0].began, run.pipeline.cluster.workload.intervals)
            kind = "felt" if is_felt else "unfelt"
            is_right = is_named
        counts.update((kind, f"{kind}_right") if is_right else (kind,))
        if not is_right and kind != "unfelt":
            mistakes.append(f"{step}: {_describe_incident(reported) if reported else 'no incident'}")
    left = [j for j in left if not is_hold_of_pd(j, run.world)]
    renamed = [names for names in run.sure_names.values() if len(names) > 1]
    counts.update(without_cause=len(left), renamed=len(renamed))
    mistakes += [f"without a cause: {_describe_incident(j)}" for j in left]
    mistakes += [f"confident diagnosis revised: {sorted(map(' '.join, names))}" for names in renamed]
    return SequenceResult(seed, counts, tuple(mistakes), run.observer.t)


def _is_about(diagnosed_incident: DiagnosedIncident, step: SequenceStep) -> bool:
    is_there = diagnosed_incident.diagnosis.component in (step.component, "cluster", WHOLE_PD)
    return is_there and abs(diagnosed_incident.incident.began - step.began) <= MAX_GREY_ERROR_S


def _describe_incident(diagnosed_incident: DiagnosedIncident) -> str:
    d = diagnosed_incident.diagnosis
    return f"{d.fault} {d.component} ({d.confidence:.2f}) from {diagnosed_incident.incident.began:.1f}s"


def _affects_clients(step: SequenceStep, first_fault_t: float, intervals: Sequence[Interval]) -> bool:
    """Return whether throughput or latency in the second half of the fault was worse than the baseline."""
    before = [i for i in intervals if i.t < first_fault_t]
    during = [i for i in intervals if (step.began + step.until) / 2 < i.t <= step.until]
    is_fewer = fmean(i.ops for i in during) < FELT_THROUGHPUT * median(i.ops for i in before)
    mean_us = median(interval.mean_us or 0.0 for interval in during)
    baseline_us = median(interval.mean_us or 0.0 for interval in before)
    return is_fewer or mean_us > FELT_SLOWDOWN * baseline_us


def summarize_sequences(results: Sequence[SequenceResult]) -> SequenceFigures:
    """Aggregate the results of all sequences. Gray faults without client impact are excluded from `felt_named`."""
    counts = sum((r.counts for r in results), Counter[str]())
    return {
        "sequences": len(results),
        "stated": counts["stated"],
        "stated_right": round(counts["stated_right"] / max(1, counts["stated"]), 4),
        "felt": counts["felt"],
        "felt_named": round(counts["felt_right"] / max(1, counts["felt"]), 4),
        "left_out": {"no client impact": counts["unfelt"]},
        "left_out_named": counts["unfelt_right"],
        "without_cause": counts["without_cause"],
        "renamed": counts["renamed"],
        "mistakes": [f"seed {r.seed}: {line}" for r in results for line in r.mistakes],
    }
