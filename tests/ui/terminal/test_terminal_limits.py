"""Test which terminals get ASCII, and which get fewer colours.

tmux sets TMUX, and GNU screen sets STY. Both may set TERM to "screen", and both decode output by the locale.
"""

import pytest

from console.ui.terminal.app import is_gnu_screen
from console.ui.terminal.plain_characters import needs_ascii


@pytest.mark.parametrize(
    ("environ", "is_plain"),
    [
        pytest.param({"TMUX": "socket", "LANG": "C"}, True, id="tmux in the C locale"),
        pytest.param({"TERM": "screen"}, True, id="multiplexer without a locale"),
        pytest.param({"STY": "1.pts", "LC_ALL": "C", "LANG": "en_US.UTF-8"}, True, id="LC_ALL overrides LANG"),
        pytest.param({"TERM": "tmux-256color", "LANG": "de_DE.utf8"}, False, id="tmux with UTF-8"),
        pytest.param({"TERM": "xterm"}, False, id="no multiplexer"),
    ],
)
def test_a_multiplexer_without_utf8_gets_ascii(environ, is_plain):
    assert needs_ascii(environ, encoding="utf-8") is is_plain


def test_gnu_screen_is_distinguished_from_tmux():
    """GNU screen garbles 24-bit colors, so it gets fewer."""
    assert is_gnu_screen({"TERM": "screen.xterm-256color"})
    assert is_gnu_screen({"TERM": "xterm", "STY": "1.pts"})
    assert not is_gnu_screen({"TERM": "screen-256color", "TMUX": "socket"})
