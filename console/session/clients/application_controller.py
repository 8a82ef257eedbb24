"""Starts the user's app, runs its probes, and reports why it is not ready."""

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable
from functools import cached_property
from pathlib import Path

from console.faults.scratch.record import read_record
from console.model.application import (
    MAX_QUOTED_ERROR_LENGTH,
    SIMULATED_SCHEME,
    ApplicationPhase,
    ApplicationState,
    DataStatus,
    SimulatedKind,
)
from console.model.consistency import KEY_PREFIX
from console.model.fault import Refusal
from console.model.injections.refusal_code import RefusalCode
from console.model.platform import PlatformError
from console.model.session.session_events import Noted, SessionEvent
from console.monitor.observe.plan import Sources
from console.monitor.observe.supervised_source import Emit, Tasks
from console.session.change_counter import ChangeCounter
from console.session.resources import SessionResources
from console.settings import ApplicationSettings
from console.tikv.address import join_address, split_address
from console.tikv.region_responses import format_key
from console.tikv.region_split import list_undecodable_boundaries
from console.util.formatting import elide_middle
from console.util.input import caps
lazy from console.tidb.sql_probe import SqlProbe
lazy from console.workloads.app.interface import asks_for_sql
lazy from console.workloads.app.logs import ApplicationLogs
lazy from console.workloads.app.probes import Application, Prober
lazy from console.workloads.app.program import ProgramError
lazy from console.workloads.app.real import RealApplication

from .application_sql import build_sql_probe
lazy from .application_verifier import DataVerifier

UNREADY_LOGS_FOLDER = "app-logs"  # in the data directory; holds the latest logs that belong to no run
PD_TIMEOUT_S = 20.0
CONNECT_TIMEOUT_S = 3.0
MAX_TRIED_STORES = 3
_PROBES_TASK = "probes of the application"
_SQL_TASK = "SQL probe"
_VERIFY_TASK = "verification after faults"
# Addresses are substituted into arguments, which may be shell scripts.
_PLAIN_ADDRESS = re.compile(r"[\w.:\[\]-]+", re.ASCII)


class NotReadyError(Exception):
    """The app cannot be tested. `output` holds the last output lines of the program that failed."""

    def __init__(self, reason: str, output: tuple[str, ...] = ()) -> None:
        super().__init__(f"the app is not ready: {reason}")
        self.reason = reason
        self.output = output


def find_unready_refusal(resources: SessionResources) -> Refusal | None:
    """Return a refusal for any fault if the app's probe or verify command has never passed."""
    state = resources.pipeline.cluster.application
    if resources.application is None:
        return None
    if state is None or state.last_pass is None:
        return Refusal(RefusalCode.APP_NOT_READY, "no app probe has passed yet, so fault impact cannot be measured")
    if resources.application.verify and not state.has_verified:
        return Refusal(RefusalCode.APP_NOT_READY, "the verify command has not passed yet")
    return None


