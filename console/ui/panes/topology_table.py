"""The table form of the Topology pane: each server's state by source, and region health."""

from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache, partial
from typing import NamedTuple

from console.model.cluster import Cluster, format_source
from console.model.component import PLAIN_ROLES, Role, natural_sort_key
from console.model.health.health_problems import find_health_problems
from console.model.health.membership import list_components
from console.model.observation import Reach
from console.model.servers.locations import map_platform_zones
from console.model.servers.state import Instance, Member, PdStore, Probe, Store
from console.model.view import View
from console.monitor.impact.cluster_status import build_cluster_status
from console.tikv.names import find_role
from console.ui.cluster_map.endpoint import describe_endpoint
from console.ui.formatting import (
    CPU_NOISE,
    FLOW_NOISE,
    MEMORY_NOISE,
    ROUND_TRIP_NOISE,
    SteadyFigures,
    format_age,
    format_bytes,
    format_count,
    format_optional,
)
from console.ui.keys import Where, build_bindings
from console.ui.source_labels import (
    choose_glyph,
    count_healthy_votes,
    describe_heartbeat,
    describe_instance,
    describe_pd_state,
    describe_probe,
    find_member_probe,
    is_confirmed_healthy,
    list_injected_kinds,
)
from console.ui.status_labels import find_stalest_source, is_source_stale
from console.ui.styled_text import EMPTY_LINE, Line, Span, clean_text, join_parts, line, measure_width
from console.ui.table import Cell, Column, Grid, fit_column, fit_grid
from console.ui.widgets.listing import Row, is_match
from console.util.error_text import describe_failure
from console.util.structs import replace

from .base import Pane, build_empty_state

BAR_WIDTH = 8  # cells
# If the table is too narrow, the columns with the lowest `keep` priority are dropped first.
_NAME_COLUMN = Column("name", "STORE", width=5, keep=100)
_HOST_COLUMN = Column("host", "HOST", width=4, keep=86)
MAX_HOST_WIDTH = 12
MAX_PROBLEMS = 2  # Maximum number of problem lines.
# These keys are the values of the `screen.columns` setting. `docker` is the platform's column on every platform.
_STORE_COLUMNS = (
    Column("id", "ID", width=3, keep=40, right=True),
    Column("pd", "PD STATE", width=12, keep=90),  # Shows the role of a component that is not a store.
    Column("beat", "BEAT", width=4, keep=85, right=True),
    Column("docker", "DOCKER", width=10, keep=88),
    Column("probe", "PROBE", width=15, keep=87),
    Column("lead", "LEAD", width=4, keep=70, right=True),
    Column("balance", "BALANCE", width=BAR_WIDTH, keep=42),
    Column("regions", "REGIONS", width=7, keep=60, right=True),
    Column("slow", "SLOW", width=4, keep=30, right=True),
    Column("cpu", "CPU", width=5, keep=50, right=True),
    Column("mem", "MEM", width=5, keep=45, right=True),
    Column("flow", "IN   OUT/s", width=11, keep=35),
    Column("address", "ADDRESS", width=14, keep=10),
)
_MEMBER_COLUMNS = (
    Column("role", "ROLE", width=8, keep=90),
    Column("docker", "DOCKER", width=10, keep=88),
    Column("probe", "PROBE", width=15, keep=87),
    Column("peers_ok", "PEERS OK", width=8, keep=80),
    Column("leader", "LEADER", width=7, keep=40),
    Column("term", "TERM", width=5, keep=50, right=True),
    Column("cpu", "CPU", width=5, keep=30, right=True),
    Column("mem", "MEM", width=5, keep=25, right=True),
)
NEAR_LIMIT_SHARE = 0.9  # Warn above this fraction of the memory limit.
THROTTLED_PERCENT = 10  # Warn above this CPU throttling.
BAD_SLOW_SCORE = 80
COLUMN_NAMES = tuple(c.key for c in _STORE_COLUMNS)
MAX_NAME_WIDTH = 22


