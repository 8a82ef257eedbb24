"""Test that the tutorial advances only when the user completes or skips a step.

The steps are: 1 kill a store, 2 wait for PD to notice, 3 diagnose, 4 revert, 5 pause the PD leader, 6 use the kill
switch, 7 re-arm. The view shows the current step as its `chapter`.
"""

import asyncio

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.demo.tutorial import TUTORIAL_STEPS, Tutorial
from console.model.fault import InjectionRequest, Refusal
from console.session.live import Session


async def _wait_for_step(session: Session, number: int, text: str = "") -> None:
    """Wait until the tutorial asks the learner for this step."""

    def is_step_shown() -> bool:
        chapter = session.view().chapter
        return chapter is not None and chapter.number == number and text in chapter.caption

    assert await session.wait_until(is_step_shown, 120.0), (number, session.view().chapter)


async def _inject(session: Session, kind: str) -> None:
    result = await session.operations.inject(InjectionRequest(kind, "tikv1", {}, duration_s=None))
    assert not isinstance(result, Refusal), result


async def _finish_lesson() -> list[str]:
    """Perform every step, and return the titles of the completed steps."""
    async with open_virtual_session(seed=3) as session:
        tutorial = Tutorial(session)
        lesson = asyncio.create_task(tutorial.run())
        await _wait_for_step(session, 1)
        await asyncio.sleep(10)  # time for the monitoring to begin

        # The wrong fault does not complete step 1.
        await _inject(session, "pause")
        await _wait_for_step(session, 1, "You injected pause, but this step needs kill")
        await asyncio.sleep(1)  # time for the engine to pause the container
        await session.operations.revert_all("", disarm=False)
        await asyncio.sleep(30)  # time for the cluster to recover

        # Kill a store, diagnose it and revert.
        await _inject(session, "kill")
        await _wait_for_step(session, 3)  # step 2 needs no user action
        session.diagnose()
        await _wait_for_step(session, 4)
        await session.operations.revert_all("", disarm=False)
        await _wait_for_step(session, 5)

        # Pause the PD leader, use the kill switch and re-arm.
        await session.operations.inject(InjectionRequest("pause", "pd-leader", {}, duration_s=None))
        await _wait_for_step(session, 6)
        await session.operations.revert_all("kill switch", disarm=True)
        await _wait_for_step(session, 7)
        await session.operations.arm("the lesson is over")
        await lesson
        assert session.view().chapter is None
        return tutorial.done_titles


@pytest.mark.longest
def test_tutorial_step_completes_on_its_event() -> None:
    assert run_in_virtual_time(_finish_lesson()) == [step.title for step in TUTORIAL_STEPS]


async def _skip_steps() -> list[str]:
    """Move between steps without performing any, and return the titles of the completed steps."""
    async with open_virtual_session(seed=3) as session:
        tutorial = Tutorial(session)
        lesson = asyncio.create_task(tutorial.run())
        await _wait_for_step(session, 1)
        tutorial.next_chapter()
        await _wait_for_step(session, 2)
        tutorial.previous_chapter()
        await _wait_for_step(session, 1)
        for number in (2, 3, 5):  # no fault is injected, so the step that reverts it is skipped
            tutorial.next_chapter()
            await _wait_for_step(session, number)
        tutorial.previous_chapter()
        await _wait_for_step(session, 3)
        await tutorial.abort()
        await lesson
        return tutorial.done_titles


def test_step_can_be_skipped_and_the_lesson_ended() -> None:
    assert run_in_virtual_time(_skip_steps()) == []
