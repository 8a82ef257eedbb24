"""Extracts the injected faults from a recording, as the ground truth for scoring diagnoses."""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from msgspec import Struct, field

from console.model.observation import LAB, Observation
from console.model.vocabulary import FaultType
from console.tikv.names import extract_service_name
from console.util.structs import replace

# Maps the raw shell commands that lab injectors record to fault types.
_FAULT_PATTERNS: tuple[tuple[str, FaultType], ...] = (
    (r"docker kill\b", FaultType.KILL),
    (r"docker stop\b", FaultType.STOP),
    (r"docker pause\b", FaultType.PAUSE),
    (r"docker restart\b", FaultType.RESTART),
    (r"network disconnect\b", FaultType.PARTITION),
    (r"update\b.*--cpu", FaultType.CPU),
    (r"update\b.*--memory", FaultType.MEMORY),
    (r"netem.*loss|statistic.*probability", FaultType.LOSS),
    (r"netem.*delay|NFQUEUE", FaultType.LATENCY),
    (r"\btbf\b|\bhtb\b", FaultType.BANDWIDTH),
    (r"leader/(resign|transfer)", FaultType.LEADER_TRANSFER),
)
_INSTANCE_NAME = re.compile(r"(pd|tikv)\d+|ycsb")
# The `RecordedInjection` time fields that each observation kind sets, unless they are already set.
_TIMES_BY_KIND = {"injected": ("applied",), "revert": ("ended",), "reverted": ("ended", "removed")}


class RecordedInjection(Struct, frozen=True):
    fault: str | None
    target: str | None
    began: float  # seconds on the recording's clock
    ended: float | None = None  # None if the recording ends first
    command: str = ""  # the raw command, if that is all that was recorded
    details: Mapping[str, Any] = field(default_factory=dict)  # the payload, if it is an object
    applied: float | None = None  # when the injection completed
    removed: float | None = None  # when the revert completed


def list_injections(observations: Iterable[Observation]) -> tuple[RecordedInjection, ...]:
    """Return the successful injections in a recording, in start order.

    A revert ends the injection with the same ID. Without IDs, it ends the oldest active injection.
    """
    injections: list[RecordedInjection] = []
    ids: list[Any] = []  # parallel to `injections`
    for obs in observations:
        if obs.src != LAB:
            continue
        details = obs.data if isinstance(obs.data, Mapping) else {}
        if "failed" in details:
            continue
        injection_id = details.get("id")
        if obs.kind == "inject":
            injections.append(_parse_injection(obs))
            ids.append(injection_id)
            continue
        for field_name in _TIMES_BY_KIND.get(obs.kind, ()):
            for index, injection in enumerate(injections):
                if ids[index] == injection_id and getattr(injection, field_name) is None:
                    change: dict[str, Any] = {field_name: round(obs.t, 2)}
                    injections[index] = replace(injection, **change)
                    break
    return tuple(injections)


def _parse_injection(obs: Observation) -> RecordedInjection:
    began = round(obs.t, 2)
    if isinstance(obs.data, Mapping):
        fault = obs.data.get("kind", obs.data.get("fault"))
        return RecordedInjection(fault, obs.data.get("target"), began, details=obs.data)

    command = str(obs.data)
    fault = _find_fault(command)
    services = [extract_service_name(word) for word in command.split() if _INSTANCE_NAME.search(word)]
    target = services[-1] if services else None
    if fault is FaultType.PAUSE and target is not None and "ycsb" in target:
        fault = FaultType.CLIENT_PAUSED
    return RecordedInjection(fault, target, began, command=command)


def _find_fault(command: str) -> FaultType | None:
    for pattern, fault in _FAULT_PATTERNS:
        if re.search(pattern, command):
            return fault
    return None
