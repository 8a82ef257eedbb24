"""Answers a question by streaming a response from a model, a recording or the built-in rules."""

import logging
import os
import time
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from pathlib import Path

from console.model.incidents.diagnosis import Advice, AttachedFile, DiagnosisStatus
from console.monitor.diagnose.llm.message import TokenUsage
from console.monitor.diagnose.llm.model_client import HIGHEST_PRICE, estimate_cost
from console.monitor.diagnose.llm.prompt import Looker
from console.session.diagnosis.model_gate import ModelGate
from console.settings import Settings
from console.storage import Database, StorageError
from console.storage.advice import Turn, add_advice, list_turns
from console.util.formatting import find_nearest
from console.util.input.text_file import has_file
from console.util.safe_output import clean_line
from console.util.structs import replace

from . import recorded, rule_answer
from .fact import AdviceRequest, FactSources
from .file_facts import LOG_MODE, UnreadableFileError, decode_documents, read_attached_file
from .model_answer import FactsBySection, ModelAuthor
from .prompts import DEFAULT_MODE, DOCUMENT_QUESTION, AdviceMode, AnswerSection, load_modes
from .topic_choice import choose_topic, describe_unknown_command
from .topics import SECTION_TOPICS
from .wording import Question, parse_question

LOG = logging.getLogger(__name__)
MAX_TURNS = 6  # previous turns included in a model request
MAX_FOLLOW_UP_WORDS = 3  # a longer question has its own subject


class Conversations:
    """A lab's conversation history. Without a database, it is kept in memory only."""

    def __init__(self, db: Database | None, lab: str) -> None:
        self._db = db
        self._lab = lab
        self._turns: list[Turn] = []

    async def list_earlier(self, ticket: str) -> list[Turn]:
        """Return a ticket's most recent turns, oldest first, or an empty list if they cannot be read."""
        if self._db is not None:
            try:
                return await list_turns(self._db, self._lab, ticket, MAX_TURNS)
            except StorageError:
                return []
        return [t for t in self._turns if t.ticket == ticket][-MAX_TURNS:]

    async def save_answer(self, advice: Advice) -> None:
        """Store an answer. Storage errors are logged, not raised."""
        usd = calculate_price(advice)
        self._turns.append(_build_turn(advice, usd))
        if self._db is None:
            return
        try:
            await add_advice(self._db, self._lab, advice, usd)
        except StorageError as error:
            LOG.warning("failed to save an advisor answer: %s", error)


def calculate_price(advice: Advice) -> float:
    """Return an answer's cost in USD. Unknown models are charged the highest price."""
    if advice.cost_usd is not None:
        return advice.cost_usd
    return estimate_cost(advice.author, TokenUsage(advice.tokens_in, advice.tokens_out), HIGHEST_PRICE) or 0.0


def _build_turn(advice: Advice, usd: float) -> Turn:
    return Turn(
        at_wall=time.time(),
        ticket=advice.conversation,
        mode=advice.mode,
        question=advice.question,
        author=advice.author,
        text=advice.text,
        usd=usd,
    )


class QuestionError(Exception):
    """The question or its attached file is invalid."""


class Advisor:
    """Answers questions about the cluster, its history and the manual. Implements `AdvisorApi`.

    Create one with a builder in `service.py`, and iterate over `ask` to stream an answer. The advisor first gathers
    facts and builds a rule-based answer. If a recorded answer or a model is available, it uses that instead.

    Args:
        run_tool: Runs the tools that the model calls.
        home: The data directory that holds the model's consent and costs, if it is not the user's.
        remote: Whether questions come from another machine. If so, local files and models are not used.
    """

    def __init__(
        self,
        sources: FactSources,
        settings: Settings,
        conversations: Conversations,
        run_tool: Looker | None = None,
        *,
        home: Path | None = None,
        remote: bool = False,
    ) -> None:
        self._is_remote = remote
        self._sources = sources
        self._settings = settings.advisor
        self._conversations = conversations
        self._gate = ModelGate(settings, home)
        self._model = ModelAuthor(self._gate, run_tool)

    async def ask(
        self, question: str, mode: str = "", ticket: str = "", material: AttachedFile | None = None
    ) -> AsyncGenerator[Advice]:
        """Yield progressively longer versions of the answer. Closing the generator cancels it.

        The last version is complete. Invalid input yields a single failed answer.

        Args:
            ticket: The ticket whose conversation to continue. Defaults to the first ticket named in the question.
                Without a ticket, the lab's general conversation is used.
            material: The file to analyze, if the question does not name one.
        """
        try:
            advice_mode = _find_mode(mode)
            request = await self._build_request(question, advice_mode, material)
        except QuestionError as error:
            yield Advice(clean_line(question), mode, status=DiagnosisStatus.FAILED, error=str(error))
            return

        subject_ticket = ticket or next(iter(request.question.tickets), "")
        earlier_turns = await self._conversations.list_earlier(subject_ticket)
        request = replace(_carry_over_subject(request, earlier_turns), ticket=subject_ticket)
        facts_by_section = await rule_answer.gather_facts(advice_mode, request)
        answer = replace(
            rule_answer.build_answer(advice_mode, clean_line(question), facts_by_section, request),
            conversation=subject_ticket,
        )

        try:
            stream = await self._choose_author(answer, advice_mode, request, facts_by_section, earlier_turns)
            async with aclosing(stream):
                async for answer in stream:
                    yield answer
        finally:  # a canceled answer is saved too
            await self._conversations.save_answer(answer)

    async def _build_request(self, text: str, mode: AdviceMode, material: AttachedFile | None) -> AdviceRequest:
        """Parse the question, and read the named file if the mode takes one. Raises `QuestionError`."""
        if self._is_remote and mode.takes == "file":
            raise QuestionError(f"{mode.name} reads a local file and only works on the console host")
        if mode.name == DEFAULT_MODE and (problem := describe_unknown_command(text)):
            raise QuestionError(problem)

        first_word, _, rest = text.strip().partition(" ")
        can_name_file = mode.takes != "question" and material is None and not self._is_remote
        if can_name_file and _is_file_argument(first_word, mode):
            _check_file_argument(first_word, mode)
            material = await _read_file(first_word, mode.name)
            text = rest
        elif not text.strip() and not mode.section:
            raise QuestionError("a question is required")

        if material is not None and mode.name != LOG_MODE:
            try:
                decode_documents(material)
            except UnreadableFileError as error:
                raise QuestionError(str(error)) from error

        view = self._sources.get_view()
        return AdviceRequest(parse_question(text, view), self._sources, view, material)

    async def _choose_author(
        self,
        by_rules: Advice,
        mode: AdviceMode,
        request: AdviceRequest,
        facts_by_section: FactsBySection,
        earlier_turns: Sequence[Turn],
    ) -> AsyncGenerator[Advice]:
        """Return the answer stream from a recording or a model, falling back to the rule-based answer."""
        if request.question.text == DOCUMENT_QUESTION:
            return _yield_only(replace(by_rules, note=""))
        if self._is_remote:
            return _yield_only(by_rules)
        if self._settings.recorded:
            return recorded.play_recording(Path(self._settings.recorded), by_rules)
        if not self._model.settings.is_available:
            return _yield_only(by_rules)
        if refusal := self._gate.refusal:
            return _yield_only(replace(by_rules, note=f"{by_rules.note}; {refusal}"))

        if not mode.section:
            facts_by_section = await rule_answer.gather_facts(mode, request, for_model=True)
        return self._model.write_answer(by_rules, mode, request, facts_by_section, earlier_turns)


