"""Checks an experiment file for validity, a falsifiable hypothesis and a safe blast radius."""

import re
from collections.abc import Iterator

from console.experiments.parser import ReadingError, parse_document
from console.experiments.validation import check_experiment
from console.model.experiment import Experiment

from . import CRITICAL, NOTE, WARNING, Weakness

CHECKED_POINTS = "validation rules, a falsifiable hypothesis, blast radius, abort conditions, time to recover"
_MEASURABLE_TEXT = re.compile(r"\d|within|above|below|no (errors?|loss)|zero", re.IGNORECASE)
LONG_DURATION_S = 300


def find_weaknesses(text: str, name: str) -> list[Weakness]:
    """Return the validation errors of an invalid file, or the design issues of a valid one."""
    try:
        document = parse_document(text.encode(), name)
    except ReadingError as error:
        return [Weakness(CRITICAL, name, str(error))]
    result = check_experiment(document)
    if isinstance(result, Experiment):
        return list(_check_experiment(result))
    return [Weakness(CRITICAL, f"{p.where}: {p.field}", p.message) for p in result]


def _check_experiment(experiment: Experiment) -> Iterator[Weakness]:
    if not _MEASURABLE_TEXT.search(experiment.hypothesis) and not experiment.criteria:
        yield Weakness(
            WARNING,
            "hypothesis",
            "not falsifiable: it has no threshold and no criteria",
            "Specify a threshold and a time limit.",
        )
    if experiment.max_targets > 1 and not experiment.widens:
        yield Weakness(
            WARNING,
            "blast_radius",
            f"{experiment.max_targets} concurrent targets without a smaller run first",
            "Run it with one target first, and reference that experiment in `widens`.",
        )
    if not experiment.abort_if:
        yield Weakness(
            NOTE,
            "abort_if",
            "no abort condition is defined",
            "Add one, such as `throughput < 30% for 10s`.",
        )
    if experiment.duration_s > LONG_DURATION_S:
        yield Weakness(NOTE, "duration", f"{experiment.duration_s:.0f}s: most effects are visible within one minute")
    if experiment.allow_quorum_loss:
        yield Weakness(WARNING, "allow_quorum_loss", "quorum may be lost, causing an outage until it is restored")
