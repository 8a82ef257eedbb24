"""Test the rules that every series of trials shares: repeats, stops, crashes, results and the time estimate."""

import asyncio
import contextlib
import errno
import json
from pathlib import Path

import pytest

from console.cli.commands import cluster
from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.model.results.checklist import ChecklistRow
from console.model.session.tasks import Task
from console.suites.checklist import apply_event, create_checklist
from console.suites.cluster.trial import ScenarioTrial
from console.suites.progress import Phase, ProgressEvent
from console.suites.series import Series
from tests.support.saved_tests import build_row

from .virtual_commands import crash_server

TWO_SCENARIOS = ["cluster", "test", "--sim", "--seed=1", "--yes", "--json", "--only", "store-kill,store-pause"]


class ScriptedSeries(Series[str]):
    """The name of each step says how its attempts end."""

    def __init__(self) -> None:
        super().__init__(lambda _event: None)
        self.calls: list[str] = []

    async def attempt_step(self, step: str, repeated_for: tuple[str, ...]) -> str:
        self.calls.append(step)
        if step == "raise":
            raise OSError("disk full")
        if step == "cancel":
            raise asyncio.CancelledError
        if step == "stop":
            self.stop_reason = "stopped"
        return "no evidence" if step in ("unclear", "stop") else ""

    async def finish(self) -> None:
        self.calls.append("finish")


@pytest.mark.parametrize(
    ("step", "calls", "stop_reason"),
    [
        ("unclear", ["unclear"] * 3 + ["next"], ""),
        ("stop", ["stop"], "stopped"),
        ("raise", ["raise"], "OSError: disk full"),
        ("cancel", ["cancel"], "interrupted"),
    ],
)
async def test_series_finishes_however_it_ends(step: str, calls: list[str], stop_reason: str) -> None:
    series = ScriptedSeries()
    with contextlib.suppress(OSError, asyncio.CancelledError):
        await series.run_steps([step, "next"])
    assert series.calls == [*calls, "finish"]
    assert series.stop_reason == stop_reason


def test_remaining_time_follows_the_finished_scenarios() -> None:
    def update_rows(*rows: ChecklistRow) -> ProgressEvent:
        return ProgressEvent("", Phase.PREPARE, rows=rows)

    planned = update_rows(*(ChecklistRow(name=name, estimate_s=60) for name in "abc"))
    checklist = apply_event(create_checklist(Task.CLUSTER_TEST, "lab", "LIVE"), planned, now=0)
    assert checklist.describe_progress(now=0) == "0/3 · ~3min left"

    checklist = apply_event(checklist, ProgressEvent("a", Phase.PREPARE), now=0)
    finished = update_rows(build_row("a", "PASS"))
    checklist = apply_event(apply_event(checklist, finished, now=180), finished, now=999)
    assert checklist.describe_progress(now=180) == "1/3 · ~6min left"


def interfere_with_second_scenario(monkeypatch: pytest.MonkeyPatch, interfere) -> None:
    prepare = ScenarioTrial.prepare

    async def prepare_with_interference(trial: ScenarioTrial):
        if trial.name == "store-pause":
            interfere(trial.session)
        return await prepare(trial)

    monkeypatch.setattr(ScenarioTrial, "prepare", prepare_with_interference)


@pytest.mark.longest
def test_crash_between_scenarios_fails_the_test_once(monkeypatch, capsys) -> None:
    interfere_with_second_scenario(monkeypatch, lambda session: crash_server(session, "tikv1"))

    assert run(TWO_SCENARIOS) == ExitCode.CHECK_FAILED

    first, second = json.loads(capsys.readouterr().out)["scenarios"]
    assert (first["result"], second["result"]) == ("PASS", "FAIL")
    assert "SIGSEGV" in second["explanation"]


@pytest.mark.longest
def test_error_keeps_the_finished_results(monkeypatch, capsys) -> None:
    def run_out_of_descriptors(_session) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    interfere_with_second_scenario(monkeypatch, run_out_of_descriptors)
    stored = []
    monkeypatch.setattr(cluster, "store_checklist", lambda checklist, _home: stored.append(checklist))

    assert run([*TWO_SCENARIOS, "--rto", "2s"]) == ExitCode.NOT_RUN

    report = json.loads(capsys.readouterr().out)
    assert (report["result"], report["exit_code"]) == ("FAIL", ExitCode.NOT_RUN)
    assert "Too many open files" in report["stopped"]
    assert Path(report["report"]).exists()
    assert [checklist.verdict for checklist in stored] == ["FAIL"]
