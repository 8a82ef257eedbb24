"""Chooses the one duration that stands for a fault's client impact, on the dashboard and in reports."""

from typing import NamedTuple

from console.model.clients.impact_summary import ImpactSummary
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.injections.fault_record import FaultRecord

from .apps.app_text import is_outage, list_affected, list_instead_of_totals, list_stalled, totals_show_worst_stall
from .impact_text import format_length

TOTAL_TRAFFIC = "traffic"  # Not "all apps", because one of them may be unaffected.
# The first type that has a period is shown. Each has a subject, if it is not the measured clients, and an effect.
_WORDS_BY_TYPE = {
    ImpactType.STALLED: ("", "stalled"),
    ImpactType.BLOCKED: ("txns", "blocked"),
    ImpactType.DEGRADED: ("", "slowed"),
    ImpactType.FAILING: ("", "failing"),
    ImpactType.HIGH_LATENCY: ("high", "latency"),
    ImpactType.NO_TRAFFIC: ("no", "traffic"),
}


class Headline(NamedTuple):
    """The longest period of the most severe impact, as in `orders down 40s`."""

    subject: str
    effect: str
    period: ImpactPeriod
    repeats: int  # the number of periods of its type
    is_app: bool = False  # the subject is the name of a SQL app

    @property
    def caption(self) -> str:
        return f"{self.subject} {self.effect}"

    def describe(self, *, is_final: bool = True) -> str:
        longest = f" (longest of {self.repeats})" if self.repeats > 1 else ""
        return f"{self.caption} {format_length(self.period, is_final=is_final)}{longest}"


def find_headline(record: FaultRecord) -> Headline | None:
    """Return the impact on the worst affected app, unless the totals show as much. None if no impact was measured."""
    impact = record.impact
    stalled_count = len(list_stalled(impact))
    are_totals_enough = impact.periods and (
        not stalled_count or (stalled_count > 1 and totals_show_worst_stall(impact))
    )
    if not are_totals_enough and (name := next(iter(list_instead_of_totals(impact)), None)) is not None:
        return find_app_headline(name, impact.apps[name])

    period = _find_worst_period(impact)
    if period is None:
        return None
    subject, effect = _WORDS_BY_TYPE[period.type]
    if _is_rejection(record) and period.type in (ImpactType.STALLED, ImpactType.DEGRADED):
        effect = "failing" if period.is_ongoing else "failed"
    if period.source is Source.TIDB and list_affected(impact):  # Each app has a duration of its own.
        subject = subject or TOTAL_TRAFFIC
    subject = subject or ("reads" if period.source is Source.PROBES else period.source.subject)
    return Headline(subject, effect, period, len(impact.select(period.type)))


def find_app_headline(name: str, app: ImpactSummary) -> Headline | None:
    period = _find_worst_period(app)
    if period is None:
        return None
    effect = _WORDS_BY_TYPE[period.type][1] if period.type in (ImpactType.STALLED, ImpactType.FAILING) else "slowed"
    return Headline(name, "down" if is_outage(app) else effect, period, len(app.select(period.type)), is_app=True)


def _find_worst_period(impact: ImpactSummary) -> ImpactPeriod | None:
    return next(filter(None, map(impact.find_longest, _WORDS_BY_TYPE)), None)


def _is_rejection(record: FaultRecord) -> bool:
    """Return whether throughput fell because requests were rejected, which the header reports as failing."""
    diagnosis = record.diagnosis
    return diagnosis is not None and diagnosis.sql is not None and diagnosis.sql.is_rejection
