"""Tests that are started from the dashboard's launcher, on a simulated cluster in virtual time."""

import asyncio
import random
from unittest.mock import AsyncMock

import pytest
from textual.events import Key

from console.cli.options.option_groups import ClusterArgs
from console.cli.task_launcher import install_launcher
from console.model.checks import CheckStatus
from console.model.clients.builtin_load import LoadRequest
from console.model.fault import InjectionRequest
from console.model.session.session_api import RefusedError
from console.model.session.tasks import TEST_RUNNING, Task
from console.monitor.impact.impact_text import label_period
from console.session.factory import open_session
from console.session.options import Options
from console.settings import ApplicationSettings
from console.storage.checklists import list_checklist_files, read_checklist
from console.suites.background import DashboardLink, run_in_background
from console.suites.runner import TrialError
from console.suites.session_workload import SessionWorkload
from console.util.virtual_time import run_in_virtual_time, stop_virtual_time
from console.workloads.app.verify_command import VerifyAttempt, VerifyCommand
from tests.ui.driving import open_app

from .virtual_commands import wait_for_injections

pytestmark = pytest.mark.thorough
TIMEOUT_S = 1000  # Virtual seconds.


@pytest.fixture
def run_in_session(tmp_path):
    """Return a function that runs `script(session)` in a new simulated session."""

    def run(script, **options):
        async def open_and_run():
            session = await open_session(Options(sim=True, seed=1, home=tmp_path, **options))
            install_launcher(session, tmp_path, ClusterArgs())
            await session.start()
            try:
                await asyncio.wait_for(script(session), TIMEOUT_S)
            finally:
                await session.close("quit")

        run_in_virtual_time(open_and_run())

    return run


async def start_test(session, *scenarios, task=Task.CLUSTER_TEST):
    session.live.launcher.start(await session.live.launcher.plan(task), scenarios)


async def wait_for_result(session):
    """Return the finished test's checklist, and assert that no fault or consistency check is still active."""
    await session.wait_until(lambda: not session.live.launcher.checklist.is_running, TIMEOUT_S)
    assert not session.actor.live
    assert not session.consistency.is_running
    return session.view().checklist


@pytest.mark.longest
def test_result_matches_the_dashboard_and_is_stored(run_in_session):
    async def script(session):
        await start_test(session, "store-kill")
        plan = await session.live.launcher.plan(Task.DEMO)
        assert plan.problem == TEST_RUNNING, "no other task can start meanwhile"

        checklist = await wait_for_result(session)
        (row,) = checklist.rows
        assert checklist.verdict == "PASS"
        assert len(session.actor.injections) == 1
        assert row.clients == f"stalled {row.chart.periods[0].seconds:.0f}s"  # The table and its chart agree.
        assert row.clients == f"stalled {row.figure}"
        assert await session.lookups.reports.list_tests() == (checklist,)

    run_in_session(script)


@pytest.mark.longest
@pytest.mark.parametrize("location", ["zone=a", "zone=b"])
def test_plan_takes_down_the_requested_location(run_in_session, location):
    async def script(session):
        plan = await session.live.launcher.plan(Task.CLUSTER_TEST, location)
        assert plan.options[-2:] == ("--location", location)

        session.live.launcher.start(plan, ["zone-kill"])
        assert [row.location for row in (await wait_for_result(session)).rows] == [location]

    run_in_session(script, zones=3)


def test_kill_switch_stops_the_test_and_keeps_its_results(run_in_session):
    async def script(session):
        await start_test(session, "store-kill", "store-pause", "pd-leader-kill")
        await wait_for_injections(session, count=2)
        await asyncio.sleep(5)

        await session.live.revert_all("kill switch")
        checklist = await wait_for_result(session)
        # The second scenario was cut short.
        assert [row.verdict for row in checklist.rows] == ["PASS", "INCONCLUSIVE", "SKIP"]
        assert checklist.checks[0].explanation == "The test stopped early: the kill switch was used."

        plan = await session.live.launcher.plan(Task.CLUSTER_TEST)
        assert "press A" in plan.problem  # The kill switch disarms the console, and A re-arms it.

    run_in_session(script)


