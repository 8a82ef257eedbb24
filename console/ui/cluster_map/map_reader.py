"""Builds the cluster map content: a node per store or store group, labels for other servers, and the client status."""

import math
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from functools import cached_property

from console.model.application import ApplicationPhase
from console.model.cluster import Cluster
from console.model.component import Role, natural_sort_key
from console.model.health.component_health import ComponentHealth, Condition, evaluate_components
from console.model.health.component_status import UNSEEN, ComponentStatus
from console.model.health.membership import list_components, list_plain_servers
from console.model.health.region_health import FRESH_CHANGE_S, PeerState, RegionHealth, is_list_current
from console.model.impact_periods import ImpactType, Source
from console.model.servers.domains import Domain
from console.model.servers.locations import map_zones
from console.model.view import View
from console.model.vocabulary import FaultType
from console.monitor.impact.cluster_status import ClusterStatus, State, build_cluster_status, evaluate_shown_regions
from console.ui.formatting import format_count, round_to_two_digits
from console.ui.source_labels import choose_status_glyph, choose_status_tone
from console.ui.status_labels import IMPACT_TONES, LoadState, find_load_state
from console.ui.styled_text import EMPTY_LINE, Line, Span, clean_text, join_parts, line
from console.util.formatting import pluralize

from .endpoint import describe_endpoint
from .nodes import (
    APPLICATION_TITLE,
    EMPTY_CELL,
    FOLLOWER_CELL,
    HOT_CELL,
    LEADER_CELL,
    LOST_LEADER_CELL,
    MAX_SORTED_BY_NAME,
    NEW_LEADER_CELL,
    UNKNOWN_GLYPH,
    WELL_GLYPH,
    Label,
    ListedStore,
    MapContent,
    Node,
    format_server_name,
)
from .server_load import describe_sql_load, describe_store_load, measure_sql_shares

MAX_SINGLE_STORES = 6  # Above this count, stores are grouped by zone or host.
MAX_LISTED_STORES = 32  # Per group. No box is tall enough for more.
MAX_COUNTED_WORD = 8  # Maximum length of a status word that still fits beside a count in the narrowest box.
MAX_SUMMARIZED_SHARES = 3
_MAX_COUNTED_CELLS = 120  # More than any box can show.
_UNLIMITED_WIDTH = 1000  # The line is fitted to the map later.


