"""Formats a fault's client impact as text. Each description states which clients were measured."""

import math

from console.model.clients.impact_summary import ImpactSummary
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.sql.error_codes import describe_error_codes
from console.util.formatting import format_duration, format_outage, pluralize

from .apps.app_text import (
    MAX_NAMED_APPS,
    format_apps,
    format_subject,
    list_affected,
    list_instead_of_totals,
    list_unaffected,
    totals_show_worst_stall,
)
from .thresholds import DEGRADED_SHARE, MIN_MISSED_S

NOT_MEASURED = "Client impact was not measured."
APPS_NOT_MEASURED = "These are TiDB's totals, which can hide a stalled app."
OTHERS_NOT_MEASURED = "Other clients were not measured."
REPORTED_ELSEWHERE = "Client impact is reported under another incident."
STALLED_ELSEWHERE = "Clients are still stalled. The stall is reported under another incident."
SEE_OTHER_INCIDENT = "see other incident"
MAX_NOISE_SHARE = 0.1  # a rate this close to the baseline is displayed as the baseline
MIN_TRICKLE_SHARE = 0.03  # a stall with this much of the baseline throughput is described as partial
ALL_APPS = "All apps together"
_SUBJECT_BY_SOURCE = {
    Source.APPLICATION: "The app",
    Source.CLIENT: "Clients",
    Source.CHECK: "Check clients",
    Source.TIDB: "SQL clients",
    Source.SQL_APP: "Clients",
    Source.STORES: "Clients",
    Source.PROBES: "Read probes",
}
_LABEL_BY_TYPE = {
    ImpactType.STALLED: "stalled",
    ImpactType.DEGRADED: "slowed",
    ImpactType.HIGH_LATENCY: "high latency",
    ImpactType.BLOCKED: "transactions blocked",
    ImpactType.NO_TRAFFIC: "no traffic",
    ImpactType.UNKNOWN: "not measured",
}


def round_rate(ops: float, baseline_ops: float | None = None) -> float:
    """Round a rate to two significant digits for display.

    If the rate is within `MAX_NOISE_SHARE` of the baseline, the rounded baseline is returned instead.
    """
    if baseline_ops is not None and abs(ops - baseline_ops) <= MAX_NOISE_SHARE * baseline_ops:
        ops = baseline_ops
    return float(f"{ops:.2g}")


def label_period(period: ImpactPeriod) -> str:
    """Return a short label for a period, such as `stalled 12s`."""
    if period.type is ImpactType.FAILING:
        is_app = period.source is Source.APPLICATION  # Its failed probes include timeouts.
        return f"{period.errors:,} failed" if is_app else pluralize(period.errors, "error")
    if period.tool_failure is not None:
        return f"tool down {format_duration(period.seconds)}"
    if period.type is ImpactType.DEGRADED and period.has_hung:
        subject = "a request " if period.source is Source.APPLICATION else ""
        return f"{subject}hung {'>' if period.is_end_unknown else ''}{round(period.seconds, 3):.0f}s"
    if period.type is ImpactType.HIGH_LATENCY:  # Without "for", the duration would read as the latency.
        return f"{_LABEL_BY_TYPE[period.type]} for {format_duration(period.seconds)}"
    return f"{_LABEL_BY_TYPE[period.type]} {format_length(period)}"


def summarize_impact(summary: ImpactSummary, *, is_final: bool = True, names_clients: bool = True) -> str:
    """Return a short summary of the impact, such as `clients stalled 12s, 3 errors`.

    Args:
        is_final: If False, the duration of an ongoing period is shown as a lower bound.
        names_clients: If False, the subject "clients" is omitted because the context already names them.
    """
    if affected := list(list_instead_of_totals(summary).items()):
        parts = [
            f"{name} {', '.join(_list_effects(app, is_final=is_final))}" for name, app in affected[:MAX_NAMED_APPS]
        ]
        if len(affected) > MAX_NAMED_APPS:
            parts.append(f"{pluralize(len(affected) - MAX_NAMED_APPS, 'more app')} affected")
        return "; ".join(parts) + (" (shared)" if summary.is_shared else "")
    if summary.is_elsewhere:
        return SEE_OTHER_INCIDENT
    blocked = summary.find_longest(ImpactType.BLOCKED)
    effects = _list_effects(summary, is_final=is_final)

    subject = _find_source(summary).subject
    if summary.tool_downtimes and len(effects) == 1:
        subject = ""  # this effect already includes a subject
    elif _is_raw_only(summary):
        subject = "RawKV" if subject == "clients" else subject
    elif subject == "clients" and not names_clients and blocked is None:
        subject = ""

    text = f"{subject} {', '.join(effects)}".strip() if effects else _summarize_no_impact(summary, subject)
    if blocked is not None:
        outage = f"transactions blocked for {format_length(blocked, is_final=is_final)}"
        text = outage if summary.is_shared and not effects else f"{outage}, {text}"
    if summary.is_shared:
        text += " (shared)"
    return text


