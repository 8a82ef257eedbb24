"""Scores a model's first and last answer to each expected fault, beside what the rules said at the same times."""

from collections.abc import Sequence
from statistics import median

from msgspec import Struct

from console.model.incidents.diagnosis import Diagnosis
from console.monitor.diagnose.llm.model_client import estimate_cost
from console.sim.evaluate.matching import EARLY_S, ExpectedFault

from .asks import Ask


class Answer(Struct, frozen=True):
    text: str
    is_correct: bool
    is_confidently_wrong: bool


class FaultResult(Struct, frozen=True):
    """The answers that were given while one fault was active. A fault without an ask counts as missed."""

    file: str
    at_s: float
    expected: str
    answers: tuple[Answer, ...]
    rules: tuple[Answer, ...]


class ModelScore(Struct, frozen=True):
    """The JSON of `dev eval --records` for a model."""

    model: str
    faults: int
    first_correct: int
    last_correct: int
    confidently_wrong: int  # faults with such an answer at any time
    rules_first_correct: int
    rules_last_correct: int
    asks: int  # including those about incidents that are not scored
    failed: int
    tool_calls: int
    tokens_in: int
    tokens_out: int
    median_request_tokens: int
    max_request_tokens: int
    cost_usd: float | None
    results: tuple[FaultResult, ...]


def score_fault(file: str, expected: ExpectedFault, asks: Sequence[Ask]) -> FaultResult:
    """Score the asks about incidents that opened during the fault."""
    own = [each for each in asks if expected.began - EARLY_S <= each.incident.opened and each.t <= expected.until]
    return FaultResult(
        file,
        expected.began,
        f"{' or '.join(expected.faults)} on {expected.component}",
        tuple(_grade(each.answer, expected, each.error) for each in own),
        tuple(_grade(each.rules, expected) for each in own),
    )


def _grade(diagnosis: Diagnosis | None, expected: ExpectedFault, error: str = "") -> Answer:
    if diagnosis is None:
        return Answer(f"no answer: {error}", is_correct=False, is_confidently_wrong=False)
    is_located = expected.component == "cluster" or set(diagnosis.component.split(",")) <= set(
        expected.component.split(",")
    )
    is_correct = diagnosis.cause is not None and expected.accepts_fault(diagnosis.fault) and is_located
    return Answer(diagnosis.summary, is_correct, diagnosis.confident_cause is not None and not is_correct)


def summarize_results(model: str, results: Sequence[FaultResult], asks: Sequence[Ask]) -> ModelScore:
    answered = [each for each in results if each.answers]
    request_tokens = [tokens for ask in asks for tokens in ask.request_tokens]
    costs = [estimate_cost(model, ask.usage) for ask in asks]
    return ModelScore(
        model=model,
        faults=len(results),
        first_correct=sum(each.answers[0].is_correct for each in answered),
        last_correct=sum(each.answers[-1].is_correct for each in answered),
        confidently_wrong=sum(any(answer.is_confidently_wrong for answer in each.answers) for each in answered),
        rules_first_correct=sum(each.rules[0].is_correct for each in answered),
        rules_last_correct=sum(each.rules[-1].is_correct for each in answered),
        asks=len(asks),
        failed=sum(ask.answer is None for ask in asks),
        tool_calls=sum(ask.tool_calls for ask in asks),
        tokens_in=sum(ask.usage.tokens_in for ask in asks),
        tokens_out=sum(ask.usage.tokens_out for ask in asks),
        median_request_tokens=round(median(request_tokens or [0])),
        max_request_tokens=max(request_tokens, default=0),
        cost_usd=None if None in costs else round(sum(filter(None, costs)), 4),
        results=tuple(results),
    )


def format_score(score: ModelScore) -> str:
    """Return the totals, and each fault with an incorrect answer."""
    cost = "unknown cost" if score.cost_usd is None else f"${score.cost_usd:.4f}"
    lines = [
        f"{score.model}: {score.faults} faults",
        f"  first answer correct: {score.first_correct} (rules at that time: {score.rules_first_correct})",
        f"  last answer correct: {score.last_correct} (rules at that time: {score.rules_last_correct})",
        f"  wrong cause with confidence: {score.confidently_wrong}",
        f"  asks: {score.asks}, {score.failed} failed, {score.tool_calls} tool calls",
        f"  tokens: {score.tokens_in:,} in, {score.tokens_out:,} out, {cost}",
        f"  input tokens per request: median {score.median_request_tokens:,}, maximum {score.max_request_tokens:,}",
    ]
    for each in score.results:
        if not each.answers or not all(answer.is_correct for answer in each.answers):
            answers = ", then ".join(answer.text for answer in each.answers) or "never asked"
            lines.append(f"    {each.file} {each.at_s:.0f}s: {each.expected}: {answers}")
    return "\n".join(lines)
