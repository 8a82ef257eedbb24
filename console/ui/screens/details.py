"""The component details screen: its state by source, the platform's details about it, and the tail of its log."""

import re

from msgspec import Struct
from textual import on
from textual.app import ComposeResult
from textual.reactive import reactive

from console.model.cluster import format_source
from console.model.health.membership import list_plain_servers
from console.model.servers.state import Instance, PdStore, Probe
from console.model.view import ComponentDetails, UsageSeries, View
from console.ui.formatting import format_age, format_bytes, format_milliseconds, format_optional
from console.ui.host import BLANK_VIEW
from console.ui.keys import Where, build_bindings
from console.ui.messages import Notice
from console.ui.source_labels import (
    count_healthy_votes,
    describe_heartbeat,
    describe_instance,
    describe_pd_state,
    describe_probe,
    list_injected_kinds,
)
from console.ui.styled_text import EMPTY_LINE, Line, Span, fit_words, line, pad, wrap, wrap_after
from console.ui.table import Column, fit_grid
from console.ui.themes import BORDERS_BY_THEME, find_style_sheets
from console.ui.widgets.board import Board
from console.ui.widgets.chart import draw_sparkline
from console.ui.widgets.frame import draw_frame
from console.ui.widgets.listing import is_match
from console.ui.widgets.log_listing import LogEntry, LogListing

from .base import ConsoleScreen

RELOAD_PERIOD_S = 2.0
USAGE_WIDTH = 46
SPARKLINE_WIDTH = 24
MIN_DETAILS_WIDTH = 12
MAX_LABEL_WIDTH = 24
_LOG_PREFIX_PATTERN = re.compile(r"(\[\d{4}/[^]]{1,40}\] )(\[[A-Z]{4,5}\])( \[[^] ]{1,60}:\d+\])?")
SOURCE_COLUMNS = (
    Column("who", "SOURCE", width=16, keep=100),
    Column("says", "STATE", width=16, keep=95),
    Column("since", "AGE", width=5, keep=80, right=True),
)


class SourceReport(Struct, frozen=True):
    """A component's state as reported by one source, with its age and details."""

    source: str
    state: Span
    since_s: float | None = None
    details: str = ""


def list_source_reports(view: View, component: str) -> list[SourceReport]:
    """Return a report from each source that has data on the component."""
    cluster = view.cluster
    now = view.now
    reports: list[SourceReport] = []
    instance = cluster.instances.get(component)
    if instance is not None:
        reports.append(
            SourceReport(
                format_source("docker", cluster),
                describe_instance(instance),
                now - instance.since,
                _describe_instance(instance),
            )
        )

    store = cluster.stores.get(component)
    if store is not None or component in list_plain_servers(cluster):
        reports.append(_report_probe("status port", cluster.get_port_probe(component), now))
        reports.append(_report_probe("idle connection", cluster.get_probe(component, "tcp"), now))
    if store is not None and store.pd is not None:
        reports.append(_report_pd_state(store.pd, now))

    member = cluster.members.get(component)
    if member is not None:
        for name, probe in sorted(cluster.get_probes(component).items()):
            reports.append(_report_probe(f"pd {name}", probe, now))
        details = f"leader {member.leader or '—'} · term {format_optional(member.term)}"
        reports.append(SourceReport("other members", count_healthy_votes(component, cluster), None, details))

    kind = list_injected_kinds(view).get(component)
    if kind:
        reports.append(SourceReport("this console", (f"◆ {kind}", "act")))
    return reports


def build_source_rows(view: View, component: str, columns: int) -> list[Line]:
    """Return the source reports as a table, with the details wrapped on the right."""
    reports = list_source_reports(view, component)
    if not reports:
        return [line(("no data for this component", "dim"))]
    table = fit_grid(SOURCE_COLUMNS, columns, 2)
    room = columns - table.width - 2
    rows = [table.build_header()]
    for report in reports:
        since = "" if report.since_s is None else format_age(report.since_s)
        head = table.build_row({"who": (report.source, "dim"), "says": report.state, "since": (since, "dim")})
        details = report.details if room >= MIN_DETAILS_WIDTH else ""
        rows += wrap_after(line(*head, "  "), details, room, "dim")
    return rows


