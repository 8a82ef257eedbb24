"""The widgets of the Regions screen: the region table and the details of the selected region."""

from collections import Counter

from console.model.cluster import Cluster
from console.model.component import natural_sort_key
from console.model.health.health_problems import is_tombstone
from console.model.health.region_health import (
    FRESH_CHANGE_S,
    STALE_LIST_S,
    PeerState,
    RegionHealth,
    RegionState,
    describe_other_peers,
    is_list_current,
    name_store,
)
from console.model.servers.regions import PdRegion
from console.model.view import View
from console.monitor.impact.cluster_status import build_cluster_status, evaluate_shown_regions
from console.tikv.region_responses import format_key
from console.ui.formatting import format_age, format_count
from console.ui.host import BLANK_VIEW
from console.ui.keys import Where, build_bindings
from console.ui.panes.faults import list_shown_injections, name_injection
from console.ui.source_labels import choose_glyph, describe_pd_state
from console.ui.styled_text import (
    EMPTY_LINE,
    Line,
    Span,
    count_cells,
    draw_bar,
    join_parts,
    line,
    pad,
    wrap_after,
)
from console.ui.table import Cell, Column, fit_column, fit_grid
from console.ui.widgets.listing import Listing, Row, ViewListing, is_match
from console.util.formatting import pluralize

from .base import build_empty_state

MAX_STORE_ROWS = 8
BAR_WIDTH = 20
LABEL_WIDTH = 10
WORD_WIDTH = 10  # Fits the longest peer glyph and label.
OTHER_COLUMNS_WIDTH = 42  # Reserved for the region, state and last change columns.
_PEER_GLYPHS: dict[PeerState, Span] = {
    PeerState.LEADER: ("★", "accent"),
    PeerState.FOLLOWER: ("·", "dim"),
    PeerState.LEARNER: ("○", "info"),
    PeerState.LAGGING: ("▲", "warn"),
    PeerState.DOWN: ("✖", "bad"),
}
_STATE_STYLES = {RegionState.NO_MAJORITY: "chip-bad", RegionState.NO_LEADER: "bad", RegionState.OK: "dim"}
_STORE_COLUMNS = (
    Column("name", "STORE", width=8),
    Column("state", "PD STATE", width=12, keep=80),
    Column("regions", "REGIONS", width=7, keep=90, right=True),
    Column("leaders", "LEADERS", width=7, right=True),
    Column("bar", "", width=BAR_WIDTH, keep=70),
)


