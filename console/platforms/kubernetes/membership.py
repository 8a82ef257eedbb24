"""Decides which pods of a namespace form one cluster. Servers that share a PD do, whichever TidbCluster they are in."""

from collections.abc import Iterable, Sequence

from console.model.component import SERVER_ROLES, Role
from console.monitor.observe.instance_facts import InstanceFacts

CLUSTER_ID_LABEL = "tidb.pingcap.com/cluster-id"  # PD's cluster ID, set by both versions of TiDB Operator


class Membership:
    """Selects the pods of the named TidbCluster, and of those with the same cluster ID.

    Without a name, it selects all pods except those that are known to use a PD outside the namespace. IDs are
    remembered for each TidbCluster, because TiDB Operator v1 labels a new pod only at its next successful sync.
    """

    def __init__(self, cluster: str) -> None:
        self._cluster = cluster
        self._id_by_group: dict[str, str] = {}
        self.has_unidentified_pods = False  # whether only PD can tell if some pods belong to the named cluster

    def identify(self, pods: Iterable[InstanceFacts], cluster_id: str) -> None:
        """Record that PD lists these pods."""
        self._id_by_group |= {_get_group(pod): cluster_id for pod in pods}

    def select_members(self, pods: Sequence[InstanceFacts]) -> list[InstanceFacts]:
        """Return this cluster's pods, given those of the whole namespace."""
        ids = self._id_by_group
        ids |= {_get_group(pod): cluster_id for pod in pods if (cluster_id := pod.labels.get(CLUSTER_ID_LABEL))}
        if not self._cluster:
            pd_ids = {ids.get(_get_group(pod)) for pod in pods if pod.role is Role.PD}
            if not pd_ids or None in pd_ids:
                return list(pods)
            return [pod for pod in pods if ids.get(_get_group(pod)) in (None, *pd_ids)]

        groups = {_get_group(pod) for pod in pods if pod.role in SERVER_ROLES}
        self.has_unidentified_pods = len(groups) > 1 and not groups <= ids.keys()
        own_id = ids.get(self._cluster, "")
        return [pod for pod in pods if pod.project == self._cluster or ids.get(_get_group(pod)) == own_id]


def _get_group(pod: InstanceFacts) -> str:
    """Return the name of a pod's TidbCluster. A pod without one is a group of its own."""
    return pod.project or f"pod/{pod.name}"
