"""Test that the manual's generated pages are those that the code writes."""

from __future__ import annotations

import pytest

from console.cli.main import COMMANDS, COMMANDS_BY_SECTION, UNLISTED_COMMANDS
from tests.pages import DOCS_FOLDER, PAGES


@pytest.mark.parametrize("name", PAGES)
def test_the_page_is_true(name: str) -> None:
    assert (DOCS_FOLDER / name).read_text() == PAGES[name](), "`python -m tests.pages` writes it anew"


def test_every_command_stands_in_one_section_of_the_help() -> None:
    listed = [name for names in COMMANDS_BY_SECTION.values() for name in names]
    assert sorted([*listed, *UNLISTED_COMMANDS]) == sorted(COMMANDS)
