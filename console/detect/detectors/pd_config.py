"""Detector of what PD was told: to schedule nothing, to spare a store, to evict or shuffle, to place too many."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Any

from console.detect.ledger import Detector, Ledger
from console.model.cluster import Cluster
from console.model.health.health_problems import may_be_held
from console.model.vocabulary import SHUFFLE_SCHEDULERS, FaultWord, Symptom
from console.tikv.names import WHOLE_PD
from console.util.finite_number import parse_int, read_finite

SCHEDULE_LIMITS = ("leader-schedule-limit", "region-schedule-limit", "replica-schedule-limit")
# PD's default is 15 peers a minute. Operators raise the rate for a while and set it back, which is no fault.
MAX_CRAWL_RATE = 5.0  # peers a minute
MAX_CRAWL_SHARE = 0.2  # of the highest rate seen
# The scheduler's operator as PD v8.5.5 describes it.
_EVICTION_PATTERN = re.compile(r"^evict-leader-scheduler \{evict leader: from store (\d+)\b")


class PdConfigDetector(Detector):
    """Detector over PD's configuration, schedulers and placement rules."""

    raises = (
        *(Symptom.SCHEDULING_STOPPED, Symptom.STORE_LIMITED, Symptom.EVICTED, Symptom.UNPLACED),
        *(symptom for _, symptom in SHUFFLE_SCHEDULERS.values()),
    )

    def __init__(self) -> None:
        self._highest_rates: dict[tuple[int, str], float] = {}  # by store id, and add-peer or remove-peer
        self._fewest_leaders: dict[int, int] = {}  # of the stores that PD's operators evict
        self._was_placeable = False  # a lab that never had enough stores has no fault

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate each part of the configuration that PD has told."""
        # Temporary limits apply for a while, whatever the schedule says.
        schedule = {**_read_part(cluster.config, "schedule"), **_read_part(cluster.config, "temporary")}
        is_halted = str(schedule.get("halt-scheduling")).lower() == "true"
        # One limit of zero may be how the cluster is run; with all three PD moves nothing.
        if is_halted or all(read_finite(schedule.get(name)) == 0 for name in SCHEDULE_LIMITS):
            detail = "halt-scheduling was set" if is_halted else "three schedule limits were set to zero"
            ledger.report(
                Symptom.SCHEDULING_STOPPED, WHOLE_PD, cluster.t, other=detail, fault=FaultWord.SCHEDULING_STOPPED
            )
        else:
            ledger.clear(Symptom.SCHEDULING_STOPPED, WHOLE_PD, cluster.t)
        for fault, (scheduler, symptom) in SHUFFLE_SCHEDULERS.items():
            if scheduler in cluster.schedulers:
                ledger.report(symptom, WHOLE_PD, cluster.t, fault=fault)
            else:
                ledger.clear(symptom, WHOLE_PD, cluster.t)
        limits = _read_part(schedule, "store-limit")
        evicted_stores = self._list_evicted(cluster)
        for name, store in cluster.stores.items():
            if store.pd is not None and store.pd.id in evicted_stores:
                ledger.report(Symptom.EVICTED, name, cluster.t, fault=FaultWord.EVICTION)
            else:
                ledger.clear(Symptom.EVICTED, name, cluster.t)
            if store.pd is not None and (rates := _read_part(limits, str(store.pd.id))):
                self._evaluate_store_limit(name, store.pd.id, rates, cluster.t, ledger)
        self._evaluate_placement(cluster, ledger)

    def _evaluate_store_limit(
        self, name: str, store_id: int, rates: Mapping[str, Any], t: float, ledger: Ledger
    ) -> None:
        for kind, value in rates.items():
            if (rate := read_finite(value)) is None:
                continue
            baseline = self._highest_rates[store_id, kind] = max(rate, self._highest_rates.get((store_id, kind), 0.0))
            if rate < min(MAX_CRAWL_RATE, MAX_CRAWL_SHARE * baseline):
                ledger.report(
                    Symptom.STORE_LIMITED, name, t, value=rate, baseline=baseline, fault=FaultWord.STORE_LIMIT
                )
                return
        ledger.clear(Symptom.STORE_LIMITED, name, t)

    def _list_evicted(self, cluster: Cluster) -> Collection[Any]:
        """Return the ids of the evicted stores: PD's own list, or in a record without it those that its operators name.

        Operators last for a second, but the scheduler stays until leaders return.
        """
        if "evicting" in cluster.config:
            listed_ids = _read_part(cluster.config, "evicting").get("stores")
            return listed_ids if isinstance(listed_ids, (list, tuple)) else ()
        matches = filter(None, map(_EVICTION_PATTERN.match, cluster.operators))
        named_ids = {parse_int(match[1]) for match in matches}
        for pd in (s.pd for s in cluster.stores.values() if s.pd is not None):
            if pd.leaders is not None and (pd.id in named_ids or pd.leaders <= self._fewest_leaders.get(pd.id, -1)):
                self._fewest_leaders[pd.id] = pd.leaders
            else:
                self._fewest_leaders.pop(pd.id, None)
        return self._fewest_leaders

    def _evaluate_placement(self, cluster: Cluster, ledger: Ledger) -> None:
        """Compare the rules themselves with the stores: PD counts a region that lacks a peer only with its next report
        that changes something (v8.5.5). Down stores count, as a fault has taken their replicas, and not a rule."""
        replicas = _read_part(cluster.config, "rules").get("replicas")
        if not isinstance(replicas, int):
            return
        stores = sum(s.pd is not None and not s.pd.engine for s in cluster.stores.values())
        if replicas <= stores:
            self._was_placeable = True
            ledger.clear(Symptom.UNPLACED, WHOLE_PD, cluster.t)
        elif self._was_placeable:
            fault = FaultWord.PLACEMENT_CONFLICT
            ledger.report(Symptom.UNPLACED, WHOLE_PD, cluster.t, value=replicas, baseline=stores, fault=fault)


SETTLED_S = 20.0  # a revert releases its store within this time
_HOLD_SYMPTOMS = (Symptom.HELD_AS_SLOW, Symptom.LEADERS_LEFT)


class SlowHoldDetector(Detector):
    """Detector of a store that PD keeps without leaders after it was slow. While the cause lasts, that is an effect."""

    raises = (Symptom.HELD_AS_SLOW,)

    def __init__(self) -> None:
        self._inferred_store_ids: set[int] = set()  # ids of the held stores, where PD does not name them
        self._other_symptom_at: dict[str | None, float] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Report the held stores that have had no other problem for a while."""
        if "slow" not in cluster.config:
            return
        self._other_symptom_at.update((name, cluster.t) for _, s, name in ledger.active if s not in _HOLD_SYMPTOMS)
        named_ids = _read_part(cluster.config, "slow").get("stores")
        is_named = isinstance(named_ids, list)
        held_ids = named_ids if isinstance(named_ids, list) else self._infer_held(cluster)
        names = (
            {name for name, s in cluster.stores.items() if s.pd is not None and s.pd.id in held_ids}
            if held_ids
            else set()
        )
        ledger.clear_all(self.raises, but=names)
        for name in names:
            if cluster.t - self._other_symptom_at.get(name, -SETTLED_S) >= SETTLED_S:
                detail = "evicted" if is_named else "has probably evicted"
                ledger.report(Symptom.HELD_AS_SLOW, name, cluster.t, other=detail, fault=FaultWord.EVICTION)

    def _infer_held(self, cluster: Cluster) -> Collection[Any]:
        """Return the stores that have led nothing since they looked held."""
        idle = [s.pd for s in cluster.stores.values() if s.pd and s.pd.leaders == 0 and not s.pd.engine]
        self._inferred_store_ids = {
            pd.id for pd in idle if pd.id in self._inferred_store_ids or may_be_held(pd.slow_score, pd.leaders)
        }
        return self._inferred_store_ids


def _read_part(config: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    part = config.get(name)
    return part if isinstance(part, Mapping) else {}
