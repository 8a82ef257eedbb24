"""Folds read probe results into the cluster."""

import math

import msgspec

from console.model.clients.reads import MAX_SAMPLED_REGIONS, OwnReads, ReadRound
from console.model.cluster import Cluster, Contact
from console.model.health.cluster_level import is_cluster_unreachable
from console.model.observation import Observation
from console.model.servers.election_settings import find_slowest, read_raft_settings
from console.monitor.impact.thresholds import MAX_INTERVALS
from console.util.structs import replace

MAX_ROUND_S = 600.0
MAX_RECONNECT_S = 10.0  # a longer wait after the link has returned is an outage
MAX_UNNOTICED_S = 3.0  # from a cut link to the first failed probe
MAX_SHORT_ELECTION_ROUNDS = 5  # elections shorter than this many rounds need sub-round timing


def fold_round(cluster: Cluster, obs: Observation) -> Cluster:
    """Append the results of one round of read probes.

    An invalid round is ignored, which leaves a gap in the measurements. So are rounds that measure a cut link between
    the console and the cluster.
    """
    latest = replace(msgspec.convert(obs.data, ReadRound), t=obs.t)
    if not _is_possible(latest) or _is_reconnecting(cluster, latest):
        return cluster
    if is_cluster_unreachable(cluster) and not latest.served:
        return replace(cluster, reads=OwnReads(_drop_unanswered(cluster.reads.rounds, cluster.contact)))
    latest = _date_short_stall(cluster, latest)
    return replace(cluster, reads=OwnReads((*cluster.reads.rounds, latest)[-MAX_INTERVALS:]))


def _is_reconnecting(cluster: Cluster, latest: ReadRound) -> bool:
    """Return whether a round is still waiting for a request that was sent over a cut link."""
    waited_s = max(latest.waited_s, latest.timestamp_waited_s or 0.0)
    return cluster.contact.is_resuming(latest.t, min(waited_s, MAX_RECONNECT_S))


def _drop_unanswered(rounds: tuple[ReadRound, ...], contact: Contact) -> tuple[ReadRound, ...]:
    """Drop the rounds from the seconds in which the link was cut, but that was not yet known."""
    cut_at = (contact.failing_since or 0.0) - MAX_UNNOTICED_S
    return tuple(each for each in rounds if each.served or each.t < cut_at)


def _date_short_stall(cluster: Cluster, latest: ReadRound) -> ReadRound:
    """If election timeouts are short, measure the stall from the time that the region's leader went down.

    Read probes alone can miss a 2.5s outage: a read starts up to one round after the failure, and counts as stalled
    only if it is still pending in the next round. If the leader's store has also stopped responding to port probes, a
    pending read is already known to be stalled.
    """
    settings = find_slowest(read_raft_settings(cluster)) if latest.stalled else None
    if settings is None or settings.min_election_s > MAX_SHORT_ELECTION_ROUNDS * latest.seconds:
        return latest
    leaders = (name for name, store in cluster.stores.items() if store.pd is not None and store.pd.id in latest.stalled)
    loss_times = (cluster.get_port_probe(name).down_since for name in leaders)
    waits = (latest.t - lost_at for lost_at in loss_times if lost_at is not None)
    # A store that went down earlier than this has no leaders left, so it cannot be the cause of this wait.
    longest_s = settings.max_election_s + latest.seconds
    return replace(latest, waited_s=max([latest.waited_s, *(wait_s for wait_s in waits if wait_s <= longest_s)]))


def fold_pause(cluster: Cluster, obs: Observation) -> Cluster:
    if not isinstance(obs.data, str):
        return cluster
    return replace(cluster, reads=replace(cluster.reads, pause_reason=obs.data))


def _is_possible(latest_round: ReadRound) -> bool:
    regions = latest_round.regions
    if not 0 < latest_round.seconds <= MAX_ROUND_S:
        return False
    if not 0 < regions <= MAX_SAMPLED_REGIONS:
        return False
    if len(latest_round.stalled) > regions or len(latest_round.served) > regions:
        return False
    return (
        0 <= latest_round.waited_s < math.inf
        and 0 <= (latest_round.timestamp_waited_s or 0.0) < math.inf
        and all(0 <= read.ms < math.inf for read in latest_round.served)
    )
