"""Plans tasks for the dashboard, and runs one at a time, in its session or in the background."""

import asyncio
import logging
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path

from console.experiments.runs.harness import RunHarness
from console.faults.safety.guard import describe_disarmed
from console.model.checks import CheckStatus
from console.model.exit_codes import ExitCode
from console.model.result_summary import build_unmeasured_summary
from console.model.results.checklist import Checklist
from console.model.session.session_api import RefusedError
from console.model.session.session_events import Noted
from console.model.session.tasks import TEST_RUNNING, Task, TaskPlan, is_simulator_only
from console.model.view import Mode, View
from console.session.clients.application_controller import NotReadyError
from console.session.live import Session
from console.storage.checklists import save_checklist
from console.util.structs import replace

from . import task_plans
from .app.document import add_result
from .app.faults import APPLICATION_FAULTS
from .app.series import ApplicationTest, refuse_api_v2
from .background import DashboardLink, run_in_background
from .checklist import apply_event, create_checklist, finish_checklist
from .cluster.lifecycle import ClusterTest, prepare_test, publish_report
from .cluster.scenarios import SCENARIOS, get_selectable_name
from .progress import REPEATING_STEP, WARNING_STEP, ProgressEvent
from .runner import TrialError, defer_interrupt
from .session_workload import SessionWorkload
from .shell_options import ShellOptions

LOG = logging.getLogger(__name__)
DISARM_POLL_S = 0.25
STARTUP_TIMEOUT_S = 20.0
WATCHED_S = 200.0  # Covers the quick test. The rest of a longer test runs at full speed.
_TONE_BY_STATUS = {None: "info", CheckStatus.PASS: "good", CheckStatus.UNKNOWN: "warn", CheckStatus.FAIL: "bad"}


