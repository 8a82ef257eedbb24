"""The scenario of `cluster test --during`, which measures the user's own command instead of a fault."""

import asyncio
import math
import subprocess
from collections import deque
from typing import NamedTuple

from console.experiments.runs.harness import POLL_S, RunHarness
from console.model.application import Period
from console.model.component import SERVER_ROLES, natural_sort_key
from console.model.health.component_health import evaluate_components
from console.model.impact_periods import ImpactType, measure_slow_tail
from console.monitor.detect.crashes import ALL_SERVERS, ExpectedExit
from console.monitor.impact.recovery import list_client_periods
from console.monitor.observe.supervised_source import run_concurrently
from console.suites.progress import Phase, Progress
from console.suites.runner import InconclusiveError
from console.util.formatting import format_duration
from console.util.structs import replace

from .detached_command import start_detached
from .measurement import keep_longest, measure_fault
from .results import REPORTS_FOLDER, ClusterReport, CommandResult, MaintenanceOutage
from .scenarios import Scenario
from .trial import ScenarioTrial
from .watch import MIN_REJOIN_S

MAX_COMMAND_S = 4 * 3600.0  # After this, the test stops measuring. The command keeps running.
# Client samples are kept for 15 minutes, so a long command is measured in parts.
PART_S = 120.0
OVERLAP_S = 520.0  # More than the longest RTO.
ONSET_MARGIN_S = 3.0  # Clients and the console do not notice a restart at the same moment.
MAX_OUTAGES = 200


class _ServerSample(NamedTuple):
    t: float
    restarting: frozenset[str]
    unhealthy: frozenset[str]


