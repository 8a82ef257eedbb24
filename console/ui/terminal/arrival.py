"""Distinguishes key presses from text that was pasted without markers, by when the input arrives.

Such a paste looks exactly like keys that were typed ahead over a slow link. Both may navigate, but only a key that
arrives apart from other input may change something.
"""

import asyncio
import math
import re
import time
from dataclasses import dataclass

from textual import events
from textual.message_pump import MessagePump

KEY_GAP_S = 0.04  # Input that is closer together than this is one burst.
LINE_PAUSE_S = 0.25  # The pause that ends a burst of one line, such as a command from `tmux send-keys`.
PASTE_PAUSE_S = 1.0  # The pause that ends a longer burst, which a slow link may deliver in chunks.
MAX_ROLLOVER_KEYS = 4  # A fast typist may press this many keys in a burst.
MAX_LINE_KEYS = 200
_REPORTS = re.compile(r"\x1b\[(?:<[\d;-]{0,40}+[Mm]|[IO]|[?\d;:]{1,40}+(?:\$y|t))")  # mouse, focus, mode and size
_MULTI_CHARACTER_KEY = re.compile(r"\x1b\[200~[^\x1b]*+\x1b\[201~|\x1b[\[O][0-?]{0,80}+[@-~]")  # or a marked paste


@dataclass
class Arrival:
    """One read from the terminal.

    Attributes:
        time: When it was read, on the monotonic clock.
        is_apart: It is a single key, with a pause before it. Input within `KEY_GAP_S` after it resets this.
    """

    time: float
    is_apart: bool

    async def wait_until_final(self) -> None:
        """Wait until `is_apart` can no longer change, because the key may be the first of a paste."""
        remaining_s = self.time + KEY_GAP_S - time.monotonic()
        if self.is_apart and remaining_s > 0:
            await asyncio.sleep(remaining_s)


class BurstDetector:
    """Classifies each read from the terminal. The longer a burst is, the longer is the pause that ends it."""

    def __init__(self) -> None:
        self._latest = Arrival(-math.inf, is_apart=False)
        self._burst_time = -math.inf  # When the burst last grew.
        self._burst_keys = ""  # One character for each key.

    def classify(self, text: str, now: float) -> Arrival:
        """Record input that contains only complete escape sequences, and return its arrival."""
        keys = _MULTI_CHARACTER_KEY.sub("?", _REPORTS.sub("", text)).replace("\r\n", "\n").replace("\r", "\n")
        if not keys:
            return self._latest
        follows_closely = now - self._latest.time < KEY_GAP_S
        if follows_closely:
            self._latest.is_apart = False
        is_burst = follows_closely or len(keys) > 1
        is_apart = not is_burst and now - self._burst_time >= self._choose_pause()
        if is_apart or now - self._burst_time >= PASTE_PAUSE_S:
            self._burst_keys = ""
        if is_burst:
            self._burst_time = now
            self._burst_keys = (self._burst_keys + keys)[: MAX_LINE_KEYS + 1]
        self._latest = Arrival(now, is_apart)
        return self._latest

    def _choose_pause(self) -> float:
        keys = self._burst_keys
        if len(keys) > MAX_LINE_KEYS or "\n" in keys[:-1]:
            return PASTE_PAUSE_S
        return LINE_PAUSE_S if len(keys) > MAX_ROLLOVER_KEYS or "\n" in keys else KEY_GAP_S


class TerminalKey(events.Key):
    """A key from the terminal. Any other key, such as one from `App.simulate_key`, is always deliberate."""

    def __init__(self, key: events.Key, arrival: Arrival) -> None:
        super().__init__(key.key, key.character)
        self.arrival = arrival


TerminalKey.handler_name = events.Key.handler_name  # Textual names the handler after the subclass.


class Question:
    """Records when something that `enter` confirms was first drawn. Create it after changing what the screen shows."""

    def __init__(self, screen: MessagePump) -> None:
        self.drawn_time = math.inf
        screen.call_after_refresh(self._record_drawing)

    def _record_drawing(self) -> None:
        self.drawn_time = time.monotonic()
