"""Test experiments that define a scratch lab, without running real TiKV.

A scratch lab is a throwaway cluster, described by the file's `lab` section. Each bundled "finding" experiment uses one
to reproduce a TiKV problem.
"""

from pathlib import Path

import pytest
import yaml

from console.cli.commands.experiments.experiment_files import load_experiment
from console.cli.main import run
from console.experiments import library
from console.experiments.file_format import add_lab
from console.experiments.parser import parse_document
from console.experiments.validation import check_experiment
from console.model.exit_codes import ExitCode
from console.model.scratch import ScratchSpec
from console.util.structs import replace

FINDINGS = [path.stem for path in library.list_finding_files() if not path.stem.endswith("-control")]
MANUAL = Path(__file__).parents[2] / "docs" / "findings.md"


@pytest.mark.parametrize("name", FINDINGS)
def test_finding_has_control_experiment_and_is_documented(name: str) -> None:
    """The control changes either the fault or the lab, never both, and uses the same criteria."""
    finding = load_experiment(name)
    control = load_experiment(f"{name}-control")
    finding_steps = [replace(step, path="") for step in finding.method]
    control_steps = [replace(step, path="") for step in control.method]

    changes_fault = finding_steps != control_steps
    changes_lab = finding.lab != control.lab

    assert changes_fault != changes_lab
    assert (finding.criteria, finding.duration_s) == (control.criteria, control.duration_s)
    assert f"experiment run {name}`" in MANUAL.read_text()


@pytest.mark.parametrize(
    ("option", "code"),
    [("--sim", ExitCode.USAGE), ("--project=shop", ExitCode.USAGE), ("--read-only", ExitCode.REFUSED)],
)
def test_scratch_lab_experiment_rejects_conflicting_options(
    option: str, code: int, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The experiment creates its own cluster, so it can neither use another one nor run read-only."""
    monkeypatch.setattr(
        "console.cli.commands.experiments.experiment_files._list_complaints", lambda *_: []
    )  # It starts a process.
    assert run(["experiment", "run", "finding-online-lease", option]) == code
    assert "scratch lab" in capsys.readouterr().err


def test_archived_experiment_preserves_lab_spec() -> None:
    spec = ScratchSpec(stores=4, version="v8.5.7", settings=("pd:lease=3",))
    text = yaml.safe_dump(add_lab(load_experiment("domain-n-1").raw, spec))
    assert check_experiment(parse_document(text.encode(), "experiment.yaml")).lab == spec


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"lab": None}, "require a `lab` section"),
        ({"set_online": ["pd:lease=3"]}, "not a raftstore setting"),
        ({"set_online": ["tikv7:raftstore.raft-store-max-leader-lease=1s"]}, "tikv7"),
    ],
    ids=["lab section removed", "PD setting", "store outside the three-store lab"],
)
def test_online_changes_are_limited_to_the_stores_of_a_scratch_lab(changes: dict, message: str) -> None:
    document = dict(load_experiment("finding-online-lease").raw)
    block = {**document["extensions"][0], **changes}
    document["extensions"] = [{key: value for key, value in block.items() if value is not None}]
    (problem,) = check_experiment(parse_document(yaml.safe_dump(document).encode(), "experiment.yaml"))

    assert message in problem.message
