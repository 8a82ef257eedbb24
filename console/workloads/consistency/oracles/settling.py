"""The settling oracle: after the faults, the cluster must return to a state that is no worse than before."""

import asyncio

from msgspec import Struct

from console.faults.lab import Lab, read_loop_time
from console.faults.pd import admin as pd_admin
from console.model.oracles import Oracle, OracleResult
from console.model.platform import PlatformError
from console.tikv.pd_responses import ResponseError, reduce_count
from console.tikv.timestamp_client import convert_to_wall
from console.util.finite_number import parse_int
from console.util.formatting import pluralize
from console.util.input.shapes import read_list, read_mapping
from console.workloads.consistency.config import CheckConfig

from .checker import Checker, OracleClients

POLL_S = 1.0
_PROBLEM_BY_CHECK = {
    "extra-peer": "an extra replica",
    "learner-peer": "a learner",
    "pending-peer": "a lagging replica",
    "down-peer": "a down replica",
    "miss-peer": "too few replicas",
}
# PD moves a leader only if the source's count minus 5 exceeds the target's plus 5 (`leaderTolerantSizeRatio`).
LEADER_TOLERANCE = 10
# TiKV advances its resolved timestamp every 20s. If it is much older before the faults, the feature is disabled.
MAX_RESOLVED_AGE_S = 60.0


class ClusterSnapshot(Struct, frozen=True):
    """The region health, leader counts and resolved timestamp that PD reports at one moment."""

    regions_by_check: dict[str, int]
    leaders_by_store: dict[str, int]
    resolved: int  # the minimum resolved timestamp of all stores, which bounds stale reads; 0 if unavailable

    @property
    def leader_gap(self) -> int:
        """The difference between the highest and lowest leader counts."""
        return max(self.leaders_by_store.values()) - min(self.leaders_by_store.values())


class SettlingChecker(Checker):
    """Waits for unhealthy region counts and leader balance to recover, and for the resolved timestamp to advance.

    The pre-fault state is the baseline, because learners or uneven placement may be intentional.
    """

    oracle = Oracle.SETTLED

    def __init__(self, config: CheckConfig, lab: Lab, clients: OracleClients) -> None:
        super().__init__(config, lab, clients)
        self._snapshot_before = ClusterSnapshot({}, {}, 0)
        self._follows_resolved = False

    async def prepare(self) -> None:
        self._snapshot_before = await self._take_snapshot()
        self._follows_resolved = (
            self._lab.read_wall() - convert_to_wall(self._snapshot_before.resolved) < MAX_RESOLVED_AGE_S
        )

    async def conclude(self) -> OracleResult:
        began = read_loop_time()
        first: ClusterSnapshot | None = None
        while True:
            waited_s = (read_loop_time() - began) * self._config.speed
            is_late = waited_s >= self._config.settle_s
            try:
                now = await self._take_snapshot()
            except PlatformError:
                if is_late:
                    raise
            else:
                first = first or now
                problems = self._list_problems(now)
                is_stuck = self._follows_resolved and now.resolved <= first.resolved
                # The oldest lock holds back the timestamp, and TiDB transactions can keep locks for a long time.
                if is_stuck and not (is_late and self._config.through_sql):
                    problems.append("the resolved timestamp is stalled")
                if not problems:
                    return OracleResult(self.oracle, 0, self._describe_success(waited_s, is_stuck=is_stuck))
                if is_late:
                    return OracleResult(self.oracle, len(problems), f"after {waited_s:.0f}s, {'; '.join(problems)}")
            await asyncio.sleep(POLL_S / self._config.speed)

    def _list_problems(self, now: ClusterSnapshot) -> list[str]:
        """Describe each way in which replicas or leaders have not settled."""
        problems = []
        for check, problem in _PROBLEM_BY_CHECK.items():
            count = now.regions_by_check[check]
            if count > self._snapshot_before.regions_by_check[check]:
                problems.append(f"PD lists {pluralize(count, 'region')} with {problem}")
        if now.leader_gap > max(self._snapshot_before.leader_gap, LEADER_TOLERANCE):
            counts = now.leaders_by_store
            fewest = min(counts, key=counts.__getitem__)
            fullest_store = max(counts, key=counts.__getitem__)
            problems.append(
                f"{fewest} leads {pluralize(counts[fewest], 'region')} and "
                f"{fullest_store} leads {counts[fullest_store]}"
            )
        return problems

    def _describe_success(self, waited_s: float, *, is_stuck: bool) -> str:
        resolved_text = (
            "advances" if self._follows_resolved else ("was already stalled before the faults and was not evaluated")
        )
        if is_stuck:
            resolved_text = "was not measured: it is stalled, possibly by a transaction lock"
        return f"replicas and leaders converged after {waited_s:.0f}s; the resolved timestamp {resolved_text}"

    async def _take_snapshot(self) -> ClusterSnapshot:
        """Read the current state from PD. Raises PlatformError."""
        counts = {check: await self._count_regions(check) for check in _PROBLEM_BY_CHECK}
        stores = await self._lab.pd_queries.list_stores()
        leaders: dict[str, int] = {}
        for row in stores:
            can_lead = row["state"] not in ("Offline", "Tombstone") and not row["engine"]
            if can_lead and isinstance(row["leaders"], int):
                leaders[row["component"]] = row["leaders"]
        if not leaders:
            raise PlatformError("failed to list stores from PD")
        if any(row["engine"] for row in stores):
            counts["learner-peer"] = await self._count_learners({row["id"] for row in stores if not row["engine"]})
        response = await self._lab.pd.request_any("GET", "/min-resolved-ts")
        resolved_ts = read_mapping(response.body).get("min_resolved_ts")
        return ClusterSnapshot(counts, leaders, resolved_ts if isinstance(resolved_ts, int) else 0)

    async def _count_learners(self, stores: set[int]) -> int:
        """Count the learner replicas on these stores.

        PD's cluster-wide learner count is not used, because it includes every region with a TiFlash replica.
        """
        listed_stores = read_list(read_mapping(await pd_admin.request_pd(self._lab, "GET", "/stores")).get("stores"))
        rows = [
            (read_mapping(row.get("store")), read_mapping(row.get("status")))
            for row in map(read_mapping, listed_stores)
        ]
        return sum(
            parse_int(status.get("learner_count")) or 0
            for store, status in rows
            if parse_int(store.get("id")) in stores
        )

    async def _count_regions(self, check: str) -> int:
        response = await self._lab.pd.request_any("GET", f"/regions/check/{check}", count_only=True)
        try:
            return reduce_count(response.body)
        except ResponseError as error:
            raise PlatformError(f"failed to get the {check} region count from PD ({response.failure})") from error
