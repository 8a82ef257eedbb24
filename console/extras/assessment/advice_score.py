"""Scores an answer of the advisor: expected facts are present, nothing is made up, and proposed commands exist."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from console.extras.advisor.grounding import find_invented
from console.model.diagnosis import Advice, DiagnosisStatus
from console.ui.commands import Problem, parse_command
from console.ui.host import BLANK_VIEW

from .asked_world import Moment
from .question_file import AskedWorld, KnownQuestion


@dataclass(frozen=True, slots=True)
class ScoredAnswer:
    """The result of one question. `wrong`: a sentence for each mistake; `author`: the rules or the model."""

    world: str
    asks: str
    mode: str
    author: str
    wrong: tuple[str, ...]
    text: str

    @property
    def right(self) -> bool:
        """Whether the answer has no mistake."""
        return not self.wrong


def score_answer(world: AskedWorld, known: KnownQuestion, moment: Moment, answer: Advice, facts: str) -> ScoredAnswer:
    """Score an answer. `facts`: everything that its author was given."""
    wrong = [] if answer.status is DiagnosisStatus.DONE else [f"{answer.status.value}: {answer.error}"]
    wrong += [f"does not say {e!r}" for e in _fill_names(known.says, moment.names) if not _is_in_text(e, answer.text)]
    wrong += [f"says {e!r}" for e in _fill_names(known.never, moment.names) if _is_in_text(e, answer.text)]
    proposed = [p.line for p in answer.proposals]
    expected = _fill_names(known.proposes, moment.names)
    wrong += [f"does not propose {w!r}" for w in expected if not any(p.startswith(w) for p in proposed)]
    if known.source and not any(known.source in s for s in answer.sources):
        wrong.append(f"names no source {known.source!r}")
    view = moment.view or BLANK_VIEW
    wrong += [
        f"proposes {p!r}: {found.reason}" for p in proposed if isinstance(found := parse_command(p, view), Problem)
    ]
    made_up = find_invented(answer.text, f"{facts}\n{known.asks}\n{known.file}", moment.view)
    wrong += [f"made up: {', '.join(made_up)}"] if made_up else []
    return ScoredAnswer(
        world.name, known.asks or f"@{known.mode}", known.mode, answer.author, tuple(wrong), answer.text
    )


def _fill_names(texts: tuple[str, ...], names: Mapping[str, str]) -> list[str]:
    """Replace the placeholders by the names of this seed."""
    return [re.sub(r"\{(\w+)\}", lambda m: names.get(m[1], m[0]), text) for text in texts]


def _is_in_text(expression: str, text: str) -> bool:
    return re.search(expression, text.replace("**", ""), re.IGNORECASE) is not None
