"""The configuration of the process of a check or a load, and the start of that process.

It is a process of its own, so that neither the screen nor the end of the console disturbs it. It reads its
configuration from its first line of input, and writes its state once a second. When its input ends, it removes its
keys.
"""

from __future__ import annotations

import asyncio
import shutil
import subprocess
import time
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path
from typing import Generic, Protocol, TypeVar

import msgspec

from console.faults.lab import Lab
from console.faults.watchdog_process import open_log
from console.model.consistency import MAX_CHECK_RATE, CheckState
from console.model.oracles import Oracle
from console.model.own_load import is_load_run
from console.settings import RecordSettings, Settings
from console.storage import Database
from console.storage.check_keys import list_abandoned_keys
from console.util.own_process import build_own_command, build_own_environment
from console.util.structs import replace

HISTORY_FOLDER = "histories"
MAX_LINE_BYTES = 1 << 20
REMOVE_TIMEOUT_S = 60.0
IN_USE_S = 600.0  # a history that was written since then may belong to a check that runs
CONCLUDE_LINE = b"conclude"  # It tells a check that its console will wait for the oracles.
StateT_co = TypeVar("StateT_co", covariant=True)


class CheckConfig(msgspec.Struct, frozen=True):
    """All that the check's process needs to know to begin."""

    run: str
    parts: int
    lab: str
    platform: str
    address: str
    project: str
    database: str
    settings: Settings
    simulated_at: str = ""  # the address of a simulation that ends with the console
    zero: float = 0.0  # of the session clock
    speed: float = 1.0  # of the session clock
    stale_reads: bool = False
    check_rate: float = MAX_CHECK_RATE
    only_removes: bool = False  # it removes the keys of an earlier check
    through_sql: bool = False  # its keys are in a database of TiDB
    oracles: tuple[Oracle, ...] = ()
    settle_s: float = 0.0  # on the session clock
    cluster_id: str = ""  # of the only cluster in which it writes; empty for keys that version 0.4.0 has left


def build_config(
    lab: Lab, database: Path, settings: Settings, run_id: str, parts: int, *, sql_address: str = ""
) -> CheckConfig:
    """Return the configuration of a check of a lab. `sql_address` replaces the endpoint in the settings."""
    sql = replace(settings.sql, address=sql_address or settings.sql.address)
    needed_settings = Settings(tls=settings.tls, map=settings.map, sql=sql)
    return CheckConfig(
        run=run_id,
        parts=parts,
        lab=lab.id,
        platform=lab.platform,
        address=lab.address,
        project=lab.project,
        database=str(database),
        settings=needed_settings,
        simulated_at=lab.simulated_at,
    )


def create_run_name(lab: Lab, wall: float) -> str:
    """Return a new name for a check or a load, which is part of its keys."""
    return f"{time.strftime('%Y%m%d-%H%M%S', time.gmtime(wall))}-{lab.create_id()[:6]}"


class RunningClient(Protocol[StateT_co]):
    """The calls of `ClientProcess`; a session in virtual time has no process behind them."""

    def send_line(self, line: bytes) -> bool: ...
    def stop(self) -> None: ...
    def kill(self) -> None: ...
    def follow_states(self) -> AsyncIterator[StateT_co]: ...


class ClientProcess(Generic[StateT_co]):
    """The process, in a session of its own: neither a signal to the console's terminal nor the console's end stops it
    before it has removed its keys. Raises OSError."""

    def __init__(self, module: str, config: CheckConfig, state_type: type[StateT_co]) -> None:
        self._state_type = state_type
        with open(open_log(Path(config.database)), "ab") as log:
            self._process = subprocess.Popen(
                build_own_command(module),
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                env=build_own_environment(),
                start_new_session=True,
            )
        self.send_line(msgspec.json.encode(config))

    def send_line(self, line: bytes) -> bool:
        """Return False if the process takes no more input."""
        assert self._process.stdin is not None
        try:
            return bool(self._process.stdin.write(line + b"\n"))
        except (OSError, ValueError):
            return False

    def stop(self) -> None:
        """End its input, and so its work."""
        assert self._process.stdin is not None
        self._process.stdin.close()

    def kill(self) -> None:
        """End it at once, and leave its keys."""
        self._process.kill()
        self._process.wait()

    async def follow_states(self) -> AsyncIterator[StateT_co]:
        """Yield its states until it has ended."""
        lines = asyncio.StreamReader(MAX_LINE_BYTES)
        loop = asyncio.get_running_loop()
        pipe, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), self._process.stdout)
        try:
            async for line in lines:
                if line.endswith(b"\n"):
                    yield msgspec.json.decode(line, type=self._state_type)
            await asyncio.to_thread(self._process.wait)
        finally:
            pipe.close()
            self.stop()


def start_check_process(config: CheckConfig) -> ClientProcess[CheckState]:
    """Start the recorder's process. Raises OSError."""
    return ClientProcess("console.consistency.process", config, CheckState)


def remove_old_histories(database: Path, settings: RecordSettings) -> None:
    """Remove the histories that are older, or together larger, than flight records may be. Raises OSError."""
    kept_bytes = 0
    for folder in sorted((database.parent / HISTORY_FOLDER).glob("*/"), reverse=True):
        files = [path.stat() for path in folder.iterdir()]
        kept_bytes += sum(file.st_size for file in files)
        age_s = time.time() - max(file.st_mtime for file in [folder.stat(), *files])
        if age_s > timedelta(days=settings.days).total_seconds() or (
            kept_bytes > settings.total_megabytes * 1_000_000 and age_s > IN_USE_S
        ):
            shutil.rmtree(folder)


async def remove_abandoned_keys(lab: Lab, db: Database, settings: Settings) -> list[tuple[str, bool]]:
    """Remove the keys of checks and loads whose process has died.

    Returns a message for each, and whether keys remain. Raises StorageError, OSError.
    """
    messages = []
    for run_id, parts, cluster_id in await list_abandoned_keys(db, lab.id):
        config = replace(
            build_config(lab, db.path, settings, run_id, parts),
            only_removes=True,
            through_sql=not parts,
            cluster_id=cluster_id,
        )
        states = [state async for state in (await asyncio.to_thread(start_check_process, config)).follow_states()]
        error = states[-1].error if states and not states[-1].is_running else "the recorder failed to remove them"
        leftover_kind = "keys" if parts else "database"
        owner = "load" if is_load_run(run_id) else "consistency check"
        may_remain = bool(error) and not (states and states[-1].is_cluster_gone)
        messages.append((f"found leftover {leftover_kind} from {owner} {run_id}; {error or 'removed'}", may_remain))
    return messages
