"""The model's `sql_inspect` tool, which takes no arguments and runs only the SQL monitor's fixed queries."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from console.model.cluster import Cluster
from console.model.sql.sql_evidence import MAX_ITEMS, SqlInspection
from console.monitor.diagnose.llm.request_path import describe_inspection
from console.session.sql_schedule import INSPECTION_PERIOD_S
from console.util.safe_output import clean_line


class SqlTool:
    """Reuses the latest inspection while it is recent, so that a model cannot add load by asking repeatedly.

    Args:
        inspect: Runs the queries, and adds the result to the cluster snapshot.
    """

    def __init__(
        self,
        inspect: Callable[[], Awaitable[SqlInspection]],
        get_cluster: Callable[[], Cluster],
        has_secret: Callable[[], bool],
    ) -> None:
        self._inspect = inspect
        self._get_cluster = get_cluster
        self._has_secret = has_secret
        self._lock = asyncio.Lock()

    async def run(self) -> str:
        """Return the inspection as sanitized text."""
        if self._has_secret():
            return "unavailable in blind mode and during a secret fault"
        async with self._lock:
            cluster = self._get_cluster()
            inspection = cluster.sql.inspection
            if inspection is None or (age_s := cluster.t - inspection.t) >= INSPECTION_PERIOD_S:
                inspection = await self._inspect()
                inspection = self._get_cluster().sql.inspection or inspection  # A demo masks the names in this one.
                age_s = 0.0
        lines = (f"inspected {age_s:.0f}s ago", *describe_inspection(inspection, MAX_ITEMS // 2))
        return "\n".join(clean_line(line, 300) for line in lines)