def _find_source(summary: ImpactSummary) -> Source:
    stall = summary.find_longest(ImpactType.STALLED)
    if stall is not None:
        return stall.source
    if summary.tool_downtimes or summary.source is None:
        return Source.CLIENT
    return summary.source


def _is_raw_only(summary: ImpactSummary) -> bool:
    """Return whether requests continued while TSO was unavailable, which only RawKV requests can do."""
    if summary.has_tidb:
        return False
    is_blocked_only = bool(summary.periods) and all(period.type is ImpactType.BLOCKED for period in summary.periods)
    return is_blocked_only and summary.is_complete and summary.source in (Source.CLIENT, Source.CHECK, Source.PROBES)


def format_length(period: ImpactPeriod, *, is_final: bool = True) -> str:
    """Format a period's duration, as a bound if samples are missing, or if it is ongoing and not final."""
    duration = format_outage(period.seconds)
    if period.is_lower_bound or (period.is_ongoing and not is_final):
        return f"{duration} or more"
    is_upper_bound = period.unmeasured and not period.is_ongoing
    return f"up to {math.ceil(period.seconds)}s" if is_upper_bound else duration  # Minutes could be rounded down.


def _list_effects(summary: ImpactSummary, *, is_final: bool) -> list[str]:
    effects = list[str]()
    stall = summary.find_longest(ImpactType.STALLED)
    slowdown = summary.find_longest(ImpactType.DEGRADED)
    latency = summary.find_longest(ImpactType.HIGH_LATENCY)
    if stall is not None:
        about = "about " if stall.source is Source.STORES else ""
        effects.append(f"stalled {about}{format_length(stall, is_final=is_final)}")
    if slowdown is not None and stall is not None:
        effects.append(label_period(slowdown))
    elif slowdown is not None:
        effects.append(f"slowed by {_measure_drop(slowdown):.0%} for {format_duration(slowdown.seconds)}")
    elif latency is not None and stall is None:
        effects.append(f"slowed to {_format_ms(latency.latency_ms)} latency")
    if summary.errors:
        errors = pluralize(summary.errors, "error")
        effects.append(errors if effects else f"had {errors}")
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


def list_impact_sentences(summary: ImpactSummary, *, is_open: bool, names_unaffected: bool = True) -> list[str]:
    """Return sentences that describe the impact, most important first. The list may be empty for a new incident.

    Args:
        is_open: Whether the incident is still open, in which case the text also describes the current state.
        names_unaffected: If False, the SQL apps that were spared are omitted because the context already names them.
    """
    if not (apps := _describe_apps(summary, is_open=is_open)):
        return _describe_all_clients(summary, is_open=is_open)
    if names_unaffected and (unaffected := list_unaffected(summary)):
        apps.append(f"{format_subject(unaffected, is_past=not is_open)} unaffected.")
    # TiDB's totals add nothing to the apps, unless they show that nobody was served.
    is_total = summary.source is not Source.TIDB or (summary.stalled_s and not list_unaffected(summary))
    if not is_total or not summary.periods:
        return apps
    totals = _describe_all_clients(summary, is_open=is_open)
    is_app_worse = summary.source is Source.TIDB and not totals_show_worst_stall(summary)
    return [*apps, *totals] if is_app_worse else [*totals, *apps]


