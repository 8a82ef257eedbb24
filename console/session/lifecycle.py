"""Defines the order in which a session starts its background tasks and shuts down its parts."""

import asyncio
import contextlib

from console.faults.network_watch import NetworkWatch
from console.faults.platform import get_platform
from console.model.fault import Revert
from console.model.platform import PlatformError
from console.monitor.diagnose.signatures import load_tables

from .history.watch_log import WatchLog
from .lab_opening import preload_reverts
from .parts import SessionParts

CLEANUP_TIMEOUT_S = 8.0  # time allowed for removing helper containers


def start_background_tasks(parts: SessionParts) -> None:
    """Start the tasks that apply to this kind of session."""
    has_sockets = not parts.resources.is_virtual
    if has_sockets:
        parts.sources.start_load_log()
    parts.application.begin()
    if not parts.resources.embedded:
        parts.tasks.start("foreign faults", parts.foreign_faults.run())
    if parts.resources.monitors_sql:
        parts.tasks.start("SQL monitor", parts.sql_monitor.run())
    if has_sockets and not parts.resources.is_short:
        parts.tasks.start("reads", parts.reading.run())
        parts.tasks.start("signatures", asyncio.to_thread(load_tables))  # The files may be gone by the first incident.
        if parts.resources.actor is not None:
            lab = parts.resources.actor.lab
            parts.tasks.start("preload", preload_reverts(lab))
            if not parts.resources.read_only:
                parts.tasks.start("network", get_platform(lab).measure_network(lab, _build_network_watch(parts)))
    if parts.resources.actor is not None and not parts.resources.embedded:
        parts.tasks.start("load of others", parts.builtin_load.hear_others())
    if parts.resources.owns_injections and parts.resources.actor is not None:
        parts.tasks.start("begun", parts.resources.actor.record_action("session", **parts.resources.build_audit_data()))
        parts.tasks.start("abandoned keys", parts.consistency.remove_abandoned_keys())
        parts.tasks.start("stuck client", parts.stuck_client.run())
        parts.tasks.start("preflight", parts.operations.check_availability())  # it may start a helper container
        parts.tasks.start("preflight retries", _repeat_preflight(parts))
    if parts.resources.db is not None and parts.resources.keeps_history:
        parts.tasks.start("tickets", parts.ticket_writer.run())
    if parts.resources.db is not None:
        parts.tasks.start("session log", parts.log.run())
    if has_sockets and parts.resources.db is not None and parts.resources.keeps_history:
        parts.tasks.start("repositories", parts.repositories.run())
        parts.tasks.start("unsent alerts", parts.unsent_alerts.run())
        parts.tasks.start("watch log", WatchLog(parts.resources, parts.lookups.tickets.lab).run())


def _build_network_watch(parts: SessionParts) -> NetworkWatch:
    pipeline = parts.resources.pipeline
    return NetworkWatch(
        sink=parts.sources.build_sink(),
        get_cluster=lambda: pipeline.cluster,
        list_findings=lambda: pipeline.detection.active_findings,
    )


async def _repeat_preflight(parts: SessionParts) -> None:
    """This is a separate task, because injections wait for the first preflight."""
    await parts.tasks.wait("preflight")
    await parts.operations.repeat_unanswered_preflights()


async def close_parts(parts: SessionParts, reason: str) -> tuple[Revert, ...]:
    """Revert active faults first, then close every part. Return the revert results."""
    resources = parts.resources
    results: tuple[Revert, ...] = ()
    parts.operations.launcher.stop("the console was closed")  # Otherwise a test could inject again after the revert.
    if resources.owns_injections and not parts.operations.detached:
        results = await parts.operations.revert_all(reason, disarm=False)
    clients = [parts.consistency.close(), parts.builtin_load.close(), parts.application.close()]
    if parts.load_tool is not None:
        clients.append(parts.load_tool.stop())
    await asyncio.gather(*clients)
    await parts.policy.close()
    await parts.tasks.close(CLEANUP_TIMEOUT_S)
    await parts.sources.close()
    await parts.ticket_writer.close()
    if resources.actor is not None:
        await resources.actor.revert_loop.aclose()
        await resources.actor.replace_watchdog()
        await resources.actor.lab.close()
    await parts.log.close()  # A slow disk must not delay the watchdog, which takes over any unfinished revert.
    if resources.supervisor is not None:
        await resources.supervisor.release_lease()
    if resources.recording is not None:
        resources.recording.close()
    for closer in resources.closers:
        with contextlib.suppress(OSError, PlatformError, TimeoutError):
            await closer()
    return results
