"""Check with a CommonMark parser that a value stays text, wherever a template puts it."""

import re
from pathlib import Path
from random import Random
from string.templatelib import Template

import pytest
from mypy import api as mypy

from console.util import secrets
from console.util.markdown import (
    MAX_CODE_CHARS,
    MAX_TEXT_CHARS,
    build_indented_code,
    build_list,
    build_numbered_list,
    build_table,
    join_lines,
    render,
    render_page,
    unescape,
)
from tests.support.hostile_markdown import generate_text, list_code, list_structure, list_tokens

CASES = 150
PROSE_PLACES = {
    "paragraph": lambda a, b: t"{a} {b}",
    "adjacent values": lambda a, b: t"{a}{b}",
    "consecutive lines": lambda a, b: t"{a}\n{b}",
    "beside punctuation": lambda a, b: t"{a}({b}).\n\n{a}: {b}\n\n{b}.",
    "heading": lambda a, b: t"# {a} {b}",
    "list": lambda a, b: build_list([a, t"**note** {b}"]),
    "nested list": lambda a, b: join_lines(build_numbered_list([a]), t"   - {b}"),
    "table": lambda a, b: build_table([a, "b"], [(b, t"{a}")]),
}


def read_text(markdown: str) -> str:
    return "".join(token.content for token in list_tokens(markdown) if token.type in ("text", "code_inline"))


def squeeze(text: str) -> str:
    """Remove whitespace and backticks, which a parser drops from the edges of blocks and code spans."""
    return re.sub(r"[\s`]", "", text)


def format_unescaped(template: Template) -> str:
    """Format a template as an f-string would."""
    values = (part if isinstance(part, str) else part.value for part in template)
    return "".join(value if isinstance(value, str) else format_unescaped(value) for value in values)


def find_altered_prose(place, format_template, seed: int) -> str | None:
    """Return the first Markdown in which a value changed the structure or lost text."""
    random = Random(seed)
    ordinary = render(place("\N{SNOWMAN}", "\N{COMET}"))
    for _ in range(CASES):
        a, b = generate_text(random), generate_text(random)
        markdown = format_template(place(a, b))
        text = read_text(ordinary).replace("\N{SNOWMAN}", a).replace("\N{COMET}", b)
        if list_structure(markdown) != list_structure(ordinary) or squeeze(read_text(markdown)) != squeeze(text):
            return markdown
    return None


@pytest.mark.parametrize("name", PROSE_PLACES)
def test_hostile_prose_stays_text(name: str) -> None:
    assert find_altered_prose(PROSE_PLACES[name], render, seed=1) is None
    assert find_altered_prose(PROSE_PLACES[name], format_unescaped, seed=1) is not None


@pytest.mark.parametrize(
    "place",
    [lambda code: t"- run `{code}`", lambda code: t"`{code}`", lambda code: build_table(["a"], [[t"`{code}`"]])],
    ids=["list", "paragraph", "table"],
)
def test_hostile_code_spans_round_trip(place) -> None:
    random = Random(2)
    for _ in range(CASES):
        code = generate_text(random)
        markdown = render(place(code))
        assert list_code(markdown) == [re.sub(r"\r\n?|\n", " ", code)]
        assert list_structure(markdown) == list_structure(render(place("x"))), markdown


@pytest.mark.parametrize(
    "place", [lambda code: t"```sh\n{code}\n```", lambda code: build_indented_code([code])], ids=["fenced", "indented"]
)
def test_hostile_code_blocks_round_trip(place) -> None:
    random = Random(3)
    for _ in range(CASES):
        code = f"first{generate_text(random)}last"
        markdown = render_page(t"Run:", place(code), t"# End")
        assert list_code(markdown) == [re.sub(r"\r\n?", "\n", code) + "\n"]
        assert list_structure(markdown) == list_structure(render_page(t"Run:", place("x"), t"# End")), markdown


def test_values_beside_a_code_span_cannot_open_it() -> None:
    random = Random(4)
    for _ in range(CASES):
        before, after = generate_text(random), generate_text(random)
        markdown = render(t"{before}`{'<b>'}`{after}")
        assert list_code(markdown) == ["<b>"]
        assert list_structure(markdown) == list_structure("text"), markdown


def test_unescape_restores_the_value() -> None:
    random = Random(5)
    for _ in range(CASES):
        text = re.sub(r"\s", " ", generate_text(random)).strip()
        assert unescape(render(t"{text}")) == text
    assert unescape("**a** `b**\\*`\n\n    c\\*", keeps_bold=False) == "a `b**\\*`\n\n    c\\*"


@pytest.mark.parametrize(
    "text",
    [
        *("latency < 50ms", "-5%", "1.5s", "2 * 3 = 6", "curl http://[::1]:2379/pd?a=1&b=2 | jq", "tikv0~tikv1"),
        *("inject kill 'tikv*'", "HYPOTHESIS_CONFIRMED", "[WARN] [raft.rs:1] slow", "run `app <order.json *.a*`"),
    ],
)
def test_ordinary_text_is_unchanged(text: str) -> None:
    assert render(t"{text}") == text


def test_a_value_cannot_end_bold_text() -> None:
    assert render(t"**{'tikv* down'}**") == r"**tikv\* down**"


def test_templates_nest_and_format_their_values() -> None:
    row = (t"**{'<b>'}**", t"{1234.56:,.1f}", t"{'a'!r}", 7)
    assert render_page(t"# {t'`{"a|b"}`'}", t"", build_table(["a", "", "c", "d"], [row])) == (
        "# `a|b`\n\n| a | | c | d |\n| --- | --- | --- | --- |\n| **&lt;b>** | 1,234.6 | 'a' | 7 |\n"
    )


@pytest.mark.parametrize(
    "place",
    [lambda text: t"{text}", lambda text: t"`{text}`", lambda text: t"```\n{text}\n```", lambda text: t"{text:.22}"],
    ids=["prose", "code span", "code block", "truncated"],
)
def test_secrets_and_control_characters_are_removed(place) -> None:
    secrets.register_secret("se*cret<value>")
    markdown = render(place("\x1b[31mlog in with se*cret<value> --password=hunter2222"))
    assert "log in with [redacted" in markdown
    assert not re.search("cret|hunter|\x1b", markdown)


def test_long_values_are_truncated() -> None:
    text = "a " * MAX_CODE_CHARS
    assert render(t"{text:.6}") == "a a a…"
    assert len(render(t"{text}")) == MAX_TEXT_CHARS
    assert len(render(t"`{text}`")) == MAX_CODE_CHARS + 2


@pytest.mark.longest
def test_mypy_rejects_strings(tmp_path: Path) -> None:
    calls = ['render(t"{1}")', 'render("a")', 'render(f"{1}")', 'render_page(t"a", f"{1}")', 'join_lines(*["a"])']
    program = "\n".join(["from console.util.markdown import join_lines, render, render_page", *calls])
    report, _, _ = mypy.run(["--config-file=", f"--cache-dir={tmp_path}", "--follow-imports=silent", "-c", program])
    assert re.findall(r":(\d): error", report) == ["3", "4", "5", "6"]
