"""Shows the present chapter of a demo, and waits: for the presenter, or for the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from console.model.region_health import judge_regions
from console.model.text import pluralize
from console.model.view import Chapter

from .captions import Caption
from .script import SIGHT_BY_ACT, Script, ScriptChapter

if TYPE_CHECKING:
    from console.session.live import Session

LIST_TIMEOUT_S = 10.0
LOSS_TIMEOUT_S = 3.0  # the engine may report a death later than PD answers
ELECTION_TIMEOUT_S = 30.0  # an election takes up to 20 s (docs/facts/tikv.md 7.4)


async def show_elections(session: Session, stage: DemoStage, part: ScriptChapter) -> None:
    """Watch the regions until each has a leader, and then until the presenter continues."""
    began = session.now()

    def count_leaderless() -> int:
        return sum(health.leader is None for health in judge_regions(session.view().cluster))

    session.watch_regions(True)
    try:
        if not await stage.wait_until(lambda: (session.view().cluster.region_list.at or 0.0) >= began, LIST_TIMEOUT_S):
            stage.print_line("PD has not listed its regions")
        elif await stage.wait_until(lambda: count_leaderless() > 0, LOSS_TIMEOUT_S):
            lost = pluralize(count_leaderless(), "region")
            stage.print_line(f"{lost} without a leader")
            if await stage.wait_until(lambda: not count_leaderless(), ELECTION_TIMEOUT_S):
                timer = session.view().timer
                after = f", {session.now() - timer.zero:.0f} s after the fault" if timer is not None else ""
                stage.show_caption(Caption(f"{lost} had no leader. Each has elected one{after}."))
                stage.print_line(f"each has elected a new one{after}")
        await stage.wait_for_presenter(part)
    finally:
        session.watch_regions(False)


DETECTION_TIMEOUT_S = 30.0  # PD may report a fault only after 20 s or more; the demo continues without it
MIN_SKIP_DELAY_S = 2.0  # an accidental second `space` does not skip the step that has just begun


class DemoAbortedError(Exception):
    """The presenter stopped the demo."""


class WentBackError(Exception):
    """The presenter wants to see the previous chapter again."""


@dataclass(frozen=True, slots=True)
class PlayOptions:
    """How a demo is played."""

    print_line: Callable[[Chapter, str], None]
    auto: bool = False  # continue without the presenter
    target: str = ""  # replaces the script's
    # How long to wait for detection; `print_line(chapter, line)`: receives the output.
    detect_s: float = DETECTION_TIMEOUT_S


class DemoStage:
    """Shows the audience where a demo is, and lets the presenter set its pace.

    Each wait ends early where the presenter stops the demo (`DemoAbortedError`) or goes back (`WentBackError`).
    """

    def __init__(self, session: Session, script: Script, options: PlayOptions) -> None:
        self._session = session
        self._script = script
        self._options = options
        self.number = 0  # of the present chapter, from 0
        self.next_step = ""  # what `space` does, if it is not the next chapter
        self._caption = Caption("")
        self._aborted = self._going_back = self._skip = self._waiting = False
        self._continue = asyncio.Event()
        self._until: float | None = None  # when the present wait for the cluster ends

    # -- the presenter ----------------------------------------------------------------------------------------------

    def move_on(self) -> None:
        """Continue; a step that is waiting for the cluster is skipped."""
        self._skip = not self._waiting
        self._wake_up()

    def go_back(self) -> None:
        """End the present chapter for the previous one."""
        if self.number:
            self._going_back = True
            self._wake_up()

    def abort(self) -> None:
        """Stop at once. The last chapter has nothing left to stop: it just ends."""
        self._aborted = self.number < len(self._script.chapter) - 1
        self._wake_up()

    def _wake_up(self) -> None:
        self._continue.set()
        self._session.wake_waiting()

    # -- the audience -----------------------------------------------------------------------------------------------

    def open_previous(self) -> None:
        """Turn to the chapter before the present one."""
        self._going_back = False
        self.number -= 1

    def show_caption(self, caption: Caption) -> None:
        """Show this caption with the present chapter."""
        self._caption = caption
        self._session.set_chapter(self._build_chapter())

    def print_line(self, text: str) -> None:
        """Hand a line of output on, with the chapter that it belongs to."""
        self._options.print_line(self._build_chapter(), text)

    def _build_chapter(self) -> Chapter:
        parts = self._script.chapter
        part = parts[self.number]
        following = self.next_step or (parts[self.number + 1].shown_title if self.number + 1 < len(parts) else "")
        return Chapter(
            number=self.number + 1,
            total=len(parts),
            title=part.shown_title,
            caption=self._caption.text,
            waiting=self._waiting,
            notes=part.notes,
            following=following,
            figure=self._caption.figure,
            until=self._until,
            sight=SIGHT_BY_ACT[part.does],
        )

    # -- waiting ----------------------------------------------------------------------------------------------------

    async def wait_for_presenter(self, part: ScriptChapter) -> None:
        """Wait until the presenter continues or goes back; in an automatic run wait for the time to read the
        caption."""
        if self._options.auto:
            await self._session.components.clock.sleep(part.read_s)
        else:
            self._continue.clear()
            self._waiting = True
            self.show_caption(self._caption)
            if not (self._aborted or self._going_back):
                await self._continue.wait()
            self._waiting = False
            self.show_caption(self._caption)
        self._raise_if_stopped()

    async def wait_until(self, condition: Callable[[], bool], seconds: float, *, skips: bool = True) -> bool:
        """Wait on the cluster's clock. The presenter may stop, go back or, if `skips`, continue without waiting."""
        real = self._session.components.clock.to_real_seconds(seconds)
        began = self._session.now()
        self._skip = False

        def is_over() -> bool:
            skipped = skips and self._skip and self._session.now() - began >= MIN_SKIP_DELAY_S
            return self._aborted or self._going_back or skipped or condition()

        if skips and not condition():
            self._until = began + seconds
            self.show_caption(self._caption)
        await self._session.wait_until(is_over, real)
        if self._until is not None:
            self._until = None
            self.show_caption(self._caption)
        self._raise_if_stopped()
        return condition()

    def _raise_if_stopped(self) -> None:
        if self._aborted:
            raise DemoAbortedError
        if self._going_back:
            raise WentBackError
