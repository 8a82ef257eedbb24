"""Detects store problems that PD reports: late heartbeats, disconnection, full disks, leader loss and pending peers."""

import math
from collections.abc import Mapping

from console.model.cluster import Cluster
from console.model.health.health_problems import is_joining, is_tombstone
from console.model.health.reachability import MAX_BUSY_HEARTBEAT_AGE_S, OVERDUE_HEARTBEAT_S
from console.model.servers.state import PdStore
from console.model.vocabulary import Symptom
from console.monitor.detect.ledger import Detector, Ledger
from console.monitor.detect.symptoms import MOMENT_S, SYMPTOMS, Kind, Signal

HEARTBEAT_PERIOD_S = 10.0  # docs/facts/tikv.md 2.2
MIN_KNOWN_SHARE = 0.9  # fraction of the previous total leader count
LEAVING_S = 20.0  # a pause this long ends a series of leader departures


class PdStoreDetector(Detector):
    raises = (Symptom.HEARTBEAT_LATE, Symptom.DISCONNECTED, Symptom.NO_SPACE, Symptom.LEADERS_LEFT)

    def __init__(self) -> None:
        self._leaders: Mapping[str, int] = {}  # leader counts from the previous response
        self._leader_departures: dict[
            str, tuple[float, Mapping[str, int]]
        ] = {}  # by store: (time of the last departure, counts before the first)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate heartbeat ages, states, space and leader counts."""
        if ledger.noise.is_unusable(Signal.PD):
            return
        listed_stores = {n: s.pd for n, s in cluster.stores.items() if s.pd is not None}
        pd_stores = {n: pd for n, pd in listed_stores.items() if not is_tombstone(pd) and not pd.is_destroyed}
        ledger.clear_all(self.raises, but=pd_stores)
        late_stores = {
            n for n, pd in pd_stores.items() if pd.beat_at is not None and pd.at - pd.beat_at > OVERDUE_HEARTBEAT_S
        }
        for name, pd in pd_stores.items():
            _evaluate_heartbeats(name, pd, name in late_stores, len(late_stores) == len(pd_stores) > 1, ledger)
            if pd.available is not None and pd.available.lower() in ("0", "0b", "0ib"):
                ledger.report(Symptom.NO_SPACE, name, pd.at)
            elif pd.available:
                ledger.clear(Symptom.NO_SPACE, name, pd.at)
        self._evaluate_leaders(
            {n: pd.leaders for n, pd in pd_stores.items() if pd.leaders is not None}, cluster.t, ledger
        )

    def _evaluate_leaders(self, leaders: Mapping[str, int], t: float, ledger: Ledger) -> None:
        if sum(leaders.values()) < MIN_KNOWN_SHARE * sum(self._leaders.get(name, 0) for name in leaders):
            return  # no store gained the leaders, so a new PD leader is still rebuilding its counts
        for name, count in leaders.items():
            if count:
                ledger.clear(Symptom.LEADERS_LEFT, name, t)
            if count >= self._leaders.get(name, 0):
                continue
            # Leaders can leave over several polls, so compare with the counts from before the first one left.
            left_at, before = self._leader_departures.get(name, (-LEAVING_S, {}))
            is_same_cause = t - left_at < LEAVING_S and left_at >= _find_failure_onset(name, ledger) - MOMENT_S
            before = before if is_same_cause else self._leaders
            self._leader_departures[name] = t, before
            if not count:
                # The new leaders are not named, because PD rebalances them within seconds.
                detail = "another store" if before[name] == 1 else "other stores"
                ledger.report(Symptom.LEADERS_LEFT, name, t, value=before[name], detail=detail)
        self._leaders = leaders


def _find_failure_onset(name: str, ledger: Ledger) -> float:
    """Return when a store went down or lost contact with its peers, or minus infinity if it has not.

    A graceful shutdown transfers leaders just before this time. Any earlier transfer has another cause.
    """
    findings = (f for f in ledger.active.values() if f.component == name and f.is_strong)
    onsets = (f.onset for f in findings if SYMPTOMS[f.symptom].indicates in (Kind.OUTAGE, Kind.PEER_LINK))
    return min(onsets, default=-math.inf)


def _evaluate_heartbeats(name: str, pd: PdStore, is_late: bool, are_all_late: bool, ledger: Ledger) -> None:
    # The store may have failed or recovered at any time between two heartbeats.
    onset = pd.state_since if pd.beat_at is None else pd.beat_at + HEARTBEAT_PERIOD_S / 2
    if not is_late:
        ledger.clear(Symptom.HEARTBEAT_LATE, name, pd.at)
    elif not are_all_late:
        is_extreme = pd.at - (pd.beat_at or 0.0) > MAX_BUSY_HEARTBEAT_AGE_S
        ledger.report(Symptom.HEARTBEAT_LATE, name, onset, is_extreme=is_extreme)
    # If PD reports a store as down despite a timely heartbeat, PD's clock has jumped. Wait for the next heartbeat.
    is_clock_jump = pd.beat_at is not None and not is_late and pd.at - pd.state_since < OVERDUE_HEARTBEAT_S
    if pd.state not in ("Disconnected", "Down"):
        ledger.clear(Symptom.DISCONNECTED, name, pd.at)
    elif not is_clock_jump and not is_joining(pd):
        ledger.report(Symptom.DISCONNECTED, name, onset, detail=pd.state or "", is_extreme=True)


SAME_CAUSE_WINDOW_S = 12.0  # time for an election and the new leader's first pending-peer report
MIN_PENDING_S = 5.0  # until PD's next count, by which time a lagging peer has caught up


class PdPeersDetector(Detector):
    """Detects a store that is partitioned from its peers but not from PD, using leader losses and pending peers."""

    raises = (Symptom.PEERS_PENDING,)

    def __init__(self) -> None:
        self._leaders: dict[str, int] = {}
        self._last_loser: tuple[str, float] | None = None  # the latest store that lost leaders, and when
        self._pending_since: float | None = None

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Correlate leader losses with pending peers."""
        if ledger.noise.is_unusable(Signal.PD):
            return
        # PD's own transfers are in its list of operators; elections are not.
        has_leader_operator = any("leader" in text for text in cluster.operators)
        is_explained = has_leader_operator or ledger.noise.is_unusable(Signal.HEARTBEATS)
        for name, store in cluster.stores.items():
            if store.pd is not None and store.pd.leaders is not None:
                if store.pd.leaders < self._leaders.get(name, 0) and not is_explained:
                    self._last_loser = name, cluster.t
                self._leaders[name] = store.pd.leaders
        if not cluster.regions.counts.get("pending-peer"):
            self._pending_since = None
            ledger.clear_all(self.raises)
            return
        since = self._pending_since = self._pending_since or cluster.t
        # A partitioned store still claims its leaders, so others appear to lose theirs. Report only one finding.
        if self._last_loser is not None and not any(symptom in self.raises for _, symptom, _ in ledger.active):
            name, lost_at = self._last_loser
            if abs(since - lost_at) <= SAME_CAUSE_WINDOW_S and cluster.t - since >= MIN_PENDING_S:
                ledger.report(Symptom.PEERS_PENDING, name, min(lost_at, since))
