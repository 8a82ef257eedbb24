"""Builds the variants of an experiment for a matrix of targets, durations and parameters; each is checked. Pure."""

from __future__ import annotations

import copy
import itertools
from collections.abc import Mapping, Sequence
from typing import Any

from console.faults.fault_catalogue import FAULTS
from console.model.campaign import Axes, format_item_name
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment

from .parser import ExperimentDocument, FileProblem
from .validation import EXTENSION_NAME, check_experiment

TARGET_AXIS, DURATION_AXIS = "target", "duration"


class AxisError(ValueError):
    """An axis that the experiment does not have, or a value that it cannot take; the message is one line."""

    def __init__(self, sentence: str, exit_code: ExitCode = ExitCode.USAGE, code: str = "INVALID") -> None:
        super().__init__(sentence)
        self.exit_code, self.code = exit_code, code


def list_combinations(matrix: Mapping[str, Sequence[Any]]) -> list[dict[str, Any]]:
    """Return every combination, the last axis changing fastest; a single empty one if there are no axes."""
    return [dict(zip(matrix, values, strict=True)) for values in itertools.product(*matrix.values())]


def build_variant(e: Experiment, axes: Axes) -> Experiment:
    """Return the experiment with these axes set. Raises AxisError."""
    if not axes:
        return e
    raw: dict[str, Any] = copy.deepcopy(dict(e.raw))
    for axis, value in axes.items():
        _set_axis(e, raw, axis, value)
    # The title is its own: the result of a variant must not count for the whole experiment, in trends or for widening.
    raw["title"] = f"{e.title} [{format_item_name('', axes).strip()}]"
    checked = check_experiment(ExperimentDocument(e.source, raw))
    if isinstance(checked, Experiment):
        return checked
    raise _build_axis_error(checked)


def _build_axis_error(problems: list[FileProblem]) -> AxisError:
    worst = problems[0]
    return AxisError(f"{worst.field}: {worst.said}", worst.exit_code, worst.code)


def _set_axis(e: Experiment, raw: dict[str, Any], axis: str, value: Any) -> None:
    injecting = [a["provider"]["arguments"] for s, a in zip(e.method, raw["method"], strict=True) if s.injects]
    block = next(b for b in raw["extensions"] if isinstance(b, dict) and b.get("name") == EXTENSION_NAME)
    if not injecting:
        raise AxisError(f"{axis}: {e.name} injects nothing, so nothing can vary")
    if axis == TARGET_AXIS:
        if len({s.target for s in e.method if s.injects}) > 1:
            raise AxisError(f"{axis}: {e.name} has several targets, so one name cannot stand for them")
        block["target_component"] = value
        for arguments in injecting:
            arguments["target"] = value
    elif axis == DURATION_AXIS:
        if len(injecting) > 1:
            raise AxisError(f"{axis}: {e.name} injects {len(injecting)} times, so its pauses determine the duration")
        block["duration"] = injecting[0]["duration"] = value
    else:
        _set_parameter(e, injecting, axis, value)


def _set_parameter(e: Experiment, injecting: list[dict[str, Any]], axis: str, value: Any) -> None:
    having_parameter = [a for a in injecting if any(p.name == axis for p in FAULTS[str(a["kind"])].params)]
    if not having_parameter:
        parameters = dict.fromkeys(p.name for a in injecting for p in FAULTS[str(a["kind"])].params)
        raise AxisError(f"{axis}: {e.name} has the axes {', '.join([TARGET_AXIS, DURATION_AXIS, *parameters])}")
    for arguments in having_parameter:
        arguments["params"] = {**(arguments.get("params") or {}), axis: value}
