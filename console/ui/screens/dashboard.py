"""The dashboard: five panes and the event strip on one screen."""

from __future__ import annotations

from dataclasses import replace

from textual import events, on
from textual.app import ComposeResult
from textual.layout import Layout
from textual.timer import Timer
from textual.widget import Widget

from console.model.component import natural_sort_key
from console.model.view import Sight, View
from console.ui.keys import Key, Where, build_bindings, list_keys
from console.ui.layout import LayoutInput, PaneLayout, can_open_pane, choose_strip_height, is_wide
from console.ui.panes.base import Pane
from console.ui.panes.diagnosis import DiagnosisView
from console.ui.panes.faults import Faults, count_fault_rows
from console.ui.panes.strip import Strip
from console.ui.panes.throughput import Throughput
from console.ui.panes.timer import DetectionTimer
from console.ui.panes.topology import Topology
from console.ui.widgets.listing import Listing

from .base import ConsoleScreen
from .kinds import PlayableScreen

ONCE_MORE = "esc again ends the demo"
ONCE_MORE_S = 3.0


def _summarize_for_layout(view: View) -> tuple[int, ...]:
    """Return everything in a view that the layout depends on."""
    cluster = view.cluster
    components = len(cluster.stores), len(cluster.members), len(cluster.instances), len(cluster.sql_servers)
    return *components, count_fault_rows(view), view.diagnosis is None


class Panes(Widget):
    """The container of the five panes."""

    def __init__(self, arrangement: Layout, *panes: Pane) -> None:
        super().__init__(*panes)
        self._arrangement = arrangement

    @property
    def layout(self) -> Layout:
        """The console's own layout in place of those that style sheets can name."""
        return self._arrangement