class RegionTable(ViewListing):
    """Shows a region-by-store matrix. With many regions or stores, shows a store summary and a region list instead."""

    BINDINGS = build_bindings(Where.REGIONS)
    title = "Regions"

    def __init__(self) -> None:
        super().__init__(id="regions")
        self.evaluated: list[RegionHealth] = []
        self._needs_legend = False  # The matrix has room only for glyphs, so the footer explains them.

    def watch_view(self) -> None:
        self.evaluated = evaluate_shown_regions(self.view) if _has_list(self.view) else []
        self.rebuild()

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:  # noqa: ARG002
        """Disable `home` and `end` during a replay, where they control playback."""
        return not (action in ("home", "end") and self.view.playback is not None)

    def build_status(self) -> Line:
        cluster = self.view.cluster
        region_list = cluster.region_list
        has_list = _has_list(self.view)
        parts = []
        if has_list and region_list.at is not None:
            age_s = self.view.now - region_list.at
            has_lost_pd_leader = cluster.leader != build_cluster_status(self.view).pd_leader
            if region_list.error or has_lost_pd_leader or age_s > STALE_LIST_S:
                parts.append(line((f"as of {format_age(age_s)} ago", "warn")))

        total = region_list.total if has_list else cluster.regions.total
        if total is not None:
            parts.append(line((pluralize(total, "region"), "dim")))

        if has_list and region_list.is_whole:
            counts = Counter(health.state for health in self.evaluated)
            for state in RegionState:
                if counts[state] and state is not RegionState.OK:
                    parts.append(line((f"{counts[state]} {state.label}", _STATE_STYLES.get(state, "warn"))))
        else:
            parts += [line((f"{count:,} {check}", "warn")) for check, count in cluster.regions.counts.items() if count]

        faults = [name_injection(injection) for injection, _ in list_shown_injections(self.view)]
        return join_parts([*parts, *faults], self.body_width - 14)

    def build_footer(self) -> Line:
        if error := self.view.cluster.region_list.error:
            return join_parts([line((f"refresh failed: {error}", "warn"))], self.body_width - 4)
        if not self.view.cluster.region_list.is_whole and self.evaluated:
            return line((f"showing {len(self.evaluated)} unhealthy, hot or moving regions", "dim"))
        legend = (line(glyph, (f" {state.label}", "dim")) for state, glyph in _PEER_GLYPHS.items())
        if self._needs_legend:
            return join_parts(legend, self.body_width - 4, ("  ", "t"))
        if build_cluster_status(self.view).unhealthy_components:
            return join_parts([line(("as reported to PD; replica state can be 60s old", "dim"))], self.body_width - 4)
        return EMPTY_LINE

    def build_rows(self, columns: int) -> list[Row]:
        view = self.view
        region_list = self.view.cluster.region_list
        self._needs_legend = False
        if not _has_list(view):
            return [*_build_store_rows(view, columns), *build_empty_state(columns, _explain_missing_list(view))]

        shown_regions = [health for health in self.evaluated if is_match(self.filter_text, _build_search_text(health))]
        stores = self._list_matrix_stores()
        store_width = max((count_cells(name) + 2 for name in stores), default=0)
        max_store_width = (columns - OTHER_COLUMNS_WIDTH) // max(1, len(stores)) - 1
        if region_list.is_whole and store_width <= max_store_width:
            self._needs_legend = max_store_width < WORD_WIDTH
            if not self._needs_legend:  # Make room for the label beside each glyph.
                store_width = max(store_width, min(max_store_width, WORD_WIDTH + 1))
            rows = self._build_matrix(shown_regions, stores, store_width, columns)
        else:
            rows = [*_build_store_rows(view, columns), *_build_list(shown_regions, view, columns)]

        if not shown_regions and self.filter_text:
            rows += build_empty_state(columns, "no row matches the filter")
        elif not shown_regions and not region_list.is_whole:
            rows += build_empty_state(columns, "Unhealthy, hot and moving regions appear here.")
        return rows

    def _list_matrix_stores(self) -> list[str]:
        """Return the current stores, plus any other store that still holds a peer."""
        names = set(_list_stores(self.view.cluster))
        for health in self.evaluated:
            names.update(health.peers)
        return sorted(names, key=natural_sort_key)

    def _build_matrix(self, shown: list[RegionHealth], stores: list[str], width: int, columns: int) -> list[Row]:
        view = self.view
        table = fit_grid(
            (
                _fit_id_column(shown),
                *(Column(f"@{name}", name, width=width) for name in stores),
                Column("state", "STATE", width=12),
                Column("change", "LAST CHANGE", width=20, keep=90),
                *_fit_minor_columns(shown),
            ),
            columns,
            grows="change",
        )
        leaders = Counter(health.leader for health in self.evaluated)
        # A store's column key is `@NAME`, so that it cannot clash with a fixed key such as `state`.
        header: dict[str, Cell] = {column.key: (column.title, "head") for column in table.columns}
        leader_totals: dict[str, Cell] = {"id": ("leaders", "head")}
        for name in stores:
            header[f"@{name}"] = _build_store_name(view, name)
            leader_totals[f"@{name}"] = (f"  {leaders[name]}", "strong" if leaders[name] else "dim")

        rows = [Row(table.build_row(header)), Row(table.build_row(leader_totals))]
        for health in shown:
            peers = {f"@{name}": self._build_peer(health, state) for name, state in health.peers.items()}
            rows.append(Row(table.build_row({**_build_cells(health, view), **peers}), str(health.region.id)))
        return rows

    def _build_peer(self, health: RegionHealth, state: PeerState) -> Span:
        glyph, style = _PEER_GLYPHS[state]
        change = health.region.change
        if state is PeerState.LEADER and change is not None:
            is_new_leader = change.of_leader and self.view.now - change.t < FRESH_CHANGE_S
            if is_new_leader:
                style = "chip-ok"
        text = glyph if self._needs_legend else f"{glyph} {state.label}"
        return text, style


