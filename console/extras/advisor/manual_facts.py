"""The sections of the manual that match a question, as facts."""

from __future__ import annotations

import textwrap

from console.model.fault_catalogue import FAULTS

from .fact import AdviceRequest, Fact
from .fault_facts import propose_injection
from .manual_search import FAULTS_PAGE, FoundSection, load_manual_index

FIRST_EXCERPT_LENGTH = 1600  # characters of the best section; most sections fit whole
EXCERPT_LENGTH = 400  # characters of each other section
MODEL_EXCERPT_LENGTH = 2400  # characters of each section for a model, which reads most sections whole
_HEADING_MARK = "### "


def search_manual(request: AdviceRequest, *, for_model: bool = False) -> list[Fact]:
    """Return the three best sections with their matching lines. The section of a fault proposes to inject it."""
    facts = []
    for rank, found in enumerate(load_manual_index().search(request.question)):
        if for_model:
            lines = found.choose_lines(MODEL_EXCERPT_LENGTH, min_share=0)
        else:
            lines = found.choose_lines(EXCERPT_LENGTH if rank else FIRST_EXCERPT_LENGTH)
        facts.append(_build_fact(found, lines, request))
    return facts


def _build_fact(found: FoundSection, lines: list[str], request: AdviceRequest) -> Fact:
    section = found.section
    fault = FAULTS.get(section.heading) if section.page == FAULTS_PAGE else None
    text = "\n".join([f"{_HEADING_MARK}{section.source}", *(f"- {line}" for line in lines)])
    return Fact(text, section.source, propose_injection(fault, request) if fault is not None else ())


def wrap_sections(answer: str, columns: int) -> str:
    """Wrap the lines of the found sections for a terminal. The text before them stays as it is."""
    before, mark, sections = answer.partition(_HEADING_MARK)
    wrapper = textwrap.TextWrapper(columns, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False)
    return before + "\n".join(wrapper.fill(line.replace("**", "")) for line in (mark + sections).splitlines())
