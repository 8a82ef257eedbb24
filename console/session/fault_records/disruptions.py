"""Summarizes a fault record for reports: its cause, its detection time, its impact on each app, and advice."""

from collections.abc import Iterator

from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault_types import FAULTS
from console.model.impact_periods import ImpactType, Source
from console.model.incidents.diagnosis import Diagnosis
from console.model.injections.fault_record import FaultRecord
from console.model.results.disruption import AppImpact, Detection, Disruption, Effect
from console.model.servers.election_advice import ElectionSettings
from console.model.sql.error_codes import describe_error_codes
from console.model.vocabulary import FaultType
from console.monitor.impact.apps.app_state import explain_uncounted_apps
from console.monitor.impact.apps.app_text import list_affected, list_unaffected
from console.monitor.impact.fault_outcome import name_side_effect
from console.monitor.impact.headline import Headline, find_app_headline, find_headline
from console.monitor.impact.impact_text import summarize_impact
from console.monitor.impact.stall_advice import advise_on_stall, advise_on_tso_stall
from console.tikv.names import find_role
from console.util.formatting import format_outage, format_sentence
from console.util.safe_output import clean_line
from console.util.structs import replace

from .attribution import list_components

MAX_TEXT_CHARS = 1000
HIDDEN_REQUESTS = "requests that hung on the failed TiDB server are not counted; measure them with `app test`"
_TIDB_ADVICE = (
    "Make the proxy close the sessions of a failed TiDB server, and make clients time out and reconnect. "
    "`chaos-console app test` checks both."
)


def add_measurements(disruption: Disruption, record: FaultRecord, cluster: Cluster) -> Disruption:
    """Return the disruption with everything that the record says about it, as sanitized text."""
    impact = record.impact
    is_ongoing = record.is_active or impact.is_ongoing or (record.ended is None and record.running)
    headline = find_headline(record) or _find_lone_app_headline(impact)
    diagnosis = record.model_diagnosis if _is_unexplained(record) and record.model_diagnosis else record.diagnosis
    detected_s = None if record.before or record.detected is None else max(0.0, record.detected - record.began)
    undetected = Detection.UNKNOWN if record.before else Detection.MISSED
    apps = _list_apps(impact, is_final=not is_ongoing)
    totals = _describe_effects(replace(impact, apps={}), is_final=not is_ongoing, names_clients=not apps)
    return replace(
        disruption,
        title=clean_line(record.title),
        round_title=clean_line(record.injections[0].title) if record.injections else "",
        kind=record.kind,
        params=dict(record.injections[0].params) if record.injections else {},
        injections=tuple(each.id for each in record.injections),
        lasted_s=None if record.ended is None or record.before else round(max(0.0, record.ended - record.began), 1),
        is_ongoing=is_ongoing,
        detection=undetected if detected_s is None else Detection.DETECTED,
        detected_s=None if detected_s is None else round(detected_s, 1),
        diagnosed_fault="" if diagnosis is None else str(diagnosis.fault),
        is_misdiagnosed=bool(record.injections) and record.is_misdiagnosed,
        cause="" if diagnosis is None else clean_line(_describe_cause(diagnosis, record), MAX_TEXT_CHARS),
        side_effects=tuple(dict.fromkeys(clean_line(name_side_effect(each)) for each in record.side_effects)),
        effect=Effect.AFFECTED if headline else _evaluate_effect(record, cluster, is_ongoing=is_ongoing),
        headline="" if headline is None else clean_line(headline.describe(is_final=not is_ongoing)),
        headline_s=None if headline is None else round(headline.period.seconds, 1),
        is_lower_bound=headline is not None and (headline.period.is_lower_bound or headline.period.is_ongoing),
        clients="" if apps and impact.is_elsewhere else clean_line(totals, MAX_TEXT_CHARS),
        apps=apps,
        blind_spots=tuple(list_blind_spots(record, cluster)),
        advice=clean_line(_advise(record, diagnosis, cluster), MAX_TEXT_CHARS),
    )


def list_blind_spots(record: FaultRecord, cluster: Cluster) -> Iterator[str]:
    """Yield the reasons why a fault may have had more impact than was measured."""
    if record.impact.source is not Source.APPLICATION and (warning := explain_uncounted_apps(cluster)):
        yield warning
    roles = {find_role(cluster, injection.component) for injection in record.injections}
    if Role.TIDB in roles and record.impact.source not in (Source.CLIENT, Source.APPLICATION):
        yield HIDDEN_REQUESTS


def _find_lone_app_headline(impact: ImpactSummary) -> Headline | None:
    """The dashboard names a lone app only for a stall, but errors or latency that the totals miss are impact too."""
    return next(filter(None, (find_app_headline(name, app) for name, app in impact.apps.items())), None)


