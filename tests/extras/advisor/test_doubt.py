"""Test whether a question is answered from cluster state, the manual, or both.

The advisor matches a question against example questions about cluster state. Without a clear match, it answers from
both sources, the more likely one first. The sample cluster is healthy unless a test says otherwise.
"""

import pytest

from console.extras.advisor.advisor import is_cluster_needed
from console.extras.advisor.fact import AdviceRequest
from console.extras.advisor.prompts import DEFAULT_MODE, load_modes, translate_question
from console.extras.advisor.rule_answer import gather_facts
from console.extras.advisor.wording import parse_question
from tests.ui import fakes

from .grounds import ask_advisor, build_diagnosed_view, build_fact_sources


async def list_origins(question: str) -> list[str]:
    """Return where the answer comes from, "manual" or "state", in the order cited."""
    sources = (await ask_advisor(fakes.build_view(), question)).sources
    return list(dict.fromkeys("manual" if ".md: " in source else "state" for source in sources))


@pytest.mark.parametrize("line", ["is the cluster healthy?", "who leads pd?", "/status", "/diagnose"])
async def test_state_question_is_answered_from_state_only(line: str) -> None:
    _, question = translate_question(mode="", question=line)  # expands slash commands
    assert await list_origins(question) == ["state"]


@pytest.mark.parametrize(
    "question", ["is there a way to fill up a disk on purpose", "which fault for a slow network", "what is a store"]
)
async def test_usage_question_is_answered_from_manual_without_cluster(question: str) -> None:
    assert await list_origins(question) == ["manual"]
    assert not is_cluster_needed(question, "")


@pytest.mark.parametrize(
    ("question", "origins"), [("stop the fault", ["manual", "state"]), ("is any data lost", ["state", "manual"])]
)
async def test_ambiguous_question_gets_more_likely_source_first(question: str, origins: list[str]) -> None:
    """No fault is active, so "stop the fault" is probably a how-to question. Data loss is about this cluster."""
    assert await list_origins(question) == origins


@pytest.mark.parametrize(
    ("question", "origins"),
    [
        # These resemble state questions, but ask what the console can do.
        ("can I add 200ms latency to tikv0?", ["manual", "state"]),
        ("can I slow down the disk on tikv1 for a minute?", ["manual", "state"]),
        ("how long does the cluster test take?", ["manual", "state"]),
        # These depend on this cluster.
        ("can I take tikv2 down for maintenance?", ["state", "manual"]),
        ("is tikv1 hung or unresponsive", ["state", "manual"]),
        ("did the last experiment fail", ["state", "manual"]),
        ("what is the error rate and latency", ["state", "manual"]),
    ],
)
async def test_manual_comes_first_if_it_matches_better_than_example_question(question: str, origins: list[str]) -> None:
    assert await list_origins(question) == origins


async def test_during_a_fault_a_how_to_question_gets_the_state_first() -> None:
    answer = await ask_advisor(build_diagnosed_view(), "how do I undo the fault")  # A kill of tikv1 is active.
    assert answer.sources[0].startswith("live state")
    assert ".md: " in answer.sources[-1]


@pytest.mark.thorough
async def test_model_gets_longer_excerpts_of_same_sections() -> None:
    request = AdviceRequest(parse_question("fields of an experiment file", None), build_fact_sources(None), None)
    ((_, user_facts),) = await gather_facts(load_modes()[DEFAULT_MODE], request)
    ((_, model_facts),) = await gather_facts(load_modes()[DEFAULT_MODE], request, for_model=True)

    assert [fact.source for fact in model_facts] == [fact.source for fact in user_facts]
    assert sum(len(fact.text) for fact in model_facts) > sum(len(fact.text) for fact in user_facts)


def test_fault_type_is_recognized_from_separate_words() -> None:
    assert parse_question("how do I cut the link between two stores", None).faults == ("cut-between",)
