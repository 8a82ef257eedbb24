"""Runs the built-in workload process and forwards its reports, or those of another console's workload."""

import asyncio
import contextlib
import os
from collections.abc import Callable
from functools import partial

import msgspec
from msgspec.structs import asdict

from console.faults.cross_platform.builtin_load import read_builtin_load
from console.faults.revert.watchdog_process import LOG_NAME
from console.model.clients.builtin_load import (
    DEFAULT_RATE,
    LOAD_RUN_SUFFIX,
    BuiltinLoadState,
    LoadPhase,
    LoadRequest,
    choose_default_rate,
    describe_workload,
)
from console.model.clients.traffic_source import has_tidb
from console.model.consistency import CheckPreview, format_database
from console.model.observation import BUILTIN_LOAD, Observation
from console.model.platform import PlatformError
from console.model.session.session_api import RefusedError
from console.model.session.session_events import Noted, SessionEvent
from console.monitor.observe.supervised_source import Emit
from console.session.resources import SessionResources
from console.storage.load_files import LoadFiles
from console.tidb.sql_endpoint import find_sql_address
from console.util.structs import replace
from console.workloads.builtin.config import LoadConfig, count_threads, preview_load
from console.workloads.consistency.config import RunningClient, build_config, create_run_name
from console.workloads.consistency.consent import count_ranges

from .client_controller import ClientController

LOOK_PERIOD_S = 1.0  # how often to check for another process's workload
HEAR_PERIOD_S = 0.1  # poll interval while there is one; reports are timestamped when read


class LoadFailedError(RefusedError):
    """The workload was permitted but failed to start."""


