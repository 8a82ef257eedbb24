"""Supervises the user's load tool (`--load`): starts it, feeds its output to the session, and restarts it."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Mapping

import msgspec

from console.faults.lab import Lab
from console.model.load_tool import STATE_KIND, ToolFailure, ToolPhase, ToolReport
from console.model.observation import LOAD_TOOL, Observation
from console.model.platform import PlatformError
from console.model.session.session_api import RefusedError
from console.model.view import Mode
from console.monitor.observe.supervised_source import Emit
from console.monitor.observe.ycsb import LogThinner
from console.session.resources import SessionResources
from console.storage import StorageError
from console.tidb.sql_endpoint import find_sql_address
from console.util.structs import replace
from console.workloads.app.command_line import PD_VARIABLE, build_command, build_sql_variables, uses_sql_endpoint
from console.workloads.app.program import Program, ProgramError, describe_exit, start_program
from console.workloads.tools.load_command import LoadCommand
from console.workloads.tools.load_output import LoadOutput
lazy from console.tidb.sql_probe import SqlProbe

from .application_controller import NotReadyError

FIRST_REPORT_TIMEOUT_S = 35.0  # the tools report every 10s by default, and sysbench tries to connect for 30s
EXIT_GRACE_S = 1.0  # time for a tool to exit after a worker fails
RESTART_DELAY_S = 1.0
RERUN_DELAY_S = 0.1  # after a normal exit
QUICK_RESTARTS = 30  # consecutive fast restarts; enough to cover a failover
SLOW_RESTART_DELAY_S = 5.0
TIMEOUT_EXIT_CODE = 124  # of timeout(1)


class LoadToolError(RefusedError):
    """The tool did not start. The message is one line."""


class LoadToolController:
    """Runs the load tool under a guardian process, so that it cannot outlive the console.

    A failure before the first throughput report is treated as an invalid command and is not retried. After that report,
    the tool is restarted on failure until it is stopped.

    Args:
        wait_for_pd_endpoints: Returns the addresses for `{pd}`. Raises NotReadyError.
    """

    def __init__(
        self, resources: SessionResources, feed: Emit, wait_for_pd_endpoints: Callable[[], Awaitable[list[str]]]
    ) -> None:
        self.command = LoadCommand(resources.load_command)
        self.repeats = False  # also restart after a normal exit, for demos and experiments
        self.pid: int | None = None  # the root of the running process tree
        self._resources = resources
        self._feed = feed
        self._wait_for_pd_endpoints = wait_for_pd_endpoints
        self._thinner = LogThinner(LOAD_TOOL)
        self._supervisor: asyncio.Task[None] | None = None
        self._output: LoadOutput | None = None  # output of the latest process
        self._switching = asyncio.Lock()
        self._state = ToolReport(self.command.name, ToolPhase.STOPPED)
        self._has_left_startup = asyncio.Event()

    @property
    def is_on(self) -> bool:
        """Whether the tool is running, starting or restarting."""
        return self._supervisor is not None and not self._supervisor.done()

    async def begin(self) -> None:
        """Start the tool in the background, unless it is already on. The result appears in the timeline."""
        async with self._switching:
            if self.is_on:
                return
            self._has_left_startup.clear()
            self._supervisor = asyncio.create_task(self._supervise(), name="load tool")

    async def start(self) -> None:
        """Start the tool and wait for its first throughput report. Raises LoadToolError."""
        await self.begin()
        await self._has_left_startup.wait()
        if self._state.phase is ToolPhase.FAILED and self._state.failure is not None:
            raise LoadToolError(self._state.failure.describe())
        if self._state.phase is ToolPhase.STOPPED:
            raise LoadToolError(f"{self.command.name} was stopped")

    async def stop(self) -> None:
        """Stop the tool and all its child processes."""
        async with self._switching:
            if self._supervisor is None or not self.is_on:
                return
            self._supervisor.cancel()
            if self._output is not None:
                self._output.close()
            self._report(ToolPhase.STOPPED)
            await asyncio.wait({self._supervisor})

    async def _supervise(self) -> None:
        self._report(ToolPhase.STARTING)
        try:
            variables = await self._prepare()
        except (PlatformError, StorageError, LoadToolError) as error:
            self._report(ToolPhase.FAILED, ToolFailure(f"{self.command.name} was not started: {error}"))
            return

        # When a process ends, the phase shows how far it got, because a throughput report sets it to RUNNING.
        attempts = itertools.count(1)
        while (failure := await self._run_process(variables)) is not None:
            if self._state.phase is ToolPhase.STARTING:  # the tool has never reported
                self._report(ToolPhase.FAILED, failure)
                return
            if self._state.phase is ToolPhase.RUNNING:  # this process reported, so restarts are quick again
                attempts = itertools.count(1)
            self._report(ToolPhase.RESTARTING, failure)
            delay_s = RESTART_DELAY_S if next(attempts) <= QUICK_RESTARTS else SLOW_RESTART_DELAY_S
            await asyncio.sleep(RERUN_DELAY_S if failure.is_finished else delay_s)
        self._report(ToolPhase.FINISHED)

    async def _prepare(self) -> Mapping[str, str]:
        """Audit the start, and return the tool's variables. Raises PlatformError, StorageError, LoadToolError."""
        actor = self._resources.actor
        if actor is None or self._resources.read_only:
            raise LoadToolError(f"this console is read-only: {self._resources.read_only}")
        sql_address = await actor.lab.wait_for("the SQL endpoint").retry(
            lambda: find_sql_address(actor.lab, self._resources.settings.sql)
        )
        if any(map(uses_sql_endpoint, self.command.words)):
            await self._check_sql_endpoint(actor.lab, sql_address)
        try:
            pd_endpoints = await self._wait_for_pd_endpoints()
        except NotReadyError as error:
            raise LoadToolError("PD is not responding") from error
        await actor.record_action("load", on=True, command=self.command.shareable)
        return {PD_VARIABLE: ",".join(pd_endpoints), **build_sql_variables(sql_address)}

    async def _check_sql_endpoint(self, lab: Lab, address: str) -> None:
        """Check that the tool would write to the cluster under test. Raises PlatformError, LoadToolError."""
        if not address:
            raise LoadToolError("its command needs the SQL endpoint; pass --sql HOST:PORT")
        settings = self._resources.settings.sql
        if not settings.address or self._resources.mode is Mode.SIMULATED:
            return  # A scratch lab's own endpoint needs no check, and the simulator has none.

        await SqlProbe(lab, settings).check_login()

    async def _run_process(self, variables: Mapping[str, str]) -> ToolFailure | None:
        """Run the tool once. Return None if it finished its work."""
        output = self._output = LoadOutput(self.command, lambda: self._report(ToolPhase.RUNNING), self._feed_line)
        try:
            program = await start_program(build_command(self.command.words, variables), variables, log=output)
        except ProgramError as error:
            return ToolFailure(str(error))
        self.pid = program.pid
        try:
            await self._wait_for_end(program, output)
            exit_code = program.exit_code
            summary = self._describe_end(exit_code, output)
        finally:
            self.pid = None
            output.close()
            await program.stop()
        if summary:
            return replace(output.build_failure(f"{self.command.name} {summary}"), exit_code=exit_code)
        return ToolFailure(f"{self.command.name} finished too early", is_finished=True) if self.repeats else None

    async def _wait_for_end(self, program: Program, output: LoadOutput) -> None:
        """Wait until the process exits or loses a worker, or its first report is overdue."""
        exited = asyncio.create_task(program.wait())
        worker_failed = asyncio.create_task(output.worker_failed.wait())
        ends = {exited, worker_failed}
        try:
            await asyncio.wait(ends, timeout=FIRST_REPORT_TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED)
            if output.has_reported:
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            await asyncio.wait({exited}, timeout=EXIT_GRACE_S)
        finally:
            for task in ends:
                task.cancel()

    def _describe_end(self, exit_code: int | None, output: LoadOutput) -> str:
        """Return what went wrong, or an empty string."""
        has_reached_limit = self.repeats and exit_code == TIMEOUT_EXIT_CODE
        if exit_code and not has_reached_limit:
            return f"failed with {describe_exit(exit_code)}"
        if output.worker_failed.is_set():
            return "lost a worker to an error"
        if not output.has_reported:
            when = f"within {FIRST_REPORT_TIMEOUT_S:g}s" if exit_code is None else "before it exited"
            return f"printed no recognized throughput report {when}: {self.command.suggest_flags()}"
        return ""

    def _feed_line(self, line: str) -> None:
        for obs in self._thinner.filter_line(self._resources.clock.now(), line):
            self._feed(obs)

    def _report(self, phase: ToolPhase, failure: ToolFailure | None = None) -> None:
        now = self._resources.clock.now()
        for obs in self._thinner.take_dropped(now):
            self._feed(obs)
        self._state = ToolReport(self.command.name, phase, failure)
        self._feed(Observation(now, LOAD_TOOL, STATE_KIND, msgspec.json.decode(msgspec.json.encode(self._state))))
        if phase is not ToolPhase.STARTING:
            self._has_left_startup.set()
