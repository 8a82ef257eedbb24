"""Builds the cluster map content: a node per store or store group, labels for other servers, and the client status."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence

from msgspec import Struct

from console.impact.periods import ImpactType, Source
from console.model.application import ApplicationPhase
from console.model.cluster import Cluster
from console.model.component import Role, natural_sort_key
from console.model.domains import DomainType, normalize_domain_name
from console.model.health.cluster_status import ClusterStatus, build_cluster_status, evaluate_shown_regions
from console.model.health.component_health import (
    ComponentHealth,
    Condition,
    evaluate_components,
    list_components,
    list_plain_servers,
)
from console.model.health.component_status import UNSEEN, ComponentStatus, Links, LinkState
from console.model.health.region_health import FRESH_CHANGE_S, PeerState, RegionHealth, is_list_current
from console.model.locations import map_locations
from console.model.view import View
from console.model.vocabulary import FaultWord
from console.ui.formatting import format_count, round_to_two_digits
from console.ui.status_words import IMPACT_TONES, LoadState, find_load_state
from console.ui.styled_text import EMPTY_LINE, Line, Span, clean_text, cut, join_parts, line, measure_width
from console.ui.vantage_words import choose_status_glyph, choose_status_tone
from console.util.formatting import pluralize

from .canvas import INJECTED_MARK
from .server_load import describe_sql_load, describe_store_load

APPLICATION_TITLE = " application "
MAX_SINGLE_STORES = 6  # Above this count, stores are grouped by zone or host.
MAX_LISTED_STORES = 32  # Per group. No box is tall enough for more.
MAX_SORTED_BY_NAME = 8  # Larger groups may be truncated, so they are sorted by importance.
SELECTION_MARK: Span = ("▸", "t")
MAX_COUNTED_WORD = 8  # Maximum length of a status word that still fits beside a count in the narrowest box.
_MAX_COUNTED_CELLS = 120  # More than any box can show.
LEADER_CELL: Span = ("★", "accent")
NEW_LEADER_CELL: Span = ("★", "chip-info")
LOST_LEADER_CELL: Span = ("?", "bad")
HOT_CELL: Span = ("!", "warn")  # The leader of a hot region.
FOLLOWER_CELL: Span = ("·", "dim")
EMPTY_CELL: Span = (" ", "t")
UNKNOWN_GLYPH: Span = ("○", "dim")
WELL_GLYPH: Span = ("●", "dim")


class ListedStore(Struct, frozen=True):
    """A store row in a group's box."""

    name: str
    glyph: Span
    title: Line
    statuses: tuple[Line, ...]  # Variants of the status or leader count, longest first.


