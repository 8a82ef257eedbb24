"""Polls the fault markers for a session's view. They are not observations, so detection never sees them."""

import asyncio

from console.faults.other_users.foreign_faults import list_foreign_faults
from console.model.labs.lab_check import ForeignFault
from console.model.platform import PlatformError
from console.storage import StorageError
from console.tikv.pd_client import PdClient
from console.util.safe_output import clean_line

from .change_counter import ChangeCounter
from .resources import SessionResources

POLL_PERIOD_S = 3.0
READ_TIMEOUT_S = 6.0  # A slower read is not canceled, but the list counts as outdated.
NOT_READ = "not read yet"


class ForeignFaultFeed:
    """Keeps the faults of other data directories. After a failed read, `faults` is the last known list."""

    def __init__(self, resources: SessionResources, pd: PdClient, changes: ChangeCounter) -> None:
        self._resources = resources
        self._pd = pd
        self._changes = changes
        self.faults: tuple[ForeignFault, ...] = ()
        self.doubt = "" if resources.embedded else NOT_READ

    @property
    def has_result(self) -> bool:
        """Whether the first read has ended, or there is no PD member to ask."""
        return self.doubt != NOT_READ or not self._resources.pipeline.cluster.members

    async def run(self) -> None:
        """Poll until canceled."""
        clock = self._resources.clock
        while True:
            if await self._changes.wait_until(lambda: bool(self._resources.pipeline.cluster.members), POLL_PERIOD_S):
                await self._read_markers()
                await clock.sleep_until_due(clock.now(), POLL_PERIOD_S)

    async def _read_markers(self) -> None:
        actor = self._resources.actor
        lab, journal = (None, None) if actor is None else (actor.lab, actor.journal)
        late = asyncio.get_running_loop().call_later(READ_TIMEOUT_S, self._update, self.faults, "PD has not responded")
        try:
            self._update(tuple(await list_foreign_faults(self._pd, lab, journal)), "")
        except (PlatformError, StorageError) as error:
            self._update(self.faults, clean_line(error, 200))
        finally:
            late.cancel()

    def _update(self, faults: tuple[ForeignFault, ...], doubt: str) -> None:
        if (faults, doubt) != (self.faults, self.doubt):
            self.faults = faults
            self.doubt = doubt
            self._changes.note_change()
