"""Measures client impact in hand-built clusters and views, which have no session to do so."""

from collections.abc import Sequence

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact
from console.model.cluster import Cluster
from console.model.injections.fault_record import list_injected_spans
from console.model.view import View
from console.monitor.impact.measurement import ImpactLog
from console.util.structs import replace


def measure_impact(cluster: Cluster, faults: Sequence[Period] = ()) -> ClientImpact:
    log = ImpactLog()
    log.injected = faults
    return log.update(cluster)


def add_impact(view: View) -> View:
    log = ImpactLog()
    log.injected = list_injected_spans(view.fault_records)
    return replace(view, impact=log.update(view.cluster, view.incidents))
