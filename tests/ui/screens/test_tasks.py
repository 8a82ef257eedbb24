"""The task launcher, the dashboard's test checklist and the results screen.

Every fake plan targets `--tiup 'my lab'`, and has two available scenarios: store-kill (1min) and tidb-pause (2min).
In the `RUNNING` checklist, store-kill has passed with a 12s outage, and tidb-pause is being measured.
In `FAILED`, tidb-pause has failed with a 40s stall. The F key reruns failed scenarios.
"""

import asyncio
import re

import pytest

from console.model.session.tasks import TEST_RUNNING, Task
from console.model.view import Mode
from console.ui.screens.dashboard import Dashboard
from console.ui.screens.tasks import TasksScreen
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.checklists import FAILED, PLANS, RUNNING
from tests.ui.driving import open_app
from tests.ui.fake_session import FakeSession

pytestmark = pytest.mark.thorough


def build_view(checklist, **fields):
    return replace(fakes.build_view(), checklist=checklist, **fields)


async def test_launcher_starts_the_selected_scenarios():
    async with open_app(size=(80, 24)) as ui:
        assert "n tasks" in ui.screen_text

        await ui.press("n")
        assert "chaos-console cluster test --tiup 'my lab'" in ui.screen_text
        assert "2 of 2 selected · ~3min" in ui.screen_text

        await ui.press("a", "enter")  # Deselect all, and try to start.
        assert not ui.session.list_calls("start test")

        await ui.press("j", "space")  # Select only tidb-pause.
        assert "cluster test --only tidb-pause --tiup" in ui.screen_text

        await ui.press("enter")
        assert ui.session.list_calls("start test") == [(Task.CLUSTER_TEST, ["tidb-pause"])]
        assert ui.is_screen(Dashboard)


async def test_each_task_has_a_command():
    async with open_app() as ui:
        for task in Task:
            await ui.run_command(task)
            assert re.search(f"chaos-console (experiment )?{task} ", ui.screen_text)


async def test_task_with_its_own_session_closes_the_console(monkeypatch):
    monkeypatch.setitem(PLANS, Task.DEMO, replace(PLANS[Task.DEMO], needs_own_session=True))
    async with open_app() as ui:
        await ui.run_command("demo")
        await ui.press("enter")
    assert ui.session.list_calls("close")
    assert ui.app.next_command == ("demo", "store-kill", "--tiup", "my lab")


async def test_read_only_console_starts_no_task():
    async with open_app(read_only=True) as ui:
        await ui.run_command("cluster test")
        await ui.press("enter")
        assert "Blocked" in ui.screen_text
        assert not ui.session.list_calls("start test")


@pytest.mark.parametrize("size", [(80, 24), (120, 40), (160, 48)])
async def test_checklist_is_shown_beside_the_map_chart_and_diagnosis(size):
    async with open_app(size=size, view=build_view(RUNNING)) as ui:
        for pattern in (
            "store-kill +12s +PASS",
            "tidb-pause +measuring",
            "1/2 · ~2min left",
            "Topology",
            "Throughput",
            "Diagnosis",
        ):
            assert re.search(pattern, ui.screen_text)


async def test_long_cluster_name_is_shortened_at_80_columns():
    async with open_app(size=(80, 24), view=build_view(checklist=None, project="scratch-64f491", mode=Mode.LIVE)) as ui:
        assert "scratch-64f" in ui.screen_text


async def test_running_test_refuses_other_changes():
    async with open_app(view=build_view(RUNNING)) as ui:
        for command in ("inject kill tikv1", "load stop", "check stop", "reads off", "detach"):
            ui.app.clear_notice()
            await ui.run_command(command)
            assert ui.notice == TEST_RUNNING, command


async def test_finished_test_shows_its_results_and_reruns_the_failures():
    async with open_app(size=(80, 24), view=build_view(RUNNING)) as ui:
        await ui.show(build_view(FAILED))
        assert "FAIL   1 passed, 1 failed" in ui.screen_text
        assert "Enable HTTP health checks" in ui.screen_text

        await ui.press("escape", "enter")  # Close the summary, and open the failed scenario.
        for text in ("Requests hung until the revert", "stalled 40s", "F rerun failures"):
            assert text in ui.screen_text

        await ui.press("F")
        assert ui.session.list_calls("start test") == [(Task.CLUSTER_TEST, ["tidb-pause"])]


async def test_rerun_takes_down_the_location_that_failed():
    passed, failed = FAILED.rows
    checklist = replace(FAILED, rows=(replace(passed, location="zone=a"), replace(failed, location="zone=b")))
    async with open_app(view=build_view(checklist)) as ui:
        await ui.press("F")
        assert ui.session.planned_location == "zone=b"


async def test_arming_does_not_start_a_blocked_rerun():
    async with open_app(view=build_view(FAILED, disarmed="kill switch")) as ui:
        await ui.press("F")  # The rerun is blocked while the console is disarmed.
        await ui.show(build_view(FAILED, disarmed=""))
        assert "Blocked" not in ui.screen_text
        assert not ui.session.list_calls("start test")


