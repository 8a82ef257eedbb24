"""Detector of a store that is cut off from its peers, but not from PD: leaders leave it, and peers are pending."""

from __future__ import annotations

from typing import ClassVar

from console.model.cluster import Cluster
from console.model.cluster_level import is_console_delayed
from console.model.component import Role
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom
from console.tikv.names import find_role

from .detector import is_pd_answering, is_pd_view_outdated
from .standing_findings import Ledger

SAME_CAUSE_WINDOW_S = 12.0  # an election, and the new leader's first report of the peers it cannot reach
MIN_PENDING_S = 5.0  # until PD's next count; a peer that only lags is not pending any more by then
RECOVERY_S = 25.0  # after trouble of any store, leaders and peers move for a while


class PdPeersDetector:
    """Detector over PD's counts of leaders and pending peers, while all stores send heartbeats."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.PEERS_PENDING,)

    def __init__(self) -> None:
        self._leaders_by_store: dict[str, int] = {}
        self._last_loser: tuple[str, float] | None = None  # the latest store that lost leaders, and when
        self._pending: float | None = None  # time since which peers are pending
        self._troubled = -RECOVERY_S

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Follow leaders and pending peers; report nothing while PD or a store has trouble of another kind."""
        if not is_pd_answering(cluster) or is_console_delayed(cluster):
            return
        if is_pd_view_outdated(cluster) or any(_is_component_trouble(f, cluster) for f in ledger.active.values()):
            self._troubled = cluster.t
        self._follow_leaders(cluster)
        if self._pending is None:
            for name in cluster.stores:
                ledger.clear_finding(Vantage.PD, Symptom.PEERS_PENDING, name, cluster.t)
            return
        # A store that is cut off still claims its leaders, so others seem to lose theirs too: one cause, one finding.
        is_reported = any(ledger.has_finding(Vantage.PD, Symptom.PEERS_PENDING, name) for name in cluster.stores)
        if is_reported or self._last_loser is None or cluster.t - self._troubled < RECOVERY_S:
            return
        name, at = self._last_loser
        if abs(self._pending - at) <= SAME_CAUSE_WINDOW_S and cluster.t - self._pending >= MIN_PENDING_S:
            text = f"leaders left {name} although its heartbeats continue, and peers of their regions are pending"
            ledger.raise_finding(
                Finding(Vantage.PD, Symptom.PEERS_PENDING, name, min(at, self._pending), cluster.t, text)
            )

    def _follow_leaders(self, cluster: Cluster) -> None:
        # PD's own transfers are in its list of operators; elections are not.
        moved_by_pd = any("leader" in text for text in cluster.operators)
        for name, store in cluster.stores.items():
            if store.pd is None or store.pd.leaders is None:
                continue
            if store.pd.leaders < self._leaders_by_store.get(name, 0) and not moved_by_pd:
                self._last_loser = (name, cluster.t)
            self._leaders_by_store[name] = store.pd.leaders
        if not cluster.regions.counts.get("pending-peer"):
            self._pending = None
        elif self._pending is None:
            self._pending = cluster.t


def _is_component_trouble(finding: Finding, cluster: Cluster) -> bool:
    about = finding.component
    if about is None or not finding.alone or finding.symptom is Symptom.PEERS_PENDING:
        return False
    return find_role(cluster, about) is not Role.LOAD
