"""Runs a session's consistency check in a recorder process, and forwards its reports as observations."""

import asyncio
from functools import partial
from pathlib import Path

import msgspec

from console.faults.revert.watchdog_process import LOG_NAME
from console.model.consistency import (
    CheckPhase,
    CheckPreview,
    CheckRequest,
    CheckState,
    Verdict,
    format_counts,
    format_database,
)
from console.model.observation import CHECK, Observation
from console.model.platform import PlatformError
from console.model.session.session_api import RefusedError
from console.model.session.session_events import Noted
from console.model.view import Mode
from console.tidb.sql_endpoint import find_sql_address
from console.util.structs import replace
from console.workloads.consistency.config import (
    CONCLUDE_LINE,
    RunningClient,
    build_config,
    create_run_name,
    mark_violation,
    remove_old_histories,
)
from console.workloads.consistency.consent import count_ranges, preview_check

from .client_controller import ClientController

ALREADY_RUNNING = "a consistency check is already running"


class CheckController(ClientController[CheckState]):
    """Starts and stops a session's consistency check. Implements `ConsistencyApi`.

    The check's state is in `Cluster.consistency`.
    """

    @property
    def state(self) -> CheckState | None:
        """The running or most recent check."""
        return self._resources.pipeline.cluster.consistency

    async def preview(self, request: CheckRequest) -> CheckPreview:
        """Describe what a check would do, or why it cannot start."""
        actor = self._resources.actor
        is_raw = request.is_raw or self._resources.settings.safety.raw
        if actor is None or self._resources.read_only:
            return CheckPreview(refusal=f"this console is read-only: {self._resources.read_only}")
        if actor.disarmed or self.is_running:
            return CheckPreview(
                refusal=f"the console is disarmed: {actor.disarmed}" if actor.disarmed else ALREADY_RUNNING
            )
        try:
            instances = await actor.lab.list_instances()
            sql_address = await find_sql_address(actor.lab, self._resources.settings.sql)
            return await preview_check(actor.lab, instances, replace(request, is_raw=is_raw), sql_address)
        except PlatformError as error:
            return CheckPreview(refusal=str(error), is_transient=error.retryable)

    async def wait_for_preview(self, request: CheckRequest) -> CheckPreview:
        """Do the same as `preview`, retrying transient failures."""
        return await self._retry_preview(partial(self.preview, request))

    async def start(self, request: CheckRequest) -> CheckState:
        """Start a check and wait until it is recording. Raises RefusedError."""
        try:
            async with self._starting:
                await self._start_process(request)
        except RefusedError as error:
            if self._resources.actor is not None:
                await self._resources.actor.record_action("refused", kind="check", code="CHECK", why=str(error))
            raise
        await self._wait_until_begun()
        state = self.state
        assert state is not None, "the start of the process has set it"
        if not state.is_running:
            raise RefusedError(state.error or "the check was stopped")
        return state

    async def _start_process(self, request: CheckRequest) -> None:
        preview = await self.wait_for_preview(request)
        if preview.refusal:
            raise RefusedError(preview.refusal)
        resources = self._resources
        actor = self._resources.actor
        assert actor is not None
        clock = resources.clock
        run = create_run_name(actor.lab, clock.wall())
        try:
            parts = count_ranges(await actor.lab.wait_for("the server list").retry(actor.lab.list_instances))
            config = build_config(
                actor.lab, actor.db.path, resources.settings, run, parts, sql_address=preview.sql_address
            )
            config = replace(
                config,
                zero=clock.zero,
                speed=clock.speed,
                stale_reads=request.stale_reads,
                through_sql=preview.through_sql,
                cluster_id=preview.cluster_id,
                oracles=request.oracles,
                check_rate=request.rate,
                settle_s=request.settle_s,
            )
            database = {"database": format_database(run), "sql": preview.sql_address} if preview.through_sql else {}
            await actor.record_action("check", id=run, ranges=parts, **database, **msgspec.structs.asdict(request))
            await asyncio.to_thread(remove_old_histories, actor.db.path, resources.settings.record)
            self._process = await asyncio.to_thread(resources.start_recorder, config)
        except (PlatformError, OSError) as error:
            raise RefusedError(f"failed to start the recorder: {error}") from error
        self._has_begun.clear()
        self._pass_on(CheckState(run, began=clock.now(), stale_reads=request.stale_reads))
        self._following = asyncio.create_task(self._follow(self._process), name="consistency check")

    async def _follow(self, process: RunningClient[CheckState]) -> None:
        is_kept = False
        try:
            async for state in process.follow_states():
                if state.analysis.verdict is Verdict.VIOLATED and state.history and not is_kept:
                    is_kept = True
                    await self._keep_evidence(Path(state.history))
                self._report_wait(state.waiting)
                self._pass_on(state)
            if self.state is not None and self.state.is_running:
                self._pass_on(_build_broken_state(self.state))
                await self.remove_abandoned_keys()
        finally:
            self._has_begun.set()

    async def _keep_evidence(self, history: Path) -> None:
        resources = self._resources
        recording = resources.recording if resources.mode is Mode.LIVE else None
        try:
            await asyncio.to_thread(mark_violation, history, recording.path.name if recording else "")
        except OSError as error:
            text = f"failed to exempt the history from expiry; copy it elsewhere: {error}"
            self._emit(Noted(resources.clock.now(), "check", text, "warn"))

    def _pass_on(self, state: CheckState) -> None:
        now = self._resources.clock.now()
        before = self.state
        self._feed(Observation(now, CHECK, "state", msgspec.json.decode(msgspec.json.encode(state))))
        if state.phase is CheckPhase.RECORDING and not self._has_begun.is_set():
            self._emit(Noted(now, "check", "consistency check started", "act"))
            if state.uncovered:
                self._emit(Noted(now, "check", state.describe_uncovered(), "warn"))
            self._has_begun.set()
        elif before is not None and before.run == state.run and before.stale_reads != state.stale_reads:
            setting = "on" if state.stale_reads else "off"
            self._emit(Noted(now, "check", f"stale reads are {setting}", "act"))
        if not state.is_running:
            text = "; ".join(filter(None, (format_counts(state.analysis), state.analysis.reason, state.error)))
            is_good = state.analysis.verdict is Verdict.VALID and not state.error
            self._emit(Noted(now, "check", f"check finished: {text}", "good" if is_good else "bad"))

    def set_stale_reads(self, on: bool) -> bool:
        """Switch the check's reads to followers or back to leaders. Returns False if no check is recording."""
        return self._process is not None and self._process.send_line(b"stale" if on else b"fresh")

    async def stop(self) -> CheckState | None:
        """Stop the check, wait for its final reads and cleanup, and return its final state."""
        if self._process is not None and self._following is not None:
            self._process.send_line(CONCLUDE_LINE)
            self._process.stop()
            await asyncio.wait({self._following})
        return self.state


def _build_broken_state(state: CheckState) -> CheckState:
    """Return the final state of a check whose recorder process crashed.

    A VALID verdict becomes NOT_TESTED, because the final read of the keys did not run.
    """
    analysis = state.analysis
    if analysis.verdict is Verdict.VALID:
        analysis = replace(analysis, verdict=Verdict.NOT_TESTED, reason="the final key read did not run")
    error = f"the recorder exited unexpectedly; see {LOG_NAME} in the data directory"
    return replace(state, phase=CheckPhase.ENDED, analysis=analysis, error=error, ticks=())
