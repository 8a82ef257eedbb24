"""Collects evidence, before the first fault, that the user's load tool and app send their requests to this cluster.

The result goes into `Cluster.client_use`, where `client_evidence.check_workload_use` and the views read it.
"""

import contextlib
import logging
import statistics
from collections.abc import Callable

from console.experiments.client_evidence import find_min_requests, has_added_requests
from console.model.application import APPLICATION, PROBES_PER_S
from console.model.clients.traffic_source import has_tidb
from console.model.cluster import CLIENT_USE_KIND
from console.model.impact_periods import Source
from console.model.observation import LOAD_TOOL, Observation
from console.model.platform import PlatformError
from console.model.results.run_values import RunEvent
from console.session.clients.load_tool_controller import LoadToolController
from console.tidb.sql_endpoint import find_sql_address
from console.util.structs import replace
from console.workloads.app.command_line import uses_sql_endpoint
lazy from console.tidb.sql_probe import SqlProbe

from .harness import RunHarness
from .request_meter import Readings, RequestMeter, compute_rates

LOG = logging.getLogger(__name__)
WINDOWS_WITHOUT = 5
WINDOWS_WITH = 6  # Half of them come first if the client can be paused, so that a load change cannot pose as it.
SETTLE_S = 1.5  # Probes pause and resume on whole seconds, and a store publishes its counters up to a second late.
RECENT_REPORTS = 5


async def start_load_tool(harness: RunHarness, emit: Callable[[str, str], None]) -> None:
    """Start the session's load tool unless it is running, and find out whether it uses this cluster.

    This takes 2s if its connections are visible. Otherwise, the servers' requests are compared with and without the
    tool, which takes about 25s and can restart it. Once the session has evidence, this only starts the tool.

    Raises LoadToolError.
    """
    tool = harness.session.load_tool
    assert tool is not None
    earlier_result = harness.session.cluster.client_use.get(Source.CLIENT)
    # A restart could leave a second copy of a remote tool running, so that is not repeated.
    if earlier_result is None or (not earlier_result and tool.command.is_local):
        emit(RunEvent.CHECKING, f"whether {tool.command.name} uses this cluster")
        _record(harness, LOAD_TOOL, is_proven=await _observe_tool(harness, tool))
    await tool.start()


async def _observe_tool(harness: RunHarness, tool: LoadToolController) -> bool:
    meter = await _open_meter(harness, await _log_in(harness, tool), counts_sql_bytes=True)
    before: list[Readings] = []
    if tool.is_on or tool.command.is_local:
        await tool.start()
        if await _has_connections(harness, tool, meter):
            return True
        if tool.command.warning:  # It cannot be stopped.
            return False
        before.append(await meter.read_windows(WINDOWS_WITH // 2))
        await tool.stop()
        await harness.clock.sleep(SETTLE_S)
    without = await meter.read_windows(WINDOWS_WITHOUT)
    await tool.start()
    if await _has_connections(harness, tool, meter):
        return True
    after = await meter.read_windows(WINDOWS_WITH // 2 if before else WINDOWS_WITH)
    return _compare(without, [*before, after], _find_reported_ops(harness))


async def observe_application(harness: RunHarness, emit: Callable[[str, str], None]) -> None:
    """Find out whether the probe of the session's app causes requests to this cluster, by pausing it for about 12s.

    The app's connections prove nothing, because the probe may be a static page of an app that has other work.
    """
    session = harness.session
    settings = session.application.settings
    if settings is None or session.cluster.client_use.get(Source.APPLICATION):
        return
    if settings.is_simulated:  # It is a part of the simulated cluster.
        _record(harness, APPLICATION, is_proven=True)
        return
    emit(RunEvent.CHECKING, "whether the app probe uses this cluster")
    # A health endpoint often runs only `SELECT 1`.
    meter = await _open_meter(harness, session.application.sql_probe, counts_sql_bytes=False)
    before = await meter.read_windows(WINDOWS_WITH // 2)
    async with session.application.pause_probes():
        await harness.clock.sleep(SETTLE_S)
        without = await meter.read_windows(WINDOWS_WITHOUT)
    await harness.clock.sleep(SETTLE_S)
    after = await meter.read_windows(WINDOWS_WITH // 2)
    _record(harness, APPLICATION, is_proven=_compare(without, [before, after], PROBES_PER_S))


async def _log_in(harness: RunHarness, tool: LoadToolController) -> SqlProbe | None:
    """Return a verified login to this cluster, or None if it has no TiDB or the user has given no working login."""
    if not has_tidb(harness.session.cluster):
        return None

    lab = harness.actor.lab
    try:
        probe = SqlProbe(lab, replace(harness.settings.sql, address=await find_sql_address(lab, harness.settings.sql)))
        if not any(map(uses_sql_endpoint, tool.command.words)):  # The user has not asked for a SQL login.
            await harness.session.sql_monitor.check_credentials(await probe.choose_address())
        await probe.check_login()
    except PlatformError as error:
        LOG.info("the load tool's statements cannot be counted: %s", error)
        return None
    return probe


async def _open_meter(harness: RunHarness, sql: SqlProbe | None, *, counts_sql_bytes: bool) -> RequestMeter:
    meter = RequestMeter(harness, sql, counts_sql_bytes=counts_sql_bytes)
    with contextlib.suppress(PlatformError):  # The guard reports an unreachable platform.
        await meter.prepare()
    return meter


async def _has_connections(harness: RunHarness, tool: LoadToolController, meter: RequestMeter) -> bool:
    """Return whether the tool's own connections to the cluster carry enough traffic for what it reports."""
    if tool.pid is None:
        return False
    return await meter.measure_process_tree(tool.pid) >= find_min_requests(_find_reported_ops(harness))


def _find_reported_ops(harness: RunHarness) -> float:
    """Return the tool's recent throughput, or 0 if an app has replaced it as the measured client."""
    workload = harness.session.cluster.workload
    reports = workload.intervals[-RECENT_REPORTS:] if workload.counted_by == Source.CLIENT else ()
    return statistics.median(report.ops for report in reports) if reports else 0.0


def _compare(without: Readings, with_client: list[Readings], reported_ops: float) -> bool:
    rates_without, *rates_with = compute_rates([without, *with_client])
    return has_added_requests(rates_without, [window for series in rates_with for window in series], reported_ops)


def _record(harness: RunHarness, source: str, *, is_proven: bool) -> None:
    harness.session.feed(Observation(harness.session.now(), source, CLIENT_USE_KIND, is_proven))
