"""Writes a schedule of faults as an experiment file: background faults from the start, and the others in turn."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from console.model.experiment import MAX_DURATION_S
from console.model.fault import InjectionRequest
from console.model.fault_catalogue import BACKGROUND_KINDS
from console.model.oracles import Oracle

from .file_format import EXTENSION_NAME, STALE_READS, build_action

BASELINE_S = 5
REST_S = 5  # between two faults
STEADY_LATENCY_MS = 1000  # An exploration looks for wrong answers, also in a lab that is slow.
EXPIRY_MARGIN_S = 30  # The method reverts a fault before it would expire.
LONE_BACKGROUND_S = 30  # for which background faults run if no other fault follows


def describe_schedule(schedule: Sequence[InjectionRequest]) -> str:
    """Return `kill on tikv1 for 12 s, pause on tikv0 for 20 s, above random-merge`."""
    in_turn = [f"{f.kind} on {f.selector} for {f.duration_s:g} s" for f in schedule if f.kind not in BACKGROUND_KINDS]
    background = " and ".join(fault.kind for fault in schedule if fault.kind in BACKGROUND_KINDS)
    if in_turn and background:
        return f"{', '.join(in_turn)}, above {background}"
    return ", ".join(in_turn) or background


def build_file(
    title: str, schedule: Sequence[InjectionRequest], oracles: Sequence[Oracle], *, stale_reads: bool
) -> dict[str, Any]:
    """Return the experiment file of a schedule. Each fault above the background is reverted before the next."""
    method = _build_method(schedule)
    block = {
        "name": EXTENSION_NAME,
        "experiment_type": "Infrastructure",
        "target_component": schedule[-1].selector,
        "hypothesis": "When these faults follow each other, the system should lose no write and answer no stale read.",
        "environment": "test",
        "blast_radius": {"max_targets": 1},
        "duration": sum(step["pauses"]["after"] for step in method),
        "baseline_s": BASELINE_S,
        "steady_state": {"latency_ms": STEADY_LATENCY_MS},
        "consistency": STALE_READS if stale_reads else True,
        "rollback_plan": ["revert the injections and verify it", "wait for steady state"],
        "success_criteria": ["violations = 0", *(f"{oracle} = 0" for oracle in oracles)],
    }
    return {
        "title": title,
        "description": "A schedule of `experiment explore`. On a real cluster it repeats the faults, not the result.",
        "method": method,
        "rollbacks": [build_action("put-everything-back", "revert_all")],
        "runtime": {"rollbacks": {"strategy": "always"}},
        "extensions": [block],
    }


def _build_method(schedule: Sequence[InjectionRequest]) -> list[dict[str, Any]]:
    in_turn = [fault for fault in schedule if fault.kind not in BACKGROUND_KINDS]
    background = [fault for fault in schedule if fault.kind in BACKGROUND_KINDS]
    method = [_build_injection(str(fault.kind), fault, MAX_DURATION_S, held_s=0) for fault in background]
    if method:
        method[-1]["pauses"] = {"after": REST_S if in_turn else LONE_BACKGROUND_S}
    for number, fault in enumerate(in_turn, 1):
        held_s = fault.duration_s or 0.0
        method.append(_build_injection(f"{fault.kind}-{number}", fault, held_s + EXPIRY_MARGIN_S, held_s))
        if number < len(in_turn):
            revert = build_action(f"revert-{number}", "revert", {"kind": str(fault.kind)})
            method.append(revert | {"pauses": {"after": REST_S}})
    return method


def _build_injection(name: str, fault: InjectionRequest, expires_s: float, held_s: float) -> dict[str, Any]:
    arguments = {"kind": str(fault.kind), "target": fault.selector, "duration": expires_s}
    return build_action(name, "inject", arguments) | {"pauses": {"after": held_s}}
