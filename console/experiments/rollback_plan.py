"""Tells the steps of a rollback plan that the console does from those that a person has to do."""

from __future__ import annotations

import re

from console.model.experiment import Experiment

MANUAL_MARK = "manual:"
# The console reverts its injections, verifies that, and waits for the steady state; nothing else.
_OWN_STEP = re.compile(
    r"(?i)(revert|undo|remove|end|lift|put)\b.*\b(injections?|faults?|steps?|it|everything|all)\b"
    r"|(revert|unpause|reconnect)$|(unpause|thaw|reconnect|(re)?start)\b.*\b(it|store|member|container|target|tikv|pd)\d*\b"
    r"|(wait|verify|check)\b.*\b(steady state|green|recover\w*)\b"
)


def is_marked_manual(step: str) -> bool:
    """Return whether the file itself says that a person does this step."""
    return step.lower().startswith(MANUAL_MARK)


def list_manual_steps(experiment: Experiment) -> list[str]:
    """Return the steps that neither the console nor one of the file's rollbacks, by its name, carries out."""
    names = {rollback.name.lower() for rollback in experiment.rollbacks}
    return [step for step in experiment.rollback_plan if step.lower() not in names and not _OWN_STEP.match(step)]