def _describe_apps(summary: ImpactSummary, *, is_open: bool) -> list[str]:
    """Return a sentence for each of the worst affected SQL apps."""
    affected = list(list_affected(summary).items())
    sentences = []
    for name, app in affected[:MAX_NAMED_APPS]:
        codes = describe_error_codes(app.error_codes, stated_total=app.errors)
        effects = ", ".join(_list_effects(app, is_final=not is_open))
        sentences.append(f"{name} {effects} ({codes})." if codes else f"{name} {effects}.")
    if others := [name for name, _ in affected[MAX_NAMED_APPS:]]:
        sentences.append(f"Also affected: {format_apps(others)}.")
    return sentences


def _describe_all_clients(summary: ImpactSummary, *, is_open: bool) -> list[str]:
    if summary.is_stalled_elsewhere:
        return [STALLED_ELSEWHERE]
    if summary.is_elsewhere:
        return [REPORTED_ELSEWHERE]

    sentences = list[str]()
    blocked = summary.select(ImpactType.BLOCKED)
    if blocked:
        if blocked[-1].is_ongoing:
            sentences.append(f"TSO is unavailable, so transactions have been blocked for {_format_stalls(blocked)}.")
        else:
            sentences.append(f"TSO was unavailable, blocking transactions for {_format_stalls(blocked)}.")
    if _is_raw_only(summary):
        sentences.append("RawKV requests do not need TSO.")

    effects = _describe_effects(summary, is_open=is_open)
    if not effects and not summary.is_shared:  # the other fault may have affected the clients
        sentences.append(_describe_no_impact(summary, is_open=is_open))
    elif (summary.stalled_s or 0.0) > summary.blocked_s - MIN_MISSED_S:
        sentences = [*effects, *sentences]  # the TSO outage comes first only if it clearly outlasted the stall
    else:
        sentences += effects

    if summary.is_shared:
        sentences.append("Another incident overlapped this one.")
    return [sentence for sentence in sentences if sentence]


def _describe_effects(summary: ImpactSummary, *, is_open: bool) -> list[str]:
    source = _find_source(summary)
    sentences = list[str]()
    stalls = summary.select(ImpactType.STALLED)
    if stalls:
        has_recovered = is_open and not summary.is_ongoing and not summary.is_end_unknown
        subject = ALL_APPS if source is Source.TIDB and list_affected(summary) else _SUBJECT_BY_SOURCE[source]
        sentences.append(_describe_stalls(stalls, source, subject, mentions_recovery=has_recovered))

    slowdowns = summary.select(ImpactType.DEGRADED)
    latency = summary.find_longest(ImpactType.HIGH_LATENCY)
    if slowdowns:
        subject = "They" if stalls else _SUBJECT_BY_SOURCE[source]
        sentences.append(_describe_slowdown(slowdowns, summary, subject))
    elif latency:
        sentences.append(_describe_latency(latency, source))

    if summary.errors:
        sentences.append(_describe_errors(summary, source))

    stopped = summary.select(ImpactType.NO_TRAFFIC)
    if summary.tool_downtimes:
        sentences.append(_describe_downtime(summary))
    elif stopped:
        outcome = "has not returned" if stopped[-1].is_ongoing else "did not return with the cluster"
        sentences.append(f"Client traffic stopped and {outcome}: the client may have crashed or finished.")
    return sentences


def _describe_stalls(stalls: list[ImpactPeriod], source: Source, subject: str, *, mentions_recovery: bool) -> str:
    length = _format_stalls(stalls)
    if source is Source.STORES:
        return f"Store metrics show that clients stalled for about {length}."
    verb = "has" if source is Source.APPLICATION else "have"
    if stalls[-1].is_ongoing and stalls[-1].is_continuation:
        return f"{subject} stalled before this fault, and {verb} been stalled for another {length}."
    if stalls[-1].is_ongoing:
        return f"{subject} {verb} been stalled for {length}."
    if mentions_recovery:
        return f"{subject} stalled for {length} and {verb} recovered."
    return f"{subject} stalled for {length}."


