"""The dashboard: the panes and the event strip on one screen."""

from textual import on
from textual.app import ComposeResult
from textual.layout import Layout
from textual.timer import Timer
from textual.widget import Widget

from console.model.component import natural_sort_key
from console.model.results.checklist import Checklist
from console.model.session.tasks import Task
from console.model.view import ChapterFocus, View
from console.ui.keys import Key, Where, build_bindings, list_keys
from console.ui.layout import COMPACT_SCREEN, AppsForm, LayoutInput, PaneLayout, has_size
from console.ui.messages import RevertRequested
from console.ui.panes.apps import Apps, choose_apps_form
from console.ui.panes.base import Pane
from console.ui.panes.checklist import ChecklistPane
from console.ui.panes.diagnosis import DiagnosisView
from console.ui.panes.faults import Faults, describe_nothing_to_revert, list_shown_injections
from console.ui.panes.strip import Strip
from console.ui.panes.throughput import Throughput
from console.ui.panes.timer import DetectionTimer
from console.ui.panes.topology import Topology
from console.ui.terminal.error_boundary import ErrorBoundary
from console.ui.widgets.listing import Listing
from console.util.structs import replace
lazy from console.ui.overlays.inject import KindPicker
lazy from console.ui.screen_copies import save_card

from .base import ConsoleScreen
from .kinds import PlayableScreen

ONCE_MORE = "esc again ends the demo"
ONCE_MORE_S = 3.0
_SCOPE_BY_PANE_INDEX = {0: Where.TOPOLOGY, 2: Where.FAULTS, 4: Where.DIAGNOSIS}  # Indexes into `Dashboard.panes`.


class Panes(ErrorBoundary):
    """The container of the panes and the timeline."""

    def __init__(self, arrangement: Layout, *panes: Widget) -> None:
        super().__init__(*panes)
        self._arrangement = arrangement

    @property
    def layout(self) -> Layout:
        """The custom pane layout, which cannot be selected from a style sheet."""
        return self._arrangement


