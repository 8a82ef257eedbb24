"""Test styled text: cell widths, word boundaries and control character removal.

A line is a sequence of (text, style) spans. Sizes are in terminal cells.
"""

import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.ui.styled_text import (
    clean_text,
    count_cells,
    cut,
    draw_bar,
    fit_words,
    get_plain_text,
    join_ends,
    join_parts,
    line,
    measure_width,
    pad,
    wrap,
)
from console.ui.terminal.plain_characters import make_plain

TEXT_STRATEGY = st.text(max_size=60)


def test_escapes_and_controls_never_survive() -> None:
    assert clean_text("\x1b[31mred\x07\u202e") == "red"
    assert clean_text("a\tb\nc") == "a b c"
    assert clean_text("[bold]x[/]") == "[bold]x[/]"  # markup is text here


@pytest.mark.thorough
@given(TEXT_STRATEGY)
def test_clean_text_has_no_control_characters(text: str) -> None:
    """The categories are control, format, surrogate, private use, and line and paragraph separators."""
    assert not {unicodedata.category(ch) for ch in clean_text(text)} & {"Cc", "Cf", "Cs", "Co", "Zl", "Zp"}


@pytest.mark.thorough
@given(TEXT_STRATEGY, st.integers(-30, 30))
def test_cut_and_pad_respect_width(text: str, size: int) -> None:
    spans = line((text, "t"), ("tail", "dim"))
    assert measure_width(cut(spans, size)) <= max(0, size)
    assert measure_width(pad(spans, size)) == max(0, size)


@given(TEXT_STRATEGY, TEXT_STRATEGY, st.integers(-5, 40))
def test_join_ends_fits_width(left: str, right: str, size: int) -> None:
    assert measure_width(join_ends(line(left), line(right), size)) <= max(0, size)


@given(TEXT_STRATEGY, st.integers(4, 40))
def test_wrapped_lines_fit_and_lose_no_word(text: str, size: int) -> None:
    rows = wrap(text, size)
    assert all(count_cells(r) <= size for r in rows)
    assert "".join(clean_text(text).split()) == "".join("".join(rows).split()) or "\n" in text


@given(st.text(alphabet="abc ", max_size=40), st.integers(3, 30))
def test_fit_words_truncates_at_word_boundary(text: str, room: int) -> None:
    shown = get_plain_text(fit_words(text, room))
    assert count_cells(shown) <= room
    first = text.split(" ")[0]
    # A word may be cut only if not even the first one fits.
    if shown.endswith(" …") and len(first + " …") <= room:
        assert set(shown.removesuffix(" …").split(" ")) <= set(text.split(" "))


def test_join_parts_drops_whole_parts() -> None:
    parts = [line("first"), line("second"), line("third")]
    assert get_plain_text(join_parts(parts, size=40)) == "first · second · third"
    assert get_plain_text(join_parts(parts, size=18)) == "first · second"
    assert get_plain_text(join_parts(parts, size=4)) == "fir…"  # The first part is truncated rather than dropped.


def test_bar_has_requested_width() -> None:
    for part in (0.0, 0.26, 0.5, 1.0, 7.0):
        assert measure_width(draw_bar(part, size=10, style="act")) == 10
    assert get_plain_text(draw_bar(part=0.5, size=10, style="act")) == "━━━━━─────"


def test_wrap_keeps_number_with_its_unit() -> None:
    """The first row has room for "24", but not for its unit."""
    assert wrap("was paused for 24 s and 98% confidence", size=17) == ["was paused for", "24 s and", "98% confidence"]


def test_ascii_fallback_preserves_cell_widths() -> None:
    """日 has no ASCII form and is two cells wide, so it becomes "??"."""
    assert make_plain("╭─ ★ tikv0◆ ✖ 日 ░█") == "+- * tikv0@ X ?? :#"
