"""Shows the present chapter of a demo, and waits: for the presenter, or for the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from msgspec import Struct

from console.model.view import Chapter

from .script import DEFAULTS_BY_ACT, Script, ScriptChapter

if TYPE_CHECKING:
    from console.session.live import Session

DETECTION_TIMEOUT_S = 30.0  # PD may report a fault only after 20 s or more; the demo continues without it
MIN_SKIP_DELAY_S = 2.0  # an accidental second `space` does not skip the step that has just begun


class DemoAbortedError(Exception):
    """The presenter stopped the demo."""


class WentBackError(Exception):
    """The presenter wants to see the previous chapter again."""


class PlayOptions(Struct, frozen=True):
    """How a demo is played."""

    print_line: Callable[[Chapter, str], None]
    auto: bool = False  # continue without the presenter
    target: str = ""  # replaces the script's
    # How long to wait for detection; `print_line(chapter, line)`: receives the output.
    detect_s: float = DETECTION_TIMEOUT_S
    save_result: Callable[[], Awaitable[None]] | None = None  # makes the report available on the result screen


class DemoStage:
    """Shows the audience where a demo is, and lets the presenter set its pace.

    Each wait ends early where the presenter stops the demo (`DemoAbortedError`) or goes back (`WentBackError`).
    """

    def __init__(self, session: Session, script: Script, options: PlayOptions) -> None:
        self._session = session
        self._script = script
        self._options = options
        self.number = 0  # of the present chapter, from 0
        self.fault_labels: dict[str, str] = {}  # by injection ID
        self._next_step = ""  # what `space` does, if it is not the next chapter
        self._caption = ""
        self._is_aborted = self._going_back = self._skip = self._is_waiting = False
        self._continue = asyncio.Event()
        self._wait_deadline: float | None = None  # when the present wait for the cluster ends

    # -- the presenter ----------------------------------------------------------------------------------------------

    def move_on(self) -> None:
        """Continue; a step that is waiting for the cluster is skipped."""
        self._skip = not self._is_waiting
        self._wake_up()

    def go_back(self) -> None:
        """End the present chapter for the previous one."""
        if self.number:
            self._going_back = True
            self._wake_up()

    def abort(self) -> None:
        """Stop at once. The last chapter has nothing left to stop: it just ends."""
        self._is_aborted = self.number < len(self._script.chapter) - 1
        self._wake_up()

    def _wake_up(self) -> None:
        self._continue.set()
        self._session.wake_waiting()

    # -- the audience -----------------------------------------------------------------------------------------------

    def open_previous(self) -> None:
        """Turn to the chapter before the present one."""
        self._going_back = False
        self.number -= 1

    def show_caption(self, caption: str) -> None:
        """Show this caption with the present chapter."""
        self._caption = caption
        self._session.set_chapter(self._build_chapter())

    def print_line(self, text: str) -> None:
        """Hand a line of output on, with the chapter that it belongs to."""
        self._options.print_line(self._build_chapter(), text)

    def _build_chapter(self) -> Chapter:
        parts = self._script.chapter
        part = parts[self.number]
        next_title = self._next_step or (parts[self.number + 1].shown_title if self.number + 1 < len(parts) else "")
        return Chapter(
            number=self.number + 1,
            total=len(parts),
            title=part.shown_title,
            caption=self._caption,
            waiting=self._is_waiting,
            notes=part.notes,
            following=next_title,
            until=self._wait_deadline,
            focus=DEFAULTS_BY_ACT[part.does].focus,
            fault_labels=tuple(self.fault_labels.items()),
        )

    # -- waiting ----------------------------------------------------------------------------------------------------

    async def wait_for_presenter(self, part: ScriptChapter, next_step: str = "") -> None:
        """Wait until the presenter continues or goes back; in an automatic run, for the time to read the caption.

        Args:
            next_step: What `space` does, if it does not open the next chapter.
        """
        if self._options.auto:
            await self._session.clock.sleep(part.read_s)
        else:
            self._continue.clear()
            self._is_waiting = True
            self._next_step = next_step
            self.show_caption(self._caption)
            if not (self._is_aborted or self._going_back):
                await self._continue.wait()
            self._is_waiting = False
            self._next_step = ""
            self.show_caption(self._caption)
        self._raise_if_stopped()

    async def wait_until(self, condition: Callable[[], bool], seconds: float, *, skips: bool = True) -> bool:
        """Wait on the cluster's clock. The presenter may stop, go back or, if `skips`, continue without waiting."""
        real = self._session.clock.to_real_seconds(seconds)
        began = self._session.now()
        self._skip = False

        def is_over() -> bool:
            is_skipped = skips and self._skip and self._session.now() - began >= MIN_SKIP_DELAY_S
            return self._is_aborted or self._going_back or is_skipped or condition()

        if skips and not self._options.auto and not condition():
            self._wait_deadline = began + seconds
            self.show_caption(self._caption)
        await self._session.wait_until(is_over, real)
        if self._wait_deadline is not None:
            self._wait_deadline = None
            self.show_caption(self._caption)
        self._raise_if_stopped()
        return condition()

    def _raise_if_stopped(self) -> None:
        if self._is_aborted:
            raise DemoAbortedError
        if self._going_back:
            raise WentBackError