class Dashboard(PlayableScreen, inherit_bindings=False):
    """The main screen, which shows the whole cluster and starts every action."""

    # Replay and demo come first: without a record or a chapter, their keys have another meaning.
    BINDINGS = [
        *build_bindings(Where.DEMO),
        *build_bindings(Where.REPLAY),
        *build_bindings(Where.FAILED),
        *build_bindings(Where.DASHBOARD),
        *build_bindings(Where.SCREEN),
    ]

    def __init__(self) -> None:
        super().__init__()
        self.open_pane = 0  # the pane that is open in the accordion and had the focus last
        self.zoomed = False
        self._abort_timer: Timer | None = None  # runs while a second `esc` would end the demo

    # composing

    def compose_body(self) -> ComposeResult:
        self.topology = Topology(id="topology")
        self.panes: tuple[Pane, ...] = (
            self.topology,
            Throughput(id="throughput"),
            Faults(id="faults"),
            DetectionTimer(self.console.get_session_time, id="timer"),
            DiagnosisView(id="diagnosis"),
        )
        for pane in self.panes:
            pane.data_bind(ConsoleScreen.view)
        yield Panes(PaneLayout(self.build_layout_input), *self.panes)
        yield Strip(id="strip").data_bind(ConsoleScreen.view)

    def set_up(self) -> None:
        self.panes[self.open_pane].focus()

    def build_layout_input(self) -> LayoutInput:
        """Return the input of the layout besides the size."""
        view = self.view
        topology_rows = self.topology.count_wanted_rows()
        return LayoutInput(
            self.open_pane, self.zoomed, topology_rows, count_fault_rows(view), view.diagnosis is not None
        )

    def on_resize(self, event: events.Resize) -> None:
        self.query_one(Strip).styles.height = choose_strip_height(event.size.height)
        self.call_after_refresh(self.refresh_chrome)  # the size decides whether `enter` opens a pane

    def watch_view(self, old: View, new: View) -> None:
        super().watch_view(old, new)
        if _summarize_for_layout(old) != _summarize_for_layout(new):
            self.call_after_refresh(self.refresh_layout)
        if new.sight is not old.sight:
            self.call_after_refresh(self._open_sight)

    def _open_sight(self) -> None:
        """Open the pane or screen that a chapter talks about; under a dialog, once that closes."""
        sight = self.view.sight
        if sight is not None and sight in (Sight.REGIONS, Sight.CONSISTENCY) and self.is_current:
            self.console.show_screen(sight)
        elif (pane := next((p for p in self.panes if p.id == sight), None)) is not None:
            self.focus_behind_overlay(pane)

    def refresh_layout(self) -> None:
        """Lay the panes out again. A child asks for it, because only that makes its parent arrange again."""
        self.topology.refresh(layout=True)

    # current pane and target

    @property
    def pane(self) -> Pane:
        """The pane that has the focus, or had it last."""
        return self.panes[self.open_pane]

    @property
    def folded(self) -> bool:
        """True if every pane is one line, because the screen has no room for an open one."""
        return not (self.zoomed or is_wide(self.size) or can_open_pane(self.query_one(Panes).size.height))

    @property
    def target(self) -> str:
        """The component that is selected in the topology."""
        return self.topology.cursor

    def list_places(self) -> tuple[Where, ...]:
        own = {0: Where.TOPOLOGY, 2: Where.FAULTS, 4: Where.DIAGNOSIS}.get(self.open_pane) if not self.folded else None
        places = list(self.list_playing_places())
        if own is not None:
            places.append(own)
        if self.console.failure:
            places.append(Where.FAILED)
        return (*places, Where.DASHBOARD, Where.SCREEN, Where.LIST)

    def footer_keys(self) -> list[tuple[Key, bool]]:
        """Return the keys for the footer. In a drill the key for the next chapter buys a hint, and says so."""
        keys = super().footer_keys()
        if self.view.drill is None or self.overlay is not None:
            return keys
        hint = next(key.label for key in list_keys(Where.DRILL) if key.action == "next")
        return [(replace(key, label=hint) if key.action == "next" else key, works) for key, works in keys]

    def on_descendant_focus(self) -> None:
        focused = self.focused
        if isinstance(focused, Pane):
            index = self.panes.index(focused)
            if index != self.open_pane:
                self.open_pane = index
                if self.zoomed or not is_wide(self.size) or count_fault_rows(self.view):
                    self.refresh_layout()
            if self.overlay is not None:  # a click beside a dialog closes it
                self.close_overlay()

    # filter

    def get_filter(self) -> str:
        return self.pane.filter_text if self._filters_pane else self.query_one(Strip).filter_text

    @property
    def _filters_pane(self) -> bool:
        return isinstance(self.pane, (Topology, Faults))

    def set_filter(self, wanted: str) -> None:
        """Filter the rows of Topology or Faults; with another pane in focus, filter the event strip."""
        if isinstance(self.pane, (Topology, Faults)):
            self.pane.set_filter(wanted)
        else:
            self.query_one(Strip).set_filter(wanted)

    def go_back(self) -> None:
        """Clear a filter, then end the zoom; the dashboard itself stays open."""
        if self.get_filter():
            self.set_filter("")
        elif self.zoomed:
            self.action_zoom()

    # messages of panes

    @on(Listing.Chosen)
    async def _open_chosen(self, message: Listing.Chosen) -> None:
        message.stop()
        pane = message.listing
        if isinstance(pane, Topology):
            self.console.show_details(message.key)
        elif isinstance(pane, Faults):
            await self._open_chosen_fault(pane)

    async def _open_chosen_fault(self, pane: Faults) -> None:
        injection = next((i for i in self.view.active if i.id == pane.injection), None)
        if injection is not None:
            self.console.show_details(injection.targets[0].service if injection.targets else injection.component)
        elif pane.kind and self.console.read_only:
            self.console.show_notice(self.console.read_only_message, "warn")
        elif pane.kind:
            await self.action_inject()

    @on(Listing.Moved)
    def _ignore_move(self, message: Listing.Moved) -> None:
        message.stop()

    # actions

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        if action == "retry":
            return bool(self.console.failure)
        if action == "regions":
            return not self.console.failure
        if action == "unfold":
            return self.folded
        return super().check_action(action, parameters)

    async def action_inject(self) -> None:
        """Inject into the selected target; with the catalogue in focus, inject the selected kind."""
        from console.ui.overlays.inject import KindPicker, TargetPicker, can_inject
        from console.ui.overlays.preview import PreviewForm

        kind = self.pane.kind if isinstance(self.pane, Faults) else ""
        entry = next((e for e in self.view.faults if e.fault.kind == kind), None)
        if not self.console.connected:
            self.console.show_notice("not connected yet", "warn")
        elif entry is not None and not entry.availability.ok:
            self.console.show_notice(f"{kind} cannot work here: {entry.availability.reason}", "warn")
        elif entry is not None and can_inject(self.view, entry.fault, self.target):
            fault = entry.fault
            await self.open_overlay(PreviewForm(fault, self.target, build_previous=lambda: TargetPicker(fault)))
        elif entry is not None:
            await self.open_overlay(TargetPicker(entry.fault))
        elif self.target:
            await self.open_overlay(KindPicker(self.target))
        else:
            self.console.show_notice("no target yet: wait until stores and PD members appear in the topology", "warn")

    def action_pane(self, number: int) -> None:
        self.panes[number - 1].focus()
        if self.folded:
            self.action_zoom()

    def action_unfold(self) -> None:
        self.action_zoom()

    def action_next_pane(self) -> None:
        self.panes[(self.open_pane + 1) % len(self.panes)].focus()

    def action_prev_pane(self) -> None:
        self.panes[(self.open_pane - 1) % len(self.panes)].focus()

    def action_pane_left(self) -> None:
        self._focus_neighbour({3: 0, 4: 1} if count_fault_rows(self.view) else {1: 0, 3: 2, 4: 2})

    def action_pane_right(self) -> None:
        self._focus_neighbour({0: 3, 1: 4, 2: 4} if count_fault_rows(self.view) else {0: 1, 2: 4})

    def _focus_neighbour(self, neighbours: dict[int, int]) -> None:
        if is_wide(self.size) and not self.zoomed and self.open_pane in neighbours:
            self.panes[neighbours[self.open_pane]].focus()

    def action_retry(self) -> None:
        self.console.connect()

    def action_regions(self) -> None:
        self.console.show_screen("regions")

    def zoom_stores(self) -> None:
        """Show Topology on the whole screen, with a store selected."""
        self.set_focus(self.topology)
        if self.target not in self.view.cluster.stores:
            self.topology.select_row(min(self.view.cluster.stores, key=natural_sort_key, default=""))
        if not self.zoomed:
            self.action_zoom()

    def action_zoom(self) -> None:
        self.zoomed = not self.zoomed
        self.query_one(Strip).display = not self.zoomed
        self.refresh_layout()
        self.call_after_refresh(self.refresh_chrome)

    def action_abort(self) -> None:
        """Cancel a diagnosis, clear a filter or end a zoom first; otherwise the second press ends the demo."""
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
        """Forget the first press of `esc`."""
        if self._abort_timer is not None:
            self._abort_timer.stop()
        self._abort_timer = None
        if self.console.notice[0] == ONCE_MORE:
            self.console.clear_notice()
