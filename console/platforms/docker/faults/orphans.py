"""Finds and removes tagged leftovers of crashed consoles: helpers, iptables rules, qdiscs and files.

This needs no journal. A leftover is removed only if it belongs to no live injection and is not owned by another data
directory (`helper_owner.py`). Untagged changes, such as a paused container, a changed limit or a PD scheduler, can only
be reverted from the journal.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any, TypeVar

from console.faults import helper_owner
from console.faults.platform import Orphan, Sweep
from console.model.platform import PlatformError
from console.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.platforms.docker.engine import EngineError

from ..lab import LAB_LABEL, DockerLab
from . import helper
from .scale_out import remove_helper

HELPER_GRACE_S = 20.0  # a new helper may belong to a console that is about to write its journal
MAX_PARALLEL_SCANS = 8
LARGE_LAB_CONTAINERS = 16
MAX_PARALLEL_SCANS_LARGE_LAB = 2  # lower, to avoid adding load to a large lab
SCAN_MARK = "scan"  # used as the injection ID on scan helpers
T = TypeVar("T")


async def sweep(lab: DockerLab, live_ids: Collection[str], containers: Collection[str]) -> Sweep:
    """Remove every leftover that belongs to no injection in `live_ids`.

    Returns each leftover with its removal error, if any.

    Args:
        containers: IDs of the containers that have live injections. These are not scanned.
    """
    swept = await sweep_helpers(lab, live_ids)
    injections, joined_containers = await _find_owned_elsewhere(lab)
    live_ids = {*live_ids, *injections}
    containers = {*containers, *joined_containers}
    return swept + await _scan_containers(lab, containers, lambda container: _sweep_container(lab, container, live_ids))


async def sweep_helpers(lab: DockerLab, live_ids: Collection[str]) -> Sweep:
    """Remove only leftover helper containers, which takes a single query. Raises EngineError.

    These are helpers that the engine created late, or whose creator crashed.
    """
    rows = await _list_orphaned_rows(lab, live_ids)
    return [(_build_orphan(row), await _try_removal(remove_helper(lab, row))) for row in rows]


async def list_orphans(lab: DockerLab, live_ids: Collection[str], containers: Collection[str]) -> list[Orphan]:
    """Return what `sweep` would remove, without removing it. Raises EngineError."""
    injections, joined_containers = await _find_owned_elsewhere(lab)
    live_ids = {*live_ids, *injections}
    containers = {*containers, *joined_containers}

    async def find_unknown_marks(container: InstanceFacts) -> list[Orphan]:
        return [o for o in await _find_marks(lab, container) if o.injection not in live_ids]

    return await list_orphaned_helpers(lab, live_ids) + await _scan_containers(lab, containers, find_unknown_marks)


async def _scan_containers(
    lab: DockerLab, left_alone: Collection[str], send_request: Callable[[InstanceFacts], Awaitable[list[T]]]
) -> list[T]:
    """Run `send_request` for every running container not in `left_alone`, and combine the results."""
    if await lab.engine.find_image(helper.HELPER_IMAGE) is None:
        return []  # without the helper image, no such faults can exist and scanning is impossible
    host_containers = [c for c in await lab.list_reachable() if c.host == lab.host]
    to_scan = [c for c in host_containers if c.running and c.id not in left_alone]
    gate = asyncio.Semaphore(
        MAX_PARALLEL_SCANS if len(to_scan) <= LARGE_LAB_CONTAINERS else MAX_PARALLEL_SCANS_LARGE_LAB
    )

    async def scan_with_limit(container: InstanceFacts) -> list[T]:
        async with gate:
            return await send_request(container)

    async with asyncio.TaskGroup() as group:  # on cancellation, waits for every scan to remove its helper
        scans = [group.create_task(scan_with_limit(c)) for c in to_scan]
    return [response for task in scans for response in task.result()]


async def list_orphaned_helpers(lab: DockerLab, live_ids: Collection[str]) -> list[Orphan]:
    """Return the helper containers in this lab whose injection is unknown. Raises EngineError."""
    return [_build_orphan(row) for row in await _list_orphaned_rows(lab, live_ids)]


async def _list_orphaned_rows(lab: DockerLab, live_ids: Collection[str]) -> list[dict[str, Any]]:
    rows = []
    lead = await lab.read_clock_lead(lab.host)
    for row in await _list_helper_rows(lab):
        orphan = _build_orphan(row)
        if (
            orphan.injection not in live_ids
            and not _may_be_in_use(row, _read_name(row), lead)
            and not helper_owner.is_owned_elsewhere(row.get("Labels") or {}, lab.folder)
        ):
            rows.append(row)
    return rows


def _build_orphan(row: Mapping[str, Any]) -> Orphan:
    return Orphan("helper", str(row["Id"]), _read_name(row), str((row.get("Labels") or {}).get(HELPER_LABEL, "")))


def _read_name(row: Mapping[str, Any]) -> str:
    return str((row.get("Names") or [row["Id"][:12]])[0]).lstrip("/")


async def _list_helper_rows(lab: DockerLab) -> list[dict[str, Any]]:
    return await lab.engine.list_containers({HELPER_LABEL: None, LAB_LABEL: lab.id})


def _may_be_in_use(row: Mapping[str, Any], name: str, lead: float) -> bool:
    """Return whether a helper was created recently by a process that is still running.

    That process may be about to write it to the journal or read its output.

    Args:
        lead: How many seconds the engine's clock is ahead of the local clock.
    """
    in_use = row.get("State") in ("created", "running") or helper.is_one_shot(name)
    young = -1 <= time.time() + lead - float(row.get("Created") or 0) < HELPER_GRACE_S
    return in_use and young and helper_owner.is_maker_alive(row.get("Labels") or {})


async def _find_owned_elsewhere(lab: DockerLab) -> tuple[set[str], set[str]]:
    """Return the IDs of injections that belong to other data directories, and of the containers that they target."""
    foreign_helpers = [
        r for r in await _list_helper_rows(lab) if helper_owner.is_owned_elsewhere(r.get("Labels") or {}, lab.folder)
    ]
    modes = [str((r.get("HostConfig") or {}).get("NetworkMode", "")) for r in foreign_helpers]
    joined_ids = {mode.removeprefix("container:") for mode in modes if mode.startswith("container:")}
    return {str(r["Labels"][HELPER_LABEL]) for r in foreign_helpers}, joined_ids


async def _sweep_container(lab: DockerLab, container: InstanceFacts, live_ids: Collection[str]) -> Sweep:
    marks = [o for o in await _find_marks(lab, container) if o.injection not in live_ids]
    orphans = [o for o in marks if not o.unchecked_reason]
    if not orphans:
        return [(o, o.unchecked_reason) for o in marks]
    try:
        spec = await _build_scan_spec(lab, container)
    except EngineError as why:
        return [(o, str(why)) for o in orphans]
    sweep: Sweep = []
    for injection in sorted({o.injection or SCAN_MARK for o in orphans}):
        error = await _try_removal(helper.run_once(lab, SCAN_MARK, ("undo", injection), spec))
        sweep += [(o, error) for o in orphans if (o.injection or SCAN_MARK) == injection]
    return sweep


async def _find_marks(lab: DockerLab, container: InstanceFacts) -> list[Orphan]:
    """Return all resources tagged by the console in a container's namespaces and on its volume."""
    try:
        output = await helper.run_once(lab, SCAN_MARK, ("marks",), await _build_scan_spec(lab, container))
    except EngineError as error:
        with contextlib.suppress(EngineError):
            now = await lab.inspect_instance(container.id)
            if now is None or not now.running or now.started_at != container.started_at:
                return []  # the container exited during the scan, which removed its namespace
        return [Orphan("unseen", container.id, container.service, unchecked_reason=str(error))]
    return _parse_marks(output, container)


def _parse_marks(output: str, container: InstanceFacts) -> list[Orphan]:
    """Parse the output of `chx marks`. Each line is an injection ID, `qdisc`, or `file ID`."""
    orphans = []
    for words in (line.split() for line in output.splitlines() if line.strip()):
        leftover_kind = words[0] if words[0] in ("qdisc", "file") else "rules"
        injection = words[-1] if leftover_kind != "qdisc" else ""
        orphans.append(Orphan(leftover_kind, container.id, container.service, injection))
    return orphans


async def _build_scan_spec(lab: DockerLab, container: InstanceFacts) -> helper.HelperSpec:
    """Return a helper spec that joins the container's network namespace and mounts its data volume, if any."""
    volume = await helper.find_data_volume(lab, container)
    return helper.HelperSpec(join=container.id, command=(), binds=(f"{volume}:/fill",) if volume else ())


async def _try_removal(work: Any) -> str:
    try:
        await work
    except PlatformError as error:
        return str(error)
    return ""
