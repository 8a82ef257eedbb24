"""Scores a diagnosis against the injected fault, and finds the start of incidents that predate the session."""

from collections.abc import Sequence

from console.model.fault import Injection
from console.model.incidents.correct_diagnosis import is_correct_diagnosis, list_valid_components
from console.model.incidents.diagnosis import Diagnosis, DiagnosisScore
from console.model.incidents.incident import Incident
from console.model.incidents.ticket import identify_cause
from console.session.resources import SessionResources
from console.storage import StorageError, tickets
from console.storage.leases import CONSOLE_LEASE, find_holder


async def find_earlier_start(resources: SessionResources, lab: str, incident: Incident) -> float | None:
    """Return an incident's Unix start time from the journal or an open ticket, or None.

    An open ticket is trusted only while another console is running. That console would have ended the ticket if the
    cluster had recovered, so the ticket cannot be left over from an earlier outage.

    Args:
        lab: The lab name under which tickets are stored.
    """
    actor = resources.actor
    db = resources.db
    if actor is None or db is None:
        return None
    opened_wall = resources.clock.wall() - resources.clock.now() / resources.clock.speed
    for injection in reversed(actor.live):
        is_there = list_valid_components(injection.kind, injection.component).intersection(incident.components)
        if is_there and injection.began_wall <= opened_wall:
            return injection.began_wall
    try:
        console = await find_holder(db, actor.lab.id, CONSOLE_LEASE)
        ongoing_tickets = await tickets.list_ongoing_tickets(db, lab, resources.clock.wall())
    except StorageError:
        return None
    if console is None or not console.alive or resources.keeps_history:
        return None
    return max((t.began_wall for t in ongoing_tickets if t.component == identify_cause(incident)[0]), default=None)


def score_diagnosis(diagnosis: Diagnosis, injections: Sequence[Injection], began: float) -> DiagnosisScore:
    """Score a diagnosis against the injections of one request that started at session time `began`.

    A fault with several targets can have one incident per target, so any subset of the targets is correct.
    """
    kind = injections[0].kind
    targets = ",".join(injection.component for injection in injections)
    return DiagnosisScore(
        kind=kind,
        component=injections[0].domain or targets,
        is_kind_correct=is_correct_diagnosis(diagnosis.fault, kind),
        is_component_correct=list_valid_components(kind, targets).issuperset(diagnosis.component.split(",")),
        onset_error_s=None if diagnosis.onset is None else abs(diagnosis.onset - began),
    )