def _describe_latency(period: ImpactPeriod, source: Source) -> str:
    subject = _SUBJECT_BY_SOURCE[source]
    values = f"{_format_ms(period.latency_ms)} (baseline {_format_ms(period.baseline_ms)})"
    if period.is_ongoing:
        verb = "is" if source is Source.APPLICATION else "are"
        return f"{subject} {verb} seeing {values} latency."
    return f"{subject} saw {values} latency for {format_duration(period.seconds)}."


def _describe_errors(summary: ImpactSummary, source: Source) -> str:
    noun = "app probe" if source is Source.APPLICATION else "request"
    text = f"{pluralize(summary.errors, noun)} failed"
    if any(period.is_ongoing for period in summary.select(ImpactType.FAILING)):
        text += " so far"
    codes = describe_error_codes(summary.error_codes, stated_total=summary.errors)
    if codes:
        text += f" ({codes})"
    return f"{text}."


def _format_downtime(summary: ImpactSummary) -> str:
    return format_duration(sum(period.seconds for period in summary.tool_downtimes))


def _describe_downtime(summary: ImpactSummary) -> str:
    downtimes = summary.tool_downtimes
    failure = downtimes[0].tool_failure
    assert failure is not None
    verb = "has been" if downtimes[-1].is_ongoing else "was"
    details = failure.summary
    if len(downtimes) > 1:
        details += f", {len(downtimes)} failures in all"
    return f"The load tool {verb} down for {_format_downtime(summary)} ({details}), which is not counted as an outage."


def _describe_slowdown(slowdowns: list[ImpactPeriod], summary: ImpactSummary, subject: str) -> str:
    unit = "QPS" if slowdowns[-1].source is Source.TIDB else "ops/s"
    if slowdowns[-1].is_ongoing:
        period = slowdowns[-1]
        baseline_ops = period.baseline_ops or 0.0
        ops = period.mean_ops
        if summary.latest_ops is not None and summary.latest_ops <= DEGRADED_SHARE * baseline_ops:
            ops = summary.latest_ops  # show the current rate only while it is low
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
        state = "are succeeding" if is_open else "did not stall"
        return f"Read probes {state}. {OTHERS_NOT_MEASURED}"
    if source is Source.APPLICATION:
        return "The app is available." if is_open else "The app did not stall."
    if source is Source.TIDB:
        state = "is steady" if is_open else "did not drop"
        return f"SQL throughput {state}, according to TiDB's metrics."

    subject = "RawKV clients" if _is_raw_only(summary) else _SUBJECT_BY_SOURCE[source]
    if not is_open or summary.latest_ops is None:
        return f"{subject} were unaffected."
    rate = _format_rate(round_rate(summary.latest_ops, summary.baseline_ops))
    is_dipping = summary.latest_ops <= DEGRADED_SHARE * (summary.baseline_ops or 0.0)
    if is_dipping:
        return f"{subject} are at {rate} ops/s (baseline {_format_rate(summary.baseline_ops or 0.0)})."
    return f"{subject} are unaffected at {rate} ops/s."


def _format_stalls(stalls: list[ImpactPeriod]) -> str:
    """Format the duration of the ongoing or longest stall, with details if it was partial or repeated."""
    stall = stalls[-1]
    if not stall.is_ongoing:
        stall = max(stalls, key=lambda period: period.seconds)
    length = format_length(stall)
    details = list[str]()
    if stall.baseline_ops and stall.mean_ops >= MIN_TRICKLE_SHARE * stall.baseline_ops:
        details.append(f"averaging {stall.mean_ops / stall.baseline_ops:.0%} of baseline")
    if stall.unmeasured:
        details.append(f"{format_duration(stall.unmeasured_s)} not measured")
    if len(stalls) > 1:
        total_s = sum(period.seconds for period in stalls)
        details.append(f"{format_duration(total_s)} total")
    return f"{length} ({', '.join(details)})" if details else length


def _measure_drop(period: ImpactPeriod) -> float:
    return 1 - period.mean_ops / period.baseline_ops if period.baseline_ops else 0.0


def _format_rate(ops: float) -> str:
    return f"{round_rate(ops):,.0f}"


def _format_ms(ms: float | None) -> str:
    return f"{round_rate(ms or 0.0):,g}ms"
