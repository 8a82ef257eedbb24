"""Test interactive approval and the `safety.ask_person` setting."""

import json

import click
import pytest
from click.testing import CliRunner

from console.cli.commands.audit import audit
from console.cli.commands.experiments import experiment_files
from console.cli.commands.experiments.experiment import experiment
from console.cli.commands.experiments.experiment_files import load_experiment
from console.cli.common import CommandError
from console.model.exit_codes import ExitCode
from console.settings import get_config_path

DATA_EXPERIMENT = "data-missing-label"  # It modifies data, so it needs approval. Its file names an approver.


@pytest.mark.thorough
@pytest.mark.parametrize(
    "line", [f"run {DATA_EXPERIMENT} --approve ann", f"rehearse {DATA_EXPERIMENT}", "campaign run plan.json --yes"]
)
def test_ask_person_setting_refuses_noninteractive_run(line, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    # An autouse fixture makes this the config file. `ask_person` requires a terminal, despite --approve or --yes.
    get_config_path().write_text("[safety]\nask_person = true")
    (tmp_path / "plan.json").write_text(json.dumps({"title": "Data", "experiments": [DATA_EXPERIMENT]}))

    result = CliRunner().invoke(experiment, [*line.split(), "--sim"])
    audit_log = CliRunner().invoke(audit, ["show", "--json"]).output

    assert result.exit_code == ExitCode.REFUSED
    assert "ask_person" in audit_log


def test_optional_approval_is_recorded_as_unconfirmed():
    """Tests have no terminal, so there is no prompt and only the file's approver is recorded."""
    data_experiment = load_experiment(DATA_EXPERIMENT)
    approver = experiment_files.ask_for_approval([data_experiment], required=False)
    assert data_experiment.add_approver(approver).approved_by.endswith("not confirmed interactively")


def test_approval_is_requested_only_when_needed():
    """domain-n-1 fails one store. It neither modifies data nor affects security, so it has no approver."""
    assert experiment_files.ask_for_approval([load_experiment("domain-n-1")], required=True) == ""


def test_approval_follows_terminal_confirmation(monkeypatch):
    answers = iter([True, False])  # Confirm, then decline.
    experiments = [load_experiment(DATA_EXPERIMENT)]
    monkeypatch.setattr(experiment_files, "_has_terminal", lambda: True)
    monkeypatch.setattr(click, "confirm", lambda *_, **__: next(answers))

    assert experiment_files.ask_for_approval(experiments, required=True).endswith("at the terminal")

    with pytest.raises(CommandError, match="not approved"):
        experiment_files.ask_for_approval(experiments, required=True)
