"""Test campaign files: validation errors with file, line and field, matrix expansion, ordering and budgets.

The library experiment domain-n-1 (`EXPERIMENT_TEXT`) kills one store for 40s, and domain-n-2 affects two. A fault may
last at most 600s.
"""

import itertools
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from console.experiments import budget, library
from console.experiments.campaign_file import (
    AxisError,
    build_variant,
    check_campaign,
    list_combinations,
    load_campaign,
    order_items,
)
from console.experiments.parser import ExperimentDocument, FileProblem, parse_document, read_document
from console.experiments.validation import check_experiment
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Sample, SteadyStateLimits
from console.model.results.campaign import Budget, Campaign, CampaignItem, CampaignSpending, Slo
from console.util.structs import replace

from .fake_world import EXPERIMENT_TEXT

SLO_FIELDS = {"availability": 99.9, "window": 86400}


FEWER_EXAMPLES = settings(max_examples=80)


@cache
def load_experiment(name: str = "domain-n-1") -> Experiment:
    path = library.find_experiment(name)
    assert path is not None
    experiment = check_experiment(read_document(path))
    assert isinstance(experiment, Experiment)
    return experiment


def parse_campaign(text: str) -> Campaign | list[FileProblem]:
    return check_campaign(parse_document(text.encode(), "c.yaml", "a campaign"))


def build_campaign(**fields: Any) -> Campaign | list[FileProblem]:
    return parse_campaign(yaml.safe_dump({"title": "x", "experiments": ["tier-client"], **fields}, sort_keys=False))


@pytest.mark.parametrize("path", library.list_campaign_files(), ids=lambda path: path.stem)
def test_every_library_campaign_is_valid(path: Path) -> None:
    campaign = load_campaign(path)
    assert isinstance(campaign, Campaign), campaign
    assert campaign.budget.time_s is not None
    assert len(campaign.digest) == 64  # SHA-256 in hex


@pytest.mark.parametrize(
    ("fields", "field", "exit_code", "message"),
    [
        ({"title": " "}, "title", ExitCode.USAGE, "missing"),
        ({"experiments": []}, "experiments", ExitCode.USAGE, "missing"),
        ({"experiments": ["tier-clinet"]}, "experiments/0", ExitCode.USAGE, "did you mean tier-client"),
        (
            {"experiments": [{"name": "domain-n-1", "repeat": 0}]},
            "experiments/0/repeat",
            ExitCode.USAGE,
            "from 1 to 100",
        ),
        ({"experiments": [{"repeat": 2}]}, "experiments/0", ExitCode.USAGE, "an experiment name"),
        (
            {"experiments": ["domain-n-2"], "budget": {"blast_radius": {"max_targets": 1}}},
            "experiments/0",
            ExitCode.REFUSED,
            "2 targets",
        ),
        ({"buget": {}}, "buget", ExitCode.USAGE, "did you mean budget"),
        ({"budget": {"time": -1}}, "budget/time", ExitCode.USAGE, "seconds"),
        ({"budget": {"time": True}}, "budget/time", ExitCode.USAGE, "True"),
        ({"budget": {"blast_radius": 1}}, "budget/blast_radius", ExitCode.USAGE, "max_targets"),
        (
            {"budget": {"blast_radius": {"max_targets": 1.5}}},
            "budget/blast_radius/max_targets",
            ExitCode.USAGE,
            "positive integer",
        ),
        ({"budget": {"error_budget": 50}}, "budget/error_budget", ExitCode.USAGE, "requires budget/slo"),
        ({"budget": {"slo": {"window": 60}}}, "budget/slo", ExitCode.USAGE, "availability is missing"),
        ({"budget": {"slo": {**SLO_FIELDS, "latency_ms": "fast"}}}, "budget/slo/latency_ms", ExitCode.USAGE, "'fast'"),
        ({"stop_on": ["rollback"]}, "stop_on", ExitCode.USAGE, "always stops the campaign"),
        ({"matrix": {"target": []}}, "matrix/target", ExitCode.USAGE, "unique names or numbers"),
        ({"matrix": {"target": ["a", "a"]}}, "matrix/target", ExitCode.USAGE, "unique"),
        (
            {"matrix": {"moon": [1]}},
            "matrix",
            ExitCode.USAGE,
            "tier-client: moon: valid axes for tier-client are target, duration",
        ),
        ({"matrix": {"duration": [601]}}, "matrix", ExitCode.USAGE, "from 1 to 600"),
    ],
)
def test_each_mistake_has_its_own_message(fields: dict[str, Any], field: str, exit_code: int, message: str) -> None:
    problems = build_campaign(**fields)

    assert isinstance(problems, list), "the invalid file was accepted"
    assert (problems[0].field, problems[0].exit_code) == (field, exit_code), problems
    assert message in problems[0].message
    assert problems[0].where.startswith("c.yaml:")


