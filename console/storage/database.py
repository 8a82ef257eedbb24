"""The console's SQLite database, with fallbacks for a read-only or corrupt file.

If the file is not writable, it is read from an in-memory copy and `unwritable` gives the reason. A corrupt file is
moved aside by the next process that needs to write, and its readable rows are copied to a new file. A full disk is
never treated as corruption.

The rebuild is crash-safe. Before the old file is moved, the new one is fully written and given a name that marks it as
complete. After a crash, the next process to open the database can therefore finish the replacement.
"""

import asyncio
import errno
import os
import sqlite3
import time
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, cast

import aiosqlite

from console.util.data_folder import DATABASE_FILE, can_others_write, refuse_link
from console.util.virtual_time import is_virtual_time

from .connection import (
    BUSY_TIMEOUT_S,
    URGENT_OPEN_S,
    AlreadyWrittenError,
    DatabaseDamagedError,
    StorageError,
    is_damage,
    open_copy,
    open_file,
    open_salvaged,
    read_check_result,
)
from .damage.snapshot import JOURNAL_SUFFIX, SHM_SUFFIX, WAL_SUFFIX, read_committed
from .folder import FolderLock
from .transaction import hold_transaction, is_busy

_REBUILT_MARK = ".rebuilt-"
_CURSOR_CHUNK_ROWS = 64  # the default of `aiosqlite.connect`
LOCK_RETRY_S = 0.1
URGENT_WAIT_S = 0.25  # for a lock, before a revert continues without the database
TRUNCATE_ATTEMPTS = 10
RECEIPT_S = 7 * 86400.0  # how long a receipt is kept
MIN_FREE_BYTES = 1 << 20  # disk space for an injection, its revert and their audit rows


def find_unfinished(path: Path) -> Path | None:
    """Return a rebuilt file that is complete but has not been moved into place, or None."""
    return min(path.parent.glob(f"{path.name}{_REBUILT_MARK}*"), default=None)


def rebuild_database(path: Path, reason: str) -> None:
    """Replace a corrupt database with its salvageable rows. No other process may have it open.

    Raises OSError or sqlite3.Error, leaving the old file unchanged.
    """
    stamp = str(int(time.time()))
    draft = path.with_name(f"{path.name}.draft")
    draft.unlink(missing_ok=True)
    os.close(os.open(draft, os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o600))
    try:
        open_salvaged(draft, read_committed(path), _build_damaged_path(path, stamp).name, reason).close()
        draft.replace(path.with_name(f"{path.name}{_REBUILT_MARK}{stamp}"))
    except BaseException:
        draft.unlink(missing_ok=True)
        raise
    finish_rebuild(path)


def finish_rebuild(path: Path) -> None:
    """Move the damaged file aside and a complete rebuilt file into its place.

    No other process may have the database open.
    """
    rebuilt = find_unfinished(path)
    if rebuilt is None:
        return
    damaged_path = _build_damaged_path(path, rebuilt.name.rpartition("-")[2])
    for suffix in ("", WAL_SUFFIX, SHM_SUFFIX, JOURNAL_SUFFIX):
        old = path.with_name(path.name + suffix)
        if old.exists():
            old.replace(damaged_path.with_name(damaged_path.name + suffix))
    rebuilt.replace(path)


def _build_damaged_path(path: Path, stamp: str) -> Path:
    return path.with_name(f"{path.name}.damaged-{stamp}")


def _get_damage_flag(path: Path) -> Path:
    """Return the file whose presence says that a query has met corruption, so that the next open checks everything."""
    return path.with_name(f"{path.name}.suspect")


def _read_inode(path: Path) -> int | None:
    try:
        return path.stat().st_ino
    except OSError:
        return None


def _describe_other_writer(path: Path) -> str:
    for suffix in ("", WAL_SUFFIX, JOURNAL_SUFFIX):
        file = path.with_name(path.name + suffix)
        if can_others_write(file) and not _is_sheltered(file):
            return (
                f"another user can write to {file}, so its revert plans are not run; "
                "run the command as its owner, and remove other users' access with `chmod go-w`"
            )
    return ""


