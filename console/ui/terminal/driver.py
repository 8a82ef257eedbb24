"""Textual's terminal driver with safe input: no input ends the console, keeps it busy or delays the kill switch.

Textual's own input thread ends with the first byte that is not UTF-8, and queues input without a limit. Here the kill
switch is taken out first, and pastes are cut to a limit, freed of control characters and always ended, in a time that
is proportional to the length of the input.
"""

from __future__ import annotations

import asyncio
import logging
import os
import re
import selectors
import signal
from codecs import getincrementaldecoder
from collections.abc import Callable
from contextlib import suppress
from queue import Empty, Full, Queue
from threading import BoundedSemaphore, Event, Thread
from typing import Any, Protocol, cast

from textual import events
from textual._ansi_sequences import SYNC_END, SYNC_START
from textual._xterm_parser import XTermParser
from textual.app import App
from textual.drivers.linux_driver import LinuxDriver
from textual.message import Message
from textual.message_pump import MessagePump
from textual.widget import Widget

from .plain_characters import make_plain

# Ctrl+r as terminals send it: the control character, Kitty's protocol (not its release) and xterm's modifyOtherKeys.
_KILL_SEQUENCES = re.compile(
    rb"\x12|\x1b\[(?:114|82)(?::\d{0,9}){0,2};(\d{1,3})(?::[12])?(?:;[\d:]{0,40})?u|\x1b\[27;(\d{1,3});114~"
)
_CTRL_BIT = 4  # a terminal sends the bits of the modifiers, plus one
_OTHER_MODIFIER_BITS = 2 | 8 | 16 | 32  # with alt, super, hyper or meta it is another key
PASTE_START = "\x1b[200~"
PASTE_END = "\x1b[201~"
MAX_PASTED = 4000  # characters; longer than any line that the console asks for
MAX_SILENT_LOOKS = 10  # reads without input, after which a paste without an end is ended
MAX_TYPED_BYTES = 16  # bytes in one read; a longer read is part of a paste
_UNSAFE_IN_PASTE = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
_UNFINISHED_SEQUENCE = re.compile(r"\x1b(?:[\[O][0-?]{0,40}+)?\Z")  # an escape sequence whose end has not arrived yet
LOG = logging.getLogger(__name__)
KEY_DEADLINE_S = 5.0  # for handling one key, after which the next one follows anyway
MAX_COMMANDS_AHEAD = 100  # nobody types further ahead: later keys count only as the text of an input line
INPUT_CHECK_PERIOD_S = 0.1  # Textual's own period, by which its parser recognises a lone escape
ESCAPE_TIMEOUT_S = 0.02
PARSER_IDLE_LOOKS = 10  # periods without input, after which the parser has nothing pending
MAX_CHUNKS = 16  # reads of the terminal, about 4 kB each
MAX_WAITING_EVENTS = 500  # a long line that a terminal pastes as single keys
# A larger size is not that of a real terminal.
MAX_COLUMNS = 1000
MAX_ROWS = 500


class Keystrokes:
    """A filter for terminal input.

    It calls `kill` at once for every ctrl+r, even inside an unfinished paste, and returns only whole sequences and
    whole pastes, so that any piece of its output may be dropped.
    """

    def __init__(self, kill: Callable[[], None]) -> None:
        self._kill = kill
        self._decode = getincrementaldecoder("utf-8")("ignore").decode
        self._unfinished = ""  # the beginning of an escape sequence
        self._paste: list[str] | None = None
        self._paste_room = 0
        self._silent_looks = 0

    @property
    def waiting(self) -> bool:
        """True if silence must be reported soon: an escape without a continuation is a key."""
        return bool(self._unfinished) and self._paste is None

    @property
    def pasting(self) -> bool:
        """True while the end of a paste is missing."""
        return self._paste is not None

    def read_input(self, sent: bytes) -> str:
        """Return the text that the key parser has to read for this input."""
        self._silent_looks = self._silent_looks if len(sent) <= MAX_TYPED_BYTES else 0
        text = self._unfinished + self._decode(_KILL_SEQUENCES.sub(self._handle_kill_sequence, sent))
        self._unfinished = ""
        out = []
        while text:
            part, text = self._split_typed(text) if self._paste is None else self._split_pasted(self._paste, text)
            out.append(part)
        return "".join(out)

    def note_silence(self) -> str:
        """Handle a moment without input: return the unfinished sequence, or the paste once its end is overdue."""
        self._silent_looks += 1
        if self._paste is None:
            unfinished_sequence = self._unfinished
            self._unfinished = ""
            return unfinished_sequence
        return self._finish_paste(self._paste) if self._silent_looks >= MAX_SILENT_LOOKS else ""

    def _handle_kill_sequence(self, match: re.Match[bytes]) -> bytes:
        modifiers = int(match[1] or match[2] or 1 + _CTRL_BIT) - 1
        if not modifiers & _CTRL_BIT or modifiers & _OTHER_MODIFIER_BITS:
            return match[0]
        self._kill()
        return b""

    def _split_typed(self, text: str) -> tuple[str, str]:
        """Split the text where a paste begins. A sequence without its end is kept for the next read."""
        typed_text, paste_start, rest = text.partition(PASTE_START)
        if paste_start:
            self._paste = []
            self._paste_room = MAX_PASTED
            self._silent_looks = 0
        elif unfinished_match := _UNFINISHED_SEQUENCE.search(typed_text, max(0, len(typed_text) - 50)):
            typed_text = typed_text[: unfinished_match.start()]
            self._unfinished = unfinished_match[0]
        return typed_text, rest

    def _split_pasted(self, paste: list[str], text: str) -> tuple[str, str]:
        """Add text to a paste without control characters. Returns the paste if it is complete, and the rest."""
        body, paste_end, rest = text.partition(PASTE_END)
        if not paste_end:
            partial_end = next((n for n in range(len(PASTE_END) - 1, 0, -1) if body.endswith(PASTE_END[:n])), 0)
            whole_length = len(body) - partial_end
            self._unfinished = body[whole_length:]
            body = body[:whole_length]
        accepted_text = _UNSAFE_IN_PASTE.sub("", body)[: self._paste_room]
        self._paste_room -= len(accepted_text)
        paste.append(accepted_text)
        return (self._finish_paste(paste) if paste_end else ""), rest

    def _finish_paste(self, paste: list[str]) -> str:
        self._paste = None
        self._unfinished = ""
        self._silent_looks = 0
        return f"{PASTE_START}{''.join(paste)}{PASTE_END}"


