"""Reads the hypothesis and rollback strategies from a file's `runtime` block, and applies command-line overrides."""

from collections.abc import Mapping, Sequence
from typing import Any

from console.model.experiment import HYPOTHESIS_STRATEGIES, ROLLBACK_STRATEGIES, Runtime, Step
from console.util.formatting import find_nearest

FieldProblem = tuple[str, str]
_BY_OLD_NAME = {"continously": "continuously"}  # Chaos Toolkit still accepts this misspelling.
_FREQUENCY_S = (0.1, 600.0)


def read_runtime(data: Mapping[str, Any], overrides: Mapping[str, Any]) -> tuple[Runtime, list[FieldProblem]]:
    """Return the runtime settings and any errors in the `runtime` block.

    Args:
        overrides: `Runtime` fields from the command line, which take precedence over the file.
    """
    wrong: list[FieldProblem] = []
    block = _read_mapping(data.get("runtime"), "runtime", wrong)
    hypothesis = _read_mapping(block.get("hypothesis"), "runtime/hypothesis", wrong)
    rollbacks = _read_mapping(block.get("rollbacks"), "runtime/rollbacks", wrong)
    at = "runtime/hypothesis"
    named_strategies = {
        "hypothesis": _read_strategy(hypothesis, f"{at}/strategy", HYPOTHESIS_STRATEGIES, wrong),
        "rollbacks": _read_strategy(rollbacks, "runtime/rollbacks/strategy", ROLLBACK_STRATEGIES, wrong),
    }
    frequency = hypothesis.get("frequency", 1.0)
    fast = hypothesis.get("fail_fast", False)
    low, high = _FREQUENCY_S
    if isinstance(frequency, bool) or not isinstance(frequency, (int, float)) or not low <= frequency <= high:
        wrong.append((f"{at}/frequency", f"{frequency!r} is not a number of seconds from {low:g} to {high:g}"))
        frequency = 1.0
    if not isinstance(fast, bool):
        wrong.append((f"{at}/fail_fast", f"must be true or false, not {fast!r}"))
        fast = False
    given_fields = {k: v for k, v in overrides.items() if v is not None}
    return Runtime(**{**named_strategies, "frequency_s": float(frequency), "fail_fast": fast, **given_fields}), wrong


def _read_mapping(value: Any, path: str, problems: list[FieldProblem]) -> Mapping[str, Any]:
    if value is None:
        return {}
    if not isinstance(value, Mapping):
        problems.append((path, f"expected a mapping, not {value!r}"))
        return {}
    return value


def _read_strategy(
    block: Mapping[str, Any], path: str, allowed_values: Sequence[str], problems: list[FieldProblem]
) -> str:
    value = block.get("strategy")
    value = "default" if value is None else _BY_OLD_NAME.get(str(value), value)
    if value in allowed_values:
        return str(value)
    nearest_name = find_nearest(str(value), allowed_values)
    hint = f"; did you mean {nearest_name}?" if nearest_name else ""
    problems.append((path, f"{value!r} is not one of {', '.join(allowed_values)}{hint}"))
    return "default"


def is_dry(activity: Mapping[str, Any], dry: str) -> bool:
    """Return whether a dry run skips this activity.

    Args:
        dry: The mode, as for `chaos run --dry`. Empty for a real run.
    """
    if "dry" in activity:  # chaoslib never skips an activity that has its own `dry` field.
        return False
    if dry == "actions":
        return activity.get("type") == "action"
    if dry == "probes":
        return activity.get("type") == "probe"
    return dry == "activities"


def get_pauses(step: Step, dry: str) -> tuple[float, float]:
    """Return the seconds to pause before and after a step.

    Both are 0 if the dry-run mode is `pause`, or if the dry run skips this step.
    """
    return (0.0, 0.0) if dry == "pause" or is_dry(step.raw, dry) else (step.before_s, step.after_s)
