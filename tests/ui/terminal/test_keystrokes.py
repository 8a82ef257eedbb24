"""Test keystroke parsing: kill switch detection, bracketed paste and passthrough of other input."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.ui.terminal.driver import MAX_PASTE_IDLE_POLLS, MAX_PASTED, PASTE_END, PASTE_START, Keystrokes

# Terminals send a control byte, kitty's `CSI key;modifiers u`, or xterm's `CSI 27;modifiers;key ~`.
# Key 114 is "r". The modifiers are 1 plus the sum of shift (1), alt (2), ctrl (4) and caps lock (64).
CTRL_R = {
    "control byte": b"\x12",
    "kitty": b"\x1b[114;5u",
    "kitty with caps lock": b"\x1b[114;69u",
    "kitty press event": b"\x1b[114;5:1u",
    "kitty with alternate key and text": b"\x1b[114:82;5;114u",
    "xterm": b"\x1b[27;5;114~",
    "kitty with shift": b"\x1b[82;6u",
    "xterm with caps lock": b"\x1b[27;5;82~",
    "Russian": b"\x1b[1082::114;5u",
    "Russian xterm with caps lock": b"\x1b[27;5;1050~",
    "Greek without alternate keys": b"\x1b[961;5u",
    "Hebrew without alternate keys": b"\x1b[1512;5u",
    "Korean without alternate keys": b"\x1b[12593;5u",
    "Thai": b"\x1b[3614::114;5u",
    "Dvorak": b"\x1b[114::111;5u",
}
NOT_CTRL_R = {
    "Dvorak ctrl+p": b"\x1b[112::114;5u",
    "Russian without ctrl": b"\x1b[1082::114;;1082u",
    "plain r": b"r",
    "kitty r": b"\x1b[114;1u",
    "kitty ctrl+r release event": b"\x1b[114;5:3u",
    "kitty alt+r": b"\x1b[114;3u",
    "kitty ctrl+s": b"\x1b[115;5u",
    "xterm alt+r": b"\x1b[27;3;114~",
    "kitty r without a modifier field": b"\x1b[114u",
}
START_BYTES, END_BYTES = PASTE_START.encode(), PASTE_END.encode()


def parse_keys(*sent: bytes) -> str:
    """Return the text that is passed on to Textual's parser."""
    keys = Keystrokes(lambda: None)
    text = "".join(keys.read_input(chunk) for chunk in sent)
    return text + keys.note_idle_poll()


def count_kills(*sent: bytes) -> int:
    """Return how often the input triggers the kill switch callback."""
    calls: list[None] = []
    keys = Keystrokes(lambda: calls.append(None))
    for part in sent:
        keys.read_input(part)
    return len(calls)


@pytest.mark.parametrize("key", CTRL_R.values(), ids=CTRL_R.keys())
@pytest.mark.parametrize(
    "before",
    [b"", b"\xff\xfe", b"abc", START_BYTES, START_BYTES + b"x" * 9000, b"\x1b[48;9999;", b"\x1b["],
    ids=["nothing", "invalid UTF-8", "text", "open paste", "long open paste", "partial resize", "partial escape"],
)
def test_kill_switch_is_detected_after_any_input(key: bytes, before: bytes) -> None:
    assert count_kills(before, key) == 1
    assert count_kills(before + key + b"x") == 1


@pytest.mark.parametrize("key", NOT_CTRL_R.values(), ids=NOT_CTRL_R.keys())
def test_no_other_key_is_taken_for_the_kill_switch(key: bytes) -> None:
    assert count_kills(key) == 0
    assert parse_keys(key) == key.decode()


@pytest.mark.thorough
@given(
    st.lists(
        st.binary(max_size=40) | st.sampled_from([START_BYTES, END_BYTES, b"\x1b", b"\x1b[<0;1;1M", b"\xc3"]),
        max_size=20,
    )
)
def test_parser_recovers_from_arbitrary_bytes(parts: list[bytes]) -> None:
    keys = Keystrokes(lambda: None)
    text = "".join(map(keys.read_input, parts))
    for _ in range(MAX_PASTE_IDLE_POLLS + 1):  # Let any open paste time out.
        text += keys.note_idle_poll()

    # Every paste is closed. Only a stray end marker in the input can unbalance the counts.
    assert text.count(PASTE_START) == text.count(PASTE_END) or PASTE_END.encode() in b"".join(parts)
    assert keys.read_input(b"x") == "x"


@pytest.mark.parametrize("split_at", range(1, 20))
def test_paste_may_arrive_in_chunks(split_at: int) -> None:
    sent = b"a" + START_BYTES + b"load \x1b[2J\x07now" + END_BYTES + b"b"
    expected = f"a{PASTE_START}load [2Jnow{PASTE_END}b"  # Control characters are removed from pasted text.
    assert parse_keys(sent[:split_at], sent[split_at:]) == expected
    assert parse_keys(*(bytes([one]) for one in sent)) == expected


def test_long_paste_is_truncated() -> None:
    text = parse_keys(START_BYTES + b"x" * 1_000_000, b"y" * 1000 + END_BYTES + b"z")
    assert text == PASTE_START + "x" * MAX_PASTED + PASTE_END + "z"


def test_unterminated_paste_times_out() -> None:
    keys = Keystrokes(lambda: None)
    assert keys.read_input(START_BYTES + b"abc") == ""
    outputs = [keys.note_idle_poll() for _ in range(MAX_PASTE_IDLE_POLLS)]
    assert outputs == [""] * (MAX_PASTE_IDLE_POLLS - 1) + [f"{PASTE_START}abc{PASTE_END}"]
    assert keys.read_input(b"q") == "q"


def test_lone_escape_is_emitted_when_nothing_follows() -> None:
    keys = Keystrokes(lambda: None)
    assert keys.read_input(b"\x1b") == ""
    assert keys.has_partial_escape
    assert keys.note_idle_poll() == "\x1b"
