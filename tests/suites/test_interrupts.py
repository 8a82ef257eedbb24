"""Test that `app test` and rehearsals report crashes, and keep their findings after an interrupt.

The exit code reports a failed revert (ROLLBACK, 4) first, then an interrupt, then a failed check.
`break_server_start` makes the revert of a kill fail.
"""

import asyncio
import json
from pathlib import Path
from unittest.mock import AsyncMock
from xml.etree import ElementTree as ET

import pytest

from console.cli.commands import app
from console.cli.commands.experiments import rehearse
from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.session.live import Session
from console.session.simulation.world_lab import WorldLab
from console.workloads.app.verify_command import VerifyAttempt, VerifyCommand

from .virtual_commands import Script, break_server_start, crash_server, use_virtual_time, wait_for_injections

pytestmark = pytest.mark.thorough


def after_injection(*, number: int = 1, crash: str = "", interrupt_s: float | None = None) -> Script:
    """Return a script that waits for the nth injection, then optionally crashes a server and presses Ctrl+C."""

    async def script(session: Session, interrupt) -> None:
        await wait_for_injections(session, number)
        if crash:
            crash_server(session, crash)
        if interrupt_s is not None:
            await asyncio.sleep(interrupt_s)
            interrupt()

    return script


@pytest.fixture
def run_app_test(tmp_path: Path, monkeypatch, capsys):
    """Return a function that runs `app test` alongside a script, and returns the JSON and JUnit reports."""

    def run_command(
        script: Script, faults: str, *options: str, url: str = "sim:healthy"
    ) -> tuple[dict, ET.ElementTree]:
        use_virtual_time(monkeypatch, app, script)
        junit = tmp_path / "junit.xml"
        code = run(["app", "test", "--sim", "--url", url, "--only", faults, "--json", "--junit", str(junit), *options])
        report = json.loads(capsys.readouterr().out)
        assert report["exit_code"] == code
        return report, ET.parse(junit)

    return run_command


@pytest.mark.parametrize(("interrupt_s", "code"), [(None, ExitCode.CHECK_FAILED), (5, ExitCode.INTERRUPTED)])
def test_server_crash_fails_app_test(run_app_test, interrupt_s: float | None, code: int) -> None:
    report, junit = run_app_test(after_injection(crash="pd2", interrupt_s=interrupt_s), "store-kill")

    assert report["result"] == "FAIL"
    assert report["exit_code"] == code
    assert report["faults"][0]["verdict"] == "server crashed"
    assert "pd2 crashed" in junit.find(".//failure").text


def test_interrupt_keeps_failed_revert(run_app_test, monkeypatch) -> None:
    break_server_start(monkeypatch)
    report, junit = run_app_test(after_injection(interrupt_s=5), "store-kill")
    assert report["exit_code"] == ExitCode.ROLLBACK
    assert report["faults"][0]["rollback"] == "FAILED"
    assert junit.find(".//error[@type='exit 4']") is not None


def test_interrupt_keeps_missed_deadline(run_app_test) -> None:
    """`sim:stuck` has no PD timeout, so it still hangs on the paused member long after PD has failed over."""
    report, _ = run_app_test(after_injection(interrupt_s=35), "pd-leader-pause", url="sim:stuck")
    assert report["result"] == "FAIL"
    assert report["exit_code"] == ExitCode.INTERRUPTED


def test_interrupt_keeps_data_damage(run_app_test, monkeypatch) -> None:
    intact = VerifyAttempt()
    damaged = VerifyAttempt(error="exit code 1", output=("lost",))
    attempts = [intact, *[damaged] * 20]  # Only the verification before the fault passes.
    monkeypatch.setattr(VerifyCommand, "run", AsyncMock(side_effect=attempts))

    async def interrupt_on_damage(session: Session, interrupt) -> None:
        """Press Ctrl+C while the failed verification is being recorded."""
        record_action = session.actor.record_action

        async def record_slowly(action: str, **fields: object) -> None:
            if fields.get("status") == "failed":
                interrupt()
                await asyncio.sleep(1)
            await record_action(action, **fields)

        monkeypatch.setattr(session.actor, "record_action", record_slowly)

    report, junit = run_app_test(interrupt_on_damage, "pd-leader-transfer", "--verify", "audit")

    assert report["result"] == "FAIL"
    assert report["exit_code"] == ExitCode.INTERRUPTED
    assert report["data"]["output"] == ["lost"]
    assert junit.find(".//testcase[@name='verify_failures = 0']/failure") is not None


def test_interrupt_after_passed_fault_is_inconclusive(run_app_test) -> None:
    faults = "store-kill,pd-leader-transfer,rolling-restart"
    report, junit = run_app_test(after_injection(number=2, interrupt_s=3), faults)
    assert report["result"] == "INCONCLUSIVE"
    # finished, interrupted, never started
    assert [row["result"] for row in report["faults"]] == ["PASS", "ERROR", "SKIP"]
    # The interrupted fault must not claim that it caused no outage.
    assert junit.find("testsuite[@name='pd-leader-transfer']//property[@name='outage_s'][@value='0.0']") is None


@pytest.mark.parametrize(
    ("interrupt_s", "can_revert", "code", "outcome"),
    [
        pytest.param(None, True, ExitCode.CHECK_FAILED, "COMPLETE", id="crash"),
        pytest.param(5, True, ExitCode.INTERRUPTED, "COMPLETE", id="crash and interrupt"),
        pytest.param(5, False, ExitCode.ROLLBACK, "FAILED", id="crash, interrupt and failed revert"),
    ],
)
def test_rehearsal_keeps_crash_and_revert(monkeypatch, capsys, interrupt_s, can_revert, code, outcome) -> None:
    use_virtual_time(monkeypatch, rehearse, after_injection(crash="pd2", interrupt_s=interrupt_s))
    monkeypatch.setattr(WorldLab, "take_snapshot", AsyncMock(return_value={}))  # The idempotency check sees no change.
    if not can_revert:
        break_server_start(monkeypatch)

    exit_code = run(["experiment", "rehearse", "domain-n-1", "--sim", "--json", "--for", "10"])

    (step,) = json.loads(capsys.readouterr().out)
    assert exit_code == code
    assert step["outcome"] == outcome
    assert "no-crashes" in [check["name"] for check in step["checks"] if check["status"] == "fail"]
