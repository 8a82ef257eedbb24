"""The built-in workload's subprocess: loads its records, sends requests, applies client faults, and cleans up."""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

from console.faults.lab import Lab, read_loop_time
from console.model.clients.builtin_load import BuiltinLoadState, LoadPhase, LoadTick
from console.model.platform import PlatformError
from console.model.retry import Backoff
from console.model.vocabulary import FaultType
from console.storage import Database, StorageError
from console.storage.audit_log import audit
from console.storage.load_files import Heartbeat, LoadFault, LoadFiles
from console.tikv.cluster_identity import ClusterReplacedError
from console.tikv.raw_client import RawClient
from console.util.host_identity import identify_this_process
from console.util.own_process import allow_files_for
from console.util.structs import replace
from console.workloads.consistency.child import join_errors, run_child, write_state
from console.workloads.consistency.config import RunningClient
from console.workloads.consistency.key_space import KeySpace, KeysRemainError
from console.workloads.consistency.sql_client import SqlProfile

from .config import LoadConfig, start_load_process
from .traffic import GIVE_UP_S, Traffic

TICK_S = 1.0
FAULT_POLL_S = 0.25
_log = logging.getLogger("chaos-console.load")


class BuiltinLoadProcess:
    """Runs the built-in workload from startup to record removal.

    `run` journals and loads the records, then sends requests until the command stream closes or `stop` is called. Other
    processes inject client faults through `LoadFiles`.

    Args:
        emit: Called with the workload's state every second.
        client: Overrides the default RawKV client.
        start_second: Starts a second client. It runs in a separate process so that it does not skew this one's latency.
    """

    def __init__(
        self,
        config: LoadConfig,
        lab: Lab,
        db: Database,
        emit: Callable[[BuiltinLoadState], None] = write_state,
        client: RawClient | None = None,
        start_second: Callable[[LoadConfig], RunningClient[BuiltinLoadState]] = start_load_process,
    ) -> None:
        self._config = config
        self._db = db
        self._emit = emit
        self._start_second = start_second
        sql_profile = SqlProfile(connections=config.threads, timeout_s=GIVE_UP_S, autocommit=True)
        if config.sql_timeout_s is not None:
            timeout_s = config.sql_timeout_s / config.speed
            sql_profile = replace(sql_profile, timeout_s=timeout_s, login_timeout_s=timeout_s)
        self._keys = KeySpace(config, lab, db, client, sql_profile)
        self._traffic = Traffic(self._keys.client, config, lambda: read_loop_time() * config.speed)
        self._files = LoadFiles(Path(config.database).parent, config.lab)
        self._shares_ticks = not lab.is_embedded  # No other console can open an embedded lab.
        self._process = identify_this_process()
        self._state = BuiltinLoadState(config.run, LoadPhase.STARTING, config.workload, config.rate, config.through_sql)
        self._fault = ""  # the ID of the active injection
        self._served_count = 0
        self._stop = asyncio.Event()
        self._backoff = Backoff(subject="the workload to start", report=self._report_wait, stop=self._stop)

    async def run(self, commands: asyncio.StreamReader) -> BuiltinLoadState:
        """Run until the command stream closes, which includes a console crash, and return the final state."""
        listening_task = asyncio.create_task(commands.read())
        listening_task.add_done_callback(lambda _: self.stop())
        try:
            if self._config.is_second:
                await self._run_second()
            else:
                await self._run_first()
        except (PlatformError, StorageError, OSError) as error:
            self._note_error(str(error))
        finally:
            listening_task.cancel()
            await self._keys.client.close()
        return replace(self._state, phase=LoadPhase.ENDED, tick=None, number=self._state.number + 1)

    def stop(self) -> None:
        """Stop the workload gracefully."""
        self._stop.set()

    async def _run_second(self) -> None:
        """Run as the extra client of a fault. It uses the records of the first client, and does not remove them."""
        allow_files_for(self._config.threads)  # With SQL, each thread has its own connection.
        self._report(LoadPhase.RUNNING)
        await self._run_until_stopped(self._traffic.run())

    async def _run_first(self) -> None:
        try:
            self._report(LoadPhase.STARTING)
            await self._backoff.retry(self._keys.claim)
            try:
                with contextlib.suppress(ClusterReplacedError):  # Reported during record removal.
                    async with self._keys.hold_lab(self.stop), self._keys.cluster.cancel_on_replacement():
                        await self._send_requests()
            finally:
                self._report(LoadPhase.FINISHING)
                await self._remove_records()
        finally:
            self._files.remove_all(self._config.run)

    async def _send_requests(self) -> None:
        await self._backoff.retry(self._keys.create)
        await self._run_until_stopped(self._traffic.write_records())
        self._traffic.take_tick()  # Discard the metrics of the initial writes.
        self._report(LoadPhase.RUNNING)
        await self._run_until_stopped(
            self._traffic.run(), self._keep_reporting(), self._apply_faults(), self._keys.keep_spreading()
        )

    async def _run_until_stopped(self, *works: Coroutine[Any, Any, object]) -> None:
        """Run the coroutines until one of them finishes or the workload is stopped."""
        tasks = [asyncio.create_task(work) for work in (*works, self._stop.wait())]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        for task in done:
            task.result()

    async def _remove_records(self) -> None:
        row = {"lab": self._config.lab, "id": self._config.run, "operations": self._served_count, "keys_removed": True}
        try:
            await self._keys.remove()
        except KeysRemainError as error:
            self._note_error(str(error))
            row["keys_removed"] = False
        await audit.append(self._db, "load", "load-ended", row)

    async def _keep_reporting(self) -> None:
        """Report the metrics every tick. Nothing is reported while paused, which mimics a frozen client."""
        while True:
            await asyncio.sleep(TICK_S / self._config.speed)
            if not self._traffic.is_paused and self._traffic.counted_s >= TICK_S / 2:
                tick = self._traffic.take_tick()
                self._served_count += tick.count
                self._report(LoadPhase.RUNNING, tick)

    async def _apply_faults(self) -> None:
        while True:
            await asyncio.sleep(FAULT_POLL_S)
            fault = self._files.read_fault(self._config.run)
            if fault is None:
                continue
            try:
                if fault.kind == FaultType.CLIENT_PAUSED:
                    await self._pause(fault)
                else:
                    await self._add_client(fault)
            finally:
                self._confirm_fault("")
            await self._wait_for_revert(fault)  # Do not restart a second client that has died.

    async def _pause(self, fault: LoadFault) -> None:
        self._traffic.pause()
        self._confirm_fault(fault.injection)
        await self._wait_for_revert(fault)
        self._traffic.resume()

    async def _add_client(self, fault: LoadFault) -> None:
        """Run a second client until the fault is reverted or the workload stops.

        The client is killed before this returns, so it is never running when the workload's records are deleted.
        """
        records = 1 if fault.kind == FaultType.HOT_KEYS else self._config.records
        config = replace(self._config, is_second=True, threads=fault.threads, rate=fault.rate, records=records)
        second = self._start_second(config)

        async def follow() -> None:
            async for state in second.follow_states():
                if state.is_running:
                    self._confirm_fault(fault.injection)

        try:
            await self._run_until_stopped(follow(), self._wait_for_revert(fault))
        finally:
            second.kill()

    async def _wait_for_revert(self, fault: LoadFault) -> None:
        while self._files.read_fault(self._config.run) == fault:  # noqa: ASYNC110 - another process removes the file
            await asyncio.sleep(FAULT_POLL_S)

    def _confirm_fault(self, injection: str) -> None:
        """Publish the active injection ID in the heartbeat file. An empty ID means that no fault is active."""
        self._fault = injection
        self._write_heartbeat()

    def _report(self, phase: LoadPhase, tick: LoadTick | None = None) -> None:
        self._state = replace(self._state, phase=phase, tick=tick, number=self._state.number + 1)
        if not self._config.is_second and (tick is None or self._shares_ticks):
            self._write_heartbeat()
        self._emit(self._state)

    def _report_wait(self, text: str) -> None:
        self._emit(replace(self._state, waiting=text))

    def _write_heartbeat(self) -> None:
        with contextlib.suppress(OSError):  # On a full disk, keep running. Fault injection is refused then.
            self._files.write_heartbeat(Heartbeat(self._process, self._state, self._fault))

    def _note_error(self, text: str) -> None:
        _log.warning("load %s: %s", self._config.run, text)
        self._state = replace(self._state, error=join_errors(self._state.error, text))


if __name__ == "__main__":
    run_child(
        LoadConfig, BuiltinLoadProcess, lambda config, error: BuiltinLoadState(config.run, LoadPhase.ENDED, error=error)
    )
