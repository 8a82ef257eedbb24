"""Test that a missing config file stops the commands that can change a cluster, and no others."""

import pytest

from console.cli.commands import run as dashboard
from console.cli.main import run
from console.demo import commands as demo
from console.model.exit_codes import ExitCode
from console.settings import get_config_path

from .command_tree import walk_commands

# The arguments of each command that can change a cluster.
CHANGING = {
    "run": "--sim",
    "demo": "--sim --auto",
    "inject": "kill tikv1 1s --sim",
    "load": "--sim --for 1s",
    "history record": "--sim --dry-run",
    "cluster test": "--sim --dry-run",
    "app test": "--url sim:healthy",
    "experiment run": "blast-measure --sim",
    "experiment rehearse": "blast-measure --sim",
    "experiment explore": "--sim",
    "experiment campaign run": "each-tier --sim --yes",
}
OBSERVING = {"status", "faults", "regions", "incidents", "diagnose", "spof", "search", "watch", "ask"}


@pytest.fixture(autouse=True)
def _pretend_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dashboard, "require_terminal", lambda: None)
    monkeypatch.setattr(demo, "require_terminal", lambda: None)


def test_every_cluster_command_is_classified() -> None:
    commands = {" ".join(words) for words, command in walk_commands() if "pd" in [p.name for p in command.params]}
    assert commands == {*CHANGING, *OBSERVING}


@pytest.mark.parametrize(
    "line",
    [
        "inject kill tikv1 1s --sim",
        *(
            pytest.param(f"{command} {arguments}", marks=pytest.mark.thorough)
            for command, arguments in [*CHANGING.items(), ("experiment tune", "domain-n-1 --sim")]
            if command != "inject"
        ),
    ],
)
def test_changing_command_refuses(line: str, capsys) -> None:
    get_config_path().unlink()
    assert run(line.split()) == ExitCode.USAGE
    (error,) = capsys.readouterr().err.splitlines()
    assert str(get_config_path()) in error


@pytest.mark.usefixtures("no_default_cluster")
@pytest.mark.parametrize("line", ["revert", "injections", "schedule", "demo --list"])
def test_other_command_warns_once_and_continues(line: str, capsys) -> None:
    get_config_path().unlink()
    assert run(line.split()) == ExitCode.OK
    assert capsys.readouterr().err.count(f"warning: the config file {get_config_path()}") == 1


def test_default_file_may_be_missing(tmp_path, monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    monkeypatch.delenv("CHAOS_CONSOLE_CONFIG")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    assert run(["schedule"]) == ExitCode.OK
    assert capsys.readouterr().err == ""


def test_read_only_refusal_names_the_setting(capsys) -> None:
    get_config_path().write_text("[safety]\nread_only = true\n")
    assert run(["app", "test", "--url", "sim:healthy"]) == ExitCode.REFUSED
    assert f"safety.read_only is set in {get_config_path()}" in capsys.readouterr().err
