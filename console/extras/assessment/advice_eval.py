"""Evaluates the advisor on known-answer questions, using the rules, a mock model or a real model."""

import asyncio
import math
import re
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from pathlib import Path

from msgspec import Struct, field

from console.extras.advisor import rule_answer
from console.extras.advisor.advisor import Advisor, Conversations
from console.extras.advisor.fact import AdviceRequest, FactSources
from console.extras.advisor.grounding import find_invented
from console.extras.advisor.model_answer import number_facts
from console.extras.advisor.prompts import DEFAULT_MODE, load_modes
from console.extras.advisor.wording import parse_question
from console.model.incidents.diagnosis import RULES_AUTHOR, Advice, AttachedFile, DiagnosisStatus
from console.settings import DiagnoseSettings, Settings
from console.storage.database import open_database
from console.ui.commands import Problem, parse_command
from console.ui.host import BLANK_VIEW
from console.util.structs import replace

from .asked_world import Moment, build_ground, simulate_world
from .question_file import AskedWorld, KnownQuestion
from .scripted_model import ScriptedAnswer, serve_model

MIN_CORRECT_SHARE = 0.95  # minimum fraction of correct answers to pass


class ScoredAnswer(Struct, frozen=True):
    """An answer and its mistakes. The renamed fields keep their released JSON keys."""

    world: str
    question: str = field(name="asks")
    mode: str
    author: str  # the rules or the model
    mistakes: tuple[str, ...] = field(name="wrong")
    text: str

    @property
    def is_correct(self) -> bool:
        return not self.mistakes


def score_answer(
    world: AskedWorld, known_question: KnownQuestion, moment: Moment, answer: Advice, facts: str
) -> ScoredAnswer:
    """Check an answer's text, proposals and sources against the question's expectations.

    Args:
        facts: All the facts that were available for the answer.
    """
    mistakes = []
    if answer.status is not DiagnosisStatus.DONE:
        mistakes.append(f"{answer.status.value}: {answer.error}")
    mistakes += _check_text(answer.text, known_question, moment)
    mistakes += _check_proposals(answer, known_question, moment)
    if known_question.source and not any(known_question.source in source for source in answer.sources):
        mistakes.append(f"names no source {known_question.source!r}")
    invented = find_invented(answer.text, f"{facts}\n{known_question.text}\n{known_question.file}", moment.view)
    if invented:
        mistakes.append(f"made up: {', '.join(invented)}")

    return ScoredAnswer(
        world=world.name,
        question=known_question.text or f"@{known_question.mode}",
        mode=known_question.mode,
        author=answer.author,
        mistakes=tuple(mistakes),
        text=answer.text,
    )


def _check_text(text: str, known_question: KnownQuestion, moment: Moment) -> list[str]:
    """Return a message for each required pattern that is missing, and each forbidden one that is present."""
    required = _fill_names(known_question.required, moment.names)
    forbidden = _fill_names(known_question.forbidden, moment.names)
    mistakes = [f"does not say {pattern!r}" for pattern in required if not _is_in_text(pattern, text)]
    mistakes += [f"says {pattern!r}" for pattern in forbidden if _is_in_text(pattern, text)]
    return mistakes


def _check_proposals(answer: Advice, known_question: KnownQuestion, moment: Moment) -> list[str]:
    """Return a message for each expected command that is missing, and each proposed one that does not parse."""
    proposed_lines = [proposal.line for proposal in answer.proposals]
    mistakes = []
    for expected in _fill_names(known_question.proposes, moment.names):
        if not any(line.startswith(expected) for line in proposed_lines):
            mistakes.append(f"does not propose {expected!r}")

    for line in proposed_lines:
        command = parse_command(line, moment.view or BLANK_VIEW)
        if isinstance(command, Problem):
            mistakes.append(f"proposes {line!r}: {command.reason}")
    return mistakes


def _fill_names(texts: tuple[str, ...], names: Mapping[str, str]) -> list[str]:
    """Replace placeholders such as `{leader}` with the simulated cluster's component names."""

    def fill(placeholder: re.Match[str]) -> str:
        return names.get(placeholder[1], placeholder[0])

    return [re.sub(r"\{(\w+)\}", fill, text) for text in texts]


def _is_in_text(expression: str, text: str) -> bool:
    return re.search(expression, text.replace("**", ""), re.IGNORECASE) is not None


def score_advisor(
    worlds: Sequence[AskedWorld],
    settings: Settings,
    scripted_answer: ScriptedAnswer | None = None,
) -> list[ScoredAnswer]:
    """Ask and score every question in the given simulated situations.

    The model in `settings` answers if it is enabled. With `scripted_answer`, a mock model is used instead. This
    function starts its own event loops, so it cannot be called from a running one.
    """
    scored_answers: list[ScoredAnswer] = []
    for world in worlds:
        scored_answers += asyncio.run(_score_world(world, simulate_world(world), settings, scripted_answer))
    return scored_answers


async def _score_world(
    world: AskedWorld, moment: Moment, settings: Settings, scripted_answer: ScriptedAnswer | None
) -> list[ScoredAnswer]:
    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        home = None
        if scripted_answer is not None:
            url = await stack.enter_async_context(serve_model(scripted_answer))
            diagnose = DiagnoseSettings(base_url=url, api="anthropic")
            settings = replace(settings, diagnose=diagnose, advisor=replace(settings.advisor, budget=math.inf))
            home = folder  # The mock's requests must not use the user's budget.
        sources = await build_ground(world, moment, await stack.enter_async_context(open_database(folder)))
        return [await _score_question(world, question, moment, sources, settings, home) for question in world.question]


async def _score_question(
    world: AskedWorld,
    known_question: KnownQuestion,
    moment: Moment,
    sources: FactSources,
    settings: Settings,
    home: Path | None,
) -> ScoredAnswer:
    """Ask one question in a new conversation, and score the answer."""
    file = AttachedFile("file", known_question.file) if known_question.file else None
    advisor = Advisor(sources, settings, Conversations(None, ""), home=home)
    stream = advisor.ask(known_question.text, known_question.mode, known_question.ticket, file)
    versions = [version async for version in stream]
    answer = versions[-1]

    # Gather the same facts as the advisor did, to check that the answer invents nothing.
    view = sources.get_view()
    request = AdviceRequest(
        parse_question(known_question.text, view), sources, view, file, ticket=known_question.ticket
    )
    mode = load_modes()[known_question.mode or DEFAULT_MODE]
    facts = number_facts(await rule_answer.gather_facts(mode, request, for_model=answer.author != RULES_AUTHOR))
    return score_answer(world, known_question, moment, answer, "\n".join((facts.text, *facts.sources.values())))