def is_cluster_needed(question: str, mode: str) -> bool:
    """Return whether a rule-based answer needs live cluster state. A model always receives that state."""
    advice_mode = load_modes().get(mode or DEFAULT_MODE)
    if advice_mode is not None and advice_mode.section:
        return any(_needs_cluster(section) for section in advice_mode.section)

    choice = choose_topic(parse_question(question, None))
    return choice is not None and choice.topic.reads_cluster


def _needs_cluster(section: AnswerSection) -> bool:
    return any(SECTION_TOPICS[name].reads_cluster for name in section.facts)


async def _yield_only(answer: Advice) -> AsyncGenerator[Advice]:
    yield answer


def _find_mode(name: str) -> AdviceMode:
    known_modes = load_modes()
    if (name or DEFAULT_MODE) in known_modes:
        return known_modes[name or DEFAULT_MODE]
    nearest_name = find_nearest(name, known_modes)
    hint = f"; did you mean {nearest_name}?" if nearest_name else ""
    raise QuestionError(f"unknown mode {clean_line(name, 40)}{hint} (valid modes: {', '.join(known_modes)})")


def _is_file_argument(word: str, mode: AdviceMode) -> bool:
    """Return whether the first word of a question should be treated as a file name.

    This is true if the advisor mode requires a file, or if a file with that name exists.
    """
    if mode.takes == "file":
        return True
    return bool(word) and has_file(Path(os.path.expanduser(word)))


def _check_file_argument(word: str, mode: AdviceMode) -> None:
    """Raise `QuestionError` if the file name is missing or is a pull request number."""
    if not word:
        raise QuestionError(f"{mode.name} requires a file, or `-` for standard input")

    number = word.removeprefix("#")
    if number.isdecimal() and not has_file(Path(word)):
        pipeline = f"gh pr diff {clean_line(number, 12)} | chaos-console ask --mode {mode.name} -"
        raise QuestionError(f"{mode.name} reads files and cannot fetch a pull request; use `{pipeline}`")


async def _read_file(name: str, mode: str) -> AttachedFile:
    path = Path(name).expanduser()  # noqa: ASYNC240 - only reads the environment
    try:
        if path.exists() and not path.is_file():  # reading a pipe or device could block forever
            raise QuestionError(f"{clean_line(name, 200)} is not a regular file")
        with path.open("rb") as stream:
            return await read_attached_file(stream, name, mode)
    except (OSError, ValueError) as error:
        raise QuestionError(f"{clean_line(name, 200)}: {getattr(error, 'strerror', None) or error}") from error


def _carry_over_subject(request: AdviceRequest, earlier_turns: Sequence[Turn]) -> AdviceRequest:
    """Prepend the previous question to a follow-up such as `and since when?`."""
    question = request.question
    if not _is_follow_up(question) or not earlier_turns:
        return request

    combined_text = f"{earlier_turns[-1].question} {question.text}"
    return replace(request, question=parse_question(combined_text, request.cluster_view))


def _is_follow_up(question: Question) -> bool:
    if question.components or question.faults:
        return False
    if question.has_match(r"^\s*(and|but|so|then|what about|how about)\b"):
        return len(question.words) <= MAX_FOLLOW_UP_WORDS
    return question.has_match(r"^\s*why\b") and not question.words  # `why is it slow` has its own subject