def test_all_mistakes_are_reported_with_their_lines() -> None:
    problems = parse_campaign("title: x\nexperiments:\n  - tier-client\n  - nothing\nbudget:\n  time: soon\n")
    assert isinstance(problems, list)
    assert [(p.where, p.field) for p in problems] == [("c.yaml:4", "experiments/1"), ("c.yaml:6", "budget/time")]


def test_experiment_paths_are_relative_to_campaign_file(tmp_path: Path) -> None:
    experiment_file = tmp_path / "mine.yaml"
    experiment_file.write_text(EXPERIMENT_TEXT)
    campaign_file = tmp_path / "c.yaml"
    campaign_file.write_text("title: x\nexperiments:\n  - mine.yaml\n  - {file: mine.yaml, repeat: 2}\n")

    campaign = load_campaign(campaign_file)

    assert isinstance(campaign, Campaign), campaign
    assert [item.experiment.source for item in campaign.items] == [str(experiment_file)] * 3


def test_invalid_experiment_is_reported_with_its_own_file(tmp_path: Path) -> None:
    bad = tmp_path / "bad.yaml"
    bad.write_text(EXPERIMENT_TEXT.replace("duration: 40\n", "duration: 601\n"))
    campaign_file = tmp_path / "c.yaml"
    campaign_file.write_text("title: x\nexperiments: [bad.yaml]\n")

    problems = load_campaign(campaign_file)

    assert isinstance(problems, list)
    assert f"{bad}:" in problems[0].message
    assert "601" in problems[0].message


LEAF_VALUES = st.none() | st.booleans() | st.integers() | st.floats() | st.text()
ANY_VALUES = st.recursive(
    LEAF_VALUES, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3)
)


@pytest.mark.thorough
@settings(max_examples=80)
@given(st.sampled_from(["title", "description", "experiments", "matrix", "budget", "stop_on"]), ANY_VALUES)
def test_no_field_value_breaks_the_check(field: str, value: Any) -> None:
    """Whatever a field holds, the check ends without an exception."""
    data = {"title": "x", "experiments": ["tier-client"], field: value}
    check_campaign(ExperimentDocument("c.yaml", data))


# -- matrix -----------------------------------------------------------------------------------------------------------


@pytest.mark.thorough
@FEWER_EXAMPLES
@given(
    st.dictionaries(st.sampled_from("abcd"), st.lists(st.integers(), min_size=1, max_size=4, unique=True), max_size=4)
)
def test_a_matrix_has_every_combination_once(matrix: dict[str, list[int]]) -> None:
    combinations = list_combinations(matrix)

    distinct = {tuple(combination.items()) for combination in combinations}
    values = {tuple(combination[axis] for axis in matrix) for combination in combinations}
    assert len(combinations) == len(distinct)
    assert values == set(itertools.product(*matrix.values()))


@pytest.mark.thorough
@settings(max_examples=20)
@given(st.sampled_from(["tikv0", "tikv1"]), st.integers(1, 600))
def test_variant_changes_only_matrix_fields(target: str, duration: int) -> None:
    original = load_experiment()
    variant = build_variant(original, {"target": target, "duration": duration})
    assert variant.method[0].target == target
    assert variant.method[0].duration_s == duration
    assert variant.duration_s == duration
    assert variant.title == f"{original.title} [target={target} duration={duration}]"
    assert load_experiment() == original, "the original is unchanged"

    without_matrix_fields = replace(
        variant,
        title=original.title,
        method=original.method,
        raw=original.raw,
        target=original.target,
        duration_s=original.duration_s,
    )
    assert without_matrix_fields == original


@pytest.mark.parametrize(
    ("name", "axes", "message"),
    [
        ("domain-n-1", {"ms": 5}, "valid axes for domain-n-1 are target, duration"),
        ("infra-api-latency", {"delay": 10**9}, "outside"),
        ("domain-n-1", {"target": ""}, "missing"),
    ],
)
def test_invalid_axis_is_refused(name: str, axes: dict[str, Any], message: str) -> None:
    with pytest.raises(AxisError, match=message):
        build_variant(load_experiment(name), axes)


def test_fault_parameter_can_be_matrix_axis() -> None:
    variant = build_variant(load_experiment("infra-api-latency"), {"delay": 77})
    assert variant.method[0].params["delay"] == 77


# -- order ------------------------------------------------------------------------------------------------------------


@pytest.mark.thorough
@FEWER_EXAMPLES
@given(st.lists(st.tuples(st.sampled_from("abcde"), st.sampled_from(["", *"abcde"])), max_size=9))
def test_wider_experiment_runs_after_the_narrower_one(pairs: list[tuple[str, str]]) -> None:
    """Each pair is a title and the narrower experiment that it widens, if any. Cycles must not lose any run."""
    original = load_experiment()
    widens = dict(pairs)  # the title of the narrower experiment, by title
    items = [
        CampaignItem(title, {"n": position}, replace(original, title=title, widens=widens[title]))
        for position, (title, _) in enumerate(pairs)
    ]

    ordered = order_items(items)

    assert sorted(item.axes["n"] for item in ordered) == list(range(len(items)))
    for position, item in enumerate(ordered):
        later = {other.experiment.title for other in ordered[position + 1 :]} - {item.experiment.title}
        narrower = item.experiment.widens
        assert narrower not in later or _is_circular(narrower, widens)
    if not any(widens.values()):
        assert ordered == items


