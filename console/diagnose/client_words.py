"""The sentences on what clients felt. Each names whose requests were measured, and says nothing beyond them."""

from __future__ import annotations

from console.detect.symptoms import format_figure
from console.model.client_stats import (
    MIN_NORMAL_SHARE,
    MIN_STALL_S,
    RECENT_INTERVALS,
    ClientStats,
    LoadStats,
    ReadStats,
    Stall,
    Waits,
    round_rate,
)
from console.util.formatting import format_duration, pluralize

NOT_MEASURED = "Client impact was not measured."
OTHERS_NOT_MEASURED = "Other clients were not measured."
_OWN_READS = "Read probes"


def describe_client_stats(stats: ClientStats, *, is_open: bool) -> str:
    """Return what clients feel now, or felt while an incident lasted."""
    load = stats.load
    reads = stats.reads
    has_reads_stall = reads is not None and reads.stall.has_happened
    if load is not None and load.is_by_client:
        sentences = [_describe_client(load, is_open=is_open, is_raw=stats.is_raw_only)]
        if reads is not None and has_reads_stall and not load.stall.has_happened:  # its keys lie in other regions
            sentences.append(_describe_read_stall(reads, is_open=is_open))
    elif load is not None and stats.longer_stall_s is not None:
        sentences = [_describe_counted_stall(load, stats.longer_stall_s)]
        if reads is not None and has_reads_stall:
            sentences.append(_describe_read_stall(reads, is_open=is_open))
    elif reads is not None and has_reads_stall:
        sentences = [_describe_read_stall(reads, is_open=is_open)]
    elif reads is not None and reads.is_whole:
        sentences = [_describe_served_reads(reads.waits, is_open=is_open), _describe_counters(load, is_open=is_open)]
        sentences.append(OTHERS_NOT_MEASURED)
    else:
        sentences = [_describe_counters(load, is_open=is_open), NOT_MEASURED]
    if stats.is_raw_only:
        sentences.insert(0, "RawKV requests do not need TSO.")
    return " ".join(filter(None, (_describe_timestamp_stall(stats.timestamp_stall, is_open=is_open), *sentences)))


def _describe_timestamp_stall(stall: Stall, *, is_open: bool) -> str:
    """Return for how long no transaction could begin; empty if PD's timestamps did not stall."""
    if not stall.has_happened:
        return ""
    if is_open and stall.present_s:
        return f"TSO is unavailable, so transactions have been blocked for {_format_present_stall(stall)}."
    return f"TSO was unavailable, blocking transactions for {_format_stall(stall)}."


def _describe_counted_stall(load: LoadStats, stall_s: float) -> str:
    counter = "TiDB" if load.counted_by == "tidb" else "Store"
    return f"{counter} metrics show other clients stalled for about {format_duration(stall_s)}."


def _describe_read_stall(reads: ReadStats, *, is_open: bool) -> str:
    scope = f"in {reads.most_stalled} of {pluralize(reads.regions, 'sampled region')}"
    if is_open and reads.stall.present_s:
        return f"{_OWN_READS} have been stalled for {_format_present_stall(reads.stall)}, {scope}."
    if reads.stall.longest_s - reads.first_return_s > MIN_STALL_S:
        scope += f" (all of them for {format_duration(reads.first_return_s)})"
    recovery_text = ", and have recovered" if is_open else ""
    return f"{_OWN_READS} stalled for {_format_stall(reads.stall)}, {scope}{recovery_text}."


def _describe_served_reads(waits: Waits, *, is_open: bool) -> str:
    baseline_ops = f"(baseline {format_figure(waits.baseline_ms)}ms)"
    if is_open and waits.is_slow(waits.latest_ms):
        return f"{_OWN_READS} take {format_figure(waits.latest_ms)}ms {baseline_ops}."
    if waits.is_slow(waits.worst_ms):
        return f"{_OWN_READS} took up to {format_figure(waits.worst_ms)}ms {baseline_ops}."
    return f"{_OWN_READS} are succeeding." if is_open else f"{_OWN_READS} did not stall."


