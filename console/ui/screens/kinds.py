"""Base classes for screens that reload their data periodically and for screens with replay and demo controls."""

from typing import ClassVar

from console.model.session.session_api import UnavailableError
from console.ui.keys import Where

from .base import ConsoleScreen

REPLAY_SPEEDS = (0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0)
_TRANSPORT_ACTIONS = frozenset({"play", "step", "slower", "faster", "to_start", "to_end"})


class LoadedScreen(ConsoleScreen):
    """A screen that reloads its data periodically. Subclasses implement `_load_data` and `_show_problem`."""

    RELOAD_PERIOD_S: ClassVar[float] = 2.0  # Reloads happen only while the screen is active.

    def set_up(self) -> None:
        super().set_up()
        self.call_after_refresh(self.start_loading)  # A list has no selected row until it has been drawn.
        self.set_interval(self.RELOAD_PERIOD_S, self.start_loading)

    def start_loading(self) -> None:
        """Reload the data, canceling any pending request."""
        if self.is_current:
            self.load_in_background(self._load_or_explain, "load")

    async def _load_or_explain(self) -> None:
        try:
            await self._load_data()
        except UnavailableError as error:
            self._show_problem(str(error))

    async def _load_data(self) -> None:
        """Load and display data from the session. Raises UnavailableError if it cannot be loaded."""
        raise NotImplementedError

    def _show_problem(self, problem: str) -> None:
        """Show an error message in place of the data."""
        raise NotImplementedError


class PlayableScreen(ConsoleScreen):
    """A screen that implements the `Where.REPLAY` and `Where.DEMO` actions. Subclasses bind the keys."""

    def list_playing_places(self) -> tuple[Where, ...]:
        """Return the demo and replay key scopes that are currently active."""
        places = []
        if self.view.chapter is not None and self.view.playback is None:
            places.append(Where.DEMO)
        if self.view.playback is not None:
            places.append(Where.REPLAY)
        return tuple(places)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        if action in _TRANSPORT_ACTIONS:
            return self.console.transport is not None
        if action == "abort" and Where.OVER in self.list_places():
            return False  # On a secondary screen, `esc` returns to the dashboard even in a demo.
        if action == "advance":
            return self._is_guided_demo and self.overlay is None
        if action in ("next", "previous", "abort"):
            return self.console.demo is not None
        return super().check_action(action, parameters)

    def action_next(self) -> None:
        if (demo := self.console.demo) is not None:
            demo.next_chapter()

    @property
    def _is_guided_demo(self) -> bool:
        """Whether a chapter of a guided demo is shown. Only then may a presentation clicker's keys advance the demo.

        This is False in a drill or a tutorial task, because advancing there costs points or skips the task, and the
        arrow keys are needed for navigation.
        """
        chapter = self.view.chapter
        return chapter is not None and not chapter.passes and self.view.drill is None and self.view.playback is None

    def action_advance(self) -> None:
        self.action_next()

    def action_previous(self) -> None:
        if (demo := self.console.demo) is not None:
            demo.previous_chapter()

    def action_play(self) -> None:
        if (transport := self.console.transport) is not None:
            transport.play_pause()

    def action_step(self, seconds: int) -> None:
        if (transport := self.console.transport) is not None:
            transport.step(float(seconds))

    def action_slower(self) -> None:
        self._change_speed(-1)

    def action_faster(self) -> None:
        self._change_speed(1)

    def _change_speed(self, direction: int) -> None:
        playback = self.view.playback
        transport = self.console.transport
        if transport is not None and playback is not None:
            nearest = min(range(len(REPLAY_SPEEDS)), key=lambda n: abs(REPLAY_SPEEDS[n] - playback.speed))
            transport.set_speed(REPLAY_SPEEDS[max(0, min(len(REPLAY_SPEEDS) - 1, nearest + direction))])

    def action_to_start(self) -> None:
        self._seek_replay(0.0)

    def action_to_end(self) -> None:
        if self.view.playback is not None:
            self._seek_replay(self.view.playback.duration)

    def _seek_replay(self, t: float) -> None:
        if (transport := self.console.transport) is not None:
            transport.seek(t)
