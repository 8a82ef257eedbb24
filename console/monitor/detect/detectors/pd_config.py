"""Detects harmful PD settings: stopped scheduling, store limits, evictions, test schedulers and impossible rules."""

import re
from collections.abc import Collection, Mapping
from typing import Any

from console.model.cluster import Cluster
from console.model.health.health_problems import may_be_held
from console.model.vocabulary import SHUFFLE_SCHEDULERS, FaultType, Symptom
from console.monitor.detect.ledger import Detector, Ledger
from console.tikv.names import WHOLE_PD
from console.util.finite_number import parse_int, read_finite
from console.util.input.shapes import read_mapping

SCHEDULE_LIMITS = ("leader-schedule-limit", "region-schedule-limit", "replica-schedule-limit")
# PD's default is 15 peers/min. Operators often raise the rate temporarily, and restoring it is not a fault.
MAX_CRAWL_RATE = 5.0  # peers/min
MAX_CRAWL_SHARE = 0.2  # fraction of the highest rate seen
# Matches the scheduler's operator description in PD v8.5.5.
_EVICTION_PATTERN = re.compile(r"^evict-leader-scheduler \{evict leader: from store (\d+)\b")


class PdConfigDetector(Detector):
    """Detects faults in PD's configuration, schedulers and placement rules."""

    raises = (
        *(Symptom.SCHEDULING_STOPPED, Symptom.STORE_LIMITED, Symptom.EVICTED, Symptom.UNPLACED),
        *(symptom for _, symptom in SHUFFLE_SCHEDULERS.values()),
    )

    def __init__(self) -> None:
        self._highest_rates: dict[tuple[int, str], float] = {}  # by (store ID, add-peer or remove-peer)
        self._fewest_leaders: dict[int, int] = {}  # lowest leader count of each store being evicted
        self._was_placeable = False  # a lab that never had enough stores is not faulty

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate each configuration section that PD has reported."""
        # Temporary limits override the schedule config.
        schedule = {**_read_part(cluster.config, "schedule"), **_read_part(cluster.config, "temporary")}
        is_halted = str(schedule.get("halt-scheduling")).lower() == "true"
        # One limit of zero may be intentional. With all three at zero, PD moves nothing.
        if is_halted or all(read_finite(schedule.get(name)) == 0 for name in SCHEDULE_LIMITS):
            detail = "halt-scheduling was set" if is_halted else "three schedule limits were set to zero"
            ledger.report(
                Symptom.SCHEDULING_STOPPED, WHOLE_PD, cluster.t, detail=detail, fault=FaultType.SCHEDULING_STOPPED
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
                ledger.report(Symptom.EVICTED, name, cluster.t, fault=FaultType.EVICTION)
            else:
                ledger.clear(Symptom.EVICTED, name, cluster.t)
            if store.pd is None:
                continue
            permanent = _read_part(limits, str(store.pd.id))
            rates = {kind: schedule.get(f"{kind}-{store.pd.id}", rate) for kind, rate in permanent.items()}
            if rates:
                self._evaluate_store_limit(name, store.pd.id, rates, cluster.t, ledger)
        self._evaluate_placement(cluster, ledger)

    def _evaluate_store_limit(
        self, name: str, store_id: int, rates: Mapping[str, Any], t: float, ledger: Ledger
    ) -> None:
        for kind, value in rates.items():
            rate = read_finite(value)
            if rate is None:
                continue
            baseline = max(rate, self._highest_rates.get((store_id, kind), 0.0))
            self._highest_rates[store_id, kind] = baseline
            if rate < min(MAX_CRAWL_RATE, MAX_CRAWL_SHARE * baseline):
                ledger.report(
                    Symptom.STORE_LIMITED, name, t, value=rate, baseline=baseline, fault=FaultType.STORE_LIMIT
                )
                return
        ledger.clear(Symptom.STORE_LIMITED, name, t)

    def _list_evicted(self, cluster: Cluster) -> Collection[Any]:
        """Return the IDs of evicted stores from PD's list, or infer them from operators if a recording lacks it.

        Operators last only about a second, so an inferred eviction continues until leaders return.
        """
        if "evicting" in cluster.config:
            listed_ids = _read_part(cluster.config, "evicting").get("stores")
            return listed_ids if isinstance(listed_ids, (list, tuple)) else ()
        named_ids = set()
        for operator in cluster.operators:
            match = _EVICTION_PATTERN.match(operator)
            if match:
                named_ids.add(parse_int(match[1]))
        for store in cluster.stores.values():
            pd = store.pd
            if pd is None:
                continue
            if pd.leaders is None:
                self._fewest_leaders.pop(pd.id, None)
                continue
            # Only stores already being evicted have an entry. For the others, the default of -1 makes this False.
            is_still_evicted = pd.leaders <= self._fewest_leaders.get(pd.id, -1)
            if pd.id in named_ids or is_still_evicted:
                self._fewest_leaders[pd.id] = pd.leaders
            else:
                self._fewest_leaders.pop(pd.id, None)
        return self._fewest_leaders

    def _evaluate_placement(self, cluster: Cluster, ledger: Ledger) -> None:
        """Report a placement conflict if the rules require more replicas than there are stores.

        PD's own miss-peer count is not used, because v8.5.5 updates it only when a region heartbeat reports a change.
        Down stores are included in the count, because a down store is not a rule conflict.
        """
        replicas = _read_part(cluster.config, "rules").get("replicas")
        if not isinstance(replicas, int):
            return
        stores = sum(s.pd is not None and not s.pd.engine for s in cluster.stores.values())
        if replicas <= stores:
            self._was_placeable = True
            ledger.clear(Symptom.UNPLACED, WHOLE_PD, cluster.t)
        elif self._was_placeable:
            fault = FaultType.PLACEMENT_CONFLICT
            ledger.report(Symptom.UNPLACED, WHOLE_PD, cluster.t, value=replicas, baseline=stores, fault=fault)


SETTLED_S = 20.0  # a revert ends a slow-store eviction within this time
_HOLD_SYMPTOMS = (Symptom.HELD_AS_SLOW, Symptom.LEADERS_LEFT)


class SlowHoldDetector(Detector):
    """Detects a slow-store eviction that outlasts its cause. While the cause is active, the eviction is an effect."""

    raises = (Symptom.HELD_AS_SLOW,)

    def __init__(self) -> None:
        self._inferred_store_ids: set[int] = set()  # evicted store IDs, if PD does not report them
        self._other_symptom_at: dict[str | None, float] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Report stores that PD still evicts as slow, although they have had no other symptom for `SETTLED_S`."""
        if "slow" not in cluster.config:
            return
        for _, symptom, component in ledger.active:
            if symptom not in _HOLD_SYMPTOMS:
                self._other_symptom_at[component] = cluster.t
        named_ids = _read_part(cluster.config, "slow").get("stores")
        is_named = isinstance(named_ids, list)
        held_ids = named_ids if isinstance(named_ids, list) else self._infer_held(cluster)
        names: set[str] = set()
        if held_ids:
            names = {name for name, s in cluster.stores.items() if s.pd is not None and s.pd.id in held_ids}
        ledger.clear_all(self.raises, but=names)
        for name in names:
            # The default lets a store that never had another symptom qualify from the start of the session.
            if cluster.t - self._other_symptom_at.get(name, -SETTLED_S) >= SETTLED_S:
                detail = "evicted" if is_named else "has probably evicted"
                ledger.report(Symptom.HELD_AS_SLOW, name, cluster.t, detail=detail, fault=FaultType.EVICTION)

    def _infer_held(self, cluster: Cluster) -> Collection[Any]:
        """Infer the IDs of stores that PD evicted as slow. A store stays in the result until it has leaders again."""
        held_ids = set()
        for store in cluster.stores.values():
            pd = store.pd
            if pd is None or pd.leaders != 0 or pd.engine:
                continue
            if pd.id in self._inferred_store_ids or may_be_held(pd.slow_score, pd.leaders):
                held_ids.add(pd.id)
        self._inferred_store_ids = held_ids
        return self._inferred_store_ids


def _read_part(config: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    return read_mapping(config.get(name))
