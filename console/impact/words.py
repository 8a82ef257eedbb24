"""Formats a fault's client impact as text. Each description states which clients were measured."""

from __future__ import annotations

from console.model.error_codes import describe_error_codes
from console.util.formatting import format_duration, pluralize

from .attribution import ImpactSummary
from .periods import ImpactPeriod, ImpactType, Source
from .thresholds import DEGRADED_SHARE, MIN_MISSED_S

NOT_MEASURED = "Client impact was not measured."
OTHERS_NOT_MEASURED = "Other clients were not measured."
REPORTED_ELSEWHERE = "Client impact is reported under another incident."
STALLED_ELSEWHERE = "Clients are still stalled. The stall is reported under another incident."
DURING_ANOTHER = "during another fault"
MAX_NOISE_SHARE = 0.1  # a rate this close to the baseline is displayed as the baseline
_SUBJECT_BY_SOURCE = {
    Source.APPLICATION: "The app",
    Source.CLIENT: "Clients",
    Source.CHECK: "Check clients",
    Source.TIDB: "SQL clients",
    Source.STORES: "Clients",
    Source.PROBES: "Read probes",
}


def round_rate(ops: float, baseline_ops: float | None = None) -> float:
    """Round a rate to two significant digits for display. A rate within noise of the baseline becomes the baseline."""
    is_noise = baseline_ops is not None and abs(ops - baseline_ops) <= MAX_NOISE_SHARE * baseline_ops
    return float(f"{baseline_ops if is_noise else ops:.2g}")


def label_period(period: ImpactPeriod) -> str:
    """Return a short label for a period, such as `stalled 12s`."""
    if period.type is ImpactType.FAILING:
        return pluralize(period.errors, "error")
    if period.tool_failure is not None:
        return f"tool down {format_duration(period.seconds)}"
    word = {
        ImpactType.STALLED: "stalled",
        ImpactType.DEGRADED: "slowed",
        ImpactType.HIGH_LATENCY: "high latency",
        ImpactType.BLOCKED: "transactions blocked",
        ImpactType.NO_TRAFFIC: "no traffic",
        ImpactType.UNKNOWN: "not measured",
    }[period.type]
    return f"{word} {format_duration(period.seconds)}"


def summarize_impact(summary: ImpactSummary, *, is_final: bool = True, names_clients: bool = True) -> str:
    """Return a short summary of the impact, such as `clients stalled 12s, 3 errors`.

    Args:
        is_final: If False, the duration of an ongoing period is shown as a lower bound.
        names_clients: If False, the subject "clients" is omitted because the context already names them.
    """
    if summary.is_elsewhere:
        return DURING_ANOTHER
    blocked = summary.find_longest(ImpactType.BLOCKED)
    effects = _list_effects(summary, is_final=is_final)
    subject = _find_source(summary).subject
    if summary.tool_downtimes and len(effects) == 1:
        subject = ""  # this effect already includes a subject
    elif _is_raw_only(summary):
        subject = "RawKV" if subject == "clients" else subject
    elif subject == "clients" and not names_clients and blocked is None:
        subject = ""
    parts = [f"{subject} {', '.join(effects)}".strip() if effects else _summarize_no_impact(summary, subject)]
    if blocked is not None:
        parts.insert(0, f"transactions blocked for {_format_length(blocked, is_final=is_final)}")
    return ", ".join(parts) + (" (shared)" if summary.is_shared else "")


def _find_source(summary: ImpactSummary) -> Source:
    stall = summary.find_longest(ImpactType.STALLED)
    if stall is not None:
        return stall.source
    return Source.CLIENT if summary.tool_downtimes else summary.source or Source.CLIENT


def _is_raw_only(summary: ImpactSummary) -> bool:
    """Return whether requests continued while TSO was unavailable, which only RawKV requests can do."""
    if summary.has_tidb:
        return False
    is_blocked_only = bool(summary.periods) and all(each.type is ImpactType.BLOCKED for each in summary.periods)
    return is_blocked_only and summary.is_complete and summary.source in (Source.CLIENT, Source.CHECK, Source.PROBES)


def _format_length(period: ImpactPeriod, *, is_final: bool) -> str:
    bound = " or more" if period.is_ongoing and not is_final else ""
    return format_duration(period.seconds) + bound


