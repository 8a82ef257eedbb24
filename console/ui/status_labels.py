"""Status labels for the console and the workload, source staleness checks, and styles for impact levels and tones."""

from collections.abc import Collection, Sequence
from enum import StrEnum

from console.model.clients.impact_summary import ImpactSummary
from console.model.clients.traffic_source import has_tidb
from console.model.clients.workload import MAX_UNREAD_LINES, TrafficSample
from console.model.cluster import SourceHealth
from console.model.fault import Injection, InjectionState
from console.model.impact_periods import ImpactType
from console.model.load_tool import ToolPhase
from console.model.view import Mode, View
from console.monitor.impact.apps.app_text import list_affected, list_stalled
from console.monitor.impact.cluster_status import Impact

# A workload is silent after this many reporting intervals without output, but never sooner than `MIN_SILENCE_S`.
SILENT_INTERVALS = 2.5
MIN_SILENCE_S = 3.0
# A source is stale after this many poll periods without a response, but never sooner than `MIN_STALE_S`.
STALE_PERIODS = 4
MIN_STALE_S = 5.0
FAILING_STALE_S = 1.0  # A source that reports errors is stale sooner.
IMPACT_TONES = {
    Impact.NONE: "ok",
    Impact.RECOVERING: "info",
    Impact.UNKNOWN: "info",
    Impact.DEGRADED: "warn",
    Impact.SLOWED: "warn",
    Impact.STALLED: "bad",
    Impact.VIOLATED: "bad",
}
TONE_GLYPHS = {
    "good": ("●", "ok"),
    "warn": ("▲", "warn"),
    "bad": ("✖", "bad"),
    "act": ("◆", "act"),
    "info": ("·", "dim"),
}


class LoadState(StrEnum):
    """The workload state, derived from its output. The value is the display text."""

    UNKNOWN = "no workload detected"
    UNREADABLE = "workload log unreadable"
    OFF = "workload off"
    DONE = "workload finished"
    STARTING = "load tool starting"
    TOOL_DOWN = "load tool down"
    TOOL_FAILED = "load tool failed to start"
    SILENT = "no output"
    UNREAD = "unrecognized workload output"
    ZERO = "no successful ops"
    IDLE = "no store requests"
    NO_SQL = "no SQL traffic"
    FLOWS = "load on"
    SERVED = "from store metrics"
    SQL = "from TiDB metrics"


_STATE_BY_TOOL_PHASE = {
    ToolPhase.STARTING: LoadState.STARTING,
    ToolPhase.RESTARTING: LoadState.TOOL_DOWN,
    ToolPhase.FAILED: LoadState.TOOL_FAILED,
}
UNIT_BY_STATE = {LoadState.FLOWS: "ops/s", LoadState.SERVED: "req/s", LoadState.SQL: "QPS"}


def find_last_interval(view: View) -> TrafficSample | None:
    """Return the last reporting interval, or None."""
    intervals = view.cluster.workload.intervals
    return intervals[-1] if intervals else None


def measure_silence_s(view: View) -> float | None:
    """Return the seconds since the workload's last summary line, or None if there has been none."""
    last = view.cluster.workload.last_summary
    return None if last is None else max(0.0, view.now - last)


def find_tool_name(view: View) -> str:
    """Return the name of the user's load tool if the metrics come from it. Such metrics are shown unrounded."""
    tool = view.cluster.load_tool
    return tool.name if tool is not None and view.cluster.workload.counted_by == "client" else ""


def find_load_state(view: View) -> LoadState:
    """Return the workload state, distinguishing between a silent client, zero throughput and no workload."""
    workload = view.cluster.workload
    last = find_last_interval(view)
    tool = view.cluster.load_tool
    has_other_client = workload.by_check or workload.by_application
    is_tool_finished = tool is None or tool.phase is ToolPhase.FINISHED

    if tool is not None and tool.phase in _STATE_BY_TOOL_PHASE and not has_other_client:
        return _STATE_BY_TOOL_PHASE[tool.phase]
    if workload.by_stores and last is not None:  # The rate comes from store or TiDB counters.
        return _find_server_load_state(view, last)
    if workload.finished and is_tool_finished:
        return LoadState.DONE
    if view.load_on is False and not has_other_client:  # None would mean unknown.
        return LoadState.OFF
    if workload.not_understood >= MAX_UNREAD_LINES:
        return LoadState.UNREAD
    if last is None:
        source = view.cluster.sources.get("ycsb")
        is_log_unreadable = source is not None and not source.ok
        return LoadState.UNREADABLE if view.load_on and is_log_unreadable else LoadState.UNKNOWN

    silence_s = measure_silence_s(view)
    if silence_s is not None and silence_s > max(MIN_SILENCE_S, SILENT_INTERVALS * last.seconds):
        return LoadState.SILENT
    return LoadState.ZERO if last.count == 0 else LoadState.FLOWS


