"""Writes requests with a wrong signature to the audit log. Anybody can send them, so a flood takes one row a minute."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from pathlib import Path

from console.storage import StorageError, audit
from console.storage.audit_counts import FORGED_ACTION
from console.storage.database import open_database

LOG = logging.getLogger(__name__)
ROW_PERIOD_S = 60.0


class ForgedRequests:
    """The refused requests that are not in the audit log yet."""

    def __init__(self, home: Path) -> None:
        self._home, self._by_path, self._last_address = home, Counter[str](), ""
        self._waiting = asyncio.Event()

    def add_request(self, path: str, address: str) -> None:
        """Count a request to one of the watch's own paths."""
        self._by_path[path] += 1
        self._last_address = address
        self._waiting.set()

    async def run(self) -> None:
        """Write rows until cancelled."""
        while True:
            await self._waiting.wait()
            await self.write_row()
            await asyncio.sleep(ROW_PERIOD_S)

    async def write_row(self) -> None:
        """Write one row for all waiting requests; after a failure they go on waiting."""
        by_path, self._by_path = self._by_path, Counter()
        self._waiting.clear()
        if not by_path:
            return
        row = {"count": by_path.total(), "paths": dict(by_path), "last_address": self._last_address}
        try:
            async with open_database(self._home) as db:
                await audit.append(db, "watch", FORGED_ACTION, row)
        except StorageError as error:
            LOG.error("the audit log could not be written: %s", error)
            self._by_path += by_path
            self._waiting.set()
