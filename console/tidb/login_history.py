"""Remembers how monitoring logins ended, across runs, so that repeated commands cannot lock an account.

TiDB counts failed logins per account, whichever server or proxy they reach. There is therefore one file for each
combination of cluster ID and credentials. A configured address has one too, because it may lead to another cluster than
the monitored one. A file's name is a salted, slow hash, and it holds no secret.
"""

import asyncio
import contextlib
import hashlib
import os
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

import msgspec

from console.faults.scratch.record import try_lock
from console.model.platform import PlatformError
from console.tikv.pd_client import PdClient, read_cluster_id
from console.util.data_folder import make_private_folder

from .sql_errors import SqlSetupError

FOLDER_NAME = "sql-logins"
MAX_UNANSWERED = 2  # TiDB may have counted each as a failure, and three is the usual lockout limit.
MAX_RECORD_BYTES = 4096
LOCK_POLL_S = 0.05
RETRY_ADVICE = "to try the same credentials again, add --retry-login to `chaos-console status`"


@dataclass
class LoginRecord:
    """What a cluster has said about one set of credentials."""

    was_accepted: bool = False
    rejection: str = ""  # the message to show instead of logging in
    unanswered: int = 0  # consecutive logins that timed out, or were in flight when the console exited


class LoginHistory:
    """Decides whether a login may be sent, and stores its result. Consoles that share a data directory take turns.

    Example::

        await history.select_credentials((user, password))
        async with history.attempt() as record:
            await log_in()
            record.was_accepted = True

    Args:
        should_retry: Allow one login despite earlier results.
        is_separate: Keep the results for `address` apart from the cluster's other logins.
    """

    def __init__(
        self, home: Path, pd: PdClient, address: str = "", *, should_retry: bool = False, is_separate: bool = False
    ) -> None:
        self._folder = home / FOLDER_NAME
        self._pd = pd
        self._should_retry = should_retry
        self._is_separate = is_separate
        self._cluster_id = ""
        self._credentials: Sequence[object] = ()
        self._address = address
        self._file_names: list[str] = []  # the cluster's, and then the address's

    async def select_credentials(self, credentials: Sequence[object]) -> None:
        """Set the credentials of the following attempts. Raises SqlSetupError if the cluster cannot be identified."""
        if credentials == self._credentials:
            return
        if not self._cluster_id:
            with contextlib.suppress(PlatformError):
                self._cluster_id = read_cluster_id((await self._pd.request_any("GET", "/members")).body)
        if not self._cluster_id:
            raise SqlSetupError("PD has not reported the cluster ID, which is needed to look up rejected logins")
        scopes = list(filter(None, (self._cluster_id, self._address)))
        if self._is_separate:
            scopes = [" ".join(scopes)]
        self._file_names = [await asyncio.to_thread(_build_file_name, scope, credentials) for scope in scopes]
        self._credentials = credentials

    @contextlib.asynccontextmanager
    async def attempt(self) -> AsyncIterator[LoginRecord]:
        """Yield the record for the block to update. Raises SqlSetupError if the login could lock the account.

        The attempt is stored as unanswered before the block, so it also counts if the console is killed.
        """
        with contextlib.ExitStack() as stack:
            files = [stack.enter_context(await asyncio.to_thread(self._open_file, name)) for name in self._file_names]
            for file in files:
                while not try_lock(file.fileno()):  # noqa: ASYNC110 - another process holds the lock
                    await asyncio.sleep(LOCK_POLL_S)
            records = [LoginRecord()]
            if not self._should_retry:
                records = [await asyncio.to_thread(_read_record, file) for file in files]
            self._should_retry = False
            for each in records:
                _check_record(each)

            record = records[0]
            record.unanswered += 1
            await asyncio.to_thread(self._write_record, files, record)
            try:
                yield record
            finally:
                await asyncio.to_thread(self._write_record, files, record)

    def _open_file(self, name: str) -> BinaryIO:
        try:
            path = make_private_folder(self._folder) / name
            return open(os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600), "r+b", buffering=0)
        except OSError as error:
            raise self._build_storage_error(error) from error

    def _write_record(self, files: Sequence[BinaryIO], record: LoginRecord) -> None:
        try:
            for file in files:
                file.seek(0)
                file.write(msgspec.json.encode(record))
                file.truncate()
        except OSError as error:
            raise self._build_storage_error(error) from error

    def _build_storage_error(self, error: OSError) -> SqlSetupError:
        return SqlSetupError(f"a rejected login could not be recorded in {self._folder} ({error.strerror})")


def _build_file_name(scope: str, credentials: Sequence[object]) -> str:
    digest = hashlib.scrypt(ascii(credentials).encode(), salt=scope.encode(), n=2**14, r=8, p=1, dklen=16)
    return f"{digest.hex()}.json"


def _read_record(file: BinaryIO) -> LoginRecord:
    try:
        return msgspec.json.decode(file.read(MAX_RECORD_BYTES) or b"{}", type=LoginRecord)
    except OSError, ValueError:
        return LoginRecord(rejection=f"the result of the last SQL login is unreadable; {RETRY_ADVICE}")


def _check_record(record: LoginRecord) -> None:
    if record.rejection:
        raise SqlSetupError(record.rejection)
    if record.unanswered >= MAX_UNANSWERED and not record.was_accepted:
        reason = f"{record.unanswered} SQL logins with untested credentials got no response, and may have failed"
        raise SqlSetupError(f"{reason}; {RETRY_ADVICE}")
