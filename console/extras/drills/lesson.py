"""Runs a drill in a session: shows the goal, hides the console's diagnosis and scores the answer."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from random import Random
from typing import TYPE_CHECKING

from msgspec import Struct

from console.model.fault import InjectionRequest
from console.model.health.cluster_level import Level, is_console_delayed
from console.model.platform import PlatformError
from console.model.view import ANSWER_FIELDS, Chapter, DrillSheet
from console.util.structs import replace

from . import drill_score
from .drill import LEVEL_NAMES
from .drill_score import (
    HINT_PRICE,
    DrillAnswer,
    DrillAnswerError,
    Score,
    TaskWatch,
    Truth,
    evaluate_drill,
    parse_answer,
)
from .hidden_events import HiddenEvents, RepairError, parse_repair, repair_component

if TYPE_CHECKING:
    from console.session.live import Session

# Section name -> (correct text, flawed text).
SECTION_TEXTS = {
    "impact": (
        "Writes stalled for 42s; 126,000 operations were lost, 4% of the daily error budget.",
        "Some users had a bad experience.",
    ),
    "timeline": (
        "- 10:02:11 tikv1 stops responding\n- 10:02:13 a probe detects it and an alert fires\n- 10:02:30 PD reports "
        "it as Disconnected\n- 10:02:41 its container is resumed\n- 10:02:53 throughput recovers",
        "- 10:02:11 tikv1 stops responding\n- 10:02:30 PD reports it as Disconnected\n- 10:02:13 a probe detects it "
        "and an alert fires\n- 10:02:41 its container is resumed",
    ),
    "cause": (
        "A backup script paused the container to copy its volume. It had no check for whether the store was in use.",
        "Human error: the operator on duty should have known that the script was running.",
    ),
    "actions": (
        "- owner: storage team, due 2026-02-01: make the script wait until PD reports no leaders on the store\n- "
        "owner: on-call lead, due 2026-01-20: alert on running but unresponsive stores",
        "- be more careful when scripts run\n- try to react sooner in future",
    ),
}
MISTAKE_COUNT = 2
CHECK_PERIOD_S = 0.25
START_TIMEOUT_S = 60.0
COLLEAGUE_FAULT_S = 300.0  # the duration of a colleague's fault
ANSWER_PROMPT = "w: question and answer form; or use :answer KIND COMPONENT; Space: hint (costs points)"
REPAIR_PROMPT = "Answered. Now repair it; w: repair form and addresses"
TASK_PROMPT = "w: question; Space: hint (costs points)"


class FlawedText(Struct, frozen=True):
    """A post-mortem to review, and the names of its flawed sections."""

    text: str
    wrong: frozenset[str]


def build_text(seed: int) -> FlawedText:
    """Build a post-mortem with flawed sections chosen by the seed."""
    wrong = frozenset(Random(f"post-mortem/{seed}").sample(sorted(SECTION_TEXTS), MISTAKE_COUNT))
    parts = []
    for name, (correct_text, flawed_text) in SECTION_TEXTS.items():
        text = flawed_text if name in wrong else correct_text
        parts.append(f"## {name.capitalize()}\n\n{text}")
    return FlawedText("\n\n".join(["# Post-mortem: no writes on Monday morning", *parts]), wrong)


def evaluate_sections(flawed_text: FlawedText, answer: str) -> drill_score.TaskResult:
    """Score the sections that the learner named as flawed. Raises `DrillAnswerError` for an unknown section."""
    named_sections = set(answer.lower().replace(",", " ").split())
    instruction = f"name the incorrect sections: {', '.join(SECTION_TEXTS)}"
    if not named_sections:
        raise DrillAnswerError(instruction)
    if unknown := named_sections - SECTION_TEXTS.keys():
        raise DrillAnswerError(f"{min(unknown)} is not a section; {instruction}")

    correct_count = len(named_sections & flawed_text.wrong)
    incorrect_count = len(named_sections - flawed_text.wrong)
    share = max(0.0, (correct_count - incorrect_count) / len(flawed_text.wrong))
    if share == 1:
        return drill_score.TaskResult(share, "all mistakes found")
    return drill_score.TaskResult(share, f"the mistakes were in {', '.join(sorted(flawed_text.wrong))}")


class Lesson:
    """Runs one drill attempt.

    Start `run` as a session task, pass the learner's input to `answer`, and display `build_sheet`. This class
    implements the `Demo` interface, so the next-chapter key (`space`) shows a hint.

    Args:
        report_score: Called once with the final score and answer.
        run_blocking: Runs a blocking function.
        tools: The cluster's connection settings, for use in another terminal.
    """

    def __init__(
        self,
        session: Session,
        events: HiddenEvents,
        report_score: Callable[[Score, DrillAnswer], None],
        run_blocking: Callable[..., Awaitable[None]] = asyncio.to_thread,
        tools: tuple[str, ...] = (),
    ) -> None:
        self._session = session
        self._events = events
        self._report_score = report_score
        self._run_blocking = run_blocking
        self._drill = events.drill
        self._tools = tools
        self._reading = build_text(events.seed) if self._drill.reads else None
        self._hints: list[str] = []
        self._started_at = 0.0  # session seconds
        self._overloaded_s = 0.0  # time lost to an overloaded host
        self._checked_at: float | None = None
        self._answer: DrillAnswer | None = None
        self._last_reply = ""
        self._task_watch: TaskWatch | None = None
        self._reading_result: drill_score.TaskResult | None = None
        self._given_up = False
        self.score: Score | None = None

    @property
    def hidden(self) -> bool:
        """Whether diagnoses are hidden, which they are until the learner answers the drill's question."""
        return self.score is None and bool(self._drill.faults) and self._answer is None

    async def run(self) -> None:
        """Run the drill until it is completed, abandoned or timed out."""
        session = self._session
        drill = self._drill
        session.set_demo(self)
        self._show_text("Drill", f"{drill.title}. The cluster is starting.")
        await session.wait_until(
            lambda: session.view().level is Level.GREEN and bool(session.view().cluster.leader), START_TIMEOUT_S
        )

        self._started_at = session.now()
        self._task_watch = None if drill.task is None else TaskWatch(drill.task, session.view())
        self._show_goal()
        while self.score is None:
            await self._update()
            await asyncio.sleep(CHECK_PERIOD_S)

        await self._run_blocking(self._events.revert_all)
        self._show_text("Lesson", f"{self.score.points} points. {'; '.join(self.score.lines)}. {drill.learned}")

    async def _update(self) -> None:
        session = self._session
        now = self._session.now()
        step_s = 0.0 if self._checked_at is None else now - self._checked_at
        self._checked_at = now
        if is_console_delayed(session.view().cluster):
            self._overloaded_s += step_s  # do not count time lost to an overloaded host

        await self._run_blocking(self._events.play_due, now - self._started_at)
        await self._inject_due(now - self._started_at)
        if self._task_watch is not None:
            if self._task_watch.due is None and self._is_timer_running:
                self._task_watch.start(session.view())
            self._task_watch.check_view(session.view())

        if self._given_up or self._complete or self._measure_elapsed() > self._drill.minutes * 60:
            self._finish_drill()

    async def _inject_due(self, elapsed_s: float) -> None:
        """Inject any visible fault that is due, simulating a colleague's experiment."""
        injection_count = len(self._session.view().injections)
        due = [e for e in self._drill.event if e.injected and e.at <= elapsed_s]
        if len(due) > injection_count and self._session.live is not None:
            event = due[injection_count]
            await self._session.live.inject(InjectionRequest(event.act, event.target, duration_s=COLLEAGUE_FAULT_S))

    @property
    def began(self) -> float | None:
        """The session time of the event to diagnose, or None if it has not occurred yet."""
        began = self._events.began
        return None if began is None else self._started_at + began

    @property
    def _is_timer_running(self) -> bool:
        """Whether the event to diagnose has occurred, or the drill has none."""
        return self.began is not None or not self._drill.event

    @property
    def _complete(self) -> bool:
        """Whether the learner has done everything that the drill asks for."""
        is_answered = self._answer is not None or not self._drill.faults
        is_task_done = self._task_watch is None or self._task_watch.result is not None
        is_review_done = self._reading is None or self._reading_result is not None
        return is_answered and is_task_done and is_review_done

    def _measure_elapsed(self) -> float:
        """Return the learner's elapsed seconds since the event, or since the start if the drill has no events."""
        began = self._started_at if not self._drill.event else self.began
        return 0.0 if began is None else max(0.0, self._session.now() - began - self._overloaded_s)

    def _finish_drill(self) -> None:
        answer = replace(self._answer or DrillAnswer(after=self._measure_elapsed()), hints=len(self._hints))
        task = self._reading_result if self._task_watch is None else self._task_watch.result
        has_task = self._drill.task is not None or self._drill.reads
        if has_task and task is None:
            task = drill_score.TaskResult(0.0, "not done")
        self.score = evaluate_drill(self._drill, answer, Truth(self._events.correct_components, self.began), task)
        self._report_score(self.score, answer)

    def build_sheet(self) -> DrillSheet:
        """Return the state of the drill for its screen."""
        drill = self._drill
        score = self.score
        deadline = None
        if score is None and self._is_timer_running:
            deadline = self._session.now() + drill.minutes * 60 - self._measure_elapsed()

        sheet = DrillSheet(
            name=drill.name,
            title=drill.title,
            level=LEVEL_NAMES[drill.level],
            goal=drill.goal,
            ends=deadline,
            hints=tuple(self._hints),
            left=len(drill.hints) - len(self._hints),
            price=HINT_PRICE,
            asks=self._list_form_fields(),
            reading=self._reading.text if self._reading is not None else "",
            said=self._last_reply,
            tools=self._tools,
        )
        if score is None:
            return sheet
        return replace(sheet, points=score.points, parts=score.lines, learned=drill.learned, mode=drill.mode, tools=())

    def _list_form_fields(self) -> tuple[str, ...]:
        if self._drill.reads:
            return ("sections",)
        if self._wants_repair:
            return ("repair",)
        return ANSWER_FIELDS if self._drill.faults else ()

    def _show_text(self, title: str, text: str) -> None:
        self._session.set_chapter(Chapter(1, 1, title, text))

    def _show_goal(self) -> None:
        self._show_text(LEVEL_NAMES[self._drill.level], f"{self._drill.goal}  {self._prompt}")

    @property
    def _prompt(self) -> str:
        if self._answer is not None and self._wants_repair:
            return REPAIR_PROMPT
        return ANSWER_PROMPT if self._drill.faults else TASK_PROMPT

    # -- the learner ------------------------------------------------------------------------------------------------

    def answer(self, text: str) -> str:
        """Process the learner's input and return a reply.

        The input is `KIND COMPONENT[; since T][; evidence ...][; action ...]`, `none`, section names or a repair.
        """
        self._last_reply = self._take_answer(text)
        return self._last_reply

    @property
    def _wants_repair(self) -> bool:
        """Whether the question is answered, and the cluster still has to be repaired."""
        is_answered = self._answer is not None or not self._drill.faults
        is_repair_drill = self._drill.task is not None and self._drill.task.does == "repair"
        return is_repair_drill and is_answered and self.score is None

    def _order_repair(self, text: str) -> str:
        try:
            repair, component = parse_repair(text)
        except RepairError as problem:
            return str(problem)
        self._session.start_task("repair", self._repair(repair, component))
        return f"{repair} {component} …"

    async def _repair(self, repair: str, component: str) -> None:
        actor = self._session.actor
        if actor is None:
            return
        try:
            self._last_reply = await repair_component(actor.lab, repair, component)
        except (RepairError, PlatformError) as problem:
            self._last_reply = f"{repair} {component}: {problem}"
        self._session.report_action(self._last_reply)

    def _take_answer(self, text: str) -> str:
        if self._wants_repair:
            return self._order_repair(text)
        if self.score is not None or self._answer is not None:
            return "the drill is already answered"
        if self._reading is not None:
            return self._take_sections(self._reading, text)
        if not self._drill.faults:
            return "this drill requires an action, not an answer"
        return self._take_diagnosis(text)

    def _take_sections(self, post_mortem: FlawedText, text: str) -> str:
        try:
            self._reading_result = evaluate_sections(post_mortem, text)
        except DrillAnswerError as problem:
            return str(problem)
        return self._reading_result.message

    def _take_diagnosis(self, text: str) -> str:
        try:
            answer = parse_answer(text, self._session.now())
        except DrillAnswerError as problem:
            return str(problem)
        if self.began is None and answer.fault != "none":
            return "nothing has happened yet"

        self._answer = replace(answer, after=self._measure_elapsed())
        if self._drill.task is None:
            self._finish_drill()
            return "" if self.score is None else f"{self.score.points} points: {'; '.join(self.score.lines)}"

        self._show_goal()
        preliminary = evaluate_drill(self._drill, self._answer, Truth(self._events.correct_components, self.began))
        repair = "Now repair it, here or from another terminal: `w` shows the form and addresses; the timer is running"
        fault_and_component = "; ".join(preliminary.lines[:2])
        return f"{fault_and_component}. {repair}"

    def next_chapter(self) -> None:
        """Show the next hint, which costs points."""
        if self.score is None and len(self._hints) < len(self._drill.hints):
            self._hints.append(self._drill.hints[len(self._hints)])
            self._show_text(
                f"Hint {len(self._hints)}",
                f"{self._hints[-1]}  (−{HINT_PRICE}) {self._prompt}",
            )

    def previous_chapter(self) -> None:
        """Show the goal again."""
        self._show_goal()

    async def abort(self) -> None:
        """Abandon the drill."""
        self._given_up = True
