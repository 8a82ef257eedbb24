"""Recognition of planned operations: a container that Compose recreated, and nodes restarted one after the other."""

from __future__ import annotations

from itertools import pairwise

from console.detect.matching_rules import is_orderly_exit
from console.model.cluster import Cluster
from console.model.component import natural_sort_key
from console.model.diagnosis import Hypothesis
from console.model.incident import Incident
from console.model.vocabulary import FaultWord, Symptom, list_look_alikes

from .clues import format_evidence


def find_planned_operation(incident: Incident, cluster: Cluster) -> tuple[Hypothesis, ...]:
    """Return the explanation by planned maintenance; empty if there is no sign of it."""
    return _find_recreation(incident, cluster) or _find_rolling_restart(incident)


def _find_recreation(incident: Incident, cluster: Cluster) -> tuple[Hypothesis, ...]:
    """Recognise that new containers replaced the exited ones, as Compose does after a change of settings."""
    exits = {f.component: f for f in incident.findings if f.symptom is Symptom.EXITED and f.component}
    recreated_at = {c: cluster.containers[c].recreated_at for c in exits if c in cluster.containers}
    if (
        not exits
        or any(at is None or at < exits[c].onset for c, at in recreated_at.items())
        or len(recreated_at) < len(exits)
    ):
        return ()
    seen = tuple(
        f"docker {(recreated_at[c] or 0) - incident.began:+.1f} s: another container replaced {c}" for c in exits if c
    )
    names = ",".join(sorted((c for c in exits if c), key=natural_sort_key))
    return (Hypothesis(FaultWord.PLANNED, names, 0.95, seen, (), "ask whether maintenance is in progress"),)


def _find_rolling_restart(incident: Incident) -> tuple[Hypothesis, ...]:
    """Recognise a rolling restart: components stop in order, and each is back before the next one stops."""
    exits = sorted((f for f in incident.findings if f.symptom is Symptom.EXITED and f.component), key=lambda f: f.onset)
    if len(exits) < 2 or any(not is_orderly_exit(f) or f.times > 1 for f in exits):
        return ()
    for before, after in pairwise(exits):
        if before.cleared is None or before.cleared > after.onset:
            return ()
    names = ",".join(sorted((f.component or "" for f in exits), key=natural_sort_key))
    seen = tuple(format_evidence(f.seen, incident.began, f.vantage.value, f.text) for f in exits)
    test = "ask whether maintenance is in progress; each component stops only after the previous one is back"
    test = "; ".join((test, *list_look_alikes(FaultWord.PLANNED)))
    return (Hypothesis(FaultWord.PLANNED, names, 0.95, seen, (), test),)