def _list_effects(summary: ImpactSummary, *, is_final: bool) -> list[str]:
    effects = list[str]()
    stall = summary.find_longest(ImpactType.STALLED)
    slowdown = summary.find_longest(ImpactType.DEGRADED)
    latency = summary.find_longest(ImpactType.HIGH_LATENCY)
    if stall is not None:
        about = "about " if stall.source is Source.STORES else ""
        effects.append(f"stalled {about}{_format_length(stall, is_final=is_final)}")
    if slowdown is not None and stall is not None:
        effects.append(label_period(slowdown))
    elif slowdown is not None:
        effects.append(f"slowed by {_measure_drop(slowdown):.0%} for {format_duration(slowdown.seconds)}")
    elif latency is not None and stall is None:
        effects.append(f"slowed to {_format_ms(latency.latency_ms)} latency")
    if summary.errors:
        effects.append(("" if effects else "had ") + pluralize(summary.errors, "error"))
    if summary.tool_downtimes:
        effects.append(f"load tool down {_format_downtime(summary)}")
    elif summary.select(ImpactType.NO_TRAFFIC):
        effects.append("did not return" if effects else "stopped and did not return")
    return effects


def _summarize_no_impact(summary: ImpactSummary, subject: str) -> str:
    if not summary.is_complete:
        return "clients not measured" if subject else "not measured"
    if summary.source is Source.TIDB:
        return "QPS did not drop"
    effect = "did not stall" if summary.source in (Source.APPLICATION, Source.PROBES) else "unaffected"
    return f"{subject} {effect}".strip()


def describe_impact(summary: ImpactSummary, *, is_open: bool) -> str:
    """Return the sentences from `list_impact_sentences` as one string."""
    return " ".join(list_impact_sentences(summary, is_open=is_open))


def list_impact_sentences(summary: ImpactSummary, *, is_open: bool) -> list[str]:
    """Return sentences that describe the impact, most important first. The list may be empty for a new incident.

    Args:
        is_open: Whether the incident is still open, in which case the text also describes the current state.
    """
    if summary.is_stalled_elsewhere:
        return [STALLED_ELSEWHERE]
    if summary.is_elsewhere:
        return [REPORTED_ELSEWHERE]
    sentences = list[str]()
    if blocked := summary.select(ImpactType.BLOCKED):
        if blocked[-1].is_ongoing:
            sentences.append(f"TSO is unavailable, so transactions have been blocked for {_format_stalls(blocked)}.")
        else:
            sentences.append(f"TSO was unavailable, blocking transactions for {_format_stalls(blocked)}.")
    if _is_raw_only(summary):
        sentences.append("RawKV requests do not need TSO.")
    effects = _describe_effects(summary, is_open=is_open)
    if effects and (summary.stalled_s or 0.0) > summary.blocked_s - MIN_MISSED_S:
        sentences = [*effects, *sentences]
    else:
        sentences += effects or [_describe_no_impact(summary, is_open=is_open)]
    if summary.is_shared:
        sentences.append("Another fault was active at the same time.")
    return [sentence for sentence in sentences if sentence]


def _describe_effects(summary: ImpactSummary, *, is_open: bool) -> list[str]:
    source = _find_source(summary)
    subject = _SUBJECT_BY_SOURCE[source]
    has, is_ = ("has", "is") if source is Source.APPLICATION else ("have", "are")
    sentences = list[str]()
    stalls = summary.select(ImpactType.STALLED)
    if stalls and source is Source.STORES:
        sentences.append(f"Store metrics show that clients stalled for about {_format_stalls(stalls)}.")
    elif stalls and stalls[-1].is_ongoing:
        sentences.append(f"{subject} {has} been stalled for {_format_stalls(stalls)}.")
    elif stalls:
        recovery = f" and {has} recovered" if is_open and summary.recovered is not None else ""
        sentences.append(f"{subject} stalled for {_format_stalls(stalls)}{recovery}.")

    if slowdowns := summary.select(ImpactType.DEGRADED):
        sentences.append(_describe_slowdown(slowdowns, summary, "They" if sentences else subject))
    elif latency := summary.find_longest(ImpactType.HIGH_LATENCY):
        values = f"{_format_ms(latency.latency_ms)} (baseline {_format_ms(latency.baseline_ms)})"
        if latency.is_ongoing:
            sentences.append(f"{subject} {is_} seeing {values} latency.")
        else:
            sentences.append(f"{subject} saw {values} latency for {format_duration(latency.seconds)}.")

    if summary.errors:
        sentences.append(_describe_errors(summary, source))
    if summary.tool_downtimes:
        sentences.append(_describe_downtime(summary))
    elif stopped := summary.select(ImpactType.NO_TRAFFIC):
        outcome = "has not returned" if stopped[-1].is_ongoing else "did not return with the cluster"
        sentences.append(f"Client traffic stopped and {outcome}: the client may have crashed or finished.")
    return sentences


