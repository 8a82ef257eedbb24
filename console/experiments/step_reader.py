"""Reads the method and rollbacks of an experiment file into validated steps."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from console.boundary.shapes import read_mapping
from console.model.experiment import (
    MAX_DURATION_S,
    Step,
)
from console.model.fault_catalogue import FAULTS
from console.util.quantity import parse_quantity
from console.util.structs import replace

from . import load_ramp
from .file_format import (
    ACTIONS_MODULE,
)
from .substitution import Substitution


@dataclass(kw_only=True)
class StepReader:
    """Reads the activities of one file. It reports each problem and continues with the next activity."""

    data: Mapping[str, Any]
    default_target: str
    substitution: Substitution
    add_problem: Callable[[str, str], None]  # Called with the field path and the message.

    def read_method(self) -> tuple[Step, ...]:
        method = self.data.get("method")
        read_steps = [
            self._read_step(n, raw_step) for n, raw_step in enumerate(method if isinstance(method, list) else ())
        ]
        steps, wrong = load_ramp.mark_peaks(read_steps)
        for n, message in wrong.items():
            self.add_problem(f"method/{n}/provider/arguments/{load_ramp.PERCENT_ARGUMENT}", message)
        return tuple(step for step in steps if step is not None)

    def _read_step(self, n: int, raw_step: Any, part: str = "method") -> Step | None:
        path = f"{part}/{n}"
        raw = self._resolve_reference(path, raw_step)
        provider = raw.get("provider") if isinstance(raw, dict) else None
        if not isinstance(raw, dict) or not isinstance(provider, dict) or not raw.get("name"):
            self.add_problem(path, "an activity requires a type, a name and a provider, or a ref to another activity")
            return None
        pauses = self.substitution(raw.get("pauses"))
        pauses = {} if pauses is None else pauses
        before, after = (
            _read_seconds(pauses.get(k)) if isinstance(pauses, dict) else None for k in ("before", "after")
        )
        if before is None or after is None:
            self.add_problem(f"{path}/pauses", "before and after must be numbers of seconds")
            return None
        own_function = provider.get("func") if provider.get("module") == ACTIONS_MODULE else ""
        step = Step(
            str(raw["name"]), raw, before_s=before, after_s=after, reverts=own_function == "revert_all", path=path
        )
        if own_function == "revert":
            return self._read_revert(path, step, self.substitution(provider.get("arguments")))
        if own_function != "inject":
            return step
        return self._read_injection(path, step, self.substitution(provider.get("arguments")) or {})

    def _read_revert(self, path: str, step: Step, arguments: Any) -> Step | None:
        kind = str(read_mapping(arguments).get("kind"))
        if kind not in FAULTS:
            self.add_problem(f"{path}/provider/arguments", "expected the fault type to revert, such as {kind: kill}")
            return None
        return replace(step, reverts=True, reverted_kind=kind)

    def _resolve_reference(self, path: str, raw_step: Any) -> Any:
        """Resolve `{ref: NAME}` to the named activity in the method or the hypothesis."""
        if not isinstance(raw_step, dict) or "ref" not in raw_step:
            return raw_step
        hypothesis = self.data.get("steady-state-hypothesis")
        probes = hypothesis.get("probes") if isinstance(hypothesis, dict) else None
        method = self.data.get("method")
        activities = [*(method if isinstance(method, list) else ()), *(probes if isinstance(probes, list) else ())]
        activity = next((a for a in activities if isinstance(a, dict) and a.get("name") == raw_step["ref"]), None)
        if activity is None:
            self.add_problem(path, f"ref {raw_step['ref']!r}: activity not found")
            return {"name": "?", "provider": {}}
        return {**activity, **{k: v for k, v in raw_step.items() if k != "ref"}}

    def read_rollbacks(self) -> tuple[Step, ...]:
        """Return the third-party rollbacks. The protocol reverts the console's injections itself."""
        listed_rollbacks = self.data.get("rollbacks")
        steps = [
            self._read_step(n, raw_step, "rollbacks")
            for n, raw_step in enumerate(listed_rollbacks if isinstance(listed_rollbacks, list) else ())
        ]
        return tuple(s for s in steps if s is not None and s.raw["provider"].get("module") != ACTIONS_MODULE)

    def _read_injection(self, path: str, step: Step, arguments: Any) -> Step | None:
        at = f"{path}/provider/arguments"
        if not isinstance(arguments, dict):
            self.add_problem(at, "expected a mapping with kind and target")
            return None
        fault = FAULTS.get(str(arguments.get("kind")))
        if fault is None:
            self.add_problem(f"{at}/kind", f"unknown fault type {arguments.get('kind')!r}; see `chaos-console faults`")
            return None
        params = arguments.get("params") or {}
        parameters = {p.name: p for p in fault.params}
        if isinstance(params, dict):
            params = {k: read_quantity(v, parameters[k].unit) if k in parameters else v for k, v in params.items()}
        if isinstance(params, dict):
            for name, value in params.items():
                if name not in parameters or not isinstance(value, (int, float)):
                    self.add_problem(
                        f"{at}/params",
                        (f"{fault.kind} accepts these numeric parameters: {', '.join(parameters) or 'none'}"),
                    )
                elif message := parameters[name].check(float(value)):
                    self.add_problem(f"{at}/params/{name}", message)
        duration = read_quantity(arguments.get("duration"), "s")
        if duration is not None and not (isinstance(duration, (int, float)) and 1 <= duration <= MAX_DURATION_S):
            self.add_problem(f"{at}/duration", f"{duration!r} is not a number of seconds from 1 to {MAX_DURATION_S:g}")
            return None
        target = str(arguments.get("target") or self.default_target)
        percent, message = load_ramp.read_percent(fault.kind, arguments)
        if message:
            self.add_problem(f"{at}/{load_ramp.PERCENT_ARGUMENT}", message)
        given_params = params if isinstance(params, dict) else {}
        if percent is not None:
            given_params = {**given_params, "rate": load_ramp.MIN_RATE}  # Placeholder until the peak is known.
        seconds = None if duration is None else float(duration)
        return replace(step, kind=fault.kind, target=target, params=given_params, duration_s=seconds, percent=percent)


def read_quantity(value: Any, unit: str) -> Any:
    """Parse a string with a unit into a number. Other values are returned unchanged for later validation."""
    try:
        return parse_quantity(value, unit) if isinstance(value, str) else value
    except ValueError:
        return value


def _read_seconds(value: Any) -> float | None:
    if value is None:
        return 0.0
    if isinstance(value, str):  # For example, from an environment variable.
        try:
            value = float(value)
        except ValueError:
            return None
    return float(value) if isinstance(value, (int, float)) and not isinstance(value, bool) and value >= 0 else None