def _is_sheltered(file: Path) -> bool:
    """Return whether the file is in a directory that only this user can enter."""
    folder = file.parent.stat()
    return folder.st_uid == os.getuid() and not folder.st_mode & 0o011


class _OpenMode(NamedTuple):
    """The options of `Database.open`."""

    repair: bool = False
    checks_all: bool = True
    is_urgent: bool = False


class _InlineConnection(aiosqlite.Connection):
    """A connection that runs queries in the caller's thread."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        super().__init__(lambda: connection, _CURSOR_CHUNK_ROWS)
        self._connection = connection

    async def _execute[T](self, fn: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        return fn(*args, **kwargs)

    async def close(self) -> None:
        self._conn.close()
        self._connection = None


class Database:
    """A connection to the SQLite file that holds the journal, audit log, tickets and runs.

    A session or command opens one and closes it on exit. Several processes can use the file at once (WAL mode). The
    other `storage` modules contain the queries::

        db = await Database.open_in(home)
        try:
            run = await runs.find_run(db, run_id)
        finally:
            await db.close()
    """

    def __init__(self, path: Path, connection: aiosqlite.Connection, lock: FolderLock | None, mode: _OpenMode) -> None:
        self.path = path
        self.untrusted = _describe_other_writer(path)  # why its revert plans must not be run; empty if they may
        self.unsaved: dict[str, bytes] = {}  # the backlog entries that have no file
        self.is_closed = False
        self._mode = mode
        self._db = connection
        self._lock = lock
        self._copy_reason = ""  # why `_db` is an in-memory copy; empty if it is the file
        self._locked_since: float | None = None  # set from a wait that has timed out until the next write
        self._data_version = 0
        self._inode = _read_inode(path)

    @staticmethod
    async def open(path: Path, *, repair: bool = True, checks_all: bool = True, is_urgent: bool = False) -> Database:
        """Open or create the database. Raises StorageError if the file cannot be read at all.

        If the file is not writable, an in-memory copy is opened instead. See `unwritable`.

        Args:
            repair: Rebuild a corrupt file from its readable rows. If False, the file is left unchanged.
            checks_all: Check the whole file's integrity. If False, only the rows that reverts need are checked, unless
                an earlier query has met corruption.
            is_urgent: Wait only briefly for a lock that blocks reads.
        """
        mode = _OpenMode(repair, checks_all or _get_damage_flag(path).exists(), is_urgent)
        try:
            return Database(path, *await _open_locked(path, mode), mode)
        except (OSError, sqlite3.Error) as error:
            failure = error
        try:
            copy = await _connect(partial(open_copy, path, checks_all=mode.checks_all or is_damage(failure)))
        except (OSError, sqlite3.Error) as error:
            raise StorageError(f"{path}: {error}") from error
        db = Database(path, copy, None, mode)
        db._note_open_failure(failure)
        return db

    @staticmethod
    async def open_in(home: Path, *, repair: bool = True, checks_all: bool = True, is_urgent: bool = False) -> Database:
        """Open the database in a data directory. Raises StorageError."""
        return await Database.open(home / DATABASE_FILE, repair=repair, checks_all=checks_all, is_urgent=is_urgent)

    @staticmethod
    def open_in_memory(home: Path) -> Database:
        """Open a new in-memory database that uses no thread, for a session that runs in virtual time.

        Args:
            home: An empty directory.
        """
        path = home / DATABASE_FILE
        return Database(path, _InlineConnection(open_copy(path)), None, _OpenMode())

    async def open_again(self) -> Database:
        """Return a second connection to the file, which has its own thread. Without one, return this connection."""
        if self._lock is None or isinstance(self._db, _InlineConnection):
            return self
        mode = self._mode._replace(repair=False, checks_all=False)
        try:
            return Database(self.path, *await _open_locked(self.path, mode), mode)
        except OSError, sqlite3.Error, StorageError:
            return self

    @property
    def _is_copy(self) -> bool:
        """Whether this is a read-only, in-memory copy, because the file could not be opened for writing."""
        return bool(self._copy_reason)

    @property
    def is_in_memory(self) -> bool:
        """Whether `open_in_memory` created it, so that its session must leave no files."""
        return self._lock is None and not self._is_copy

    @property
    def unwritable(self) -> str:
        """The reason why the database cannot reliably be written to, or an empty string if it can.

        This is set if the database is an in-memory copy, or if the disk is too full to record a revert. Callers must
        not start new work while it is set.
        """
        return self._copy_reason or _describe_full_disk(self.path.parent)

    @property
    def is_locked(self) -> bool:
        """Whether the last wait for another process's lock timed out, and nothing has been written since."""
        return self._locked_since is not None

    @property
    def lock_error(self) -> str:
        """Says that the database is locked, once that has lasted longer than an ordinary write waits."""
        is_lasting = self._locked_since is not None and time.monotonic() - self._locked_since >= BUSY_TIMEOUT_S
        return f"{self.path}: another process has locked the database" if is_lasting else ""

    @property
    def is_suspect(self) -> bool:
        """Whether a query has met corruption. The file can be rebuilt once no process has it open."""
        return _get_damage_flag(self.path).exists()

    @property
    def is_deleted(self) -> bool:
        """Whether the file was deleted or replaced after it was opened. This connection still works."""
        try:
            return self._inode is not None and self.path.stat().st_ino != self._inode
        except OSError as error:
            return isinstance(error, FileNotFoundError)

    async def attach(self) -> bool:
        """Try to reopen the file if this is an in-memory copy. Returns whether the file is now open.

        This is unrelated to SQLite's ATTACH statement.
        """
        if not self._is_copy:
            return True
        try:
            connection, lock = await _open_locked(self.path, self._mode._replace(is_urgent=True))
        except (OSError, sqlite3.Error, StorageError) as error:
            self._note_open_failure(error)
            return False
        copy = self._db
        self._db = connection
        self._lock = lock
        self._copy_reason = ""
        self._locked_since = None
        self._inode = _read_inode(self.path)
        await copy.close()
        return True

    def _note_open_failure(self, error: Exception) -> None:
        self._copy_reason = _describe_error(error)
        self._locked_since = (self._locked_since or time.monotonic()) if is_busy(error) else None

    async def transact[T](
        self, work: Callable[[sqlite3.Connection], T], *, is_urgent: bool = False, receipt: str = ""
    ) -> T:
        """Run `work` in a durable transaction and return its result. Raises StorageError.

        The transaction is committed when `work` returns, and rolled back if it raises. `work` runs in the connection's
        thread, so a busy event loop never prolongs the file lock.

        Args:
            is_urgent: Wait only briefly for another process's lock, and not at all if the last wait timed out.
            receipt: A unique name for the transaction. If it has been committed before, AlreadyWrittenError is raised.
        """
        self._check_open()
        if self._is_copy:
            raise StorageError(f"{self.path}: {self._copy_reason}")

        def run_transaction(connection: sqlite3.Connection) -> T:
            with hold_transaction(connection):
                if receipt:
                    _add_receipt(connection, receipt)
                return work(connection)

        urgent_s = 0.0 if self.is_locked else URGENT_WAIT_S
        result = await self._run(run_transaction, urgent_s if is_urgent else BUSY_TIMEOUT_S)
        self._locked_since = None
        return result

    async def use_connection[T](self, work: Callable[[sqlite3.Connection], T]) -> T:
        """Run `work` in the connection's thread, without a transaction and even on a copy. Raises StorageError.

        If it meets another process's lock, it is repeated.
        """
        return await self._run(work, URGENT_WAIT_S if self.is_locked else BUSY_TIMEOUT_S)

    async def _run[T](self, work: Callable[[sqlite3.Connection], T], wait_s: float) -> T:
        """Wait for locks here and not in the connection's thread, where every other query would queue behind it."""
        began = time.monotonic()
        while True:
            self._check_open()
            try:
                return cast("T", await self._db._execute(work, self._db._conn))  # type: ignore[no-untyped-call]
            except sqlite3.Error as error:
                waited_s = time.monotonic() - began
                if not is_busy(error) or waited_s >= wait_s:
                    self._note_query_failure(error)
                    raise StorageError(f"{self.path}: {_describe_error(error)}") from error
            await asyncio.sleep(min(LOCK_RETRY_S, waited_s / 4 + 0.001))

    def _note_query_failure(self, error: sqlite3.Error) -> None:
        if is_busy(error):
            self._locked_since = self._locked_since or time.monotonic()
        elif is_damage(error) and not self._is_copy:
            with suppress(OSError):
                refuse_link(_get_damage_flag(self.path)).touch(0o600)

    async def execute(self, sql: str, values: Iterable[Any] = ()) -> int:
        """Run one statement in a durable transaction, and return the number of changed rows. Raises StorageError."""
        return await self.transact(lambda connection: connection.execute(sql, tuple(values)).rowcount)

    async def fetch_rows(self, sql: str, values: Iterable[Any] = ()) -> list[sqlite3.Row]:
        """Return all rows of a query. Raises StorageError."""
        values = tuple(values)
        return await self.use_connection(lambda connection: connection.execute(sql, values).fetchall())

    async def truncate_log(self) -> bool:
        """Truncate the WAL, which would otherwise keep copies of deleted data. Raises StorageError.

        Returns False if another process is using the WAL, so that it could not be truncated.
        """
        for _ in range(TRUNCATE_ATTEMPTS):
            if not (await self.fetch_rows("PRAGMA wal_checkpoint(TRUNCATE)"))[0]["busy"]:
                return True
            await asyncio.sleep(LOCK_RETRY_S)
        return False

    async def has_external_writes(self) -> bool:
        """Return whether another connection has written since the last call. Raises StorageError."""
        before = self._data_version
        self._data_version = (await self.fetch_rows("PRAGMA data_version"))[0][0]
        return bool(self._data_version != before)

    def _check_open(self) -> None:
        if self.is_closed:  # late callers after the session ends get a regular StorageError
            raise StorageError(f"{self.path}: database is closed")

    async def copy_into(self, target: aiosqlite.Connection) -> None:
        """Make a consistent copy with SQLite's online backup, even during writes. Raises sqlite3.Error."""
        await self._db.backup(target)

    async def check_integrity(self) -> str:
        """Run SQLite's full integrity check, indexes included.

        Returns an empty string or the first problem. Raises StorageError.
        """
        result = read_check_result(await self.fetch_rows("PRAGMA integrity_check(1)"))
        return "" if result == "ok" else result

    async def close(self) -> None:
        """Close the connection. This is idempotent."""
        self.is_closed = True
        try:
            await self._db.close()
        except sqlite3.Error, ValueError:
            return
        finally:
            if self._lock is not None:
                self._lock.release()


