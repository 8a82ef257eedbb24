"""The consistency check's subprocess: journals its keys, records a history, does final reads, and cleans up."""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path

from console.faults.lab import Lab, read_loop_time
from console.faults.server_endpoint import open_member_endpoint
from console.model.consistency import CheckPhase, CheckState, Model, OperationOutcome, Verdict
from console.model.platform import PlatformError
from console.model.retry import Backoff
from console.storage import Database, StorageError
from console.storage.audit_log import audit
from console.storage.journal import Journal
from console.tikv.cluster_identity import ClusterReplacedError
from console.tikv.raw_client import RawClient
from console.tikv.timestamp_client import TimestampClient
from console.util.formatting import pluralize
from console.util.structs import replace

from .child import join_errors, run_child, write_state
from .config import CONCLUDE_LINE, HISTORY_FOLDER, CheckConfig
from .coverage import FaultCoverage
from .history_writer import HistoryWriter
from .key_space import KeySpace, KeysRemainError
from .oracles.checker import OracleClients
from .oracles.composite_checker import CompositeChecker
from .recorder import MAX_OPERATIONS, HistorySink, Recorder
from .workloads import list_workloads

TICK_S = 1.0
FINAL_READ_TIMEOUT_S = 30.0
_log = logging.getLogger("chaos-console.recorder")