class _RegionProblem(NamedTuple):
    """How the count of one of PD's region checks is shown."""

    check: str
    label: str
    short_label: str
    tone: str  # The style of a nonzero count.


_REGION_PROBLEMS = (
    _RegionProblem("miss-peer", "miss", "miss", "bad"),
    _RegionProblem("down-peer", "down", "down", "bad"),
    _RegionProblem("pending-peer", "pending", "pend", "warn"),
    _RegionProblem("extra-peer", "extra", "extra", "warn"),
    _RegionProblem("offline-peer", "offline", "off", "warn"),
)


@lru_cache(maxsize=8)
def _sort_names(names: tuple[str, ...]) -> tuple[str, ...]:
    """Return the names in natural order: tikv2 before tikv10."""
    return tuple(sorted(names, key=natural_sort_key))


def _list_names(cluster: Cluster, role: Role, seen: Mapping[str, object]) -> tuple[str, ...]:
    instances = (name for name, instance in cluster.instances.items() if instance.role is role)
    return _sort_names(tuple(dict.fromkeys((*seen, *instances))))


@lru_cache(maxsize=8)
def _build_name_column(names: tuple[str, ...]) -> Column:
    """Return a name column wide enough for every name, its glyph and the injection marker."""
    return fit_column(_NAME_COLUMN, [f"● {clean_text(n)} ◆" for n in names], MAX_NAME_WIDTH)


def _build_count(value: int | None, *, zero_style: str = "t") -> Span:
    if value is None:
        return (format_optional(value), "dim")
    return (format_optional(value), zero_style if value == 0 else "t")


def _build_slow_score(score: int | None) -> Span:
    if score is None:
        return (format_optional(score), "dim")
    if score >= BAD_SLOW_SCORE:
        return (format_optional(score), "bad")
    return (format_optional(score), "warn" if score > 1 else "t")


