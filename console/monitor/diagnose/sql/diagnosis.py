"""Turns the explanation of a SQL incident into its diagnosis."""

from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.incidents.diagnosis import MIN_STATED_CONFIDENCE, Diagnosis, DiagnosisSections, Hypothesis
from console.model.incidents.incident import Incident
from console.model.sql.sql_causes import LOCK_ERRORS, Layer, SqlCause, SqlExplanation
from console.model.vocabulary import FaultType, Symptom, Trait
from console.monitor.detect.sql_rules import MIN_HARMFUL_EXTRA
from console.monitor.impact.apps.app_text import list_affected
from console.monitor.impact.impact_text import list_impact_sentences
from console.util.formatting import format_duration
from console.util.structs import replace

from .apps import write_app_headline
from .causes import explain_sql_incident, is_sql_incident

# These only rank the diagnosis. Unlike the confidence of a fault signature, they are not calibrated.
NAMED_CAUSE_CONFIDENCE = 0.9
UNKNOWN_CAUSE_CONFIDENCE = 0.5
RECOVERY_RATIO = 1.3
PEAK_SHARE = 0.6  # Below this fraction of its peak, an incident is fading.
_LAYER_NAMES = {
    Layer.CLIENT: "the client",
    Layer.PROXY: "the proxy",
    Layer.TIDB: "TiDB",
    Layer.TRANSACTIONS: "transactions",
    Layer.PD: "PD",
    Layer.STORES: "the stores",
}


def choose_explanation(
    incident: Incident, cluster: Cluster, best_fault: Hypothesis, previous: SqlExplanation | None
) -> SqlExplanation | None:
    """Return the SQL explanation of an incident, or None if a fault signature explains it better."""
    if not is_sql_incident(incident, cluster):
        return None
    if incident.cause_ended is not None:
        return previous and _drop_advice(previous)
    explanation = explain_sql_incident(incident, cluster)
    if previous is not None:
        explanation = _keep_peak(previous, explanation)
    is_fault_certain = best_fault.fault != FaultType.UNKNOWN and best_fault.symptom_confidence >= MIN_STATED_CONFIDENCE
    if incident.components:  # A server's symptoms may only coincide with the outage.
        is_specific = explanation.blocker or explanation.cause not in (SqlCause.UNKNOWN, SqlCause.LOCK_WAIT)
        is_above_storage = is_specific and explanation.layer not in (None, Layer.STORES, Layer.PD)
        is_better = explanation.cause.is_independent or (is_above_storage and not is_fault_certain)
        return explanation if is_better else None
    return None if is_fault_certain and explanation.layer in (None, Layer.STORES, Layer.PD) else explanation


def _drop_advice(explanation: SqlExplanation) -> SqlExplanation:
    """Stop suggesting KILL for a session that is no longer known to block others."""
    return replace(explanation, action=LOCK_ERRORS.action, commands=()) if explanation.commands else explanation


def _keep_peak(previous: SqlExplanation, current: SqlExplanation) -> SqlExplanation:
    """Return the explanation of the incident's worst moment, with the peaks so far."""
    kept = current
    if _has_faded(previous, current):
        kept = previous if current.commands == previous.commands else _drop_advice(previous)
    return replace(
        kept,
        statement=kept.statement
        or (previous.statement or current.statement if previous.layer is current.layer else ""),
        database_time=max(previous.database_time, current.database_time),
        error_share=max(previous.error_share, current.error_share),
    )


def _is_recovering(previous: SqlExplanation, current: SqlExplanation) -> bool:
    if previous.is_by_time and current.is_draining:
        return True
    if not current.is_rejection and current.database_time > max(previous.database_time, MIN_HARMFUL_EXTRA):
        return False
    if previous.is_rejection and current.error_share < PEAK_SHARE * previous.error_share:
        return True
    if not previous.is_rejection and previous.database_time >= MIN_HARMFUL_EXTRA:
        return current.database_time < PEAK_SHARE * previous.database_time
    return current.successes > RECOVERY_RATIO * previous.successes + 1


