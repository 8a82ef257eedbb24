"""Test that `experiment brief`, which describes an experiment without running it, needs no approval or database."""

import contextlib
import sqlite3

import yaml

from console.cli.main import run
from console.experiments import library
from console.model.exit_codes import ExitCode


def test_a_brief_needs_no_approval_and_keeps_its_criteria(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
    document = yaml.safe_load(library.find_experiment("tier-client").read_text())
    # Running a security experiment would require an approver, and the bundled tier-client experiment has none.
    document["extensions"][0] |= {"security": True, "success_criteria": ["logged_secrets = 0"]}
    (tmp_path / "own.yaml").write_text(yaml.safe_dump(document))

    assert run(["experiment", "brief", str(tmp_path / "own.yaml")]) == ExitCode.OK
    brief = capsys.readouterr().out
    assert "- logged_secrets = 0" in brief
    assert "- none" not in brief


def test_brief_works_with_missing_or_unusable_database(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
    assert run(["experiment", "brief", "tier-client"]) == ExitCode.OK
    brief = capsys.readouterr().out
    assert not (tmp_path / "console.db").exists()

    with contextlib.closing(sqlite3.connect(tmp_path / "console.db")) as connection:
        connection.execute("PRAGMA user_version=999")  # a schema from a future release
    assert run(["experiment", "brief", "tier-client"]) == ExitCode.OK
    printed = capsys.readouterr()
    assert printed.out == brief
    assert "the brief lacks baseline" in printed.err

    # An earlier run can only come from the database.
    assert run(["experiment", "brief", "tier-client", "--previous", "r1"]) == ExitCode.NOT_RUN