class MaintenanceTrial(ScenarioTrial):
    """Runs a command once under load, and judges the longest interruption until the cluster is steady again."""

    max_checked_ops = 120.0  # Keeps the data check's history within its limit for `MAX_COMMAND_S`.

    def __init__(self, scenario: Scenario, harness: RunHarness, progress: Progress, report: ClusterReport) -> None:
        super().__init__(scenario, harness, progress, report)
        self._samples = deque[_ServerSample](maxlen=int(4 * OVERLAP_S / POLL_S))
        self._exited_at = math.inf

    async def run_steps(self) -> None:
        """Measure the command, unless the kill switch is used. There is no fault whose revert would end the trial."""
        measuring = asyncio.create_task(self._measure_command(), name=f"measure {self.name}")
        try:
            while not measuring.done():
                if self.harness.actor.disarmed:
                    raise InconclusiveError(self.find_stop_reason())
                await asyncio.wait([measuring], timeout=POLL_S)
        finally:
            measuring.cancel()
            await asyncio.wait([measuring])
        measuring.result()

    async def _measure_command(self) -> None:
        evidence = self.evidence
        self.progress.enter_phase(self.name, Phase.PREPARE)
        await self.prepare()
        self.progress.enter_phase(self.name, Phase.HOLD)
        process = await self._start()
        began = self.session.now()
        evidence.fault = Period(began, began)
        self.harness.pipeline.impact_log.start_test(began)
        try:
            async with (
                run_concurrently("servers", self._track_servers()),
                run_concurrently("hangs", self._hangs.run(began)),
            ):
                await self._wait_for_exit(process, began)
                self.progress.enter_phase(self.name, Phase.RECOVER)
                await self.harness.clock.sleep(MIN_REJOIN_S)
                problem = await self._watch.wait_for_steady_state(reported_after=self.session.now())
                await self.harness.wait_until(lambda: not self._hangs.waits.is_pending, evidence.rto_s)
        finally:
            evidence.fault = Period(began, self.session.now())
            evidence.waits = self._hangs.waits
            self._measure_fault()
            assert evidence.command is not None
            evidence.command = replace(evidence.command, exit_code=process.poll())
        evidence.unrecovered = self._require_reports(problem)
        await self.harness.clock.sleep(MIN_REJOIN_S / 2)  # The data check and the chart must outlast the period.
        evidence.is_complete = True

    async def _start(self) -> subprocess.Popen[bytes]:
        command = self._scenario.command
        assert command is not None
        if reason := self.find_stop_reason():
            raise InconclusiveError(reason)
        await self.harness.actor.record_action("cluster-test-command", command=command.summary)
        try:
            # Not in a thread, because an interrupt must not leave a command running that the report omits.
            process, log = start_detached(command, self.harness.home / REPORTS_FOLDER)
        except OSError as error:
            raise InconclusiveError(f"failed to start {command.name}: {error.strerror}") from error
        self.evidence.command = CommandResult(command.summary, process.pid, log)
        self.progress.report("started", f"{command.name} (PID {process.pid}); output: {log}")
        return process

    async def _wait_for_exit(self, process: subprocess.Popen[bytes], began: float) -> None:
        part_began = began
        while (exit_code := process.poll()) is None:
            await self.harness.clock.sleep(POLL_S)
            now = self.session.now()
            if now - began > MAX_COMMAND_S:
                raise InconclusiveError(f"the command has run for more than {format_duration(MAX_COMMAND_S)}")
            if now - part_began >= PART_S:
                self._measure_fault()
                part_began = now
        self._exited_at = self.session.now()
        self.progress.report("finished", f"exit code {exit_code}")

    async def _track_servers(self) -> None:
        before = self.session.cluster.instances
        while True:
            await self.harness.clock.sleep(POLL_S / 2)
            cluster = self.session.cluster
            restarting = frozenset(
                name
                for name, server in cluster.instances.items()
                if server.role in SERVER_ROLES
                and (server.state != "running" or server.started_at != before.get(name, server).started_at)
            )
            unhealthy = (each for role in SERVER_ROLES for each in evaluate_components(cluster, role) if not each.well)
            self._samples.append(
                _ServerSample(self.session.now(), restarting, frozenset(each.name for each in unhealthy))
            )
            assert self.evidence.command is not None
            if cluster.instances.keys() != before.keys():
                self.evidence.command = replace(self.evidence.command, has_changed_members=True)
            before = cluster.instances
            command = self.evidence.command
            if added := sorted(restarting.difference(command.stopped), key=natural_sort_key):
                self.evidence.command = replace(command, stopped=(*command.stopped, *added))
                self.progress.report("down", ", ".join(added))

    def _measure_fault(self) -> None:
        """Also list the outages of this part."""
        evidence = self.evidence
        assert evidence.fault is not None
        assert evidence.command is not None
        began = evidence.fault.began
        since = began if self._measured is None else self._measured.ended
        if self.session.now() - since < POLL_S:
            return
        super()._measure_fault()
        if since > began:
            self._measure_across_parts(Period(max(began, since - OVERLAP_S), self.session.now()))
        outages = {(outage.began_s, outage.type): outage for outage in evidence.command.outages}
        periods = list_client_periods(self._watch.measure_impact(), Period(since, self.session.now()))
        for period in periods:
            if period.type in (ImpactType.STALLED, ImpactType.FAILING) and len(outages) < MAX_OUTAGES:
                began_s = round(max(0.0, period.began - began), 1)
                servers = self._list_servers_down(period.span)
                outages[began_s, period.type] = MaintenanceOutage(
                    began_s,
                    round(period.seconds, 1),
                    period.type,
                    servers,
                    round(measure_slow_tail(period, periods), 1),
                )
        evidence.command = replace(evidence.command, outages=tuple(outages.values()))

    def _measure_across_parts(self, window: Period) -> None:
        """Count an interruption in full, even if it began in the previous part."""
        impact = self._watch.measure_impact()
        overlapping = measure_fault(impact, window, self._baseline_ops, self._capacity, is_series=True)
        assert self.evidence.measurement is not None
        self.evidence.measurement = keep_longest(self.evidence.measurement, overlapping)

    def _list_servers_down(self, outage: Period) -> tuple[str, ...]:
        """Return the servers that were restarting. If the platform saw none, return those that were unhealthy."""
        ended = max(outage.ended, outage.began + ONSET_MARGIN_S)
        samples = [each for each in self._samples if outage.began - ONSET_MARGIN_S <= each.t <= ended]
        restarting = {name for each in samples for name in each.restarting}
        unhealthy = {name for each in samples for name in each.unhealthy}
        return tuple(sorted(restarting or unhealthy, key=natural_sort_key))

    def list_expected_exits(self, fault: Period) -> list[ExpectedExit]:
        return [ExpectedExit(ALL_SERVERS, fault.began, self._exited_at + MIN_REJOIN_S, allows_failures=False)]