def _has_faded(previous: SqlExplanation, current: SqlExplanation) -> bool:
    """Return whether to keep the previous explanation. The last seconds of an incident show only its recovery."""
    has_found_blocker = bool(current.blocker) and not previous.blocker
    if _is_recovering(previous, current) and previous.layer is not None and not has_found_blocker:
        return True
    if current.is_by_time and previous.is_by_time:
        return False
    if current.cause not in (SqlCause.UNKNOWN, previous.cause):
        return False
    return _rank_specificity(previous) > _rank_specificity(current)


def _rank_specificity(explanation: SqlExplanation) -> tuple[bool, ...]:
    """The client and TiDB are blamed by elimination, so a failed test of a lower layer outranks them."""
    if explanation.cause is not SqlCause.UNKNOWN:
        return True, bool(explanation.blocker)
    layer = explanation.layer
    return False, layer in (Layer.PD, Layer.STORES), layer is Layer.TIDB, layer is not None


def apply_explanation(
    diagnosis: Diagnosis, explanation: SqlExplanation | None, incident: Incident, impact: ImpactSummary
) -> Diagnosis:
    """Replace the cause, text and advice of a diagnosis with those of a SQL explanation, if there is one."""
    if explanation is None:
        return diagnosis
    is_known = explanation.cause is not SqlCause.UNKNOWN
    cause = explanation.cause.replace("-", " ").capitalize().replace("Sql", "SQL")
    layer = f" Layer: {_LAYER_NAMES[explanation.layer]}." if explanation.layer else ""
    ruled_out = [f"Ruled out: {'; '.join(explanation.ruled_out)}."] if explanation.ruled_out else []
    headline = explanation.headline
    causes = (f"{cause}.{layer}",) if is_known or not explanation.statement else ()
    statement = (explanation.statement,) if explanation.statement else ()
    evidence = (*explanation.evidence, *ruled_out)
    if incident.cause_ended is not None:
        evidence = (f"At the time: {headline}", *evidence)
        stalled_s = impact.stalled_s
        lasted = format_duration(stalled_s or incident.cause_ended - incident.began)
        headline = f"SQL clients were {'stalled' if stalled_s else 'affected'} for {lasted}."
    app_headline = write_app_headline(explanation, impact, is_over=incident.cause_ended is not None)
    headline = app_headline or headline
    clients = _describe_clients(explanation, incident, impact)

    hypothesis = Hypothesis(
        fault=explanation.cause.value,
        component=explanation.layer.value if explanation.layer else incident.component,
        confidence=NAMED_CAUSE_CONFIDENCE if is_known else UNKNOWN_CAUSE_CONFIDENCE,
        supporting=(explanation.headline, *statement, *explanation.evidence, *ruled_out),
    )
    is_endpoint_down = any(finding.symptom is Symptom.SQL_ENDPOINT_DOWN for finding in incident.findings)
    severity = "warning" if is_known and diagnosis.severity == "info" else diagnosis.severity
    return replace(
        diagnosis,
        fault=hypothesis.fault,
        component=hypothesis.component,
        confidence=hypothesis.confidence,
        hypotheses=(hypothesis,),
        narrative=" ".join((headline, *statement, *evidence, *clients)),
        sections=DiagnosisSections(headline, (*statement, *causes), evidence, clients),
        action=explanation.action,
        commands=explanation.commands,
        severity="critical" if is_endpoint_down else severity,
        risks=(),
        ambiguity=None,
        sql=explanation,
    )


def _describe_clients(explanation: SqlExplanation, incident: Incident, impact: ImpactSummary) -> tuple[str, ...]:
    """Prefer the symptoms if only some requests are rejected, or if there was no baseline to compare with."""
    symptoms = [finding.text for finding in incident.findings if finding.symptom.has(Trait.SQL)]
    if list_affected(impact):
        return tuple(list_impact_sentences(impact, is_open=incident.ended is None, names_unaffected=False))
    if symptoms and (not impact.periods or (explanation.is_rejection and not impact.stalled_s)):
        return tuple(f"{text[:1].upper()}{text[1:]}." for text in symptoms)
    return tuple(list_impact_sentences(impact, is_open=incident.ended is None))