class LoadController(ClientController[BuiltinLoadState]):
    """Starts and stops the built-in workload. Its metrics are in `Cluster.workload`."""

    def __init__(self, resources: SessionResources, feed: Emit, emit: Callable[[SessionEvent], None]) -> None:
        super().__init__(resources, feed, emit)
        self._request = LoadRequest()  # the previous request, which provides defaults for the next
        self.state: BuiltinLoadState | None = None  # latest report from this or another session's workload
        self.listeners: list[Callable[[BuiltinLoadState], None]] = []

    @property
    def default_rate(self) -> int:
        """The rate to use if the request has none: the configured one, or else one that suits the host."""
        if rate := self._resources.settings.load.rate:
            return rate
        actor = self._resources.actor
        is_shared = actor is not None and actor.lab.shares_console_host and has_tidb(self._resources.pipeline.cluster)
        return choose_default_rate(os.cpu_count() if is_shared else None)

    def choose_demo_request(self) -> LoadRequest | None:
        """Give a simulated SQL cluster the rate of a real lab, instead of the low one that keeps its tests fast.

        The console simulates every statement, so a faster clock gets a lower rate for the same CPU time.
        """
        if not self._resources.embedded:
            return None
        affordable_rate = round(DEFAULT_RATE / max(1.0, self._resources.clock.speed))
        return LoadRequest(rate=max(affordable_rate, self.default_rate))

    def _complete(self, request: LoadRequest) -> tuple[str, int, bool]:
        """Return (workload, rate, is_raw) from the request, falling back to the previous one, then the settings."""
        settings = self._resources.settings
        workload = request.workload or self._request.workload or settings.load.workload
        rate = request.rate or self._request.rate or self.default_rate
        return workload, rate, request.is_raw or self._request.is_raw or settings.safety.raw

    async def preview(self, request: LoadRequest) -> CheckPreview:
        """Describe what a workload would do, or why it cannot start."""
        actor = self._resources.actor
        if actor is None or self._resources.read_only:
            return CheckPreview(refusal=f"this console is read-only: {self._resources.read_only}")
        if actor.disarmed:
            return CheckPreview(refusal=f"the console is disarmed: {actor.disarmed}")
        if not self.is_running and (heartbeat := read_builtin_load(actor.lab)) is not None:
            return CheckPreview(refusal=f"another console is already running a workload (PID {heartbeat.process.pid})")
        workload, rate, is_raw = self._complete(request)
        try:
            instances = await actor.lab.list_instances()
            sql_address = await find_sql_address(actor.lab, self._resources.settings.sql)
            return await preview_load(actor.lab, instances, workload, rate, is_raw=is_raw, sql_address=sql_address)
        except PlatformError as error:
            return CheckPreview(refusal=str(error), is_transient=error.retryable)

    async def start(self, request: LoadRequest) -> str:
        """Start a workload, replacing the current one, and wait until it is sending requests.

        Returns a description of the workload. Raises RefusedError.
        """
        actor = self._resources.actor
        async with self._starting:
            preview = await self._retry_preview(partial(self.preview, request))
            if preview.refusal:
                if actor is not None:
                    await actor.record_action("refused", kind="load", code="LOAD", why=preview.refusal)
                raise RefusedError(preview.refusal)
            await self.stop()
            config = await self._start_process(request, preview)
        await self._wait_until_begun()
        if self.state is not None and not self.state.is_running:
            raise LoadFailedError(self.state.error or "the workload was stopped")
        endpoint = f" via {preview.sql_address}" if preview.sql_address else ""
        way = f"over SQL{endpoint} in a dedicated database" if config.through_sql else "on dedicated RawKV keys"
        return f"{describe_workload(config.workload, config.rate)}, {way}"

    async def _start_process(self, request: LoadRequest, preview: CheckPreview) -> LoadConfig:
        through_sql = preview.through_sql
        resources = self._resources
        actor = resources.actor
        assert actor is not None
        workload, rate, is_raw = self._complete(request)
        self._request = LoadRequest(workload, rate, is_raw)
        run = create_run_name(actor.lab, resources.clock.wall()) + LOAD_RUN_SUFFIX
        try:
            parts = count_ranges(await actor.lab.wait_for("the server list").retry(actor.lab.list_instances))
            common = build_config(
                actor.lab, actor.db.path, resources.settings, run, parts, sql_address=preview.sql_address
            )
            common = replace(
                common, speed=resources.clock.speed, through_sql=through_sql, cluster_id=preview.cluster_id
            )
            config = LoadConfig(
                **asdict(common),
                workload=workload,
                rate=rate,
                threads=count_threads(rate, request.min_threads),
                sql_timeout_s=request.sql_timeout_s,
            )
            database = {"database": format_database(run), "sql": preview.sql_address} if through_sql else {}
            await actor.record_action("load", on=True, id=run, workload=workload, rate=rate, is_raw=is_raw, **database)
            self._process = await asyncio.to_thread(resources.start_load, config)
        except (PlatformError, OSError) as error:
            raise LoadFailedError(f"process failed to start: {error}") from error
        self._has_begun.clear()
        self._pass_on(BuiltinLoadState(run, LoadPhase.STARTING, workload, rate, through_sql))
        self._following = asyncio.create_task(self._follow(self._process), name="own load")
        return config

    async def _follow(self, process: RunningClient[BuiltinLoadState]) -> None:
        try:
            async for state in process.follow_states():
                self._report_wait(state.waiting)
                self._pass_on(state)
                if state.phase is LoadPhase.RUNNING:
                    self._has_begun.set()
            if self.state is not None and self.state.is_running:
                self._pass_on(replace(self.state, phase=LoadPhase.FINISHING, tick=None))
                self._remove_files(self.state.run)
                await self.remove_abandoned_keys()
                error = f"process exited unexpectedly; see {LOG_NAME} in the data directory"
                self._pass_on(replace(self.state, phase=LoadPhase.ENDED, error=error))
        finally:
            self._has_begun.set()

    async def hear_others(self) -> None:
        """Forward reports from a workload run by another process with the same data directory, until canceled."""
        actor = self._resources.actor
        assert actor is not None
        last_forwarded: BuiltinLoadState | None = None
        while True:
            heartbeat = None if self.is_running or self._starting.locked() else read_builtin_load(actor.lab)
            if heartbeat is not None and heartbeat.state != last_forwarded:
                last_forwarded = heartbeat.state
                self._pass_on(last_forwarded)
            elif heartbeat is None and last_forwarded is not None:
                # Report the end of the other workload, unless this session has reported its own since then.
                if self.state == last_forwarded:
                    self._pass_on(replace(last_forwarded, phase=LoadPhase.ENDED, tick=None))
                last_forwarded = None
            await asyncio.sleep(LOOK_PERIOD_S if last_forwarded is None else HEAR_PERIOD_S)

    def _pass_on(self, state: BuiltinLoadState) -> None:
        now = self._resources.clock.now()
        self.state = state
        self._feed(Observation(now, BUILTIN_LOAD, "state", msgspec.json.decode(msgspec.json.encode(state))))
        if state.error and not state.is_running:
            self._emit(Noted(now, "console", f"workload stopped: {state.error}", "bad"))
        for listener in self.listeners:
            listener(state)

    def _remove_files(self, run: str) -> None:
        actor = self._resources.actor
        assert actor is not None
        with contextlib.suppress(OSError):  # A dead process's files are ignored anyway.
            LoadFiles(actor.db.path.parent, actor.lab.id).remove_all(run)

    async def stop(self) -> None:
        """Stop this session's workload and wait until it has deleted its records."""
        if self._process is not None and self._following is not None:
            self._process.stop()
            await asyncio.wait({self._following})

    async def close(self) -> None:
        """Stop the workload when the session closes."""
        if self.state is None or not self.is_running:
            return
        await super().close()
        if self._resources.embedded:
            self._remove_files(self.state.run)
