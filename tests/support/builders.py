"""Builders for structs with many required fields, so that a test names only the fields it cares about."""

from collections.abc import Sequence
from typing import Any

from console.experiments.criterion_metrics import RunMeasures
from console.model.clients.workload import TrafficSample
from console.model.experiment import Sample
from console.model.servers.state import PdStore
from console.storage.drill_attempts import Attempt
from console.storage.tickets import IncidentSnapshot


def build_pd_store(store_id: int, address: str, **fields: Any) -> PdStore:
    """Build a store as PD reports it. By default, it is up and has the lowest slow score."""
    defaults = {"state": "Up", "last_heartbeat_ns": None, "leaders": 4, "regions": 12, "slow_score": 1}
    return PdStore(store_id, address, **(defaults | fields))


def build_traffic(*, t: float, ops: float, seconds: float = 1.0, **fields: Any) -> TrafficSample:
    """Build a sample of `ops` operations per second that ends at `t`. By default, it has no errors or latencies."""
    defaults = {"count": int(ops * seconds), "mean_us": None, "errors": 0, "p99_us": None}
    return TrafficSample(t=t, seconds=seconds, ops=ops, **(defaults | fields))


def build_run_measures(samples: Sequence[Sample], **fields: Any) -> RunMeasures:
    """Build the measurements of an experiment run that had no incidents."""
    return RunMeasures(samples, detection_s=None, recovery_s=None, incidents=0, affected=0, **fields)


def build_exit_incident(component: str, *, mode: str = "LIVE", **fields: Any) -> IncidentSnapshot:
    """Build a critical, undiagnosed incident in which `component` exited."""
    return IncidentSnapshot("lab", "lab", mode, component, "exited", "critical", evidence=[], diagnosis={}, **fields)


def build_attempt(who: str, *, points: int, **fields: Any) -> Attempt:
    """Build a learner's attempt at a drill."""
    defaults = {"drill": "dead-store", "level": 1, "seed": 1, "hints": 0, "seconds": 20.0, "answer": ""}
    return Attempt(who, points=points, **(defaults | fields))
