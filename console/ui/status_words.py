"""Status labels for the console and the workload, source staleness checks, and styles for impact levels and tones."""

from __future__ import annotations

from enum import StrEnum

from console.impact.attribution import ImpactSummary
from console.impact.periods import ImpactType
from console.impact.sources import has_tidb
from console.model.cluster import MAX_UNREAD_LINES, Interval, SourceHealth
from console.model.fault import Injection, InjectionState
from console.model.health.cluster_status import Impact
from console.model.load_tool import ToolPhase
from console.model.view import Mode, View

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


def find_last_interval(view: View) -> Interval | None:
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
    work = view.cluster.workload
    last = find_last_interval(view)
    tool = view.cluster.load_tool
    if tool is not None and tool.phase in _STATE_BY_TOOL_PHASE and not (work.by_check or work.by_application):
        return _STATE_BY_TOOL_PHASE[tool.phase]
    if work.by_stores and last is not None:
        if work.by_sql:
            return LoadState.SQL
        if has_tidb(view.cluster):
            return LoadState.NO_SQL
        return LoadState.SERVED if last.count or _has_lost_requests(view) else LoadState.IDLE
    if work.finished and (tool is None or tool.phase is ToolPhase.FINISHED):
        return LoadState.DONE
    if view.load_on is False and not (work.by_check or work.by_application):
        return LoadState.OFF
    if work.not_understood >= MAX_UNREAD_LINES:
        return LoadState.UNREAD
    if last is None:
        source = view.cluster.sources.get("ycsb")
        return LoadState.UNREADABLE if view.load_on and source is not None and not source.ok else LoadState.UNKNOWN
    quiet = measure_silence_s(view)
    if quiet is not None and quiet > max(3.0, 2.5 * last.seconds):
        return LoadState.SILENT
    return LoadState.ZERO if last.count == 0 else LoadState.FLOWS


def _has_lost_requests(view: View) -> bool:
    """Return whether a zero rate may be an outage, because there was load earlier and a fault is present."""
    has_fault = bool(view.active) or any(incident.ended is None for incident in view.incidents)
    return has_fault and any(interval.count for interval in view.cluster.workload.intervals)


def is_reverting(view: View) -> bool:
    """Return whether an injection is being reverted."""
    if view.revert is not None and not view.revert.finished:
        return True
    return any(i.state is InjectionState.REVERTING for i in view.injections)


def choose_console_word(view: View, failed: bool = False) -> tuple[str, str]:
    """Return the (label, style) for the console's most urgent state. The label is empty if it is only observing."""
    stuck = any(i.state.stuck for i in view.active)
    rules = (
        (failed, "NO SESSION", "chip-bad"),
        (is_reverting(view), "REVERTING", "chip-warn"),
        (stuck, "NOT REVERTED", "chip-bad"),
        (any(not i.state.undone for i in view.active), "FAULT ACTIVE", "chip-act"),
        (bool(view.active), "MONITORING", "chip-warn"),
        (bool(view.starting), "STARTING", "chip-info"),
        (bool(view.journal), "NO JOURNAL", "chip-bad"),
        (bool(view.disarmed), "DISARMED", "chip-warn"),
        (view.playback is not None and view.playback.playing, "PLAYING", "chip-info"),
        (view.playback is not None, "PAUSED", "badge"),
        (view.drill is not None and view.drill.points is None, "DRILL", "badge"),  # The drill's fault is hidden.
    )
    return next(((text, style) for applies, text, style in rules if applies), ("", "badge"))


def has_active_faults(view: View) -> bool:
    """Return whether the kill switch has anything to revert."""
    return view.playback is None and (bool(view.active) or is_reverting(view))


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
    if view.starting or (view.mode is Mode.REPLAY and view.cluster.sparse):
        return None
    seen_at = source.last_ok if source.last_ok is not None else source.since
    silence = view.now - seen_at
    limit = max(5.0, 4 * (source.period_s or 1.0))
    if not source.ok and silence >= 1.0:
        return silence
    is_event_stream = source.name.endswith("events")  # Event streams are often silent for long periods.
    return silence if silence > limit and not is_event_stream else None


def is_source_stale(view: View, prefix: str) -> bool:
    """Return whether the source named `prefix` is stale.

    If no source has exactly that name, return whether all sources that start with `prefix` are stale. Returns False if
    no source matches.
    """
    sources = view.cluster.sources
    matching_sources = (
        [sources[prefix]] if prefix in sources else [s for n, s in sources.items() if n.startswith(prefix)]
    )
    return bool(matching_sources) and all(measure_staleness_s(view, s) is not None for s in matching_sources)


def find_stalest_source(view: View, prefixes: tuple[str, ...]) -> tuple[SourceHealth, float] | None:
    """Return the stalest source matching any of the prefixes and its staleness in seconds, or None."""
    stale_sources = [
        (source, seconds)
        for name, source in view.cluster.sources.items()
        if name.startswith(prefixes) and (seconds := measure_staleness_s(view, source)) is not None
    ]
    return max(stale_sources, key=lambda f: (f[1], f[0].name), default=None)


def choose_impact_tone(impact: ImpactSummary) -> str:
    """Return the style for a fault's client impact: red for an outage and amber for a lesser impact."""
    if impact.select(ImpactType.STALLED) or impact.select(ImpactType.BLOCKED):
        return "bad"
    return "warn" if impact.periods else "t"
