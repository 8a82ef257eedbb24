"""Watches the workload's SQL connections for requests that hang during a fault."""

import asyncio
import contextlib
import signal

from msgspec import Struct

from console.experiments.runs.harness import POLL_S, RunHarness
from console.model.component import Role
from console.model.load_tool import ToolDowntime
from console.model.sql.error_codes import OTHER_CODE, TIMEOUT_CODE
from console.monitor.impact.thresholds import MIN_HUNG_S
from console.tidb.sql_endpoint import find_sql_address
from console.tikv.address import split_address
from console.tikv.command_line import find_bound_port
from console.util.structs import replace
from console.workloads.tools.pending_requests import PendingRequests, Waits

BASELINE_SAMPLES = 6
_CONNECTION_LOST_CODES = frozenset({"2006", "2013", OTHER_CODE})  # Go drivers report no number.
_SEGFAULT_EXIT_CODE = 128 + signal.SIGSEGV  # sysbench can crash while it reconnects, without printing the error.


class RequestWaits(Struct, frozen=True, kw_only=True):
    """How long the workload's requests waited for a response during a fault."""

    is_observed: bool = False
    longest_s: float = 0.0
    hung_until_s: float = 0.0  # The last time since the start of the fault at which a connection was hung.
    hung_count: int = 0  # The connections that were hung at the latest sample.
    connections: int = 0  # All connections at that sample.
    ended_by: str = ""  # Set if something other than the cluster ended a wait, so that its full length is unknown.
    unclear_count: int = 0  # The same three figures for waits that may be slow queries or idle connections.
    unclear_s: float = 0.0
    unclear_until_s: float = 0.0

    @property
    def is_pending(self) -> bool:
        return bool(self.hung_count or self.unclear_count)


class HangWatch:
    """Samples the pending requests of the load tool or the built-in workload into `waits`."""

    def __init__(self, harness: RunHarness) -> None:
        self._harness = harness
        self._session = harness.session
        self._pending = PendingRequests(ports=())
        self._sampled_waits: list[tuple[float, float]] = []  # The time and the longest wait of each sample.
        self.waits = RequestWaits()

    async def prepare(self) -> None:
        """Find the load tool's SQL connections by port, during the steady state. Raises PlatformError."""
        tool = self._session.load_tool
        if tool is None:
            return
        lab = self._harness.actor.lab
        ports = {Role.TIDB.traits.client_port}
        if address := await find_sql_address(lab, self._harness.settings.sql):
            ports.add(split_address(address)[1] or 0)
        for instance in await lab.list_instances():
            if instance.role is Role.TIDB:
                ports.add(find_bound_port(instance.command, "-P") or 0)
        self._pending = PendingRequests({port for port in ports if port})
        for _ in range(BASELINE_SAMPLES):
            if tool.pid is not None:
                with contextlib.suppress(OSError):  # See `_list_waits`.
                    await asyncio.to_thread(self._pending.measure_baseline, tool.pid)
            await self._harness.clock.sleep(POLL_S)

    async def run(self, fault_began: float) -> None:
        """Take a sample every second, until canceled. Each call starts a new measurement."""
        self.waits = RequestWaits()
        while True:
            waits, unclear = await self._list_waits(fault_began)
            if waits:
                now = self._session.now()
                caused_waits = [wait_s for wait_s in waits if now - wait_s > fault_began - MIN_HUNG_S]
                longest_s = max(caused_waits, default=0.0)
                unclear = [wait_s for wait_s in unclear if now - wait_s > fault_began - MIN_HUNG_S]
                self._sampled_waits.append((now, max([longest_s, *unclear])))
                self.waits = replace(
                    self.waits,
                    is_observed=True,
                    connections=len(waits),
                    longest_s=max(self.waits.longest_s, longest_s),
                    hung_count=sum(wait_s >= MIN_HUNG_S for wait_s in caused_waits),
                    unclear_count=len(unclear),
                    unclear_s=max([self.waits.unclear_s, *unclear]),
                    unclear_until_s=now - fault_began if unclear else self.waits.unclear_until_s,
                )
                if self.waits.hung_count:
                    self.waits = replace(self.waits, hung_until_s=now - fault_began)
            self.waits = replace(self.waits, ended_by=self._find_interference(fault_began))
            await self._harness.clock.sleep(POLL_S)

    async def _list_waits(self, fault_began: float) -> Waits:
        """Return the wait of each connection in seconds, or an empty list if the connections are not visible."""
        tool = self._session.load_tool
        if tool is None:
            state = self._session.builtin_load.state
            return Waits(list(state.tick.waits_s) if state is not None and state.tick is not None else [], [])
        if tool.pid is None:
            return Waits([], [])
        try:
            return await asyncio.to_thread(self._pending.sample, tool.pid, self._session.now(), fault_began)
        except OSError:  # The check then reports that the connections were not observed.
            return Waits([], [])

    def _find_interference(self, fault_began: float) -> str:
        cluster = self._session.cluster
        if cluster.load_tool is not None:
            downtimes = [downtime for downtime in cluster.load_tool.downtimes if downtime.began > fault_began]
            return "a restart of the load tool" if any(map(self._has_ended_a_wait, downtimes)) else ""
        for interval in cluster.workload.intervals:
            if interval.t > fault_began and TIMEOUT_CODE in dict(interval.error_codes):
                return "the timeout of a workload that this test did not start"
        return ""

    def _has_ended_a_wait(self, downtime: ToolDowntime) -> bool:
        """Return whether the tool exited while a request was waiting, and not because its connection was closed."""
        has_lost_connection = not _CONNECTION_LOST_CODES.isdisjoint(dict(downtime.error_codes))
        if has_lost_connection or downtime.failure.exit_code == _SEGFAULT_EXIT_CODE:
            return False
        earlier_waits = [wait_s for t, wait_s in self._sampled_waits if t <= downtime.began]
        return len(earlier_waits) < MIN_HUNG_S / POLL_S or earlier_waits[-1] >= POLL_S
