"""Delivers terminal keys to the app in order, each after the previous one has been handled."""

import asyncio
import logging
import time
import unicodedata
from collections import deque
from collections.abc import Sequence
from typing import Any, NamedTuple, Protocol, cast

from textual import events
from textual.app import App
from textual.message_pump import MessagePump
from textual.widget import Widget

from .arrival import Arrival, TerminalKey
from .keyboard_layout import AmbiguousKey

LOG = logging.getLogger(__name__)
KEY_DEADLINE_S = 5.0  # If handling a key takes longer, the next key is delivered anyway.
QUIT_WAIT_S = 0.5  # How long a quit key waits for earlier keys before they are discarded.
MAX_COMMANDS_AHEAD = 100  # Keys queued beyond this are delivered only to text inputs, never as commands.
MAX_QUEUED_KEYS = 10_000


class InputApp(Protocol):
    """The app hooks that the driver calls before Textual dispatches input."""

    def defer_for_key(self) -> None:
        """Give a pending key press priority over other work."""

    def pull_kill_switch(self) -> None:
        """Revert all faults. Called from the input thread."""

    @property
    def quit_keys(self) -> frozenset[str]:
        """The keys that quit from any screen or dialog, and that are not part of any text."""


class _Queued(NamedTuple):
    event: events.Key | events.Paste
    arrival: Arrival
    is_far_ahead: bool

    @property
    def text(self) -> str:
        """The character that the key types, or an empty string."""
        character = self.event.character if isinstance(self.event, events.Key) else None
        is_text = character and len(character) == 1 and unicodedata.category(character) not in ("Cc", "Zl", "Zp")
        return character if character and is_text else ""


class KeyQueue:
    """Delivers keys and pastes to the app one at a time.

    Textual picks a key's receiver when the key arrives. Over a slow link, keys arrive in bursts, so letters meant for a
    dialog would run as commands on the screen behind it.
    """

    def __init__(self, app: App[Any], loop: asyncio.AbstractEventLoop) -> None:
        self._app = app
        self._loop = loop
        self._queue: deque[_Queued] = deque()
        self._delivery: asyncio.Task[None] | None = None
        self._quit_deadline: float | None = None

    def put(self, keys: Sequence[events.Key | events.Paste], arrival: Arrival) -> None:
        """Queue the keys of one read, from any thread. A full queue accepts only a quit key."""
        room = max(0, MAX_QUEUED_KEYS - len(self._queue))
        accepted = [*keys[:room], *[key for key in keys[room:] if self._is_quit(key)][:1]]
        if accepted:
            self._loop.call_soon_threadsafe(self._append, accepted, arrival)

    def _is_quit(self, event: events.Key | events.Paste) -> bool:
        return isinstance(event, events.Key) and event.key in cast(InputApp, self._app).quit_keys

    def _append(self, keys: Sequence[events.Key | events.Paste], arrival: Arrival) -> None:
        for key in keys:
            is_quit = self._is_quit(key)
            if is_quit and self._quit_deadline is None:
                self._quit_deadline = time.monotonic() + QUIT_WAIT_S
            if is_quit or len(self._queue) < MAX_QUEUED_KEYS:
                self._queue.append(_Queued(key, arrival, not is_quit and len(self._queue) >= MAX_COMMANDS_AHEAD))
        if self._delivery is None or self._delivery.done():
            self._delivery = self._loop.create_task(self._deliver_all(), name="keys")

    async def _deliver_all(self) -> None:
        while self._queue:
            queued = self._queue.popleft()
            if self._is_quit(queued.event):
                self._quit_deadline = None
            elif self._quit_deadline is not None and time.monotonic() >= self._quit_deadline:
                continue
            if (event := self._build_event(queued)) is not None:
                event.set_sender(self._app)
                await self._post_key(event)

    def _build_event(self, queued: _Queued) -> events.Key | events.Paste | None:
        """Return what to post for a key. A text input gets a run of characters, such as an IME commit, in one piece."""
        event = queued.event
        is_taking_text = self._is_taking_text()
        if queued.is_far_ahead and not is_taking_text:
            return None
        if isinstance(event, events.Paste):
            return event
        if is_taking_text and (text := queued.text):
            while self._queue and self._queue[0].text:
                text += self._queue.popleft().text
            if len(text) > 1 or not event.is_printable:  # `Input` ignores a key such as the ideographic space.
                return events.Paste(text)
        if isinstance(event, AmbiguousKey):
            event = event.typed if is_taking_text else event.shortcut
        return event if self._is_quit(event) else TerminalKey(event, queued.arrival)

    def _is_taking_text(self) -> bool:
        """Return whether a typed letter would go to a text input."""
        return any(isinstance(each, Widget) and each.check_consume_key("a", "a") for each in self._list_receivers())

    async def _post_key(self, key: events.Key | events.Paste) -> None:
        cast(InputApp, self._app).defer_for_key()
        await self._app._post_message(key)
        try:
            async with asyncio.timeout(KEY_DEADLINE_S):
                await _wait_for_queue(self._app)  # The app forwards the key.
                await self._follow_messages()  # The key bubbles up to its binding.
                while await self._follow_messages():  # The action may post messages that move the focus.
                    pass
        except TimeoutError:
            LOG.warning("key not handled within %ss", KEY_DEADLINE_S)

    async def _follow_messages(self) -> bool:
        """Wait for all messages to bubble up from the focused widget to the app. Return whether the focus moved."""
        receivers = self._list_receivers()
        for receiver in receivers:
            await _wait_for_queue(receiver)
        return receivers != self._list_receivers()

    def _list_receivers(self) -> list[MessagePump]:
        if not self._app.screen_stack:
            return []
        return list((self._app.focused or self._app.screen).ancestors_with_self)


async def _wait_for_queue(receiver: MessagePump) -> None:
    """Wait until a receiver has handled its currently queued messages or has been removed."""
    handled_future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    task = receiver._task
    if task is not None and receiver.call_later(handled_future.set_result, None):
        await asyncio.wait((handled_future, task), return_when=asyncio.FIRST_COMPLETED)
