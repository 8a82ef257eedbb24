"""Test drafting experiments from a prompt. Stated values are imported, and missing ones are reported as gaps.

A gap is a field that is missing or was not understood. A note marks a value that was inferred, or text that was only
copied to the description.
"""

import re
from pathlib import Path

import pytest
import yaml

from console.experiments import library
from console.experiments.analysis import list_manual_steps
from console.experiments.brief import build_brief
from console.experiments.delegation_prompt import draft_experiment
from console.experiments.parser import parse_document, read_document
from console.experiments.validation import check_experiment
from console.model.experiment import Experiment

PROMPT = """# Task: Lose the busiest store

## Context
We moved the lab to new disks.

## Objective
When the busiest store freezes for 90 seconds, the system should go on serving.
Environment: staging. Type: Infrastructure.

## Failure injection
Freeze `store-with-most-leaders` for 90 seconds; at most 1 target.

## Safety constraints
- Rollback: unpause it; wait for steady state
- Abort if: throughput < 20% for 10 s; the boss calls

## Expected output
- recovery < 60 s
- everybody is happy
"""


def check_data(data: object) -> Experiment:
    experiment = check_experiment(parse_document(yaml.safe_dump(data, sort_keys=False).encode(), "x.yaml"))
    assert isinstance(experiment, Experiment), experiment
    return experiment


def test_free_form_prompt_becomes_an_experiment() -> None:
    draft = draft_experiment(PROMPT)
    experiment = check_data(draft.data)

    assert experiment.title == "Lose the busiest store"
    assert experiment.environment == "staging"
    assert experiment.duration_s == 90
    assert experiment.max_targets == 1
    assert experiment.target == "store-with-most-leaders"
    assert [step.kind for step in experiment.method] == ["pause"]
    assert experiment.rollback_plan == ("unpause it", "wait for steady state")
    assert len(draft.gaps) == 1
    assert "boss" in draft.gaps[0]  # "the boss calls" is not a measurable abort condition.
    assert "happy" in draft.notes[0]  # An expected output without a number is not a criterion.


@pytest.mark.parametrize("path", library.list_files(), ids=lambda path: path.stem)
def test_brief_survives_the_round_trip(path: Path) -> None:
    """A brief is the prompt that the console writes for an experiment, so drafting from it restores the fields."""
    experiment = check_experiment(read_document(path))
    assert isinstance(experiment, Experiment)
    extension = draft_experiment(build_brief(experiment, None)).data["extensions"][0]
    assert extension["hypothesis"].rstrip(".") == " ".join(experiment.hypothesis.split()).rstrip(".")
    assert extension["target_component"] == experiment.target
    assert extension["environment"] == experiment.environment
    assert extension["experiment_type"] == experiment.type
    assert extension["blast_radius"] == {"max_targets": experiment.max_targets}
    assert extension["success_criteria"] == [str(criterion) for criterion in experiment.criteria]
    assert extension["duration"] == experiment.duration_s
    assert not list_manual_steps(experiment)


@pytest.mark.parametrize(
    "text",
    ["", "#", "x" * 100_000, "# a\n" * 5000, "\x1b[2J \ud800", "Duration: 9999 min"],
    ids=["empty", "empty heading", "long line", "many headings", "unprintable", "only a duration"],
)
def test_missing_fields_are_gaps_and_not_guessed(text: str) -> None:
    draft = draft_experiment(text)
    assert any(gap.startswith("method: no fault specified; use one of ") for gap in draft.gaps)
    assert any(gap.startswith("hypothesis") for gap in draft.gaps)
    assert not isinstance(check_experiment(parse_document(yaml.safe_dump(draft.data).encode(), "x.yaml")), Experiment)


@pytest.mark.parametrize("word", ["Kill", "Pause", "Restart"])
def test_fault_can_be_given_by_its_name(word: str) -> None:
    draft = draft_experiment(f"# {word} a store\n\nPlease write an experiment that lasts 30 s.\n")
    written = yaml.safe_load(yaml.safe_dump(draft.data))
    assert written["method"][0]["provider"]["arguments"]["kind"] == word.lower()


@pytest.mark.thorough
def test_brief_without_abort_conditions_reports_no_abort_gap() -> None:
    results = [check_experiment(read_document(path)) for path in library.list_files()]
    without_abort = [result for result in results if isinstance(result, Experiment) and not result.abort_if]
    assert without_abort

    for experiment in without_abort:
        draft = draft_experiment(build_brief(experiment, None))
        assert not any("abort" in gap for gap in draft.gaps)


LABELED_PROMPT = """## Chaos Experiment: Lose a store

**Experiment Type:** Schedule
**Target Component:** tikv1
**Fault:** complete removal

**Hypothesis:**
When Dr. No's store is gone, the system should:
1. Notice it within 1 minute
2. Go on serving

**Environment:** test (never production)

**Blast Radius:**
- Single store
- Rack 10 only

**Duration:** 5 minutes

**Rollback Plan:**
1. Restart the store
2. Tell the night shift

**Abort if:** Error rate > 50% after restore; rebalancing exceeds 2 minutes
**Monitoring:** the board

**Success Criteria:**
- [ ] Gap detected within 1 minute
- [ ] Recovery time < 2 minutes
- [ ] Nobody complains

**Deliverables:**
- A cake
"""