class TaskLauncher:
    """Implements the session's `Launcher`. Tests run the same code as their commands.

    Args:
        shell: The command-line options that select the session's cluster.
    """

    def __init__(self, session: Session, home: Path, shell: ShellOptions) -> None:
        self._session = session
        self._harness = RunHarness(session, home)
        self._shell = shell
        self.checklist: Checklist | None = None
        self.task_view: View | None = None
        self.verdicts: tuple[str, ...] = ()
        self._planned: tuple[TaskPlan, ClusterTest] | None = None
        self._work: asyncio.Task[None] | None = None
        self._add_result: Callable[[Checklist], Checklist] | None = None  # Set once there is a result. It may block.
        self._background_result: Checklist | None = None
        self._stop_reason = ""
        self._is_fast_forwarding = False

    # Planning

    async def plan(self, task: Task, location: str = "") -> TaskPlan:
        session = self._session
        if obstacle := self._find_obstacle():
            return TaskPlan(task=task, problem=obstacle)
        await session.wait_until(lambda: bool(session.cluster.leader and session.cluster.stores), STARTUP_TIMEOUT_S)
        if task is Task.DEMO:
            return await asyncio.to_thread(task_plans.plan_demo, session, self._shell.cluster)
        if task is Task.TUNE:
            return task_plans.plan_tuning(session, await self._harness.find_scratch())
        try:
            return await (self._plan_app_test() if task is Task.APP_TEST else self._plan_cluster_test(location))
        except (TrialError, NotReadyError) as error:
            return TaskPlan(task=task, problem=str(error))

    async def _plan_app_test(self) -> TaskPlan:
        if self._session.application.settings is not None:
            await refuse_api_v2(self._harness.actor.lab)
            await self._session.application.wait_until_ready()
        is_scratch = await self._harness.find_scratch() is not None
        return task_plans.plan_app_test(self._session, self._shell.cluster, is_scratch=is_scratch)

    async def _plan_cluster_test(self, location: str) -> TaskPlan:
        if self._session.application.settings is not None:
            problem = "this console measures an app (--url, or [app] in the config); run `chaos-console cluster test`"
            raise TrialError(problem, ExitCode.USAGE)
        test = await prepare_test(
            self._harness, SCENARIOS, location=location, shell=self._shell.select_location(location)
        )
        plan = task_plans.plan_cluster_test(test)
        self._planned = (plan, test)
        return plan

    def _find_obstacle(self) -> str:
        view = self._session.view()
        if self._session.is_closing:
            return "the console is closing"
        if view.read_only:
            return f"this console is read-only: {view.read_only_reason}"
        if view.is_testing:
            return TEST_RUNNING
        if view.disarmed:
            return describe_disarmed(view.disarmed)
        if view.chapter is not None:
            return "a demo is running; end it with :abort-demo"
        if view.experiment is not None and view.experiment.running:
            return f"the experiment {view.experiment.name} is running; wait until it ends"
        if view.active:
            return "a fault is active; revert it with x on the dashboard"
        if self._session.consistency.is_running:
            return "a consistency check is running; end it with :check stop"
        return ""

    # Running

    def start(self, plan: TaskPlan, selection: Collection[str]) -> None:
        if problem := self._find_obstacle() or plan.problem:
            raise RefusedError(problem)
        session = self._session
        is_watched_cluster_test = plan.task is Task.CLUSTER_TEST and not plan.is_background
        test = self._take_cluster_test(plan, selection) if is_watched_cluster_test else None
        self._stop_reason = ""
        self._add_result = self._background_result = None
        self._is_fast_forwarding = False
        mode = Mode.SIMULATED if is_simulator_only(plan.options) else session.mode
        checklist = create_checklist(plan.task, session.project, mode, session.clock.speed)
        checklist = replace(checklist, earlier_figures=plan.earlier_figures)
        simulator_options = plan.options if is_simulator_only(plan.options) else ()
        self._show(replace(checklist, is_background=plan.is_background, simulator_options=simulator_options))
        session.report_action(f"{plan.task} started")
        workload = None if plan.is_background else SessionWorkload(session)
        self._work = asyncio.create_task(self._run_task(plan, selection, test, workload), name=plan.task)
        session.start_task(f"test {checklist.id}", self._supervise(self._work, workload))

    async def _run_task(
        self, plan: TaskPlan, selection: Collection[str], test: ClusterTest | None, workload: SessionWorkload | None
    ) -> None:
        """Run a test in this session, and a background task or the rest of a fast-forwarded test as a command."""
        if workload is not None:
            only = None if plan.is_complete(selection) else selection
            try:
                with self._session.sql_monitor.pause():
                    await workload.stop()
                    await (self._run_app_test(only) if test is None else self._run_cluster_test(test))
            except asyncio.CancelledError:
                assert self._work is not None
                if not self._is_fast_forwarding or self._work.uncancel():
                    raise
            else:
                return
        judged = (CheckStatus.PASS, CheckStatus.FAIL)
        finished = [] if test is None else [run for run in test.report.runs if run.status in judged]
        arguments = plan.list_arguments(selection)
        if plan.task is Task.CLUSTER_TEST:
            arguments.append("--yes")
        link = DashboardLink(finished, plan.earlier_figures, WATCHED_S if plan.is_background else 0.0)
        await run_in_background(arguments, self._harness.home, self._show_background, link)

    def _show_background(self, update: Checklist, view: View | None) -> None:
        assert self.checklist is not None
        update = replace(update, id=self.checklist.id, is_background=True)
        if update.is_running:
            self.task_view = view
            self._show(replace(update, is_stopping=self.checklist.is_stopping))
        else:
            self._background_result = update

    def fast_forward(self) -> None:
        if self.checklist is not None and self.checklist.can_fast_forward and self._work is not None:
            self._is_fast_forwarding = True
            self._work.cancel()
            self._show(replace(self.checklist, is_background=True, latest_step="switching to virtual time"))

    def _take_cluster_test(self, plan: TaskPlan, selection: Collection[str]) -> ClusterTest:
        """Return the test that the user has confirmed. Raises RefusedError if that plan was used or replaced."""
        if self._planned is None or self._planned[0].choices is not plan.choices:
            raise RefusedError("the plan is out of date; open the launcher again")
        _, test = self._planned
        self._planned = None
        if not plan.is_complete(selection):
            test.plan = [each for each in test.plan if get_selectable_name(each.scenario.name) in selection]
            only = tuple(name for name in plan.available_names if name in selection)
            test.report.shell = replace(test.report.shell, only=only)
        return test

    def stop(self, reason: str) -> None:
        if self.checklist is None or not self.checklist.is_running or self._stop_reason:
            return
        self._stop_reason = reason
        if self._work is not None:
            self._work.cancel()
        self._show(replace(self.checklist, is_stopping=True))

    async def _supervise(self, work: asyncio.Task[None], workload: SessionWorkload | None) -> None:
        """Run a test until it ends or the console is disarmed, which another process can do too."""
        try:
            while not work.done():
                if self._harness.actor.disarmed:
                    self.stop("the kill switch was used")
                await asyncio.wait({work}, timeout=DISARM_POLL_S)
            if workload is not None:
                await self._session.consistency.stop()  # The test may have been stopped while it was starting a check.
                await workload.restore()
        finally:
            work.cancel()  # If the session is closing, this skips the rest of the data check.
            await defer_interrupt(self._publish(work))

    async def _run_cluster_test(self, test: ClusterTest) -> None:
        assert self.checklist is not None
        self._show(replace(self.checklist, limit_s=test.report.rto_s))
        await test.start(self._handle_event, confirmed_by="dashboard")
        self._add_result = partial(self._add_cluster_report, test)
        await test.run(self._handle_event)

    def _add_cluster_report(self, test: ClusterTest, checklist: Checklist) -> Checklist:
        report = test.report
        if report.stop_reason and self._stop_reason:
            report.stop_reason = self._stop_reason
        return publish_report(checklist, report, self._harness.home)

    async def _run_app_test(self, only: Collection[str] | None) -> None:
        faults = [fault for fault in APPLICATION_FAULTS if only is None or fault.name in only]
        test = ApplicationTest(self._harness, self._handle_event)
        await self._session.application.require_valid_data()  # Earlier faults in this session may have damaged it.
        await test.prepare()
        try:
            await test.run_faults(faults, is_chosen=only is not None)
        finally:
            self._add_result = partial(
                add_result, result=test.build_result(), shell=replace(self._shell, only=tuple(sorted(only or ())))
            )

    # Results

    def _handle_event(self, event: ProgressEvent) -> None:
        assert self.checklist is not None
        if self._is_fast_forwarding:  # The interrupted scenario will run again.
            return
        self._show(apply_event(self.checklist, event, self._session.now()))
        if event.step in (REPEATING_STEP, WARNING_STEP) or (event.step and not event.trial):
            self._note(f"{event.step}: {event.detail}", "warn" if event.step == WARNING_STEP else "info")

    async def _publish(self, work: asyncio.Task[None]) -> None:
        """Show the result and save it. A test that did not get to its first scenario is not saved."""
        await asyncio.wait({work})
        error = None if work.cancelled() else work.exception()
        assert self.checklist is not None
        if error is not None:
            LOG.error("%s failed", self.checklist.task, exc_info=error)
            self._note(f"{self.checklist.task} failed: {error}", "bad")
        summary = build_unmeasured_summary(str(error or self._stop_reason), "Start the test again.")
        checklist = finish_checklist(self.checklist, summary, ())
        try:
            if self._background_result is not None:  # The command has saved it.
                checklist = self._background_result
            elif self._add_result is not None:
                checklist = await asyncio.to_thread(self._add_result, self.checklist)
                await asyncio.to_thread(save_checklist, self._harness.home, checklist)
        except OSError as save_error:
            self._note(f"failed to save the test result: {save_error}", "bad")
        finally:
            self.task_view = None
            self._show(checklist)  # This ends the test, and enables the dashboard's keys again.
        assert checklist.summary is not None
        place = "its own cluster" if checklist.is_background else checklist.project
        self.verdicts += (f"{checklist.heading} on {place} ({checklist.mode.lower()}): {checklist.summary.verdict}",)
        self._note(self.verdicts[-1], _TONE_BY_STATUS[checklist.summary.status])

    def _show(self, checklist: Checklist) -> None:
        self.checklist = checklist
        self._session.changes.note_change()

    def _note(self, text: str, tone: str) -> None:
        self._session.emit(Noted(self._session.now(), "test", text, tone))
