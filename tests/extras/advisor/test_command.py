"""Test the output and exit codes of `ask` and `drill`."""

import json
from pathlib import Path

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode


def test_a_question_about_the_manual_needs_no_cluster(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    assert run(["ask", "what", "does", "exit", "code", "4", "mean?"]) == ExitCode.OK

    output = capsys.readouterr().out
    assert max(map(len, output.splitlines())) <= 80
    assert "docs/reference/commands.md: " in output.partition("\nfrom ")[2]  # the list of sources


def test_answer_can_be_printed_as_json(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["ask", "--json", "what", "is", "a", "region?"]) == ExitCode.OK
    assert "docs/reference/glossary.md" in json.loads(capsys.readouterr().out)["text"]


@pytest.mark.thorough
def test_ask_works_on_simulated_cluster(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["ask", "--sim", "--seed", "3", "who", "leads", "pd?"]) == ExitCode.OK

    output = capsys.readouterr().out
    assert "is the PD leader" in output
    assert "in the console after `:`)\n  details pd" in output  # the suggested command


def test_review_accepts_a_file(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    change = tmp_path / "c.diff"
    change.write_text("--- a/x.py\n+++ b/x.py\n@@ -1 +1,2 @@\n a\n+os.system(b)\n")
    assert run(["ask", "--mode", "review", str(change)]) == ExitCode.OK
    assert "x.py:2" in capsys.readouterr().out  # the added `os.system` call


def test_review_of_a_missing_file_is_a_usage_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["ask", "--mode", "review", "/nowhere"]) == ExitCode.USAGE
    assert "/nowhere: No such file" in capsys.readouterr().err


@pytest.mark.thorough
def test_modes_and_drills_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["ask", "--modes", "--json"]) == ExitCode.OK
    assert len(json.loads(capsys.readouterr().out)) == 20 + 1  # 20 modes and the default

    # Each test has an empty state directory, so no drill is running or passed. dead-store is the first drill.
    assert run(["drill", "progress"]) == ExitCode.OK
    assert "next: chaos-console drill run dead-store" in capsys.readouterr().out

    assert run(["drill", "hint"]) == ExitCode.USAGE
    assert "no drill is running" in capsys.readouterr().err

    assert run(["drill", "certificate", "beginner"]) == ExitCode.CHECK_FAILED
    assert "pass every drill in a level" in capsys.readouterr().err

    # With --scripted, the console answers the drill itself.
    assert run(["drill", "run", "postmortem", "--scripted", "--seed", "5"]) == ExitCode.OK
    assert "PASS" in capsys.readouterr().out


@pytest.mark.thorough
def test_the_command_does_not_blame_its_own_read_only_session(capsys: pytest.CaptureFixture[str]) -> None:
    """`f` injects a fault in the UI. `ask` opens its own read-only session, which says nothing about the user's UI."""
    assert run(["ask", "--sim", "--blind", "why does f do nothing?"]) == ExitCode.OK
    assert "console is read-only" not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("/diagnoze", "did you mean '/diagnose'?"),
        ("/reveiw change.diff", "did you mean '/review'?"),
        ("/resolv_speed", "did you mean '/resolve_speed'?"),
        ("/serch", "did you mean '/search'?"),
        ("/nonsense", "/status"),  # Without a close match, the commands are listed.
    ],
)
def test_unknown_command_suggests_closest_match(capsys: pytest.CaptureFixture[str], line: str, hint: str) -> None:
    assert run(["ask", "--sim", *line.split()]) == ExitCode.USAGE
    assert hint in capsys.readouterr().err
