"""Detects hung disks, where a server responds but completes no writes (docs/facts/tikv.md 3.5).

A store's disk is hung if its Raft log appends and disk probes both stop. TiKV before 8.5.7 has no disk probe, so its
slow score must double instead, while other stores are writing.
"""

from console.model.cluster import Cluster
from console.model.health.cluster_level import has_lost_pd_quorum
from console.model.observation import Reach
from console.model.servers.state import Member, Probe, StoreMetrics
from console.model.vocabulary import Symptom
from console.monitor.detect.ledger import Detector, Ledger, Samples
from console.monitor.detect.symptoms import Signal

from .metrics import FRESH_SCRAPE_S, MIN_COUNTED

MAX_SCRAPE_GAP_S = 8.0  # a longer gap between scrapes could hide a pause of the whole process
MIN_RISING_SCORE = 2  # a healthy store has a slow score of 1
MIN_BEHIND_S = 8.0  # the PD leader writes every 3s, and a partitioned member drops its leader within 6s
MAX_STATUS_AGE_S = 6.5  # a member is polled every 4s, or 6s when the rate changes


class HungDiskDetector(Detector):
    """Detects hung disks from the stores' write counters and each PD member's etcd log progress."""

    raises = (Symptom.DISK_HANGS,)

    def __init__(self) -> None:
        self._samples = Samples()
        self._still_since: dict[str, float] = {}  # by store: time of the last scrape that counted a write
        self._scores: dict[str, float] = {}  # by store: the slow score of the last scrape
        self._lagging_members: dict[str, tuple[int | None, float]] = {}  # by member: (stuck log index, since when)
        self._lacked_quorum_at = 0.0

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate every store with a new scrape, and every member."""
        for name, metrics in self._samples.take_scrapes(cluster):
            self._evaluate_store(name, metrics, cluster, ledger)
        for name in list(self._still_since):
            if not _is_observed(name, cluster):
                self._clear_store(name, cluster.t, ledger)
        if not all(member.has_etcd_leader for member in cluster.members.values()) and has_lost_pd_quorum(cluster):
            self._lacked_quorum_at = cluster.t
        for member in cluster.members.values():
            self._evaluate_member(member, cluster, ledger)

    def _evaluate_store(self, name: str, metrics: StoreMetrics, cluster: Cluster, ledger: Ledger) -> None:
        score = metrics.values.get("slow_score", 0.0)
        previous_score = self._scores.get(name)
        is_score_rising = score >= max(MIN_RISING_SCORE, previous_score or 0.0)
        self._scores[name] = score
        # Appends also stop in a partition, so the disk's own checks must fail too. Before 8.5.7, there is no disk
        # probe, but the slow score doubles. On an idle cluster, a busy host can double it too.
        cluster_appends = max(s.metrics.rates.get("append_n", 0.0) for s in cluster.stores.values() if s.metrics)
        has_score_doubled = previous_score is not None and score >= 2 * max(MIN_RISING_SCORE, previous_score)
        are_checks_failing = (has_score_doubled and cluster_appends >= MIN_COUNTED) or name in self._still_since
        if "probe_n" in metrics.rates:
            are_checks_failing = metrics.rates["probe_n"] == 0
        if metrics.rates.get("append_n") != 0 or not are_checks_failing:
            self._clear_store(name, metrics.at - metrics.seconds / 2, ledger)
            return
        has_run = name in self._still_since or _has_run_between(metrics, cluster.get_port_probe(name))
        since = self._still_since.setdefault(name, metrics.at - min(metrics.seconds, FRESH_SCRAPE_S))
        # Disk probes can be disabled, so rule out a store that is merely idle.
        should_be_writing = is_score_rising or cluster_appends > 0
        if has_run and should_be_writing:
            ledger.report(Symptom.DISK_HANGS, name, since, is_extreme=True)

    def _clear_store(self, name: str, t: float, ledger: Ledger) -> None:
        self._still_since.pop(name, None)
        ledger.clear(Symptom.DISK_HANGS, name, t)

    def _evaluate_member(self, member: Member, cluster: Cluster, ledger: Ledger) -> None:
        name = member.name
        probe = cluster.get_probe(name, "etcd")
        newest = max((other_member.applied or 0 for other_member in cluster.members.values()), default=0)
        is_behind = member.applied is not None and member.applied < newest
        # After a quorum loss, a member can stay behind for a minute while its connections time out.
        is_rejoining = member.applied_at < self._lacked_quorum_at
        if not is_behind or is_rejoining or not member.has_etcd_leader or probe.lost:
            self._lagging_members.pop(name, None)
            ledger.clear(Symptom.DISK_HANGS, name, cluster.t, Signal.MEMBERS)
            return
        if name not in self._lagging_members or self._lagging_members[name][0] != member.applied:
            self._lagging_members[name] = (member.applied, cluster.t)
            ledger.clear(Symptom.DISK_HANGS, name, cluster.t, Signal.MEMBERS)
        if cluster.t - probe.at > MAX_STATUS_AGE_S and not cluster.sparse:  # it may have advanced unobserved
            self._lagging_members[name] = (member.applied, cluster.t)
        _, since = self._lagging_members[name]
        if probe.reach is Reach.OK and probe.at - max(since, probe.since) >= MIN_BEHIND_S:
            ledger.report(Symptom.DISK_HANGS, name, member.applied_at, signal=Signal.MEMBERS, is_extreme=True)


def _has_run_between(metrics: StoreMetrics, probe: Probe) -> bool:
    """Return whether a store kept running between its last two scrapes, rather than being paused."""
    has_answered = probe.reach is Reach.OK and probe.since <= metrics.at - metrics.seconds
    return has_answered or metrics.seconds <= MAX_SCRAPE_GAP_S


def _is_observed(name: str, cluster: Cluster) -> bool:
    """Return whether a store is running and has recent metrics."""
    instance = cluster.instances.get(name)
    if instance is not None and instance.state != "running":
        return False
    store = cluster.stores.get(name)
    return store is not None and store.metrics is not None and cluster.t - store.metrics.at <= FRESH_SCRAPE_S
