"""The fold of the console's own reads."""

from __future__ import annotations

import math

import msgspec

from console.model.cluster import Cluster
from console.model.observation import Observation
from console.model.reads import MAX_SAMPLED_REGIONS, OwnReads, ReadRound
from console.util.structs import replace

from .workload import MAX_INTERVALS

MAX_ROUND_S = 600.0


def fold_round(cluster: Cluster, obs: Observation) -> Cluster:
    """Fold `round`. One with impossible figures is left out, so that its second counts as not measured."""
    try:
        latest = replace(msgspec.convert(obs.data, ReadRound), t=obs.t)
    except msgspec.ValidationError:
        return cluster
    if not _is_possible(latest):
        return cluster
    return replace(cluster, reads=OwnReads((*cluster.reads.rounds, latest)[-MAX_INTERVALS:]))


def fold_pause(cluster: Cluster, obs: Observation) -> Cluster:
    """Fold `pause`: the reason why the console does not read."""
    if not isinstance(obs.data, str):
        return cluster
    return replace(cluster, reads=replace(cluster.reads, pause_reason=obs.data))


def _is_possible(latest_round: ReadRound) -> bool:
    return (
        0 < latest_round.seconds <= MAX_ROUND_S
        and 0 < latest_round.regions <= MAX_SAMPLED_REGIONS
        and len(latest_round.stalled) <= latest_round.regions
        and len(latest_round.served) <= latest_round.regions
        and 0 <= latest_round.waited_s < math.inf
        and 0 <= (latest_round.timestamp_waited_s or 0.0) < math.inf
        and all(0 <= read.ms < math.inf for read in latest_round.served)
    )
