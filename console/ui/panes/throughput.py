"""The Throughput pane: the workload's last interval in large figures, and a plot with fault and detection marks."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Sequence

from console.model.changed_copy import replace
from console.model.client_account import find_telling_round
from console.model.cluster import Cluster, Interval
from console.model.experiment import ERROR_CLASSES
from console.model.measures import measure_stores_p99_ms
from console.model.reads import ReadRound
from console.ui.formatting import (
    LATENCY_NOISE,
    OPS_NOISE,
    SteadyFigures,
    format_age,
    format_count,
    format_milliseconds,
    round_to_two_digits,
    shorten_number,
)
from console.ui.status_words import (
    LoadState,
    find_last_interval,
    find_load_state,
    find_stalest_source,
    measure_silence_s,
)
from console.ui.styled_text import EMPTY_LINE, Line, join_parts, line, pad
from console.ui.widgets.chart import PLOT_REACH_S, draw_large_digits, draw_plot, draw_throughput_line, read_mean_ms
from console.ui.widgets.listing import Row

from . import own_reads
from .base import Pane

PRESENT_ERRORS_S = 10.0  # for so long after its last line, a burst of the client's errors is shown
MIN_TWO_PLOT_ROWS = 20  # rows from which latency gets its own plot
FIGURES_WIDTH = 21  # six digits and a comma
UNIT_BY_STATE = {LoadState.FLOWS: "ops/s", LoadState.SERVED: "requests/s", LoadState.SQL: "statements/s"}
SPARKLINE_WIDTH = 20
MAX_SCRAPES = 600  # scrapes; there is one every five seconds


class StoreLatencies:
    """The 99th percentile of the stores' latency at each scrape, in milliseconds."""

    def __init__(self) -> None:
        self._points: deque[tuple[float, float]] = deque(maxlen=MAX_SCRAPES)

    def add_sample(self, cluster: Cluster) -> None:
        """Add the value of a new scrape, if there is one."""
        at = max((s.metrics.at for s in cluster.stores.values() if s.metrics is not None), default=None)
        if at is None or (self._points and at <= self._points[-1][0]):
            return
        if (ms := measure_stores_p99_ms(cluster)) is not None:
            self._points.append((at, ms))

    def list_until(self, cluster: Cluster) -> list[tuple[float, float]]:
        """Return the values up to the time of this cluster: a replay may have been wound back."""
        return [p for p in self._points if p[0] <= cluster.t]


