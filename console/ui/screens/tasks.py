"""The task launcher, which shows a task's plan, lets the user choose scenarios, and starts it."""

import shlex

from textual.app import ComposeResult

from console.model.results.checklist import Checklist
from console.model.session.session_api import RefusedError
from console.model.session.tasks import Task, TaskChoice, TaskPlan, format_estimate, is_simulator_only
from console.model.view import View
from console.ui.keys import Where, build_bindings
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, wrap_after
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing, Row
from console.ui.wrapped_table import draw_facts, fold_lines
from console.util.formatting import elide_middle
from console.util.structs import replace

from .base import ConsoleScreen

LABEL_WIDTH = 10
MIN_LIST_ROWS = 5
MAX_FACT_LINES = 2  # A long load command must not push the warnings off the screen.
_PURPOSE_BY_TASK = {
    Task.CLUSTER_TEST: "Does the cluster survive losing a server, a host or a zone?",
    Task.APP_TEST: "Does your app recover when the cluster fails over?",
    Task.DEMO: "Present a failure, its diagnosis and its recovery, step by step.",
    Task.TUNE: "Do shorter elections cut the outage, and what do they cost?",
}


class ScenarioList(Listing):
    """The scenarios of a plan. A test runs those that are checked, and any other task the one under the cursor."""

    def __init__(self) -> None:
        super().__init__()
        self.plan: TaskPlan | None = None
        self.checked: set[str] = set()

    @property
    def selection(self) -> set[str]:
        if self.plan is None:
            return set()
        names = self.checked if self.plan.task.runs_several else {self.cursor}
        return names.intersection(self.plan.available_names)

    def build_heading(self) -> Line:
        return line(("Scenarios", "title-focus"))

    def build_status(self) -> Line:
        if self.plan is None or not self.plan.task.runs_several or not self.plan.choices:
            return EMPTY_LINE
        text = f"{len(self.selection)} of {len(self.plan.available_names)} selected"
        seconds = sum(choice.estimate_s for choice in self.plan.choices if choice.name in self.selection)
        hint = ", can be fast-forwarded" if is_simulator_only(self.plan.options) else ""
        return line((f"{text} · {format_estimate(seconds)}{hint}" if seconds else text, "accent"))

    def build_rows(self, columns: int) -> list[Row]:
        if self.plan is None:
            return []
        name_width = max((len(choice.name) for choice in self.plan.choices), default=0) + 2
        preselected = self.plan.preselected
        rows = []
        for choice in sorted(self.plan.choices, key=lambda each: (not each.is_available, each.name not in preselected)):
            checkbox = self._draw_checkbox(choice) if self.plan.task.runs_several else EMPTY_LINE
            head = line(*checkbox, (choice.name.ljust(name_width), "strong" if choice.is_available else "dim"))
            room = max(1, columns - measure_width(head))
            first, *others = wrap_after(head, choice.description, room, "t" if choice.is_available else "dim")
            rows += [Row(first, choice.name), *map(Row, others)]
        return rows

    def _draw_checkbox(self, choice: TaskChoice) -> Line:
        if not choice.is_available:
            return line((" -  ", "dim"))
        return line(("[x] ", "accent") if choice.name in self.checked else ("[ ] ", "dim"))


class PlanText(Listing, can_focus=False):
    """The task tabs, with the plan and shell command of the current task. Its height fits the text."""

    def __init__(self, current: Task, scenarios: ScenarioList) -> None:
        super().__init__()
        self.current = current
        self._scenarios = scenarios

    def build_heading(self) -> Line:
        return line(*((f" {task.heading} ", "chip-act" if task is self.current else "dim") for task in Task))

    def build_rows(self, columns: int) -> list[Row]:
        lines = [line((_PURPOSE_BY_TASK[self.current], "strong")), *self._draw_plan(columns)]
        self.styles.height = max(3, min(len(lines) + 2, self.app.size.height - 2 - MIN_LIST_ROWS))
        return [Row(each) for each in lines]

    def _draw_plan(self, columns: int) -> list[Line]:
        plan = self._scenarios.plan
        if plan is None:
            return [line(("Checking the cluster…", "dim"))]
        facts = [(label, elide_middle(text, MAX_FACT_LINES * columns)) for label, text in plan.facts]
        lines = draw_facts([("Blocked", plan.problem)], columns, "warn", LABEL_WIDTH) if plan.problem else []
        lines += draw_facts(facts, columns, "t", LABEL_WIDTH)
        if plan.needs_own_session:
            lines += draw_facts([("Start", "enter reopens the console with the demo")], columns, "t", LABEL_WIDTH)
        if selection := self._scenarios.selection:
            command = f"chaos-console {shlex.join(plan.list_arguments(selection))}"
            lines += draw_facts([("Shell", command)], columns, "info", LABEL_WIDTH)
        return fold_lines(lines, columns)