def _has_list(view: View) -> bool:
    """Return whether there is a region list to show. During a replay, an outdated list is not shown."""
    if build_cluster_status(view).is_unknown or view.cluster.region_list.at is None:
        return False
    return view.playback is None or is_list_current(view.cluster)


def _explain_missing_list(view: View) -> str:
    if build_cluster_status(view).is_unknown:
        return "Region state is unknown: the console cannot observe the cluster."
    if view.playback is not None:
        return "The recording has no region list at this point. Older recordings rarely include one."
    return "PD returned no region list." if view.cluster.region_list.error else "Loading regions from PD…"


def _build_search_text(health: RegionHealth) -> str:
    """Return the text that the filter matches. For example, `/tikv1 leader` finds the regions led by tikv1."""
    region = health.region
    peers = " ".join(f"{name} {state.label}" for name, state in health.peers.items())
    heat = "hot" if region.is_hot else ""
    return f"{region.id} {health.state.label} {heat} {peers} {format_key(region.start)}"


def _list_stores(cluster: Cluster) -> list[str]:
    return [name for name, store in cluster.stores.items() if store.pd is not None and not is_tombstone(store.pd)]


def _build_store_name(view: View, name: str) -> Line:
    glyph = choose_glyph(view, name) if name in view.cluster.stores else ("○", "dim")
    return line(glyph, " ", (name, "strong"))


def _build_store_rows(view: View, columns: int) -> list[Row]:
    """Return a summary row for up to `MAX_STORE_ROWS` stores.

    Unhealthy stores are chosen first, followed by the stores with the most leaders.
    """
    cluster = view.cluster
    lost_components = build_cluster_status(view).lost
    pd_stores = {}
    leaders = {}
    for name in _list_stores(cluster):
        pd = cluster.stores[name].pd
        if pd is not None:
            pd_stores[name] = pd
            leaders[name] = 0 if name in lost_components else pd.leaders or 0

    def rank_store(name: str) -> tuple[bool, int]:
        is_healthy = name not in lost_components and pd_stores[name].state == "Up"
        return is_healthy, -leaders[name]

    ranked_stores = sorted(pd_stores, key=rank_store)
    shown_stores = sorted(ranked_stores[:MAX_STORE_ROWS], key=natural_sort_key)
    max_leaders = max([1, *leaders.values()])

    name_column, *other_columns = _STORE_COLUMNS
    name_column = fit_column(name_column, [f"  {name}" for name in shown_stores], 30)
    table = fit_grid((name_column, *other_columns), columns)
    rows = [Row(table.build_header())]
    for name in shown_stores:
        cells: dict[str, Cell] = {
            "name": _build_store_name(view, name),
            "state": describe_pd_state(pd_stores[name]),
            "regions": (format_count(pd_stores[name].regions or 0), "t"),
            "leaders": (format_count(leaders[name]), "strong"),
            "bar": draw_bar(leaders[name] / max_leaders, BAR_WIDTH, "accent"),
        }
        rows.append(Row(table.build_row(cells)))
    if hidden_count := len(pd_stores) - len(shown_stores):
        rows.append(Row(line((f"and {pluralize(hidden_count, 'other store')}: see :stores", "dim"))))
    return rows


def _fit_id_column(shown: list[RegionHealth]) -> Column:
    return fit_column(Column("id", "REGION", width=7), [str(health.region.id) for health in shown], 20)


def _fit_minor_columns(shown: list[RegionHealth]) -> tuple[Column, Column]:
    keys = [format_key(health.region.start) for health in shown]
    start_column = fit_column(Column("start", "START KEY", width=9, keep=50), keys, 32)
    return start_column, Column("size", "SIZE", width=9, keep=40, right=True)


