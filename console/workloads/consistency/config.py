"""Configures and starts the *client process*, a subprocess that runs a consistency check or the built-in workload.

A separate process is used so that UI rendering and console crashes cannot disturb it. It reads its config from the
first line of stdin, and writes its state to stdout once per second. When stdin closes, it removes its keys and exits.
"""

import asyncio
import shutil
import subprocess
import time
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path
from typing import NamedTuple, Protocol

import msgspec

from console.faults.lab import Lab
from console.faults.revert.watchdog_process import open_log
from console.model.clients.builtin_load import is_load_run
from console.model.consistency import MAX_CHECK_RATE, CheckState
from console.model.oracles import Oracle
from console.settings import RecordSettings, Settings
from console.storage import Database
from console.storage.check_keys import list_abandoned_keys
from console.util.own_process import build_own_command, build_own_environment
from console.util.structs import replace

HISTORY_FOLDER = "histories"
VIOLATION_FILE = ".violation"  # marks a history directory, and contains the name of the recording to keep with it
MAX_LINE_BYTES = 1 << 20
REMOVE_TIMEOUT_S = 60.0
IN_USE_S = 600.0  # a history modified this recently may belong to a running check
CONCLUDE_LINE = b"conclude"  # Signals that the console will wait for the oracle results.


class CheckConfig(msgspec.Struct, frozen=True):
    run: str  # the run name, which is part of every key
    parts: int  # the number of key ranges
    lab: str  # the lab ID
    platform: str
    address: str
    project: str
    database: str  # path of the console's SQLite database
    settings: Settings
    simulated_at: str = ""  # the network address of an embedded simulation, if any
    zero: float = 0.0  # the event loop time at which the session clock reads 0
    speed: float = 1.0  # the speed of the session clock
    stale_reads: bool = False
    check_rate: float = MAX_CHECK_RATE
    is_cleanup_only: bool = False  # only remove the keys of an earlier check
    through_sql: bool = False  # store the keys in a TiDB database
    oracles: tuple[Oracle, ...] = ()
    settle_s: float = 0.0  # how long to wait for the cluster to settle, on the session clock
    cluster_id: str = ""  # the only cluster that may be written to; empty for keys left by version 0.4.0
    seed: str = ""  # for the choice of requests; defaults to the run name


def build_config(
    lab: Lab, database: Path, settings: Settings, run_id: str, range_count: int, *, sql_address: str = ""
) -> CheckConfig:
    """Build the config for a check in a lab. `sql_address` overrides the endpoint in the settings."""
    sql = replace(settings.sql, address=sql_address or settings.sql.address)
    needed_settings = Settings(tls=settings.tls, map=settings.map, sql=sql)
    return CheckConfig(
        run=run_id,
        parts=range_count,
        lab=lab.id,
        platform=lab.platform,
        address=lab.address,
        project=lab.project,
        database=str(database),
        settings=needed_settings,
        simulated_at=lab.simulated_at,
    )


def create_run_name(lab: Lab, wall: float) -> str:
    """Return a unique run name for a check or workload. The name becomes part of its keys."""
    return f"{time.strftime('%Y%m%d-%H%M%S', time.gmtime(wall))}-{lab.create_id()[:6]}"


class RunningClient[StateT](Protocol):
    """The interface of `ClientProcess`. Sessions in virtual time implement it without a subprocess."""

    def send_line(self, line: bytes) -> bool: ...
    def stop(self) -> None: ...
    def kill(self) -> None: ...
    def follow_states(self) -> AsyncIterator[StateT]: ...


class ClientProcess[StateT]:
    """A check or workload subprocess. The constructor raises OSError.

    The process runs in its own session, so that it can still remove its keys after a terminal signal or a console
    crash.
    """

    def __init__(self, module: str, config: CheckConfig, state_type: type[StateT]) -> None:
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
        """Write a line to the process's stdin. Returns False if stdin is closed."""
        assert self._process.stdin is not None
        try:
            return bool(self._process.stdin.write(line + b"\n"))
        except OSError, ValueError:
            return False

    def stop(self) -> None:
        """Close the process's stdin, which makes it shut down gracefully."""
        assert self._process.stdin is not None
        self._process.stdin.close()

    def kill(self) -> None:
        """Kill the process immediately, leaving its keys in place."""
        self._process.kill()
        self._process.wait()

    async def follow_states(self) -> AsyncIterator[StateT]:
        """Yield the process's state reports until it exits."""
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
    """Start the client process of a consistency check. Raises OSError."""
    return ClientProcess("console.workloads.consistency.process", config, CheckState)


def mark_violation(history: Path, recording: str) -> None:
    """Exempt a history directory and the recording with this file name from expiry. Raises OSError."""
    (history / VIOLATION_FILE).write_text(recording, encoding="utf-8")


def list_violation_recordings(home: Path) -> set[str]:
    """Return the file names of the recordings that are kept with a violation. Raises OSError."""
    markers = (home / HISTORY_FOLDER).glob(f"*/{VIOLATION_FILE}")
    return {marker.read_text(encoding="utf-8", errors="replace") for marker in markers}


def remove_old_histories(database: Path, settings: RecordSettings) -> None:
    """Delete old histories without a violation, using the age and total size limits for recordings. Raises OSError."""
    kept_bytes = 0
    for folder in sorted((database.parent / HISTORY_FOLDER).glob("*/"), reverse=True):
        if (folder / VIOLATION_FILE).exists():
            continue
        files = [path.stat() for path in folder.iterdir()]
        kept_bytes += sum(file.st_size for file in files)
        age_s = time.time() - max(file.st_mtime for file in [folder.stat(), *files])
        is_expired = age_s > timedelta(days=settings.days).total_seconds()
        is_over_size_limit = kept_bytes > settings.total_megabytes * 1_000_000
        may_be_in_use = age_s <= IN_USE_S
        if is_expired or (is_over_size_limit and not may_be_in_use):
            shutil.rmtree(folder)


class RemovalResult(NamedTuple):
    message: str
    may_remain: bool  # the keys may still exist


async def remove_abandoned_keys(lab: Lab, db: Database, settings: Settings) -> list[RemovalResult]:
    """Remove the keys of checks and workloads whose process has died. Raises StorageError or OSError."""
    results = []
    for run_id, range_count, cluster_id in await list_abandoned_keys(db, lab.id):
        through_sql = not range_count  # the journal stores no ranges for a run that uses a SQL database
        config = build_config(lab, db.path, settings, run_id, range_count)
        config = replace(config, is_cleanup_only=True, through_sql=through_sql, cluster_id=cluster_id)
        last_state = await _run_to_exit(config)

        if last_state is None or last_state.is_running:
            error = "the recorder failed to remove them"
        else:
            error = last_state.error
        is_cluster_gone = last_state is not None and last_state.is_cluster_gone
        leftover_kind = "database" if through_sql else "keys"
        owner = "load" if is_load_run(run_id) else "consistency check"
        message = f"found leftover {leftover_kind} from {owner} {run_id}; {error or 'removed'}"
        results.append(RemovalResult(message, may_remain=bool(error) and not is_cluster_gone))
    return results


async def _run_to_exit(config: CheckConfig) -> CheckState | None:
    """Run a client process until it exits. Return its last state, or None if it reported none."""
    process = await asyncio.to_thread(start_check_process, config)
    last_state = None
    async for state in process.follow_states():
        last_state = state
    return last_state
