"""Test the scenario catalog: completeness, consistency with fault types and diagnoses, and validation.

A scenario file describes one of 40 failure modes: how the simulator causes it (`stage`), what each source shows
(`signature`), and the correct diagnosis (`answer`). It is `not_checkable` if a simulated run cannot score it.
"""

from pathlib import Path

import pytest

from console.cli.main import run
from console.extras.assessment.trial import CHECKED_APART
from console.model.exit_codes import ExitCode
from console.model.fault_types import FAULTS
from console.monitor.diagnose.signatures import load_signatures
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.scenarios import Scenario, ScenarioError, load_scenarios
from console.sim.scenarios.scenario import SCENARIO_FOLDER, SOURCE_NAMES, read_scenario

ALL_SCENARIOS = load_scenarios()
EXAMPLE_TEXT = (SCENARIO_FOLDER / "01-store-crash.toml").read_text(encoding="utf-8")


def test_scenarios_are_numbered_without_gaps() -> None:
    assert [s.number for s in ALL_SCENARIOS.values()] == list(range(1, 41))


@pytest.mark.parametrize("scenario", ALL_SCENARIOS.values(), ids=lambda s: s.id)
def test_scenario_has_all_required_fields(scenario: Scenario) -> None:
    assert set(scenario.signature) == set(SOURCE_NAMES)
    assert scenario.look_alikes
    assert scenario.action
    assert all(kind in FAULTS for kind in scenario.kinds)
    assert not scenario.stage.act or scenario.stage.act in {*ACT_BY_NAME, "stall"}  # "stall" acts on the observer.
    assert all(word in load_signatures() for word in scenario.answer.faults if word != "none")
    if scenario.where == "live":
        assert scenario.kinds, "a live scenario needs a fault type"


def test_uncheckable_scenario_gives_its_reason() -> None:
    uncheckable = [s for s in ALL_SCENARIOS.values() if s.not_checkable]
    assert 0 < len(uncheckable) < 9  # at most a fifth of the catalog
    assert all(len(s.not_checkable) > 20 for s in uncheckable)  # a sentence, not a placeholder


def write_scenario(tmp_path: Path, text: str) -> Path:
    path = tmp_path / "one.toml"
    path.write_text(text, encoding="utf-8")
    return path


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ('where = "live"', 'where = "nowhere"', "where = 'nowhere' is not one of"),
        ("lasts_s = 40", 'lasts_s = "long"', "lasts_s must be a number from 1 to 600"),
        ("lasts_s = 40", "lasts_s = 4000", "lasts_s must be a number from 1 to 600"),
        ('faults = ["kill"]', 'faults = ["murder"]', "faults contains 'murder'"),
        ('act = "crash"\n', "", "act is missing"),
        ("[answer]", "[unread]", "answer is missing"),
        ('probe = "', 'oracle = "', "'oracle' is not one of"),
        ("number = 1", "number = true", "number must be a number"),
        ("control = false", "control = 0", "control must be true or false"),
        ("[stage]", "[stage]\nsurprise = 1", "unknown key 'surprise'"),
        ("number = 1", "number = ", "one.toml"),
    ],
)
def test_invalid_scenario_is_one_line_error(tmp_path: Path, before: str, after: str, expected: str) -> None:
    assert before in EXAMPLE_TEXT
    with pytest.raises(ScenarioError) as caught:
        read_scenario(write_scenario(tmp_path, EXAMPLE_TEXT.replace(before, after, 1)))
    message = str(caught.value)
    assert expected in message
    assert "one.toml" in message
    assert "\n" not in message


def test_duplicate_ids_and_unknown_look_alikes_are_refused(tmp_path: Path) -> None:
    """The example names other scenarios as its look-alikes, and this directory has none of them."""
    (tmp_path / "a.toml").write_text(EXAMPLE_TEXT, encoding="utf-8")
    with pytest.raises(ScenarioError, match="look_alikes names"):
        load_scenarios(tmp_path)

    (tmp_path / "b.toml").write_text(EXAMPLE_TEXT, encoding="utf-8")
    with pytest.raises(ScenarioError, match="already used by another file"):
        load_scenarios(tmp_path)


def test_catalogue_list_show_and_unknown_id(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["catalogue", "list"]) == ExitCode.OK
    listed = capsys.readouterr().out
    assert all(s.id in listed for s in ALL_SCENARIOS.values())

    assert run(["catalogue", "show", "12"]) == ExitCode.OK
    assert "store-loss" in capsys.readouterr().out  # from 12-store-loss.toml

    assert run(["catalogue", "show", "store-crahs"]) == ExitCode.USAGE
    assert "did you mean 'store-crash'" in capsys.readouterr().err


def test_every_mode_can_be_checked() -> None:
    """`CHECKED_APART` lists the scenarios that have a dedicated check instead of a scored run."""
    assert {s.id for s in ALL_SCENARIOS.values() if s.not_checkable} == CHECKED_APART


@pytest.mark.longest
def test_a_scenario_run_is_checked(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["catalogue", "run", "pd-follower-crash"]) == ExitCode.OK
    assert "1 defended" in capsys.readouterr().out  # "Defended" means that the check passed.