@asynccontextmanager
async def open_database(
    home: Path, *, repair: bool = False, checks_all: bool = True, is_urgent: bool = False
) -> AsyncIterator[Database]:
    """Open the database in a data directory, and close it when the block exits. Raises StorageError."""
    db = await Database.open_in(home, repair=repair, checks_all=checks_all, is_urgent=is_urgent)
    try:
        yield db
    finally:
        await db.close()


def _add_receipt(connection: sqlite3.Connection, name: str) -> None:
    if not connection.execute("INSERT OR IGNORE INTO receipts VALUES (?, ?)", (name, time.time())).rowcount:
        raise AlreadyWrittenError(name)
    connection.execute("DELETE FROM receipts WHERE at_wall < ?", (time.time() - RECEIPT_S,))


async def _open_locked(path: Path, mode: _OpenMode) -> tuple[aiosqlite.Connection, FolderLock]:
    """Open the database file, repairing it if requested, and return the connection and the directory lock.

    Each pass of the loop has two steps:

    1. Open the file under a shared lock. This is skipped if another process holds the exclusive lock, or if a rebuild
       was interrupted.
    2. If that did not succeed, take the exclusive lock. Rebuild the file if step 1 found it corrupt, and otherwise
       finish the interrupted rebuild, if any. If the lock is busy, wait for it.

    A file that is still corrupt right after its rebuild is not rebuilt again.

    Raises OSError, sqlite3.Error or StorageError.
    """
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    lock = FolderLock(path.parent)
    deadline = time.monotonic() + (URGENT_OPEN_S if mode.is_urgent else BUSY_TIMEOUT_S)
    has_rebuilt = False
    try:
        while True:
            damage: sqlite3.Error | None = None  # set only if this pass opens the file and finds it corrupt
            can_open = lock.take_shared() and find_unfinished(path) is None
            if can_open:
                try:
                    return await _connect(partial(_open_checked, path, mode)), lock
                except sqlite3.Error as error:
                    may_rebuild = mode.repair and not has_rebuilt
                    if not may_rebuild or not is_damage(error):
                        raise
                    damage = error

            if lock.take_exclusive():
                await asyncio.to_thread(_repair_file, path, damage)
                has_rebuilt = damage is not None
            elif time.monotonic() > deadline:
                if damage:
                    raise DatabaseDamagedError(f"{damage}; another process has it open") from damage
                raise sqlite3.OperationalError("another process is replacing the damaged database")
            else:
                await asyncio.sleep(LOCK_RETRY_S)
    except BaseException:
        lock.release()
        raise


