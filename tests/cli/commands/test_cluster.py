"""The command `cluster test`, as a real process against the simulator."""

import json
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from console.cli.commands.cluster import cluster
from console.model.exit_codes import ExitCode

COMMAND = [sys.executable, "-m", "console", "cluster", "test", "--sim"]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        pytest.param(["--only", "zone-kil", "--yes"], "zone-kill", id="typo gets a suggestion"),
        (["--rto", "20m", "--yes"], "--rto must be 1s to 500s"),
        (["--client-timeout", "20m", "--yes"], "--client-timeout must be 1s to 500s"),
        pytest.param(["--live"], "confirmation requires a terminal", id="no --yes"),
        pytest.param(["--during", "true"], "confirmation requires a terminal", id="a real command needs --yes"),
    ],
)
def test_bad_request_is_refused_before_anything_starts(words: list[str], message: str) -> None:
    result = CliRunner().invoke(cluster, ["test", "--sim", *words])
    assert result.exit_code == ExitCode.USAGE
    assert message in result.output


@pytest.mark.longest
def test_dry_run_lists_a_quorum_failure() -> None:
    words = ["--stores", "6", "--zones", "2", "--dry-run", "--json"]
    result = subprocess.run([*COMMAND, *words], capture_output=True, text=True, timeout=120, check=False)
    verdicts = {each["name"]: each["result"] for each in json.loads(result.stdout)["scenarios"]}

    assert result.returncode == ExitCode.CHECK_FAILED
    assert verdicts["store-kill"] is None  # A dry run does not run it.
    assert verdicts["tidb-kill"] == "SKIP"  # The cluster has no TiDB.
    assert verdicts["zone-kill"] == "FAIL"  # With three replicas in two zones, one zone holds a majority.


@pytest.mark.longest
@pytest.mark.parametrize("option", ["--dry-run", "--yes"])
def test_missing_load_tool_is_reported_before_any_fault(option: str) -> None:
    words = [option, "--only", "store-kill", "--load", "./no-such-tool run"]
    result = subprocess.run([*COMMAND, *words], capture_output=True, text=True, timeout=120, check=False)
    assert result.returncode == ExitCode.NOT_RUN
    assert "./no-such-tool was not found" in result.stderr
    assert "kill on the busiest store" in result.stdout + result.stderr  # The scenario is still listed.


@pytest.mark.thorough
def test_interrupt_reverts_and_still_reports(tmp_path: Path) -> None:
    words = ["--speed", "2", "--json", "--only", "store-kill,store-pause", "--html", str(tmp_path / "r.html")]
    with subprocess.Popen([*COMMAND, *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            # Interrupt the second scenario while its fault is active.
            next(line for line in process.stderr if "injected" in line and "pause" in line)
            process.send_signal(signal.SIGINT)
            output, _ = process.communicate(timeout=120)
        finally:
            process.kill()
    report = json.loads(output)
    assert process.returncode == ExitCode.INTERRUPTED
    assert report["stopped"] == "interrupted"
    assert report["result"] == "INCONCLUSIVE"
    assert [each["result"] for each in report["scenarios"]] == ["PASS", "INCONCLUSIVE"]
    assert "The test stopped early: interrupted." in (tmp_path / "r.html").read_text()

    list_audit = [sys.executable, "-m", "console", "audit", "list"]
    audit = subprocess.run(list_audit, capture_output=True, text=True, timeout=60, check=True)
    assert "cluster-test" in audit.stdout
