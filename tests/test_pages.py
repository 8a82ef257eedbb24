"""Test that the generated manual pages are up to date."""

import click
import pytest

from console.cli.main import COMMANDS, cli
from tests.tools.pages import DOCS_FOLDER, PAGES


@pytest.mark.parametrize("name", PAGES)
def test_generated_page_is_current(name: str) -> None:
    generate = PAGES[name]
    assert (DOCS_FOLDER / name).read_text() == generate(), "regenerate it with `python -m tests.tools.pages`"


@pytest.mark.parametrize("name", COMMANDS)
def test_command_summary_matches_its_help(name: str) -> None:
    """Commands load lazily, so COMMANDS has a copy of each summary for the top-level help."""
    command = cli.get_command(click.Context(cli), name)
    assert command is not None
    _location, summary = COMMANDS[name]
    assert summary == command.get_short_help_str(limit=120)
