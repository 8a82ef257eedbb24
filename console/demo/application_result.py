"""Evaluates a demo fault as `app test` would, and formats the verdict and advice."""

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact
from console.model.cluster import Cluster
from console.model.fault_types import FAULTS
from console.model.injections.fault_record import FaultRecord
from console.model.vocabulary import FaultType
from console.suites.app.advice import list_advice
from console.suites.app.faults import ApplicationFault
from console.suites.app.recovery import evaluate_trial
from console.suites.app.result import FaultTrial


def evaluate_application(cluster: Cluster, impact: ClientImpact, record: FaultRecord) -> FaultTrial | None:
    """Return the verdict on the app, or None if there is no app or the fault was not reverted."""
    if cluster.application is None or record.reverted is None:
        return None
    kind = FaultType(record.kind) if record.kind in FAULTS else FaultType.UNKNOWN  # A command can do anything.
    fault = ApplicationFault(record.title, record.title, kind, selector="")
    return evaluate_trial(fault, cluster, impact, Period(record.began, record.reverted))


def describe_verdict(trial: FaultTrial) -> str:
    """Return one sentence, such as `FAIL: the app stayed down until the revert, 17s after the cluster recovered.`"""
    return f"{trial.verdict.status.label}: {trial.reason}."


def describe_advice(trial: FaultTrial) -> str:
    """Return the first suggestion for fixing the app as a sentence, or an empty string if there is none."""
    suggestions = list_advice([trial])
    if not suggestions:
        return ""
    suggestion = suggestions[0].removeprefix(f"{trial.fault}: ")
    return suggestion[:1].upper() + suggestion[1:]
