"""The session's side of the task launcher, which `console/trials` implements."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from typing import Protocol

from console.model.checklist import Checklist
from console.model.session_api import RefusedError, TasksApi
from console.model.tasks import Task, TaskPlan

UNAVAILABLE = "tasks are unavailable in this session; open the console with `chaos-console`"


class Launcher(TasksApi, Protocol):
    """Plans tasks and runs tests."""

    checklist: Checklist | None  # The running or most recent test.

    def stop(self, reason: str) -> None:
        """Cancel the running test without waiting. It injects nothing more, and keeps its results."""


class TaskController:
    """Implements `TasksApi`, and loads the launcher on first use. A command enables it by setting `load_launcher`."""

    def __init__(self) -> None:
        self.load_launcher: Callable[[], Awaitable[Launcher]] | None = None
        self._launcher: Launcher | None = None

    @property
    def checklist(self) -> Checklist | None:
        return None if self._launcher is None else self._launcher.checklist

    async def plan(self, task: Task) -> TaskPlan:
        if self.load_launcher is None:
            return TaskPlan(task=task, problem=UNAVAILABLE)
        if self._launcher is None:
            launcher = await self.load_launcher()
            self._launcher = self._launcher or launcher  # A concurrent call may have finished first.
        return await self._launcher.plan(task)

    def start(self, plan: TaskPlan, selection: Collection[str]) -> None:
        if self._launcher is None:
            raise RefusedError(UNAVAILABLE)
        self._launcher.start(plan, selection)

    def stop(self, reason: str) -> None:
        if self._launcher is not None:
            self._launcher.stop(reason)
