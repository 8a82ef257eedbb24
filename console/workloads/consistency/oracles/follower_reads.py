"""The follower read oracle: a follower read must reflect every write that was acknowledged before it began.

Nothing stronger is required. A follower may expose a write before its leader does (pingcap/tidb 43583), so these reads
are excluded from the linearizability check.
"""

import asyncio
import itertools

from console.faults.lab import Lab
from console.model.consistency import MIN_TESTED_OPERATIONS, OperationOutcome
from console.model.oracles import Oracle, OracleResult
from console.model.platform import PlatformError
from console.util.formatting import pluralize
from console.workloads.consistency.config import CheckConfig
from console.workloads.consistency.keys import format_prefix

from .checker import Checker, OracleClients

PERIOD_S = 0.5  # interval between writes to one range


class FollowerReadChecker(Checker):
    """Repeatedly writes a new key in each range, and immediately reads it from every follower."""

    oracle = Oracle.FOLLOWER_READS

    def __init__(self, config: CheckConfig, lab: Lab, clients: OracleClients) -> None:
        super().__init__(config, lab, clients)
        self._read_count = 0
        self._violation_count = 0
        self._first_violation = ""

    async def watch(self) -> None:
        await asyncio.gather(*map(self._keep_writing, range(self._config.parts)))

    async def _keep_writing(self, part: int) -> None:
        # No key is written twice, so a write with an unknown outcome cannot hide a later one.
        for number in itertools.count():
            await self._write_and_read(format_prefix(part, self._config.run) + b"follower.%d" % number, b"%d" % number)
            await asyncio.sleep(PERIOD_S)

    async def _write_and_read(self, key: bytes, value: bytes) -> None:
        client = self._clients.raw
        write = await client.put(key, value)
        if write.outcome is not OperationOutcome.DONE:
            return
        for read in await asyncio.gather(*(client.read_replica(key, store) for store in client.list_followers(key))):
            if read.outcome is not OperationOutcome.DONE:
                continue
            self._read_count += 1
            if read.found != (value,):
                self._violation_count += 1
                shown_key = key.decode(errors="backslashreplace")  # its prefix is memcomparable-encoded
                self._first_violation = self._first_violation or (
                    f"a follower read from {read.store} missed the key {shown_key}, "
                    f"although {write.store} had acknowledged its write"
                )

    async def conclude(self) -> OracleResult:
        reads = pluralize(self._read_count, "read")
        if not self._violation_count and self._read_count < MIN_TESTED_OPERATIONS:
            raise PlatformError(f"followers served {reads}; at least {MIN_TESTED_OPERATIONS} are required")
        summary = f"{reads} from followers returned the latest write"
        return OracleResult(self.oracle, self._violation_count, self._first_violation or summary)