def _describe_counters(load: LoadStats | None, *, is_open: bool) -> str:
    """Return a fall of the servers' counters, as the servers' figure; empty if they did not fall."""
    if load is None or not load.baseline_ops:
        return ""
    rate = load.latest if is_open else load.lowest
    if rate >= MIN_NORMAL_SHARE * load.baseline_ops:
        return ""
    counter, unit = ("TiDB", "statements/s") if load.counted_by == "tidb" else ("Store", "req/s")
    verb = "has fallen" if is_open else "fell"
    return f"{counter} throughput {verb} from {_format_rate(load.baseline_ops)} to {_format_rate(rate)} {unit}."


def _describe_client(load: LoadStats, *, is_open: bool, is_raw: bool) -> str:
    """Return what a client has counted itself; empty while that is too little to say anything."""
    if load.counted_by == "application":
        return _describe_application(load.stall, is_open=is_open)
    subject = "RawKV clients" if is_raw else "Clients"
    if load.counted_by == "check":
        subject = "Check clients"
    latest = _format_rate(round_rate(load.latest, load.baseline_ops))
    if is_open and load.stall.present_s:
        if not load.baseline_ops:
            return f"{subject} are stalled."
        return f"{subject} have been stalled for {_format_present_stall(load.stall)}."
    if not load.baseline_ops:
        return f"{subject} are at {latest} ops/s." if is_open else ""
    if load.stall.has_happened or load.lowest < MIN_NORMAL_SHARE * load.baseline_ops:
        return f"{subject} {_describe_loss(load, load.baseline_ops, is_open=is_open)}."
    waits = load.waits
    if is_open and waits.is_slow(waits.latest_ms):
        delay = f"{format_figure(waits.latest_ms)}ms (baseline {format_figure(waits.baseline_ms)}ms)"
        return f"{subject} are at {latest} ops/s, but latency is {delay}."
    if waits.is_slow(waits.worst_ms):
        return f"{subject} saw latency of up to {format_figure(waits.worst_ms)}ms at baseline throughput."
    if load.intervals < RECENT_INTERVALS:
        return ""
    return f"{subject} are unaffected at {latest} ops/s." if is_open else f"{subject} were unaffected."


def _describe_application(stall: Stall, *, is_open: bool) -> str:
    if is_open and stall.present_s:
        return f"The app has been stalled for {_format_present_stall(stall)}."
    if stall.has_happened:
        return f"The app stalled for {_format_stall(stall)}{' and has recovered' if is_open else ''}."
    return "The app is available." if is_open else "The app did not stall."


def _describe_loss(load: LoadStats, baseline_ops: float, *, is_open: bool) -> str:
    """Return the worst that the clients felt, and while the incident is open what they get now, as a predicate."""
    of_baseline = f"ops/s (baseline {_format_rate(baseline_ops)})"
    lowest = _format_rate(load.lowest)
    latest = _format_rate(round_rate(load.latest, load.baseline_ops))
    stall_text = f"stalled for {_format_stall(load.stall)}" if load.stall.has_happened else ""
    if not is_open:
        return stall_text or f"dropped to {lowest} {of_baseline}"
    worst = stall_text or f"dropped to {lowest} ops/s"
    if load.latest >= MIN_NORMAL_SHARE * baseline_ops:
        state = "catching up" if MIN_NORMAL_SHARE * load.latest > baseline_ops else "back"
        return f"{worst} and are {state} at {latest} ops/s"
    if not stall_text and load.lowest >= MIN_NORMAL_SHARE * load.latest:
        return f"are at {latest} {of_baseline}"
    return f"{worst} and are now at {latest} {of_baseline}"


def _format_stall(stall: Stall) -> str:
    longest = format_duration(stall.longest_s)
    total = format_duration(stall.total_s)
    details = ", ".join(filter(None, (stall.gap_words, "" if longest == total else f"{total} total")))
    return f"{longest} ({details})" if details else longest


def _format_present_stall(stall: Stall) -> str:
    present = format_duration(stall.present_s)
    total = format_duration(stall.total_s)
    return total if present == total else f"{present} ({total} total)"


def _format_rate(ops: float) -> str:
    """Return a rate with its first two digits."""
    return f"{float(f'{ops:.2g}'):,.0f}"
