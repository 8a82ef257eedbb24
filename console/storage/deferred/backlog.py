"""Keeps the writes that cannot wait for a locked database in files, until any process can add them to it.

A revert must not wait for the database, and its record must outlive the process, or a later one would undo the fault
again. Readers therefore apply the backlog to the rows that they have read. The watchdog stays until it can write the
entries to the database, and otherwise the next command does. Injection and `arm` never use the backlog.
"""

import asyncio
import contextlib
import logging
import os
import uuid
from collections.abc import Awaitable, Callable, Hashable
from pathlib import Path
from typing import Protocol

import msgspec

from console.storage.connection import AlreadyWrittenError, StorageError
from console.storage.database import Database
from console.util.data_folder import BACKLOG_FOLDER, can_others_write, make_private_folder

MAX_ENTRIES = 10_000
MAX_ENTRY_BYTES = 1 << 20
_NUMBER_DIGITS = 12  # A name starts with the position of its entry.
LOG = logging.getLogger(__name__)


class _Write[T](Protocol):
    def __call__(self, db: Database, entry: T, /, receipt: str = "", *, is_urgent: bool = True) -> Awaitable[object]:
        """Write the entry in one call of `Database.transact`, which gets the last two arguments."""


class Backlog[T]:
    """The deferred writes of one type, in order. Each is a file, or stays in memory if the disk is full or read-only.

    Every write to the same rows must flush it first, so that an older entry cannot overwrite a newer row.

    Args:
        get_subject: An entry replaces earlier ones with the same subject, so that repeated writes do not pile up.
    """

    def __init__(
        self, name: str, entry_type: type[T], write: _Write[T], get_subject: Callable[[T], Hashable] | None = None
    ) -> None:
        self._suffix = f".{name}"
        self._type = entry_type
        self._write = write
        self._get_subject = get_subject

    def read(self, db: Database) -> list[T]:
        """Return the entries, oldest first. Read them before the rows, or a flush in between would hide some."""
        return list(self._map_entries(db).values())

    async def write(self, db: Database, entry: T) -> None:
        """Write an entry to the database, or else add it to the backlog. Raises StorageError like `add`."""
        try:
            await self.flush(db)
            await self._write(db, entry)
        except StorageError as error:
            await self.add(db, entry, error)

    async def add(self, db: Database, entry: T, cause: StorageError) -> None:
        """Keep an entry that the database has rejected. Raises `cause` if it is kept only in memory, or not at all."""
        earlier = self._map_entries(db)
        if db.is_closed or len(earlier) >= MAX_ENTRIES:
            raise cause
        number = int(max(earlier, default="0")[:_NUMBER_DIGITS]) + 1
        name = f"{number:0{_NUMBER_DIGITS}}-{uuid.uuid4().hex}{self._suffix}"
        db.unsaved[name] = content = msgspec.json.encode(entry)
        try:
            if db.untrusted or db.is_deleted:
                raise cause
            await asyncio.to_thread(_save_file, _get_folder(db) / name, content)
            db.unsaved.pop(name, None)
        except OSError:
            raise cause from None
        finally:
            for old_name, old in earlier.items():
                if self._get_subject is not None and self._get_subject(old) == self._get_subject(entry):
                    _remove_entry(db, old_name)

    async def flush(self, db: Database, *, is_urgent: bool = True) -> None:
        """Write the entries to the database, each exactly once. Raises StorageError."""
        for name, entry in self._map_entries(db).items():
            with contextlib.suppress(AlreadyWrittenError):
                await self._write(db, entry, name, is_urgent=is_urgent)
            _remove_entry(db, name)

    def _map_entries(self, db: Database) -> dict[str, T]:
        folder = _get_folder(db)
        entries: dict[str, T] = {}
        tried: set[str] = set()
        # A file that another process has just replaced is gone, so the directory is listed until it has nothing new.
        while names := {name for name in _list_names(db) if name.endswith(self._suffix)} - tried:
            tried |= names
            for name in names:
                try:
                    content = db.unsaved.get(name) or _read_file(folder / name)
                    entries[name] = msgspec.json.decode(content, type=self._type)
                except (OSError, ValueError) as error:
                    LOG.debug("skipping %s: %s", folder / name, error)
        return dict(sorted(entries.items()))


def _list_names(db: Database) -> list[str]:
    try:
        saved = os.listdir(_get_folder(db))
    except OSError:
        saved = []
    if saved and can_others_write(_get_folder(db)):
        saved = []
    return [name for name in (*saved, *db.unsaved) if name[:_NUMBER_DIGITS].isdecimal()]


def _get_folder(db: Database) -> Path:
    return db.path.with_name(BACKLOG_FOLDER)


def _read_file(path: Path) -> bytes:
    with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        return file.read(MAX_ENTRY_BYTES)


def _save_file(path: Path, content: bytes) -> None:
    """Create a private file atomically and durably. Raises OSError."""
    draft = make_private_folder(path.parent) / f"{path.name}.draft"
    try:
        with open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        draft.replace(path)
    except OSError:
        draft.unlink(missing_ok=True)
        raise
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def _remove_entry(db: Database, name: str) -> None:
    db.unsaved.pop(name, None)
    with contextlib.suppress(OSError):  # Its receipt keeps it from being written again.
        (_get_folder(db) / name).unlink()
