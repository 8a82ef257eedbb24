"""Facts from the manual sections that match a question."""

import textwrap
from string.templatelib import Template

from console.model.fault_types import FAULTS
from console.util.markdown import join_lines

from .fact import AdviceRequest, Fact
from .fault_facts import choose_target, propose_injection
from .manual_pages import FENCE
from .manual_search import FAULTS_PAGE, FoundSection, load_manual_index

FIRST_EXCERPT_LENGTH = 1600  # characters shown from the best section, enough for most whole sections
EXCERPT_LENGTH = 400  # minimum for each other section
MODEL_EXCERPT_LENGTH = 2400  # characters per section for a model, enough for most whole sections
_HEADING_MARK = "### "


def search_manual(request: AdviceRequest, *, for_model: bool = False) -> list[Fact]:
    """Return excerpts from the three best sections. A fault's section may include a suggestion to inject it."""
    facts = []
    max_length = FIRST_EXCERPT_LENGTH
    for found in load_manual_index().search(request.question):
        lines = found.choose_lines(MODEL_EXCERPT_LENGTH, min_share=0) if for_model else found.choose_lines(max_length)
        facts.append(_build_fact(found, lines, request))
        # Space that a short section leaves unused goes to the next one.
        max_length = max(EXCERPT_LENGTH, max_length - sum(map(len, lines)))
    return facts


def _build_fact(found: FoundSection, lines: list[str], request: AdviceRequest) -> Fact:
    section = found.section
    fault = FAULTS.get(section.heading) if section.page == FAULTS_PAGE else None
    items = [Template(line if line.startswith(FENCE) else f"- {line}") for line in lines]
    if fault is not None:
        items.append(t"- Preview it: `chaos-console inject {fault.kind} {choose_target(fault, request)} --dry-run`")
    body = join_lines(Template(_HEADING_MARK + section.source), *items)
    return Fact(body, section.source, propose_injection(fault, request) if fault is not None else ())


def wrap_sections(answer: str, columns: int) -> str:
    """Wrap an answer's manual excerpts for the terminal, leaving code blocks and any preceding text unchanged."""
    before, mark, sections = answer.partition(_HEADING_MARK)
    wrapper = textwrap.TextWrapper(columns, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False)
    lines = []
    is_code = False
    for line in (mark + sections).splitlines():
        if line == FENCE:
            is_code = not is_code
        lines.append(line if is_code else wrapper.fill(line.replace("**", "")))
    return before + "\n".join(lines)
