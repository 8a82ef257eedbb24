"""The app layer that lets only a deliberate key change something."""

from abc import abstractmethod

from textual import events
from textual.binding import Binding

from .keys import find_bound_key
from .terminal.app import TerminalApp
from .terminal.arrival import Question, TerminalKey

_CONFIRMING_ACTIONS = frozenset({"choose", "start-task", "confirm", "offer"})


class GuardedApp(TerminalApp, inherit_bindings=False):
    """Ignores a key that would change something, unless it is deliberate.

    A key is deliberate if it arrived apart from other input and, for a confirmation, after the question was drawn.
    Every binding is checked unless its `Key.only_navigates`. A dialog calls `check_deliberate` itself.
    """

    _terminal_key: TerminalKey | None = None  # The latest key, if it came from the terminal.

    @abstractmethod
    def report_ignored_key(self, text: str) -> None:
        """Tell the user that a key was ignored."""

    @property
    @abstractmethod
    def posed_question(self) -> Question | None:
        """What `enter` would confirm now."""

    async def on_event(self, event: events.Event) -> None:
        if isinstance(event, events.Key) and not event.is_forwarded:
            self._terminal_key = event if isinstance(event, TerminalKey) else None
        await super().on_event(event)

    async def check_deliberate(self, *, is_confirmation: bool = True) -> bool:
        """Return whether the key that is being handled may change something. If not, say why."""
        key = self._terminal_key
        if key is None:
            return True
        await key.arrival.wait_until_final()
        if not key.arrival.is_apart:
            reason = "it arrived with other keys, like pasted text"
        elif is_confirmation and self.posed_question is not None and key.arrival.time < self.posed_question.drawn_time:
            reason = "it arrived before the question was shown"
        else:
            return True
        self.report_ignored_key(f"ignored {key.key}: {reason}; press it again")
        return False

    async def check_binding(self, binding: Binding) -> bool:
        key = find_bound_key(binding)
        if key is None or key.only_navigates or key.id in ("kill", "accept"):
            return True
        return await self.check_deliberate(is_confirmation=key.id in _CONFIRMING_ACTIONS)
