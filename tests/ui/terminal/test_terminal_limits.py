"""Test which terminals get ASCII, and which get fewer colours.

tmux sets TMUX, and GNU screen sets STY. Both may set TERM to "screen", and both decode output by the locale.
"""

import subprocess
import sys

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


@pytest.mark.parametrize(("variables", "is_plain"), [({"LC_CTYPE": "C.UTF-8"}, False), ({}, True)])
def test_only_an_inherited_lc_ctype_counts(variables, is_plain):
    """Python sets the same value if there is no locale."""
    code = f"import os, {needs_ascii.__module__} as m; print(m.needs_ascii(os.environ, 'utf-8'))"
    output = subprocess.check_output([sys.executable, "-c", code], env={"TMUX": "socket", **variables}, timeout=60)
    assert output.decode().strip() == str(is_plain)


@pytest.mark.parametrize(("encoding", "is_plain"), [("ISO-8859-1", True), ("GB18030", True), ("ANSI_X3.4-1968", False)])
def test_a_locale_with_another_encoding_gets_ascii(monkeypatch, encoding, is_plain):
    monkeypatch.setattr("locale.getencoding", lambda: encoding)
    assert needs_ascii({"TERM": "xterm"}, encoding="utf-8") is is_plain


def test_gnu_screen_is_distinguished_from_tmux():
    """GNU screen garbles 24-bit colors, so it gets fewer."""
    assert is_gnu_screen({"TERM": "screen.xterm-256color"})
    assert is_gnu_screen({"TERM": "xterm", "STY": "1.pts"})
    assert not is_gnu_screen({"TERM": "screen-256color", "TMUX": "socket"})
