"""Test which terminals get ASCII, and which get fewer colours."""

import pytest

from console.ui.terminal.app import is_gnu_screen
from console.ui.terminal.plain_characters import needs_ascii


@pytest.mark.parametrize(
    ("environ", "is_plain"),
    [
        ({"TMUX": "socket", "LANG": "C"}, True),
        ({"TERM": "screen"}, True),
        ({"STY": "1.pts", "LC_ALL": "C", "LANG": "en_US.UTF-8"}, True),
        ({"TERM": "tmux-256color", "LANG": "de_DE.utf8"}, False),
        ({"TERM": "xterm"}, False),
    ],
)
def test_a_multiplexer_without_utf8_gets_ascii(environ, is_plain):
    assert needs_ascii(environ, "utf-8") is is_plain


def test_gnu_screen_is_distinguished_from_tmux():
    assert is_gnu_screen({"TERM": "screen.xterm-256color"})
    assert is_gnu_screen({"TERM": "xterm", "STY": "1.pts"})
    assert not is_gnu_screen({"TERM": "screen-256color", "TMUX": "socket"})
