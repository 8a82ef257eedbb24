"""The session's side of the task launcher, which `console/suites` implements."""

from collections.abc import Awaitable, Callable, Collection
from typing import Protocol

from console.model.results.checklist import Checklist
from console.model.session.session_api import RefusedError
from console.model.session.tasks import Task, TaskPlan
from console.model.view import View
from console.util.structs import replace

UNAVAILABLE = "tasks are unavailable in this session; open the console with `chaos-console`"


class Launcher(Protocol):
    """Plans and runs tasks, as described by `TasksApi`."""

    checklist: Checklist | None  # The running or most recent test.
    task_view: View | None
    verdicts: tuple[str, ...]

    async def plan(self, task: Task, location: str = "") -> TaskPlan: ...
    def start(self, plan: TaskPlan, selection: Collection[str]) -> None: ...
    def stop(self, reason: str) -> None: ...
    def fast_forward(self) -> None: ...


class TaskController:
    """Implements `TasksApi`, and loads the launcher on first use. A command enables it by setting `load_launcher`."""

    def __init__(self) -> None:
        self.load_launcher: Callable[[], Awaitable[Launcher]] | None = None
        self._launcher: Launcher | None = None

    @property
    def checklist(self) -> Checklist | None:
        return None if self._launcher is None else self._launcher.checklist

    def add_to_view(self, view: View) -> View:
        launcher = self._launcher
        if launcher is None:
            return view
        return replace(
            view, checklist=launcher.checklist, task_view=launcher.task_view, test_verdicts=launcher.verdicts
        )

    async def _load(self) -> Launcher | None:
        if self._launcher is None and self.load_launcher is not None:
            launcher = await self.load_launcher()
            self._launcher = self._launcher or launcher  # A concurrent call may have finished first.
        return self._launcher

    async def plan(self, task: Task, location: str = "") -> TaskPlan:
        launcher = await self._load()
        return TaskPlan(task=task, problem=UNAVAILABLE) if launcher is None else await launcher.plan(task, location)

    async def rerun(self, plan: TaskPlan) -> None:
        await self._load()
        self.start(plan, ())

    def start(self, plan: TaskPlan, selection: Collection[str]) -> None:
        if self._launcher is None:
            raise RefusedError(UNAVAILABLE)
        self._launcher.start(plan, selection)

    def stop(self, reason: str) -> None:
        if self._launcher is not None:
            self._launcher.stop(reason)

    def fast_forward(self) -> None:
        if self._launcher is not None:
            self._launcher.fast_forward()
