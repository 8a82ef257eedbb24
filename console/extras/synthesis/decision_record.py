"""Writes a decision as YAML, for people and tools, after a check against its JSON schema."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Any, Literal

import msgspec
import yaml

from console.model.text import clean_line
from console.storage.runs import StoredRun

from .claim import Contradiction, Statement

_DECISION_PATTERN = re.compile(
    r"^(?:decision|decided|agreed|resolved|we (?:decide|agree|will go with))\b\W*", re.IGNORECASE
)
_DECISION_SPEAKERS = {
    "decision",
    "decided",
    "agreed",
    "resolved",
}  # `Decision: ...` is parsed as a speaker with that name
NONE_STATED = "The input states no decision."


class Difference(msgspec.Struct, forbid_unknown_fields=True):
    """A contradiction that the decision had to settle."""

    about: str
    claims: list[str]
    test: str
    result: str
    proposal: str = ""


class Decision(msgspec.Struct, forbid_unknown_fields=True):
    """`status`: *decided* where the input states a decision or a run gave a verdict, else *open*."""

    session: str
    topic: str
    written_utc: str
    participants: list[str]
    status: Literal["decided", "open"]
    decision: list[str]
    grounds: list[str]
    contradictions: list[Difference]
    open_questions: list[str]
    inputs: list[str]


def build_schema() -> dict[str, Any]:
    """Return the JSON schema of the file."""
    return msgspec.json.schema(Decision)


def to_yaml(decision: Decision) -> str:
    """Return the text of the file, after reading it back and checking it against the schema."""
    text = yaml.safe_dump(
        msgspec.to_builtins(decision), sort_keys=False, allow_unicode=True, width=76, explicit_start=True
    )
    msgspec.convert(yaml.safe_load(text), Decision)
    return text


def read_run_decision(run: StoredRun) -> tuple[list[str], list[str]]:
    """Return the decision that follows from a run, and its grounds."""
    return [f"{run.status}: {run.why}"], [f"run {run.id} of {run.experiment}", f"rollback {run.rollback}"]


def find_decisions(statements: Iterable[Statement]) -> list[str]:
    """Return the decisions that the texts state, in their own words."""
    found = []
    for s in (s for s in statements if not s.is_open):
        if s.source.lower() in _DECISION_SPEAKERS:
            found.append(s.text)
        elif _DECISION_PATTERN.match(s.text):
            found.append(f"{_DECISION_PATTERN.sub('', s.text)} ({s.source})")
    return found[:50]


def build_differences(found: Sequence[Contradiction]) -> list[Difference]:
    """Return the contradictions in the form of the record."""
    return [
        Difference(
            clean_line(c.about, 200), [f"{s.source}: {clean_line(s.says, 500)}" for s in (c.first, c.second)],
            clean_line(c.test, 300), clean_line(c.result, 500), clean_line(c.proposal, 500),
        )
        for c in found
    ]  # fmt: skip