def build_usage_rows(usage: tuple[UsageSeries, ...], columns: int) -> list[Line]:
    """Return each usage metric's current value and sparkline, in two columns if there is space."""
    cells = []
    for series in usage:
        name = pad(line((series.name, "head")), 10)
        latest = pad(line(_format_latest(series)), 10)
        cells.append(line(*name, *latest, (draw_sparkline(series.values[-SPARKLINE_WIDTH:]), "accent")))
    if columns < 2 * USAGE_WIDTH:
        return cells

    rows = [(*pad(left, USAGE_WIDTH), *right) for left, right in zip(cells[::2], cells[1::2], strict=False)]
    if len(cells) % 2:
        rows.append(cells[-1])
    return rows


def _format_latest(usage: UsageSeries) -> str:
    known_values = [value for value in usage.values if value is not None]
    latest = known_values[-1] if known_values else 0.0
    if usage.unit == "%":
        return f"{latest:.0f}%"
    return format_bytes(int(latest)) + usage.unit.removeprefix("bytes")


def _report_probe(source: str, probe: Probe, now: float) -> SourceReport:
    baseline = f"baseline {format_milliseconds(probe.baseline_rtt_ms)}" if probe.baseline_rtt_ms is not None else ""
    return SourceReport(source, describe_probe(probe, now), now - probe.since, probe.detail or baseline)


def _report_pd_state(pd: PdStore, now: float) -> SourceReport:
    heartbeat_age, _ = describe_heartbeat(pd, now)
    details = [
        f"heartbeat {heartbeat_age} ago",
        f"{format_optional(pd.leaders)} leaders",
        f"{format_optional(pd.regions)} regions",
        f"slow score {format_optional(pd.slow_score)}",
        pd.address,
        f"id {pd.id}",
    ]
    return SourceReport("pd", describe_pd_state(pd), now - pd.state_since, " · ".join(details))


def _describe_instance(instance: Instance) -> str:
    stats = instance.stats
    parts = [instance.name]
    if stats is not None:
        cpu = "—" if stats.cpu_pct is None else f"{stats.cpu_pct:.0f}%"
        limit = f" of {format_bytes(stats.mem_limit)}" if stats.mem_limit else ""
        parts += [f"cpu {cpu}", f"mem {format_bytes(stats.mem)}{limit}"]
    if instance.networks is not None:
        parts.append("networks " + (", ".join(instance.networks) or "none"))
    parts.append(f"started {instance.started}×, exited {instance.died}×")
    return " · ".join(parts)


