"""Prometheus metrics for `watch`: gauges for the current cluster state and counters for session events."""

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Mapping

from msgspec import Struct, field
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from console.model.component import SERVER_ROLES
from console.model.health.cluster_level import Level
from console.model.health.component_health import evaluate_components
from console.model.incidents.diagnosis import SEVERITIES
from console.model.session.session_events import (
    DiagnosisDone,
    FaultRemoved,
    IncidentChange,
    IncidentChanged,
    Injected,
    SessionEvent,
)
from console.model.view import View

MEASURE_PERIOD_S = 0.25
MAX_DELAYS = 240  # one minute of samples
_LEVELS = {Level.GREEN: 0, Level.YELLOW: 1, Level.ORANGE: 2, Level.RED: 3, Level.BLIND: -1}
LabelledValues = Iterable[tuple[str, float]]


class EventCounter:
    """A `Sink` that counts session events for the metrics."""

    def __init__(self) -> None:
        self.injections: Counter[str] = Counter()
        self.incidents = 0
        self.reverts = 0
        self.diagnoses = 0
        self.tokens: Counter[str] = Counter()  # keyed by direction ("in" or "out")
        self.cost_usd = 0.0  # total cost, counting only models with known pricing

    def take(self, event: SessionEvent) -> None:
        """Update the counters for an event."""
        match event:
            case IncidentChanged(_, change, _) if change is IncidentChange.OPENED:
                self.incidents += 1
            case Injected(shown=shown):
                self.injections[shown.kind] += 1
            case FaultRemoved():
                self.reverts += 1
            case DiagnosisDone(_, run):
                self.diagnoses += 1
                self.tokens.update({"in": run.tokens_in or 0, "out": run.tokens_out or 0})
                self.cost_usd += run.cost_usd or 0.0
            case _:
                return


class LoopLag:
    def __init__(self) -> None:
        self._delays_s: deque[float] = deque([0.0], maxlen=MAX_DELAYS)

    @property
    def worst_s(self) -> float:
        """The maximum lag over the last minute, in seconds."""
        return max(self._delays_s)

    async def run(self) -> None:
        """Sample the lag until canceled."""
        loop = asyncio.get_running_loop()
        while True:
            due = loop.time() + MEASURE_PERIOD_S
            await asyncio.sleep(MEASURE_PERIOD_S)
            self._delays_s.append(max(0.0, loop.time() - due))


class MetricsCollector(Struct, frozen=True, eq=False):  # the registry hashes collectors by identity
    """A Prometheus collector that reads the latest session view on each scrape."""

    read_view: Callable[[], View]
    routes: Callable[[], Mapping[str, str]] = dict  # returns each route's last error, or "" if it is working
    tally: EventCounter = field(default_factory=EventCounter)
    lag: LoopLag = field(default_factory=LoopLag)
    command_counts: Mapping[str, int] = field(default_factory=dict)  # number of uses per chat command

    def collect(self) -> Iterator[Metric]:
        """Build all metrics for one scrape."""
        view = self.read_view()
        yield from _collect_cluster(view)
        yield from _collect_observation(view)
        yield from self._collect_counters()
        routes = [(name, float(not error)) for name, error in self.routes().items()]
        yield _build_gauges("route_up", "1 if the route is delivering alerts", "route", routes)
        yield _build_gauge("loop_lag_seconds", "maximum event loop lag in the last minute", self.lag.worst_s)

    def _collect_counters(self) -> Iterator[Metric]:
        tally = self.tally
        yield _build_counter("incidents_seen", "detected incidents, including transient ones", tally.incidents)
        yield _build_counters(
            "injected", "faults injected in this lab by any console", "kind", tally.injections.items()
        )
        yield _build_counter("reverts", "reverted faults", tally.reverts)
        yield _build_counter("diagnoses", "completed diagnoses", tally.diagnoses)
        yield _build_counters("model_tokens", "model input and output tokens", "direction", tally.tokens.items())
        yield _build_counter("model_cost_usd", "model cost, if pricing is known", tally.cost_usd)
        yield _build_counters("chat_commands", "chat commands", "command", self.command_counts.items())


def _collect_cluster(view: View) -> Iterator[Metric]:
    yield _build_gauge("level", "0 green, 1 yellow, 2 orange, 3 red, -1 no data", _LEVELS[view.level])
    yield _build_gauge("injections", "active faults in this lab", len(view.active))

    health_values = []
    for role in SERVER_ROLES:
        health_values += [(health.name, float(health.well)) for health in evaluate_components(view.cluster, role)]
    yield _build_gauges("component_well", "1 if all sources report the component as healthy", "name", health_values)

    open_severities = [
        view.verdicts[i.id].severity for i in view.incidents if i.ended is None and i.id in view.verdicts
    ]
    counts = [(severity, float(open_severities.count(severity))) for severity in reversed(SEVERITIES)]
    yield _build_gauges("incidents", "open incidents", "severity", counts)

    if view.cluster.workload.intervals:
        ops = view.cluster.workload.intervals[-1].ops
        yield _build_gauge("client_ops", "client ops/s in the last interval", ops)


def _collect_observation(view: View) -> Iterator[Metric]:
    """Yield metrics for source availability, probe latency, and detection time."""
    cluster = view.cluster
    sources = [(name, float(source.ok)) for name, source in cluster.sources.items()]
    yield _build_gauges("source_up", "1 if the source is up", "name", sources)

    polls = [(name, cluster.get_port_probe(name).rtt_ms) for name in cluster.probes]
    poll_seconds = [(name, ms / 1000) for name, ms in polls if ms is not None]
    yield _build_gauges("poll_seconds", "response time of the component's last probe", "name", poll_seconds)

    record = view.latest_record
    detection_times = []
    if record is not None:
        for source_name, detected_at in record.lanes:
            if detected_at is not None and detected_at >= record.began:
                detection_times.append((source_name, detected_at - record.began))
    yield _build_gauges("detection_seconds", "time to detect the latest fault, by source", "lane", detection_times)


def _build_gauge(name: str, help_text: str, value: float) -> Metric:
    return GaugeMetricFamily(f"chaos_console_{name}", help_text, value=value)


def _build_gauges(name: str, help_text: str, label: str, rows: LabelledValues) -> Metric:
    return _add_values(GaugeMetricFamily(f"chaos_console_{name}", help_text, labels=[label]), rows)


def _build_counter(name: str, help_text: str, value: float) -> Metric:
    return CounterMetricFamily(f"chaos_console_{name}", help_text, value=value)


def _build_counters(name: str, help_text: str, label: str, rows: LabelledValues) -> Metric:
    return _add_values(CounterMetricFamily(f"chaos_console_{name}", help_text, labels=[label]), rows)


def _add_values(family: GaugeMetricFamily | CounterMetricFamily, rows: LabelledValues) -> Metric:
    for key, value in rows:
        family.add_metric([key], value)
    return family