def _describe_errors(summary: ImpactSummary, source: Source) -> str:
    count = pluralize(summary.errors, "app probe" if source is Source.APPLICATION else "request")
    is_ongoing = any(period.is_ongoing for period in summary.select(ImpactType.FAILING))
    codes = describe_error_codes(summary.error_codes)
    return f"{count} failed{' so far' if is_ongoing else ''}{f' ({codes})' if codes else ''}."


def _format_downtime(summary: ImpactSummary) -> str:
    return format_duration(sum(period.seconds for period in summary.tool_downtimes))


def _describe_downtime(summary: ImpactSummary) -> str:
    downtimes = summary.tool_downtimes
    failure = downtimes[0].tool_failure
    assert failure is not None
    verb = "has been" if downtimes[-1].is_ongoing else "was"
    details = failure.summary + (f", {len(downtimes)} failures in all" if len(downtimes) > 1 else "")
    return f"The load tool {verb} down for {_format_downtime(summary)} ({details}), which is not counted as an outage."


def _describe_slowdown(slowdowns: list[ImpactPeriod], summary: ImpactSummary, subject: str) -> str:
    unit = "QPS" if slowdowns[-1].source is Source.TIDB else "ops/s"
    if slowdowns[-1].is_ongoing:
        period = slowdowns[-1]
        baseline_ops = period.baseline_ops or 0.0
        is_low_now = summary.latest_ops is not None and summary.latest_ops <= DEGRADED_SHARE * baseline_ops
        ops = summary.latest_ops if is_low_now and summary.latest_ops is not None else period.mean_ops
        return f"{subject} are at {_format_rate(ops)} {unit} (baseline {_format_rate(baseline_ops)})."
    period = max(slowdowns, key=lambda each: each.seconds)
    rates = f"{_format_rate(period.mean_ops)} {unit} (baseline {_format_rate(period.baseline_ops or 0.0)})"
    return f"{subject} dropped to {rates} for {format_duration(period.seconds)}."


def _describe_no_impact(summary: ImpactSummary, *, is_open: bool) -> str:
    source = summary.source
    if source is None or not summary.is_complete:
        is_pending = is_open and summary.latest_ops is not None and source not in (Source.STORES, Source.PROBES)
        return "" if is_pending else NOT_MEASURED
    if source is Source.PROBES:
        return f"Read probes {'are succeeding' if is_open else 'did not stall'}. {OTHERS_NOT_MEASURED}"
    if source is Source.APPLICATION:
        return "The app is available." if is_open else "The app did not stall."
    if source is Source.TIDB:
        return f"SQL throughput {'is steady' if is_open else 'did not drop'}, according to TiDB's metrics."
    subject = "RawKV clients" if _is_raw_only(summary) else _SUBJECT_BY_SOURCE[source]
    if not is_open or summary.latest_ops is None:
        return f"{subject} were unaffected."
    rate = _format_rate(round_rate(summary.latest_ops, summary.baseline_ops))
    is_dipping = summary.latest_ops <= DEGRADED_SHARE * (summary.baseline_ops or 0.0)
    return f"{subject} are {'' if is_dipping else 'unaffected '}at {rate} ops/s."


def _format_stalls(stalls: list[ImpactPeriod]) -> str:
    """Format the duration of the ongoing or longest stall, adding the longest gap and the total if they differ."""
    stall = stalls[-1] if stalls[-1].is_ongoing else max(stalls, key=lambda each: each.seconds)
    length = format_duration(stall.seconds)
    details = list[str]()
    if len(stall.gaps) > 1 and not stall.is_ongoing and stall.seconds - stall.longest_gap_s > MIN_MISSED_S:
        details.append(f"longest gap {format_duration(stall.longest_gap_s)}")
    if len(stalls) > 1:
        details.append(f"{format_duration(sum(each.seconds for each in stalls))} total")
    return f"{length} ({', '.join(details)})" if details else length


def _measure_drop(period: ImpactPeriod) -> float:
    return 1 - period.mean_ops / period.baseline_ops if period.baseline_ops else 0.0


def _format_rate(ops: float) -> str:
    return f"{round_rate(ops):,.0f}"


def _format_ms(ms: float | None) -> str:
    return f"{round_rate(ms or 0.0):,g}ms"