def draw_share_bar(value: int, maximum: int, size: int = BAR_WIDTH) -> str:
    """Draw `value` as a fraction of `maximum` with half-cell resolution. A nonzero value is always visible."""
    halves = max(1, round(2 * size * value / maximum)) if value and maximum else 0
    return "━" * (halves // 2) + "╸" * (halves % 2)


def _build_name_cell(glyph: Span, name: str, injected_kinds: Mapping[str, str]) -> Line:
    """Return a component's glyph and name, with a diamond if this console has injected a fault into it."""
    return line(glyph, (f" {name}", "strong"), (" ◆" if name in injected_kinds else "", "act"))


def _build_host(instance: Instance | None) -> dict[str, Cell]:
    return {"host": (instance.host, "t")} if instance is not None and instance.host else {}


def _build_pd_cells(pd: PdStore | None, most_leaders: int) -> dict[str, Cell]:
    """Return the cells for the values that PD reports about a store."""
    if pd is None:
        unknown = ("—", "dim")
        return {"balance": ("", "area"), **dict.fromkeys(("id", "lead", "regions", "slow", "address"), unknown)}
    return {
        "id": (format_optional(pd.id), "dim"),
        "lead": _build_count(pd.leaders, zero_style="dim" if pd.engine else "warn"),
        "balance": (draw_share_bar(pd.leaders or 0, most_leaders), "area"),
        "regions": _build_count(pd.regions),
        "slow": _build_slow_score(pd.slow_score),
        "address": (pd.address, "dim"),
    }


class TopologyTable(Pane):
    """Lists the cluster's components. The selected row is the target of `inject` and `details`."""

    number = 1
    title = "Topology"
    BINDINGS = build_bindings(Where.TOPOLOGY)

    _initial_cursor = ""  # The row that was selected before any store was known.
    _cursor_placed = False  # Whether the initial store selection has been made.

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002  (Textual's name)
        super().__init__(id=id)
        self._smooth = SteadyFigures()
        self._most_leaders = 0  # The highest leader count of any store.
        self._store_rows: list[Row] = []
        self._store_rows_key: tuple[Grid, list[str]] | None = None  # The rows are rebuilt only when this changes.

    def rebuild(self) -> None:
        """Redraw the table, and select the first store once stores are known.

        Stores are the usual target, and preselecting one avoids injecting a fault into PD by accident.
        """
        stores = _list_names(self.view.cluster, Role.STORE, self.view.cluster.stores)
        if stores and not self._cursor_placed:
            if self.cursor == self._initial_cursor:  # The operator has not moved the cursor.
                self.cursor = min(stores, key=natural_sort_key)
            self._cursor_placed = True
        super().rebuild()
        if not self._cursor_placed:
            self._initial_cursor = self.cursor

    def place_cursor(self, name: str) -> None:
        """Select a component, overriding the initial selection of the first store."""
        self.cursor = name
        self._cursor_placed = True

    # Rows

    def build_rows(self, columns: int) -> list[Row]:
        cluster = self.view.cluster
        leader_counts = [store.pd.leaders or 0 for store in cluster.stores.values() if store.pd is not None]
        self._most_leaders = max(leader_counts, default=0)

        # Show a component if any source reports it, such as an instance unknown to PD or a store without an instance.
        members = _list_names(cluster, Role.PD, cluster.members)
        stores = _list_names(cluster, Role.STORE, cluster.stores)
        if not stores and not members:
            return build_empty_state(columns, "Waiting for PD members and stores.", _describe_wait(self.view))
        other_components: list[str] = []
        for role in (*PLAIN_ROLES, Role.LOAD):
            other_components += [name for name in list_components(cluster, role) if name not in cluster.stores]

        hosts = sorted({each.host for each in cluster.instances.values() if each.host}, key=natural_sort_key)
        leading_columns = [_build_name_column((*stores, *members, *other_components))]
        if hosts:
            leading_columns.append(fit_column(_HOST_COLUMN, [clean_text(host) for host in hosts], MAX_HOST_WIDTH))

        rows = self._build_member_table(members, leading_columns, columns)
        store_rows = self._build_store_table(stores, other_components, leading_columns, columns)
        if rows and store_rows:
            rows.append(Row(EMPTY_LINE))
        rows += store_rows
        if (endpoint := describe_endpoint(self.view)) and not self.filter_text:
            rows.insert(0, Row(endpoint.detail))
        if not rows:
            rows.append(Row(line(("no row matches the filter", "dim"))))
        return [*rows, Row(EMPTY_LINE), *self._build_health_rows(hosts, columns)]

    def _build_member_table(self, members: Iterable[str], leading_columns: list[Column], columns: int) -> list[Row]:
        shown_members = list(filter(self._is_shown, members))
        if not shown_members:
            return []
        name_column, *host_columns = leading_columns
        name_column = replace(name_column, title="PD")
        table = fit_grid((name_column, *host_columns, *self._retitle_platform_column(_MEMBER_COLUMNS)), columns)
        rows = [Row(table.build_header())]
        for name in shown_members:
            member = self.view.cluster.members.get(name) or Member(name)
            rows.append(Row(key=name, draw=partial(self._build_member_row, table, member)))
        return rows

    def _build_store_table(
        self, stores: Iterable[str], other_components: Iterable[str], leading_columns: list[Column], columns: int
    ) -> list[Row]:
        shown_stores = list(filter(self._is_shown, stores))
        shown_others = list(filter(self._is_shown, other_components))
        if not shown_stores and not shown_others:
            return []
        table = fit_grid((*leading_columns, *self._retitle_platform_column(self._choose_store_columns())), columns)
        if self._store_rows_key != (table, shown_stores):
            self._store_rows_key = (table, shown_stores)
            self._store_rows = [Row(key=n, draw=partial(self._build_store_row, table, n)) for n in shown_stores]
        other_rows = [Row(key=name, draw=partial(self._build_plain_row, table, name)) for name in shown_others]
        return [Row(table.build_header()), *self._store_rows, *other_rows]

    def _build_health_rows(self, hosts: list[str], columns: int) -> list[Row]:
        """Return the rows below the tables: regions, hosts, zones and problems."""
        cluster = self.view.cluster
        rows = [Row(self._build_region_line(columns))]
        if hosts:
            rows.append(Row(self._build_host_line(hosts, columns)))
        if map_platform_zones(cluster):
            rows.append(Row(self._build_zone_line(columns)))
        problems = find_health_problems(cluster)
        rows += [Row(line(("▲ ", "warn"), (clean_text(problem.text), "t"))) for problem in problems[:MAX_PROBLEMS]]
        if len(problems) > MAX_PROBLEMS:
            rows.append(Row(line((f"  and {len(problems) - MAX_PROBLEMS} more", "dim"))))
        return rows

    def _retitle_platform_column(self, columns: Iterable[Column]) -> Iterator[Column]:
        """Title the `docker` column after the platform in use."""
        title = format_source("docker", self.view.cluster).upper()
        return (replace(column, title=title) if column.key == "docker" else column for column in columns)

    def _choose_store_columns(self) -> tuple[Column, ...]:
        """Return the store columns configured in the settings, in that order, or all columns by default."""
        by_key = {c.key: c for c in _STORE_COLUMNS}
        chosen_columns = tuple(by_key[key] for key in getattr(self.app, "columns", ()) if key in by_key)
        return chosen_columns or _STORE_COLUMNS

    def _is_shown(self, name: str) -> bool:
        """Return whether a component's name or state labels match the filter. Numbers are not matched."""
        if not self.filter_text:
            return True
        cluster = self.view.cluster
        store = cluster.stores.get(name)
        member = cluster.members.get(name)
        words = [name, describe_instance(cluster.instances.get(name))[0]]
        if store is not None:
            words += [describe_pd_state(store.pd)[0], cluster.get_port_probe(name).reach.label]
        if member is not None:
            probe = find_member_probe(cluster, name)
            words.append("leader" if name == cluster.leader else "follower")
            words.append(probe.reach.label if probe else "")
        return is_match(self.filter_text, " ".join(words))

    def _build_member_row(self, table: Grid, member: Member) -> Line:
        view = self.view
        instance = view.cluster.instances.get(member.name)
        vote_counts = count_healthy_votes(member.name, view.cluster)
        leader = view.cluster.leader
        follows_other = member.leader is not None and leader is not None and member.leader != leader
        term_style = "dim" if member.term is None else "t"
        values: dict[str, Cell] = {
            "name": _build_name_cell(choose_glyph(self.view, member.name), member.name, list_injected_kinds(view)),
            "role": self._build_role(member),
            **_build_host(instance),
            "docker": self._build_platform_state(instance),
            "probe": self._build_probe(member.name, find_member_probe(view.cluster, member.name)),
            "peers_ok": vote_counts,
            "leader": (member.leader or "—", "warn" if follows_other else "dim"),
            "term": (format_optional(member.term), term_style),
            **self._build_usage(instance),
        }
        return table.build_row(values)

    def _build_role(self, member: Member) -> Span:
        """Return the PD member's role, or a dash if it has never responded and no leader is known."""
        if member.name == self.view.cluster.leader:
            is_current = member.name == build_cluster_status(self.view).pd_leader
            return ("leader", "accent") if is_current else ("former", "dim")
        probes = self.view.cluster.get_probes(member.name).values()
        has_responded = any(probe.reach.answered or probe.last_ok is not None for probe in probes)
        return ("follower" if has_responded or self.view.cluster.leader else "—", "dim")

    def _build_store_row(self, table: Grid, name: str) -> Line:
        view = self.view
        store = view.cluster.stores.get(name) or Store(name)
        instance = view.cluster.instances.get(store.name)
        pd = store.pd
        values: dict[str, Cell] = {
            "name": _build_name_cell(choose_glyph(self.view, name), store.name, list_injected_kinds(view)),
            "pd": self._fade_if_stale(describe_pd_state(pd), "pd"),
            "beat": self._fade_if_stale(describe_heartbeat(pd, view.now), "pd"),
            **_build_host(instance),
            "docker": self._build_platform_state(instance),
            "probe": self._fade_if_stale(self._build_probe(name, view.cluster.get_port_probe(name)), "probes"),
            **_build_pd_cells(pd, self._most_leaders),
            **self._build_usage(instance),
        }
        return table.build_row(values)

    def _build_plain_row(self, table: Grid, name: str) -> Line:
        """Return the row for a load client or a server other than PD or a store. The PD state column shows its role."""
        view = self.view
        instance = view.cluster.instances.get(name)
        role = find_role(view.cluster, name)
        values: dict[str, Cell] = {
            "pd": (role.traits.title, "dim"),
            **_build_host(instance),
            "docker": self._build_platform_state(instance),
            **self._build_usage(instance),
        }
        glyph = ("●", "info") if instance and instance.state == "running" else ("○", "dim")
        if role is not Role.LOAD:
            glyph = choose_glyph(self.view, name)
            values["probe"] = self._fade_if_stale(self._build_probe(name, view.cluster.get_port_probe(name)), "probes")
        return table.build_row({"name": _build_name_cell(glyph, name, list_injected_kinds(view)), **values})

    def _build_probe(self, name: str, probe: Probe | None) -> Span:
        """Return the probe state, with the round-trip time smoothed so that it does not flicker."""
        if probe is not None and probe.reach is Reach.OK and probe.rtt_ms is not None:
            probe = replace(probe, rtt_ms=self._smooth((name, "round trip"), probe.rtt_ms, probe.at, ROUND_TRIP_NOISE))
        return describe_probe(probe, self.view.now)

    def _build_usage(self, instance: Instance | None) -> dict[str, Span]:
        stats = instance.stats if instance is not None else None
        if instance is None or stats is None:
            return {"cpu": ("—", "dim"), "mem": ("—", "dim")}

        flows = []
        for direction, rate in (("in", stats.rx_rate), ("out", stats.tx_rate)):
            text = "—"
            if rate is not None:
                text = format_bytes(self._smooth((instance.service, direction), rate, stats.at, FLOW_NOISE))
            flows.append(text.rjust(4))
        cpu = "—"
        memory = self._smooth((instance.service, "memory"), stats.mem, stats.at, MEMORY_NOISE)
        if stats.cpu_pct is not None:
            cpu = f"{self._smooth((instance.service, 'cpu'), stats.cpu_pct, stats.at, CPU_NOISE):.0f}%"
        is_throttled = bool(stats.throttled_pct and stats.throttled_pct > THROTTLED_PERCENT)
        # The process is at risk of an OOM kill.
        is_near_limit = bool(stats.mem_limit and stats.mem > NEAR_LIMIT_SHARE * stats.mem_limit)
        return {
            "cpu": (cpu, "warn" if is_throttled else "t"),
            "mem": (format_bytes(memory), "warn" if is_near_limit else "t"),
            "flow": ("  ".join(flows), "dim"),
        }

    def _build_platform_state(self, instance: Instance | None) -> Span:
        cluster = self.view.cluster
        state = describe_instance(instance, engine_asked=bool(cluster.instances))
        return self._fade_if_stale(state, cluster.traits.source)

    def _fade_if_stale(self, word: Span, source: str) -> Span:
        """Gray out a value if its source is stale."""
        return (word[0], "faint") if is_source_stale(self.view, source) else word

    def _build_host_line(self, hosts: list[str], columns: int) -> Line:
        """Return each host's count of running components, or how long its engine has been unreachable."""
        instances = self.view.cluster.instances.values()
        parts = list[Line]()
        for host in hosts:
            host_instances = [instance for instance in instances if instance.host == host]
            source = self.view.cluster.sources.get(f"docker@{host}")
            if source is not None and not source.ok:
                state: Span = (f"no engine {format_age(self.view.now - source.since)}", "warn")
            else:
                running = sum(instance.state == "running" for instance in host_instances)
                state = (f"{running}/{len(host_instances)}", "t" if running == len(host_instances) else "bad")
            parts.append(line((f"{host} ", "dim"), state))
        return join_parts([line(("hosts ", "head"), *parts[0]), *parts[1:]], columns, (" · ", "faint"))

    def _build_zone_line(self, columns: int) -> Line:
        """Return each zone's count of running components."""
        running_by_zone: dict[str, list[bool]] = {}
        cluster = self.view.cluster
        for name, zone in map_platform_zones(cluster).items():
            running_by_zone.setdefault(zone, []).append(cluster.instances[name].state == "running")
        parts = []
        for zone in sorted(running_by_zone, key=natural_sort_key):
            states = running_by_zone[zone]
            parts.append(line((f"{zone} ", "dim"), (f"{sum(states)}/{len(states)}", "t" if all(states) else "bad")))
        return join_parts([line(("zones ", "head"), *parts[0]), *parts[1:]], columns, (" · ", "faint"))

    def _build_region_line(self, columns: int) -> Line:
        regions = self.view.cluster.regions
        if regions.total is None and not regions.counts:
            return line(("regions ", "head"), ("no data yet", "dim"))
        full = self._build_region_counts(is_brief=False)
        brief = self._build_region_counts(is_brief=True)
        for parts, gap in ((full, " · "), (full, "  "), (brief, "  ")):
            row = join_parts(parts, 1000, (gap, "faint"))
            if measure_width(row) <= columns:
                return row
        return join_parts(brief, columns, (" ", "faint"))

    def _build_region_counts(self, *, is_brief: bool) -> list[Line]:
        """Return the total region count and the count for each problem type."""
        regions = self.view.cluster.regions
        total = "—" if regions.total is None else format_count(regions.total)
        parts: list[Line] = [line(("regions ", "head"), (total, "strong"))]
        for problem in _REGION_PROBLEMS:
            label = problem.short_label if is_brief else problem.label
            count = regions.counts.get(problem.check)
            text = "—" if count is None else format_count(count)
            parts.append(line((f"{label} ", "dim"), (text, problem.tone if count else "dim")))
        return parts

    # Border

    def build_status(self) -> Line:
        return self.build_staleness()

    def build_staleness(self) -> Line:
        """Return a warning about the stalest source, or an empty line if all sources are responding."""
        lost = build_cluster_status(self.view).lost  # The map already shows that these do not respond.
        stale_source = find_stalest_source(self.view, ("docker", "kube", "pd", "probe", "tikv"), lost)
        if stale_source is None:
            return EMPTY_LINE
        source, seconds = stale_source
        cluster = self.view.cluster
        if source.name in cluster.members and any(name in lost for name in cluster.members):
            # Healthy members cannot respond during a failover, and stay stale until their next poll.
            return line(("PD data stale", "warn"))
        reason = ""
        if source.error:
            reason = " " + describe_failure(source.error).removeprefix(f"{source.name}: ")
        return line((f"{source.name} stale {format_age(seconds)}", "warn"), (reason, "dim"))

    def build_summary(self) -> list[Line]:
        view = self.view
        cluster = view.cluster
        if not cluster.stores:
            return [line((_describe_wait(view) or "no store data yet", "dim"))]
        up_count = sum(is_confirmed_healthy(view, name) for name in cluster.stores)
        total = len(cluster.stores)
        unhealthy = sum(cluster.regions.counts.get(problem.check, 0) for problem in _REGION_PROBLEMS)
        stores = (f"{up_count}/{total} stores up", "ok" if up_count == total else "bad")
        pd_leader = build_cluster_status(view).pd_leader
        leader = (f"PD leader {pd_leader}", "t") if pd_leader else ("no PD leader", "bad")
        regions = (f"{format_count(unhealthy)} regions unhealthy", "warn") if unhealthy else ("regions ok", "t")
        return [self.build_staleness(), line(stores), line(leader), line(regions)]


def _describe_wait(view: View) -> str:
    return f"waiting for {view.starting}" if view.starting else ""
