"""Test drafting experiments from a prompt. Stated values are imported, and missing ones are reported as gaps."""

from __future__ import annotations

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
    found = check_experiment(parse_document(yaml.safe_dump(data, sort_keys=False).encode(), "x.yaml"))
    assert isinstance(found, Experiment), found
    return found


def test_free_form_prompt_becomes_an_experiment() -> None:
    draft = draft_experiment(PROMPT)
    experiment = check_data(draft.data)
    assert (experiment.title, experiment.environment, experiment.duration_s, experiment.max_targets) == (
        "Lose the busiest store",
        "staging",
        90,
        1,
    )
    assert (experiment.target, [s.kind for s in experiment.method]) == ("store-with-most-leaders", ["pause"])
    assert experiment.rollback_plan == ("unpause it", "wait for steady state")
    assert len(draft.gaps) == 1
    assert "boss" in draft.gaps[0]
    assert "happy" in draft.notes[0]


@pytest.mark.parametrize("path", library.list_files(), ids=lambda p: p.stem)
def test_brief_survives_the_round_trip(path: Path) -> None:
    experiment = check_experiment(read_document(path))
    assert isinstance(experiment, Experiment)
    extension = draft_experiment(build_brief(experiment, None)).data["extensions"][0]
    assert extension["hypothesis"].rstrip(".") == " ".join(experiment.hypothesis.split()).rstrip(".")
    assert (extension["target_component"], extension["environment"], extension["experiment_type"]) == (
        experiment.target,
        experiment.environment,
        experiment.type,
    )
    assert extension["blast_radius"] == {"max_targets": experiment.max_targets}
    assert extension["success_criteria"] == [str(c) for c in experiment.criteria]
    assert extension["duration"] == experiment.duration_s
    assert not list_manual_steps(experiment)


@pytest.mark.parametrize("text", ["", "#", "x" * 100_000, "# a\n" * 5000, "\x1b[2J \ud800", "Duration: 9999 min"])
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
    without_abort = [
        experiment
        for p in library.list_files()
        if isinstance(experiment := check_experiment(read_document(p)), Experiment) and not experiment.abort_if
    ]
    assert without_abort
    assert not [
        g for experiment in without_abort for g in draft_experiment(build_brief(experiment, None)).gaps if "abort" in g
    ]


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
    assert (experiment.title, experiment.type, experiment.environment) == ("Lose a store", "Schedule", "test")
    assert (experiment.target, experiment.max_targets, experiment.duration_s, experiment.method[0].kind) == (
        "tikv1",
        1,
        300,
        "kill",
    )
    assert experiment.hypothesis.endswith("Go on serving.")
    assert experiment.criteria == ("detection <= 60s", "recovery < 120s")
    assert (experiment.abort_if, experiment.abort_after) == (("moving > 120s",), ("errors > 50%",))
    assert experiment.context == {"monitoring": ("the board",)}
    assert list_manual_steps(experiment) == ["Tell the night shift"]
    assert ["Nobody complains" in gap for gap in draft.gaps] == [True]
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
    assert (extension["abort_if"], extension["success_criteria"]) == (
        ["errors > 5%", "moving > 120s"],
        ["throughput > 50%"],
    )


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
    assert (arguments["kind"], arguments["target"], list(arguments["params"].values())) == ("loss", "tikv2", [20])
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
    assert (experiment.title, experiment.type, experiment.target, experiment.max_targets) == (
        "Test how the stores cope",
        "Infrastructure",
        "hottest-store",
        1,
    )
    assert (experiment.criteria, experiment.abort_after) == (("recovery < 60s",), ("errors >5%",))
    assert "A full report; N-1 pass or fail" in experiment.description
    assert sum("not specified" in note for note in draft.notes) == 2
