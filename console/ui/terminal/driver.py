"""A terminal driver with hardened input handling. No input can crash the console, stall it or delay the kill switch.

Textual's input thread dies on invalid UTF-8 and queues input without limit. This driver detects the kill switch before
parsing. It also truncates pastes, strips their control characters and always terminates them, all in linear time.
"""

import asyncio
import logging
import os
import re
import selectors
import signal
import time
from codecs import getincrementaldecoder
from collections.abc import Callable
from contextlib import suppress
from queue import Empty, Full, Queue
from threading import BoundedSemaphore, Event, Thread
from typing import Any, cast

from textual import events
from textual._ansi_sequences import SYNC_END, SYNC_START
from textual.drivers.linux_driver import KITTY_DISAMBIGUATE_ESCAPE_CODES, KITTY_REPORT_ALTERNATE_KEYS, LinuxDriver
from textual.message import Message

from console.util.output_queue import count_queued_writes, wait_for_output

from .arrival import Arrival, BurstDetector
from .key_queue import InputApp, KeyQueue
from .keyboard_layout import LayoutParser, parse_key_press
from .plain_characters import make_plain

_CTRL_R = b"\x12"
_KILL_CANDIDATES = re.compile(rb"\x12|\x1b\[[\d:;]{1,80}+[u~]")  # the control character, or any key report
_KITTY_REQUEST = re.compile(r"\x1b\[>\d+u")  # enables the Kitty keyboard protocol
# Enough to recognize ctrl+r in any layout. Textual also asks for text keys as reports, which breaks input methods.
KITTY_FLAGS = KITTY_DISAMBIGUATE_ESCAPE_CODES | KITTY_REPORT_ALTERNATE_KEYS
PASTE_START = "\x1b[200~"
PASTE_END = "\x1b[201~"
MAX_PASTED = 4000  # Characters. Longer than any input that the console needs.
MAX_PASTE_IDLE_POLLS = 10  # An unterminated paste is ended after this many idle polls.
MAX_TYPED_BYTES = 16  # A read with more bytes is treated as part of a paste.
_UNSAFE_IN_PASTE = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")
_PARTIAL_ESCAPE = re.compile(r"\x1b(?:[\[O][0-?]{0,40}+)?\Z")  # An escape sequence that lacks its end.
_MAX_SEQUENCE_LENGTH = 50  # Longer than any match of `_PARTIAL_ESCAPE`.
LOG = logging.getLogger(__name__)
POLL_PERIOD_S = 0.1  # Textual's default period, which its parser uses to recognize a lone escape.
ESCAPE_TIMEOUT_S = 0.02
PARSER_IDLE_POLLS = 10  # After this many idle polls, the parser has nothing pending.
MAX_CHUNKS = 16  # Queued terminal reads, about 4 kB each.
MAX_MOUSE_EVENTS = 500
# Larger sizes are not plausible for a real terminal.
MAX_COLUMNS = 1000
MAX_ROWS = 500

_InputQueue = Queue[tuple[str, Arrival] | None]