class Throughput(Pane):
    """The throughput, latency and errors that the workload reports."""

    number = 2
    title = "Throughput"

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002  (Textual's name)
        super().__init__(id=id)
        self._steady = SteadyFigures()
        self._p99 = StoreLatencies()

    def rebuild(self) -> None:
        self._p99.add_sample(self.view.cluster)
        super().rebuild()

    def build_rows(self, columns: int) -> list[Row]:
        height = self.body_height
        cluster = self.view.cluster
        has_room = height >= 9 and columns >= 44
        intervals: Sequence[Interval] = cluster.workload.intervals
        if (latest := find_telling_round(cluster)) is not None:
            rows = self._build_read_figures(latest, columns, has_room=has_room)
            intervals = own_reads.list_plotted_intervals(cluster)
        elif (last := self._read_last_interval()) is not None:
            rows = self._build_large_figures(last, columns) if has_room else [self._build_small_figures(last, columns)]
        else:
            return [Row(r) for r in self._build_no_data(columns)]
        now = self.view.now
        left = height - len(rows)
        latency_rows = left // 3 if left >= MIN_TWO_PLOT_ROWS else 0
        full_width = latency_rows and self.size.width == self.app.size.width  # a zoomed pane shows all stored intervals
        reach = max(PLOT_REACH_S, now) if full_width else PLOT_REACH_S
        rows += draw_plot(intervals, self.view.marks, now, columns, left - latency_rows, reach_s=reach)
        if latency_rows:
            points = self._p99.list_until(self.view.cluster)
            legend = (("  ━", "info"), (" 99th percentile at the stores", "dim")) if points else ()
            rows.append(line(("milliseconds: ", "dim"), ("▆", "area"), (" mean", "dim"), *legend))
            rows += draw_plot(intervals, (), now, columns, latency_rows - 1, read_mean_ms, points=points, reach_s=reach)
        return [Row(r) for r in rows]

    def _build_read_figures(self, latest: ReadRound, columns: int, *, has_room: bool) -> list[Line]:
        """Return the share of regions that serve the console's own reads, in large digits if there is room."""
        percent = f"{latest.serving_percent:.0f}"
        share, wait, counters, whose = self._build_read_parts(latest)
        if not has_room:
            return [join_parts([line((f"{percent} ", "strong"), *share), wait, whose, counters], columns)]
        room = columns - FIGURES_WIDTH - 2
        digits = draw_large_digits(percent, "area-zero" if latest.is_stall else "strong")
        beside = (join_parts([share, wait], room), whose, join_parts([counters or self._build_load_hint()], room))
        return [(*pad(row, FIGURES_WIDTH + 2), *text) for row, text in zip(digits, beside, strict=True)]

    def _build_read_parts(self, latest: ReadRound) -> tuple[Line, Line, Line, Line]:
        """Return the words of the share, the wait, the servers' counters, and whose reads these are."""
        cluster = self.view.cluster
        ms = latest.slowest_ms
        steady_ms = None if ms is None else self._steady(("read",), ms, latest.t, LATENCY_NOISE)
        return (
            own_reads.build_share_words(latest),
            own_reads.build_wait_words(cluster, steady_ms),
            own_reads.build_counter_words(cluster),
            line((own_reads.WHOSE_READS, "dim")),
        )

    def _build_load_hint(self) -> Line:
        """Return the state of the load, with the key that starts it."""
        hint = line((" · ", "dim"), ("y", "key"), (" starts it", "dim")) if self._can_start_load() else EMPTY_LINE
        return line((find_load_state(self.view).value, "dim"), *hint)

    def _read_last_interval(self) -> Interval | None:
        """Return the last interval with the steady figures that are on screen."""
        last = find_last_interval(self.view)
        if last is None or not last.count:
            return last
        ops = self._steady(("ops",), last.ops, last.t, OPS_NOISE)
        mean = (
            None if last.mean_us is None else 1000 * self._steady(("mean",), last.mean_us / 1000, last.t, LATENCY_NOISE)
        )
        return replace(last, ops=round_to_two_digits(ops), mean_us=mean)

    def _can_start_load(self) -> bool:
        """Where the project has no load generator, `y` starts the console's own."""
        view = self.view
        return view.load_on is False or (view.load_on is None and not view.read_only and bool(view.cluster.instances))

    def _build_no_data(self, columns: int) -> list[Line]:
        state = find_load_state(self.view)
        can_start = self._can_start_load()
        hint = join_parts(
            [line((state.value, "dim")), line(("y", "key"), (" starts it", "dim")) if can_start else EMPTY_LINE],
            columns,
        )
        return [EMPTY_LINE, line(("ops/s of every interval appear here.", "dim")), hint]

    def _build_large_figures(self, last: Interval, columns: int) -> list[Line]:
        state = find_load_state(self.view)
        live = state in (LoadState.FLOWS, LoadState.ZERO, LoadState.SERVED, LoadState.SQL)
        number = format_count(last.ops) if last.ops < 999_999.5 else shorten_number(last.ops)
        style = "area-zero" if state is LoadState.ZERO else "strong"
        big = draw_large_digits(number, style) if live else draw_large_digits("--", "dim")
        beside = (
            self._build_headline(last, state, columns - FIGURES_WIDTH - 2),
            *self._build_detail_lines(last, columns),
        )
        return [(*pad(b, FIGURES_WIDTH + 2), *text) for b, text in zip(big, beside, strict=True)]

    def _build_headline(self, last: Interval, state: LoadState, room: int) -> Line:
        if state is LoadState.SILENT:
            return join_parts(
                [
                    line(("no new lines for ", "warn"), (format_age(measure_silence_s(self.view) or 0), "warn")),
                    line(("the client is silent", "dim")),
                ],
                room,
            )
        if state is LoadState.ZERO:
            return join_parts([line(("0 ops/s", "bad")), line((state.value, "dim"))], room)
        if state is LoadState.UNREADABLE:
            return line((state.value, "warn"))
        if state in (LoadState.SERVED, LoadState.SQL):
            return join_parts([line((UNIT_BY_STATE[state], "strong")), line((state.value, "dim"))], room)
        if state is not LoadState.FLOWS:
            hint = line(("y", "key"), (" starts it", "dim")) if self._can_start_load() else EMPTY_LINE
            return join_parts([line((state.value, "dim")), hint], room)
        if self.view.cluster.workload.by_check:
            return line(("ops/s ", "strong"), ("of the check's clients", "dim"))
        return line(
            ("ops/s ", "strong"),
            ("in the last second" if last.seconds < 1.5 else f"over the last {last.seconds:.0f} s", "dim"),
        )

    def _build_detail_lines(self, last: Interval, columns: int) -> tuple[Line, Line]:
        room = columns - FIGURES_WIDTH - 2
        mean, at_stores, p99, errors = self._build_figure_parts(last)
        return (join_parts([mean, errors], room, ("   ", "t")), join_parts([at_stores, p99], room, ("   ", "t")))

    def _build_small_figures(self, last: Interval, columns: int) -> Line:
        state = find_load_state(self.view)
        if state in UNIT_BY_STATE:
            head = line((format_count(last.ops), "strong"), (f" {UNIT_BY_STATE[state]}", "t"))
        else:
            head = self._build_headline(last, state, columns)
        return join_parts([head, *self._build_figure_parts(last)], columns)

    def _build_figure_parts(self, last: Interval) -> tuple[Line, Line, Line, Line]:
        """Return four parts: mean latency of the interval, the stores' present 99th percentile if they serve it, the
        99th percentile of go-ycsb since its start, and errors."""
        p99 = "—" if last.p99_us is None else format_milliseconds(last.p99_us / 1000)
        own_p99 = (
            line(("p99 since start ", "dim"), p99) if self.view.cluster.workload.witness == "client" else EMPTY_LINE
        )
        stores = measure_stores_p99_ms(self.view.cluster)
        if stores is not None:
            stores = self._steady(("p99",), stores, self.view.cluster.t, LATENCY_NOISE)
        return (
            line(("mean ", "dim"), format_milliseconds(read_mean_ms(last))),
            EMPTY_LINE if stores is None else line(("p99 stores now ", "dim"), format_milliseconds(stores)),
            own_p99,
            line(("errors ", "dim"), (format_count(last.errors), "bad" if last.errors else "t")),
        )

    def build_status(self) -> Line:
        stale_source = find_stalest_source(self.view, ("ycsb", "workload", "load"))
        return (
            EMPTY_LINE
            if stale_source is None
            else line((f"{stale_source[0].name} stale {format_age(stale_source[1])}", "warn"))
        )

    def build_footer(self) -> Line:
        """Return the client's present connection errors by class, or why nothing measures what clients feel."""
        cluster = self.view.cluster
        if cluster.workload.by_stores and cluster.reads.pause_reason:
            return line((f"no own reads: {cluster.reads.pause_reason}", "dim"))
        counts = Counter[str]()
        for burst in cluster.workload.complaints.values():
            if cluster.t - burst.at <= PRESENT_ERRORS_S:
                counts[ERROR_CLASSES[burst.kind]] += burst.count
        parts = (line((f"{count} {name}", "warn")) for name, count in counts.most_common())
        return line(("client: ", "dim"), *join_parts(parts, self.body_width - 10)) if counts else EMPTY_LINE

    def build_summary(self) -> list[Line]:
        if (latest := find_telling_round(self.view.cluster)) is not None:
            intervals = own_reads.list_plotted_intervals(self.view.cluster)
            share, wait, counters, whose = self._build_read_parts(latest)
            spark = draw_throughput_line(intervals, self.view.now, SPARKLINE_WIDTH)
            headline = line(*spark, (f" {latest.serving_percent:.0f} ", "strong"), *share)
            return [part for part in (headline, wait, whose, counters) if part]
        last = self._read_last_interval()
        if last is None:
            return [line((find_load_state(self.view).value, "dim"))]
        state = find_load_state(self.view)
        mean, at_stores, p99, errors = self._build_figure_parts(last)
        spark = line(*draw_throughput_line(self.view.cluster.workload.intervals, self.view.now, SPARKLINE_WIDTH), " ")
        if state in UNIT_BY_STATE:
            flows = line(*spark, (format_count(last.ops), "strong"), f" {UNIT_BY_STATE[state]}")
            return [x for x in (flows, mean, errors, at_stores, p99) if x]
        return [
            line(*spark, *self._build_headline(last, state, max(20, self.summary_width - SPARKLINE_WIDTH - 1))),
            p99,
        ]


class ThroughputChart(Throughput, can_focus=False):
    """The Throughput pane on another screen than the dashboard, where it has no number."""

    def build_heading(self) -> Line:
        return line((self.title, "title"))
