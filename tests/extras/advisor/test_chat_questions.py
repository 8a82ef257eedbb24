"""Test translating chat commands into advisor questions."""

import pytest

from console.extras.advisor.advisor import Advisor, Conversations
from console.extras.advisor.prompts import translate_question
from console.settings import Settings
from console.util.structs import replace

from .grounds import ask_advisor, build_diagnosed_view, build_fact_sources, wait_for_answer


async def ask_command(line):
    mode, question = translate_question("", line)
    return await ask_advisor(None, question, mode)


async def ask_for_document(folder):
    """Run `/docs`, which writes system.md: a description of the sample cluster and the library experiments."""
    sources = replace(build_fact_sources(build_diagnosed_view()), document_folder=folder)
    return (await wait_for_answer(Advisor(sources, Settings(), Conversations(None, "")).ask("/docs"))).text


async def test_the_document_is_saved_and_named(tmp_path):
    assert "system.md" in await ask_for_document(tmp_path)
    document = (tmp_path / "system.md").read_text()
    assert all(part in document for part in ("| pd0 |", "| tikv1 |", "## Services", "| domain-n-1 | When"))


async def test_components_are_listed_if_document_cannot_be_saved(tmp_path):
    (tmp_path / "system.md").symlink_to(tmp_path / "other")  # The advisor refuses to write through a symlink.
    answer = await ask_for_document(tmp_path)
    assert "Failed to write" in answer
    assert "PD members" in answer
    assert not (tmp_path / "other").exists()


async def test_document_is_not_saved_without_a_directory():
    answer = await ask_for_document(None)
    assert "Wrote" not in answer
    assert "Failed to write" not in answer


@pytest.mark.thorough
async def test_a_command_chooses_its_mode():
    # `/resolve_NAME` explains how one of the console's design trade-offs was decided.
    assert "Decided:" in (await ask_command("/resolve_speed")).text
    assert (await ask_command("/optimize")).mode == "optimise"
    assert "docs/reference/faults.md: pause" in (await ask_command("/docs pause")).sources


@pytest.mark.thorough
async def test_misspelled_command_fails_but_path_is_treated_as_question():
    assert "did you mean '/status'?" in (await ask_command("/stauts")).error
    assert not (await ask_command("/tmp is full")).error
