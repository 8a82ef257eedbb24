"""Plays each drill with a scripted correct and incorrect attempt, to verify that its scoring is fair."""

import asyncio
from collections.abc import Callable
from typing import Any

from msgspec import Struct

from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
from console.extras.drills.drill import NO_FAULT, Drill
from console.extras.drills.drill_attempt import DrillAttempt
from console.extras.drills.drill_score import Score
from console.extras.drills.hidden_events import HiddenEvents
from console.model.fault import InjectionRequest
from console.session.live import Session
from console.session.simulation.world_lab import WorldLab
from console.sim.evaluate.staged_faults import ACT_BY_NAME

from .post_mortem_review import SECTION_TEXTS, build_post_mortem

AnswerFunction = Callable[[Session, Drill], str]
ANSWER_DELAY_S = 6.0
INJECTION_WATCH_S = 14.0  # how long an injection is observed


class DrillTrial(Struct, frozen=True):
    """The scores of a correct and an incorrect attempt at a drill with the same seed."""

    drill: str
    seed: int
    right: Score
    wrong: Score

    @property
    def fair(self) -> bool:
        """Whether the correct attempt passes and the wrong one does not."""
        return self.right.passed and not self.wrong.passed


def try_drill(drill: Drill, seed: int) -> DrillTrial:
    """Play a drill correctly and incorrectly. This cannot be called from a running event loop."""
    return DrillTrial(drill.name, seed, play_drill(drill, seed, right=True), play_drill(drill, seed, right=False))


def play_drill(
    drill: Drill,
    seed: int,
    *,
    right: bool,
    answer: AnswerFunction | None = None,
    answer_delay_s: float = ANSWER_DELAY_S,
) -> Score:
    """Play one drill in virtual time and return its score.

    Args:
        answer: Overrides the scripted answer.
        answer_delay_s: The seconds from the event to the answer.
    """
    return run_in_virtual_time(_play_drill(drill, seed, right, answer, answer_delay_s))


async def _call_directly(work: Callable[..., None], *arguments: Any) -> None:
    work(*arguments)


async def _play_drill(
    drill: Drill, seed: int, right: bool, answer: AnswerFunction | None, answer_delay_s: float
) -> Score:
    async with open_virtual_session(seed, blind=drill.blind, limit=drill.limit) as session:
        lab = get_world_lab(session)

        def run_in_world(work: Callable[[Any], Any]) -> Any:
            lab.advance_world()
            return work(lab.world)

        results: list[Score] = []
        events = HiddenEvents(drill, seed, run_in_world)
        attempt = DrillAttempt(session, events, lambda score, _: results.append(score), _call_directly)
        attempt_task = asyncio.create_task(attempt.run())
        operator = _Operator(drill, session, events, attempt, lab)
        await asyncio.sleep(max([e.at for e in drill.event], default=0.0) + answer_delay_s)
        if drill.faults:
            attempt.answer(operator.build_answer(right) if answer is None else answer(session, drill))
        await operator.act(right)
        await attempt_task
        return results[0]


class _Operator:
    def __init__(
        self, drill: Drill, session: Session, events: HiddenEvents, attempt: DrillAttempt, lab: WorldLab
    ) -> None:
        self._drill = drill
        self._session = session
        self._events = events
        self._attempt = attempt
        self._lab = lab

    async def act(self, right: bool) -> None:
        """Perform the drill's task or post-mortem review. If `right` is false, do it wrong and abandon the drill."""
        if self._drill.reads:
            wrong = build_post_mortem(self._events.seed).flawed_sections
            self._attempt.answer(" ".join(wrong if right else SECTION_TEXTS.keys() - wrong))
        if self._drill.task is not None:
            await getattr(self, f"_{self._drill.task.does}")(right)
        if not right:
            await asyncio.sleep(INJECTION_WATCH_S)
            await self._attempt.abort()

    def build_answer(self, right: bool) -> str:
        """Return a complete correct answer, or one with the wrong fault and component."""
        drill = self._drill
        places = sorted(self._events.correct_components)
        if right:
            fault = drill.faults[0]
        elif "kill" not in drill.faults:
            fault = "kill"
        else:
            fault = "disk-slow"
        right_place = places[-1] if places else ""
        place = right_place if right else "nowhere"
        if fault == NO_FAULT:
            return NO_FAULT
        since = f"{self._session.now() - (self._attempt.began or 0.0):.0f}"
        details = [f"since {since}", f"evidence {drill.evidence[0]}", f"action {drill.action[0]}"] if right else []
        return "; ".join([f"{fault} {place}", *details])

    async def _repair(self, right: bool) -> None:
        """Revert the fault, like `docker unpause`. An incorrect attempt restarts the container instead."""
        if right:
            self._events.revert_all()
            return
        self._lab.advance_world()
        world = self._lab.world
        hit = [c for c in world.engine.containers.values() if c.service in self._events.hit]
        ACT_BY_NAME["restart"](world, hit, 1.0)

    async def _abort(self, right: bool) -> None:
        if right and self._session.live is not None:
            await self._session.live.revert_all("kill switch")

    async def _inject(self, right: bool) -> None:
        if right:
            await self._inject_and_revert("kill", "random", 60.0)
        else:
            await self._inject_and_revert("disk-slow", "random", 300.0)

    async def _refute(self, right: bool) -> None:
        await self._inject_and_revert("pause" if right else "stop", "store-with-most-leaders", 120.0)

    async def _inject_and_revert(self, kind: str, target: str, seconds: float) -> None:
        live = self._session.live
        assert live is not None
        await live.inject(InjectionRequest(kind, target, duration_s=seconds))
        await asyncio.sleep(INJECTION_WATCH_S)
        for injection in self._session.view().active:
            await live.revert(injection.id)
