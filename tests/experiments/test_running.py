"""Run library experiments on the simulator and check their stored results. Set CHAOS_LIBRARY=all to run them all."""

import os
from pathlib import Path

import pytest

from console.experiments import library
from console.experiments.parser import ExperimentDocument
from console.experiments.runs.experiment import run_experiment
from console.experiments.runs.harness import RunHarness
from console.experiments.runs.in_session import install_experiments
from console.experiments.validation import check_experiment
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Status
from console.model.fault import Outcome
from console.model.session.session_api import RefusedError
from console.session.factory import open_session
from console.session.options import Options
from console.settings import SafetySettings, Settings
from console.storage import runs
from tests.support.relaxed_timeouts import relax_deadlines

from .stored_runs import has_run_files, load_experiment

pytestmark = pytest.mark.thorough

SAMPLE = ("domain-n-1", "tier-client")  # `make library` runs the others
ALL_EXPERIMENTS = os.environ.get("CHAOS_LIBRARY") == "all"
WITHOUT_TIDB = [path.stem for path in library.list_files() if not path.stem.startswith("infra-tidb-")]
EXPERIMENT_NAMES = WITHOUT_TIDB if ALL_EXPERIMENTS else list(SAMPLE)


@pytest.mark.longest
@pytest.mark.parametrize("name", EXPERIMENT_NAMES)
async def test_experiment_runs_to_its_stated_result(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The run is confirmed, all mandatory gates pass, and no fault remains active."""
    relax_deadlines(monkeypatch.setattr)
    experiment = load_experiment(name)
    options = Options(
        sim=True, seed=3, speed=2, home=tmp_path, settings=Settings(safety=SafetySettings(limit=experiment.max_targets))
    )
    session = await open_session(options)
    try:
        await session.start()
        if experiment.widens:  # Multiple targets require a confirmed run with one.
            smaller = await run_experiment(
                RunHarness(session, tmp_path), load_experiment("domain-n-1"), lambda *_: None
            )
            assert smaller.status is Status.CONFIRMED, smaller.why
        run = await run_experiment(RunHarness(session, tmp_path), experiment, lambda *_: None)

        # Some experiments are not expected to be confirmed on this cluster.
        if name == "domain-replica-repair":  # It needs a fourth store; see tests/faults/pd/test_down_time.py.
            assert "requires a spare store" in run.why
            return
        if name in ("infra-api-latency", "infra-packet-loss"):  # The simulated client has only eight threads.
            assert [each.criterion for each in run.verdicts if not each.passed] == ["throughput >= 50%"]
            return
        if experiment.stale_reads:  # It enables stale reads to prove that the check detects them.
            assert run.why.startswith("consistency violation")
            return

        assert (run.status, run.rollback) == (Status.CONFIRMED, Outcome.COMPLETE), run.why
        assert all(gate.passed for gate in run.gates if gate.mandatory), run.gates
        assert session.resources.actor is not None
        assert not session.resources.actor.live

        row = await runs.find_run(session.resources.database, run.id)
        assert row is not None
        assert has_run_files(Path(row.folder), run.id)
    finally:
        await session.close("the test is over")


async def test_two_targets_need_a_confirmed_run_with_one(tmp_path: Path) -> None:
    """domain-n-2 has two targets. The safety limit allows that, but no single-target run has been confirmed yet."""
    experiment = load_experiment("domain-n-2")
    session = await open_session(
        Options(sim=True, seed=3, speed=2, home=tmp_path, settings=Settings(safety=SafetySettings(limit=2)))
    )
    try:
        await session.start()
        run = await run_experiment(RunHarness(session, tmp_path), experiment, lambda *_: None)
        assert (run.exit_code, run.refused) == (ExitCode.REFUSED, "BLAST_RADIUS")
        assert not session.view().injections
    finally:
        await session.close("the test is over")


async def test_invalid_chaostoolkit_file_is_refused_before_any_action(tmp_path: Path) -> None:
    """A rollback's missing module is found before the fault is injected, not when it is to be reverted."""
    data = dict(load_experiment("domain-n-1").raw)
    undo = {"type": "action", "name": "undo", "provider": {"type": "python", "module": "not_there", "func": "f"}}
    experiment = check_experiment(ExperimentDocument("x.yaml", {**data, "rollbacks": [undo]}))

    assert isinstance(experiment, Experiment)
    session = await open_session(Options(sim=True, seed=3, speed=5, home=tmp_path, settings=Settings()))
    try:
        await session.start()
        run = await run_experiment(RunHarness(session, tmp_path), experiment, lambda *_: None)
        assert (run.exit_code, run.refused) == (ExitCode.REFUSED, "INVALID")
        assert "rollbacks/0/provider/module: could not find Python module 'not_there'" in run.why
        assert not session.view().injections
    finally:
        await session.close("the test is over")


async def test_a_disarmed_session_measures_no_baseline(tmp_path: Path) -> None:
    """The UI refuses to start a run. A campaign gets a refused run with no samples."""
    session = await open_session(Options(sim=True, seed=3, home=tmp_path))
    try:
        await session.start()
        install_experiments(session, tmp_path)
        await session.operations.revert_all("enough")  # This is the kill switch, which also disarms the session.
        with pytest.raises(RefusedError, match="disarmed; press A"):
            session.operations.run_experiment("domain-n-1")
        run = await run_experiment(RunHarness(session, tmp_path), load_experiment("domain-n-1"), lambda *_: None)

        assert run.refused == "DISARMED"
        assert run.samples == ()
    finally:
        await session.close("the test is over")