@pytest.mark.parametrize("delay_s", [0, 14, 30])
def test_stopped_test_leaves_no_workload(run_in_session, delay_s):
    async def script(session):
        await start_test(session, "zone-kill")
        await asyncio.sleep(delay_s)

        await session.actor.disarm("another console")
        checklist = await wait_for_result(session)
        assert checklist.summary.status is CheckStatus.UNKNOWN
        assert not session.builtin_load.is_running

    run_in_session(script, tidb=2, zones=3)


def test_quitting_reverts_and_saves_the_test(run_in_session, tmp_path):
    async def script(session):
        await start_test(session, "store-kill", "store-pause")
        await wait_for_injections(session)

        await session.close("quit")
        assert [injection.state.undone for injection in session.actor.injections] == [True]

    run_in_session(script)
    (path,) = list_checklist_files(tmp_path)
    assert read_checklist(path).checks[0].explanation == "The test stopped early: the console was closed."


def test_result_is_saved_if_the_session_closes_as_the_workload_stops(run_in_session, tmp_path, monkeypatch):
    """Cancel the task, as closing the session does, just when it restores the dashboard's workload."""

    async def cancel_current_task(_workload):
        asyncio.current_task().cancel()

    monkeypatch.setattr(SessionWorkload, "restore", cancel_current_task)

    async def script(session):
        await start_test(session, "store-kill")
        await asyncio.sleep(1)
        await session.live.revert_all("kill switch")
        await asyncio.sleep(5)

    run_in_session(script)
    assert list_checklist_files(tmp_path)


@pytest.mark.longest
def test_running_workload_is_replaced_during_the_test(run_in_session):
    async def script(session):
        await session.builtin_load.start(LoadRequest(workload="c"))

        await start_test(session, "tidb-pause")
        await wait_for_injections(session)
        assert session.builtin_load.state.workload == session.settings.load.workload != "c"

        checklist = await wait_for_result(session)
        # The test's workload hangs on the paused TiDB server. The dashboard's workload would time out and pass.
        assert checklist.verdict == "FAIL"
        assert session.builtin_load.is_running
        assert session.builtin_load.state.workload == "c"

    run_in_session(script, tidb=2, zones=3)


def test_fault_since_the_plan_prevents_the_start(run_in_session):
    async def script(session):
        plan = await session.live.launcher.plan(Task.CLUSTER_TEST)
        await session.live.inject(InjectionRequest("pause", "tikv1"))

        with pytest.raises(RefusedError, match="a fault is active"):
            session.live.launcher.start(plan, ["store-kill"])

    run_in_session(script)


@pytest.mark.longest
@pytest.mark.parametrize(("url", "verdict"), [("sim:healthy", "PASS"), ("sim:stuck", "FAIL")])
def test_app_test_judges_the_app_of_the_session(run_in_session, url, verdict):
    """`sim:stuck` has no PD timeout, so it hangs on the paused member. `sim:healthy` times out and fails over."""

    async def script(session):
        await start_test(session, "pd-leader-pause", task=Task.APP_TEST)
        checklist = await wait_for_result(session)
        assert checklist.verdict == verdict

    run_in_session(script, application=ApplicationSettings(url))


def test_commands_of_a_simulated_session_stay_on_the_simulator(run_in_session):
    """The shell command of each task has `--sim`, or the URL of a simulated app, which implies it."""

    async def script(session):
        for task in Task:
            plan = await session.live.launcher.plan(task)
            assert {"--sim", "sim:sql-no-timeout"} & set(plan.options)

    run_in_session(script)


@pytest.mark.longest
@pytest.mark.parametrize("seed", range(2))
def test_random_keys_do_not_disturb_a_test(run_in_session, seed):
    rng = random.Random(seed)
    # These include the keys that start a task, fault, workload or check. Repeated keys are drawn more often.
    keys = [*"nfFyCeRAazv3jk", "enter", "enter", "escape", "escape", "escape", "space", "tab", "right"]

    async def script(session):
        async with open_app(session, size=(80, 24)) as ui:
            await start_test(session, "store-kill")
            ui.app.tick()
            while not any(row.phase == "recovering" for row in session.view().checklist.rows):
                ui.app.post_message(Key(rng.choice(keys), None))
                await asyncio.sleep(0.4)
            assert not ui.app.error_places, "the UI caught an exception"
        checklist = await wait_for_result(session)
        assert checklist.verdict == "PASS"
        assert len(session.actor.injections) == 1

    run_in_session(script)


