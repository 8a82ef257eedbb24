"""Recommends election settings for a measured stall, if the current ones explain it."""

from console.model.impact_periods import ImpactPeriod
from console.model.servers.election_advice import ElectionSettings, format_range, recommend_for_pd, recommend_for_stores

_TUNE_HINT = "To measure gain and cost first, use `chaos-console experiment tune`"


def advise_on_stall(outage: ImpactPeriod | None, elections: ElectionSettings) -> str:
    """Return advice on a stall. New election settings are recommended only if the current ones explain it."""
    store = elections.slowest_store
    if store is None:
        return "a stall after a store failure lasts one election; `chaos-console experiment tune` tests shorter ones"
    timeout = format_range(store.min_election_s, store.max_election_s)
    if outage is not None and outage.longest_gap_s > store.max_outage_s:
        return (
            f"the stall outlasted the election timeout ({timeout}), so shorter elections would not end it: check that "
            "each region keeps a quorum that clients can reach"
        )
    if outage is not None and outage.seconds < store.min_outage_s:
        return (
            f"the stall was shorter than the election timeout ({timeout}): check the client's retry and backoff times"
        )
    recommendation = recommend_for_stores(elections)
    if recommendation is None:
        return f"elections are already short ({timeout}): have clients retry for longer than that"
    return f"{recommendation.describe()}. {_TUNE_HINT}"


def advise_on_tso_stall(stall_s: float | None, elections: ElectionSettings) -> list[str]:
    """Recommend PD settings that shorten a transaction stall, if a PD failover explains it."""
    pd = elections.pd
    recommendation = recommend_for_pd(elections)
    if pd is None or recommendation is None:
        return []
    # A PD leader that was not also the etcd leader is replaced as soon as its lease expires.
    matches_failover = pd.effective_lease_s <= (stall_s or 0.0) <= pd.max_outage_s
    if not matches_failover:
        return []
    return [f"{recommendation.describe()}. {_TUNE_HINT}"]