def _build_list(shown: list[RegionHealth], view: View, columns: int) -> list[Row]:
    if not shown:
        return []
    leaders = [health.leader or "" for health in shown]
    other_peers = [describe_other_peers(health) for health in shown]
    table = fit_grid(
        (
            _fit_id_column(shown),
            Column("state", "STATE", width=12),
            fit_column(Column("leader", "LEADER", width=6), leaders, 24),
            fit_column(Column("peers", "OTHER PEERS", width=11, keep=95), other_peers, 44),
            Column("change", "LAST CHANGE", width=20, keep=90),
            *_fit_minor_columns(shown),
        ),
        columns,
        grows="change",
    )
    rows = (Row(table.build_row(_build_cells(health, view)), str(health.region.id)) for health in shown)
    return [Row(), Row(table.build_header()), *rows]


def _build_cells(health: RegionHealth, view: View) -> dict[str, Cell]:
    region = health.region
    is_only_hot = region.is_hot and health.state is RegionState.OK
    # The state column says `hot` unless it has a problem to report. In that case, the ID is marked instead.
    hot_mark = "!" if region.is_hot and not is_only_hot else ""
    leader = (health.leader, "accent") if health.leader else ("—", "dim")
    operator = line((region.operator.partition(" ")[0], "act"))
    return {
        "id": line(str(region.id), (hot_mark, "warn")),
        "state": ("hot", "warn") if is_only_hot else _build_state(health),
        "leader": line(leader),
        "peers": line(describe_other_peers(health)),
        "change": operator or _build_change(region, view),
        "start": line((format_key(region.start) or "—", "dim")),
        "size": (f"{region.size_mb:,} MiB", "dim"),
    }


def _build_state(health: RegionHealth) -> Span:
    return health.state.label, _STATE_STYLES.get(health.state, "warn")


def _build_change(region: PdRegion, view: View) -> Line:
    """Format the latest change and its age, such as `★ tikv1 → tikv0 3s` or `+ tikv3 12s`."""
    change = region.change
    if change is None:
        return EMPTY_LINE
    # `left` and `reached` are the source and destination stores. An added or removed replica has only one of them.
    stores = " → ".join(name_store(view.cluster, s) for s in (change.left, change.reached) if s is not None)
    if change.of_leader:
        mark = "★"
    elif change.left is None:
        mark = "+"
    elif change.reached is None:
        mark = "−"
    else:
        mark = "·"
    age_s = max(0.0, view.now - change.t)
    return line((f"{mark} {stores}", "accent" if age_s < FRESH_CHANGE_S else "t"), (f" {format_age(age_s)}", "dim"))


class RegionText(Listing, can_focus=False):
    """Shows a region's peers, key range and running operator."""

    def __init__(self) -> None:
        super().__init__(id="region")
        self._health: RegionHealth | None = None
        self._view = BLANK_VIEW

    def show_region(self, health: RegionHealth | None, view: View) -> None:
        self._health = health
        self._view = view
        self.rebuild()

    def build_heading(self) -> Line:
        return line((f"Region {self._health.region.id}" if self._health else "No region selected", "title"))

    def build_status(self) -> Line:
        if self._health is None:
            return EMPTY_LINE
        region = self._health.region
        heat = " · hot" if region.is_hot else ""
        return line(_build_state(self._health), (heat, "warn"), (f" · {region.size_mb:,} MiB", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if self._health is None:
            return []
        region = self._health.region
        peers = ", ".join(f"{name} {state.label}" for name, state in self._health.peers.items())
        if self._health.leader is None and region.leader is not None:
            peers += f"; PD still reports {name_store(self._view.cluster, region.leader)} as leader"
        fields = (
            ("peers", peers),
            ("from", format_key(region.start) or "the first key"),
            ("up to", format_key(region.end) or "the last key"),
            ("operator", region.operator or "none"),
        )
        rows: list[Line] = []
        for label, text in fields:
            rows += wrap_after(pad(line((label, "head")), LABEL_WIDTH), text, columns - LABEL_WIDTH)
        if change := _build_change(region, self._view):
            rows.append(line(*pad(line(("changed", "head")), LABEL_WIDTH), *change, (" ago", "dim")))
        return [Row(row) for row in rows]
