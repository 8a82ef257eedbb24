"""The Throughput pane: client throughput compared with the baseline, with the consistency check below the chart."""

from collections import deque

from console.model.clients.reads import ReadRound
from console.model.clients.workload import TrafficSample
from console.model.cluster import Cluster
from console.model.experiment import ERROR_CLASSES, FAILED_AT_ONCE, OTHER_ERROR, TIMED_OUT
from console.model.impact_periods import ImpactType, Source
from console.model.injections.fault_record import align_periods
from console.model.results.measures import measure_stores_p99_ms
from console.monitor.impact.cluster_status import build_cluster_status
from console.monitor.impact.headline import TOTAL_TRAFFIC
from console.monitor.impact.impact_text import round_rate
from console.monitor.impact.lag import is_serving
from console.monitor.impact.thresholds import CATCH_UP_S
from console.ui.formatting import (
    LATENCY_NOISE,
    SteadyFigures,
    format_age,
    format_count,
    format_milliseconds,
    round_to_two_digits,
)
from console.ui.status_labels import (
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
    PROBES_LABEL,
    draw_chart,
    draw_latencies,
    draw_latency_rise,
    draw_throughput_line,
    read_mean_ms,
)
from console.ui.widgets.chart_periods import AREA_STYLES
from console.ui.widgets.chart_scale import is_catching_up
from console.ui.widgets.listing import Row
from console.ui.widgets.time_axis import MIN_WINDOW_S, scroll_time_axis
from console.util.formatting import format_duration, pluralize
from console.util.structs import replace

from .base import Pane
from .check_line import describe_check, draw_check_line
from .latency_rise import LatencyRise, find_latency_rise

