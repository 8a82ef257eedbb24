"""Check whether an experiment file is valid, whether its hypothesis can be refuted, and how much it may break."""

from __future__ import annotations

import re
from collections.abc import Iterator

from console.experiments.parser import ReadingError, parse_document
from console.experiments.validation import check_experiment
from console.model.experiment import Experiment

from . import CRITICAL, NOTE, WARNING, Weakness

CHECKED_POINTS = (
    "what the validator asks for, a hypothesis that can be refuted, blast radius, abort conditions, time to recover"
)
_MEASURABLE_TEXT = re.compile(r"\d|within|above|below|no (errors?|loss)|zero", re.IGNORECASE)
LONG_DURATION_S = 300


def find_weaknesses(text: str, name: str) -> list[Weakness]:
    """Return the errors of an invalid file, or the weaknesses of a valid one."""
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
            "it cannot be refuted: it has no figure, and there are no criteria",
            "Say how much, and within what time.",
        )
    if experiment.max_targets > 1 and not experiment.widens:
        yield Weakness(
            WARNING,
            "blast_radius",
            f"{experiment.max_targets} targets at once, without a smaller run before it",
            "Run it with one first, and name that under `widens`.",
        )
    if not experiment.abort_if:
        yield Weakness(
            NOTE,
            "abort_if",
            "it has no abort condition of its own",
            "Add for instance `throughput < 30% for 10 s`.",
        )
    if experiment.duration_s > LONG_DURATION_S:
        yield Weakness(NOTE, "duration", f"{experiment.duration_s:.0f} s: most effects are visible within one minute")
    if experiment.allow_quorum_loss:
        yield Weakness(WARNING, "allow_quorum_loss", "a majority may be lost: nothing is served until it is back")
