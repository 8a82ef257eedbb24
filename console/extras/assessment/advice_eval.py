"""Evaluates the advisor: every question in its world, answered by rules, by a scripted model or by a live one."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from msgspec.structs import replace

from console.extras.advisor import rule_answer
from console.extras.advisor.advisor import Advisor
from console.extras.advisor.conversation import Conversations
from console.extras.advisor.fact import AdviceRequest, FactSources
from console.extras.advisor.model_question import number_facts
from console.extras.advisor.prompts import DEFAULT_MODE, load_modes
from console.extras.advisor.wording import parse_question
from console.model.diagnosis import RULES_AUTHOR, AttachedFile
from console.settings import Settings
from console.storage.database import open_database

from .advice_score import ScoredAnswer, score_answer
from .asked_world import Moment, build_ground, simulate_world
from .question_file import AskedWorld, KnownQuestion
from .scripted_model import ScriptedAnswer, serve_model

MIN_CORRECT_SHARE = 0.95  # the share of correct answers below which the evaluation fails


def score_advisor(
    worlds: Sequence[AskedWorld],
    settings: Settings,
    scripted: ScriptedAnswer | None = None,
    progress: Callable[[AskedWorld], None] = lambda _: None,
) -> list[ScoredAnswer]:
    """Ask every question of these worlds. With a key a model answers: the one of `settings`, or `scripted`.
    It runs its own event loops, so it cannot be called within one."""
    scored: list[ScoredAnswer] = []
    for world in worlds:
        progress(world)
        scored += asyncio.run(_score_world(world, simulate_world(world), settings, scripted))
    return scored


async def _score_world(
    world: AskedWorld, moment: Moment, settings: Settings, scripted: ScriptedAnswer | None
) -> list[ScoredAnswer]:
    if scripted is not None:
        async with serve_model(scripted) as url:
            scripted_settings = replace(
                settings, diagnose=replace(settings.diagnose, base_url=url, api="anthropic", looks=0)
            )
            return await _score_world(world, moment, scripted_settings, None)
    with tempfile.TemporaryDirectory() as folder:
        async with open_database(Path(folder)) as db:
            sources = await build_ground(world, moment, db)
            return [await _score_question(world, known, moment, sources, settings) for known in world.question]


async def _score_question(
    world: AskedWorld, known: KnownQuestion, moment: Moment, sources: FactSources, settings: Settings
) -> ScoredAnswer:
    """Ask one question as the first of its conversation, and score the answer."""
    file = AttachedFile("file", known.file) if known.file else None
    stream = Advisor(sources, settings, Conversations(None, "")).ask(known.asks, known.mode, known.ticket, file)
    answer = [a async for a in stream][-1]
    view = sources.get_view()
    request = AdviceRequest(parse_question(known.asks, view), sources, view, file, ticket=known.ticket)
    mode = load_modes()[known.mode or DEFAULT_MODE]
    facts = number_facts(await rule_answer.gather_facts(mode, request, for_model=answer.author != RULES_AUTHOR))
    return score_answer(world, known, moment, answer, "\n".join((facts.text, *facts.sources.values())))