def test_app_test_does_not_start_on_damaged_data(run_in_session, monkeypatch):
    verify = AsyncMock(return_value=VerifyAttempt(error=""))
    monkeypatch.setattr(VerifyCommand, "run", verify)

    async def script(session):
        await session.application.wait_until_ready()
        verify.return_value = VerifyAttempt(error="exit code 1")

        await start_test(session, "store-kill", task=Task.APP_TEST)
        checklist = await wait_for_result(session)
        assert "verify command fails" in checklist.summary.verdict
        assert not session.actor.injections

    run_in_session(script, application=ApplicationSettings("sim:healthy", verify="audit"))


def test_stop_reverts_without_disarming(run_in_session):
    async def script(session):
        await start_test(session, "store-kill", "store-pause")
        await wait_for_injections(session)
        session.live.launcher.stop("stopped")
        checklist = await wait_for_result(session)
        assert checklist.list_failures() == ("store-kill", "store-pause")
        assert checklist.summary.reason == "1 scenario inconclusive, 1 not run; stopped early"
        assert not (await session.live.launcher.plan(Task.CLUSTER_TEST)).problem

    run_in_session(script)


@pytest.fixture
def wait_for_child(monkeypatch):
    """Stop the session's virtual clock while a real child process runs."""

    async def run(*arguments):
        with stop_virtual_time():
            await run_in_background(*arguments)

    monkeypatch.setattr("console.suites.launcher.run_in_background", run)
    monkeypatch.setattr("console.suites.launcher.WATCHED_S", 0)


@pytest.mark.longest
@pytest.mark.usefixtures("wait_for_child")
def test_fast_forward_keeps_finished_rows_and_the_fix_passes(run_in_session, tmp_path):
    async def script(session):
        await start_test(session, "tidb-kill", "tidb-pause")
        await wait_for_injections(session, count=2)
        watched = session.view().checklist.rows[0]

        session.live.launcher.fast_forward()
        failed = await wait_for_result(session)
        assert (failed.rows[0].figure, failed.rows[0].chart.rates) == (watched.figure, watched.chart.rates)
        assert failed.rows[1].clients.endswith(" of 8 hung")

        await session.live.launcher.rerun(failed.plan_simulated_rerun())
        passed = await wait_for_result(session)
        (row,) = passed.rows
        assert (row.name, row.verdict) == ("tidb-pause", "PASS")
        assert passed.format_change(row) == f"{failed.rows[1].figure} → {row.figure}"
        for each in (failed.rows[1], row):
            assert f"hung {each.figure}" in map(label_period, each.chart.periods)
        assert [text.split(": ")[1] for text in session.view().test_verdicts] == ["FAIL", "PASS"]

    run_in_session(script, tidb=2, zones=3)
    assert sorted(read_checklist(path).verdict for path in list_checklist_files(tmp_path)) == ["FAIL", "PASS"]


@pytest.mark.longest
async def test_stopped_background_task_reports_what_it_has(tmp_path):
    updates = asyncio.Queue()
    views = []

    def show(checklist, view):
        updates.put_nowait(checklist)
        views.append(view)

    task = asyncio.create_task(
        run_in_background(["cluster", "test", "--sim", "--yes"], tmp_path, show, DashboardLink())
    )
    while not any(row.phase for row in (await updates.get()).rows):
        pass
    task.cancel()
    await asyncio.wait({task})
    *_, result = (updates.get_nowait() for _ in range(updates.qsize()))
    assert (result.verdict, result.rollback) == ("INCONCLUSIVE", "COMPLETE")
    assert any(view and len(view.cluster.stores) == 3 for view in views)


async def test_background_task_without_a_result_raises_its_error(tmp_path):
    with pytest.raises(TrialError, match=r"^--rto must be"):
        await run_in_background(["cluster", "test", "--sim", "--rto", "900s"], tmp_path, pytest.fail, DashboardLink())
