"""The consistency check of a session: it starts the recorder's process, and passes on what that reports."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import msgspec
from msgspec.structs import replace

from console.consistency.config import (
    CONCLUDE_LINE,
    RunningClient,
    build_config,
    create_run_name,
    remove_abandoned_keys,
    remove_old_histories,
)
from console.consistency.consent import count_ranges, preview_check
from console.faults.watchdog_process import LOG_NAME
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
from console.model.session_events import Noted, SessionEvent
from console.observe.supervised_source import Emit
from console.storage import StorageError

from .resources import SessionResources

CLOSE_TIMEOUT_S = 10.0  # the console waits so long for the recorder, which goes on removing its keys without it
ALREADY_RUNNING = "a consistency check is running already"


class CheckController:
    """Starts and ends the consistency check of a session; implements `ConsistencyApi`.

    The state of the check is `Cluster.consistency`.
    """

    def __init__(self, resources: SessionResources, feed: Emit, emit: Callable[[SessionEvent], None]) -> None:
        self._resources = resources
        self._feed = feed
        self._emit = emit
        self._process: RunningClient[CheckState] | None = None
        self._following: asyncio.Task[None] | None = None
        self._has_begun = asyncio.Event()
        self._starting = asyncio.Lock()

    @property
    def state(self) -> CheckState | None:
        """The check that runs, or the last one."""
        return self._resources.pipeline.cluster.consistency

    @property
    def is_running(self) -> bool:
        """Whether the recorder's process runs."""
        return self._following is not None and not self._following.done()

    async def preview(self, request: CheckRequest) -> CheckPreview:
        """Return what a check would do, and why it cannot start."""
        actor = self._resources.actor
        is_raw = request.is_raw or self._resources.settings.safety.raw
        if actor is None or self._resources.read_only:
            return CheckPreview(refusal=f"this console is read-only: {self._resources.read_only}")
        if actor.disarmed or self.is_running:
            return CheckPreview(
                refusal=f"the console is disarmed: {actor.disarmed}" if actor.disarmed else ALREADY_RUNNING
            )
        try:
            return await preview_check(actor.lab, await actor.lab.list_instances(), replace(request, is_raw=is_raw))
        except PlatformError as error:
            return CheckPreview(refusal=str(error))

    async def start(self, request: CheckRequest) -> str:
        """Start a check and wait until it records. Returns why it does not, or an empty text."""
        async with self._starting:
            preview = await self.preview(request)
            refusal = preview.refusal or await self._start_process(request, preview)
        if refusal:
            if self._resources.actor is not None:
                await self._resources.actor.record_action("refused", kind="check", code="CHECK", why=refusal)
            return refusal
        await self._has_begun.wait()
        state = self.state
        return "" if state is None or state.is_running else state.error or "the check was stopped"

    async def _start_process(self, request: CheckRequest, preview: CheckPreview) -> str:
        resources = self._resources
        actor = self._resources.actor
        assert actor is not None
        clock = resources.clock
        run = create_run_name(actor.lab, clock.wall())
        try:
            parts = count_ranges(await actor.lab.list_instances())
            config = build_config(actor.lab, actor.db.path, resources.settings, run, parts)
            config = replace(
                config,
                zero=clock.zero,
                speed=clock.speed,
                stale_reads=request.stale_reads,
                through_sql=preview.through_sql,
                cluster_id=preview.cluster_id,
                oracles=request.oracles,
                settle_s=request.settle_s,
            )
            database = {"database": format_database(run)} if preview.through_sql else {}
            await actor.record_action("check", id=run, ranges=parts, **database, **msgspec.structs.asdict(request))
            await asyncio.to_thread(remove_old_histories, actor.db.path, resources.settings.record)
            self._process = await asyncio.to_thread(resources.start_recorder, config)
        except (PlatformError, OSError) as error:
            return f"the recorder did not start: {error}"
        self._has_begun.clear()
        self._pass_on(CheckState(run, began=clock.now(), stale_reads=request.stale_reads))
        self._following = asyncio.create_task(self._follow(self._process), name="consistency check")
        return ""

    async def _follow(self, process: RunningClient[CheckState]) -> None:
        try:
            async for state in process.follow_states():
                self._pass_on(state)
            if self.state is not None and self.state.is_running:
                self._pass_on(_build_broken_state(self.state))
                await self.remove_abandoned_keys()
        finally:
            self._has_begun.set()

    async def remove_abandoned_keys(self) -> None:
        """Remove the keys of checks and loads whose process has died."""
        await remove_dead_keys(self._resources, self._emit)

    def _pass_on(self, state: CheckState) -> None:
        now = self._resources.clock.now()
        before = self.state
        self._feed(Observation(now, CHECK, "state", msgspec.json.decode(msgspec.json.encode(state))))
        if state.phase is CheckPhase.RECORDING and not self._has_begun.is_set():
            self._emit(Noted(now, "check", "the consistency check has begun", "act"))
            if state.unled:
                self._emit(Noted(now, "check", state.describe_unled(), "warn"))
            self._has_begun.set()
        elif before is not None and before.run == state.run and before.stale_reads != state.stale_reads:
            self._emit(Noted(now, "check", f"stale reads are {'on' if state.stale_reads else 'off'}", "act"))
        if not state.is_running:
            text = "; ".join(filter(None, (format_counts(state.analysis), state.analysis.reason, state.error)))
            is_good = state.analysis.verdict is Verdict.VALID and not state.error
            self._emit(Noted(now, "check", f"the check has ended: {text}", "good" if is_good else "bad"))

    def set_stale_reads(self, on: bool) -> bool:
        """Let reads go to followers, or to leaders again. Returns False if no check is recording."""
        return self._process is not None and self._process.send_line(b"stale" if on else b"fresh")

    async def stop(self) -> CheckState | None:
        """End the check, wait until it has read and removed its keys, and return its last state."""
        if self._process is not None and self._following is not None:
            self._process.send_line(CONCLUDE_LINE)
            self._process.stop()
            await asyncio.wait({self._following})
        return self.state

    async def close(self) -> None:
        """End the check with the session."""
        if self._process is None or self._following is None or not self.is_running:
            return
        await end_with_session(self._process, self._following, is_embedded=self._resources.embedded)