class MapReader:
    """Builds a `MapContent` from a view.

    Args:
        selected: The name of the selected component.
        domain: The selected zone or host, whose servers are all marked instead.
        shows_load: Whether the map is wide enough to show store load, which changes with every scrape.
    """

    def __init__(self, view: View, selected: str, *, domain: Domain | None = None, shows_load: bool = False) -> None:
        self._shows_load = shows_load
        self._view = view
        self._cluster = view.cluster
        self._status = build_cluster_status(view)
        self._domain_servers = frozenset[str]() if domain is None else domain.servers
        self._selected = self._domain_servers or {selected}
        self._zones = map_zones(view.cluster)

        self._injected: set[str] = set()
        partitions: set[frozenset[str]] = set()
        for injection in view.begun:
            for target in injection.targets:
                self._injected.update([target.service, *injection.far_side])
                partitions.update(frozenset((target.service, other)) for other in injection.far_side)
        self._partitions = frozenset(partitions)

        region_list = view.cluster.region_list
        has_list = region_list.is_whole and is_list_current(view.cluster) and not self._status.is_unknown
        self._regions = evaluate_shown_regions(view) if has_list else None
        self._leader_counts = Counter(health.leader for health in self._regions or ())
        ongoing_causes = [cause for cause in self._status.causes if not cause.is_over]
        self._shows_hot_regions = any(cause.diagnosis.fault == FaultType.HOT_KEYS for cause in ongoing_causes)

    def read_content(self, max_nodes: int) -> MapContent:
        """Return the map content with at most `max_nodes` nodes."""
        cluster = self._cluster
        members = evaluate_components(cluster, Role.PD)
        pd_warning = "(no leader) " if cluster.leader != self._status.pd_leader else ""
        leaderless_count = None
        if self._regions is not None:
            leaderless_count = sum(health.leader is None for health in self._regions)
        application = self._describe_application()
        servers = [self._build_label(name, None) for name in list_plain_servers(cluster)]
        if endpoint := describe_endpoint(self._view):
            servers.append(
                Label("", endpoint.label, None, endpoint.is_failing)
            )  # Without a name, it is not selectable.
        return MapContent(
            pd_title=line(("PD ", "strong"), (pd_warning, "bad")),
            members=tuple(self._build_label(health.name, health) for health in members),
            nodes=tuple(self._build_nodes(max_nodes)),
            servers=tuple(servers),
            sql_nodes=tuple(map(self._build_sql_node, list_components(cluster, Role.TIDB))),
            clients=self._describe_clients() if application is None else self._draw_application(application),
            transactions=self._describe_transactions(),
            application=application,
            injected_cuts=self._partitions,
            leaderless=leaderless_count,
            sql_summaries=self._summarize_sql_servers(),
        )

    def _build_label(self, name: str, health: ComponentHealth | None) -> Label:
        component_status = self._status.unhealthy_components.get(name)
        is_leader = name == self._status.pd_leader
        is_health_unknown = health is not None and health.condition is Condition.UNKNOWN
        if component_status is not None:
            glyph = choose_status_glyph(component_status)
        elif self._status.is_unknown or is_health_unknown:
            glyph = UNKNOWN_GLYPH
        else:
            glyph = LEADER_CELL if is_leader else WELL_GLYPH
        text = line(glyph, " ", *self._format_name(name))
        status, style = self._describe_server(name)
        if status:
            text = line(*text, " ", (status, style))
        is_notable = is_leader or name in self._injected or name in self._selected
        return Label(name, text, component_status, is_notable)

    def _format_name(self, name: str) -> Line:
        status = self._status.unhealthy_components.get(name)
        return format_server_name(name, status, is_selected=name in self._selected, is_injected=name in self._injected)

    def _describe_server(self, name: str) -> Span:
        """Return the server's status if it is unhealthy, otherwise a TiDB server's QPS or share of the QPS."""
        if (component_status := self._status.unhealthy_components.get(name)) is not None:
            return _name_status(component_status)
        if name in self._sql_shares:
            return (f"{self._sql_shares[name]:.0%} of QPS", "dim")
        is_measured = not self._status.is_unknown and describe_sql_load(self._cluster, [name])
        return (self._describe_sql_load([name]) or ("up" if is_measured else ""), "dim")

    def _describe_sql_load(self, names: Sequence[str]) -> str:
        return describe_sql_load(self._cluster, names) if self._shows_server_rates else ""

    @cached_property
    def _sql_shares(self) -> dict[str, float]:
        """Each serving TiDB server's share of the statements, which replaces its rate while rates are hidden."""
        names = list_components(self._cluster, Role.TIDB)
        if len(names) <= 1 or self._status.is_unknown or self._shows_server_rates:
            return {}
        unhealthy = self._status.unhealthy_components
        serving = [name for name in names if name not in unhealthy or not unhealthy[name].is_lost]
        return measure_sql_shares(self._cluster, serving)

    @property
    def _shows_server_rates(self) -> bool:
        """They would contradict a client's rate, because they lag, count other units, and include the data check."""
        impact = self._view.impact
        has_client_rate = impact.traffic is not None and not impact.traffic.source.is_server_side
        if self._status.is_unknown or (has_client_rate and impact.is_traffic_live):
            return False
        return self._cluster.consistency is None or not self._cluster.consistency.is_running

    def _summarize_sql_servers(self) -> tuple[Line, ...]:
        """Return the variants of a label for all TiDB servers, longest first."""
        names = list_components(self._cluster, Role.TIDB)
        if len(names) <= 1:
            return ()
        # The scraped rate lags by seconds, and would contradict the client impact beside it.
        load = self._describe_sql_load(names) if self._status.client_state is None else ""
        suffix = (f" · {load}" if load else "", "dim")
        count = f"{len(names)} TiDB"
        if len(names) == len(self._sql_shares) <= MAX_SUMMARIZED_SHARES:
            shares = "/".join(f"{100 * share:.0f}" for share in self._sql_shares.values())
            return line(count, (f" · {shares}% of QPS", "dim")), line("TiDB", (f" {shares}%", "dim")), line(count)
        return line(f"{count} servers", suffix), line(count, suffix), line(count)

    def _build_sql_node(self, name: str) -> Node:
        return Node(
            title=clean_text(name),
            stores=(name,),
            cells=(),
            status=self._describe_server(name),
            short_title=shorten_address(name, self._cluster.sql_servers),
            detail=("", "dim"),
            component_status=self._status.unhealthy_components.get(name),
            is_injected=name in self._injected,
            is_selected=name in self._selected,
            is_outlined=name in self._domain_servers,
        )

    def _describe_load(self, stores: Sequence[str]) -> str:
        if not self._shows_load or not self._shows_server_rates:
            return ""
        serving = [name for name in stores if name not in self._status.lost]
        return describe_store_load(self._cluster, serving) if serving else ""

    def _build_nodes(self, max_nodes: int) -> list[Node]:
        """Return one node per store or store group, up to `max_nodes`."""
        stores = list_components(self._cluster, Role.STORE, voters=False)
        groups = _group_stores(self._cluster, stores, self._zones)
        if len(groups) > max_nodes:
            groups = self._merge_excess_groups(groups, max_nodes)

        nodes = []
        for title, names in groups.items():
            if names == [title]:  # An ungrouped store.
                nodes.append(self._build_store(title))
            else:
                nodes.append(self._build_group(title, names))
        return nodes

    def _merge_excess_groups(self, groups: Mapping[str, list[str]], max_groups: int) -> dict[str, list[str]]:
        """Merge groups into one named `others`, so that `max_groups` remain.

        Groups are more likely to be kept if they contain a store that is unhealthy, has an injected fault or is
        selected.
        """
        unhealthy = self._status.unhealthy_components.keys()
        notable = {*unhealthy, *self._injected, *self._selected}
        ranked_titles = sorted(
            groups, key=lambda title: (unhealthy.isdisjoint(groups[title]), notable.isdisjoint(groups[title]))
        )
        kept_count = max_groups - 1
        kept_titles = set(ranked_titles[:kept_count])

        merged = {title: names for title, names in groups.items() if title in kept_titles}
        merged["others"] = []
        for title in ranked_titles[kept_count:]:
            merged["others"] += groups[title]
        return merged

    def _build_store(self, name: str) -> Node:
        component_status = self._status.unhealthy_components.get(name)
        cells = () if self._status.is_unknown else self._list_region_cells(name)
        store = self._cluster.stores.get(name)
        pd = store.pd if store is not None else None
        detail: Span = ("", "dim")
        if component_status is not None:
            status = _name_status(component_status)
            if component_status.detail:
                detail = (component_status.detail, choose_status_tone(component_status))
            else:
                detail = (self._name_zone(name), "dim")
        elif self._status.is_unknown or pd is None:
            status = ("unknown", "dim")
        else:
            status = (_describe_leaders(self._count_leaders(name)), "dim")
            if HOT_CELL in cells:
                _, hot_style = HOT_CELL
                detail = ("hot region", hot_style)
            elif pd.state in ("Up", None):
                detail = (self._name_zone(name), "dim")
            else:
                detail = (f"PD: {pd.state}", "dim")
        is_injected = name in self._injected
        return Node(
            title=clean_text(name),
            stores=(name,),
            cells=cells,
            status=status,
            detail=detail,
            component_status=component_status,
            is_injected=is_injected,
            is_selected=name in self._selected,
            is_outlined=name in self._domain_servers,
            load=self._describe_load([name]),
            short_title=shorten_address(name, self._cluster.stores),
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

        long_count = line((_describe_leaders(leaders), "dim"))
        short_count = line((str(leaders), "dim"), LEADER_CELL)
        if load := self._describe_load([name]):
            rate, _, _ = load.partition(" · ")
            count_with_rate = line(*short_count, (f"  {rate:>11}", "dim"))
            return ListedStore(name, WELL_GLYPH, title, (count_with_rate, long_count, short_count))
        return ListedStore(name, WELL_GLYPH, title, (long_count, short_count))

    def _list_stores(self, names: list[str]) -> tuple[ListedStore, ...]:
        """Return a group's store rows.

        Large groups list unhealthy, injected and selected stores first, then the busiest.
        """
        if len(names) > MAX_SORTED_BY_NAME:
            names = sorted(names, key=self._rank_store)
        return tuple(map(self._build_listed_store, names[:MAX_LISTED_STORES]))

    def _rank_store(self, name: str) -> tuple[bool, bool, int]:
        is_healthy = name not in self._status.unhealthy_components
        is_marked = name in self._injected or name in self._selected
        leaders = self._count_leaders(name) or 0
        return is_healthy, not is_marked, -leaders

    def _list_region_cells(self, name: str) -> tuple[Span, ...]:
        """Return a cell per region. A region has the same position in every store, which makes leader moves visible."""
        if self._regions is not None:
            return tuple(self._draw_peer(health, name) for health in self._regions)
        store = self._cluster.stores.get(name)
        if store is None or store.pd is None or not store.pd.regions:
            return ()

        # Without a region list, show the store's share of leaders as reported by PD.
        count = min(store.pd.regions, _MAX_COUNTED_CELLS)
        leaders = min(count, math.ceil((store.pd.leaders or 0) * count / store.pd.regions))
        leader_cell = LOST_LEADER_CELL if name in self._status.lost else LEADER_CELL
        return (leader_cell,) * leaders + (FOLLOWER_CELL,) * (count - leaders)

    def _draw_peer(self, health: RegionHealth, name: str) -> Span:
        if name not in health.peers:
            return EMPTY_CELL
        if health.peers[name] is PeerState.LEADER:
            if self._shows_hot_regions and health.region.is_hot:
                return HOT_CELL
            change = health.region.change
            is_new = change is not None and change.of_leader and self._view.now - change.t < FRESH_CHANGE_S
            return NEW_LEADER_CELL if is_new else LEADER_CELL
        # PD keeps reporting a region's last leader, even if that store is down.
        pd = self._cluster.stores[name].pd
        is_reported_leader = pd is not None and pd.id == health.region.leader
        return LOST_LEADER_CELL if is_reported_leader else FOLLOWER_CELL

    def _build_group(self, title: str, names: list[str]) -> Node:
        unhealthy_components = self._status.unhealthy_components
        unhealthy = [name for name in names if name in unhealthy_components]
        unhealthy.sort(key=lambda name: _rank_status(unhealthy_components[name]))
        healthy_count = len(names) - len(unhealthy)

        healthy_glyph = UNKNOWN_GLYPH if self._status.is_unknown else WELL_GLYPH
        cells = [choose_status_glyph(unhealthy_components[name]) for name in unhealthy]
        cells += [healthy_glyph] * healthy_count

        if unhealthy:
            status, detail = self._describe_unhealthy_stores(unhealthy)
        else:
            status = (pluralize(len(names), "store"), "dim")
            detail = ("unknown" if self._status.is_unknown else "", "dim")
        is_injected = not self._injected.isdisjoint(names)
        return Node(
            title=clean_text(title),
            stores=tuple(names),
            cells=tuple(cells),
            status=status,
            detail=detail,
            # The border and links represent all stores in the group, so use the status of the least affected store.
            component_status=unhealthy_components[unhealthy[-1]] if healthy_count == 0 else None,
            is_injected=is_injected,
            is_selected=not self._selected.isdisjoint(names),
            is_outlined=self._domain_servers.issuperset(names),
            listed_stores=self._list_stores(names),
            load=self._describe_load(names),
        )

    def _describe_unhealthy_stores(self, names: Sequence[str]) -> tuple[Span, Span]:
        """Return a group's status and detail, given its unhealthy stores with the most severe first."""
        statuses = [self._status.unhealthy_components[name] for name in names]
        worst = statuses[0]
        text, tone = _name_status(worst)
        same_count = sum(status.word == worst.word for status in statuses)
        if same_count > 1 or len(text) <= MAX_COUNTED_WORD:
            text = f"{same_count} {text}"

        detail = clean_text(names[0])
        if len(names) > 1:
            detail += f" +{len(names) - 1}"
        return (text, tone), (detail, tone)

    def _describe_application(self) -> Span | None:
        application = self._cluster.application
        state = self._status.client_state
        if application is None:
            return None
        if state is not None and state.brief:
            return (state.effect, IMPACT_TONES[state.impact])
        if self._status.is_unknown:
            return ("unknown", "dim")
        if application.has_hung_request:
            return ("request hung", "warn")
        return ("available", "ok") if application.phase is ApplicationPhase.RUNNING else ("not ready", "warn")

    def _draw_application(self, status: Span) -> tuple[Line, ...]:
        """Return the variants of the one-line application box, longest first.

        If there is a transaction state to show, the first variant includes it.
        """
        _, tone = status
        box = line(("[", tone), (APPLICATION_TITLE, "strong"), status, (" ]", tone))
        transactions = self._describe_transactions()
        return (line(*box, " ", *transactions), box) if transactions else (box,)

    def _describe_transactions(self) -> Line:
        state = self._status.transaction_state
        return EMPTY_LINE if state is None else line((state.summary, IMPACT_TONES[state.impact]))

    def _describe_clients(self) -> tuple[Line, ...]:
        """Return the variants of the client status line, longest first.

        With a transaction state, the brief variant keeps only the client status if clients are affected, and otherwise
        only the transaction state.
        """
        loads = list_components(self._cluster, Role.LOAD)
        is_injected = not self._injected.isdisjoint(loads)
        head = format_server_name(
            "clients", None, is_selected=not self._selected.isdisjoint(loads), is_injected=is_injected
        )
        lost_loads = [name for name in loads if name in self._status.lost]
        if lost_loads:
            status = _name_status(self._status.unhealthy_components[lost_loads[0]])
        else:
            status = _describe_service(self._view, self._status)
        clients = join_parts([head, line(status)], _UNLIMITED_WIDTH, (": ", "dim"))

        state = None if lost_loads or self._status.is_unknown else self._status.client_state
        wordings = () if state is None else (_name_effect(state), state.effect, state.brief)
        shorter = tuple(line(*head, (": ", "dim"), (text, status[1])) for text in wordings if text)

        transactions = self._describe_transactions()
        if not transactions:
            return (clients, *shorter)
        brief_form = line(*head, (": ", "dim"), *transactions) if self._status.client_state is None else clients
        return line(*clients, (" · ", "dim"), *transactions), brief_form, *shorter


def _name_status(status: ComponentStatus) -> Span:
    """Return the styled status word, with a question mark if the status is unconfirmed."""
    word = status.word if status.is_confirmed or status is UNSEEN else f"{status.word}?"
    return word, choose_status_tone(status)


def _describe_leaders(count: int | None) -> str:
    return "" if count is None else pluralize(count, "leader")


def _rank_status(component_status: ComponentStatus) -> tuple[bool, bool, int]:
    """Return a sort key that puts the most severe status first: ongoing, then confirmed, then the worst link state."""
    return component_status.is_over, not component_status.is_confirmed, component_status.link_state.value


def _group_stores(cluster: Cluster, stores: Sequence[str], zones: Mapping[str, str]) -> Mapping[str, list[str]]:
    """Group stores by the title of the box that they are drawn in.

    Stores are grouped by zone if there are several zones and some stores share one. Above `MAX_SINGLE_STORES`, they are
    always grouped by zone, or by host if they have no zone. Any other store gets a separate box.
    """
    zone_count = len({zones.get(name) for name in stores})
    is_crowded = len(stores) > MAX_SINGLE_STORES
    groups_by_zone = is_crowded or 1 < zone_count < len(stores)
    groups = dict[str, list[str]]()
    for name in stores:
        title = name
        if name in zones and groups_by_zone:
            title = f"zone {zones[name]}"
        elif is_crowded and name in cluster.instances:
            title = cluster.instances[name].host or name
        groups.setdefault(title, []).append(name)
    return {title: groups[title] for title in sorted(groups, key=natural_sort_key)}


def shorten_address(name: str, names: Collection[str]) -> str:
    """Return the host or the port, if that alone identifies a server among `names`.

    >>> shorten_address("a:1", ["a:1", "b:1"]), shorten_address("a:1", ["a:1", "a:2"]), shorten_address("a", ["a"])
    ('a', ':1', '')
    """
    host, _, port = name.rpartition(":")
    if sum(each.startswith(f"{host}:") for each in names) == 1:
        return clean_text(host)
    return clean_text(f":{port}") if sum(each.endswith(f":{port}") for each in names) == 1 else ""


def _name_effect(clients: State) -> str:
    return clients.effect if clients.effect and not clients.brief else clients.summary


def _describe_service(view: View, status: ClusterStatus) -> Span:
    """Return the client status based on the available measurements."""
    series = view.impact.shown
    if status.is_unknown:
        return ("unknown", "dim")
    if (clients := status.client_state) is not None:
        text = _name_effect(clients)
        if series is not None and view.impact.find_ongoing(ImpactType.DEGRADED) is not None:
            unit = "QPS" if series.source is Source.TIDB else "ops/s"
            text = f"{format_count(round_to_two_digits(series.latest.ops))} {unit}, {text}"
        return (text, IMPACT_TONES[clients.impact])
    if series is not None and series.source is Source.PROBES:
        return ("read probes OK", "dim")

    state = find_load_state(view)
    has_sql_traffic = state is LoadState.SQL and view.impact.is_traffic_live
    if state is LoadState.FLOWS or has_sql_traffic:
        check = view.cluster.consistency
        has_both = check is not None and check.is_running and not view.cluster.workload.by_check
        return ("workload + check" if has_both else "active", "dim")  # The servers' rates include both.
    if state is LoadState.ZERO:
        return ("0 ops/s", "warn")
    if state in (LoadState.OFF, LoadState.DONE):
        return ("stopped", "dim")
    return ("not measured", "dim")
