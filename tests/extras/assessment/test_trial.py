"""Test failure mode trials: results, evidence, trends, and checks for modes without a simulated run.

A trial tests the console against one failure mode of its catalog. "Defended" means that the console handled it.
"""

import asyncio
import os
from pathlib import Path

import pytest

from console.cli.main import run
from console.extras.assessment import attacks, trial
from console.extras.assessment.service import TrialService, is_critical
from console.extras.assessment.trial import CHECKED_APART, TrialVerdict, run_check
from console.model.exit_codes import ExitCode
from console.model.session.listed_rows import TrialOutcome
from console.sim.scenarios import load_scenarios
from console.storage import trials
from console.storage.database import open_database


@pytest.mark.thorough
@pytest.mark.parametrize("name", sorted(CHECKED_APART))
def test_mode_without_simulated_run_has_dedicated_check(name: str) -> None:
    result = run_check(name, seed=3)
    if result.defended is None and os.geteuid() != 0:  # Acting as another user requires root.
        pytest.skip(result.evidence)
    assert result.defended, result.evidence


@pytest.mark.parametrize(
    ("other_user_results", "outcome", "evidence"),
    [(None, TrialOutcome.NOT_CHECKABLE, "requires root"), (["denied", "answered"], TrialOutcome.FAILED, "answered")],
    ids=["cannot switch user", "socket denies the user but port responds"],
)
def test_socket_trial_does_not_pass_unless_other_user_is_denied(
    monkeypatch: pytest.MonkeyPatch, other_user_results: list[str] | None, outcome: TrialOutcome, evidence: str
) -> None:
    monkeypatch.setattr(attacks, "_ask_as_foreign_user", lambda *_: other_user_results)
    verdict = trial._build_verdict(load_scenarios()["foreign-user"], score=None, seed=3)
    assert verdict.result is outcome
    assert evidence in verdict.evidence


def test_losing_data_or_service_is_critical() -> None:
    critical = {scenario.id for scenario in load_scenarios().values() if is_critical(scenario)}
    assert {"store-crash", "pd-quorum-lost", "region-without-quorum"} <= critical
    assert not {"clock-skew", "pd-leader-moved", "rolling-restart"} & critical


@pytest.mark.parametrize(("critical", "code"), [(True, ExitCode.CHECK_FAILED), (False, ExitCode.OK)])
def test_only_a_critical_mode_fails_the_catalogue(monkeypatch: pytest.MonkeyPatch, critical: bool, code: int) -> None:
    verdicts = [TrialVerdict("store-crash", critical, TrialOutcome.FAILED, "nothing was detected")]
    monkeypatch.setattr("console.extras.assessment.commands.run_trials", lambda *_: verdicts)
    assert run(["catalogue", "run", "all"]) == code
    assert run(["catalogue", "run", "store-crash"]) == ExitCode.CHECK_FAILED  # A mode requested by name always counts.


async def test_trial_listing_includes_earlier_results(tmp_path: Path) -> None:
    async with open_database(tmp_path) as db:
        for result in ("failed", "defended", "defended"):
            await trials.add_trial(db, seed=1, mode="data-plane", results=[("store-crash", result, f"it {result}")])
        entries = await TrialService(db).list_trials()

        first = entries[0]  # store-crash is first in the catalog.
        assert len(entries) == 40  # one per failure mode
        assert (first.result, first.evidence) == (TrialOutcome.DEFENDED, "it defended")
        assert first.history == (TrialOutcome.FAILED, TrialOutcome.DEFENDED)  # excludes the latest result
        assert entries[1].result is TrialOutcome.UNTESTED


async def test_one_trial_runs_at_a_time(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A trial runs in a subprocess, which `sleep 0` replaces here."""
    tasks: list[asyncio.Task[object]] = []
    async with open_database(tmp_path) as db:
        service = TrialService(db, lambda _, work: tasks.append(asyncio.ensure_future(work)))
        monkeypatch.setattr("console.extras.assessment.service.TRIAL_COMMAND", ("sleep", "0"))
        assert "testing store-crash" in service.run_trial("store-crash")
        assert "only one test runs at a time" in service.run_trial("all")

        await asyncio.wait(tasks)
        assert "testing all" in service.run_trial("all")
        await asyncio.wait(tasks)


def test_trial_cannot_run_in_a_recording() -> None:
    """When a recording is replayed, the service has no database and cannot start tasks."""
    assert "in a recording" in TrialService().run_trial("all")
