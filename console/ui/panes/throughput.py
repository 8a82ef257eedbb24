"""The Throughput pane: client throughput compared with the baseline, with the consistency check below the chart."""

from __future__ import annotations

from collections import Counter, deque

from console.impact.lag import is_serving
from console.impact.measurement import ClientImpact
from console.impact.periods import ImpactType, Source
from console.impact.thresholds import CATCH_UP_S
from console.impact.words import round_rate
from console.model.cluster import Cluster, Interval
from console.model.experiment import ERROR_CLASSES, FAILED_AT_ONCE, OTHER_ERROR, TIMED_OUT
from console.model.health.cluster_status import build_cluster_status
from console.model.measures import measure_stores_p99_ms
from console.model.reads import ReadRound
from console.ui.formatting import (
    LATENCY_NOISE,
    SteadyFigures,
    format_age,
    format_count,
    format_milliseconds,
    round_to_two_digits,
)
from console.ui.status_words import (
    IMPACT_TONES,
    UNIT_BY_STATE,
    LoadState,
    find_last_interval,
    find_load_state,
    find_stalest_source,
    find_tool_name,
    measure_silence_s,
)
from console.ui.styled_text import EMPTY_LINE, Line, clean_text, join_parts, line
from console.ui.widgets.chart import (
    AXIS_WIDTH,
    draw_chart,
    draw_latencies,
    draw_throughput_line,
    is_catching_up,
    read_mean_ms,
)
from console.ui.widgets.chart_periods import AREA_STYLES
from console.ui.widgets.listing import Row
from console.ui.widgets.time_axis import MIN_WINDOW_S, scroll_time_axis
from console.util.formatting import format_duration, pluralize
from console.util.structs import replace

from .base import Pane
from .check_line import describe_check, draw_check_line

PRESENT_ERRORS_S = 10.0  # How long a burst of client errors stays visible after its last log line.
MIN_TWO_CHART_ROWS = 20  # Minimum height for a separate latency chart.
MIN_CHART_COLUMNS = 20
TITLE_WIDTH = 18  # Space for the pane title in the border.
_ERROR_WORDS = {FAILED_AT_ONCE: "refused or reset", TIMED_OUT: "timed out", OTHER_ERROR: "from PD"}
_LABEL_BY_COUNTER = {"check": "consistency check", "application": "app probes"}
WHOSE_READS = "read probes"
SPARKLINE_WIDTH = 20
MAX_SCRAPES = 600  # Stores are scraped every 5s.


class StoreLatencies:
    """The history of store p99 latency in milliseconds, with one sample per scrape."""

    def __init__(self) -> None:
        self._points: deque[tuple[float, float]] = deque(maxlen=MAX_SCRAPES)

    def add_sample(self, cluster: Cluster) -> None:
        """Record the p99 latency if there has been a new scrape."""
        scrape_times = [store.metrics.at for store in cluster.stores.values() if store.metrics is not None]
        if not scrape_times:
            return
        scraped_at = max(scrape_times)
        if self._points:
            last_sampled_at, _ = self._points[-1]
            if scraped_at <= last_sampled_at:
                return
        if (p99_ms := measure_stores_p99_ms(cluster)) is not None:
            self._points.append((scraped_at, p99_ms))

    def list_until(self, cluster: Cluster) -> list[tuple[float, float]]:
        """Return the samples up to `cluster.t`. Later samples can exist after a replay is rewound."""
        return [(t, p99_ms) for t, p99_ms in self._points if t <= cluster.t]


