"""Floors that `make eval-quick` asserts.

Each stands just below the figure of seed 1, with room for one more mistake: the evaluation is deterministic, so a build
fails by a change of the code and never by chance.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

FLOOR_BY_MEASURE = {"both_top1": 0.96, "component_top1": 0.96, "recall": 0.96, "precision": 0.96}
BUSY_FLOOR_BY_MEASURE = {"both_top1": 0.70, "recall": 0.75, "precision": 0.88}  # of ten faults
CEILING_BY_MEASURE = {"brier": 0.04}
MAX_DETECTION_S = {"crash": 0.5, "silence": 2.0, "pd-leader": 2.0, "grey": 5.0}  # medians, simulated seconds
SEQUENCE_FLOOR_BY_MEASURE = {"stated_right": 1.0, "felt_named": 0.95}
SEQUENCE_CEILING_BY_MEASURE = {"without_cause": 0, "renamed": 0}


def list_violations(result: Mapping[str, Any]) -> list[str]:
    """Return one sentence for every figure on the wrong side of its limit."""
    out: list[str] = []
    for mode, numbers in result["modes"].items():
        out += _check_limits(mode, numbers, FLOOR_BY_MEASURE, CEILING_BY_MEASURE)
        for family, slow in MAX_DETECTION_S.items():
            times = numbers["time_to_detect_s"].get(family)
            if times and times["n"] and (times["median"] is None or times["median"] > slow):
                out.append(f"{mode}: {family} is detected after {times['median']} s in the median, more than {slow} s")
    for mode, numbers in result["busy"].items():
        out += _check_limits(f"{mode}, busy", numbers, BUSY_FLOOR_BY_MEASURE, {})
    if "sequences" in result:
        out += _check_limits("sequences", result["sequences"], SEQUENCE_FLOOR_BY_MEASURE, SEQUENCE_CEILING_BY_MEASURE)
    return out


def _check_limits(
    title: str, numbers: Mapping[str, Any], floors: Mapping[str, float], ceilings: Mapping[str, float]
) -> Iterator[str]:
    for name, low in floors.items():
        if numbers[name] is not None and numbers[name] < low:
            yield f"{title}: {name} is {numbers[name]:.2f}, below {low:.2f}"
    for name, high in ceilings.items():
        if numbers[name] is not None and numbers[name] > high:
            yield f"{title}: {name} is {numbers[name]:g}, above {high:g}"