def _find_server_load_state(view: View, last: TrafficSample) -> LoadState:
    """Return the workload state when the request rate comes from server metrics instead of a client."""
    if view.cluster.workload.by_sql:
        return LoadState.SQL
    if has_tidb(view.cluster):
        return LoadState.NO_SQL
    return LoadState.SERVED if last.count or _has_lost_requests(view) else LoadState.IDLE


def _has_lost_requests(view: View) -> bool:
    """Return whether a zero rate may be an outage, because there was load earlier and a fault is present."""
    has_fault = bool(view.active) or any(incident.ended is None for incident in view.incidents)
    return has_fault and any(interval.count for interval in view.cluster.workload.intervals)


def is_reverting(view: View) -> bool:
    if view.revert is not None and not view.revert.finished:
        return True
    return any(i.state is InjectionState.REVERTING for i in view.injections)


def choose_console_word(view: View, failed: bool = False) -> tuple[str, str]:
    """Return the (label, style) for the console's most urgent state. The label is empty if it is only observing."""
    if failed:
        return ("NO SESSION", "chip-bad")
    if is_reverting(view):
        return ("REVERTING", "chip-warn")
    if view.active:
        return _describe_active_faults(view.active)
    if view.starting:
        return ("STARTING", "chip-info")
    if view.journal:  # The error that makes the journal unwritable.
        return ("NO JOURNAL", "chip-bad")
    if view.disarmed:
        return ("DISARMED", "chip-warn")
    if view.foreign_faults:
        return ("FAULT ACTIVE", "chip-act")
    if view.playback is not None:
        return ("PLAYING", "chip-info") if view.playback.playing else ("PAUSED", "badge")
    if view.drill is not None and view.drill.points is None:  # The drill's fault is hidden.
        return ("DRILL", "badge")
    return ("", "badge")


def _describe_active_faults(active: Sequence[Injection]) -> tuple[str, str]:
    if any(injection.state.stuck for injection in active):
        return ("NOT REVERTED", "chip-bad")
    if any(not injection.state.undone for injection in active):
        return ("FAULT ACTIVE", "chip-act")
    return ("MONITORING", "chip-warn")


def has_active_faults(view: View) -> bool:
    """Return whether the kill switch has anything to revert."""
    if view.playback is not None:
        return False
    return bool(view.active) or is_reverting(view)


def explain_read_only(view: View) -> str:
    """Return the message shown when the operator presses a fault key in read-only mode."""
    if view.playback is not None:
        return "cannot inject faults into a recording"
    return f"READ-ONLY: fault injection disabled. {view.read_only_reason}".strip()


def measure_time_left(injection: Injection, view: View) -> float:
    """Return the seconds until an injection expires."""
    return max(0.0, injection.expires_wall - view.wall)


def measure_staleness_s(view: View, source: SourceHealth) -> float | None:
    """Return the seconds since a stale source last responded, or None if the source is not stale."""
    is_sparse_replay = view.mode is Mode.REPLAY and view.cluster.sparse
    if view.starting or is_sparse_replay:
        return None
    seen_at = source.last_ok if source.last_ok is not None else source.since
    silence = view.now - seen_at
    limit = max(MIN_STALE_S, STALE_PERIODS * (source.period_s or 1.0))
    if not source.ok and silence >= FAILING_STALE_S:
        return silence
    is_event_stream = source.name.endswith("events")  # Event streams are often silent for long periods.
    return silence if silence > limit and not is_event_stream else None


def is_source_stale(view: View, prefix: str) -> bool:
    """Return whether the source named `prefix` is stale.

    If no source has exactly that name, return whether all sources that start with `prefix` are stale. Returns False if
    no source matches.
    """
    sources = view.cluster.sources
    if prefix in sources:
        return measure_staleness_s(view, sources[prefix]) is not None
    matches = [source for name, source in sources.items() if name.startswith(prefix)]
    return bool(matches) and all(measure_staleness_s(view, source) is not None for source in matches)


def find_stalest_source(
    view: View, prefixes: tuple[str, ...], ignored_components: Collection[str] = ()
) -> tuple[SourceHealth, float] | None:
    """Return the stalest source matching any of the prefixes and its staleness in seconds, or None.

    Sources that belong to one of the `ignored_components` are skipped.
    """
    stale_sources = []
    for name, source in view.cluster.sources.items():
        component, _, _ = name.partition(" ")
        if not name.startswith(prefixes) or component in ignored_components:
            continue
        seconds = measure_staleness_s(view, source)
        if seconds is not None:
            stale_sources.append((source, seconds))

    def rank(entry: tuple[SourceHealth, float]) -> tuple[float, str]:
        source, seconds = entry
        return seconds, source.name

    return max(stale_sources, key=rank, default=None)


def choose_impact_tone(impact: ImpactSummary) -> str:
    """Return the style for a fault's client impact: red for an outage and amber for a lesser impact."""
    if impact.select(ImpactType.STALLED) or impact.select(ImpactType.BLOCKED) or list_stalled(impact):
        return "bad"
    return "warn" if impact.periods or list_affected(impact) else "t"
