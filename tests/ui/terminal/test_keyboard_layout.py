"""Test that shortcuts work with any keyboard layout, while text inputs get what was typed."""

import pytest

from console.ui.terminal.keyboard_layout import AmbiguousKey, LayoutParser

from .pty_app import Terminal

# A Kitty report is `CSI key:shifted:US key;modifiers;text u`. Each case is the input, its text and its shortcut.
KEYS = {
    "US": ("\x1b[113;;113u", "q", "q"),
    "US shift": ("\x1b[59:58;2;58u", ":", "colon"),
    "US shift without Kitty": ("Q", "Q", "Q"),
    "enter": ("\x1b[13u", "\r", "enter"),
    "caps lock": ("\x1b[113;65;81u", "Q", "q"),
    "caps lock and shift": ("\x1b[97:65;66;97u", "a", "A"),
    "caps lock and ctrl": ("\x1b[81;69u", None, "ctrl+q"),
    "Russian": ("\x1b[1081::113;;1081u", "й", "q"),
    "Russian without Kitty": ("й", "й", "q"),
    "Russian colon": ("Ж", "Ж", "colon"),
    "Russian ctrl": ("\x1b[1089::99;5u", None, "ctrl+c"),
    "Russian xterm": ("\x1b[27;5;1081~", None, "ctrl+q"),
    "Greek": ("\x1b[59::113;;59u", ";", "q"),
    "Hebrew ctrl": ("\x1b[47::113;5u", None, "ctrl+q"),
    "Hebrew slash": ("\x1b[47::113;;47u", "/", "slash"),
    "Korean": ("ㅂ", "ㅂ", "q"),
    "Thai": ("\x1b[3654::113;;3654u", "ๆ", "q"),
    "Thai without Kitty": ("ๆ", "ๆ", "q"),
    "full-width question mark": ("？", "？", "question_mark"),
    "full-width colon": ("：", "：", "colon"),
    "full-width capital": ("Ｌ", "Ｌ", "L"),
    "Chinese slash key": ("、", "、", "slash"),
    "Chinese bracket": ("】", "】", "right_square_bracket"),
    "Dvorak": ("\x1b[113::120;;113u", "q", "q"),
    "Dvorak on the US Q": ("\x1b[39::113;;39u", "'", "apostrophe"),
    "German": ("\x1b[252::91;;252u", "ü", "ü"),
}


@pytest.mark.parametrize(("sent", "text", "shortcut"), KEYS.values(), ids=KEYS.keys())
def test_key_has_its_text_and_its_shortcut(sent: str, text: str | None, shortcut: str) -> None:
    (key,) = LayoutParser().feed(sent)
    assert key.character == text
    assert (key.shortcut if isinstance(key, AmbiguousKey) else key).key == shortcut


@pytest.mark.thorough
def test_russian_layout_types_a_note_and_quits() -> None:
    with Terminal() as terminal:
        terminal.read_until("tikv0")
        assert b"\x1b[>5u" in terminal.output, "alternate keys are requested, but no reports for text"
        terminal.send("Жnote й".encode())
        terminal.read_until("й")
        for key in "\rй":
            terminal.pause()
            terminal.send(key.encode())
        assert terminal.wait() == 0
