"""Test rehearsals: every revert is verified, and a second revert changes nothing."""

from pathlib import Path

import pytest
import yaml

from console.experiments.parser import parse_document
from console.experiments.runs.harness import RunHarness
from console.experiments.validation import check_experiment
from console.faults.kind import Undo
from console.faults.revert.revert_procedure import RevertPace
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment
from console.model.fault import Outcome, Refusal
from console.platforms.docker.lab import DockerLab
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options
from console.storage import Database
from console.storage.audit_log import audit
from console.suites.progress import ProgressEvent
from console.suites.rehearsal import Rehearsal, RehearsedStep, choose_exit_code, list_differences
from tests.experiments.served import build_short_experiment
from tests.faults.fixtures import KINDS
from tests.support.relaxed_timeouts import relax_deadlines


def build_experiment() -> Experiment:
    """Return two steps: a store kill, and a third-party action that a rehearsal lists but does not run."""
    data = build_short_experiment("domain-n-1", duration=30, baseline_s=6)
    data["method"].append({"type": "action", "name": "theirs", "provider": {"type": "process", "path": "true"}})
    experiment = check_experiment(parse_document(yaml.safe_dump(data).encode(), "n1.yaml"))
    assert isinstance(experiment, Experiment)
    return experiment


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
        # Verify reverts faster, because this test runs in real time.
        session.resources.actor.revert_loop.pace = RevertPace(stable_s=0.4, poll_s=0.05)
        rehearsal = Rehearsal(RunHarness(session, tmp_path), build_experiment(), record_step)

        # Planning injects nothing.
        for _ in range(4):  # on a busy machine the guard may refuse because monitoring is stale
            await session.wait_until(lambda: is_calm(session), 60)
            kill_step, foreign_step = await rehearsal.plan_steps()
            if kill_step.refusal is None:
                break
        assert kill_step.refusal is None
        assert len(kill_step.targets) == 1
        assert choose_exit_code([kill_step, foreign_step]) == ExitCode.OK
        assert "docker start" in kill_step.undo
        assert not session.view().injections

        # Rehearse with the real revert, then with one that is not idempotent.
        await _check_complete(rehearsal, reported)
        await _check_not_idempotent(session, rehearsal, monkeypatch)
        assert [row.action for row in await audit.read_rows(db)].count("rehearse") >= 2
        assert not session.resources.actor.live
    finally:
        await db.close()
        await session.close("the test is over")


def is_calm(session: Session) -> bool:
    """Return whether a rehearsal may begin: a busy machine may have caused an incident, which has to end first."""
    view = session.view()
    return view.level.value == "GREEN" and all(incident.ended is not None for incident in view.incidents)


async def run_rehearsal(rehearsal: Rehearsal, hold_s: float) -> list[RehearsedStep]:
    """Run the rehearsal, again if the guard refused it because the machine is busy."""
    for _ in range(4):
        await rehearsal._session.wait_until(lambda: is_calm(rehearsal._session), 60)
        steps = await rehearsal.run(hold_s)
        if steps[0].refusal is None or steps[0].refusal.code not in ("NOT_STEADY", "STALE_MONITORING", "QUORUM"):
            break
    return steps


async def _check_complete(rehearsal: Rehearsal, reported: list[tuple[str, str]]) -> None:
    """Check that the kill is reverted twice without side effects, and that the third-party step has no outcome."""
    steps = await run_rehearsal(rehearsal, hold_s=2)
    del reported[:-4]  # drop the lines of refused attempts
    assert [(step.outcome, step.refusal) for step in steps] == [(Outcome.COMPLETE, None), (None, None)], steps
    assert choose_exit_code(steps) == ExitCode.OK
    assert [what for what, _ in reported] == ["steady state", "injected", "put back", "second revert"]
    assert reported[-1][1] == "COMPLETE: no changes"


async def _check_not_idempotent(session: Session, rehearsal: Rehearsal, monkeypatch: pytest.MonkeyPatch) -> None:
    """Check that a revert which restarts even a running container fails the rehearsal."""
    kill = type(KINDS["kill"])

    async def restart(self: object, lab: DockerLab, undo: Undo) -> None:
        await lab.engine.restart(undo["container"], 1)

    monkeypatch.setattr(kill, "revert", restart)
    assert await session.wait_until(lambda: session.view().level.value == "GREEN", 30)
    steps = await run_rehearsal(rehearsal, hold_s=1)
    assert choose_exit_code(steps) == ExitCode.ROLLBACK, steps
    assert steps[0].message.startswith("the second revert changed tikv")


def build_step(**result) -> RehearsedStep:
    return RehearsedStep(step="a", what="", **result)


@pytest.mark.parametrize(
    ("steps", "code"),
    [
        pytest.param([], ExitCode.OK, id="no steps"),
        pytest.param(
            [build_step(outcome=Outcome.COMPLETE), build_step()], ExitCode.OK, id="a step that is not run is no failure"
        ),
        pytest.param([build_step(refusal=Refusal("QUORUM", "x"))], ExitCode.REFUSED, id="refused by the guard"),
        pytest.param([build_step(refusal=Refusal("NOT_APPLIED", "x"))], ExitCode.NOT_RUN, id="injection failed"),
        pytest.param(
            [build_step(refusal=Refusal("QUORUM", "x")), build_step(outcome=Outcome.PARTIAL)],
            ExitCode.ROLLBACK,
            id="incomplete revert outranks a refusal",
        ),
    ],
)
def test_rehearsal_result_sets_the_exit_code(steps: list[RehearsedStep], code: int) -> None:
    assert choose_exit_code(steps) == code


def test_differences_list_the_changed_keys() -> None:
    assert list_differences({"a": 1, "b": [1]}, {"a": 1, "b": [2], "c": 0}) == ["b", "c"]