async def test_rerun_of_a_stored_test_needs_confirmation():
    async with open_app(FakeSession(past_tests=(FAILED,))) as ui:
        await ui.press("R")  # Open the reports screen.
        assert "Cluster test lab" in ui.screen_text

        await ui.press("enter", "F")
        assert ui.is_screen(TasksScreen)
        assert "--only tidb-pause" in ui.screen_text
        assert not ui.session.list_calls("start test")


async def test_fault_after_a_test_brings_back_the_faults_pane():
    async with open_app(view=build_view(FAILED)) as ui:
        await ui.press("escape")  # Close the result.
        await ui.show(replace(fakes.build_injected(), checklist=FAILED))
        assert "Faults" in ui.screen_text
        assert "tidb-pause" not in ui.screen_text


@pytest.mark.parametrize(("options", "can_fast_forward"), [(("--sim",), True), ((), False)])
async def test_any_test_can_be_stopped_and_a_simulated_one_fast_forwarded(options, can_fast_forward):
    async with open_app(size=(80, 24), view=build_view(replace(RUNNING, simulator_options=options))) as ui:
        assert "X stop" in ui.screen_text
        assert ("] fast-forward" in ui.screen_text) == can_fast_forward
        await ui.press("right_square_bracket", "X")
        assert bool(ui.session.list_calls("fast-forward")) == can_fast_forward
        assert ui.session.list_calls("stop test")


@pytest.mark.parametrize(
    ("options", "is_run"),
    [("--sim --set proxy.health-check=http", True), ("--sim --during reboot", False), ("--tiup lab", False)],
)
async def test_stored_fix_is_rerun_only_on_the_simulator(options, is_run):
    stored = replace(FAILED, has_simulated_fix=True, simulator_options=tuple(options.split()))
    async with open_app(FakeSession(past_tests=(stored,))) as ui:
        await ui.press("R")
        await ui.press("enter")
        assert ("F rerun with fix" in ui.screen_text) == is_run
        await ui.press("F")
        arguments = ["cluster", "test", *options.split(), "--only=tidb-pause"]
        assert ui.session.list_calls("rerun") == ([(arguments,)] if is_run else [])


async def test_advice_stays_visible_while_a_long_table_scrolls():
    rows = (*(replace(FAILED.rows[0], name=f"scenario-{n}") for n in range(20)), FAILED.rows[1])
    async with open_app(size=(80, 24), view=build_view(replace(FAILED, rows=rows))) as ui:
        assert "✖ tidb-pause" in ui.screen_text
        await ui.press("G")
        for text in ("FAIL ", "✓ scenario-19", "Enable HTTP health checks"):
            assert text in ui.screen_text


async def test_runs_of_a_task_are_listed_only_by_a_filter():
    session = FakeSession()
    session.past_tests = (replace(FAILED, rows=(replace(FAILED.rows[0], runs=tuple(run.id for run in session.past)),)),)
    async with open_app(session) as ui:
        await ui.press("R")
        assert " 1 result " in ui.screen_text
        await ui.run_command("filter -")
        assert f"of {len(session.past) + 1} results" in ui.screen_text


async def test_background_task_hides_the_dashboard_until_it_has_a_fault():
    task = {
        "checklist": replace(RUNNING, is_background=True),
        "task_view": replace(fakes.build_view(), project="tested"),
        "project": "mine",
    }
    async with open_app(view=build_view(**task)) as ui:
        await ui.press("escape", "t")
        assert "tested" in ui.read_text("Header")
        assert "Topology" in ui.screen_text
        assert "mine" not in ui.screen_text

        await ui.show(replace(fakes.build_injected(), **task))
        assert "Dashboard cluster: FAULT ACTIVE" in ui.screen_text
        await ui.press("escape")
        assert "mine" in ui.read_text("Header")
        assert "x revert" in ui.screen_text
        assert "tidb-pause" not in ui.screen_text

        await ui.press("n")
        await ui.show(build_view(replace(FAILED, is_background=True)))
        assert "HEALTHY" not in ui.screen_text
        assert "ctrl+r" in ui.read_text("Header")


@pytest.mark.parametrize("is_simulated", [True, False])
async def test_enter_before_the_plan_starts_only_a_simulated_test(is_simulated, monkeypatch):
    plan = PLANS[Task.CLUSTER_TEST]
    quick = replace(plan, options=("--sim",), preselected=("tidb-pause",))
    is_planned = asyncio.Event()

    async def plan_slowly(_launcher, _task, _location):
        await is_planned.wait()
        return replace(plan, quick_test=quick if is_simulated else None)

    async with open_app() as ui:
        monkeypatch.setattr(type(ui.session.live.launcher), "plan", plan_slowly)
        await ui.pilot.press("n", "enter")
        is_planned.set()
        await ui.press("j")
        assert ui.session.list_calls("start test") == ([(Task.CLUSTER_TEST, ["tidb-pause"])] if is_simulated else [])


async def test_explanation_takes_priority_over_notes():
    async with open_app(size=(80, 24), view=build_view(replace(FAILED, notes=(("Note", "background"),) * 12))) as ui:
        assert "Requests hung until the revert" in ui.screen_text