class KeyQueue:
    """The queue of keys and pastes that wait for an app, which gets them one at a time.

    Textual chooses the receiver of a key on arrival. Keys arrive together over a slow link, and the letters for a
    dialog would then be commands for the screen under it.
    """

    def __init__(self, app: App[Any]) -> None:
        self._app = app
        self._turn = asyncio.Lock()  # serves its waiters in order
        self._waiting = 0

    async def deliver(self, key: Message) -> None:
        """Post a key once the keys before it are handled, and return when it is handled too."""
        is_far_ahead = self._waiting >= MAX_COMMANDS_AHEAD
        self._waiting += 1
        async with self._turn:
            self._waiting -= 1
            if not is_far_ahead or self._is_taking_text():
                await self._post_key(key)

    def _is_taking_text(self) -> bool:
        return any(isinstance(r, Widget) and r.check_consume_key("a", "a") for r in self._list_receivers())

    async def _post_key(self, key: Message) -> None:
        cast(InputApp, self._app).defer_for_key()
        await self._app._post_message(key)
        try:
            async with asyncio.timeout(KEY_DEADLINE_S):
                await _wait_for_queue(self._app)  # the app passes the key on
                await self._follow_messages()  # the key rises to its binding
                while await self._follow_messages():  # the action may post messages that move the focus
                    pass
        except TimeoutError:
            LOG.warning("key not handled within %ss", KEY_DEADLINE_S)

    async def _follow_messages(self) -> bool:
        """Wait until all messages have risen from the focus to the app. Returns whether the focus has moved."""
        receivers = self._list_receivers()
        for receiver in receivers:
            await _wait_for_queue(receiver)
        return receivers != self._list_receivers()

    def _list_receivers(self) -> list[MessagePump]:
        if not self._app.screen_stack:
            return []
        return list((self._app.focused or self._app.screen).ancestors_with_self)


async def _wait_for_queue(receiver: MessagePump) -> None:
    """Wait until a receiver has handled the messages that it has now, or is removed."""
    handled_future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    task = receiver._task
    if task is not None and receiver.call_later(handled_future.set_result, None):
        await asyncio.wait((handled_future, task), return_when=asyncio.FIRST_COMPLETED)


class InputApp(Protocol):
    """An app that hears of input before Textual passes it on."""

    def defer_for_key(self) -> None:
        """Let a key that has arrived go before other work."""

    def pull_kill_switch(self) -> None:
        """Revert everything; called from another thread than the app's."""


class WakingEvent(Event):
    """An event that also wakes a thread that waits for descriptors: `descriptor` is readable while it is set."""

    def __init__(self) -> None:
        super().__init__()
        self.descriptor, self._write_end = os.pipe()

    def set(self) -> None:
        """Set the event, and write one byte if it was not set."""
        was_set = self.is_set()
        super().set()  # first, because the thread that wakes up checks it
        if not was_set:
            os.write(self._write_end, b"!")

    def clear(self) -> None:
        """Clear the event, and read its byte."""
        if self.is_set():
            os.read(self.descriptor, 1)
        super().clear()


