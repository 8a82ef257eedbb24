"""Writes decision records as schema-validated YAML."""

import re
from collections.abc import Iterable
from typing import Literal

import msgspec
import yaml

from console.storage.runs import StoredRun
from console.util.safe_output import clean_line

from .claim import Contradiction, Statement

_DECISION_PATTERN = re.compile(
    r"^(?:decision|decided|agreed|resolved|we (?:decide|agree|will go with))\b\W*", re.IGNORECASE
)
# A line such as `Decision: ...` is parsed as a statement by a speaker named "Decision".
_DECISION_SPEAKERS = {
    "decision",
    "decided",
    "agreed",
    "resolved",
}
NONE_STATED = "The input states no decision."
MAX_DECISIONS = 50


class Difference(msgspec.Struct, forbid_unknown_fields=True):
    """A contradiction as stored in the decision record."""

    about: str
    claims: list[str]
    test: str
    result: str
    proposal: str = ""


class Decision(msgspec.Struct, forbid_unknown_fields=True):
    session: str
    topic: str
    written_utc: str
    participants: list[str]
    # "decided" if the input states a decision or includes a run verdict, otherwise "open".
    status: Literal["decided", "open"]
    decision: list[str]
    grounds: list[str]
    contradictions: list[Difference]
    open_questions: list[str]
    inputs: list[str]


def to_yaml(decision: Decision) -> str:
    """Serialize a decision to YAML, and validate the result against the schema."""
    text = yaml.safe_dump(
        msgspec.to_builtins(decision), sort_keys=False, allow_unicode=True, width=76, explicit_start=True
    )
    msgspec.convert(yaml.safe_load(text), Decision)
    return text


def read_run_decision(run: StoredRun) -> tuple[list[str], list[str]]:
    """Return a run's verdict as a decision, along with the supporting evidence."""
    return [f"{run.status}: {run.why}"], [f"run {run.id} of {run.experiment}", f"rollback {run.rollback}"]


def find_decisions(statements: Iterable[Statement]) -> list[str]:
    """Extract the decisions stated in the texts, keeping the original wording."""
    decisions = []
    for statement in statements:
        if statement.is_open:
            continue
        if statement.source.lower() in _DECISION_SPEAKERS:
            decisions.append(statement.text)
        elif _DECISION_PATTERN.match(statement.text):
            decisions.append(f"{_DECISION_PATTERN.sub('', statement.text)} ({statement.source})")
    return decisions[:MAX_DECISIONS]


def build_difference(contradiction: Contradiction) -> Difference:
    claims = (contradiction.first, contradiction.second)
    return Difference(
        about=clean_line(contradiction.about, 200),
        claims=[f"{claim.source}: {clean_line(claim.says, 500)}" for claim in claims],
        test=clean_line(contradiction.test, 300),
        result=clean_line(contradiction.result, 500),
        proposal=clean_line(contradiction.proposal, 500),
    )
