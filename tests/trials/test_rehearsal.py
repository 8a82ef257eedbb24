"""Test rehearsals: every revert is verified, and a second revert changes nothing."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from console.experiments.parser import parse_document
from console.experiments.runs.harness import RunHarness
from console.experiments.validation import check_experiment
from console.faults.kind import Undo
from console.faults.revert_procedure import RevertPace
from console.model.experiment import Experiment
from console.model.fault import Outcome, Refusal
from console.platforms.docker.lab import DockerLab
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options
from console.storage import Database, audit
from console.trials.progress import ProgressEvent
from console.trials.rehearsal import Rehearsal, RehearsedStep, choose_exit_code, list_differences
from tests.experiments.served import build_short_experiment
from tests.faults.fixtures import KINDS
from tests.support.unhurried import relax_deadlines


def build_experiment() -> Experiment:
    whole = build_short_experiment("domain-n-1", duration=30, baseline_s=6)
    whole["method"].append({"type": "action", "name": "theirs", "provider": {"type": "process", "path": "true"}})
    found = check_experiment(parse_document(yaml.safe_dump(whole).encode(), "n1.yaml"))
    assert isinstance(found, Experiment)
    return found


@pytest.mark.thorough
async def test_each_step_is_reverted_twice(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Planning and rehearsing leave the cluster unchanged. The second revert checks idempotency."""
    relax_deadlines(monkeypatch.setattr)
    session = await open_session(Options(sim=True, seed=3, speed=4, home=tmp_path))
    db = await Database.open(tmp_path / "console.db")
    reported: list[tuple[str, str]] = []

    def record_step(event: ProgressEvent) -> None:
        if event.step:
            reported.append((event.step, event.detail))

    try:
        await session.start()
        assert await session.wait_until(lambda: bool(session.view().cluster.workload.intervals), 20)
        assert session.resources.actor is not None
        session.resources.actor._scheduler._pace = RevertPace(stable_s=0.4, poll_s=0.05)
        rehearsal = Rehearsal(RunHarness(session, tmp_path), build_experiment(), record_step)
        for _ in range(4):  # on a busy machine the guard may refuse because monitoring is stale
            await session.wait_until(lambda: is_calm(session), 60)
            planned, theirs = await rehearsal.plan_steps()
            if planned.refusal is None:
                break
        assert (planned.refusal, len(planned.targets), choose_exit_code([planned, theirs])) == (None, 1, 0)
        assert "docker start" in planned.undo
        assert not session.view().injections
        await _check_complete(rehearsal, reported)
        await _check_not_idempotent(session, rehearsal, monkeypatch)
        assert [r.action for r in await audit.read_rows(db)].count("rehearse") >= 2
        assert not session.resources.actor.live
    finally:
        await db.close()
        await session.close("the test is over")


def is_calm(session: Session) -> bool:
    """Return whether a rehearsal may begin: a busy machine may have caused an incident, which has to end first."""
    view = session.view()
    return view.level.value == "GREEN" and all(i.ended is not None for i in view.incidents)


async def run_rehearsal(rehearsal: Rehearsal, hold_s: float) -> list[RehearsedStep]:
    """Run the rehearsal, again if the guard refused it because the machine is busy."""
    for _ in range(4):
        await rehearsal._session.wait_until(lambda: is_calm(rehearsal._session), 60)
        done = await rehearsal.run(hold_s)
        if done[0].refusal is None or done[0].refusal.code not in ("NOT_STEADY", "STALE_MONITORING", "QUORUM"):
            break
    return done


async def _check_complete(rehearsal: Rehearsal, reported: list[tuple[str, str]]) -> None:
    done = await run_rehearsal(rehearsal, 2)
    del reported[:-4]  # drop the lines of refused attempts
    assert [(d.outcome, d.refusal) for d in done] == [(Outcome.COMPLETE, None), (None, None)], done
    assert choose_exit_code(done) == 0
    assert [what for what, _ in reported] == ["steady state", "injected", "put back", "second revert"]
    assert reported[-1][1] == "COMPLETE: no changes"


async def _check_not_idempotent(session: Session, rehearsal: Rehearsal, monkeypatch: pytest.MonkeyPatch) -> None:
    """Check that a revert which restarts every container is found out."""
    kill = type(KINDS["kill"])

    async def restart(self: object, lab: DockerLab, undo: Undo) -> None:
        await lab.engine.restart(undo["container"], 1)

    monkeypatch.setattr(kill, "revert", restart)
    assert await session.wait_until(lambda: session.view().level.value == "GREEN", 30)
    done = await run_rehearsal(rehearsal, 1)
    assert choose_exit_code(done) == 4, done
    assert done[0].message.startswith("the second revert changed tikv")


@pytest.mark.parametrize(
    ("done", "code"),
    [
        ([], 0),
        ([RehearsedStep("a", "", outcome=Outcome.COMPLETE), RehearsedStep("b", "")], 0),
        ([RehearsedStep("a", "", refusal=Refusal("QUORUM", "x"))], 3),
        ([RehearsedStep("a", "", refusal=Refusal("NOT_APPLIED", "x"))], 6),
        ([RehearsedStep("a", "", refusal=Refusal("QUORUM", "x")), RehearsedStep("b", "", outcome=Outcome.PARTIAL)], 4),
    ],
)
def test_rehearsal_result_sets_the_exit_code(done: list[RehearsedStep], code: int) -> None:
    assert choose_exit_code(done) == code


def test_differences_list_the_changed_keys() -> None:
    assert list_differences({"a": 1, "b": [1]}, {"a": 1, "b": [2], "c": 0}) == ["b", "c"]
