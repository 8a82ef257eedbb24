"""Prepares, runs and concludes all oracles of one check together."""

import asyncio

from console.faults.lab import Lab
from console.model.oracles import Oracle, OracleResult
from console.model.platform import PlatformError
from console.model.retry import Backoff
from console.util.safe_output import clean_line
from console.workloads.consistency.config import CheckConfig

from .checker import Checker, OracleClients
from .follower_reads import FollowerReadChecker
from .replicas import ReplicaChecker
from .settling import SettlingChecker
from .timestamps import TimestampChecker

# Oracles conclude in this order, so that replicas are compared after the cluster has settled.
CHECKERS: tuple[type[Checker], ...] = (TimestampChecker, FollowerReadChecker, SettlingChecker, ReplicaChecker)
MAX_MESSAGE_LENGTH = 400


class CompositeChecker:
    """Runs the configured oracles. An oracle that cannot run reports the reason without affecting the others."""

    def __init__(self, config: CheckConfig, lab: Lab, clients: OracleClients) -> None:
        self._config = config
        self._clients = clients
        self._checkers = [checker(config, lab, clients) for checker in CHECKERS if checker.oracle in config.oracles]
        self._obstacles: dict[Oracle, str] = {}

    async def prepare(self, backoff: Backoff) -> None:
        """Record each oracle's baseline before any fault."""
        for checker in self._checkers:
            if checker.oracle.needs_raw_keys and self._config.through_sql:
                self._obstacles[checker.oracle] = "requires RawKV, but this check uses TiDB"
                continue
            try:
                await backoff.retry(checker.prepare)
            except PlatformError as error:
                self._obstacles[checker.oracle] = str(error)

    async def watch(self) -> None:
        """Run the oracles until canceled, skipping those that `prepare` found unable to run."""
        await asyncio.gather(*(checker.watch() for checker in self._checkers if checker.oracle not in self._obstacles))

    async def conclude(self) -> tuple[OracleResult, ...]:
        """Return each oracle's result. This may take up to the settle timeout."""
        results = [await self._conclude_one(checker) for checker in self._checkers]
        return tuple(OracleResult(r.oracle, r.violations, clean_line(r.message, MAX_MESSAGE_LENGTH)) for r in results)

    async def _conclude_one(self, checker: Checker) -> OracleResult:
        if checker.oracle in self._obstacles:
            return OracleResult(checker.oracle, None, self._obstacles[checker.oracle])
        try:
            return await checker.conclude()
        except PlatformError as error:
            return OracleResult(checker.oracle, None, str(error))

    async def close(self) -> None:
        self._clients.timestamps.close()
        await self._clients.raw.close()
