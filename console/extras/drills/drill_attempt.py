"""Runs a drill in a session: shows the goal, hides the console's diagnosis and scores the answer."""

import asyncio
from collections.abc import Awaitable, Callable
from enum import Enum, auto

from console.model.fault import InjectionRequest
from console.model.health.cluster_level import Level, is_console_delayed
from console.model.platform import PlatformError
from console.model.view import ANSWER_FIELDS, Chapter, DrillSheet
from console.util.structs import replace
lazy from console.session.live import Session

from .drill import LEVEL_NAMES
from .drill_score import (
    HINT_PRICE,
    DrillAnswer,
    DrillAnswerError,
    Score,
    TaskResult,
    Truth,
    describe_diagnosis,
    evaluate_drill,
    parse_answer,
)
from .hidden_events import HiddenEvents, RepairError, parse_repair, repair_component
from .post_mortem_review import PostMortem, build_post_mortem, evaluate_sections
from .task_watch import TaskWatch

CHECK_PERIOD_S = 0.25
START_TIMEOUT_S = 60.0
COLLEAGUE_FAULT_S = 300.0  # the duration of a colleague's fault
ANSWER_PROMPT = "w: question and answer form; or use :answer KIND COMPONENT; Space: hint (costs points)"
REPAIR_PROMPT = "Answered. Now repair it; w: repair form and addresses"
TASK_PROMPT = "w: question; Space: hint (costs points)"


class _Phase(Enum):
    """What the learner has to do next. A drill skips the phases that it does not have."""

    DIAGNOSIS = auto()  # name the fault and the component
    TASK = auto()  # act on the cluster, or review the post-mortem
    FINISHED = auto()


class DrillAttempt:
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
        self._post_mortem = build_post_mortem(events.seed) if self._drill.reads else None
        self._has_events = bool(self._drill.event)
        self._hints: list[str] = []
        self._started_at = 0.0  # session seconds
        self._overloaded_s = 0.0  # time lost to an overloaded host
        self._checked_at: float | None = None
        self._answer: DrillAnswer | None = None
        self._last_reply = ""
        self._task_watch: TaskWatch | None = None
        self._review_result: TaskResult | None = None
        self._is_abandoned = False
        self.score: Score | None = None

    @property
    def _phase(self) -> _Phase:
        if self.score is not None:
            return _Phase.FINISHED
        return _Phase.DIAGNOSIS if self._lacks_diagnosis else _Phase.TASK

    @property
    def _lacks_diagnosis(self) -> bool:
        """Whether the drill asks for a diagnosis that the learner has not given."""
        return bool(self._drill.faults) and self._answer is None

    @property
    def hidden(self) -> bool:
        """Whether the console's diagnoses are hidden, which they are until the learner has given one."""
        return self._phase is _Phase.DIAGNOSIS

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
        await self._inject_colleague_fault(now - self._started_at)
        if self._task_watch is not None:
            if not self._task_watch.has_started and self._is_timer_running:
                self._task_watch.start(session.view())
            self._task_watch.check_view(session.view())

        if self._is_abandoned or self._is_complete or self._measure_elapsed() > self._drill.minutes * 60:
            self._finish_drill()

    async def _inject_colleague_fault(self, elapsed_s: float) -> None:
        """Inject any visible fault that is due, simulating a colleague's experiment."""
        due_events = [event for event in self._drill.event if event.injected and event.at <= elapsed_s]
        # Each event adds one injection to the session, so their count is the index of the next event.
        next_index = len(self._session.view().injections)
        if next_index < len(due_events) and self._session.live is not None:
            event = due_events[next_index]
            await self._session.live.inject(InjectionRequest(event.act, event.target, duration_s=COLLEAGUE_FAULT_S))

    @property
    def began(self) -> float | None:
        """The session time of the event to diagnose, or None if it has not occurred yet."""
        began = self._events.began
        return None if began is None else self._started_at + began

    @property
    def _is_timer_running(self) -> bool:
        """Whether the learner is being timed. Timing starts with the hidden fault, or immediately if there is none."""
        return self.began is not None or not self._has_events

    @property
    def _is_complete(self) -> bool:
        """Whether the learner has done everything that the drill asks for."""
        is_task_done = self._task_watch is None or self._task_watch.result is not None
        is_review_done = self._post_mortem is None or self._review_result is not None
        return not self._lacks_diagnosis and is_task_done and is_review_done

    def _measure_elapsed(self) -> float:
        """Return the learner's elapsed seconds since the event, or since the start if the drill has no events."""
        began = self.began if self._has_events else self._started_at
        return 0.0 if began is None else max(0.0, self._session.now() - began - self._overloaded_s)

    def _finish_drill(self) -> None:
        if self.score is not None:  # An answer can finish the drill while `_update` is suspended.
            return
        answer = replace(self._answer or DrillAnswer(elapsed_s=self._measure_elapsed()), hints=len(self._hints))
        task = self._review_result if self._task_watch is None else self._task_watch.result
        has_task = self._drill.task is not None or self._post_mortem is not None
        if has_task and task is None:
            task = TaskResult(0.0, "not done")
        self.score = evaluate_drill(self._drill, answer, self._build_truth(), task)
        self._report_score(self.score, answer)

    def _build_truth(self) -> Truth:
        return Truth(self._events.correct_components, self.began)

    def build_sheet(self) -> DrillSheet:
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
            reading=self._post_mortem.text if self._post_mortem is not None else "",
            said=self._last_reply,
            tools=self._tools,
        )
        if score is None:
            return sheet
        return replace(sheet, points=score.points, parts=score.lines, learned=drill.learned, mode=drill.mode, tools=())

    def _list_form_fields(self) -> tuple[str, ...]:
        if self._post_mortem is not None:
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
        is_repair_drill = self._drill.task is not None and self._drill.task.does == "repair"
        return is_repair_drill and self._phase is _Phase.TASK

    def _start_repair(self, text: str) -> str:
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
            return self._start_repair(text)
        if self.score is not None or self._answer is not None:
            return "the drill is already answered"
        if self._post_mortem is not None:
            return self._take_sections(self._post_mortem, text)
        if not self._drill.faults:
            return "this drill requires an action, not an answer"
        return self._take_diagnosis(text)

    def _take_sections(self, post_mortem: PostMortem, text: str) -> str:
        try:
            self._review_result = evaluate_sections(post_mortem, text)
        except DrillAnswerError as problem:
            return str(problem)
        return self._review_result.message

    def _take_diagnosis(self, text: str) -> str:
        try:
            answer = parse_answer(text, self._session.now())
        except DrillAnswerError as problem:
            return str(problem)
        if self.began is None and answer.fault != "none":
            return "nothing has happened yet"

        self._answer = replace(answer, elapsed_s=self._measure_elapsed())
        if self._drill.task is None:
            self._finish_drill()
            return "" if self.score is None else f"{self.score.points} points: {'; '.join(self.score.lines)}"

        self._show_goal()
        feedback = describe_diagnosis(self._drill, self._answer, self._build_truth())
        repair = "Now repair it, here or from another terminal: `w` shows the form and addresses; the timer is running"
        return f"{feedback}. {repair}"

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
        self._is_abandoned = True
