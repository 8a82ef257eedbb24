"""The Topology pane, which shows the cluster as a map or as a table of states by source."""

from collections.abc import Sequence
from typing import NamedTuple

from textual import events
from textual.actions import SkipAction

from console.model.component import PLAIN_ROLES, Role, natural_sort_key
from console.model.health.component_status import Links, LinkState
from console.model.health.health_problems import find_health_problems
from console.model.health.membership import list_components
from console.model.servers.domains import Domain, DomainType
from console.model.servers.locations import list_domains
from console.monitor.impact.cluster_status import build_cluster_status
from console.ui.cluster_map.box_plan import plan_boxes
from console.ui.cluster_map.boxes import draw_boxes
from console.ui.cluster_map.canvas import INJECTED_MARK, LINK_MARKS, Canvas
from console.ui.cluster_map.endpoint import describe_endpoint
from console.ui.cluster_map.map_reader import MapReader
from console.ui.cluster_map.nodes import (
    FOLLOWER_CELL,
    HOT_CELL,
    LEADER_CELL,
    LOST_LEADER_CELL,
    MapContent,
)
from console.ui.cluster_map.stack import LABEL_ROWS, draw_stack
from console.ui.messages import Notice
from console.ui.source_labels import choose_status_glyph
from console.ui.styled_text import EMPTY_LINE, Line, Span, clean_text, join_parts, line, measure_width
from console.ui.widgets.listing import Row
from console.util.formatting import pluralize

from .topology_table import TopologyTable

TITLE_MARGIN = 4  # Border cells between the title and the status.
SEPARATOR_WIDTH = 3
MIN_LOAD_COLUMNS = 72  # Fits three boxes with their request rate and latency.
BODY_OFFSET = (2, 1)  # Offset of the body from the top left corner of the border.


class _MapInput(NamedTuple):
    """Everything that determines the drawn map."""

    content: MapContent
    columns: int
    rows: int