def _open_checked(path: Path, mode: _OpenMode) -> sqlite3.Connection:
    connection = open_file(path, checks_all=mode.checks_all, is_urgent=mode.is_urgent)
    if mode.checks_all:
        with suppress(OSError):
            _get_damage_flag(path).unlink()
    return connection


def _repair_file(path: Path, damage: sqlite3.Error | None) -> None:
    """Rebuild a file that was found corrupt, or else finish an interrupted rebuild. Needs the exclusive lock."""
    if damage is None:
        finish_rebuild(path)
    else:
        rebuild_database(path, str(damage))


async def _connect(open_connection: Callable[[], sqlite3.Connection]) -> aiosqlite.Connection:
    # Open the file outside aiosqlite, which leaks a thread if opening fails.
    opened_file = await asyncio.to_thread(open_connection)
    if is_virtual_time():  # The clock would run ahead while a thread works.
        return _InlineConnection(opened_file)
    opened_file.execute("PRAGMA busy_timeout=0")  # See `Database._run`.
    connection = aiosqlite.Connection(lambda: opened_file, _CURSOR_CHUNK_ROWS)
    connection._thread.daemon = True  # an unclosed connection must not block process exit
    return await connection


def _describe_full_disk(folder: Path) -> str:
    try:
        disk = os.statvfs(folder)
    except OSError:
        return ""  # the next write will report the problem
    free = disk.f_bavail * disk.f_frsize
    return "" if free >= MIN_FREE_BYTES else f"the disk is full ({free // 1024} kB left)"


def _describe_error(error: BaseException) -> str:
    """Return a user-friendly error message. SQLite may report a full disk as `disk I/O error`."""
    full_disk_errors = ("SQLITE_FULL", "SQLITE_IOERR_SHMSIZE")
    if getattr(error, "sqlite_errorname", "") in full_disk_errors or getattr(error, "errno", None) == errno.ENOSPC:
        return "the disk is full"
    return f"it is damaged ({error})" if is_damage(error) else str(error)