class Node(Struct, frozen=True):
    """A box on the map, representing a store or a group of stores."""

    title: str
    stores: tuple[str, ...]
    cells: tuple[Span, ...]  # One per region. For a group, one per store, most severe first.
    status: Span  # The status or leader count.
    detail: Span
    component_status: ComponentStatus | None = None  # Set for a group only if all its stores are unhealthy.
    is_injected: bool = False
    is_selected: bool = False
    listed_stores: tuple[ListedStore, ...] = ()  # Groups only. Large groups list unhealthy stores first.
    load: str = ""  # Request rate and latency, shown in wide boxes.

    @property
    def tone(self) -> str:
        """The border style."""
        if self.component_status is not None:
            return choose_status_tone(self.component_status)
        return "dim"

    def get_link_state(self, link: Links) -> LinkState:
        return LinkState.WELL if self.component_status is None else self.component_status.get_link_state(link)

    def build_title(self, room: int) -> Line:
        """Return the title with its markers, at most `room` cells wide. Long names are truncated on the left."""
        room -= self.is_injected + self.is_selected
        name = self.title if len(self.title) <= room else f"…{self.title[len(self.title) - room + 1 :]}"
        return _format_name(name, self.component_status, is_selected=self.is_selected, is_injected=self.is_injected)

    def fit_cells(self, room: int) -> list[Span]:
        """Return at most `room` cells.

        Followers are dropped first. If too many cells remain, they are sampled evenly.
        """
        if len(self.cells) <= room:
            return list(self.cells)
        ranked_cells = sorted((cell for cell in self.cells if cell != EMPTY_CELL), key=lambda cell: cell[1] == "dim")
        if sum(cell[1] != "dim" for cell in ranked_cells) <= room:
            return ranked_cells[:room]
        return [ranked_cells[n * len(ranked_cells) // room] for n in range(room)]


class Label(Struct, frozen=True):
    """A server that is drawn without a box."""

    name: str
    text: Line
    component_status: ComponentStatus | None
    is_notable: bool  # Unhealthy, leader, selected or injected. Notable labels are dropped last.


class MapContent(Struct, frozen=True):
    """The layout-independent content of the cluster map."""

    pd_title: Line  # Shown before the PD members.
    members: tuple[Label, ...]
    nodes: tuple[Node, ...]
    servers: tuple[Label, ...]  # Servers other than PD and stores, such as TiDB.
    sql_nodes: tuple[Node, ...]  # The TiDB servers as boxes, used if there is enough space.
    clients: tuple[Line, ...]  # Variants of the client status line, longest first.
    injected_cuts: frozenset[frozenset[str]]  # Store pairs with an injected partition.
    leaderless: int | None  # Number of leaderless regions, or None without a complete, current region list.
    transactions: Line = EMPTY_LINE  # A warning shown while transactions cannot start.
    application: Span | None = None  # The app's status. If set, the application box replaces the client status.

    def fit_clients(self, width: int) -> Line:
        """Return the longest client status line that fits, or truncate the shortest if none fits."""
        return next((form for form in self.clients if measure_width(form) <= width), cut(self.clients[-1], width))

    def is_cut_injected(self, left: Node, right: Node) -> bool:
        """Return whether a partition was injected between two nodes."""
        return any(
            not pair.isdisjoint(left.stores) and not pair.isdisjoint(right.stores) for pair in self.injected_cuts
        )


def _format_name(name: str, status: ComponentStatus | None, *, is_selected: bool, is_injected: bool) -> Line:
    """Style a server name. Only failures are highlighted. The selection is shown by a pointer and an underline."""
    if status is not None and status.is_sure and not status.is_over:
        style = "chip-bad" if choose_status_tone(status) == "bad" else "chip-warn"
    else:
        style = "selected" if is_selected else "t"
    return line(SELECTION_MARK if is_selected else "", (name, style), INJECTED_MARK if is_injected else "")


def _name_status(component_status: ComponentStatus) -> Span:
    return (
        component_status.word
        if component_status.is_sure or component_status is UNSEEN
        else f"{component_status.word}?",
        choose_status_tone(component_status),
    )


def find_worse_link(left: Node, right: Node) -> LinkState:
    """Return the worse of the two nodes' peer link states."""
    return min(left.get_link_state(Links.PEERS), right.get_link_state(Links.PEERS), key=lambda state: state.value)


def join_labels(labels: Sequence[Label], room: int, gap: Span) -> list[tuple[str, Line]]:
    """Return (name, text) pairs for the labels that fit, separated by `gap`. Notable labels are dropped last."""
    kept_labels = list(labels)
    while True:
        pieces: list[tuple[str, Line]] = []
        for label in kept_labels:
            pieces += [("", (gap,)), (label.name, label.text)]
        if len(kept_labels) < len(labels):
            pieces.append(("", line((f" +{len(labels) - len(kept_labels)}", "dim"))))
        if len(kept_labels) <= 1 or sum(measure_width(text) for _, text in pieces[1:]) <= room:
            return pieces[1:]
        kept_labels.remove(
            min(reversed(kept_labels), key=lambda label: (label.component_status is not None, label.is_notable))
        )


class MapReader:
    """Builds a `MapContent` from a view.

    Args:
        selected: The name of the selected component.
        shows_load: Whether the map is wide enough to show store load, which changes with every scrape.
    """

    def __init__(self, view: View, selected: str, *, shows_load: bool = False) -> None:
        self._shows_load = shows_load
        self._view = view
        self._cluster = view.cluster
        self._status = build_cluster_status(view)
        self._selected = selected
        self._zones = _map_zones(view.cluster)
        shown_injections = view.begun
        self._injected = {target.service for injection in shown_injections for target in injection.targets}
        self._cuts = frozenset(
            frozenset((target.service, other)) for i in shown_injections for target in i.targets for other in i.far_side
        )
        self._injected.update(*self._cuts)
        region_list = view.cluster.region_list
        has_list = region_list.is_whole and is_list_current(view.cluster) and not self._status.is_unknown
        self._regions = evaluate_shown_regions(view) if has_list else None
        self._leader_counts = Counter(health.leader for health in self._regions or ())
        causes = (cause for cause in self._status.causes if not cause.is_over)
        self._shows_heat = any(cause.diagnosis.fault == FaultWord.HOT_KEYS for cause in causes)

    def read_content(self, max_nodes: int) -> MapContent:
        """Return the map content with at most `max_nodes` nodes."""
        cluster = self._cluster
        members = evaluate_components(cluster, Role.PD)
        regions = self._regions
        is_leaderless = cluster.leader in self._status.lost
        application = self._describe_application()
        return MapContent(
            pd_title=line(("PD ", "strong"), ("(no leader) " if is_leaderless else "", "bad")),
            members=tuple(self._build_label(health.name, health) for health in members),
            nodes=tuple(self._build_nodes(max_nodes)),
            servers=tuple(self._build_label(name, None) for name in list_plain_servers(cluster)),
            sql_nodes=tuple(map(self._build_sql_node, list_components(cluster, Role.TIDB))),
            clients=self._describe_clients() if application is None else self._draw_application(application),
            transactions=self._describe_transactions(),
            application=application,
            injected_cuts=self._cuts,
            leaderless=None if regions is None else sum(health.leader is None for health in regions),
        )

    def _build_label(self, name: str, health: ComponentHealth | None) -> Label:
        component_status = self._status.unhealthy_components.get(name)
        is_leader = name == self._cluster.leader and name not in self._status.lost
        if component_status is not None:
            glyph = choose_status_glyph(component_status)
        elif self._status.is_unknown or (health is not None and health.condition is Condition.UNKNOWN):
            glyph = UNKNOWN_GLYPH
        else:
            glyph = LEADER_CELL if is_leader else WELL_GLYPH
        status = self._describe_server(name)
        text = line(glyph, " ", *self._format_name(name), " " if status[0] else "", status)
        return Label(name, text, component_status, is_leader or name in self._injected or name == self._selected)

    def _format_name(self, name: str) -> Line:
        status = self._status.unhealthy_components.get(name)
        return _format_name(name, status, is_selected=name == self._selected, is_injected=name in self._injected)

    def _describe_server(self, name: str) -> Span:
        """Return the server's status if it is unhealthy, otherwise its QPS if it is a TiDB server."""
        if (component_status := self._status.unhealthy_components.get(name)) is not None:
            return _name_status(component_status)
        return ("" if self._status.is_unknown else describe_sql_load(self._cluster, name), "dim")

    def _build_sql_node(self, name: str) -> Node:
        return Node(
            title=clean_text(name),
            stores=(name,),
            cells=(),
            status=self._describe_server(name),
            detail=("", "dim"),
            component_status=self._status.unhealthy_components.get(name),
            is_injected=name in self._injected,
            is_selected=name == self._selected,
        )

    def _describe_load(self, stores: Sequence[str]) -> str:
        if not self._shows_load or self._status.is_unknown:
            return ""
        serving = [name for name in stores if name not in self._status.lost]
        return describe_store_load(self._cluster, serving) if serving else ""

    def _build_nodes(self, max_nodes: int) -> list[Node]:
        """Return one node per store or store group, up to `max_nodes`.

        Excess groups are merged into an `others` node. Groups with unhealthy, injected or selected stores are merged
        last.
        """
        stores = list_components(self._cluster, Role.STORE, voters=False)
        groups = _group_stores(self._cluster, stores, self._zones)
        if len(groups) > max_nodes:
            notable = {*self._status.unhealthy_components, *self._injected, self._selected}
            unhealthy = self._status.unhealthy_components.keys()
            ranked_titles = sorted(
                groups, key=lambda title: (unhealthy.isdisjoint(groups[title]), notable.isdisjoint(groups[title]))
            )
            shown_titles = set(ranked_titles[: max_nodes - 1])
            other_names = [name for title in ranked_titles[max_nodes - 1 :] for name in groups[title]]
            groups = {title: names for title, names in groups.items() if title in shown_titles} | {
                "others": other_names
            }
        return [
            self._build_store(title) if names == [title] else self._build_group(title, names)
            for title, names in groups.items()
        ]

    def _build_store(self, name: str) -> Node:
        component_status = self._status.unhealthy_components.get(name)
        cells = () if self._status.is_unknown else self._list_region_cells(name)
        store = self._cluster.stores.get(name)
        pd = store.pd if store is not None else None
        if component_status is not None:
            status = _name_status(component_status)
            detail = (
                (component_status.detail, choose_status_tone(component_status))
                if component_status.detail
                else ("", "dim")
            )
        elif self._status.is_unknown or pd is None:
            status = ("unknown", "dim")
            detail = ("", "dim")
        else:
            status = (_describe_leaders(self._count_leaders(name)), "dim")
            detail = (self._name_zone(name) if pd.state in ("Up", None) else f"PD: {pd.state}", "dim")
            if HOT_CELL in cells:
                detail = ("hot region", HOT_CELL[1])
        is_injected = name in self._injected
        return Node(
            title=clean_text(name),
            stores=(name,),
            cells=cells,
            status=status,
            detail=detail,
            component_status=component_status,
            is_injected=is_injected,
            is_selected=name == self._selected,
            load=self._describe_load([name]),
        )

    def _name_zone(self, store: str) -> str:
        return f"zone {clean_text(self._zones[store])}" if store in self._zones else ""

    def _count_leaders(self, name: str) -> int | None:
        store = self._cluster.stores.get(name)
        if self._status.is_unknown or store is None or store.pd is None:
            return None
        return store.pd.leaders if self._regions is None else self._leader_counts[name]

    def _build_listed_store(self, name: str) -> ListedStore:
        component_status = self._status.unhealthy_components.get(name)
        title = self._format_name(name)
        if component_status is not None:
            status = line(_name_status(component_status))
            return ListedStore(name, choose_status_glyph(component_status), title, (status,))
        leaders = self._count_leaders(name)
        if leaders is None:
            return ListedStore(name, UNKNOWN_GLYPH, title, ())
        counts = (line((_describe_leaders(leaders), "dim")), line((str(leaders), "dim"), LEADER_CELL))
        if load := self._describe_load([name]):
            with_rate = line(*counts[1], (f"  {load.partition(' · ')[0]:>11}", "dim"))
            return ListedStore(name, WELL_GLYPH, title, (with_rate, *counts))
        return ListedStore(name, WELL_GLYPH, title, counts)

    def _list_stores(self, names: list[str]) -> tuple[ListedStore, ...]:
        """Return a group's store rows.

        Large groups list unhealthy, injected and selected stores first, then the busiest.
        """
        if len(names) > MAX_SORTED_BY_NAME:
            marked = {*self._injected, self._selected}
            unhealthy = self._status.unhealthy_components
            names = sorted(names, key=lambda n: (n not in unhealthy, n not in marked, -(self._count_leaders(n) or 0)))
        return tuple(map(self._build_listed_store, names[:MAX_LISTED_STORES]))

    def _list_region_cells(self, name: str) -> tuple[Span, ...]:
        """Return a cell per region. A region has the same position in every store, which makes leader moves visible."""
        if self._regions is not None:
            return tuple(self._draw_peer(health, name) for health in self._regions)
        store = self._cluster.stores.get(name)
        if store is None or store.pd is None or not store.pd.regions:
            return ()
        count = min(store.pd.regions, _MAX_COUNTED_CELLS)
        leaders = min(count, math.ceil((store.pd.leaders or 0) * count / store.pd.regions))
        is_lost = name in self._status.lost
        return (*[LOST_LEADER_CELL if is_lost else LEADER_CELL] * leaders, *[FOLLOWER_CELL] * (count - leaders))

    def _draw_peer(self, health: RegionHealth, name: str) -> Span:
        if name not in health.peers:
            return EMPTY_CELL
        if health.peers[name] is PeerState.LEADER:
            if self._shows_heat and health.region.is_hot:
                return HOT_CELL
            change = health.region.change
            is_new = change is not None and change.of_leader and self._view.now - change.t < FRESH_CHANGE_S
            return NEW_LEADER_CELL if is_new else LEADER_CELL
        pd = self._cluster.stores[name].pd
        return LOST_LEADER_CELL if pd is not None and pd.id == health.region.leader else FOLLOWER_CELL

    def _build_group(self, title: str, names: list[str]) -> Node:
        unhealthy_components = self._status.unhealthy_components
        unhealthy = sorted(
            (name for name in names if name in unhealthy_components),
            key=lambda name: _rank_status(unhealthy_components[name]),
        )
        well_glyph = UNKNOWN_GLYPH if self._status.is_unknown else WELL_GLYPH
        cells = (
            *(choose_status_glyph(unhealthy_components[name]) for name in unhealthy),
            *[well_glyph] * (len(names) - len(unhealthy)),
        )
        worst = unhealthy_components[unhealthy[0]] if unhealthy else None
        status: Span = (pluralize(len(names), "store"), "dim")
        detail: Span = ("unknown" if self._status.is_unknown else "", "dim")
        if worst is not None:
            word, tone = _name_status(worst)
            alike = sum(unhealthy_components[name].word == worst.word for name in unhealthy)
            status = (f"{alike} {word}" if len(word) <= MAX_COUNTED_WORD or alike > 1 else word, tone)
            detail = (clean_text(unhealthy[0]) + (f" +{len(unhealthy) - 1}" if unhealthy[1:] else ""), tone)
        is_injected = not self._injected.isdisjoint(names)
        return Node(
            title=clean_text(title),
            stores=tuple(names),
            cells=cells,
            status=status,
            detail=detail,
            # The border and links represent all stores in the group, so use the status of the least affected store.
            component_status=unhealthy_components[unhealthy[-1]] if len(unhealthy) == len(names) else None,
            is_injected=is_injected,
            is_selected=self._selected in names,
            listed_stores=self._list_stores(names),
            load=self._describe_load(names),
        )

    def _describe_application(self) -> Span | None:
        application = self._cluster.application
        state = self._status.client_state
        if application is None:
            return None
        if state is not None and state.brief:
            return (state.effect, IMPACT_TONES[state.impact])
        if self._status.is_unknown:
            return ("unknown", "dim")
        return ("available", "ok") if application.phase is ApplicationPhase.RUNNING else ("not ready", "warn")

    def _draw_application(self, words: Span) -> tuple[Line, ...]:
        """Return the one-line application box, with and without the transaction state."""
        box = line(("[", words[1]), (APPLICATION_TITLE, "strong"), words, (" ]", words[1]))
        transactions = self._describe_transactions()
        return (line(*box, " ", *transactions), box) if transactions else (box,)

    def _describe_transactions(self) -> Line:
        state = self._status.transaction_state
        return EMPTY_LINE if state is None else line((state.summary, IMPACT_TONES[state.impact]))

    def _describe_clients(self) -> tuple[Line, ...]:
        loads = list_components(self._cluster, Role.LOAD)
        is_injected = not self._injected.isdisjoint(loads)
        head = _format_name("clients", None, is_selected=self._selected in loads, is_injected=is_injected)
        component_status = next(
            (self._status.unhealthy_components[name] for name in loads if name in self._status.lost), None
        )
        words = (
            _describe_service(self._view, self._status) if component_status is None else _name_status(component_status)
        )
        clients = join_parts([head, line(words)], 1000, (": ", "dim"))
        transactions = self._describe_transactions()
        if not transactions:
            return (clients,)
        brief_form = line(*head, (": ", "dim"), *transactions) if self._status.client_state is None else clients
        return line(*clients, (" · ", "dim"), *transactions), brief_form


def _describe_leaders(count: int | None) -> str:
    return "" if count is None else pluralize(count, "leader")


def _rank_status(component_status: ComponentStatus) -> tuple[bool, bool, int]:
    return component_status.is_over, not component_status.is_sure, component_status.link_state.value


def _map_zones(cluster: Cluster) -> dict[str, str]:
    """Map store names to zones. Without a platform, PD labels are the only source."""
    zones = {
        name: normalize_domain_name(DomainType.ZONE, store.pd.zone)
        for name, store in cluster.stores.items()
        if store.pd is not None and store.pd.zone
    }
    return zones | map_locations(DomainType.ZONE, cluster.instances.values(), cluster)


def _group_stores(cluster: Cluster, stores: Sequence[str], zones: Mapping[str, str]) -> Mapping[str, list[str]]:
    """Group stores by the title of the box that they are drawn in.

    Stores are grouped by zone if there are several zones and some stores share one. Above `MAX_SINGLE_STORES`, they are
    always grouped by zone, or by host if they have no zone. Any other store gets a separate box.
    """
    zone_count = len({zones.get(name) for name in stores})
    is_crowded = len(stores) > MAX_SINGLE_STORES
    groups = dict[str, list[str]]()
    for name in stores:
        title = name
        if name in zones and (is_crowded or 1 < zone_count < len(stores)):
            title = f"zone {zones[name]}"
        elif is_crowded and name in cluster.instances:
            title = cluster.instances[name].host or name
        groups.setdefault(title, []).append(name)
    return {title: groups[title] for title in sorted(groups, key=natural_sort_key)}


def _describe_service(view: View, status: ClusterStatus) -> Span:
    """Return the client status based on the available measurements."""
    shown = status.client_impact.shown
    if status.is_unknown:
        return ("unknown", "dim")
    if status.client_state is not None:
        clients = status.client_state
        words = clients.effect if clients.effect and not clients.brief else clients.summary
        if shown is not None and status.client_impact.find_ongoing(ImpactType.DEGRADED) is not None:
            unit = "QPS" if shown.source is Source.TIDB else "ops/s"
            words = f"{format_count(round_to_two_digits(shown.latest.ops))} {unit}, {words}"
        return (words, IMPACT_TONES[status.client_state.impact])
    if shown is not None and shown.source is Source.PROBES:
        return ("read probes OK", "dim")
    state = find_load_state(view)
    if state is LoadState.FLOWS or (state is LoadState.SQL and status.client_impact.is_traffic_live):
        return ("active", "dim")
    if state is LoadState.ZERO:
        return ("0 ops/s", "warn")
    return ("stopped" if state in (LoadState.OFF, LoadState.DONE) else "not measured", "dim")
