"""Adapts a fault's expected symptoms to the roles of its targets, for the preview."""

from collections.abc import Sequence

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault import Fault
from console.tikv.names import find_role

# In the signatures of these faults, the first clause applies to any server, and the others only to a store.


def describe_symptoms(fault: Fault, cluster: Cluster, targets: Sequence[str]) -> str:
    """Return the catalog's symptoms. If no target is a store, replace those that only a store can have."""
    roles = {find_role(cluster, target) for target in targets}
    if not fault.has_store_symptoms or not roles or Role.STORE in roles:
        return fault.signature
    server_symptom, _, _ = fault.signature.partition("; ")
    return f"{server_symptom}; PD has no leader until an election" if cluster.leader in targets else server_symptom