def _evaluate_effect(record: FaultRecord, cluster: Cluster, *, is_ongoing: bool) -> Effect:
    """Without measured impact, clients count as unaffected only if nothing could have hidden it."""
    if is_ongoing:
        return Effect.UNKNOWN
    impact = record.impact
    is_covered = (
        impact.is_complete and not (impact.is_elsewhere or record.before) and impact.source is not Source.PROBES
    )
    return Effect.UNAFFECTED if is_covered and not any(list_blind_spots(record, cluster)) else Effect.UNKNOWN


def _is_unexplained(record: FaultRecord) -> bool:
    return record.diagnosis is None or record.diagnosis.fault == FaultType.UNKNOWN


def _describe_cause(diagnosis: Diagnosis, record: FaultRecord) -> str:
    if diagnosis.sql is not None:
        return f"At the time: {diagnosis.sql.headline} {diagnosis.sql.statement}".strip()
    if diagnosis.sections is None:
        return f"According to the model: {diagnosis.summary}."
    # The headline names the target and a duration, which an injected fault's title and length already give.
    headline = () if record.kind in FAULTS and not record.is_misdiagnosed else (diagnosis.sections.headline,)
    return " ".join((*diagnosis.sections.cause[:1], *headline, *diagnosis.sections.cause[1:]))


def _list_apps(impact: ImpactSummary, *, is_final: bool) -> tuple[AppImpact, ...]:
    unaffected = list_unaffected(impact)
    apps = []
    for name, app in (list_affected(impact) | dict(sorted(impact.apps.items()))).items():
        unharmed = Effect.UNAFFECTED if name in unaffected else Effect.UNKNOWN
        stalled_s = app.stalled_s if app.periods or name in unaffected else None
        apps.append(
            AppImpact(
                name=clean_line(name),
                effect=Effect.AFFECTED if app.periods else unharmed,
                text=clean_line(_describe_effects(app, is_final=is_final), MAX_TEXT_CHARS),
                stalled_s=None if stalled_s is None else round(stalled_s, 1),
                total_stalled_s=None if stalled_s is None else round(_sum_stalls(app), 1),
                is_lower_bound=_has_open_stall(app),
                errors=app.errors,
            )
        )
    return tuple(apps)


def _has_open_stall(impact: ImpactSummary) -> bool:
    return any(period.is_lower_bound or period.is_ongoing for period in impact.select(ImpactType.STALLED))


def _sum_stalls(impact: ImpactSummary) -> float:
    return sum(period.seconds for period in impact.select(ImpactType.STALLED))


def _describe_effects(impact: ImpactSummary, *, is_final: bool, names_clients: bool = False) -> str:
    stall_count = len(impact.select(ImpactType.STALLED))
    latency = impact.find_longest(ImpactType.HIGH_LATENCY)
    is_latency_named = latency is not None and not (stall_count or impact.select(ImpactType.DEGRADED))
    total = format_outage(_sum_stalls(impact)) + (" or more" if _has_open_stall(impact) else "")
    details = (
        f"high latency for {format_outage(latency.seconds)}" if latency and is_latency_named else "",
        describe_error_codes(impact.error_codes, stated_total=impact.errors),
        f"longest of {stall_count} stalls, {total} in total" if stall_count > 1 else "",
        "partly not measured" if impact.periods and not impact.is_complete else "",
    )
    effects = summarize_impact(impact, is_final=is_final, names_clients=names_clients)
    return f"{effects} ({'; '.join(filter(None, details))})" if any(details) else effects


def _advise(record: FaultRecord, diagnosis: Diagnosis | None, cluster: Cluster) -> str:
    """Return what would shorten the impact, or else how to respond to the same cause."""
    if diagnosis is not None and diagnosis.sql is not None:
        return diagnosis.sql.action
    impact = record.impact
    fault = FAULTS.get(record.kind or (diagnosis.fault if diagnosis else ""))
    roles = {find_role(cluster, name) for name in list_components(record)}
    if fault is not None and fault.status.is_lost and (record.injections or not record.running):
        elections = ElectionSettings.read(cluster)
        headline = find_headline(record)
        if roles == {Role.STORE} and headline is not None and headline.period.type is ImpactType.STALLED:
            return format_sentence(advise_on_stall(headline.period, elections))
        if roles == {Role.PD} and (texts := advise_on_tso_stall(impact.blocked_s or impact.stalled_s, elections)):
            return format_sentence(texts[0])
        if roles == {Role.TIDB}:
            return _TIDB_ADVICE
    if diagnosis is None or (record.injections and record.is_misdiagnosed):
        return ""
    return diagnosis.action if record.running and not record.injections else f"If it recurs: {diagnosis.action}"