@pytest.mark.parametrize(
    "text",
    [
        LABELED_PROMPT,
        re.sub(r"\*\*(.+):\*\* ?", r"### \1\n\n", LABELED_PROMPT),
        "\x1b[1m" + LABELED_PROMPT.replace(" ", "\xa0"),
    ],
    ids=["labels", "headings", "pasted"],
)
def test_every_section_is_imported_or_reported(text: str) -> None:
    draft = draft_experiment(text)
    experiment = check_data(draft.data)

    assert experiment.title == "Lose a store"
    assert experiment.type == "Schedule"
    assert experiment.environment == "test"
    assert experiment.target == "tikv1"
    assert experiment.max_targets == 1
    assert experiment.duration_s == 300
    assert experiment.method[0].kind == "kill"
    assert experiment.hypothesis.endswith("Go on serving.")
    assert experiment.criteria == ("detection <= 60s", "recovery < 120s")
    assert experiment.abort_if == ("moving > 120s",)  # `moving` is the metric for rebalancing time.
    assert experiment.abort_after == ("errors > 50%",)
    assert experiment.context == {"monitoring": ("the board",)}
    assert list_manual_steps(experiment) == ["Tell the night shift"]  # The revert restarts the store.
    assert len(draft.gaps) == 1
    assert "Nobody complains" in draft.gaps[0]  # not measurable
    assert "Rack 10 only" in experiment.description
    assert "A cake" in experiment.description
    assert draft.notes


def test_non_numeric_duration_is_reported_as_gap() -> None:
    draft = draft_experiment(LABELED_PROMPT.replace("5 minutes", "until it is well"))
    assert any(gap.startswith("duration") for gap in draft.gaps)


def test_target_and_abort_conditions_are_parsed_from_prose() -> None:
    draft = draft_experiment(
        "# A loss\n## Failure Injection\nKill the store with the most leaders.\n"
        "## Safety\nAbort if: rebalancing takes more than 2 minutes; throughput drops below 50%"
    )
    (extension,) = draft.data["extensions"]
    assert extension["target_component"] == "store-with-most-leaders"
    assert extension["abort_if"] == ["moving > 120s", "throughput < 50%"]


def test_prose_is_parsed_where_a_field_is_missing() -> None:
    draft = draft_experiment(
        "## Context\nAdd 200ms of latency to tikv0 for two minutes on staging. I expect throughput to stay above 50%. "
        "Stop if errors go over 5% or rebalancing takes longer than 2 minutes."
    )

    (extension,) = draft.data["extensions"]
    arguments = draft.data["method"][0]["provider"]["arguments"]
    assert arguments == {"kind": "latency", "target": "tikv0", "duration": 120, "params": {"delay": 200}}
    assert (draft.data["title"], extension["environment"]) == ("latency on tikv0", "staging")
    assert extension["abort_if"] == ["errors > 5%", "moving > 120s"]
    assert extension["success_criteria"] == ["throughput > 50%"]


@pytest.mark.parametrize("text", ["Do not run it on staging.", "Kill tikv1 on staging, then in production."])
def test_ambiguous_environment_is_reported_as_gap(text: str) -> None:
    assert any(gap.startswith("environment") for gap in draft_experiment(text).gaps)


def test_title_and_on_call_exclude_unrelated_text() -> None:
    draft = draft_experiment(
        "## Failure Injection\nKill tikv1.\n## Safety\nOn call: Dee\nNot on Fridays.\n"
        "## Success Criteria\n- Recovery time < 2 minutes"
    )
    assert (draft.data["title"], draft.data["extensions"][0]["on_call"]) == ("kill on tikv1", "Dee")
    assert any("Not on Fridays" in note for note in draft.notes)


def test_packet_loss_and_success_criterion_are_parsed_from_prose() -> None:
    draft = draft_experiment("Drop 20% of packets on tikv2 for 45 seconds. Throughput must stay above 80%.")

    arguments = draft.data["method"][0]["provider"]["arguments"]
    assert arguments["kind"] == "loss"
    assert arguments["target"] == "tikv2"
    assert list(arguments["params"].values()) == [20]
    assert draft.data["extensions"][0]["success_criteria"] == ["throughput > 80%"]


def test_prompt_with_deliverables_becomes_valid_experiment() -> None:
    draft = draft_experiment(
        "As the tester, test how the stores cope by removing the most-loaded one.\n\n"
        "CONTEXT:\n- Environment: Test lab\n\n"
        "FAILURE INJECTION:\n- Target: Highest-utilized store\n- Failure Type: Complete removal\n- Duration: 30 s\n\n"
        "HYPOTHESIS:\nWhen it is removed, the others should serve.\n\n"
        "SAFETY CONSTRAINTS:\n- Rollback: revert the injection\n"
        "- Abort If: Error rate >5% after connection restored\n\n"
        "EXPECTED OUTPUT:\n- A full report\n- N-1 pass or fail\n- recovery < 60 s\n"
    )
    experiment = check_data(draft.data)

    assert not draft.gaps
    assert experiment.title == "Test how the stores cope"
    assert experiment.type == "Infrastructure"
    assert experiment.target == "hottest-store"
    assert experiment.max_targets == 1
    assert experiment.criteria == ("recovery < 60s",)
    assert experiment.abort_after == ("errors >5%",)
    assert "A full report; N-1 pass or fail" in experiment.description
    assert sum("not specified" in note for note in draft.notes) == 2  # The type and the blast radius were inferred.
