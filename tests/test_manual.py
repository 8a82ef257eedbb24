"""Test the manual's index, links and commands."""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from console.cli.main import cli
from tests.tools.pages import DOCS_FOLDER

ROOT = DOCS_FOLDER.parent
PAGES = sorted([*DOCS_FOLDER.rglob("*.md"), *ROOT.glob("*.md")])
FIRST_PAGES = ("getting-started.md",)
LINK = re.compile(r"\]\((?!\w+://)([^)#\s]*)(?:#([^)]*))?\)")  # the path and anchor of a relative link
BLOCK = re.compile(r"```\w*\n(.*?)```", re.DOTALL)


def list_anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


def list_commands(page: Path) -> Iterator[list[str]]:
    """Yield the arguments of each `chaos-console` line in the page's code blocks. Two spaces start an annotation."""
    for block in BLOCK.findall(page.read_text()):
        for line in block.splitlines():
            words = shlex.split(line.split("  ")[0], comments=True) if line.startswith("chaos-console ") else []
            if words[1:]:
                yield words[1:]


def test_index_links_to_every_page() -> None:
    indexes = DOCS_FOLDER.rglob("index.md")  # one for users, and one for developers
    linked = {(index.parent / path).resolve() for index in indexes for path, _ in LINK.findall(index.read_text())}
    assert set(DOCS_FOLDER.rglob("*.md")) - linked == set()


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_links_and_anchors_resolve(page: Path) -> None:
    for path, anchor in LINK.findall(BLOCK.sub("", page.read_text())):
        target = page.parent / path if path else page
        assert target.exists(), path
        assert not anchor or anchor in list_anchors(target), f"{path}#{anchor}"


def list_known_options(words: list[str]) -> set[str]:
    """Return the options of the subcommand that a command line selects. The default command is `run`."""
    command = cli.get_command(click.Context(cli), words[0]) or cli.get_command(click.Context(cli), "run")
    for word in words[1:]:
        if isinstance(command, click.Group):
            command = command.get_command(click.Context(command), word) or command
    return {name for param in command.params for name in (*param.opts, *param.secondary_opts)}


def test_documented_options_exist() -> None:
    for page in PAGES:
        for words in list_commands(page):
            own_words = words[: words.index("--")] if "--" in words else words  # the rest is another program's
            options = {word.partition("=")[0] for word in own_words if word.startswith("--")}
            assert options <= list_known_options(words), words


@pytest.mark.thorough
@pytest.mark.parametrize(
    "words",
    [words for name in FIRST_PAGES for words in list_commands(DOCS_FOLDER / name) if words != ["--sim"]],
    ids=" ".join,
)
def test_introductory_commands_succeed(words: list[str]) -> None:
    """A bare `--sim` opens the UI, which needs a terminal, so the UI tests cover it instead."""
    process = subprocess.run([sys.executable, "-m", "console", *words], capture_output=True, text=True, cwd=ROOT)
    assert process.returncode == 0, process.stderr
    assert process.stdout, process.stderr