PRESENT_ERRORS_S = 10.0  # How long a burst of client errors stays visible after its last log line.
MIN_TWO_CHART_ROWS = 20  # Minimum height for a separate latency chart.
MIN_BASELINE_COLUMNS = 60  # A narrower title shows only the rate.
MIN_CHART_COLUMNS = 20
LATENCY_TITLE = "Latency (ms)"
TITLE_WIDTH = 18  # Space for the pane title in the border.
_ERROR_WORDS = {FAILED_AT_ONCE: "refused or reset", TIMED_OUT: "timed out", OTHER_ERROR: "from PD"}
_LABEL_BY_TRAFFIC_SOURCE = {"check": "consistency check", "application": "app probes"}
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
    """Shows client throughput, latency and errors.

    The data comes from `ClientImpact`, which has up to two measurements: `traffic` from the workload or the servers,
    and `probes` from the read probes. The metrics in the border use whichever one `ClientImpact.shown` refers to.
    The chart keeps the scale of the traffic for as long as any is in view, including that of earlier workloads.
    If latency rose and throughput held, a pane with room for only one chart shows latency instead.
    """

    number = 2
    title = "Throughput"
    has_latency_chart = True

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002  (Textual's name)
        super().__init__(id=id)
        self._smooth = SteadyFigures()
        self._store_latencies = StoreLatencies()

    def _find_charted_read_round(self) -> ReadRound | None:
        """Return the latest read probe round if the chart shows read probes, otherwise None."""
        measurement = self.view.impact.shown
        return (
            self.view.cluster.reads.rounds[-1]
            if measurement is not None and measurement.source is Source.PROBES
            else None
        )

    def _find_traffic_baseline_ops(self) -> float | None:
        """Return the baseline rate if the chart shows traffic, otherwise None."""
        impact = self.view.impact
        if impact.traffic is None or impact.shown is not impact.traffic:
            return None
        return impact.traffic.baseline_ops

    def rebuild(self) -> None:
        self._store_latencies.add_sample(self.view.cluster)
        self.title = Throughput.title if self._find_charted_rise() is None else LATENCY_TITLE
        super().rebuild()

    @property
    def _chart_rows(self) -> int:
        return self.body_height if self.view.cluster.consistency is None else self.body_height - 1

    def _find_charted_rise(self) -> LatencyRise | None:
        """Return the latency rise that replaces the throughput chart, or None."""
        has_one_chart = self.has_latency_chart and not self.collapsed and self._chart_rows < MIN_TWO_CHART_ROWS
        return find_latency_rise(self.view) if has_one_chart else None

    def build_rows(self, columns: int) -> list[Row]:
        view = self.view
        impact = self.view.impact
        history = impact.history
        current = impact.shown or history
        if not current.samples or columns < MIN_CHART_COLUMNS:
            return [Row(), Row(line(("No throughput data yet.", "dim"))), Row(self._build_load_hint())]

        check = view.cluster.consistency
        rows = self._chart_rows
        latency_rows = rows // 3 if self.has_latency_chart and rows >= MIN_TWO_CHART_ROWS else 0
        history_s = view.now - min(series.samples[0].t for series in (history, current) if series.samples)
        window_s = max(MIN_WINDOW_S, history_s) if latency_rows else MIN_WINDOW_S  # Full screen shows all history.
        axis = scroll_time_axis(current.samples, view.marks, view.now, columns - AXIS_WIDTH, window_s)

        has_traffic = bool(history.samples) and history.samples[-1].t > axis.began
        measurement = history if has_traffic else current
        probes = impact.probes.samples if has_traffic and impact.probes is not None else ()
        periods = align_periods(impact.periods, view.fault_records)
        if (rise := self._find_charted_rise()) is not None:
            lines = draw_latency_rise(rise.samples, rise.period, periods, view.marks, axis, rows)
        else:
            subject = TOTAL_TRAFFIC if measurement.source is Source.TIDB and len(impact.apps) > 1 else ""
            lines = draw_chart(
                measurement, periods, view.marks, axis, rows - latency_rows, probes=probes, subject=subject
            )
        if check is not None:
            lines.append(draw_check_line(check, axis))
        if latency_rows:
            points = self._store_latencies.list_until(view.cluster)
            legend = (("  ━", "info"), (" store p99", "dim")) if points else ()
            lines.append(line(("latency (ms): ", "dim"), ("─", "curve"), (" mean", "dim"), *legend))
            lines += draw_latencies(measurement.samples, points, axis, latency_rows - 1)
        return [Row(each) for each in lines]

    # Metrics

    def _list_metrics(self) -> list[Line]:
        """Return the current metrics from the best available source, most important first."""
        read_round = self._find_charted_read_round()
        if read_round is not None:
            return self._list_probe_metrics(read_round)

        interval = self._sample_displayed_interval()
        load_state = find_load_state(self.view)
        if self.view.cluster.application is not None and self.view.cluster.application.is_paused:
            return [line(("probes paused for verification", "dim"))]
        if load_state is LoadState.SILENT:
            silence = format_duration(measure_silence_s(self.view) or 0)
            return [line((f"no output for {silence}", "warn")), line(("workload silent", "dim"))]
        has_rate = load_state in UNIT_BY_STATE or load_state is LoadState.ZERO
        if interval is None or not has_rate:
            return [self._build_load_hint()]
        return self._list_traffic_metrics(interval, load_state)

    def _list_traffic_metrics(self, interval: TrafficSample, load_state: LoadState) -> list[Line]:
        """Return the rate, its source, the failures and the latency."""
        if load_state in (LoadState.SERVED, LoadState.SQL, LoadState.ZERO):
            source_label = load_state.value
        else:
            source_label = _LABEL_BY_TRAFFIC_SOURCE.get(
                self.view.cluster.workload.counted_by, find_tool_name(self.view)
            )
        rate = self._build_rate(interval, UNIT_BY_STATE.get(load_state, "ops/s"))
        failed = EMPTY_LINE
        if interval.errors:
            failed = line((f"{format_count(interval.errors)} failed in {format_duration(interval.seconds)}", "bad"))
        latency = (
            self._build_latency(interval) if interval.count else EMPTY_LINE
        )  # With no requests, latency looks healthy.
        return [rate, line((source_label, "dim")), failed, latency]

    def _build_rate(self, interval: TrafficSample, unit: str) -> Line:
        """Return the latest rate, with the baseline if the two differ significantly."""
        status = build_cluster_status(self.view)
        impact = self.view.impact
        baseline_ops = self._find_traffic_baseline_ops()
        rate = format_count(interval.ops)
        if not baseline_ops or impact.traffic is None or self.size.width < MIN_BASELINE_COLUMNS:
            return line((rate, "strong"), f" {unit}")
        baseline_rate = format_count(round_to_two_digits(baseline_ops))
        drops = [period for period in impact.periods if period.type in AREA_STYLES]
        if status.client_state is not None and any(period.is_ongoing for period in drops):
            # Use the same value as the map and the diagnosis.
            reduced_rate = format_count(round_to_two_digits(impact.traffic.latest.ops))
            return line((f"{reduced_rate} {unit}, baseline {baseline_rate}", IMPACT_TONES[status.client_state.impact]))
        if is_catching_up(interval.ops, baseline_ops):
            follows_drop = bool(drops) and drops[-1].ended > interval.t - CATCH_UP_S
            word = "catching up" if follows_drop else "now"
            return line(f"{word} at {rate} {unit}", (f", baseline {baseline_rate}", "dim"))
        return line((rate, "strong"), f" {unit}")

    def _build_latency(self, interval: TrafficSample) -> Line:
        """Return the current latency measured by clients, falling back to the p99 reported by stores.

        go-ycsb's percentiles are not used, because they are cumulative since startup and would hide a fault.
        """
        cluster = self.view.cluster
        mean_ms = read_mean_ms(interval)
        if mean_ms is not None:
            return line(("mean latency ", "dim"), format_milliseconds(mean_ms))
        if interval.percentile is not None:
            rank, milliseconds = interval.percentile
            return line((f"p{rank} latency ", "dim"), format_milliseconds(milliseconds))
        stores_ms = measure_stores_p99_ms(cluster)
        if stores_ms is None:
            return EMPTY_LINE
        steady_ms = self._smooth(("p99",), stores_ms, cluster.t, LATENCY_NOISE)
        return line(("store p99 ", "dim"), format_milliseconds(steady_ms))

    def _list_probe_metrics(self, read_round: ReadRound) -> list[Line]:
        sample = pluralize(read_round.regions, "sampled region")
        availability = f"{read_round.serving_percent:.0f}% of {sample} available"
        parts = [line((availability, "bad" if read_round.is_stall else "strong")), line((PROBES_LABEL, "dim"))]
        if read_round.slowest_ms is not None and not read_round.is_stall:
            steady_ms = self._smooth(("read",), read_round.slowest_ms, read_round.t, LATENCY_NOISE)
            parts.append(line(("latency ", "dim"), format_milliseconds(steady_ms)))
        return parts

    def _sample_displayed_interval(self) -> TrafficSample | None:
        """Return the last workload interval, with its rate rounded and its latency smoothed for display.

        This adds the latency to the smoothing history. Repeated calls are harmless, because each interval is added only
        once. The interval is returned unchanged if it has no operations or comes from the user's own load tool.
        """
        interval = find_last_interval(self.view)
        if interval is None or not interval.count or find_tool_name(self.view):
            return interval
        ops = round_rate(interval.ops, self._find_traffic_baseline_ops())
        mean_ms = self._sample_displayed_latency_ms(interval)
        return replace(interval, ops=ops, mean_us=None if mean_ms is None else 1000 * mean_ms)

    def _sample_displayed_latency_ms(self, interval: TrafficSample) -> float | None:
        """Return the smoothed mean latency or, during a high-latency period, the value that the diagnosis shows."""
        mean_ms = read_mean_ms(interval)
        if mean_ms is not None:
            mean_ms = self._smooth(("mean",), mean_ms, interval.t, LATENCY_NOISE)
        slow_period = self.view.impact.find_ongoing(ImpactType.HIGH_LATENCY)
        if slow_period is not None and slow_period.latency_ms is not None:
            return round_rate(slow_period.latency_ms)
        return mean_ms

    def _build_load_hint(self) -> Line:
        """Return the workload state, with a hint for the start key if a workload can be started.

        If the cluster has no load generator, the key starts the built-in workload.
        """
        view = self.view
        load_state = find_load_state(view)
        can_start_built_in = view.load_on is None and not view.read_only and bool(view.cluster.instances)
        can_start = view.load_on is False or can_start_built_in
        hint = line((" · ", "dim"), ("y", "key"), (" start", "dim")) if can_start else EMPTY_LINE
        is_problem = load_state in (LoadState.UNREADABLE, LoadState.TOOL_DOWN, LoadState.TOOL_FAILED)
        return line((load_state.value, "warn" if is_problem else "dim"), *hint)

    # Border

    def build_status(self) -> Line:
        stale_source = find_stalest_source(self.view, ("ycsb", "workload", "load"))
        stale = EMPTY_LINE
        if stale_source is not None:
            source, age_s = stale_source
            stale = line((f"{source.name} stale {format_age(age_s)}", "warn"))
        baseline = EMPTY_LINE
        if (rise := self._find_charted_rise()) is not None and rise.period.baseline_ms:
            baseline = line(("baseline ", "dim"), format_milliseconds(round_rate(rise.period.baseline_ms)))
        return join_parts([stale, *self._list_metrics(), baseline], self.body_width - TITLE_WIDTH)

    def build_footer(self) -> Line:
        """Return the consistency check verdict, or workload notes if there is no check."""
        cluster = self.view.cluster
        parts = (
            self._list_load_notes()
            if cluster.consistency is None
            else describe_check(cluster.consistency, self.body_width - 2)
        )
        return join_parts(parts, self.body_width - 2)

    def _list_load_notes(self) -> list[Line]:
        """Return notes on the workload, such as the server-reported rate, why read probes are off, or client errors."""
        cluster = self.view.cluster
        load = cluster.workload
        if (
            cluster.application is not None
            and cluster.application.error
            and not is_serving(cluster.application, self.view.impact)
        ):
            return [line(("last failed probe: ", "dim"), (clean_text(cluster.application.error), "warn"))]
        if cluster.load_tool is not None and cluster.load_tool.failure is not None:
            return [line((clean_text(cluster.load_tool.failure.describe()), "warn"))]
        if self._find_charted_read_round() is not None:
            return [self._build_server_rate()]
        if load.by_stores and cluster.reads.pause_reason:
            return [line((f"read probes off: {cluster.reads.pause_reason}", "dim"))]

        # Counts are omitted, because each burst covers a different time and is dropped when its server responds.
        recent_bursts = [burst for burst in load.complaints.values() if cluster.t - burst.at <= PRESENT_ERRORS_S]
        error_classes = {ERROR_CLASSES[burst.kind] for burst in recent_bursts}
        words = ", ".join(word for name, word in _ERROR_WORDS.items() if name in error_classes)
        label = f"client log errors in the last {format_duration(PRESENT_ERRORS_S)}: "
        return [line((label, "dim"), (words, "warn"))] if words else []

    def _build_server_rate(self) -> Line:
        """Return the request rate that the servers report, or the workload hint if they report none."""
        interval = self._sample_displayed_interval()
        load_state = find_load_state(self.view)
        if interval is None:
            return self._build_load_hint()
        has_sql_traffic = load_state is LoadState.SQL and interval.count
        is_server_reported = load_state is LoadState.SERVED or has_sql_traffic
        if not is_server_reported:
            return self._build_load_hint()
        label = "TiDB reports" if self.view.cluster.workload.by_sql else "stores report"
        return line((f"{label} ", "dim"), format_count(interval.ops), (f" {UNIT_BY_STATE[load_state]}", "dim"))

    def build_summary(self) -> list[Line]:
        impact = self.view.impact
        first, *rest = self._list_metrics()
        sparkline = EMPTY_LINE
        if impact.shown is not None:
            sparkline = line(*draw_throughput_line(impact.shown, impact.periods, self.view.now, SPARKLINE_WIDTH), " ")
        parts = [line(*sparkline, *first)]
        if (check := self.view.cluster.consistency) is not None:
            verdict, *_ = describe_check(check, self.summary_width)
            parts.append(verdict)
        return parts + rest


class ThroughputChart(Throughput, can_focus=False):
    """The Throughput pane for use outside the dashboard. It cannot be focused."""

    def build_heading(self) -> Line:
        return line((self.title, "title"))