class Facts(Board):
    """The non-scrolling panel with the component's state by source, resource usage and platform details."""

    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)

    def __init__(self, component: str) -> None:
        super().__init__(id="facts")
        self.component = component
        self.details: ComponentDetails | None = None

    def watch_view(self) -> None:
        self.rebuild()

    def build_lines(self, columns: int) -> list[Line]:
        rows = build_source_rows(self.view, self.component, columns)
        if self.details is not None and self.details.usage:
            rows += [EMPTY_LINE, *build_usage_rows(self.details.usage, columns)]
        if self.details is not None and self.details.inspected:
            rows.append(EMPTY_LINE)
            longest_label = max(len(label) for label, _ in self.details.inspected)
            label_width = min(longest_label + 2, MAX_LABEL_WIDTH)
            for label, value in self.details.inspected:
                rows.append(line(*pad(line((label, "head")), label_width), *fit_words(value, columns - label_width)))
        return rows

    def rebuild(self) -> None:
        if not self.is_mounted or self.size.width < 12:
            return
        rows = self.build_lines(self.size.width - 4)
        height = min(len(rows) + 2, max(5, self.app.size.height // 2))
        if self.styles.height is None or self.size.height != height:
            self.styles.height = height
        frame = BORDERS_BY_THEME.get(self.app.theme, BORDERS_BY_THEME["chaos"])[0]
        title = line(("Details ", "title"), (self.component, "accent"))
        body = [line(" ", *row) for row in rows]
        self.paint(draw_frame(body, (self.size.width, self.size.height), frame, "frame", title))


class LogTail(LogListing):
    """The tail of a log. Supports following, pausing, filtering, selecting and copying."""

    BINDINGS = build_bindings(Where.DETAILS)

    class ReloadRequested(Notice):
        """Posted when the operator presses `r` to reload."""

    def __init__(self, component: str) -> None:
        super().__init__(id="log")
        self.title = f"Log: {component}"
        self.details: ComponentDetails | None = None

    def build_status(self) -> Line:
        return line(("following", "dim")) if self.follow else line(("paused", "warn"))

    def build_entries(self) -> list[LogEntry]:
        if self.details is None or self.details.error:
            return []
        texts = (text for text in self.details.log if not self.filter_text or is_match(self.filter_text, text))
        return [LogEntry(text, _choose_log_style(text), lead=_style_log_prefix(text)) for text in texts]

    def describe_empty(self, columns: int) -> list[Line]:
        if self.details is None:
            return [line(("loading…", "dim"))]
        if self.details.error:
            return [line((row, "bad")) for row in wrap(self.details.error, columns)]
        return [line(("no line matches the filter" if self.filter_text else "the log is empty", "dim"))]

    def action_reload(self) -> None:
        self.post_message(self.ReloadRequested(""))


def _style_log_prefix(text: str) -> Line:
    """Return the styled prefix of a TiKV, PD or TiDB log line: timestamp, level and source location."""
    match = _LOG_PREFIX_PATTERN.match(text)
    if match is None:
        return EMPTY_LINE
    style = _choose_log_style(text)
    timestamp, level, location = match.groups(default="")
    return line((timestamp, "dim"), (level, "info" if style == "t" else style), (location, "dim"))


def _choose_log_style(text: str) -> str:
    head = text[:120].upper()
    if "[ERROR]" in head or "[FATAL]" in head:
        return "bad"
    return "warn" if "[WARN" in head else "t"


class DetailsScreen(ConsoleScreen):
    """The component details screen (`enter`). Reloads every two seconds while the log is being followed."""

    CSS_PATH = find_style_sheets("details")
    MAIN_LIST = LogTail
    PLACES = (Where.DETAILS, Where.OVER, Where.SCREEN)

    def __init__(self, component: str, only_log: bool = False) -> None:
        super().__init__()
        self.set_class(only_log, "-only-log")
        self.component = component
        self.only_log = only_log

    def compose_body(self) -> ComposeResult:
        yield Facts(self.component).data_bind(ConsoleScreen.view)
        yield LogTail(self.component)

    def set_up(self) -> None:
        super().set_up()
        self.load_details()
        self.set_interval(RELOAD_PERIOD_S, self._reload_if_followed)

    def _reload_if_followed(self) -> None:
        playback = self.view.playback
        is_paused = playback is not None and not playback.playing
        if self.is_current and self.query_one(LogTail).follow and not is_paused:
            self.load_details()

    def load_details(self) -> None:
        """Reload the details from the session in the background."""
        self.load_in_background(self._fetch_details, "details")

    async def _fetch_details(self) -> None:
        session = self.console.session
        if session is None:
            return
        details = await session.inspect_component(self.component)
        log = self.query_one(LogTail)
        facts = self.query_one(Facts)
        if details != log.details:
            log.details = facts.details = details
            log.rebuild()
            facts.rebuild()

    @on(LogTail.ReloadRequested)
    def _handle_reload(self, message: LogTail.ReloadRequested) -> None:
        message.stop()
        self.load_details()