class CheckProcess:
    """Runs one check from startup to key removal, and calls `emit` with its state every second."""

    def __init__(
        self,
        config: CheckConfig,
        lab: Lab,
        db: Database,
        emit: Callable[[CheckState], None] = write_state,
        client: RawClient | None = None,
        oracle_clients: OracleClients | None = None,
    ) -> None:
        self._config = config
        self._db = db
        self._emit = emit
        self._keys = KeySpace(config, lab, db, client)
        oracle_clients = oracle_clients or self._create_oracle_clients(lab)
        oracle_clients.raw.bind(self._keys.cluster)
        self._oracles = CompositeChecker(config, lab, oracle_clients)
        self._wants_oracle_results = False
        self._state = CheckState(config.run, began=self._now(), stale_reads=config.stale_reads)
        self._recorder: Recorder | None = None
        self._journal = Journal(db, config.lab)
        self._coverage = FaultCoverage(())
        self._stop = asyncio.Event()
        self._backoff = Backoff(subject="the data check to start", report=self._report_wait, stop=self._stop)

    def _report_wait(self, text: str) -> None:
        self._state = replace(self._state, waiting=text)
        self._update_and_emit()

    def _create_oracle_clients(self, lab: Lab) -> OracleClients:
        timestamps = TimestampClient(partial(open_member_endpoint, lab), lab.load_tls(self._config.settings))
        return OracleClients(self._keys.create_raw_client(), timestamps)

    def _now(self) -> float:
        return (read_loop_time() - self._config.zero) * self._config.speed

    async def run(self, commands: asyncio.StreamReader) -> CheckState:
        """Run the check, or only the cleanup if `is_cleanup_only` is set, and return the final state."""
        helpers = [asyncio.create_task(self._follow_commands(commands)), asyncio.create_task(self._emit_periodically())]
        try:
            if not self._config.is_cleanup_only:
                await self._backoff.retry(self._keys.claim)
            try:
                if not self._config.is_cleanup_only:
                    async with self._keys.hold_lab(self.stop):
                        await self._record_in_own_cluster()
            finally:
                await self._remove_keys()
        except (PlatformError, StorageError, OSError) as error:
            self._add_error(str(error))
        finally:
            for task in helpers:
                task.cancel()
            await self._keys.client.close()
            await self._oracles.close()
        return replace(self._state, phase=CheckPhase.ENDED, ticks=(), is_cluster_gone=self._keys.cluster.is_gone)

    def stop(self) -> None:
        """Stop the check gracefully."""
        self._stop.set()

    async def _follow_commands(self, commands: asyncio.StreamReader) -> None:
        """Process commands, which toggle stale reads or request oracle results. End of input stops the check."""
        while line := await commands.readline():
            if line.strip() == CONCLUDE_LINE:
                self._wants_oracle_results = True
                continue
            self._state = replace(self._state, stale_reads=line.strip() == b"stale")
            if self._recorder is not None:
                self._recorder.context.stale_reads = self._state.stale_reads
        self._stop.set()

    async def _record_in_own_cluster(self) -> None:
        """Record the history until the check is stopped or the cluster is replaced by a different one.

        A replacement is not raised here. It is reported later, when the check tries to remove its keys.
        """
        try:
            async with self._keys.cluster.cancel_on_replacement():
                await self._record()
        except ClusterReplacedError:
            self._update_and_emit()  # evaluate what was recorded so far
            self._recorder = None
            analysis = self._state.analysis
            if analysis.verdict is not Verdict.VIOLATED:  # a violation was recorded in the original cluster
                analysis = replace(analysis, verdict=Verdict.NOT_TESTED, reason="the cluster no longer exists")
            self._state = replace(self._state, analysis=analysis)

    async def _record(self) -> None:
        """Create the keys, record a history, read every key a final time, and collect the oracle results."""
        workloads = list_workloads(through_sql=self._config.through_sql)
        await self._backoff.retry(partial(self._keys.create, workloads))
        await self._oracles.prepare(self._backoff)
        self._coverage = FaultCoverage(await self._journal.list_recent())

        folder = Path(self._config.database).parent / HISTORY_FOLDER / self._config.run
        with contextlib.ExitStack() as history_files:
            folder.mkdir(parents=True, exist_ok=True)
            sinks: dict[Model, HistorySink] = {}
            for workload in workloads:
                sinks[workload.model] = history_files.enter_context(HistoryWriter(folder / f"{workload.model}.jsonl"))
            recorder = self._recorder = self._create_recorder(sinks)
            self._state = replace(
                self._state, phase=CheckPhase.RECORDING, history=str(folder), began=self._now(), waiting=""
            )
            self._update_and_emit()
            await self._run_until_stopped(recorder)

            self._state = replace(self._state, phase=CheckPhase.FINISHING)
            self._update_and_emit()
            unread_count = await recorder.read_all(FINAL_READ_TIMEOUT_S)
            self._update_and_emit()  # the verdict now includes the final reads
        self._recorder = None  # later updates keep that verdict
        self._require_final_reads(unread_count)

        if self._wants_oracle_results:
            results = await self._oracles.conclude()
            # The oracles do not verify the cluster ID. This raises ClusterReplacedError if it has changed.
            await self._keys.cluster.refute()
            self._state = replace(self._state, oracles=results)

    def _create_recorder(self, sinks: dict[Model, HistorySink]) -> Recorder:
        recorder = Recorder(
            client=self._keys.client,
            run_id=self._config.run,
            parts=self._config.parts,
            rate=self._config.check_rate,
            seed=self._config.seed,
            now=self._now,
            sinks=sinks,
            sql=self._keys.sql,
        )
        recorder.context.stale_reads = self._state.stale_reads
        return recorder

    def _require_final_reads(self, unread_count: int) -> None:
        """Withdraw a VALID verdict if a key could not be read at the end, because its writes may have been lost."""
        analysis = self._state.analysis
        if unread_count and analysis.verdict is Verdict.VALID:
            reason = f"{pluralize(unread_count, 'key')} could not be read at the end"
            self._state = replace(self._state, analysis=replace(analysis, verdict=Verdict.NOT_TESTED, reason=reason))

    async def _run_until_stopped(self, recorder: Recorder) -> None:
        recording = asyncio.create_task(recorder.record())
        stopped_task = asyncio.create_task(self._stop.wait())
        spreading_task = asyncio.create_task(self._keys.keep_spreading())
        coverage_task = asyncio.create_task(self._track_coverage(recorder, self._coverage))
        watching_task = asyncio.create_task(self._oracles.watch())
        try:
            await asyncio.wait({recording, stopped_task}, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            recording.cancel()
            await asyncio.wait({recording})
            raise
        finally:
            for task in (stopped_task, spreading_task, coverage_task, watching_task):
                task.cancel()
        recorder.stop()
        with contextlib.suppress(asyncio.CancelledError):
            await watching_task  # Propagate errors, so that a crashed oracle does not appear to have passed.
        try:
            await recording
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from errors
        await self._sample_coverage(recorder, self._coverage)
        self._coverage.finish()
        if not self._stop.is_set():
            self._add_error(f"stopped at the limit of {MAX_OPERATIONS:,} operations")

    async def _track_coverage(self, recorder: Recorder, coverage: FaultCoverage) -> None:
        while True:
            await asyncio.sleep(TICK_S)
            await self._sample_coverage(recorder, coverage)

    async def _sample_coverage(self, recorder: Recorder, coverage: FaultCoverage) -> None:
        """Record the active faults, and the servers that served operations since the previous sample."""
        serving_servers = recorder.take_serving_servers()
        if serving_servers:  # With SQL, these are TiDB servers, so add the leader stores behind them.
            serving_servers |= self._keys.list_sql_leaders()
        coverage.roles = self._keys.roles
        try:
            coverage.add_sample(await self._journal.list_recent(), serving_servers, self._keys.list_stores())
        except StorageError as error:
            _log.warning("check %s: failed to read the journal: %s", self._config.run, error)

    async def _remove_keys(self) -> None:
        config = self._config
        self._state = replace(self._state, phase=CheckPhase.FINISHING)
        is_removed = True
        try:
            await self._keys.remove()
        except KeysRemainError as error:
            self._add_error(str(error))
            is_removed = False
        analysis = self._state.analysis
        result = (
            {}
            if config.is_cleanup_only
            else {"verdict": analysis.verdict, "said": analysis.reason, "checked": analysis.checked}
        )
        await audit.append(
            self._db,
            "recorder",
            "check-ended",
            {"lab": config.lab, "id": config.run, "keys_removed": is_removed, **result},
        )

    def _add_error(self, text: str) -> None:
        _log.warning("check %s: %s", self._config.run, text)
        self._state = replace(self._state, error=join_errors(self._state.error, text))

    async def _emit_periodically(self) -> None:
        while True:
            self._update_and_emit()
            await asyncio.sleep(TICK_S)

    def _update_and_emit(self) -> None:
        """Bring the state up to date with the recorder, and emit it."""
        state = replace(self._state, ticks=(), uncovered=self._keys.uncovered, roles=self._keys.roles)
        if self._recorder is not None:
            state = self._add_recorder_results(state, self._recorder)
        self._state = state
        self._emit(state)

    def _add_recorder_results(self, state: CheckState, recorder: Recorder) -> CheckState:
        """Return the state with the verdict so far and a summary of the operations since the previous call."""
        analysis = recorder.evaluate()
        if analysis.verdict is Verdict.VALID and (uncovered_faults := self._coverage.describe_unmet()):
            analysis = replace(analysis, verdict=Verdict.NOT_TESTED, reason=uncovered_faults)
        violated_at = state.violated_at
        if analysis.verdict is Verdict.VIOLATED and violated_at is None:
            violated_at = max(operation.ended for operation in analysis.evidence)
        return replace(
            state,
            analysis=analysis,
            violated_at=violated_at,
            not_done=recorder.outcomes[OperationOutcome.NOT_DONE],
            longest_gap_s=round(recorder.longest_gap_s, 2),
            longest_unwritten_s=round(recorder.longest_unwritten_s, 2),
            ticks=(recorder.take_tick(),),
        )


if __name__ == "__main__":
    run_child(CheckConfig, CheckProcess, lambda config, error: CheckState(config.run, CheckPhase.ENDED, error=error))
