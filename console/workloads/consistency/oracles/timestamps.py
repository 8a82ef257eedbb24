"""The timestamp oracle: each TSO timestamp must be greater than all those received before it was requested.

Every PD member is queried, because the main risk is a former leader that keeps issuing timestamps (tikv/pd 8836).
"""

import asyncio
from typing import NamedTuple

from console.faults.lab import Lab
from console.model.component import Role
from console.model.oracles import Oracle, OracleResult
from console.model.platform import PlatformError
from console.tikv.cluster_identity import request_cluster_id
from console.tikv.timestamp_client import convert_to_wall
from console.util.formatting import join_words, pluralize
from console.workloads.consistency.config import CheckConfig

from .checker import Checker, OracleClients

PERIOD_S = 0.1  # request interval for a member that issues timestamps
REFUSED_PERIOD_S = 1.0  # Slower, because a follower logs every rejected request.


class _Response(NamedTuple):
    """A timestamp and the member that issued it."""

    timestamp: int
    member: str


class TimestampChecker(Checker):
    """Polls all PD members concurrently, and checks that each timestamp exceeds all those received earlier."""

    oracle = Oracle.TIMESTAMPS

    def __init__(self, config: CheckConfig, lab: Lab, clients: OracleClients) -> None:
        super().__init__(config, lab, clients)
        self._cluster_id = 0
        self._members: list[str] = []
        self._highest = _Response(0, "")
        self._answer_count = 0
        self._live_members: set[str] = set()
        self._violation_count = 0
        self._first_violation = ""
        self._last_failure = "no members found"

    async def prepare(self) -> None:
        self._cluster_id = int(self._config.cluster_id or await request_cluster_id(self._lab.pd))
        self._members = [instance.service for instance in await self._lab.list_instances() if instance.role is Role.PD]

    async def watch(self) -> None:
        await asyncio.gather(*map(self._poll_timestamps, self._members))

    async def _poll_timestamps(self, member: str) -> None:
        while True:
            # Responses that arrive while this request is in flight are concurrent with it, and may be greater.
            earlier_timestamp = self._highest
            try:
                timestamp = await self._clients.timestamps.fetch_timestamp(member, self._cluster_id)
            except PlatformError as error:
                self._last_failure = str(error)
                await asyncio.sleep(REFUSED_PERIOD_S)
            else:
                self._add_response(_Response(timestamp, member), earlier_timestamp)
                await asyncio.sleep(PERIOD_S)

    def _add_response(self, response: _Response, earlier_response: _Response) -> None:
        self._answer_count += 1
        self._live_members.add(response.member)
        self._highest = max(self._highest, response)
        if response.timestamp > earlier_response.timestamp:
            return
        self._violation_count += 1
        back_s = convert_to_wall(earlier_response.timestamp) - convert_to_wall(response.timestamp)
        self._first_violation = self._first_violation or (
            f"{response.member} issued timestamp {response.timestamp} after {earlier_response.member} had issued "
            f"{earlier_response.timestamp}, which is {back_s:.3f}s later"
        )

    async def conclude(self) -> OracleResult:
        if not self._answer_count:
            raise PlatformError(f"PD issued no timestamps ({self._last_failure})")
        summary = (
            f"{pluralize(self._answer_count, 'timestamp')} from {join_words(sorted(self._live_members))} increased "
            "monotonically"
        )
        return OracleResult(self.oracle, self._violation_count, self._first_violation or summary)
