"""Creates scratch labs, rebuilds them after destructive faults, and removes them."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from msgspec import Struct

from console.model.platform import PlatformError, list_platform_names
from console.model.scratch import MEMBER_NAMES, PROXY_NAME, ScratchSpec, ServerSetting, get_kind
from console.tikv.pd_client import PdClient, use_fixed_members
from console.util.input import caps
from console.util.safe_output import clean_line
from console.util.structs import replace

from ..lab import read_loop_time
from ..platform import load_platform
from .config_check import check_settings, find_config_error
from .host import ProgressListener, ScratchHost
from .links import list_outward_links, remove_tree, resolve_link
from .readiness import advance_lab, find_missing_endpoint, find_missing_tidb, read_versions
from .record import ScratchRecord, choose_ports, lock_lab, write_record
from .start_failure import ServerExit, describe_start_failure, find_last_error, has_logged_crash

READY_TIMEOUT_S = 240.0
POLL_S = 0.5


class ScratchRequest(Struct, frozen=True):
    spec: ScratchSpec
    platform: str = ""  # empty to use the first platform that has the programs
    programs: str = ""  # the binary directory; empty for the platform's default
    needs_host_access: bool = False  # an app on this host will connect to the servers

    def changes_only_proxy(self, record: ScratchRecord) -> bool:
        """Return whether this describes an existing lab, apart from the proxy settings that either of them has."""
        folder = os.path.dirname(record.programs["tikv"])
        has_same_programs = not self.programs or os.path.realpath(self.programs) == os.path.realpath(folder)
        return (
            self.platform in ("", record.platform)
            and has_same_programs
            and bool(self.spec.proxy_settings or record.spec.proxy_settings)
            and self.spec.replace_proxy_settings(()) == record.spec.replace_proxy_settings(())
        )


def get_host(record: ScratchRecord) -> ScratchHost:
    host = load_platform(record.platform).scratch_host
    assert host is not None, "it has made this lab"
    return host


async def plan_lab(name: str, request: ScratchRequest, *, is_temporary: bool) -> ScratchRecord:
    """Build the record for a new lab without changing anything.

    Raises PlatformError with each platform's reason if none can host the lab.
    """
    reasons = []
    # Try the default platform last, because it downloads programs that another platform may already have.
    candidates = [request.platform] if request.platform else reversed(list_platform_names())
    for platform in candidates:
        host = load_platform(platform).scratch_host
        if host is None:
            continue
        try:
            place = await host.choose_place(name, request.spec, request.programs)
        except PlatformError as error:
            reasons.append(str(error))
        else:
            ports = choose_ports(request.spec)
            return ScratchRecord(
                name=name,
                platform=platform,
                spec=request.spec,
                ports=ports,
                programs=place.programs,
                address=place.address,
                is_temporary=is_temporary,
                memory=place.memory,
            )
    raise PlatformError("; ".join(reasons))


async def build_lab(
    record: ScratchRecord, emit: ProgressListener = lambda _: None, timeout_s: float = READY_TIMEOUT_S
) -> ScratchRecord:
    """Replace any existing servers of the lab with new ones, and wait until they are ready for faults.

    The caller must hold the lab's lock. Raises PlatformError or OSError.
    """
    host = get_host(record)
    record = write_record(replace(record, generation=record.generation + 1, is_ready=False))
    emit("starting PD and the stores")
    await host.destroy_servers(record)
    record = write_record(replace(record, instances=await host.start_servers(record)))
    pd = PdClient(use_fixed_members(record.pd_urls))
    try:
        await _complete_start(record, pd, emit, timeout_s)
        if record.generation == 1:  # A rebuild reuses settings that were already checked.
            await check_settings(host, record, pd, emit)
        versions = await read_versions(pd, record)
    finally:
        await pd.close()
        await host.finish_start(record)
    return write_record(replace(record, versions=versions, is_ready=True))


async def _complete_start(record: ScratchRecord, pd: PdClient, emit: ProgressListener, timeout_s: float) -> None:
    """Wait for PD and TiKV, then start TiDB and wait for it, and finally do the same for HAProxy.

    TiDB must wait because it splits off dozens of regions, which PD would replicate slowly if the first region still
    had one replica. HAProxy must wait because it would mark a starting TiDB server as down, and then take seconds to
    notice that it is up.
    """
    spec = record.spec
    started = [*MEMBER_NAMES, *spec.store_names]
    await _wait_for(lambda: advance_lab(pd, spec), record, started, emit, timeout_s)
    for names, find_missing in ((spec.tidb_names, find_missing_tidb), (spec.proxy_names, find_missing_endpoint)):
        if names:
            await get_host(record).start_sql_layer(record, names)
            started += names
            await _wait_for(partial(find_missing, record), record, started, emit, timeout_s)


async def reconfigure_proxy(
    record: ScratchRecord, settings: Sequence[str], emit: ProgressListener, timeout_s: float
) -> ScratchRecord:
    """Restart only the proxy with new settings, and save them. If that fails, restart it with the previous ones.

    The caller must hold the lab's lock. Raises PlatformError or OSError.
    """
    changed = replace(record, spec=record.spec.replace_proxy_settings(settings))
    try:
        await _restart_proxy(changed, emit, timeout_s)
        return write_record(changed)
    except (PlatformError, OSError, asyncio.CancelledError) as error:
        cause = str(error) or "interrupted"
        try:
            await _restart_proxy(record, emit, timeout_s)
        except (PlatformError, OSError) as restore_error:
            raise PlatformError(f"{cause}; the previous settings also failed: {restore_error}") from error
        if isinstance(error, asyncio.CancelledError):
            raise
        raise PlatformError(f"{cause}; HAProxy is running with its previous settings") from error


async def _restart_proxy(record: ScratchRecord, emit: ProgressListener, timeout_s: float) -> None:
    host = get_host(record)
    try:
        await host.replace_proxy(record)
        await _wait_for(partial(find_missing_endpoint, record), record, (PROXY_NAME,), emit, timeout_s)
    finally:
        await host.finish_start(record)


async def _wait_for(
    find_missing: Callable[[], Awaitable[str | None]],
    record: ScratchRecord,
    started: Sequence[str],
    emit: ProgressListener,
    timeout_s: float,
) -> None:
    """Poll `find_missing` until it returns None, and emit each new progress line that it returns.

    A new line restarts the timeout. Raises PlatformError on timeout, or if a server in `started` exits.
    """
    host = get_host(record)
    deadline = read_loop_time() + timeout_s
    reported: set[str] = set()
    while missing := await find_missing():
        if missing not in reported:
            emit(missing)
            reported.add(missing)
            deadline = read_loop_time() + timeout_s
        if exits := [ended for ended in await host.list_exits(record) if ended.server in started]:
            raise PlatformError(await _explain_exit(record, max(exits, key=lambda ended: ended.is_oom)))
        if read_loop_time() > deadline:
            error = await _quote_error(record, started)
            raise PlatformError(f"the lab made no progress for {timeout_s:g}s: {missing}{error}")
        await asyncio.sleep(POLL_S)


async def _explain_exit(record: ScratchRecord, ended: ServerExit) -> str:
    """Describe why a server exited during startup. If the error names one of the lab's defaults, add a hint."""
    outputs = await get_host(record).read_outputs(record, ended.server, caps.LAST_OUTPUT.most_items)
    if ended.server == PROXY_NAME:
        return describe_start_failure(ended, outputs)
    kind = get_kind(ended.server)
    if kind != "tidb" and record.spec.list_chosen(ended.server) and not has_logged_crash(outputs):
        # TiKV often exits before its logger has written the fatal line. A config check prints the same reason.
        outputs = [*outputs, await find_config_error(get_host(record), record, ended.server)]
    failure = describe_start_failure(ended, outputs)
    defaults = record.spec.list_defaults(ended.server, record.memory)
    prefix = "" if kind == "tikv" else f"{kind}:"
    hyphenated_failure = failure.replace("_", "-")
    for key, value in defaults.items():
        name = key.partition(".")[2] or key  # Server errors often omit the table name.
        if name in hyphenated_failure and not ServerSetting(kind, key, value).leads_outside:
            failure += f"; {key}={value} is the lab's default, which --set {prefix}{key}=VALUE overrides"
    return failure


