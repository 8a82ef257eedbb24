"""Builds a rule-based answer from facts selected by the question's topic or the mode's sections."""

import asyncio
from collections.abc import Iterable, Sequence
from string.templatelib import Template

from console.model.incidents.diagnosis import RULES_AUTHOR, Advice, DiagnosisStatus
from console.util.markdown import join_blocks, render
from console.util.safe_output import clean_block, clean_line
from console.util.structs import replace

from .example_index import split_words
from .fact import AdviceRequest, Fact
from .grounding import is_possible, remove_duplicates
from .history_facts import search_records
from .live_facts import describe_unknown_components
from .manual_facts import search_manual
from .prompts import AdviceMode, AnswerSection
from .topic_choice import Choice, choose_topic, is_manual_closer, narrow_request
from .topics import SECTION_TOPICS, Topic, gather_topic

MAX_TEXT_LENGTH = 12_000
UNDERSTOOD_NOTICE = "The closest known question is"
NO_CLUSTER = "Not connected to a cluster"
NO_ANSWER = (
    "I don't know: nothing in the manual matches. Rephrase, or ask about cluster health, what to do, or what "
    "happened since yesterday."
)


async def gather_facts(
    mode: AdviceMode, request: AdviceRequest, *, for_model: bool = False
) -> list[tuple[AnswerSection | None, list[Fact]]]:
    """Return the facts for each section, or a single group if the mode has no sections.

    Args:
        for_model: Use longer excerpts from the manual.
    """
    if not mode.section:
        return [(None, await _gather_for_question(request, for_model=for_model))]

    facts_by_section: list[tuple[AnswerSection | None, list[Fact]]] = []
    for section in mode.section:
        topics = (SECTION_TOPICS[name] for name in section.facts)
        facts_by_section.append((section, await _gather_topics(topics, request)))
    return facts_by_section


async def _gather_for_question(request: AdviceRequest, *, for_model: bool) -> list[Fact]:
    """Return the facts for the question's topic, the best manual sections, or both if the topic is uncertain."""
    choice = await asyncio.to_thread(choose_topic, request.question, request.cluster_view, request.ticket)
    if choice is None:
        facts = await search_records(request)
    else:
        facts = await _gather_for_choice(choice, request, for_model=for_model)
        if facts and _is_conclusive(choice, request):
            return facts

    sections = await asyncio.to_thread(search_manual, request, for_model=for_model)
    if choice is not None and await asyncio.to_thread(_is_doubtful, choice, request):
        return [*sections, *facts]
    return [*facts, *sections]


def _is_doubtful(choice: Choice, request: AdviceRequest) -> bool:
    """Return whether the manual is more likely than the topic to answer the question."""
    return not choice.is_likely or is_manual_closer(request.question, choice, request.cluster_view)


def _is_conclusive(choice: Choice, request: AdviceRequest) -> bool:
    """Return whether the topic is so clear that the manual need not be searched."""
    if not choice.is_certain:
        return False
    return bool(request.question.components) or not _is_reworded(choice, request)


def _is_reworded(choice: Choice, request: AdviceRequest) -> bool:
    """Return whether the topic was chosen by an example whose words differ from the question's."""
    example_words = split_words(choice.understood_as)
    return bool(example_words) and example_words != split_words(request.question.text)


async def _gather_for_choice(choice: Choice, request: AdviceRequest, *, for_model: bool) -> list[Fact]:
    if choice.topic.needs_cluster and request.cluster_view is None:
        reason = f" ({request.sources.no_cluster})" if request.sources.no_cluster and choice.is_certain else ""
        return [Fact(t"{NO_CLUSTER}{reason}.", "live state")]
    facts = await gather_topic(choice.topic, narrow_request(request, choice.detail))
    if facts and choice.topic.reads_cluster:
        facts = [*describe_unknown_components(request), *facts]
    if facts and not for_model and _is_reworded(choice, request):
        facts[0] = replace(facts[0], body=t'{UNDERSTOOD_NOTICE} "{choice.understood_as}":\n\n{facts[0].body}')
    return facts


async def _gather_topics(topics: Iterable[Topic], request: AdviceRequest) -> list[Fact]:
    facts_by_text = {}
    for topic in topics:
        for fact in await gather_topic(topic, request):
            facts_by_text[fact.text] = fact
    return list(facts_by_text.values())


def build_answer(
    mode: AdviceMode,
    question: str,
    facts_by_section: Sequence[tuple[AnswerSection | None, list[Fact]]],
    request: AdviceRequest,
) -> Advice:
    passages = []
    all_facts = []
    omitted_sections = []
    for section, facts in facts_by_section:
        passages.append(_format_section(section, facts))
        all_facts += facts
        if section is not None and not facts:
            omitted_sections.append(section.name)

    proposals = []
    for fact in all_facts:
        proposals += [proposal for proposal in fact.proposals if is_possible(proposal.line, request.cluster_view)]

    omission_text = ""
    if omitted_sections:
        omission_text = f", omitting sections that need judgment ({', '.join(omitted_sections)})"
    return Advice(
        question=question,
        mode=mode.name,
        author=RULES_AUTHOR,
        status=DiagnosisStatus.DONE,
        text=clean_block(render(join_blocks(*passages)) or NO_ANSWER, MAX_TEXT_LENGTH),
        sources=tuple(dict.fromkeys(clean_line(fact.source, 200) for fact in all_facts)),
        proposals=remove_duplicates(proposals),
        note=f"rule-based answer{omission_text}; with ANTHROPIC_API_KEY a model {mode.adds}",
    )


def _format_section(section: AnswerSection | None, facts: Sequence[Fact]) -> Template:
    heading = t"## {section.name}" if section is not None and facts else t""
    return join_blocks(heading, *(fact.body for fact in facts))
