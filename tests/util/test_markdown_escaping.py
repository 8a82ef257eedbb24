"""Check with a CommonMark parser that escaped text has no active content, wherever a report puts it."""

from __future__ import annotations

from pathlib import Path
from random import Random

import pytest
from markdown_it import MarkdownIt

from console.cli.main import run
from console.util.safe_output import escape_markdown

PLACES = ("{}", "# {}", "- {}", "Cause: {}.")
PIECES = ("!", "[", "]", "(", ")", "<", ">", "\\", "`", "#", ":", " ", "a", "http://x/y", "img", "@", "-", "~~~", "\n")
ACTIVE_TYPES = {"image", "link_open", "html_inline", "html_block", "fence", "blockquote_open"}


def list_types(markdown: str) -> set[str]:
    tokens = MarkdownIt("commonmark").parse(markdown)
    return {each.type for token in tokens for each in (token, *(token.children or ()))}


@pytest.mark.parametrize(
    "text", ["![i](http://x/i.png)", "[a](b)", "\\![a](b)", "<img src=x>", "<1@x.org>", "> a", "```", "[a]: http://x/y"]
)
def test_active_text_becomes_inert(text: str) -> None:
    assert list_types(f"{text}\n\n[a]") & ACTIVE_TYPES
    assert not list_types(f"{escape_markdown(text)}\n\n[a]") & ACTIVE_TYPES


@pytest.mark.parametrize("seed", range(3))
def test_random_text_becomes_inert(seed: int) -> None:
    random = Random(seed)
    for _ in range(300):
        text = escape_markdown("".join(random.choices(PIECES, k=random.randint(1, 12))))
        assert not list_types(random.choice(PLACES).format(text)) & ACTIVE_TYPES, text


@pytest.mark.parametrize("text", ["latency < 50ms", "curl http://[::1]:2379/pd", "inject kill 'tikv*'", "-5%", "1.5s"])
def test_ordinary_text_and_commands_are_unchanged(text: str) -> None:
    assert escape_markdown(text) == text


def test_brief_keeps_a_title_as_text(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["experiment", "show", "domain-n-1"]) == 0
    path = tmp_path / "experiment.yaml"
    path.write_text(
        capsys.readouterr().out.replace("N-1: single store failure", "a <img src=x> ![i](http://x/i.png)", 1)
    )
    assert run(["experiment", "brief", str(path)]) == 0
    brief = capsys.readouterr().out
    assert "img src=x" in brief
    assert not list_types(brief) & ACTIVE_TYPES