class Throughput(Pane):
    """Shows client throughput, latency and errors."""

    number = 2
    title = "Throughput"

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002  (Textual's name)
        super().__init__(id=id)
        self._steady = SteadyFigures()
        self._p99 = StoreLatencies()

    @property
    def _impact(self) -> ClientImpact:
        return build_cluster_status(self.view).client_impact

    def _find_shown_round(self) -> ReadRound | None:
        """Return the latest read probe round if the chart shows read probes, otherwise None."""
        shown = self._impact.shown
        return self.view.cluster.reads.rounds[-1] if shown is not None and shown.source is Source.PROBES else None

    def _find_baseline_ops(self) -> float | None:
        traffic = self._impact.traffic
        return traffic.baseline_ops if traffic is not None and traffic is self._impact.shown else None

    def rebuild(self) -> None:
        self._p99.add_sample(self.view.cluster)
        super().rebuild()

    def build_rows(self, columns: int) -> list[Row]:
        view = self.view
        impact = self._impact
        shown = impact.shown
        if shown is None or columns < MIN_CHART_COLUMNS:
            return [Row(), Row(line(("No throughput data yet.", "dim"))), Row(self._build_load_hint())]

        check = view.cluster.consistency
        rows = self.body_height if check is None else self.body_height - 1
        latency_rows = rows // 3 if rows >= MIN_TWO_CHART_ROWS else 0
        history_s = view.now - shown.samples[0].t
        window_s = max(MIN_WINDOW_S, history_s) if latency_rows else MIN_WINDOW_S  # Full screen shows all history.
        axis = scroll_time_axis(shown.samples, view.marks, view.now, columns - AXIS_WIDTH, window_s)

        lines = draw_chart(shown, impact.periods, view.marks, axis, rows - latency_rows)
        if check is not None:
            lines.append(draw_check_line(check, axis))
        if latency_rows:
            points = self._p99.list_until(view.cluster)
            legend = (("  ━", "info"), (" store p99", "dim")) if points else ()
            lines.append(line(("latency (ms): ", "dim"), ("─", "curve"), (" mean", "dim"), *legend))
            lines += draw_latencies(shown.samples, points, axis, latency_rows - 1)
        return [Row(each) for each in lines]

    # Metrics

    def _list_metrics(self) -> list[Line]:
        """Return the current metrics from the best available source, most important first."""
        if (latest := self._find_shown_round()) is not None:
            return self._list_probe_metrics(latest)
        last = self._read_last_interval()
        state = find_load_state(self.view)
        if self.view.cluster.application is not None and self.view.cluster.application.is_paused:
            return [line(("probes paused for verification", "dim"))]
        if state is LoadState.SILENT:
            silence = format_duration(measure_silence_s(self.view) or 0)
            return [line((f"no output for {silence}", "warn")), line(("workload silent", "dim"))]
        if last is None or state not in (*UNIT_BY_STATE, LoadState.ZERO):
            return [self._build_load_hint()]
        if state in (LoadState.SERVED, LoadState.SQL, LoadState.ZERO):
            source_label = state.value
        else:
            source_label = _LABEL_BY_COUNTER.get(self.view.cluster.workload.counted_by, find_tool_name(self.view))
        rate = self._build_rate(last, UNIT_BY_STATE.get(state, "ops/s"))
        failed = line((f"{format_count(last.errors)} failed", "bad")) if last.errors else EMPTY_LINE
        latency = self._build_latency(last) if last.count else EMPTY_LINE  # With no requests, latency looks healthy.
        return [rate, line((source_label, "dim")), failed, latency]

    def _build_rate(self, last: Interval, unit: str) -> Line:
        """Return the latest rate, with the baseline if the two differ significantly."""
        status = build_cluster_status(self.view)
        impact = status.client_impact
        baseline_ops = self._find_baseline_ops()
        rate = format_count(last.ops)
        if not baseline_ops or impact.traffic is None:
            return line((rate, "strong"), f" {unit}")
        baseline_rate = format_count(round_to_two_digits(baseline_ops))
        losses = [period for period in impact.periods if period.type in AREA_STYLES]
        if status.client_state is not None and any(period.is_ongoing for period in losses):
            rate = format_count(round_to_two_digits(impact.traffic.latest.ops))  # Matches the map and the diagnosis.
            return line((f"{rate} {unit}, baseline {baseline_rate}", IMPACT_TONES[status.client_state.impact]))
        if is_catching_up(last.ops, baseline_ops):
            word = "catching up" if losses and losses[-1].ended > last.t - CATCH_UP_S else "now"
            return line(f"{word} at {rate} {unit}", (f", baseline {baseline_rate}", "dim"))
        return line((rate, "strong"), f" {unit}")

    def _build_latency(self, last: Interval) -> Line:
        """Return the current latency measured by clients, falling back to the p99 reported by stores.

        go-ycsb's percentiles are not used, because they are cumulative since startup and would hide a fault.
        """
        cluster = self.view.cluster
        mean_ms = read_mean_ms(last)
        if mean_ms is not None:
            return line(("mean latency ", "dim"), format_milliseconds(mean_ms))
        if last.percentile is not None:
            rank, milliseconds = last.percentile
            return line((f"p{rank} latency ", "dim"), format_milliseconds(milliseconds))
        stores_ms = measure_stores_p99_ms(cluster)
        if stores_ms is None:
            return EMPTY_LINE
        steady_ms = self._steady(("p99",), stores_ms, cluster.t, LATENCY_NOISE)
        return line(("store p99 ", "dim"), format_milliseconds(steady_ms))

    def _list_probe_metrics(self, latest: ReadRound) -> list[Line]:
        availability = f"{latest.serving_percent:.0f}% of {pluralize(latest.regions, 'region')} available"
        parts = [line((availability, "bad" if latest.is_stall else "strong")), line((WHOSE_READS, "dim"))]
        if latest.slowest_ms is not None and not latest.is_stall:
            steady_ms = self._steady(("read",), latest.slowest_ms, latest.t, LATENCY_NOISE)
            parts.append(line(("latency ", "dim"), format_milliseconds(steady_ms)))
        return parts

    def _read_last_interval(self) -> Interval | None:
        """Return the last workload interval, with its values rounded and smoothed for display."""
        last = find_last_interval(self.view)
        if last is None or not last.count or find_tool_name(self.view):
            return last
        ops = round_rate(last.ops, self._find_baseline_ops())
        mean_ms = read_mean_ms(last)
        mean_us = None if mean_ms is None else 1000 * self._steady(("mean",), mean_ms, last.t, LATENCY_NOISE)
        slow_period = self._impact.find_ongoing(ImpactType.HIGH_LATENCY)
        if slow_period is not None and slow_period.latency_ms is not None:
            mean_us = 1000 * round_rate(slow_period.latency_ms)  # Matches the value in the diagnosis.
        return replace(last, ops=ops, mean_us=mean_us)

    def _build_load_hint(self) -> Line:
        """Return the workload state, with a hint for the start key if a workload can be started.

        If the cluster has no load generator, the key starts the built-in workload.
        """
        view = self.view
        state = find_load_state(view)
        can_start_built_in = view.load_on is None and not view.read_only and bool(view.cluster.instances)
        can_start = view.load_on is False or can_start_built_in
        hint = line((" · ", "dim"), ("y", "key"), (" start", "dim")) if can_start else EMPTY_LINE
        is_problem = state in (LoadState.UNREADABLE, LoadState.TOOL_DOWN, LoadState.TOOL_FAILED)
        return line((state.value, "warn" if is_problem else "dim"), *hint)

    # Border

    def build_status(self) -> Line:
        stale_source = find_stalest_source(self.view, ("ycsb", "workload", "load"))
        stale = EMPTY_LINE
        if stale_source is not None:
            source, age_s = stale_source
            stale = line((f"{source.name} stale {format_age(age_s)}", "warn"))
        return join_parts([stale, *self._list_metrics()], self.body_width - TITLE_WIDTH)

    def build_footer(self) -> Line:
        """Return the consistency check verdict, or workload notes if there is no check."""
        cluster = self.view.cluster
        parts = self._list_load_notes() if cluster.consistency is None else describe_check(cluster.consistency)
        return join_parts(parts, self.body_width - 2)

    def _list_load_notes(self) -> list[Line]:
        """Return notes on the workload, such as the server-reported rate, why read probes are off, or client errors."""
        cluster = self.view.cluster
        load = cluster.workload
        if cluster.application is not None and cluster.application.error and not is_serving(cluster.application):
            return [line(("last failed probe: ", "dim"), (clean_text(cluster.application.error), "warn"))]
        if cluster.load_tool is not None and cluster.load_tool.failure is not None:
            return [line((clean_text(cluster.load_tool.failure.describe()), "warn"))]
        if self._find_shown_round() is not None:
            return [self._build_server_rate()]
        if load.by_stores and cluster.reads.pause_reason:
            return [line((f"read probes off: {cluster.reads.pause_reason}", "dim"))]

        counts = Counter[str]()
        for burst in load.complaints.values():
            if cluster.t - burst.at <= PRESENT_ERRORS_S:
                counts[ERROR_CLASSES[burst.kind]] += burst.count
        words = ", ".join(f"{count} {_ERROR_WORDS[name]}" for name, count in counts.most_common())
        return [line(("client errors: ", "dim"), (words, "warn"))] if counts else []

    def _build_server_rate(self) -> Line:
        """Return the request rate that the servers report, or the workload hint if they report none."""
        last = self._read_last_interval()
        state = find_load_state(self.view)
        if last is None:
            return self._build_load_hint()
        has_sql_traffic = state is LoadState.SQL and last.count
        if state is not LoadState.SERVED and not has_sql_traffic:
            return self._build_load_hint()
        label = "TiDB reports" if self.view.cluster.workload.by_sql else "stores report"
        return line((f"{label} ", "dim"), format_count(last.ops), (f" {UNIT_BY_STATE[state]}", "dim"))

    def build_summary(self) -> list[Line]:
        impact = self._impact
        first, *rest = self._list_metrics()
        sparkline = EMPTY_LINE
        if impact.shown is not None:
            sparkline = line(*draw_throughput_line(impact.shown, impact.periods, self.view.now, SPARKLINE_WIDTH), " ")
        parts = [line(*sparkline, *first)]
        if (check := self.view.cluster.consistency) is not None:
            verdict, *_ = describe_check(check)
            parts.append(verdict)
        return parts + rest


class ThroughputChart(Throughput, can_focus=False):
    """The Throughput pane for use outside the dashboard. It cannot be focused."""

    def build_heading(self) -> Line:
        return line((self.title, "title"))
