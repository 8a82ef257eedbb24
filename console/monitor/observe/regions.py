"""Fetches the region list from PD and emits it as an observation."""

from collections.abc import Awaitable
from http import HTTPStatus
from typing import Any, Protocol

from console.model.observation import Observation
from console.model.servers.regions import REGION_LIST_KIND
from console.tikv.pd_client import BAD_ANSWER, PdResponse
from console.tikv.pd_responses import ResponseError, reduce_count
from console.tikv.region_responses import list_hot_regions, map_operators, reduce_region, reduce_region_rows
from console.util.input import caps

from .clock import Clock
from .supervised_source import Emit

SHORT_LIST_REGIONS = 50  # longer lists are polled less often
SHORT_PERIOD_S = 1.0
LONG_PERIOD_S = 5.0
PROBLEM_CHECKS = ("down-peer", "miss-peer", "pending-peer")
MAX_CHECKED_REGIONS = 2_000  # PD ignores limits on region checks, so larger results are not fetched
MAX_SINGLY_ASKED = 8  # hot or moving regions that are fetched individually


class AskPd(Protocol):
    """Sends a GET request to PD. With `count_only`, only the count at the start of a list is read."""

    def __call__(self, path: str, count_only: bool) -> Awaitable[PdResponse]: ...


def choose_period_s(total: int) -> float:
    """Return the polling interval in seconds for a cluster with `total` regions."""
    return SHORT_PERIOD_S if total <= SHORT_LIST_REGIONS else LONG_PERIOD_S


class RegionSource:
    """Emits one observation for each region list fetch, whether it succeeds or fails."""

    def __init__(self, send_request: AskPd, clock: Clock, emit: Emit) -> None:
        self._request = send_request
        self._clock = clock
        self._emit = emit

    async def emit_list(self) -> int:
        """Fetch and emit the region list. Return the region count, or 0 if it is unavailable."""
        count_response = await self._request("/regions/count", count_only=False)
        total = 0
        try:
            total = reduce_count(_require_body(count_response))
            data = {"status": 200, "body": {"count": total, "regions": await self._read_rows(total)}}
        except ResponseError as error:
            data = {"error": count_response.error or BAD_ANSWER, "msg": str(error)[:200]}
        self._emit(Observation(self._clock.now(), count_response.member, REGION_LIST_KIND, data))
        return total

    async def _read_body(self, path: str, count_only: bool = False) -> Any:
        return _require_body(await self._request(path, count_only))

    async def _read_rows(self, total: int) -> list[dict[str, Any]]:
        hot: list[int] = []
        for flow in ("read", "write"):
            response = await self._request(f"/hotspot/regions/{flow}", count_only=False)
            hot.extend(list_hot_regions(response.body, total))
        operators = map_operators(await self._read_body("/operators"))
        rows = reduce_region_rows(await self._read_body(f"/regions/key?limit={caps.MAX_LISTED_REGIONS}"))
        if total > caps.MAX_LISTED_REGIONS:
            rows = [*await self._read_notable_rows([*hot, *operators]), *rows]
        by_id = {row["id"]: row for row in rows if "id" in row}
        for region, row in by_id.items():
            if region in hot:
                row["hot"] = True
            if region in operators:
                row["operator"] = operators[region]
        return list(by_id.values())[: caps.MAX_LISTED_REGIONS]

    async def _read_notable_rows(self, ids: list[int]) -> list[dict[str, Any]]:
        """Fetch the first few regions in `ids`, plus those that fail a PD region check."""
        responses = [await self._request(f"/region/id/{region}", count_only=False) for region in ids[:MAX_SINGLY_ASKED]]
        # For a region that was just merged, PD 8 returns an empty region and PD 9 returns 404.
        rows = [
            reduce_region(_require_body(response)) for response in responses if response.status != HTTPStatus.NOT_FOUND
        ]
        for check in PROBLEM_CHECKS:
            path = f"/regions/check/{check}"
            if 0 < reduce_count(await self._read_body(path, count_only=True)) <= MAX_CHECKED_REGIONS:
                rows += reduce_region_rows(await self._read_body(path))
        return rows


def _require_body(response: PdResponse) -> Any:
    if not response.ok:
        raise ResponseError(response.failure)
    return response.body
