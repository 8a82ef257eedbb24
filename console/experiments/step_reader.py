"""Reads the method and rollbacks of an experiment file into validated steps."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from console.model.experiment import (
    MAX_DURATION_S,
    Step,
)
from console.model.fault_types import FAULTS
from console.util.input.shapes import read_list, read_mapping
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
        raw_steps = read_list(self.data.get("method"))
        read_steps = [self._read_step(n, raw_step) for n, raw_step in enumerate(raw_steps)]
        steps, errors = load_ramp.mark_peaks(read_steps)
        for n, message in errors.items():
            self.add_problem(f"method/{n}/provider/arguments/{load_ramp.PERCENT_ARGUMENT}", message)
        return tuple(step for step in steps if step is not None)

    def _read_step(self, n: int, raw_step: Any, part: str = "method") -> Step | None:
        path = f"{part}/{n}"
        raw = self._resolve_reference(path, raw_step)
        provider = raw.get("provider") if isinstance(raw, dict) else None
        if not isinstance(raw, dict) or not isinstance(provider, dict) or not raw.get("name"):
            self.add_problem(path, "an activity requires a type, a name and a provider, or a ref to another activity")
            return None
        pauses = _read_pauses(self.substitution(raw.get("pauses")))
        if pauses is None:
            self.add_problem(f"{path}/pauses", "before and after must be numbers of seconds")
            return None

        before, after = pauses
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
        for activity in (*read_list(self.data.get("method")), *read_list(probes)):
            if isinstance(activity, dict) and activity.get("name") == raw_step["ref"]:
                overrides = {name: value for name, value in raw_step.items() if name != "ref"}
                return {**activity, **overrides}
        self.add_problem(path, f"ref {raw_step['ref']!r}: activity not found")
        return {"name": "?", "provider": {}}  # A placeholder that causes no further problems.

    def read_rollbacks(self) -> tuple[Step, ...]:
        """Return the rollback steps that call third-party activities.

        Rollbacks that call the console's own actions are omitted, because a run reverts its injections automatically.
        """
        steps = []
        for n, raw_step in enumerate(read_list(self.data.get("rollbacks"))):
            step = self._read_step(n, raw_step, "rollbacks")
            if step is not None and step.raw["provider"].get("module") != ACTIONS_MODULE:
                steps.append(step)
        return tuple(steps)

    def _read_injection(self, path: str, step: Step, arguments: Any) -> Step | None:
        path = f"{path}/provider/arguments"
        if not isinstance(arguments, dict):
            self.add_problem(path, "expected a mapping with kind and target")
            return None
        kind = arguments.get("kind")
        fault = FAULTS.get(str(kind))
        if fault is None:
            self.add_problem(f"{path}/kind", f"unknown fault type {kind!r}; see `chaos-console faults`")
            return None
        params = self._read_params(f"{path}/params", fault.kind, arguments.get("params"))

        duration = read_quantity(arguments.get("duration"), "s")
        is_valid_duration = isinstance(duration, (int, float)) and 1 <= duration <= MAX_DURATION_S
        if duration is not None and not is_valid_duration:
            message = f"{duration!r} is not a number of seconds from 1 to {MAX_DURATION_S:g}"
            self.add_problem(f"{path}/duration", message)
            return None

        target = str(arguments.get("target") or self.default_target)
        percent, message = load_ramp.read_percent(fault.kind, arguments)
        if message:
            self.add_problem(f"{path}/{load_ramp.PERCENT_ARGUMENT}", message)
        if percent is not None:
            params["rate"] = load_ramp.MIN_RATE  # Placeholder until the peak is known.
        seconds = None if duration is None else float(duration)
        return replace(step, kind=fault.kind, target=target, params=params, duration_s=seconds, percent=percent)

    def _read_params(self, path: str, kind: str, raw_params: Any) -> dict[str, Any]:
        """Return a fault's parameters, with values such as `100ms` converted to numbers. Reports invalid ones."""
        if not raw_params:
            return {}
        if not isinstance(raw_params, dict):
            self.add_problem(path, "must be a mapping of names to numbers, such as {delay: 200}")
            return {}
        accepted = {parameter.name: parameter for parameter in FAULTS[kind].params}
        params = dict(raw_params)
        for name, value in raw_params.items():
            if name in accepted:
                params[name] = read_quantity(value, accepted[name].unit)

        for name, value in params.items():
            if name not in accepted or not isinstance(value, (int, float)):
                self.add_problem(path, f"{kind} accepts these numeric parameters: {', '.join(accepted) or 'none'}")
            elif message := accepted[name].check(float(value)):
                self.add_problem(f"{path}/{name}", message)
        return params


def read_quantity(value: Any, unit: str) -> Any:
    """Parse a string with a unit into a number. Other values are returned unchanged for later validation."""
    try:
        return parse_quantity(value, unit) if isinstance(value, str) else value
    except ValueError:
        return value


def _read_pauses(pauses: Any) -> tuple[float, float] | None:
    """Return the seconds to pause before and after an activity, or None if they are invalid."""
    if pauses is None:
        return 0.0, 0.0
    if not isinstance(pauses, dict):
        return None
    before = _read_seconds(pauses.get("before"))
    after = _read_seconds(pauses.get("after"))
    if before is None or after is None:
        return None
    return before, after


def _read_seconds(value: Any) -> float | None:
    if value is None:
        return 0.0
    if isinstance(value, str):  # For example, from an environment variable.
        try:
            value = float(value)
        except ValueError:
            return None
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return None
    return float(value) if value >= 0 else None
