"""Finds the stalls of one SQL app. Its counts are exact, so a stall needs no rate: any success ends it.

Silence belongs to a stall only while the app is trying or due. An app that pauses between jobs is never known to be
due, so only the outages that `floor.py` has found count for it, and their duration is a lower bound.
"""

from collections.abc import Iterator

from console.model.application import Period
from console.model.impact_periods import ImpactType
from console.model.sql.app_traffic import SLOW_POLL_S
from console.monitor.impact.baseline import RatedSample
from console.monitor.impact.stalls import Samples, Stall, find_runs, is_significant, measure_edge
from console.monitor.impact.thresholds import MAX_HIDDEN_PAUSE_S


def find_app_stalls(samples: Samples) -> list[Stall]:
    """Return the significant stalls in consecutive samples, oldest first."""
    stalls = []
    for silence in _list_silences(samples):
        if stalled := _select_stalled(samples, silence):
            gap = _measure_span(samples, stalled)
            has_pauses = bool(samples[stalled.start].rhythm.pause_s)
            stall = Stall(_extend_to_successes(samples, stalled), (gap,), is_start_unknown=has_pauses)
            if any(samples[index].is_in_outage for index in stalled) or is_significant(stall, samples):
                stalls.append(stall)
    return stalls


def list_doubtful_silences(samples: Samples) -> Iterator[Period]:
    """Yield the silences during faults that are too long for the app's pauses, although it was not seen trying."""
    for silence in _list_silences(samples):
        stalled = _select_stalled(samples, silence)
        for idle in find_runs(index for index in silence if index not in stalled and not samples[index].is_trying):
            span = _measure_span(samples, idle)
            if span.seconds > samples[idle.start].rhythm.max_pause_s and samples[idle[-1]].is_in_fault:
                yield span


def _list_silences(samples: Samples) -> Iterator[range]:
    return find_runs(index for index, sample in enumerate(samples) if not sample.ops or sample.is_in_outage)


def _select_stalled(samples: Samples, silence: range) -> range:
    """Return the indexes of the samples of a silence in which the app was trying or due."""
    tried = [index for index in silence if _is_unserved(samples[index])]
    first = samples[silence.start]
    if first.rhythm.is_steady and not first.share:
        is_overdue = _measure_span(samples, silence).seconds > MAX_HIDDEN_PAUSE_S
        return silence if tried or is_overdue else range(0)
    if not tried:
        return range(0)

    # A wait shows only once it is much longer than usual, so an app without pauses was due one poll earlier.
    is_just_before = not first.share and samples[tried[0]].began - first.began <= SLOW_POLL_S
    return range(silence.start if is_just_before else tried[0], tried[-1] + 1)


def _is_unserved(sample: RatedSample) -> bool:
    is_known = sample.is_in_outage or sample.settled_as is ImpactType.STALLED
    return is_known or (sample.is_trying and not sample.share)


def _measure_span(samples: Samples, indexes: range) -> Period:
    return Period(samples[indexes.start].began, samples[indexes[-1]].ended)


def _extend_to_successes(samples: Samples, stalled: range) -> Period:
    """Add the parts of the adjacent samples that follow the last success, and precede the next one."""
    span = _measure_span(samples, stalled)
    before = samples[max(0, stalled.start - 2) : stalled.start][::-1]
    after = samples[stalled.stop : stalled.stop + 2]
    lead_s = measure_edge(before) if before and before[0].ops else 0.0
    tail_s = measure_edge(after) if after and after[0].ops else 0.0
    return Period(span.began - lead_s, span.ended + tail_s)
