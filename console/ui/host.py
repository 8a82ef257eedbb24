"""The interface of the app for screens and dialogs, so that the app may import them all, and its view at the start."""

from __future__ import annotations

import time
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

from console.model.cluster import Cluster
from console.model.consistency import CheckRequest
from console.model.session_api import Capabilities, SessionApi
from console.model.view import DrillEntry, Mode, View

from .keys import Key, Where


def build_blank_view(starting: str, mode: Mode = Mode.SIMULATED) -> View:
    """Return a view without any observation.

    Args:
        starting: What the console waits for.
    """
    return View(seq=-1, now=0.0, wall=time.time(), mode=mode, project="", cluster=Cluster(), starting=starting)


BLANK_VIEW = build_blank_view("the console")


class OperatorActions(Protocol):
    """The operator's intents that need at most a word."""

    def pull_kill_switch(self) -> None:
        """Revert everything at once, from any screen."""

    def quit(self) -> None:
        """Revert everything, close the session and exit."""

    def detach(self) -> None:
        """Exit without reverting: injected faults stay until they expire."""

    def control_load(self, words: str) -> None:
        """Act on the words of `:load`."""

    def toggle_load(self) -> None:
        """Start or stop the workload."""

    def control_check(self, word: str) -> None:
        """Act on the consistency check by a word of `:check`; without one, show it, or offer to start it."""

    def start_check(self, request: CheckRequest) -> None:
        """Start the consistency check."""

    def diagnose(self, incident: str = "") -> None:
        """Request a diagnosis now."""

    def cancel_diagnosis(self) -> bool:
        """Cancel a streaming diagnosis. Returns False if none is streaming."""
        ...

    def run_deciding_test(self) -> None:
        """Run the test that decides between two explanations."""

    def arm(self, reason: str) -> None:
        """Allow injections again."""

    def revert_named(self, name: str) -> None:
        """Revert the injection with this id, or all on this target; an empty name reverts everything."""

    def abort_demo(self) -> None:
        """End a demo early."""


class Console(Capabilities, Protocol):
    """The app, as screens and dialogs use it. For timers, workers and focus they use Textual's own `app`."""

    @property
    def session(self) -> SessionApi | None:
        """The session, once the app has one."""

    @property
    def view(self) -> View:
        """The newest view."""
        ...

    @property
    def operator(self) -> OperatorActions:
        """The object that carries out the operator's intents."""
        ...

    @property
    def connected(self) -> bool:
        """True once the app has a session."""
        ...

    @property
    def failure(self) -> str:
        """The reason why there is no session; empty if there is one."""
        ...

    @property
    def notice(self) -> tuple[str, str]:
        """The message in place of the keys, and its tone."""
        ...

    @property
    def read_only(self) -> bool:
        """True where no fault may be injected."""
        ...

    @property
    def read_only_message(self) -> str:
        """The message for an operator who presses a fault key in read-only mode."""
        ...

    @property
    def keymap(self) -> Mapping[str, str]:
        """The user's own keys by action id."""
        ...

    @property
    def screenshot_dir(self) -> Path:
        """The folder for screenshots."""
        ...

    @property
    def copied_file(self) -> Path | None:
        """The file that also receives copied text, if any."""

    def copy_marked(self) -> bool:
        """Copy what is marked on the screen, and unmark it. Returns False if nothing is marked."""
        ...

    def is_key_enabled(self, key: Key) -> bool:
        """Return whether a key works: in read-only mode those that change the system do not."""
        ...

    def get_session_time(self) -> float:
        """Return the time of the session clock, which runs on between two views."""
        ...

    def show_notice(self, text: str, tone: str = "info", *, keep: bool = False) -> None:
        """Show one message in the footer: for some seconds by its tone, or with `keep` until the next one."""

    def clear_notice(self) -> None:
        """Show the keys in the footer again."""

    def connect(self) -> None:
        """Connect again after a failure."""

    def show_screen(self, name: str, initial_row: str = "") -> None:
        """Open a screen by its name, unless it is open.

        Args:
            initial_row: The ticket or run to select first.
        """

    def open_search(self, question: str) -> None:
        """Open the search screen with the results for these words."""

    def ask_advisor(self, question: str) -> None:
        """Ask the advisor. The question belongs to the ticket that is selected, if any."""

    def show_details(self, component: str, *, only_log: bool = False) -> None:
        """Show the details of one component, or its log on the whole screen."""

    async def show_stores(self) -> None:
        """Return to the dashboard, and show the stores on the whole screen."""

    def show_help(self, places: tuple[Where, ...]) -> None:
        """List every key that works in these places."""

    def list_drills(self) -> tuple[DrillEntry, ...]:
        """Return the drills that can be started, in the order of the learning path."""
        ...

    def start_drill(self, name: str) -> None:
        """Close this console, which reverts its faults, and open a drill in its place."""

    def switch_theme(self) -> None:
        """Switch to the next theme and save the choice."""

    def preview_theme(self, name: str) -> None:
        """Show a theme without saving the choice."""

    def exit_console(self) -> None:
        """Exit the app; the session is closed already."""