def _is_circular(title: str, widens: dict[str, str]) -> bool:
    seen = set()
    while title in widens and title not in seen:
        seen.add(title)
        title = widens[title]
    return title in seen


# -- budget -----------------------------------------------------------------------------------------------------------

SLO_LIMITS = Slo(
    availability_percent=99.9,
    window_s=86400,
    limits=SteadyStateLimits(latency_ms=200.0, errors_percent=0.1, coverage_percent=100.0),
    throughput_percent=50.0,
)


def build_sample(t: float, phase: str = "fault", **more: Any) -> Sample:
    return Sample(
        t, phase, **{"ops": 1000.0, "latency_ms": 2.0, "errors_percent": 0.0, "coverage_percent": 100.0, **more}
    )


def test_error_budget_is_a_percentage_of_what_the_slo_allows() -> None:
    """A 99.9% SLO allows 86.4 bad seconds a day."""
    assert SLO_LIMITS.allowed_s == pytest.approx(86.4)
    assert Budget(slo=SLO_LIMITS, error_budget_percent=50).bad_s == pytest.approx(43.2)


def test_second_is_bad_if_any_metric_is_outside_its_limit() -> None:
    samples = [
        build_sample(0, "baseline"),
        build_sample(1, "baseline"),
        build_sample(2, ops=400.0),
        build_sample(3, latency_ms=300.0),
        build_sample(4, errors_percent=1.0),
        build_sample(5, coverage_percent=90.0),
        build_sample(6),
        build_sample(7, ops=None, latency_ms=None, errors_percent=None, coverage_percent=None),
        build_sample(20, ops=0.0),
    ]

    bad_s, unknown_s = budget.calculate_seconds_outside(samples, SLO_LIMITS)

    # Seconds 2-5 are bad and 7 is unknown. A sample covers at most 5s, so the last 13s are 5 bad and 8 unknown.
    assert bad_s == pytest.approx(4 + 5)
    assert unknown_s == pytest.approx(1 + 8)


@pytest.mark.thorough
@FEWER_EXAMPLES
@given(
    st.lists(st.tuples(st.floats(0, 20), st.none() | st.floats(0, 2000), st.none() | st.floats(0, 500)), max_size=30)
)
def test_bad_and_unknown_seconds_never_exceed_the_time(steps: list[tuple[float, float | None, float | None]]) -> None:
    times = list(itertools.accumulate(s for s, _, _ in steps))
    samples = [build_sample(t, ops=ops, latency_ms=ms) for t, (_, ops, ms) in zip(times, steps, strict=True)]
    bad_s, unknown_s = budget.calculate_seconds_outside(samples, SLO_LIMITS)

    assert bad_s >= 0
    assert unknown_s >= 0
    assert bad_s + unknown_s <= (times[-1] - times[0] if times else 0) + 1e-6


@pytest.mark.parametrize(
    ("limits", "spent", "message"),
    [
        (Budget(), CampaignSpending(time_s=1e9, target_s=1e9, bad_s=1e9), ""),
        (Budget(time_s=300), CampaignSpending(time_s=300), "time budget: 300 of 300s"),
        (
            Budget(time_s=300),
            CampaignSpending(time_s=260),
            "time budget: 260 of 300s, and domain-n-1 takes at least 52s",
        ),
        (Budget(time_s=300), CampaignSpending(time_s=248), ""),
        (Budget(target_s=100), CampaignSpending(target_s=100), "blast radius: 100 of 100 target-seconds"),
        (
            Budget(target_s=100),
            CampaignSpending(target_s=61),
            "blast radius: 61 of 100 target-seconds, and domain-n-1 may use 40",
        ),
        (Budget(target_s=100), CampaignSpending(target_s=60), ""),
        (Budget(max_targets=0), CampaignSpending(), "blast radius: domain-n-1 affects up to 1 targets; the limit is 0"),
        (Budget(slo=SLO_LIMITS), CampaignSpending(bad_s=86.4), "error budget: 86 of 86.4s outside the SLO"),
        (Budget(slo=SLO_LIMITS), CampaignSpending(bad_s=86.3), ""),
    ],
)
def test_budget_is_checked_before_each_run(limits: Budget, spent: CampaignSpending, message: str) -> None:
    """The next run needs 52s (12s baseline, 40s fault) and 40 target-seconds. An empty message means that it fits."""
    assert budget.find_budget_excess(limits, spent, load_experiment()) == message