class Dashboard(PlayableScreen, inherit_bindings=False):
    """The main screen, with the panes and the event strip. Faults are injected and reverted from here."""

    HAS_STATUS = True
    # Demo and replay bindings come first. When they are inactive, their keys fall through to the later bindings.
    BINDINGS = [
        *build_bindings(Where.DEMO),
        *build_bindings(Where.REPLAY),
        *build_bindings(Where.DISCONNECTED),
        *build_bindings(Where.TEST),
        *build_bindings(Where.DASHBOARD),
        *build_bindings(Where.SCREEN),
    ]

    def __init__(self) -> None:
        super().__init__()
        self.open_pane = 0  # Index of the last focused pane, which the accordion layout expands.
        self.zoomed = False
        self._has_checklist = False
        self._apps_form = AppsForm.ABSENT
        self._latest_test = ""  # The ID of the last test whose checklist was opened.
        self._shown_result = ""  # The ID of the last test whose result screen was opened.
        self._abort_timer: Timer | None = None  # Runs while a second `esc` would end the demo.

    # Composition

    def compose_body(self) -> ComposeResult:
        self.topology = Topology(id="topology")
        self.faults = Faults(id="faults")
        self.diagnosis = DiagnosisView(id="diagnosis")
        self._apps_pane = Apps(id="apps")
        self._checklist_pane = ChecklistPane(id="checklist")
        self._checklist_pane.display = False
        self._all_panes: tuple[Pane, ...] = (
            self.topology,
            Throughput(id="throughput"),
            self.faults,
            self._checklist_pane,
            DetectionTimer(id="timer"),
            self.diagnosis,
            self._apps_pane,
        )
        for pane in self._all_panes:
            pane.data_bind(ConsoleScreen.view)
        layout = PaneLayout(self._read_layout_input)
        yield Panes(layout, *self._all_panes, Strip(id="strip").data_bind(ConsoleScreen.view))

    def _read_layout_input(self) -> LayoutInput:
        return LayoutInput(self.open_pane, self.zoomed, self._has_checklist, self.view.focus, self._apps_form)

    def set_up(self) -> None:
        self.focus_behind_overlay(self.pane)

    def on_resize(self) -> None:  # type: ignore[override]
        self.call_after_refresh(self.refresh_chrome)  # The size determines whether `enter` expands a pane.

    def watch_view(self, old: View, new: View) -> None:
        super().watch_view(old, new)
        if new.focus is not old.focus:
            self.call_after_refresh(self._show_chapter_focus)
        self._follow_apps(new)
        self._follow_test(new)

    def _follow_apps(self, new: View) -> None:
        """Resize the Apps pane. It can also disappear, for example when a replay is rewound."""
        form = choose_apps_form(new)
        if form is self._apps_form:
            return
        if form is AppsForm.ABSENT and self.pane is self._apps_pane:
            self.open_pane = self.panes.index(self.topology)
            self.focus_behind_overlay(self.pane)
        self._apps_form = form
        self.refresh_layout()
        self.call_after_refresh(self.refresh_chrome)

    def _follow_test(self, new: View) -> None:
        """Show the checklist when a test starts, and its summary when it ends. A later fault needs the Faults pane."""
        if new.checklist is None:
            return
        is_background = new.checklist.is_background
        if new.checklist.id != self._latest_test:
            self._latest_test = new.checklist.id
            self._set_checklist_shown(is_shown=not is_background)
        elif self._has_checklist and (is_background or (new.active and not new.is_testing)):
            self._set_checklist_shown(is_shown=False)
        is_unseen = (is_background or not new.is_testing) and self._shown_result != new.checklist.id
        if (is_unseen or new.is_hidden_by_task) and self.overlay is None and self.is_current:
            self._shown_result = new.checklist.id
            self.console.show_results(new.checklist)

    def _set_checklist_shown(self, *, is_shown: bool) -> None:
        if self.zoomed:
            self.action_zoom()
        self._has_checklist = is_shown
        self._checklist_pane.display = is_shown
        self.faults.display = not is_shown
        self.open_pane = self.panes.index(self._checklist_pane if is_shown else self.topology)
        self.focus_behind_overlay(self.pane)
        self.refresh_layout()
        self.call_after_refresh(self.refresh_chrome)  # Until it has a size, the pane counts as collapsed.

    def _show_chapter_focus(self) -> None:
        """Open the summary or focus the pane that the current demo chapter refers to.

        If a dialog is open, the pane gets focus when the dialog closes.
        """
        focus = self.view.focus
        self.refresh_layout()
        if focus is ChapterFocus.CARD and self.is_current:
            self.console.show_screen(focus)
            return
        for pane in self.panes:
            if pane.id == focus:
                self.focus_behind_overlay(pane)
                return

    def action_next(self) -> None:
        """Advance the demo. If the current chapter is the session summary, also open the summary screen.

        Otherwise, a key pressed before that screen has opened would skip the summary.
        """
        session = self.console.session
        is_ending = session is not None and session.view().focus is ChapterFocus.CARD
        super().action_next()
        if is_ending:
            self.console.show_screen(ChapterFocus.CARD)

    def refresh_layout(self) -> None:
        """Recompute the pane layout. Textual rearranges a container only when one of its children requests it."""
        self.topology.refresh(layout=True)

    # Current pane and target

    @property
    def panes(self) -> tuple[Pane, ...]:
        """The displayed panes, in the order of their numbers."""
        hidden: list[Pane] = [self.faults if self._has_checklist else self._checklist_pane]
        if self._apps_form is AppsForm.ABSENT:
            hidden.append(self._apps_pane)
        return tuple(pane for pane in self._all_panes if pane not in hidden)

    @property
    def checklist(self) -> Checklist | None:
        return self.view.checklist if self._has_checklist else None

    @property
    def pane(self) -> Pane:
        """The focused or most recently focused pane."""
        return self.panes[self.open_pane]

    @property
    def folded(self) -> bool:
        """Whether the focused pane is collapsed to one line, in which case `enter` opens it in full screen."""
        return not self.zoomed and self.pane.collapsed

    @property
    def target(self) -> str:
        """The component selected in the Topology pane."""
        return self.topology.cursor

    def find_subject(self) -> None:
        return None

    def list_places(self) -> tuple[Where, ...]:
        pane_scope = None if self.folded else _SCOPE_BY_PANE_INDEX.get(self.open_pane)
        places = list(self.list_playing_places())
        if pane_scope is not None:
            places.append(Where.CHECKLIST if self.pane is self._checklist_pane else pane_scope)
        if self._has_checklist:
            places.append(Where.TEST)
        if self.console.failure:
            places.append(Where.DISCONNECTED)
        return (*places, Where.DASHBOARD, Where.SCREEN, Where.LIST)

    def footer_keys(self) -> list[tuple[Key, bool]]:
        """Label the next-chapter key as a hint during a drill."""
        keys = super().footer_keys()
        if self.view.drill is None or self.overlay is not None:
            return keys

        drill_labels = [key.label for key in list_keys(Where.DRILL) if key.action == "next"]
        for index, (key, enabled) in enumerate(keys):
            if key.action == "next":
                keys[index] = (replace(key, label=drill_labels[0]), enabled)
        return keys

    def on_descendant_focus(self) -> None:
        focused = self.focused
        if focused in self.panes:
            index = self.panes.index(focused)
            if index != self.open_pane:
                self.open_pane = index
                if self.zoomed or not has_size(self.size, COMPACT_SCREEN):
                    self.refresh_layout()
                    self.call_after_refresh(self.refresh_chrome)

    # Filtering

    def get_filter(self) -> str:
        return self.pane.filter_text if self._filters_pane else self.query_one(Strip).filter_text

    @property
    def _filters_pane(self) -> bool:
        return isinstance(self.pane, (Topology, Faults, Apps))

    def set_filter(self, wanted: str) -> None:
        """Filter the Topology, Faults or Apps pane if it has focus, or else the event strip."""
        if self._filters_pane:
            self.pane.set_filter(wanted)
        else:
            self.query_one(Strip).set_filter(wanted)

    def go_back(self) -> None:
        """Clear the filter if there is one, or else exit full screen, or else close a finished test."""
        if self.get_filter():
            self.set_filter("")
        elif self.zoomed:
            self.action_zoom()
        elif self._has_checklist and not self.view.is_testing:
            self._set_checklist_shown(is_shown=False)

    # Pane messages

    @on(Listing.Chosen)
    async def _open_chosen(self, message: Listing.Chosen) -> None:
        message.stop()
        pane = message.listing
        if isinstance(pane, Topology):
            self.console.show_details(message.key)
        elif isinstance(pane, Faults):
            await self._open_chosen_fault(pane)
        elif pane is self._checklist_pane and self.checklist is not None:
            self.console.show_results(self.checklist, message.key)

    async def _open_chosen_fault(self, pane: Faults) -> None:
        for injection in self.view.active:
            if injection.id == pane.injection:
                self.console.show_details(injection.targets[0].service if injection.targets else injection.component)
                return
        if self.console.read_only:
            self.console.show_notice(self.console.disabled_key_message, "warn")
        else:
            await self.action_inject()

    @on(Listing.Moved)
    def _ignore_move(self, message: Listing.Moved) -> None:
        message.stop()

    # Actions

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        if action == "retry":
            return bool(self.console.failure)
        if action == "regions":
            return not self.console.failure
        if action == "unfold":
            return self.folded
        return super().check_action(action, parameters)

    async def action_inject(self) -> None:
        """Open the fault picker for the selected target."""
        if not self.console.connected:
            self.console.show_notice("not connected yet", "warn")
        elif self.target:
            await self.open_overlay(KindPicker(self.target))
        else:
            self.console.show_notice("no targets yet: wait for stores and PD members to appear", "warn")

    def action_tasks(self) -> None:
        if self.view.background_task is None:
            self.console.show_tasks(Task.CLUSTER_TEST, is_quick=True)
        else:
            self.console.show_results(self.view.background_task)

    def action_undo(self) -> None:
        """Revert the only active fault.

        If there are several, show the Faults pane first, then revert the selected one.
        """
        if not self.view.active:
            self.console.show_notice(describe_nothing_to_revert(self.view), "info")
            return
        shown_injections = list_shown_injections(self.view)
        if len(shown_injections) == 1:
            injection, _ = shown_injections[0]
            self.post_message(RevertRequested(injection.id))
        elif self._has_checklist:
            self.console.show_notice("multiple active faults: use :revert TARGET, or ctrl+r for all", "info")
        elif self.pane is self.faults and not self.folded:
            self.post_message(RevertRequested(self.faults.injection))
        else:
            self._show_pane(self.faults)
            self.console.show_notice("multiple active faults: select with j/k, revert with x", "info")

    def action_table(self) -> None:
        self.topology.toggle_table()
        self._show_pane(self.topology)

    def action_evidence(self) -> None:
        """Toggle the full-screen Diagnosis pane. If another pane is in full screen, switch to Diagnosis instead."""
        is_shown = self.zoomed and self.pane is self.diagnosis
        self._show_pane(self.diagnosis)
        if is_shown or not self.zoomed:
            self.action_zoom()

    def action_card(self) -> None:
        self.console.show_notice(*save_card(self.console.view, self.console.screenshot_dir))

    def _show_pane(self, pane: Pane) -> None:
        """Focus a pane, switching to full screen if the layout gives it only one line."""
        is_one_line = pane.collapsed and not self.zoomed and has_size(self.size, COMPACT_SCREEN)
        self.open_pane = self.panes.index(pane)
        self.set_focus(pane)
        if is_one_line:
            self.action_zoom()
        self.refresh_layout()

    def action_pane(self, number: int) -> None:
        if number > len(self.panes):
            self.console.show_notice("no SQL apps to show", "info")
            return
        is_all_folded = all(pane.collapsed for pane in self.panes)
        self.panes[number - 1].focus()
        if is_all_folded:
            self.action_zoom()

    def action_unfold(self) -> None:
        self.action_zoom()

    def action_next_pane(self) -> None:
        self.panes[(self.open_pane + 1) % len(self.panes)].focus()

    def action_prev_pane(self) -> None:
        self.panes[(self.open_pane - 1) % len(self.panes)].focus()

    def action_pane_left(self) -> None:
        self._focus_neighbour(self.topology)

    def action_pane_right(self) -> None:
        self._focus_neighbour(self.diagnosis)

    def _focus_neighbour(self, pane: Pane) -> None:
        if has_size(self.size, COMPACT_SCREEN) and not self.zoomed:
            pane.focus()

    def action_retry(self) -> None:
        self.console.connect()

    def action_regions(self) -> None:
        self.console.show_screen("regions")

    def zoom_stores(self) -> None:
        """Show the Topology table in full screen, with a store selected."""
        if not self.topology.is_table_requested:
            self.topology.toggle_table()
        self.set_focus(self.topology)
        if self.target not in self.view.cluster.stores:
            self.topology.select_row(min(self.view.cluster.stores, key=natural_sort_key, default=""))
        if not self.zoomed:
            self.action_zoom()

    def action_zoom(self) -> None:
        self.zoomed = not self.zoomed
        self.diagnosis.shows_evidence = self.zoomed
        self.refresh_layout()
        self.call_after_refresh(self.refresh_chrome)

    def action_abort(self) -> None:
        """Handle `esc` in a demo: cancel a diagnosis, clear a filter or exit full screen. Two presses end the demo."""
        if self.console.operator.cancel_diagnosis():
            return
        if self.get_filter() or self.zoomed:
            self.go_back()
        elif self._abort_timer is None:
            self.console.show_notice(ONCE_MORE, "warn")
            self._abort_timer = self.set_timer(ONCE_MORE_S, self._forget_abort)
        else:
            self._forget_abort()
            self.console.operator.abort_demo()

    def _forget_abort(self) -> None:
        """Reset the pending demo abort, so that two `esc` presses are needed again."""
        if self._abort_timer is not None:
            self._abort_timer.stop()
        self._abort_timer = None
        if self.console.notice[0] == ONCE_MORE:
            self.console.clear_notice()
