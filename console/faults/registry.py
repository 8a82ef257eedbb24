"""An in-memory view of the injections in the journal, and of the calls and reverts running in this process."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Unpack

from console.model.fault import Injection, InjectionEvent, InjectionState, Revert
from console.storage import StorageError
from console.storage.journal import InjectionChanges, Journal, RevertSteps
from console.util.structs import replace

MAX_INJECTIONS = 60  # keep this many recent injections, plus all live ones
MAX_JOURNAL_ROWS = 30

# Arguments: the injection before the change (None if unknown), the injection after it, and its revert steps, if any.
ElsewhereListener = Callable[[Injection | None, Injection, RevertSteps | None], None]


def _ignore_change(old_injection: Injection | None, new_injection: Injection, revert: RevertSteps | None) -> None:
    del old_injection, new_injection, revert


class Registry:
    """The injections known to a console, keyed by ID, oldest first, and synchronized with the journal."""

    def __init__(self, journal: Journal) -> None:
        self.journal = journal
        self.changed: Callable[[], None] = lambda: None  # called after every change
        self.elsewhere: ElsewhereListener = _ignore_change  # called after a change by another process
        self.calls: dict[str, asyncio.Task[None]] = {}  # engine calls by injection, until their effect is verified
        self.reverts: dict[str, asyncio.Task[Revert]] = {}  # running reverts by injection
        self.unreleased: list[Injection] = []  # ended injections whose marker may still be in PD
        self._by_id: dict[str, Injection] = {}
        self._starting_ids: set[str] = set()
        self._journal_ids: set[str] | None = None  # as of the previous read; None before the first

    @property
    def all(self) -> tuple[Injection, ...]:
        """All known injections."""
        return tuple(self._by_id.values())

    @property
    def live(self) -> tuple[Injection, ...]:
        """The injections that may still affect the system."""
        return tuple(i for i in self._by_id.values() if i.state.live)

    @property
    def busy(self) -> set[str]:
        """The IDs of the injections that this process is applying or reverting."""
        return {*self.calls, *self.reverts}

    def __contains__(self, injection_id: str) -> bool:
        return injection_id in self._by_id

    def __getitem__(self, injection_id: str) -> Injection:
        return self._by_id[injection_id]

    async def begin(self, injection: Injection) -> None:
        """Write a new injection to the journal, then add it to the registry. Raises StorageError."""
        self._starting_ids.add(injection.id)  # keeps `read_journal` from treating it as another process's injection
        try:
            await self.journal.begin(injection)
            self.put(injection)
        finally:
            self._starting_ids.discard(injection.id)

    def put(self, injection: Injection) -> None:
        self._by_id[injection.id] = injection
        for old_injection in list(self._by_id.values())[:-MAX_INJECTIONS]:
            if not old_injection.state.live:
                del self._by_id[old_injection.id]
        self.changed()

    def forget(self, injection_id: str) -> None:
        """Remove an injection that never started."""
        self._by_id.pop(injection_id, None)
        self.changed()

    def forget_ended_call(self, injection_id: str) -> None:
        """Remove an injection's engine call if it has finished."""
        if injection_id in self.calls and self.calls[injection_id].done():
            del self.calls[injection_id]

    async def transition(
        self, injection: Injection, event: InjectionEvent, note: str = "", **changes: Unpack[InjectionChanges]
    ) -> Injection:
        """Update an injection in the journal, then in the registry. See `Journal.transition`. Raises StorageError."""
        moved_injection = await self.journal.transition(injection, event, note, **changes)
        self.put(moved_injection)
        return moved_injection

    async def read_journal(self) -> None:
        """Load changes made by other processes, skipping injections that this process is applying or reverting."""
        busy = self.busy
        known_injections = dict(self._by_id)
        recent_injections = await self.journal.list_recent(MAX_JOURNAL_ROWS)
        recent_ids = {injection.id for injection in recent_injections}
        new_ids = set() if self._journal_ids is None else recent_ids - self._journal_ids
        self._journal_ids = recent_ids
        unfinished = await self.journal.list_unfinished()
        self.unreleased = [injection for injection in unfinished if not injection.state.live]
        injections = {injection.id: injection for injection in (*recent_injections, *unfinished)}
        for old_injection in self.live:  # It has ended, but is no longer among the recent rows.
            if old_injection.id not in injections and (stored := await self.journal.get(old_injection.id)):
                injections[stored.id] = stored
        for injection in injections.values():
            before = self._by_id.get(injection.id)
            # A change made here while the journal was being read is newer than the row.
            moved_meanwhile = before is not known_injections.get(injection.id) or injection.id in self._starting_ids
            if injection.id in busy or moved_meanwhile:
                continue
            if before is None and injection.state.live:
                self.put(injection)
                self.elsewhere(None, injection, None)
            elif before is None and injection.id in new_ids:
                await self._adopt_ended(injection)
            elif before is not None and before.state is not injection.state:
                after = replace(injection, called=before.called, returned=before.returned)
                self.put(after)
                is_reverted = after.state.undone or after.state is InjectionState.REVERTING
                revert = await self.journal.find_revert_steps(after.id) if is_reverted else None
                self.elsewhere(before, after, revert)
            elif before is not None and before.state.live and before.state is not InjectionState.APPLYING:
                after = replace(injection, called=before.called, returned=before.returned)
                if after != before:  # a new owner, or the result of a retry
                    self.put(after)

    async def _adopt_ended(self, injection: Injection) -> None:
        """Add an injection that another process started and ended between two reads of the journal.

        This happens with short faults, such as a restart. An injection that was never applied is skipped.
        """
        if await self.journal.was_applied(injection.id):
            revert = await self.journal.find_revert_steps(injection.id)
            applied = replace(injection, state=InjectionState.APPLIED)
            self.put(injection)
            self.elsewhere(None, applied, None)
            self.elsewhere(applied, injection, revert)

    async def add_live(self) -> None:
        """Add all live injections from the journal. Does nothing if the journal cannot be read."""
        with contextlib.suppress(StorageError):
            for injection in await self.journal.list_live():
                known_injection = self._by_id.setdefault(injection.id, injection)
                # Another process has just finished applying this injection.
                if known_injection.pending_until_boot and injection.state is InjectionState.VERIFIED:
                    self._by_id[injection.id] = replace(
                        known_injection, pending_until_boot=injection.pending_until_boot
                    )

    async def read_result(self, injection: Injection) -> Injection:
        """Reload a reverted injection from the journal, falling back to its last known state if the read fails."""
        after: Injection | None = None
        with contextlib.suppress(StorageError):
            after = await self.journal.get(injection.id)
        after = after or self.journal.get_latest(injection)
        self.put(replace(after, called=injection.called, returned=injection.returned))
        return after
