"""Run library experiments on the bundled lab with mock servers: one by default, or all with `make library-live`.

Each must reach the result stated in its file. Experiments that the engine cannot run are skipped with the reason
from the preflight check.

`shipped` is the bundled Compose lab, already running.
"""

import os
from pathlib import Path

import pytest

from console.experiments import library
from console.experiments.runs.experiment import run_experiment
from console.experiments.runs.harness import RunHarness
from console.model.experiment import Run, Status
from console.model.fault import Outcome
from console.session.factory import open_session
from console.session.options import Options
from console.settings import SafetySettings, Settings
from tests.experiments.stored_runs import has_run_files, load_experiment
from tests.faults.journal_file import stop_watchdog
from tests.support.relaxed_timeouts import relax_deadlines

from .shipped import Shipped

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600), pytest.mark.xdist_group("whole labs"), pytest.mark.thorough]
SAMPLE = ("domain-n-1",)  # test_shipped.py runs tier-client as a command
ALL_EXPERIMENTS = os.environ.get("CHAOS_LIBRARY") == "all"
WITHOUT_TIDB = [path.stem for path in library.list_files() if not path.stem.startswith("infra-tidb-")]
EXPERIMENT_NAMES = WITHOUT_TIDB if ALL_EXPERIMENTS else list(SAMPLE)


async def _run_experiment(name: str, lab: Shipped, home: Path) -> Run:
    """Run one experiment in its own session."""
    experiment = load_experiment(name)
    settings = Settings(safety=SafetySettings(limit=experiment.max_targets))
    options = Options(project=lab.project, address=lab.docker_host, home=home, settings=settings)
    session = await open_session(options)
    try:
        await session.start()
        if experiment.widens:  # A wider blast radius requires a confirmed run with fewer targets first.
            smaller = await run_experiment(
                RunHarness(session, home), load_experiment("domain-n-1"), lambda event, message: None
            )
            assert smaller.status is Status.CONFIRMED, smaller.why
        return await run_experiment(
            RunHarness(session, home),
            experiment,
            lambda event, message: print(f"{session.now():7.1f} {event}: {message}"),
        )
    finally:
        await session.close("the test is over")
        await stop_watchdog(home / "console.db")


@pytest.mark.parametrize("name", EXPERIMENT_NAMES)
async def test_experiment_runs_to_its_stated_result(
    name: str, shipped: Shipped, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The run is confirmed and reverted, mandatory gates pass, and canary records use the store protocol."""
    relax_deadlines(monkeypatch.setattr)
    run = await _run_experiment(name, shipped, tmp_path)

    # Some experiments cannot run here, or are not expected to be confirmed.
    if run.refused == "UNAVAILABLE" or "requires a spare store" in run.why:
        pytest.skip(run.why)
    if run.experiment.stale_reads:  # It deliberately reads from followers, so the check must fail.
        assert run.why.startswith("consistency violation")
        return
    missed = [(v.criterion, v.actual) for v in run.verdicts if v.passed is not True]
    if name in ("infra-api-latency", "infra-packet-loss"):  # Throughput depends on the client's thread count.
        assert run.rollback is Outcome.COMPLETE
        assert all(criterion.startswith("throughput") for criterion, _ in missed), missed
        return

    assert run.status == Status.CONFIRMED, (run.why, missed, run.gates)
    assert run.rollback == Outcome.COMPLETE, (run.why, missed, run.gates)
    assert all(gate.passed for gate in run.gates if gate.mandatory), run.gates
    if run.experiment.canary:
        (data_gate,) = (gate for gate in run.gates if gate.name == "No Data Corruption")
        assert "read back through the store protocol" in data_gate.message
    assert has_run_files(tmp_path / "experiments" / run.id, run.id)
    assert not await shipped.list_helpers()