class TasksScreen(ConsoleScreen):
    """The launcher (`n`). Pressing `enter` on a displayed plan is the only confirmation.

    Args:
        rerun: The test whose failures are checked initially. By default, all scenarios are.
        is_confirmed: Start them as soon as they are planned, unless the plan is blocked.
        is_quick: On the simulator, offer the quick test.
    """

    CSS_PATH = find_style_sheets("tasks")
    BINDINGS = build_bindings(Where.TASKS)
    HAS_FILTER = False
    HAS_STATUS = True
    PLACES = (Where.TASKS, Where.OVER, Where.SCREEN, Where.LIST)

    def __init__(
        self, task: Task, rerun: Checklist | None = None, *, is_confirmed: bool = False, is_quick: bool = False
    ) -> None:
        super().__init__()
        self._rerun = rerun
        self._is_confirmed = is_confirmed
        self._is_quick = is_quick
        self._has_early_enter = False
        self._scenarios = ScenarioList()
        self._plan_text = PlanText(task, self._scenarios)

    def compose_body(self) -> ComposeResult:
        yield self._plan_text
        yield self._scenarios

    def set_up(self) -> None:
        self.focus_behind_overlay(self._scenarios)
        self._request_plan()

    def select_task(self, task: Task, *, is_quick: bool) -> None:
        self._is_quick = is_quick
        self._has_early_enter = False
        self._plan_text.current = task
        self._rerun = None
        self._is_confirmed = False
        self._request_plan()

    def watch_view(self, old: View, new: View) -> None:
        super().watch_view(old, new)
        plan = self._scenarios.plan
        if plan is not None and plan.problem and _list_conditions(old) != _list_conditions(new):
            self._request_plan()

    def _request_plan(self) -> None:
        self._scenarios.plan = None
        self._redraw()
        self.load_in_background(self._load_plan, "plan")

    async def _load_plan(self) -> None:
        task = self._plan_text.current
        live = self.console.live
        if not self.console.connected:
            plan = TaskPlan(task=task, problem="not connected yet")
        elif live is None or self.console.read_only:
            plan = TaskPlan(task=task, problem=self.console.disabled_key_message)
        else:
            plan = await live.launcher.plan(task, self._rerun.rerun_location if self._rerun else "")
        if self._is_confirmed and self.console.view.checklist is not None:
            plan = replace(plan, earlier_figures=self.console.view.checklist.list_figures())
        self._show_plan(plan.quick_test if self._is_quick and plan.quick_test else plan)

    def _show_plan(self, plan: TaskPlan) -> None:
        self._scenarios.plan = plan
        failures = self._rerun.list_failures() if self._rerun else ()
        self._scenarios.checked = set(failures or plan.preselected or plan.available_names)
        self._scenarios.rebuild()
        self._scenarios.select_row(next((name for name in plan.available_names if name in self._scenarios.checked), ""))
        self._redraw()
        if not is_simulator_only(plan.options):  # A simulated task may be confirmed while it is being planned.
            self.pose_question()
        if self._has_early_enter and is_simulator_only(plan.options):
            self._is_confirmed = True
        elif self._has_early_enter and not plan.problem:  # Nobody can confirm real faults without seeing the plan.
            self.console.show_notice("review the plan, then press enter to start")
        if self._is_confirmed and not plan.problem and self.is_current and self.overlay is None:
            self.action_start_task()
        self._is_confirmed = self._has_early_enter = False

    def _redraw(self) -> None:
        self._scenarios.rebuild()
        self._plan_text.rebuild()
        self.refresh_chrome()

    def on_listing_moved(self) -> None:
        self._plan_text.rebuild()

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        plan = self._scenarios.plan
        if action == "start_task":
            return self.overlay is None and (plan is None or not plan.problem)
        if action == "add_tidb":
            return self.overlay is None and plan is not None and bool(plan.quick_test or plan.preselected)
        if action in ("select", "select_all"):
            return self.overlay is None and plan is not None and plan.task.runs_several and bool(plan.choices)
        return super().check_action(action, parameters)

    def action_next_task(self, step: int) -> None:
        tasks = list(Task)
        self.select_task(tasks[(tasks.index(self._plan_text.current) + step) % len(tasks)], is_quick=self._is_quick)

    def action_add_tidb(self) -> None:
        plan = self._scenarios.plan
        if plan is not None:
            self._show_plan(replace(plan.quick_test or plan, preselected=()))

    def action_select(self) -> None:
        self._scenarios.checked ^= {self._scenarios.cursor}
        self._redraw()

    def action_select_all(self) -> None:
        plan = self._scenarios.plan
        if plan is not None:
            self._scenarios.checked = set() if plan.is_complete(self._scenarios.checked) else set(plan.available_names)
            self._redraw()

    def action_start_task(self) -> None:
        plan = self._scenarios.plan
        selection = self._scenarios.selection
        live = self.console.live
        if plan is None or live is None:
            self._has_early_enter = True
            return
        if not selection:
            self.console.show_notice("select an available scenario first", "warn")
        elif plan.needs_own_session:
            self.console.quit_and_run(plan.list_arguments(selection))
        else:
            try:
                live.launcher.start(plan, selection)
            except RefusedError as error:
                self.console.show_notice(str(error), "warn")
            else:
                self.show_started_task()


def _list_conditions(view: View) -> tuple[object, ...]:
    """Return the state that can block a plan, so that it is requested again after a change."""
    is_checking = view.cluster.consistency is not None and view.cluster.consistency.is_running
    is_busy = view.is_testing or view.chapter is not None or (view.experiment is not None and view.experiment.running)
    return view.project, view.level, view.disarmed, bool(view.active), is_checking, is_busy