class ApplicationController:
    """Manages the lifecycle of the session's app. Probe results are in `Cluster.application`."""

    def __init__(
        self,
        resources: SessionResources,
        sources: Sources,
        changes: ChangeCounter,
        feed: Emit,
        emit: Callable[[SessionEvent], None],
        check_sql_credentials: Callable[[str], Awaitable[None]],
    ) -> None:
        self._check_sql_credentials = check_sql_credentials
        self._resources = resources
        self._sources = sources
        self._changes = changes
        self._feed = feed
        self._emit = emit
        self._tasks = Tasks()
        self._application: Application | None = None
        self._prober: Prober | None = None
        self._first_start: asyncio.Task[NotReadyError | None] | None = None
        self.sql_probe: SqlProbe | None = None  # None unless it is a SQL app
        self.sql_problem = ""  # why the SQL probe is not running

    @property
    def settings(self) -> ApplicationSettings | None:
        """The app settings, or None if the session has no app."""
        return self._resources.application

    @property
    def can_restart(self) -> bool:
        """Whether the console started the app's process and can therefore restart it."""
        return self._application is not None and self._application.can_restart

    @cached_property
    def verifier(self) -> DataVerifier | None:
        """The verify command runner, or None if there is no verify command."""
        if self.settings is None or not self.settings.verify:
            return None

        return DataVerifier(
            self._resources,
            self._logs,
            self._feed,
            pause_probes=self.pause_probes,
            list_pd_endpoints=self._list_pd_endpoints,
            get_sql_endpoint=self._get_sql_endpoint,
        )

    @cached_property
    def _logs(self) -> ApplicationLogs:
        return ApplicationLogs()

    @property
    def last_probe_error(self) -> str:
        """The full text of the latest probe error."""
        return self._logs.probes.last_error

    @property
    def _state(self) -> ApplicationState | None:
        return self._resources.pipeline.cluster.application

    def begin(self) -> None:
        """Start the app in the background, if the session has one."""
        if self.settings is not None and self._first_start is None:
            self._first_start = asyncio.create_task(self._start_and_report(), name="start of the application")

    async def wait_until_ready(self) -> None:
        """Wait until the first probe and the verify command have passed, if there is an app. Raises NotReadyError."""
        self.begin()
        if self._first_start is None:
            return
        error = await asyncio.shield(self._first_start)
        # An app that failed to start may have become ready since.
        if error is not None and find_unready_refusal(self._resources) is not None:
            raise error

    async def require_valid_data(self) -> None:
        """Run the verify command, if there is one, before any fault of a test. Raises NotReadyError."""
        if self.verifier is None:
            return
        result = await self.verifier.verify()
        if result.status is not DataStatus.PASSED:
            raise NotReadyError(f"the verify command fails with no active fault: {result.describe()}", result.output)

    def control_verification(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context in which the verify command runs only on request."""
        return contextlib.nullcontext() if self.verifier is None else self.verifier.take_control()

    def pause_probes(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context manager that pauses the app probes, so that none is in flight during the block."""
        return contextlib.nullcontext() if self._prober is None else self._prober.pause()

    def watch_hangs(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context in which the console measures how long timed-out probes remain unanswered."""
        return contextlib.nullcontext() if self._prober is None else self._prober.watch_hangs()

    async def save_logs(self, folder: Path) -> list[Path]:
        """Save the app output, probe errors and verify output since the last call. Raises OSError."""
        return [] if self.settings is None else await self._logs.save(folder)

    def list_last_lines(self) -> tuple[str, ...]:
        return () if self._application is None else self._application.list_last_lines()

    async def start_anew(self) -> None:
        """Start or restart the app, and wait until a probe passes. Raises NotReadyError."""
        assert self.settings is not None
        await self._stop()
        clock = self._resources.clock
        application = self._build_application(self.settings)
        self._application = application
        await self._record_start(self.settings)
        pd_endpoints = await self.wait_for_pd_endpoints()
        await self._refuse_damaged_lab()
        await self._start_sql_probe(self.settings)
        try:
            await application.start(pd_endpoints, self._get_sql_endpoint())
        except ProgramError as failure:
            raise NotReadyError(str(failure)) from failure

        began = clock.now()
        self._prober = Prober(application, self._logs.probes, self.settings.within, clock, self._feed)
        self._tasks.start(_PROBES_TASK, self._prober.run())
        await self._wait_for_first_pass(application, self.settings.startup_timeout, began)

    async def _wait_for_first_pass(self, application: Application, timeout_s: float, began: float) -> None:
        """Wait for the first successful probe of the app process that started at `began`. Raises NotReadyError."""

        def find_phase() -> ApplicationPhase:
            state = self._state
            if state is None or state.t <= began:  # An older state describes the previous process.
                return ApplicationPhase.STARTING
            return state.phase

        real_timeout_s = self._resources.clock.to_real_seconds(timeout_s)
        await self._changes.wait_until(lambda: find_phase() is not ApplicationPhase.STARTING, real_timeout_s)
        if find_phase() is ApplicationPhase.RUNNING:
            return

        error = await self.explain_failure(f"no probe passed within the {timeout_s:g}s startup timeout")
        reason = "; ".join(filter(None, (error.reason, application.find_start_hint())))
        raise NotReadyError(reason, error.output)

    def _get_sql_endpoint(self) -> str:
        return "" if self.sql_probe is None else self.sql_probe.endpoint

    async def _start_sql_probe(self, settings: ApplicationSettings) -> None:
        """Start the SQL probe if needed. Raises NotReadyError if a required SQL endpoint cannot be verified."""
        if self.sql_probe is not None or (settings.is_simulated and not asks_for_sql(settings)):
            return
        resources = self._resources
        lab = None if resources.actor is None else resources.actor.lab
        try:
            probe = await build_sql_probe(lab, settings, resources.settings.sql)
            if probe is None:
                return
            if resources.monitors_sql and not asks_for_sql(settings):  # The user has not asked for a SQL login.
                await self._check_sql_credentials(await probe.choose_address())
            await probe.check_login()
        except PlatformError as error:
            if asks_for_sql(settings):
                raise NotReadyError(str(error)) from error
            self.sql_problem = f"TiDB availability cannot be measured: {error}"
            self._emit(Noted(resources.clock.now(), "app", self.sql_problem, "warn"))
            return
        self.sql_probe = probe
        self._tasks.start(_SQL_TASK, probe.run(resources.clock, self._feed))

    async def explain_failure(self, what: str) -> NotReadyError:
        """Build a NotReadyError with a likely cause. `what` describes the failure if the app has not exited."""
        state = self._state
        error = elide_middle(self.last_probe_error, MAX_QUOTED_ERROR_LENGTH)
        if state is not None and state.end:
            reason = f"it exited with {state.end}"
        elif state is not None and state.error:
            reason = f"{what} ({error})"
        else:
            reason = what

        if address := await self._find_unreachable_address():
            remedy = "run the app in the cluster's network, or use a scratch lab on Linux"
            reason = f"this host cannot reach the stores at their advertised addresses ({address}); {remedy} ({reason})"
        elif not self._resources.embedded and (boundaries := await self._list_undecodable_boundaries()):
            reason += f"; if the app uses transactions, it cannot decode the region boundary {_quote(boundaries[0])}"
        return NotReadyError(reason, self.list_last_lines())

    async def _refuse_damaged_lab(self) -> None:
        """Raise NotReadyError if a scratch lab has region boundaries that transactional clients cannot decode.

        Version 0.6.0 split regions at unencoded keys, and a scratch lab never merges regions.
        """
        if read_record(self._resources.project) is None:
            return
        for boundary in await self._list_undecodable_boundaries():
            if boundary.startswith(KEY_PREFIX.encode()):
                raise NotReadyError(
                    f"an earlier console version split this scratch lab at {_quote(boundary)}, which transactional "
                    "clients cannot decode; recreate the lab with `chaos-console down` and `chaos-console up --scratch`"
                )

    async def _list_undecodable_boundaries(self) -> list[bytes]:
        try:
            return await list_undecodable_boundaries(self._sources.pd)
        except PlatformError:
            return []

    async def close(self) -> None:
        """Stop the probes, the verifier and the app."""
        if self._first_start is not None:
            self._first_start.cancel()
            await asyncio.wait({self._first_start})
        await self._tasks.stop(_VERIFY_TASK)
        await self._tasks.stop(_SQL_TASK)
        shutdowns = [self._stop()]
        if self.verifier is not None:
            shutdowns.append(self.verifier.close())
        await asyncio.gather(*shutdowns)

    async def _stop(self) -> None:
        await self._tasks.stop(_PROBES_TASK)
        self._prober = None
        if self._application is not None:
            await self._application.stop()

    async def _start_and_report(self) -> NotReadyError | None:
        try:
            await self.start_anew()
            await self.require_valid_data()
        except NotReadyError as error:
            now = self._resources.clock.now()
            for line in error.output:
                self._emit(Noted(now, "app", line))
            self._emit(Noted(now, "app", str(error), "bad"))
            return error
        finally:
            if self.verifier is not None:
                self._tasks.start(_VERIFY_TASK, self.verifier.verify_after_faults())
        return None

    def _build_application(self, settings: ApplicationSettings) -> Application:
        if not settings.is_simulated:
            # Reuse the instance after a restart, so that its hung check commands still count against the limit.
            return self._application or RealApplication(settings, self._logs)
        assert self._resources.simulate_application is not None, "the options allow it only with a simulated cluster"
        return self._resources.simulate_application(SimulatedKind(settings.url.removeprefix(SIMULATED_SCHEME)))

    async def _record_start(self, settings: ApplicationSettings) -> None:
        if (actor := self._resources.actor) is not None:
            await actor.record_action(
                "application", url=settings.url, check=settings.check, command=settings.command, verify=settings.verify
            )

    async def wait_for_pd_endpoints(self) -> list[str]:
        """Wait for PD to respond and return its endpoints. Raises NotReadyError on timeout."""
        if not await self._changes.wait_until(lambda: bool(self._resources.pipeline.cluster.stores), PD_TIMEOUT_S):
            raise NotReadyError("not started because PD is not responding")
        return self._list_pd_endpoints()

    def _list_pd_endpoints(self) -> list[str]:
        """Return the `host:port` at which the console reaches each PD member."""
        urls = self._sources.directory.pd_urls
        addresses = [join_address(*split_address(urls[member])) for member in sorted(urls)]
        return [address for address in addresses if _PLAIN_ADDRESS.fullmatch(address)]

    async def _find_unreachable_address(self) -> str:
        """Return a store address if no store can be reached from this host, or else an empty string.

        This happens with Compose service names and with Docker Desktop.
        """
        stores = self._resources.pipeline.cluster.stores.values()
        addresses = [store.pd.address for store in stores if store.pd is not None][:MAX_TRIED_STORES]
        if not addresses or not self.can_restart or self._resources.embedded:
            return ""
        are_routable = await asyncio.gather(*(_is_routable(address) for address in addresses))
        return "" if any(are_routable) else addresses[0]


def _quote(boundary: bytes) -> str:
    return f"`{format_key(boundary.hex()[: caps.MAX_KEY_DIGITS])}`"


async def _is_routable(address: str) -> bool:
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            _, writer = await asyncio.open_connection(*split_address(address))
    except ConnectionRefusedError:  # The host responded, so only the store is down.
        return True
    except OSError, ValueError, OverflowError:
        return False
    writer.close()
    return True
