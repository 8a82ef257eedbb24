"""The answer of a model, from the stream of text, tool calls, tokens and cost to the final check against the facts."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import replace

from console.diagnose.llm.bundle import CHARS_PER_TOKEN, measure_size
from console.diagnose.llm.message import Chunk, DiagnosisFailed, Message, ModelLook, NarrativeText, Thinking, TokenUsage
from console.diagnose.llm.model_client import ModelClient, build_model_settings, estimate_cost
from console.diagnose.llm.prompt import Looker
from console.model.diagnosis import Advice, DiagnosisStatus
from console.model.text import clean_line
from console.settings import DiagnoseSettings
from console.storage.advice import Turn

from .fact import AdviceRequest, Fact
from .grounding import extract_proposals, find_citations, find_invented
from .model_question import NumberedFacts, build_request_body, number_facts
from .prompts import AdviceMode, AnswerSection, find_flaws

FactsBySection = Sequence[tuple[AnswerSection | None, list[Fact]]]


class ModelAuthor:
    """The author of answers by a model. `run_tool` runs the tools that the model calls; `audit` records every call."""

    def __init__(
        self,
        settings: DiagnoseSettings,
        run_tool: Looker | None = None,
        audit: Callable[..., Awaitable[None]] | None = None,
    ) -> None:
        self.settings, self._run_tool, self._audit = build_model_settings(settings), run_tool, audit

    async def write_answer(
        self,
        by_rules: Advice,
        mode: AdviceMode,
        request: AdviceRequest,
        facts_by_section: FactsBySection,
        earlier: Sequence[Turn],
    ) -> AsyncGenerator[Advice, None]:
        """Yield the growing answer. If the model fails before it has written anything, the answer of the rules."""
        facts = number_facts(facts_by_section)
        model, looks = self.settings.model, self.settings.looks if self._run_tool is not None else 0
        request_body, fence = build_request_body(model, mode, request, facts, earlier, looks)
        if self._audit is not None:
            await self._audit("model", advice=mode.name, question=by_rules.question, model=model)
        answer = replace(
            by_rules, author=model, status=DiagnosisStatus.STREAMING, text="", sources=(), proposals=(), note=""
        )
        size = int(
            measure_size(str(request_body)) / CHARS_PER_TOKEN
        )  # an estimate until the API counts, for a cancelled answer
        yield answer
        client, tool_output = ModelClient(self.settings), ""
        try:
            async with aclosing(
                client.stream_conversation(request_body, fence, self._run_tool if looks else None)
            ) as said:
                async for chunk in said:
                    if isinstance(chunk, Message):
                        break
                    tool_output += chunk.said if isinstance(chunk, ModelLook) else ""
                    answer = self._add_chunk(answer, chunk, size)
                    yield answer
        except DiagnosisFailed as failed:
            yield _build_failed_answer(by_rules, answer, clean_line(failed, 300))
            return
        finally:
            await client.close()
        before = "\n".join(t.text for t in earlier)
        yield _build_finished_answer(answer, mode, request, facts, f"{tool_output}\n{before}")

    def _add_chunk(self, answer: Advice, chunk: Chunk, size: int) -> Advice:
        if isinstance(chunk, (NarrativeText, Thinking)):
            text = answer.text + (chunk.text if isinstance(chunk, NarrativeText) else "")
            out = max(answer.tokens_out, int(measure_size(text) / CHARS_PER_TOKEN))
            return self._add_cost(replace(answer, text=text), TokenUsage(answer.tokens_in or size, out))
        if isinstance(chunk, TokenUsage):
            return self._add_cost(answer, chunk)
        if isinstance(chunk, ModelLook):
            return replace(answer, sources=(*answer.sources, f"looked: {clean_line(chunk.line, 120)}"))
        return answer

    def _add_cost(self, answer: Advice, usage: TokenUsage) -> Advice:
        cost = 0.0 if self.settings.is_free else estimate_cost(self.settings.model, usage)
        return replace(answer, tokens_in=usage.tokens_in, tokens_out=usage.tokens_out, cost_usd=cost)


def _build_failed_answer(by_rules: Advice, answer: Advice, why: str) -> Advice:
    """Keep the written text as a failed answer; without any text, return the answer of the rules."""
    spent = {"tokens_in": answer.tokens_in, "tokens_out": answer.tokens_out, "cost_usd": answer.cost_usd}
    if answer.text.strip():
        return replace(answer, status=DiagnosisStatus.FAILED, error=why)
    return replace(by_rules, note=f"answered by rules: {why}", **spent)  # type: ignore[arg-type] # of these fields


def _build_finished_answer(
    answer: Advice, mode: AdviceMode, request: AdviceRequest, facts: NumberedFacts, tool_output: str
) -> Advice:
    """Take the commands out of the text, name the sources, and note doubts."""
    text, proposals, impossible = extract_proposals(answer.text, request.picture)
    names = find_citations(text)
    material = request.material.text if request.material is not None else ""
    unknown = find_invented(
        text, "\n".join((facts.text, tool_output, material, request.question.text)), request.picture
    )
    doubts = [f"cites {n}, which is not a given fact" for n in names if n not in facts.sources]
    doubts += [f"uses names or figures without a source: {', '.join(unknown[:6])}"] if unknown else []
    doubts += [f"{impossible} of its commands are invalid and were left out"] if impossible else []
    doubts += find_flaws(mode, text)
    return replace(
        answer,
        status=DiagnosisStatus.DONE,
        text=text,
        proposals=proposals,
        sources=(*(f"[{n}] {facts.sources[n]}" for n in names if n in facts.sources), *answer.sources),
        note=f"doubtful: {'; '.join(doubts)}" if doubts else "",
    )