class Keystrokes:
    """Filters raw terminal input before it is parsed.

    Calls `kill` immediately for every ctrl+r, even inside an unfinished paste. The output contains only complete escape
    sequences and complete pastes, so any chunk of it can be dropped safely.

    The filter is either typing or pasting. `_consume_typed` switches to pasting at `PASTE_START`. `_finish_paste`
    switches back at `PASTE_END`, or after too many idle polls, which are waits for input that timed out.
    """

    def __init__(self, kill: Callable[[], None]) -> None:
        self._kill = kill
        self._decode = getincrementaldecoder("utf-8")("ignore").decode
        self._partial_escape = ""  # The start of an incomplete escape sequence.
        self._paste: list[str] | None = None  # The text pasted so far, or None while typing.
        self._paste_room = 0  # How many more characters the paste may have.
        self._idle_polls = 0

    @property
    def has_partial_escape(self) -> bool:
        """Whether an incomplete escape sequence is buffered.

        If so, call `note_idle_poll` after a short timeout, because a lone escape character is the Esc key.
        """
        return bool(self._partial_escape) and self._paste is None

    @property
    def is_pasting(self) -> bool:
        """Whether a paste has started but not ended."""
        return self._paste is not None

    def read_input(self, data: bytes) -> str:
        """Filter raw input and return the text to pass to the key parser."""
        if len(data) > MAX_TYPED_BYTES:  # Typed keys must not keep an unterminated paste open.
            self._idle_polls = 0
        text = self._partial_escape + self._decode(_KILL_CANDIDATES.sub(self._handle_kill_sequence, data))
        self._partial_escape = ""
        parts = []
        while text:
            if self._paste is None:
                part, text = self._consume_typed(text)
            else:
                part, text = self._consume_pasted(self._paste, text)
            parts.append(part)
        return "".join(parts)

    def note_idle_poll(self) -> str:
        """Handle a wait for input that timed out, and return any buffered text that should now be parsed.

        This is an incomplete escape sequence, or a paste that has not ended after `MAX_PASTE_IDLE_POLLS` timeouts.
        """
        self._idle_polls += 1
        if self._paste is None:
            partial_escape = self._partial_escape
            self._partial_escape = ""
            return partial_escape
        return self._finish_paste(self._paste) if self._idle_polls >= MAX_PASTE_IDLE_POLLS else ""

    def _handle_kill_sequence(self, match: re.Match[bytes]) -> bytes:
        press = parse_key_press(match[0].decode())
        is_reported = press is not None and press.is_ctrl and press.shortcut_key == "r"
        if match[0] != _CTRL_R and not is_reported:
            return match[0]
        self._kill()
        return b""

    def _consume_typed(self, text: str) -> tuple[str, str]:
        """Return the typed text and the remaining input, and start a paste if one begins between them.

        A partial escape sequence at the end is buffered for the next read.
        """
        typed_text, paste_start, rest = text.partition(PASTE_START)
        if paste_start:
            self._paste = []
            self._paste_room = MAX_PASTED
            self._idle_polls = 0
            return typed_text, rest

        search_start = max(0, len(typed_text) - _MAX_SEQUENCE_LENGTH)
        partial_match = _PARTIAL_ESCAPE.search(typed_text, search_start)
        if partial_match:
            self._partial_escape = partial_match[0]
            typed_text = typed_text[: partial_match.start()]
        return typed_text, ""

    def _consume_pasted(self, paste: list[str], text: str) -> tuple[str, str]:
        """Append sanitized text to a paste. Return the paste if it is complete, and the remaining input."""
        body, paste_end, rest = text.partition(PASTE_END)
        if not paste_end:
            whole_length = len(body) - _measure_partial_paste_end(body)
            self._partial_escape = body[whole_length:]
            body = body[:whole_length]
        accepted_text = _UNSAFE_IN_PASTE.sub("", body)[: self._paste_room]
        self._paste_room -= len(accepted_text)
        paste.append(accepted_text)
        return (self._finish_paste(paste) if paste_end else ""), rest

    def _finish_paste(self, paste: list[str]) -> str:
        self._paste = None
        self._partial_escape = ""
        self._idle_polls = 0
        return f"{PASTE_START}{''.join(paste)}{PASTE_END}"


def _measure_partial_paste_end(text: str) -> int:
    """Return how many trailing characters could be the start of a paste terminator that was split between reads."""
    for length in range(len(PASTE_END) - 1, 0, -1):
        if text.endswith(PASTE_END[:length]):
            return length
    return 0


class WakingEvent(Event):
    """A threading event that can be used with `select`. Its `descriptor` is readable while the event is set."""

    def __init__(self) -> None:
        super().__init__()
        self.descriptor, self._write_end = os.pipe()

    def set(self) -> None:
        """Set the event and make the descriptor readable."""
        was_set = self.is_set()
        super().set()  # Set the flag first, because the woken thread checks it.
        if not was_set:
            os.write(self._write_end, b"!")

    def clear(self) -> None:
        """Clear the event and drain the descriptor."""
        if self.is_set():
            os.read(self.descriptor, 1)
        super().clear()


