"""Test the options that `experiment run` shares with Chaos Toolkit's `chaos run`: variables, strategies, dry runs."""

import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from console.cli.commands.experiments.experiment import experiment
from console.cli.commands.experiments.experiment_runtime import RuntimeArgs, build_runtime_fields
from console.cli.common import CommandError
from console.model.exit_codes import ExitCode

EXPERIMENT_FILE = """
title: Varied
description: By what is given.
configuration: {settle: 9}
method:
- type: probe
  name: look
  pauses: {after: "${settle}"}
  provider: {type: process, path: "true"}
extensions:
- {name: chaos-console, version: 1, experiment_type: Infrastructure, target_component: tikv0, environment: test,
   hypothesis: "When it is looked at, the system should go on.", blast_radius: {max_targets: 1}, duration: 5,
   rollback_plan: [nothing]}
"""


def test_variables_and_files_are_read_as_chaos_reads_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FROM_FILE", "before")
    values, env = tmp_path / "values.yaml", tmp_path / "values.env"
    values.write_text("configuration: {port: 1, host: here}\nsecrets: {shop: {token: filed}}\n")
    env.write_text("# a comment\nFROM_FILE=after\n")

    fields = build_runtime_fields(
        RuntimeArgs(variables=["port:int=7", "name=x"], var_files=[str(values), str(env)], dry="pause", fail_fast=True)
    )
    # --var overrides a YAML file, and a .env file overrides the environment.
    assert fields["variables"]["configuration"] == {"port": 7, "host": "here", "name": "x"}
    assert fields["variables"]["secrets"] == {"shop": {"token": "filed"}}
    assert os.environ["FROM_FILE"] == "after"
    assert fields["variables"]["words"][:2] == ["--var port:int=7", "--var name=x"]
    assert fields["dry"] == "pause"
    assert fields["fail_fast"] is True
    assert fields["hypothesis"] is None
    assert fields["rollbacks"] is None


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_variable_files_may_be_saved_on_windows(encoding: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FROM_FILE", "before")
    values, env = tmp_path / "values.json", tmp_path / "values.env"
    values.write_text('{"configuration": {"city": "Zürich"}}\r\n', encoding=encoding)
    env.write_text("FROM_FILE=a=b\r\n", encoding=encoding)

    fields = build_runtime_fields(RuntimeArgs(var_files=[str(values), str(env)]))
    assert fields["variables"]["configuration"] == {"city": "Zürich"}
    assert os.environ["FROM_FILE"] == "a=b"


def test_runtime_fields_are_unset_by_default() -> None:
    assert set(build_runtime_fields(RuntimeArgs()).values()) == {None}


def assert_one_line_usage_error(args: RuntimeArgs, message: str) -> None:
    with pytest.raises(CommandError, match=r"(?s)^[^\n]*$") as failed:
        build_runtime_fields(args)
    assert message in failed.value.message
    assert failed.value.exit_code == ExitCode.USAGE


@pytest.mark.parametrize(
    ("variable", "message"),
    [
        ("nothing", "--var nothing: expected NAME"),
        ("n:int=many", "'many'"),
        ("n:colour=red", "type can only be"),
        ("n:bytes=x", "the bytes type is not supported"),
    ],
)
def test_invalid_variable_is_a_one_line_error(variable: str, message: str) -> None:
    """The syntax is NAME[:TYPE]=VALUE."""
    assert_one_line_usage_error(RuntimeArgs(variables=[variable]), message)


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("a.env", "A=1\nno value\n", "a.env:2: expected NAME=VALUE"),
        ("a.yaml", "[1]", "expected mappings named"),
        ("a.yaml", "configuration: 5", "expected mappings named"),
        ("a.json", "{", "cannot be read"),
    ],
)
def test_invalid_variable_file_is_a_one_line_error(tmp_path: Path, name: str, content: str, message: str) -> None:
    (tmp_path / name).write_text(content)
    assert_one_line_usage_error(RuntimeArgs(var_files=[str(tmp_path / name)]), message)


def validate_file(file: Path, *words: str) -> tuple[int, str]:
    """Run `experiment validate` and return its exit code and output."""
    result = CliRunner().invoke(experiment, ["validate", str(file), *words], standalone_mode=False)
    return result.return_value, result.output


@pytest.mark.longest
def test_validate_reports_console_and_chaostoolkit_problems(tmp_path: Path) -> None:
    """One run prints the problems from both validators."""
    file = tmp_path / "x.yaml"
    file.write_text(EXPERIMENT_FILE)
    assert validate_file(file)[0] == ExitCode.OK
    assert validate_file(file, "--var", "settle=2.5")[0] == ExitCode.OK

    code, output = validate_file(file, "--var", "settle=long")
    assert code == ExitCode.USAGE
    assert "method/0/pauses: before and after must be numbers of seconds" in output

    # Add one mistake for each validator.
    file.write_text(
        EXPERIMENT_FILE.replace('path: "true"', "path: no-such-command").replace("blast_radius", "blast_radios")
    )
    code, output = validate_file(file)
    assert code == ExitCode.USAGE
    assert "x.yaml:9: method/0/provider/path: path 'no-such-command' cannot be found" in output
    assert "blast_radios: unknown field; did you mean blast_radius?" in output