class TerminalDriver(LinuxDriver):
    """The driver for an app with a kill switch."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.exit_event: WakingEvent = WakingEvent()
        self._event_slots = BoundedSemaphore(MAX_WAITING_EVENTS)
        self._keys = KeyQueue(self._app)
        self._frame_parts: list[str] | None = None

    def write(self, data: str) -> None:
        """Write the parts of one frame in one piece, because each piece wakes the thread that writes."""
        if data == SYNC_START:
            self._frame_parts = [data]
            return
        if self._frame_parts is not None:
            self._frame_parts.append(data)
            if data != SYNC_END:
                return
            data = "".join(self._frame_parts)
            self._frame_parts = None
        super().write(make_plain(data) if getattr(self._app, "is_ascii", False) else data)

    def suspend_process_group(self) -> None:
        """Release the terminal and then stop the process group.

        The order matters: a shell that has its terminal back lets no other process write to it. Returns when the group
        is resumed.
        """
        self.suspend_application_mode()
        self._must_signal_resume = True
        handler = signal.signal(signal.SIGTSTP, signal.SIG_DFL)
        os.kill(0, signal.SIGTSTP)
        signal.signal(signal.SIGTSTP, handler)
        if self._must_signal_resume:  # nothing was stopped: without a waiting shell the signal is lost
            os.kill(os.getpid(), signal.SIGCONT)

    @property
    def waiting(self) -> int:
        """The number of output pieces that the terminal has not taken yet."""
        return 0 if self._writer_thread is None else self._writer_thread._queue.qsize()

    def run_input_thread(self) -> None:
        """Read until the console ends or the terminal is closed.

        Another thread parses the input; it may lag behind, and input that exceeds its queue is dropped.
        """
        input_queue: Queue[str | None] = Queue(MAX_CHUNKS)
        parser_thread = Thread(target=self._parse_input, args=(input_queue,), name="keys", daemon=True)
        parser_thread.start()
        try:
            self._read_terminal(Keystrokes(cast(InputApp, self._app).pull_kill_switch), input_queue)
        finally:
            with suppress(Full):
                input_queue.put(None, timeout=1.0)
            parser_thread.join(timeout=1.0)

    def _read_terminal(self, keys: Keystrokes, sent: Queue[str | None]) -> None:
        with selectors.SelectSelector() as selector:
            selector.register(self.fileno, selectors.EVENT_READ)
            selector.register(self.exit_event.descriptor, selectors.EVENT_READ)
            while not self.exit_event.is_set():
                timeout_s = None
                if keys.waiting:
                    timeout_s = ESCAPE_TIMEOUT_S
                elif keys.pasting:
                    timeout_s = INPUT_CHECK_PERIOD_S
                if selector.select(timeout_s):
                    if self.exit_event.is_set():
                        return
                    try:
                        data = os.read(self.fileno, 65536)
                    except OSError:
                        return  # `run_app` notices that the terminal is closed
                    if not data:
                        return
                    text = keys.read_input(data)
                else:
                    text = keys.note_silence()
                if text:
                    with suppress(Full):
                        sent.put_nowait(text)

    def _parse_input(self, sent: Queue[str | None]) -> None:
        parser = XTermParser(self._debug)
        looks = 0
        while True:
            try:
                text = sent.get(timeout=INPUT_CHECK_PERIOD_S if looks else None)
                looks = PARSER_IDLE_LOOKS
            except Empty:
                text = ""
                looks = looks - 1
            if text is None:
                return
            parser = self._feed_parser(parser, text)

    def _feed_parser(self, parser: XTermParser, text: str) -> XTermParser:
        """Feed the parser. If it fails (for instance at a key number beyond all characters), it is replaced."""
        try:
            for event in (*(parser.feed(text) if text else ()), *parser.tick()):
                self.process_message(event)
        except Exception:
            LOG.warning("unrecognized terminal input", exc_info=True)
            fresh = XTermParser(self._debug)
            fresh.mouse_pixels = parser.mouse_pixels
            fresh.terminal_size = parser.terminal_size
            fresh.terminal_pixel_size = parser.terminal_pixel_size
            return fresh
        return parser

    def process_message(self, message: Message) -> None:
        """Drop messages that the app does not need: impossible sizes, and the focus of the terminal window."""
        if isinstance(message, (events.AppFocus, events.AppBlur)):
            return
        if isinstance(message, events.Resize) and not (
            0 < message.size.width <= MAX_COLUMNS and 0 < message.size.height <= MAX_ROWS
        ):
            return
        super().process_message(message)

    def send_message(self, message: Message) -> None:
        """Pass an event to the app; keys, pastes and mouse moves that exceed the queue are dropped."""
        if not isinstance(message, events.InputEvent | events.Paste):
            super().send_message(message)
        elif self._app.message_queue_size < MAX_WAITING_EVENTS and self._event_slots.acquire(blocking=False):
            post = self._app._post_message if isinstance(message, events.MouseEvent) else self._keys.deliver
            future = asyncio.run_coroutine_threadsafe(post(message), loop=self._loop)
            future.add_done_callback(lambda _: self._event_slots.release())

    def _get_terminal_size(self) -> tuple[int, int]:
        width, height = super()._get_terminal_size()
        return min(width, MAX_COLUMNS), min(height, MAX_ROWS)
