"""Prepares `cluster test`: describes the cluster, checks the prerequisites, and starts the workload."""

import asyncio
import shutil

from console.experiments.runs.client_use import start_load_tool
from console.experiments.runs.harness import RunHarness
from console.faults.cross_platform.builtin_load import read_builtin_load
from console.faults.pd.control import EVICT_SCHEDULER, list_evicted_stores
from console.faults.pd.slow_store_eviction import describe_any_eviction
from console.model.clients import builtin_load
from console.model.clients.builtin_load import LoadRequest
from console.model.component import Role
from console.model.consistency import CheckRequest
from console.model.health.membership import list_components
from console.model.platform import PlatformError
from console.suites.progress import Progress
from console.tidb.sql_grants import require_grants
from console.tidb.sql_probe import SqlProbe
from console.tikv.pd_curl import format_pd_curl
from console.util.structs import replace
from console.workloads.app.command_line import uses_sql_endpoint

from .results import ClusterReport

UNLIMITED_TIMEOUT_S = 900.0  # Longer than any fault, so that the built-in workload never ends a hung request.
CONNECTIONS_PER_SQL_SERVER = 4  # Enough for a load balancer to use every server.
WARNINGS_TIMEOUT_S = 10.0


def find_running_workload(harness: RunHarness) -> str:
    """Describe the load generator that already reports to the console, or return an empty string.

    Traffic that is visible only in server metrics does not qualify, because those metrics would also include the
    consistency check's requests.
    """
    if harness.session.builtin_load.is_running:  # The test replaces it, because its timeout would hide hung requests.
        return ""
    if read_builtin_load(harness.actor.lab) is not None:
        return "the running built-in workload"
    for instance in harness.session.cluster.instances.values():
        if instance.role is Role.LOAD and instance.state == "running":
            return f"the running load generator {instance.service}"
    return ""


async def check_prerequisites(harness: RunHarness, report: ClusterReport) -> str:
    """Check the load command, write consent, SQL login and grants, without writing. Return the first problem."""
    session = harness.session
    preview = await session.consistency.wait_for_preview(CheckRequest())
    report.through_sql = preview.through_sql
    if preview.refusal:
        return f"the data check cannot run: {preview.refusal}"
    if session.load_tool is not None:
        command = session.load_tool.command
        if await asyncio.to_thread(shutil.which, command.executable) is None:
            return f"--load: {command.redact(command.executable)} was not found or is not executable; check PATH"
        if not preview.sql_address and any(map(uses_sql_endpoint, command.words)):
            return "--load: the command needs the SQL endpoint; pass --sql HOST:PORT"
    if preview.through_sql:
        probe = SqlProbe(harness.actor.lab, replace(harness.settings.sql, address=preview.sql_address))
        try:
            await probe.check_login()
            await probe.query(require_grants)
        except PlatformError as error:
            return f"the data check cannot run: {error}"
    return ""


async def list_warnings(harness: RunHarness) -> list[str]:
    tool = harness.session.load_tool
    load_warnings = [tool.command.warning] if tool is not None and tool.command.warning else []
    return [*load_warnings, *await _list_evictions(harness)]


async def _list_evictions(harness: RunHarness) -> list[str]:
    """Describe the stores whose leaders PD is evicting. They look healthy, but serve no requests."""
    lab = harness.actor.lab
    try:
        async with asyncio.timeout(WARNINGS_TIMEOUT_S):
            slow_store = await describe_any_eviction(lab)
            evicted_ids = await list_evicted_stores(lab)
            endpoint = await lab.find_pd_endpoint()
    except (PlatformError, TimeoutError) as error:
        return [f"PD did not report whether a store is evicted: {str(error) or 'timeout'}"]
    warnings = [slow_store] if slow_store else []
    for store in harness.session.cluster.stores.values():
        if store.pd is not None and store.pd.id in evicted_ids:
            remedy = format_pd_curl(endpoint, "DELETE", f"/schedulers/{EVICT_SCHEDULER}-{store.pd.id}")
            warnings.append(f"PD is evicting the leaders of {store.name}. To cancel, run `{remedy}`")
    return warnings


def describe_workload(harness: RunHarness) -> str:
    tool = harness.session.load_tool
    if tool is not None:
        return tool.command.without_time_limit().shareable
    return find_running_workload(harness) or "the built-in workload"


def identify_workload(harness: RunHarness) -> str:
    """Describe the workload without its endpoint, so that the same load in another lab has the same description."""
    if harness.session.load_tool is not None or find_running_workload(harness):
        return describe_workload(harness)
    rate = harness.session.builtin_load.default_rate
    return f"built-in {builtin_load.describe_workload(harness.settings.load.workload, rate)}"


async def start_workload(harness: RunHarness, progress: Progress, client_timeout_s: float | None) -> str:
    """Start the workload unless one is running, and describe it. Raises RefusedError."""
    session = harness.session
    if session.load_tool is not None:
        # A restart during the test would leave a gap in the measurement, and release hung connections.
        session.load_tool.command = session.load_tool.command.without_time_limit()
        session.load_tool.repeats = True
        await start_load_tool(harness, progress.report)
    elif not find_running_workload(harness):
        min_threads = CONNECTIONS_PER_SQL_SERVER * len(list_components(session.cluster, Role.TIDB))
        defaults = harness.settings.load  # Not the values of an earlier `:load`.
        request = LoadRequest(
            defaults.workload,
            session.builtin_load.default_rate,
            sql_timeout_s=client_timeout_s or UNLIMITED_TIMEOUT_S,
            min_threads=min_threads,
        )
        return f"built-in {await session.builtin_load.start(request)}"
    return describe_workload(harness)