async def _quote_error(record: ScratchRecord, started: Sequence[str]) -> str:
    """Return a clause quoting the last error of the first server that logged one, or an empty string."""
    # A TiDB server starts only after the others are ready, so its error is the relevant one.
    for server in sorted(started, key=lambda name: name not in record.spec.tidb_names):
        if error := find_last_error(await get_host(record).read_outputs(record, server, caps.LAST_OUTPUT.most_items)):
            return f"; last error from {server}: {error}"
    return ""


async def mark_ending(name: str) -> None:
    """Mark the lab as being removed, so that no revert rebuilds it. Raises OSError."""
    async with lock_lab(name) as record:
        if record is not None:
            write_record(replace(record, is_ending=True))


async def destroy_lab(name: str) -> list[str]:
    """Remove a lab with its data and record.

    Returns a note for each symlink target outside the lab, which is left in place. Raises PlatformError or OSError.
    """
    async with lock_lab(name) as record:
        if record is None:
            return []
        links = await asyncio.to_thread(list_outward_links, record.folder, record.folder)
        link_notes = [clean_line(f"kept {resolve_link(link)}: the lab only had a symlink to it", 600) for link in links]
        host = get_host(record)
        await host.destroy_servers(record)
        await host.forget_lab(record)
        await asyncio.to_thread(remove_tree, record.folder)
        return link_notes
