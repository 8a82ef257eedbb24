"""Runs an application test on the simulator."""

from pathlib import Path

from console.demo.tape.virtual_session import open_virtual_session
from console.experiments.runs.harness import RunHarness
from console.settings import ApplicationSettings
from console.storage.runs import list_runs
from console.suites.app.faults import APPLICATION_FAULTS
from console.suites.app.result import FaultTrial
from console.suites.app.series import ApplicationTest

from .judging import choose_code


async def play_faults(home: Path, url: str, *names: str, verify: str = "", on_start=lambda _: None) -> list[FaultTrial]:
    async with open_virtual_session(1, application=ApplicationSettings(url, verify=verify)) as session:
        on_start(session)
        db = session.resources.db = session.resources.actor.db
        test = ApplicationTest(RunHarness(session, home), lambda *_: None)
        await test.prepare()
        faults = [fault for fault in APPLICATION_FAULTS if fault.name in names]
        await test.run_faults(faults, is_chosen=False)
        trials = test.build_result().trials
        assert not session.resources.actor.live
        runs = await list_runs(db)
        assert not [run.why for run in runs if run.why.startswith("inconclusive")]  # The status is shown beside it.
        codes = {run.id: run.facts["exit_code"] for run in runs}
        assert codes == {trial.run: choose_code(trial) for trial in trials if trial.run}
        return trials
