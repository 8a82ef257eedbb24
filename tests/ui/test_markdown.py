"""Test Markdown rendering: table alignment, wrapping and literal HTML.

`REPORT_TEXT` is an experiment report with headings, lists, a long paragraph and this table:

    | Metric     | Expected | Actual | Pass/Fail |
    | throughput | >= 50%   | 41.2%  | FAIL      |
    | recovery   | < 120 s  | 6.1 s  | PASS      |
"""

import pytest

from console.ui.markdown import render_markdown
from console.ui.styled_text import get_plain_text, measure_width

from .screen_data import REPORT_TEXT


@pytest.mark.parametrize("columns", [40, 76, 116, 196])
def test_rendering_keeps_all_words_within_width(columns: int) -> None:
    rows = render_markdown(REPORT_TEXT, columns)
    assert all(measure_width(r) <= columns for r in rows)
    # Ignore spaces and bullets, because a phrase may wrap anywhere.
    text = "".join(get_plain_text(r) for r in rows).replace(" ", "")
    for word in ("HYPOTHESIS_REJECTED", "Recommendations", "41.2%", "election timeout", "tikvlab"):
        assert word.replace(" ", "") in text.replace("·", "")


def test_table_columns_are_aligned() -> None:
    rows = [get_plain_text(r) for r in render_markdown(REPORT_TEXT, columns=76)]
    header = next(r for r in rows if r.startswith("Metric"))
    first_row = rows[rows.index(header) + 1]
    second_row = rows[rows.index(header) + 2]

    assert first_row.index(">= 50%") == header.index("Expected")
    assert second_row.index("< 120 s") == header.index("Expected")


def test_html_links_and_images_render_as_text() -> None:
    text = "<script>alert(1)</script>\n\n[b](http://x) ![plot](plot.svg) `code` &lt;b>\n\n- one\n- two\n"
    rendered = "\n".join(get_plain_text(r) for r in render_markdown(text, columns=60))
    assert "<script>alert(1)</script>" in rendered
    assert "b [plot] code <b>" in rendered
    assert "· one\n· two" in rendered
