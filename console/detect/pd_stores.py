"""Detector over PD's view of stores: late heartbeats, Disconnected, no space, lost leaders."""

from __future__ import annotations

from typing import ClassVar

from console.model.cluster import Cluster, PdStore
from console.model.cluster_level import is_console_delayed, is_host_busy
from console.model.component_health import MAX_BUSY_HEARTBEAT_AGE_S
from console.model.incident import Finding, Vantage
from console.model.standing_trouble import is_tombstone
from console.model.vocabulary import Symptom

from .detector import is_pd_answering, is_pd_view_outdated
from .standing_findings import Ledger

HEARTBEAT_PERIOD_S = 10.0  # docs/facts/tikv.md 2.2
LATE_HEARTBEAT_S = 12.5  # the period, the transport and the slack of a busy machine
CONCLUSIVE_HEARTBEAT_AGE_S = 14.0
GONE_STATES = ("Disconnected", "Down")
MIN_KNOWN_SHARE = 0.9  # of the leaders known before
LEAVING_S = 20.0  # if no leader has left for this long, the remaining ones stay


class PdStoreDetector:
    """Detector over PD's view of the stores; it pauses after a change of the PD leader."""

    raises: ClassVar[tuple[Symptom, ...]] = (
        Symptom.HEARTBEAT_LATE,
        Symptom.DISCONNECTED,
        Symptom.NO_SPACE,
        Symptom.LEADERS_LEFT,
    )

    def __init__(self) -> None:
        # Leaders: in the last answer, before they began to leave, and time of the last change.
        self._leaders_by_store: dict[str, tuple[int, int, float]] = {}
        self._total_leaders = 0  # leaders of all stores together
        self._beat: dict[str, int | None] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge heartbeat ages, states, space and leader counts."""
        if not is_pd_answering(cluster) or is_console_delayed(cluster):
            return
        outdated = is_pd_view_outdated(cluster)
        described = [(n, s.pd) for n, s in cluster.stores.items() if s.pd is not None and not is_tombstone(s.pd)]
        for name in cluster.stores.keys() - {n for n, _ in described}:  # it has left the cluster, or is unknown to PD
            for symptom in self.raises:
                ledger.clear_finding(Vantage.PD, symptom, name, cluster.t)
        ages = {n: pd.at - pd.beat_at for n, pd in described if pd.beat_at is not None}
        late = {n: age for n, age in ages.items() if age > LATE_HEARTBEAT_S}
        all_late = len(late) == len(described) >= 2
        known = sum(pd.leaders or 0 for _, pd in described)
        for name, pd in described:
            self._judge_heartbeat(name, pd, late.get(name), outdated or all_late, cluster, ledger)
            self._judge_state(name, pd, outdated, ledger)
            self._judge_leaders(name, pd, known, cluster, ledger)
            self._judge_space(name, pd, ledger)

    def _judge_heartbeat(
        self, name: str, pd: PdStore, age: float | None, outdated: bool, cluster: Cluster, ledger: Ledger
    ) -> None:
        if age is None:
            ledger.clear_finding(Vantage.PD, Symptom.HEARTBEAT_LATE, name, pd.at)
        elif not outdated and pd.beat_at is not None:
            # The store may have failed at any time between its last heartbeat and the missed one.
            text = f"PD has had no heartbeat of {name} for {age:.1f} s (one is due every 10 s)"
            onset = pd.beat_at + HEARTBEAT_PERIOD_S / 2
            alone = age > (MAX_BUSY_HEARTBEAT_AGE_S if is_host_busy(cluster) else CONCLUSIVE_HEARTBEAT_AGE_S)
            ledger.raise_finding(
                Finding(Vantage.PD, Symptom.HEARTBEAT_LATE, name, onset, cluster.t, text, alone=alone, value=age)
            )

    def _judge_state(self, name: str, pd: PdStore, outdated: bool, ledger: Ledger) -> None:
        if pd.state in GONE_STATES and not _is_clock_jump(pd):
            if not outdated and not ledger.has_finding(Vantage.PD, Symptom.DISCONNECTED, name):
                onset = (pd.beat_at + HEARTBEAT_PERIOD_S / 2) if pd.beat_at is not None else pd.state_since
                text = f"PD calls {name} {pd.state}"
                ledger.raise_finding(Finding(Vantage.PD, Symptom.DISCONNECTED, name, min(onset, pd.at), pd.at, text))
        elif pd.state not in GONE_STATES:
            ledger.clear_finding(Vantage.PD, Symptom.DISCONNECTED, name, pd.at)

    @staticmethod
    def _judge_space(name: str, pd: PdStore, ledger: Ledger) -> None:
        if pd.available is not None and pd.available.lower() in ("0", "0b", "0ib"):
            text = f"PD sees no space left on {name}"
            ledger.raise_finding(Finding(Vantage.PD, Symptom.NO_SPACE, name, pd.at - 5.0, pd.at, text))
        elif pd.available:
            ledger.clear_finding(Vantage.PD, Symptom.NO_SPACE, name, pd.at)

    def _judge_leaders(self, name: str, pd: PdStore, total: int, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the leaders of one store. `total`: leaders of all stores."""
        if pd.leaders is None:
            return
        last, before, changed = self._leaders_by_store.get(name, (0, 0, pd.at))
        if total < MIN_KNOWN_SHARE * self._total_leaders and pd.leaders < last:
            return  # no other store has taken them: a new PD leader is still learning who leads which region
        # Leaders may leave over several answers, so the loss is counted from the number before the first one left.
        leaving = pd.leaders < last or (pd.leaders == last and pd.at - changed < LEAVING_S)
        changed = pd.at if pd.leaders != last else changed
        self._leaders_by_store[name] = (pd.leaders, before if leaving and pd.leaders else pd.leaders, changed)
        self._total_leaders = total
        if last and pd.leaders == 0 and pd.regions:
            evicting = any("evict-leader" in s for s in cluster.schedulers)
            text = f"all {before} region leaders left {name}" if before > 1 else f"its only region leader left {name}"
            ledger.raise_finding(
                Finding(
                    Vantage.PD,
                    Symptom.LEADERS_LEFT,
                    name,
                    pd.at,
                    pd.at,
                    text,
                    alone=False,
                    value=float(before),
                    attrs={"evicting": "yes"} if evicting else {},
                )
            )
        elif pd.leaders > 0:
            ledger.clear_finding(Vantage.PD, Symptom.LEADERS_LEFT, name, pd.at)


def _is_clock_jump(pd: PdStore) -> bool:
    """Return whether PD misses a store whose heartbeat was on time: PD's clock has jumped, and the next heartbeat
    decides."""
    return (
        pd.beat_at is not None and pd.at - pd.beat_at < LATE_HEARTBEAT_S and pd.at - pd.state_since < LATE_HEARTBEAT_S
    )
