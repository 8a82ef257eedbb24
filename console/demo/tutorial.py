"""The interactive tutorial. Each step completes when the operator has actually performed its action."""

import asyncio
from collections.abc import Callable

from msgspec import Struct

from console.model.view import Chapter, ChapterFocus, View
lazy from console.session.live import Session

StepCheck = Callable[[View, View], bool]  # Takes the view from the start of the step and the current view.
PRAISE_PERIOD_S = 2.5


class TutorialStep(Struct, frozen=True):
    """A tutorial step: an action for the user to perform, and the check for its completion."""

    title: str
    instruction: str
    explanation: str  # Shown after the step is completed.
    is_done: StepCheck
    focus: ChapterFocus = ChapterFocus.TOPOLOGY
    kind: str = ""  # The fault type that the step asks for.
    needs_fault: bool = False  # If set, the step is skipped when no fault is active.

    def find_hint(self, view: View) -> str:
        """Return a hint if the user injected the wrong fault type, or an empty string."""
        other_kinds = sorted(_list_injected_kinds(view) - {self.kind}) if self.kind else []
        if not other_kinds:
            return ""
        return f"You injected {other_kinds[0]}, but this step needs {self.kind}. Press x and try again. "


def _list_injected_kinds(view: View) -> set[str]:
    return {i.kind for i in view.active}


def _has_pd_noticed(view: View) -> bool:
    return view.latest_record is not None and view.latest_record.pd_noticed is not None


TUTORIAL_STEPS = (
    TutorialStep(
        "Break",
        "Select a store with j/k, press f, choose kill, then press enter to confirm.",
        "The store is down. The timer shows when each source detects it.",
        lambda _, now: "kill" in _list_injected_kinds(now),
        kind="kill",
    ),
    TutorialStep(
        "Watch",
        "Watch the timer until PD, the cluster's control plane, notices that the store is down.",
        "Until now, PD still reported the store as Up.",
        lambda _, now: _has_pd_noticed(now),
        ChapterFocus.TIMER,
    ),
    TutorialStep(
        "Ask",
        "Read the diagnosis, toggle its evidence with E, then press d to rerun it.",
        "The diagnosis rules never see what you injected.",
        lambda then, now: now.diagnosis is not None and now.diagnosis.started >= then.now,
        ChapterFocus.DIAGNOSIS,
    ),
    TutorialStep(
        "Revert",
        "Press x to revert the active fault.",
        "COMPLETE means the revert was verified: the store is running, responsive, and Up in PD.",
        lambda _, now: not now.active,
        ChapterFocus.FAULTS,
        needs_fault=True,
    ),
    TutorialStep(
        "Type",
        "Type  :inject pause pd-leader  and press enter, then enter again to confirm.",
        "Every action has a command, with tab completion.",
        lambda _, now: "pause" in _list_injected_kinds(now),
        kind="pause",
    ),
    TutorialStep(
        "The kill switch",
        "Press ctrl+r on any screen to revert all faults immediately.",
        "Fault injection is now disabled until you re-arm the console with a reason.",
        lambda _, now: bool(now.disarmed) and not now.active,
        ChapterFocus.FAULTS,
    ),
    TutorialStep(
        "Arm",
        "Press A to re-arm the console, and enter a reason for the audit log.",
        "Tutorial complete. ? lists the keys; q reverts all faults, quits, and prints a summary.",
        lambda then, now: bool(then.disarmed) and not now.disarmed,
        ChapterFocus.FAULTS,
    ),
)


class Tutorial:
    """Runs the tutorial as a `Demo`. `space` skips a step, and `backspace` returns to the previous one."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._number = 0
        self._requested_steps = 0  # The move that the user requested: 1 forward or -1 back.
        self._end_event = asyncio.Event()
        self.done_titles: list[str] = []  # Titles of the completed steps.

    async def run(self) -> None:
        """Run all steps. The session stays open afterward."""
        self._session.set_demo(self)
        await self._session.wait_until(lambda: bool(self._session.view().cluster.leader), 60.0)
        while self._number < len(TUTORIAL_STEPS) and not self._end_event.is_set():
            await self._play_step(TUTORIAL_STEPS[self._number])
        self._session.set_chapter(None)
        self._session.report_action(f"tutorial: {len(self.done_titles)} of {len(TUTORIAL_STEPS)} steps done")

    async def _play_step(self, step: TutorialStep) -> None:
        view_before = self._session.view()
        direction = self._requested_steps
        self._requested_steps = 0
        if step.needs_fault and not view_before.active:
            self._number += -1 if direction < 0 else 1
            return
        self._show_text(step, step.instruction, asks=True)
        hint = ""

        def is_over() -> bool:
            return (
                bool(self._requested_steps)
                or self._end_event.is_set()
                or step.is_done(view_before, self._session.view())
            )

        def has_new_hint() -> bool:
            return step.find_hint(self._session.view()) != hint

        while not is_over():
            await self._session.wait_until(lambda: is_over() or has_new_hint(), 3600.0)
            if not is_over():
                hint = step.find_hint(self._session.view())
                self._show_text(step, hint + step.instruction, asks=True)
        if not self._requested_steps and not self._end_event.is_set():
            self.done_titles.append(step.title)
            self._show_text(step, f"Done. {step.explanation}")
            await self._session.clock.sleep(PRAISE_PERIOD_S)
        self._number = max(0, self._number + (self._requested_steps or 1))

    def _show_text(self, step: TutorialStep, text: str, *, asks: bool = False) -> None:
        self._session.set_chapter(
            Chapter(
                self._number + 1, len(TUTORIAL_STEPS), step.title, text, waiting=asks, passes=asks, focus=step.focus
            )
        )

    def next_chapter(self) -> None:
        """Skip this step."""
        self._move_by(1)

    def previous_chapter(self) -> None:
        """Return to the previous step."""
        self._move_by(-1)

    def _move_by(self, steps: int) -> None:
        self._requested_steps = steps
        self._session.set_chapter(self._session.view().chapter)  # Wakes the waiting step.

    def answer(self, text: str) -> str:
        """Reply that the tutorial has no questions."""
        del text
        return "the tutorial has no questions"

    async def abort(self) -> None:
        """End the tutorial, leaving the console open."""
        self._end_event.set()
        self._move_by(1)