class Topology(TopologyTable):
    """Shows the cluster map, or the table if the operator toggles it or sets a filter."""

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002  (Textual's name)
        super().__init__(id=id)
        self._is_table_toggled_on = False
        self._has_user_selected = False
        self._map_content: MapContent | None = None  # None while the table is shown.
        self._domains: dict[str, Domain] = {}  # The selectable zones and hosts, by selector.
        self._canvas = Canvas(0, 0)
        self._drawn_input: _MapInput | None = None  # The map is redrawn only when this changes.
        self._drawn_rows: list[Row] = []

    @property
    def is_table_requested(self) -> bool:
        """Whether the operator has toggled the table on or set a filter."""
        return self._is_table_toggled_on or bool(self.filter_text)

    @property
    def is_map_shown(self) -> bool:
        """Whether `build_rows` last drew the map. Until a server is known, it draws the table even if not requested."""
        return self._map_content is not None

    def toggle_table(self) -> None:
        """Toggle between the map and the table, and clear the filter."""
        self._is_table_toggled_on = not self.is_table_requested
        self.set_filter("")
        self.scroll_to_cursor()

    def list_keys(self) -> list[str]:
        if not self.is_map_shown:
            return super().list_keys()
        return [name for tier in self._list_tiers() for name in tier]

    def _list_tiers(self) -> list[Sequence[str]]:
        cluster = self.view.cluster
        tiers: list[Sequence[str]] = [list_components(cluster, Role.PD, voters=False)]
        tiers.append(self._list_selectors(DomainType.ZONE))
        tiers += [list_components(cluster, role, voters=False) for role in (Role.STORE, *PLAIN_ROLES, Role.LOAD)]
        return [*tiers, self._list_selectors(DomainType.HOST)]  # Hosts come last, because there can be hundreds.

    def _list_selectors(self, domain_type: DomainType) -> list[str]:
        return [selector for selector, domain in self._domains.items() if domain.type is domain_type]

    def build_rows(self, columns: int) -> list[Row]:
        cluster = self.view.cluster
        has_servers = bool(cluster.stores or cluster.members)
        if self.is_table_requested or not has_servers:
            self._map_content = None
            if domain := self._domains.get(self.cursor):  # The table has only servers.
                self.cursor = min(domain.servers.intersection(cluster.stores) or domain.servers)
            return super().build_rows(columns)
        self._domains = {each.selector: each for each in list_domains(cluster)}
        rows = self.body_height
        # Hide the default selection in a demo, where it would draw attention to an unrelated store.
        hides_selection = self.view.is_presented and self.view.drill is None and not self._has_user_selected
        reader = MapReader(
            self.view,
            "" if hides_selection else self.cursor,
            domain=self._domains.get(self.cursor),
            shows_load=columns >= MIN_LOAD_COLUMNS,
        )
        self._map_content = reader.read_content(max(1, rows - LABEL_ROWS))

        map_input = _MapInput(self._map_content, columns, rows)
        if map_input != self._drawn_input:
            self._drawn_rows = self._draw_map(self._map_content, columns, rows)
            self._drawn_input = map_input
        return self._drawn_rows

    def _draw_map(self, content: MapContent, columns: int, rows: int) -> list[Row]:
        self._canvas = Canvas(columns, rows)
        plan = plan_boxes(content, columns, rows)
        if plan is None:
            draw_stack(self._canvas, content, rows)
        else:
            draw_boxes(self._canvas, content, plan)
        return [Row(row) for row in self._canvas.to_lines()]

    def move_cursor(self, rows: int) -> None:
        if rows != 0:
            self._has_user_selected = True
        names = self.list_keys()
        if not self.is_map_shown or self.cursor not in names:
            super().move_cursor(rows)
        else:
            index = names.index(self.cursor) + rows
            self.select_row(names[max(0, min(len(names) - 1, index))])

    def action_select_beside(self, step: int) -> None:
        """Move within a tier of the map. At its ends and in a replay, the dashboard handles the key."""
        if self.is_map_shown and self.view.playback is None:
            for tier in self._list_tiers():
                if self.cursor in tier and 0 <= tier.index(self.cursor) + step < len(tier):
                    self.move_cursor(step)
                    return
        raise SkipAction

    def action_choose(self) -> None:
        if domain := self._domains.get(self.cursor):
            servers = ", ".join(sorted(domain.servers, key=natural_sort_key))
            self.post_message(Notice(f"{domain.title}: {servers}", "info"))
        else:
            super().action_choose()

    def action_top(self) -> None:
        self.move_cursor(-len(self.list_keys()))

    def action_bottom(self) -> None:
        self.move_cursor(len(self.list_keys()))

    def select_row(self, key: str) -> bool:
        if not self.is_map_shown:
            return super().select_row(key)
        if key not in self.list_keys():
            return False
        self.place_cursor(key)
        self.rebuild()
        return True

    def on_click(self, event: events.Click) -> None:
        """Select the clicked component, zone or host. A double click opens its details."""
        name = self._canvas.find_name(event.x - BODY_OFFSET[0], event.y - BODY_OFFSET[1])
        if name:
            self._has_user_selected = True
        if not self.is_map_shown:
            return
        was_selected = self.select_row(name) or self.select_row(self._find_selector(name))
        if was_selected and event.chain > 1:
            self.action_choose()

    def _find_selector(self, box_title: str) -> str:
        for selector, domain in self._domains.items():
            if box_title in (domain.title, domain.name):
                return selector
        return ""

    # Border

    def build_status(self) -> Line:
        selected = line(("▸ ", "t"), (self.cursor, "t")) if self.is_map_shown and self.cursor else ()
        if domain := self._domains.get(self.cursor):
            selected = line((f" ▸ {clean_text(domain.title)} ", "chip-info"))
        hint = line(("↑↓", "key"), (" select", "dim")) if self.is_map_shown and self._domains else ()
        switch = line(("v", "key"), (" map" if self.is_table_requested else " table", "dim"))
        room = self.body_width - measure_width(self.build_heading()) - TITLE_MARGIN
        staleness = self.build_staleness()
        if measure_width(selected) + measure_width(staleness) + SEPARATOR_WIDTH > room:
            staleness = staleness[:1]  # Drop the reason.
        return join_parts([selected, staleness, switch, hint], room)

    def build_footer(self) -> Line:
        """Return problems that the map cannot show, followed by a legend for the visible markers."""
        content = self._map_content
        if content is None:
            return EMPTY_LINE
        parts = list[Line]()
        if content.leaderless:
            total = pluralize(self.view.cluster.region_list.total, "region")
            verb = "has" if content.leaderless == 1 else "have"
            text = f" {content.leaderless} of {total} {verb} no leader"
            if self.view.cluster.leader != build_cluster_status(self.view).pd_leader:  # PD cannot report new leaders.
                text = f" leader unknown for {content.leaderless} of {total}"
            parts.append(line(LOST_LEADER_CELL, (text, "bad")))
        elif not build_cluster_status(self.view).is_unknown:
            problems = find_health_problems(self.view.cluster)
            if problems:
                kind, component, text = problems[0]
                if len(f"▲ {text}") > self.body_width - 2:
                    text = ": ".join(filter(None, (component, kind.replace("-", " "))))
                parts.append(line(("▲ ", "warn"), (text, "t")))
        if (endpoint := describe_endpoint(self.view)) and endpoint.is_failing:
            parts.insert(0, endpoint.detail[:-1])  # Drop the address.
        parts += [line(glyph, (f" {word}", "dim")) for glyph, word in _list_legend(content)]
        return join_parts(parts, self.body_width - 2, ("  ", "t"))

    def build_summary(self) -> list[Line]:
        unhealthy_components = build_cluster_status(self.view).unhealthy_components
        unhealthy = [
            line(choose_status_glyph(each), f" {name} {each.word}") for name, each in unhealthy_components.items()
        ]
        return [self.build_staleness(), *unhealthy] if unhealthy else super().build_summary()


def _list_legend(content: MapContent) -> list[tuple[Span, str]]:
    """Return (marker, label) for each marker that is visible on the map."""
    link_states = set[LinkState]()
    for node in content.nodes:
        link_states.update(node.get_link_state(link) for link in Links)
    legend = [entry for state, entry in LINK_MARKS.items() if state in link_states]

    if any(HOT_CELL in node.cells for node in content.nodes):
        legend.append((HOT_CELL, "hot region"))
    if any(node.is_injected for node in content.nodes):
        legend.append((INJECTED_MARK, "injected"))
    shows_region_cells = any(node.cells and not node.is_group for node in content.nodes)
    if shows_region_cells:
        legend += [(LEADER_CELL, "leader"), (FOLLOWER_CELL, "follower")]
    elif any(node.listed_stores for node in content.nodes):
        legend.append((LEADER_CELL, "leader"))
    return legend