class TerminalDriver(LinuxDriver):
    """A Linux terminal driver that detects the kill switch directly in the input thread."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.exit_event: WakingEvent = WakingEvent()
        self._event_slots = BoundedSemaphore(MAX_MOUSE_EVENTS)
        self._key_queue = KeyQueue(self._app, self._loop)
        self._frame_parts: list[str] | None = None

    def write(self, data: str) -> None:
        """Buffer the parts of a frame and write them together, because each write wakes the writer thread."""
        if _KITTY_REQUEST.fullmatch(data):  # Textual has no option for the flags.
            data = f"\x1b[>{KITTY_FLAGS}u"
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

    def suspend_application_mode(self) -> None:
        """Restore the terminal, and wait until it has the output, because the process is about to stop."""
        super().suspend_application_mode()
        wait_for_output()

    def suspend_process_group(self) -> None:
        """Release the terminal, then stop the process group. Returns when the group is resumed.

        The order matters, because other processes cannot write to the terminal once the shell has taken it back.
        """
        self.suspend_application_mode()
        self._must_signal_resume = True
        handler = signal.signal(signal.SIGTSTP, signal.SIG_DFL)
        os.kill(0, signal.SIGTSTP)
        signal.signal(signal.SIGTSTP, handler)
        if self._must_signal_resume:  # The signal was ignored because no shell is waiting.
            os.kill(os.getpid(), signal.SIGCONT)

    @property
    def queued_write_count(self) -> int:
        """The number of writes still queued for the terminal."""
        return 0 if self._writer_thread is None else self._writer_thread._queue.qsize() + count_queued_writes()

    def run_input_thread(self) -> None:
        """Read input until the console exits or the terminal is closed.

        A separate thread parses the input. If it falls behind and its queue fills up, the oldest input is dropped.
        """
        input_queue: _InputQueue = Queue(MAX_CHUNKS)
        parser_thread = Thread(target=self._parse_input, args=(input_queue,), name="keys", daemon=True)
        parser_thread.start()
        try:
            self._read_terminal(Keystrokes(cast(InputApp, self._app).pull_kill_switch), input_queue)
        finally:
            with suppress(Full):
                input_queue.put(None, timeout=1.0)
            parser_thread.join(timeout=1.0)

    def _read_terminal(self, keystrokes: Keystrokes, input_queue: _InputQueue) -> None:
        bursts = BurstDetector()
        with selectors.SelectSelector() as selector:
            selector.register(self.fileno, selectors.EVENT_READ)
            selector.register(self.exit_event.descriptor, selectors.EVENT_READ)
            while not self.exit_event.is_set():
                timeout_s = None
                if keystrokes.has_partial_escape:
                    timeout_s = ESCAPE_TIMEOUT_S
                elif keystrokes.is_pasting:
                    timeout_s = POLL_PERIOD_S
                if selector.select(timeout_s):
                    if self.exit_event.is_set():
                        return
                    try:
                        data = os.read(self.fileno, 65536)
                    except OSError:
                        return  # `run_app` detects the closed terminal.
                    if not data:
                        return
                    text = keystrokes.read_input(data)
                else:
                    text = keystrokes.note_idle_poll()
                if text:
                    if input_queue.full():  # The newest input may be a quit key.
                        with suppress(Empty):
                            input_queue.get_nowait()
                    input_queue.put_nowait((text, bursts.classify(text, time.monotonic())))

    def _parse_input(self, input_queue: _InputQueue) -> None:
        parser = LayoutParser(self._debug)
        polls_left = 0  # Poll for a while after each input, so that the parser can time out a lone escape.
        arrival = Arrival(0.0, is_apart=False)
        while True:
            try:
                chunk = input_queue.get(timeout=POLL_PERIOD_S if polls_left else None)
                polls_left = PARSER_IDLE_POLLS
            except Empty:
                chunk = ("", arrival)
                polls_left -= 1
            if chunk is None:
                return
            text, arrival = chunk
            parser = self._feed_parser(parser, text, arrival)

    def _feed_parser(self, parser: LayoutParser, text: str, arrival: Arrival) -> LayoutParser:
        """Feed the parser and return it, or a new parser if it failed, for example on an out-of-range key code."""
        try:
            parsed_events = list(parser.feed(text)) if text else []
            parsed_events += parser.tick()
            keys: list[events.Key | events.Paste] = []
            for event in parsed_events:
                if isinstance(event, events.Key | events.Paste):
                    keys.append(event)
                else:
                    self.process_message(event)
            self._key_queue.put(keys, arrival)
        except Exception:
            LOG.warning("unrecognized terminal input", exc_info=True)
            new_parser = LayoutParser(self._debug)
            new_parser.mouse_pixels = parser.mouse_pixels
            new_parser.terminal_size = parser.terminal_size
            new_parser.terminal_pixel_size = parser.terminal_pixel_size
            return new_parser
        return parser

    def process_message(self, message: Message) -> None:
        """Drop implausible resize events and terminal window focus events."""
        if isinstance(message, (events.AppFocus, events.AppBlur)):
            return
        if isinstance(message, events.Resize):
            is_plausible = 0 < message.size.width <= MAX_COLUMNS and 0 < message.size.height <= MAX_ROWS
            if not is_plausible:
                return
        super().process_message(message)

    def send_message(self, message: Message) -> None:
        """Send an event to the app. Mouse events are dropped if the queue is full."""
        if not isinstance(message, events.MouseEvent):
            super().send_message(message)
        elif self._app.message_queue_size < MAX_MOUSE_EVENTS and self._event_slots.acquire(blocking=False):
            future = asyncio.run_coroutine_threadsafe(self._app._post_message(message), loop=self._loop)
            future.add_done_callback(lambda _: self._event_slots.release())

    def _get_terminal_size(self) -> tuple[int, int]:
        width, height = super()._get_terminal_size()
        return min(width, MAX_COLUMNS), min(height, MAX_ROWS)
