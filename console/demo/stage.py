"""Displays a demo's current chapter, and waits for the presenter or the cluster."""

import asyncio
from collections.abc import Awaitable, Callable

from msgspec import Struct

from console.model.result_summary import ResultSummary
from console.model.view import Chapter
lazy from console.session.live import Session

from .script import DEFAULTS_BY_ACT, ChapterAct, Script, ScriptChapter

DETECTION_TIMEOUT_S = 30.0  # PD can take 20s or more to detect a fault. The demo continues after this timeout.
MAX_DEMO_S = 1e6
MIN_SKIP_DELAY_S = 2.0  # Keeps an accidental second `space` from skipping a step that just started.


class DemoAbortedError(Exception):
    """The presenter stopped the demo."""


class WentBackError(Exception):
    """The presenter went back to the previous chapter."""


class PlayOptions(Struct, frozen=True):
    """Options that control how a demo runs."""

    print_line: Callable[[Chapter, str], None]
    auto: bool = False  # Advance without waiting for the presenter.
    target: str = ""  # Overrides the script's target.
    # How long to wait for detection.
    detect_s: float = DETECTION_TIMEOUT_S
    save_result: Callable[[], Awaitable[None]] | None = None  # Saves the report for the summary screen.


class DemoStage:
    """Publishes a demo's current chapter and lets the presenter control the pace.

    Each wait raises `DemoAbortedError` if the presenter stops the demo, or `WentBackError` if they go back.
    """

    def __init__(self, session: Session, script: Script, options: PlayOptions) -> None:
        self._session = session
        self._script = script
        self._options = options
        self.index = 0  # The position of the current chapter in the script.
        self.fault_labels: dict[str, str] = {}  # Keyed by injection ID.
        self.tuned_settings = ""
        self._next_step = ""  # What `space` does, if it does not open the next chapter.
        self._caption = ""
        self._describe_state: Callable[[], str] | None = None  # Set while the caption follows the cluster.
        self._failed_index: int | None = None
        self.result: ResultSummary | None = None
        # `_is_waiting` is set while waiting for the presenter, and `_skip` asks to end a wait for the cluster.
        self._is_aborted = self._going_back = self._skip = self._is_waiting = False
        self.has_timed_out = False  # The latest `wait_until` failed, and the presenter did not cut it short.
        self._continue = asyncio.Event()
        self._wait_deadline: float | None = None  # When the current wait for the cluster times out.

    # Presenter controls

    def move_on(self) -> None:
        """Advance the demo, skipping any wait for the cluster."""
        self._skip = not self._is_waiting
        self._wake_up()

    def go_back(self) -> None:
        """Interrupt the current chapter to return to the previous one."""
        if self.index:
            self._going_back = True
            self._wake_up()

    def abort(self) -> None:
        """Stop the demo immediately. In the last chapter, it ends normally instead."""
        self._is_aborted = self.index < len(self._script.chapter) - 1
        self._wake_up()

    def _wake_up(self) -> None:
        self._continue.set()
        self._session.wake_waiting()

    # Display

    def open_previous(self) -> None:
        """Make the previous chapter the current one."""
        self._going_back = False
        self.index -= 1

    def show_caption(self, caption: str) -> None:
        self._caption = caption
        self._describe_state = None
        self._publish_chapter()

    def show_live_caption(self, describe_state: Callable[[], str]) -> None:
        """Set a caption about the current state, which `refresh_captions` updates until the next caption is set."""
        self.show_caption(describe_state())
        self._describe_state = describe_state

    async def refresh_captions(self) -> None:
        """Keep live captions up to date until canceled."""
        while await self._session.wait_until(lambda: self._read_caption() != self._caption, MAX_DEMO_S):
            self._caption = self._read_caption()
            self._publish_chapter()

    def _read_caption(self) -> str:
        return self._caption if self._describe_state is None else self._describe_state()

    def _publish_chapter(self) -> None:
        self._session.set_chapter(self._build_chapter())

    def mark_failed(self) -> None:
        """Highlight the current chapter as a failed test, from its next caption on."""
        self._failed_index = self.index

    def print_line(self, text: str) -> None:
        """Output a line, together with the current chapter."""
        self._options.print_line(self._build_chapter(), text)

    def _build_chapter(self) -> Chapter:
        chapters = self._script.chapter
        chapter = chapters[self.index]
        next_title = self._next_step or (chapters[self.index + 1].shown_title if self.index + 1 < len(chapters) else "")
        return Chapter(
            number=self.index + 1,
            total=len(chapters),
            title=chapter.shown_title,
            caption=self._caption,
            waiting=self._is_waiting,
            notes=chapter.notes,
            following=next_title,
            until=self._wait_deadline,
            focus=DEFAULTS_BY_ACT[chapter.does].focus,
            fault_labels=tuple(self.fault_labels.items()),
            has_failed=self._failed_index == self.index,
            tuned_settings=self.tuned_settings,
            result=self.result if chapter.does is ChapterAct.REPORT else None,
        )

    # Waiting

    async def wait_for_presenter(self, chapter: ScriptChapter, next_step: str = "") -> None:
        """Wait until the presenter continues or goes back. An automatic run waits for the chapter's `read_s`.

        Args:
            next_step: What `space` does, if it does not open the next chapter.
        """
        if self._options.auto:
            await self._session.clock.sleep(chapter.read_s)
        else:
            self._continue.clear()
            self._is_waiting = True
            self._next_step = next_step
            self._publish_chapter()
            if not (self._is_aborted or self._going_back):
                await self._continue.wait()
            self._is_waiting = False
            self._next_step = ""
            self._publish_chapter()
        self._raise_if_stopped()

    async def wait_until(self, condition: Callable[[], bool], seconds: float, *, is_skippable: bool = True) -> bool:
        """Wait up to `seconds` of cluster time for `condition`, and return whether it holds.

        Args:
            is_skippable: Allow the presenter to skip the wait.
        """
        real_s = self._session.clock.to_real_seconds(seconds)
        began = self._session.now()
        self._skip = False

        def is_over() -> bool:
            is_skipped = is_skippable and self._skip and self._session.now() - began >= MIN_SKIP_DELAY_S
            is_interrupted = self._is_aborted or self._going_back or is_skipped
            return is_interrupted or condition()

        if is_skippable and not self._options.auto and not condition():
            self._wait_deadline = began + seconds
            self._publish_chapter()
        await self._session.wait_until(is_over, real_s)
        if self._wait_deadline is not None:
            self._wait_deadline = None
            self._publish_chapter()
        self._raise_if_stopped()
        is_met = condition()
        self.has_timed_out = not is_met and not (is_skippable and self._skip)
        return is_met

    def _raise_if_stopped(self) -> None:
        if self._is_aborted:
            raise DemoAbortedError
        if self._going_back:
            raise WentBackError