async def end_with_session(process: RunningClient[object], following: asyncio.Task[None], *, is_embedded: bool) -> None:
    """End a check or a load, and give it some time to remove its keys. A simulated cluster takes them along."""
    process.stop()
    await asyncio.wait({following}, timeout=0 if is_embedded else CLOSE_TIMEOUT_S)
    following.cancel()
    if is_embedded:
        await asyncio.to_thread(process.kill)


async def remove_dead_keys(resources: SessionResources, emit: Callable[[SessionEvent], None]) -> None:
    """Remove the keys of checks and loads whose process has died, and say so."""
    actor = resources.actor
    if actor is None or resources.read_only:
        return
    try:
        messages = await remove_abandoned_keys(actor.lab, actor.db, resources.settings)
    except (StorageError, OSError) as error:
        messages = [(f"keys of an earlier consistency check or load may remain: {error}", True)]
    for message, failed in messages:
        emit(Noted(resources.clock.now(), "revert", message, "bad" if failed else "warn"))


def _build_broken_state(state: CheckState) -> CheckState:
    """Without the last read of all keys, a check that saw no violation has not tested that nothing was lost."""
    analysis = state.analysis
    if analysis.verdict is Verdict.VALID:
        analysis = replace(analysis, verdict=Verdict.NOT_TESTED, reason="the keys were not read at the end")
    error = f"the recorder has died; see {LOG_NAME} in the data folder"
    return replace(state, phase=CheckPhase.ENDED, analysis=analysis, error=error, ticks=())
