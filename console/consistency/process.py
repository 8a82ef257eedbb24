"""The recorder's process: it reaches the stores, journals its keys, records, reads everything, and removes the keys."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import ssl
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from console.faults.lab import Lab, read_loop_time
from console.faults.platform import load_platform
from console.faults.store_endpoint import open_store_endpoint
from console.model.consistency import CheckPhase, CheckState, Ending, Model, Verdict, format_database
from console.model.platform import PlatformError
from console.model.text import clean_line, pluralize
from console.storage import Database, StorageError, audit
from console.storage.check_keys import add_keys, forget_keys
from console.storage.journal import Journal
from console.tikv.address import STORE_PORT
from console.tikv.raw_client import RawClient, StoreEndpoint
from console.tikv.tls import TlsError

from . import keys
from .coverage import FaultCoverage
from .history import HistoryWriter
from .order import HISTORY_FOLDER, REMOVE_TIMEOUT_S, CheckOrder
from .recorder import MAX_OPERATIONS, HistorySink, Recorder
from .sql_client import SqlClient

TICK_S = 1.0
SPREAD_TIMEOUT_S = 10.0
SPREAD_PERIOD_S = 2.0
FINAL_READ_TIMEOUT_S = 30.0
_log = logging.getLogger("chaos-console.recorder")


class CheckProcess:
    """One check, from its order to the removal of its keys. `tell` receives its state every second."""

    def __init__(
        self,
        order: CheckOrder,
        lab: Lab,
        db: Database,
        tell: Callable[[CheckState], None],
        client: RawClient | None = None,
    ) -> None:
        self._order, self._lab, self._db, self._tell = order, lab, db, tell
        tls = lab.load_tls(order.settings)
        self._client = client or RawClient(lab.pd, self._find_endpoint, tls)
        self._sql = SqlClient(lab, order.run, order.settings.sql) if order.through_sql else None
        self._state = CheckState(order.run, began=self._now(), stale_reads=order.stale_reads)
        self._recorder: Recorder | None = None
        self._journal = Journal(db, order.lab)
        self._coverage = FaultCoverage(())
        self._sql_leaders: dict[int, int] = {}  # store by region
        self._stop = asyncio.Event()
        self._rows: dict[int, dict[str, Any]] = {}  # PD's stores by id, kept for times when PD is away

    def _now(self) -> float:
        return (read_loop_time() - self._order.zero) * self._order.speed

    async def run(self, commands: asyncio.StreamReader) -> CheckState:
        """Do what was ordered, and return the last state."""
        helpers = [asyncio.create_task(self._obey(commands)), asyncio.create_task(self._keep_reporting())]
        try:
            if not self._order.only_removes:
                await (self._sql.check_reach() if self._sql else self._check_reach())
                await add_keys(self._db, self._order.lab, self._order.run, 0 if self._sql else self._order.parts)
            try:
                if not self._order.only_removes:
                    await self._record()
            finally:
                await self._remove_keys()
        except (PlatformError, StorageError, OSError) as error:
            self._note_trouble(str(error))
        finally:
            for task in helpers:
                task.cancel()
            await (self._sql or self._client).close()
        return replace(self._state, phase=CheckPhase.ENDED, ticks=())

    def stop(self) -> None:
        """End the check in order."""
        self._stop.set()

    async def _obey(self, commands: asyncio.StreamReader) -> None:
        """Each line says whether reads are stale. The end of the input ends the check, as when the console dies."""
        while line := await commands.readline():
            self._state = replace(self._state, stale_reads=line.strip() == b"stale")
            if self._recorder is not None:
                self._recorder.stale_reads = self._state.stale_reads
        self._stop.set()

    async def _find_endpoint(self, store: int) -> StoreEndpoint:
        if store not in self._rows:
            await self._list_serving()
        row = self._rows.get(store)
        containers = await self._lab.ask_once("endpoints", self._lab.list_reachable, TICK_S)
        container = next((c for c in containers if row and c.service == row["component"]), None)
        if row is None or container is None:
            raise PlatformError(f"no container is known for the store {row['addr'] if row else store}")
        return await open_store_endpoint(self._lab, container, row["addr"])

    async def _list_serving(self) -> list[int]:
        """Return the ids of the stores that run and may lead."""
        running = {c.service for c in await self._lab.list_reachable() if c.running and not c.paused}
        rows = [row for row in await self._lab.list_stores() if row["state"] != "Tombstone" and not row["engine"]]
        self._rows |= {row["id"]: row for row in rows}
        return sorted(row["id"] for row in rows if row["state"] == "Up" and row["component"] in running)

    async def _check_reach(self) -> None:
        """Raise PlatformError unless each store can be reached, and a raw read is answered."""
        for store in await self._list_serving():
            try:
                await self._client.connect(store)
            except PlatformError as error:
                is_tls = isinstance(error.__cause__, ssl.SSLError)
                remedy = "see [tls] in the settings" if is_tls else f"publish its port {STORE_PORT}"
                raise PlatformError(f"a store cannot be reached from here: {error}; {remedy}") from error
        deadline = read_loop_time() + SPREAD_TIMEOUT_S
        while (result := await self._client.get(keys.format_range_start(0))).ending is not Ending.DONE:
            if read_loop_time() > deadline:
                raise PlatformError(f"the stores answer no raw read of API V1 ({result.error})")
            await asyncio.sleep(keys.RETRY_S)

    async def _split_ranges(self) -> None:
        starts = [keys.format_range_start(part) for part in range(self._order.parts)]
        if self._sql:
            await self._sql.create_tables(starts[1:])
            return
        await keys.split_ranges(self._lab.pd, self._order.parts)
        for start in starts:
            await self._client.read_region(start)

    async def _record(self) -> None:
        order = self._order
        await self._split_ranges()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SPREAD_TIMEOUT_S):
                while await self._list_unled():
                    await self._spread_leaders()
                    await asyncio.sleep(TICK_S / 2)
        self._coverage = FaultCoverage(await self._journal.list_recent())
        folder = Path(order.database).parent / HISTORY_FOLDER / order.run
        with contextlib.ExitStack() as stack:
            folder.mkdir(parents=True, exist_ok=True)
            sinks: dict[Model, HistorySink] = {
                model: stack.enter_context(HistoryWriter(folder / f"{model}.jsonl"))
                for model in Model
                if self._sql or model is not Model.BANK
            }
            recorder = self._recorder = Recorder(
                self._sql or self._client, order.run, order.parts, self._now, sinks, self._sql
            )
            recorder.stale_reads = self._state.stale_reads
            self._state = replace(self._state, phase=CheckPhase.RECORDING, history=str(folder), began=self._now())
            self._report()
            await self._run_until_stopped(recorder)
            self._state = replace(self._state, phase=CheckPhase.FINISHING)
            self._report()
            unread = await recorder.read_all(FINAL_READ_TIMEOUT_S)
            self._report()
        self._recorder, judgement = None, self._state.judgement
        if unread and judgement.verdict is Verdict.VALID:
            reason = f"{pluralize(unread, 'key')} could not be read at the end"
            self._state = replace(self._state, judgement=replace(judgement, verdict=Verdict.NOT_TESTED, reason=reason))

    async def _run_until_stopped(self, recorder: Recorder) -> None:
        recording, stopped = asyncio.create_task(recorder.record()), asyncio.create_task(self._stop.wait())
        spreading = asyncio.create_task(self._keep_spreading())
        covering = asyncio.create_task(self._keep_covering(recorder, self._coverage))
        await asyncio.wait({recording, stopped}, return_when=asyncio.FIRST_COMPLETED)
        for task in (stopped, spreading, covering):
            task.cancel()
        recorder.stop()
        try:
            await recording
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from errors
        await self._note_faults(recorder, self._coverage)
        self._coverage.finish()
        if not self._stop.is_set():
            self._note_trouble(f"it ended by itself after {MAX_OPERATIONS:,} operations")

    async def _list_unled(self) -> list[int]:
        """Return the stores that run and lead none of the keys. Where that cannot be told, nothing changes."""
        stores = await self._list_serving()
        if self._sql:
            self._sql_leaders = await self._sql.map_leaders() or self._sql_leaders
            leaders = set(self._sql_leaders.values())
        else:
            leaders = await keys.list_leaders(self._lab.pd, self._order.parts) or set()
        if not leaders:
            return []
        unled = [store for store in stores if store not in leaders]
        self._state = replace(self._state, unled=tuple(self._rows[store]["component"] for store in unled))
        return unled

    async def _spread_leaders(self) -> None:
        """Take one step towards a leader on each store."""
        stores = await self._list_serving()
        if self._sql:
            await keys.spread_regions(self._lab.pd, list(self._sql_leaders), stores)
        else:
            await keys.split_ranges(self._lab.pd, self._order.parts)  # PD may have merged them.
            await keys.spread_leaders(self._lab.pd, self._order.parts, stores)

    async def _keep_spreading(self) -> None:
        """PD moves leaders as it likes, and gives none to a store that has just returned. A fault is not opposed."""
        while True:
            await asyncio.sleep(SPREAD_PERIOD_S)
            with contextlib.suppress(TimeoutError, PlatformError, StorageError):
                async with asyncio.timeout(SPREAD_TIMEOUT_S):
                    if any(not each.state.undone for each in await self._journal.list_live()):
                        # The lack of leaders is then the fault's doing, and would betray a secret one.
                        self._state = replace(self._state, unled=())
                    elif await self._list_unled():
                        await self._spread_leaders()

    async def _keep_covering(self, recorder: Recorder, coverage: FaultCoverage) -> None:
        while True:
            await asyncio.sleep(TICK_S)
            await self._note_faults(recorder, coverage)

    async def _note_faults(self, recorder: Recorder, coverage: FaultCoverage) -> None:
        served = set(recorder.served)
        recorder.served.clear()
        if served:  # Through SQL the servers are TiDBs, which have asked the leaders.
            served |= {self._rows[store]["component"] for store in self._sql_leaders.values() if store in self._rows}
        stores = {row["component"] for row in self._rows.values()}
        try:
            coverage.add_look(await self._journal.list_recent(), served, stores)
        except StorageError as error:
            _log.warning("check %s: the journal could not be read: %s", self._order.run, error)

    async def _remove_keys(self) -> None:
        order = self._order
        self._state = replace(self._state, phase=CheckPhase.FINISHING)
        if self._sql:
            failure = await self._sql.drop_database(REMOVE_TIMEOUT_S)
        else:
            failure = await keys.remove_keys(self._client, order.run, order.parts, REMOVE_TIMEOUT_S)
        if failure and not order.simulated_at:
            left, word = (f"database {format_database(order.run)}", "it") if self._sql else ("keys", "them")
            self._note_trouble(f"its {left} may remain ({failure}); `chaos-console revert` removes {word}")
        else:
            await forget_keys(self._db, order.lab, order.run)
        judgement = self._state.judgement
        result = (
            {}
            if order.only_removes
            else {"verdict": judgement.verdict, "said": judgement.reason, "checked": judgement.checked}
        )
        await audit.append(
            self._db,
            "recorder",
            "check-ended",
            {"lab": order.lab, "id": order.run, "keys_removed": not failure, **result},
        )

    def _note_trouble(self, text: str) -> None:
        _log.warning("check %s: %s", self._order.run, text)
        self._state = replace(
            self._state, trouble="; ".join(filter(None, (self._state.trouble, clean_line(text, 400))))
        )

    async def _keep_reporting(self) -> None:
        while True:
            self._report()
            await asyncio.sleep(TICK_S)

    def _report(self) -> None:
        state, recorder = replace(self._state, ticks=()), self._recorder
        if recorder is not None:
            judgement = recorder.judge()
            if judgement.verdict is Verdict.VALID and (unmet := self._coverage.describe_unmet()):
                judgement = replace(judgement, verdict=Verdict.NOT_TESTED, reason=unmet)
            is_new = judgement.verdict is Verdict.VIOLATED and state.violated_at is None
            state = replace(
                state,
                judgement=judgement,
                violated_at=max(op.ended for op in judgement.evidence) if is_new else state.violated_at,
                not_done=recorder.endings[Ending.NOT_DONE],
                longest_gap_s=round(recorder.longest_gap_s, 2),
                ticks=(recorder.take_tick(),),
            )
        self._state = state
        self._tell(state)


def write_state(state: CheckState) -> None:
    """Tell the console, if it still listens."""
    with contextlib.suppress(OSError):
        os.write(sys.stdout.fileno(), msgspec.json.encode(state) + b"\n")


async def _run_order() -> None:
    commands = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(commands), sys.stdin)
    order = msgspec.json.decode(await commands.readline(), type=CheckOrder)
    try:
        async with contextlib.AsyncExitStack() as stack:
            platform = load_platform(order.platform)
            if order.simulated_at:
                lab = platform.open_simulated(order.lab, order.simulated_at, order.project)
            else:
                lab = platform.open_lab(order.lab, order.address, order.project, order.settings)
            stack.push_async_callback(lab.disconnect)
            db = await Database.open(Path(order.database), repair=False)
            stack.push_async_callback(db.close)
            check = CheckProcess(order, lab, db, write_state)
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, check.stop)
            state = await check.run(commands)
    except (PlatformError, StorageError, TlsError) as error:
        state = CheckState(order.run, CheckPhase.ENDED, trouble=clean_line(error, 400))
    write_state(state)


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(message)s")
    asyncio.run(_run_order())
