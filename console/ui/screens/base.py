"""The base class for screens, with their common actions, and the app interface that those use."""

import os
from abc import abstractmethod
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import cast

from textual import events

from console.model.results.checklist import Checklist
from console.model.session.session_api import RefusedError
from console.model.session.tasks import Task, TaskPlan
from console.model.view import DrillEntry
from console.ui.base_app import BaseApp
from console.ui.intent_runner import IntentRunner
from console.ui.keys import Where, build_bindings
from console.ui.terminal.arrival import Question
from console.ui.widgets.listing import Listing
lazy from console.ui.overlays.command import CommandPrompt, FilterPrompt
lazy from console.ui.overlays.revert import ArmPrompt
lazy from console.ui.screen_copies import save_screenshot

from .frame import FramedScreen


class ScreenApp(BaseApp, inherit_bindings=False):
    """The app interface used by screens and commands. `ConsoleApp` implements the navigation methods."""

    operator: IntentRunner
    screenshot_dir: Path
    _is_click_blocked = False

    async def on_event(self, event: events.Event) -> None:
        """Drop both halves of a click behind a dialog."""
        if isinstance(event, events.MouseDown | events.MouseUp) and not event.is_forwarded:
            if isinstance(event, events.MouseDown):
                self._is_click_blocked = self.current.is_behind_dialog(event.x, event.y)
            if self._is_click_blocked:
                return
        await super().on_event(event)

    @property
    def current(self) -> ConsoleScreen:
        return cast(ConsoleScreen, self.screen)

    @property
    def posed_question(self) -> Question | None:
        return self.current.posed_question

    def refresh_chrome(self) -> None:
        self.current.refresh_chrome()

    @abstractmethod
    def connect(self) -> None:
        """Connect to the session, unless already connected."""

    @abstractmethod
    def show_screen(self, name: str, initial_row: str = "") -> None:
        """Open a screen by name."""

    @abstractmethod
    def show_help(self, places: tuple[Where, ...]) -> None:
        """Open the help screen for the given key scopes."""

    @abstractmethod
    def show_details(self, component: str, *, only_log: bool = False) -> None:
        """Open the details screen for a component, or only its log."""

    @abstractmethod
    def tick(self) -> None:
        """Draw the latest view if it has changed."""

    @abstractmethod
    def show_tasks(
        self, task: Task, rerun: Checklist | None = None, *, is_confirmed: bool = False, is_quick: bool = False
    ) -> None:
        """Open the task launcher. The arguments are those of `TasksScreen`."""

    @abstractmethod
    def show_results(self, checklist: Checklist, scenario: str = "") -> None:
        """Open the result of one scenario, or by default the test's summary."""

    @abstractmethod
    def quit_and_run(self, arguments: Sequence[str]) -> None:
        """Close this console, and then run another of its commands in the terminal."""

    @abstractmethod
    async def show_dashboard(self) -> ConsoleScreen:
        """Close every other screen."""

    @abstractmethod
    async def show_stores(self) -> None:
        """Show the stores in full screen."""

    @abstractmethod
    def open_search(self, question: str) -> None:
        """Open the search screen with the results for `question`."""

    @abstractmethod
    def ask_advisor(self, question: str) -> None:
        """Show the advisor's answer to a question."""

    @abstractmethod
    def start_drill(self, name: str) -> None:
        """Close this console and open a drill."""

    @abstractmethod
    def list_drills(self) -> tuple[DrillEntry, ...]:
        """Return the available drills."""


class ConsoleScreen(FramedScreen, inherit_bindings=False):
    """Base class for all screens. It adds the actions that they share."""

    BINDINGS = build_bindings(Where.SCREEN)

    @property
    def console(self) -> ScreenApp:
        return cast(ScreenApp, self.app)

    def action_back(self) -> None:
        if not self.console.operator.cancel_diagnosis():
            self.go_back()

    def action_quit_soft(self) -> None:
        self.console.operator.quit()

    def action_help(self) -> None:
        self.console.show_help(self.list_places())

    async def action_command(self) -> None:
        await self.open_overlay(CommandPrompt())

    async def action_search(self) -> None:
        await self.open_overlay(CommandPrompt("search "))

    async def action_ask(self) -> None:
        await self.open_overlay(CommandPrompt("ask "))

    async def action_filter(self) -> None:
        await self.open_overlay(FilterPrompt(self.get_filter()))

    def action_diagnose(self) -> None:
        self.console.operator.diagnose()

    def action_load(self) -> None:
        self.console.operator.toggle_load()

    def action_check(self) -> None:
        self.console.operator.control_check("")

    async def action_arm(self) -> None:
        await self.open_overlay(ArmPrompt())

    def action_experiments(self) -> None:
        """Open the experiments screen. This is a separate action so that `RunScreen` can override it."""
        self.console.show_screen("experiments")

    def action_rerun(self) -> None:
        """Rerun the failures. A stored test may be from another cluster, so its plan needs a new confirmation."""
        checklist = self.checklist
        latest = self.view.checklist
        if checklist is None or checklist.task is None:
            return
        if plan := checklist.plan_simulated_rerun():
            self.load_in_background(partial(self._rerun_on_simulator, plan), "rerun")
        else:
            is_latest = latest is not None and latest.id == checklist.id and not checklist.is_background
            self.console.show_tasks(checklist.task, checklist, is_confirmed=is_latest)

    async def _rerun_on_simulator(self, plan: TaskPlan) -> None:
        if (live := self.console.live) is not None:
            try:
                await live.launcher.rerun(plan)
            except RefusedError as error:
                self.console.show_notice(str(error), "warn")
            else:
                self.show_started_task()

    def show_started_task(self) -> None:
        """Return to the dashboard, which follows the task."""
        self.console.clear_notice()
        if len(self.app.screen_stack) > 1:
            self.console.call_later(self.console.show_dashboard)
        self.console.tick()  # The next key must already find the task running.

    def action_stop_test(self) -> None:
        if (live := self.console.live) is not None:
            live.launcher.stop("you stopped the test")

    def action_fast_forward(self) -> None:
        if (live := self.console.live) is not None:
            live.launcher.fast_forward()

    def action_show_screen(self, name: str) -> None:
        self.console.show_screen(name)

    def action_other_list(self) -> None:
        self.focus_next(Listing)

    def action_screenshot(self) -> None:
        self.console.show_notice(*save_screenshot(self.app, self.console.screenshot_dir))

    def action_theme(self) -> None:
        self.console.switch_theme()

    def action_suspend(self) -> None:
        if os.getpgrp() == os.getsid(0):  # Without a shell, the console could not be resumed.
            self.console.show_notice("cannot suspend: the console was not started from a shell", "warn")
        else:
            self.app.action_suspend_process()

    def on_header_kill_pressed(self) -> None:
        self.console.operator.pull_kill_switch()
