"""Fuzzes the observation pipeline with mutated recordings.

Each recording passes through the fold, detectors, rules, timeline, health level, measures and model input builder.
"""

from collections.abc import Iterator
from functools import cache
from random import Random
from typing import Any

from hypothesis import strategies as st

from console.model.health.cluster_level import evaluate_level
from console.model.observation import LAB, Observation
from console.model.results.measures import ALL_MEASURES
from console.monitor.diagnose.llm.bundle import build_bundle
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.record import read_record
from console.session.sinks import IncidentChanges
from console.session.timeline import Timeline
from console.util.safe_output import clean_structure
from tests.conftest import RECORDS

from .hostile import HOSTILE_STRUCTURES, HOSTILE_VALUES, get_part, list_paths, list_similar, replace_part

SHORT_FLIGHTS = ("steady", "evict_leaders", "overload", "cpu_quota_leader", "kill_pd_leader")
LIVE_FLIGHT = "live_session_grey"  # the only recording that contains every observation type
FREQUENT_KINDS = ("ping", "status", "direct", "leader", "etcd", "tick", "line")
MAX_OBSERVATIONS = 500  # per fuzz input


@cache
def load_flight(name: str) -> tuple[Observation, ...]:
    """Load a recording without the injector's observations. In the long one, frequent types are sampled 1 in 6."""
    seen = (o for o in read_record(RECORDS / f"{name}.jsonl.gz").observations if o.src != LAB)
    return tuple(o for n, o in enumerate(seen) if name != LIVE_FLIGHT or n % 6 == 0 or o.kind not in FREQUENT_KINDS)


def generate_flights() -> st.SearchStrategy[dict[str, Any]]:
    """Generate inputs from random seeds, which finds more defects here than Hypothesis's mutation of earlier inputs."""
    return st.integers(0, 2**62).map(build_flight)


def build_flight(seed: int) -> dict[str, Any]:
    """Build a fuzz input that describes how to mutate part of a recording.

    Each item in `changes` is `[src, kind, first, count, path, value]`. Each item in `jumps` is a clock jump,
    `[observation index, seconds]`.
    """
    chance = Random(seed)
    name = chance.choice((*SHORT_FLIGHTS, *[LIVE_FLIGHT] * 5))
    start = chance.randint(0, max(0, len(load_flight(name)) - MAX_OBSERVATIONS))
    span = load_flight(name)[start : start + MAX_OBSERVATIONS]
    by_kind: dict[str, list[int]] = {}
    for n, obs in enumerate(span):
        by_kind.setdefault(obs.kind.partition("/")[0], []).append(n)
    changes = []
    for _ in range(chance.randint(1, 60)):
        at = chance.choice(by_kind[chance.choice(sorted(by_kind))])
        obs = span[at]
        place = chance.choice(list(list_paths(obs.data)))
        new = chance.choice(
            list_similar(get_part(obs.data, place)) if chance.random() < 0.7 else (*HOSTILE_VALUES, *HOSTILE_STRUCTURES)
        )
        changes.append([obs.src, obs.kind, at, chance.choice((1, 2, 5, 100)), list(place), new])
    seconds = (1e-9, 0.3, 5.0, 100.0, 1e6)
    jumps = [[chance.randrange(len(span)), chance.choice(seconds)] for _ in range(chance.randint(0, 2))]
    return {
        "name": name, "start": start, "blind": chance.random() < 0.5, "sparse": chance.random() < 0.5,
        "changes": changes, "jumps": jumps,
    }  # fmt: skip


def shrink_flight(flight: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield each variant of the input with one change or jump removed."""
    for what in ("jumps", "changes"):
        for n in range(len(flight[what])):
            yield {**flight, what: flight[what][:n] + flight[what][n + 1 :]}


def run_flight(flight: dict[str, Any]) -> None:
    """Apply the mutations and process the observations as a session would."""
    watch, timeline, incidents = (
        DiagnosisPipeline(blind=flight["blind"], sparse=flight["sparse"]),
        Timeline(),
        IncidentChanges(),
    )
    left = [list(c) for c in flight["changes"]]
    jumps, late = dict(map(tuple, flight["jumps"])), 0.0
    for n, obs in enumerate(load_flight(flight["name"])[flight["start"] : flight["start"] + MAX_OBSERVATIONS]):
        late += jumps.get(n, 0.0)
        data = obs.data
        for change in left:
            src, kind, begin, count, place, value = change
            if (src, kind) == (obs.src, obs.kind) and n >= begin and count > 0:
                data = replace_part(data, place, value)
                change[3] -= 1
        seen = Observation(obs.t + late, obs.src, obs.kind, clean_structure(data, 16_000))
        if flight["sparse"]:
            watch.advance(seen.t)
        watch.feed(seen)
        timeline.observe(seen, watch.cluster, watch.measure_impact)
        for event in incidents.find_changes(seen.t, (j.incident for j in watch.diagnosed)):
            timeline.take(event)
        if n % 50 == 0:
            check_cluster(watch)
    check_cluster(watch)
    assert not watch.detection.failed_parts, [watch.cluster.sources[n].error for n in watch.detection.failed_parts]


def check_cluster(watch: DiagnosisPipeline) -> None:
    """Evaluate the health level, measures and model input on the current cluster state."""
    evaluate_level(watch.cluster, tuple(j.incident for j in watch.diagnosed))
    for measure in ALL_MEASURES:
        measure.read_cluster(watch.cluster)
    for diagnosed in watch.diagnosed[-1:]:
        build_bundle(diagnosed.incident, watch.cluster)
