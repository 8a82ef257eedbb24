"""Finds and removes *orphans*: the helpers, iptables rules, qdiscs and files that crashed consoles left behind.

The console tags these resources, so this needs no journal. A tagged resource is an orphan if it belongs to no live
injection and is not owned by another data directory (`helper_owner.py`). Untagged changes, such as a paused container,
a changed limit or a PD scheduler, can only be reverted from the journal.

A container that could not be scanned is reported as an `Orphan` too, with `unchecked_reason` set.
"""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial
from typing import Any, NamedTuple

from console.faults.other_users import helper_owner
from console.faults.platform import Orphan, Sweep
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.platforms.docker.engine import EngineError

from ..lab import LAB_LABEL, DockerLab
from . import helper
from .scale_out import remove_helper

HELPER_GRACE_S = 20.0  # a new helper may belong to a console that is about to write its journal
MAX_PARALLEL_SCANS = 8
LARGE_LAB_CONTAINERS = 16
MAX_PARALLEL_SCANS_LARGE_LAB = 2  # lower, to avoid adding load to a large lab
SCAN_ID = "scan"  # used where an injection ID is required, but the scan has none
_CLOCK_TOLERANCE_S = 1  # a helper may appear to have been created this far in the future


class _Exemptions(NamedTuple):
    """What a scan must leave alone."""

    injection_ids: set[str]
    container_ids: set[str]


async def sweep(lab: DockerLab, live_ids: Collection[str], skipped_container_ids: Collection[str]) -> Sweep:
    """Remove every orphan, and return each with its removal error, if any.

    Args:
        live_ids: The live injections, whose resources are not orphans.
        skipped_container_ids: The containers that have live injections. These are not scanned.
    """
    swept_helpers = await sweep_helpers(lab, live_ids)
    exempt = await _read_exemptions(lab, live_ids, skipped_container_ids)
    sweep_container = partial(_sweep_container, lab, exempt.injection_ids)
    return swept_helpers + await _scan_containers(lab, exempt.container_ids, sweep_container)


async def sweep_helpers(lab: DockerLab, live_ids: Collection[str]) -> Sweep:
    """Remove only orphaned helper containers, which takes a single query. Raises EngineError.

    These are helpers that the engine created late, or whose creator crashed.
    """
    rows = await _list_orphaned_rows(lab, live_ids)
    swept: Sweep = []
    for row in rows:
        orphan = _build_orphan(row)
        error = await _try_removal(remove_helper(lab, row))
        swept.append((orphan, error))
    return swept


async def list_orphans(
    lab: DockerLab, live_ids: Collection[str], skipped_container_ids: Collection[str]
) -> list[Orphan]:
    """Return what `sweep` would remove, without removing it. Raises EngineError."""
    exempt = await _read_exemptions(lab, live_ids, skipped_container_ids)
    helpers = await list_orphaned_helpers(lab, exempt.injection_ids)
    find_in_container = partial(_find_container_orphans, lab, exempt.injection_ids)
    return helpers + await _scan_containers(lab, exempt.container_ids, find_in_container)


async def has_traces(lab: DockerLab, injection_id: str, target: InstanceFacts) -> bool:
    """Return whether an injection's helper is running, or its target may have its resources. Raises EngineError."""
    helpers = await lab.engine.list_containers({HELPER_LABEL: injection_id})
    if not target.running or any(row.get("State") != "exited" for row in helpers):
        return True
    # A qdisc and a failed scan have no injection ID.
    return any(resource.injection in (injection_id, "") for resource in await _list_tagged_resources(lab, target))


async def _scan_containers[T](
    lab: DockerLab, skipped_ids: Collection[str], scan: Callable[[InstanceFacts], Awaitable[list[T]]]
) -> list[T]:
    """Run `scan` for every running container not in `skipped_ids`, and combine the results."""
    if await lab.engine.find_image(helper.HELPER_IMAGE) is None:
        return []  # without the helper image, no such faults can exist and scanning is impossible
    host_containers = [c for c in await lab.list_reachable() if c.host == lab.host]
    to_scan = [c for c in host_containers if c.running and c.id not in skipped_ids]
    is_large_lab = len(to_scan) > LARGE_LAB_CONTAINERS
    semaphore = asyncio.Semaphore(MAX_PARALLEL_SCANS_LARGE_LAB if is_large_lab else MAX_PARALLEL_SCANS)

    async def scan_with_limit(container: InstanceFacts) -> list[T]:
        async with semaphore:
            return await scan(container)

    async with asyncio.TaskGroup() as group:  # on cancellation, waits for every scan to remove its helper
        tasks = [group.create_task(scan_with_limit(container)) for container in to_scan]
    results: list[T] = []
    for task in tasks:
        results += task.result()
    return results


async def list_orphaned_helpers(lab: DockerLab, live_ids: Collection[str]) -> list[Orphan]:
    """Return the helper containers in this lab whose injection is unknown. Raises EngineError."""
    return [_build_orphan(row) for row in await _list_orphaned_rows(lab, live_ids)]


async def _list_orphaned_rows(lab: DockerLab, live_ids: Collection[str]) -> list[dict[str, Any]]:
    rows = []
    clock_lead_s = await lab.read_clock_lead(lab.host)
    for row in await _list_helper_rows(lab):
        if _build_orphan(row).injection in live_ids or _may_be_in_use(lab, row, clock_lead_s):
            continue
        if not helper_owner.is_owned_elsewhere(_read_labels(row), lab.folder):
            rows.append(row)
    return rows


def _build_orphan(row: Mapping[str, Any]) -> Orphan:
    return Orphan("helper", str(row["Id"]), _read_name(row), str(_read_labels(row).get(HELPER_LABEL, "")))


def _read_labels(row: Mapping[str, Any]) -> Mapping[str, Any]:
    return row.get("Labels") or {}


def _read_name(row: Mapping[str, Any]) -> str:
    """Return a container's name, falling back to its short ID."""
    names = row.get("Names")
    name = names[0] if names else row["Id"][:12]
    return str(name).lstrip("/")


async def _list_helper_rows(lab: DockerLab) -> list[dict[str, Any]]:
    return await lab.engine.list_containers({HELPER_LABEL: None, LAB_LABEL: lab.id})


def _may_be_in_use(lab: DockerLab, row: Mapping[str, Any], clock_lead_s: float) -> bool:
    """Return whether a helper was created recently by a process that is still running.

    That process may be about to write it to the journal or read its output.

    Args:
        clock_lead_s: How many seconds the engine's clock is ahead of the local clock.
    """
    may_be_needed = row.get("State") in ("created", "running") or helper.is_one_shot(_read_name(row))
    age_s = time.time() + clock_lead_s - float(row.get("Created") or 0)
    is_recent = -_CLOCK_TOLERANCE_S <= age_s < HELPER_GRACE_S * lab.timeout_factor
    return may_be_needed and is_recent and helper_owner.is_maker_alive(_read_labels(row))


async def _read_exemptions(
    lab: DockerLab, live_ids: Collection[str], skipped_container_ids: Collection[str]
) -> _Exemptions:
    """Return the injections and containers that a scan must leave alone.

    These are the given IDs, the injections of consoles that use another data directory, and the containers whose
    network namespace the helpers of those injections have joined.
    """
    injection_ids = set()
    container_ids = set()
    for row in await _list_helper_rows(lab):
        if not helper_owner.is_owned_elsewhere(_read_labels(row), lab.folder):
            continue
        injection_ids.add(str(row["Labels"][HELPER_LABEL]))
        host_config = row.get("HostConfig") or {}
        network_mode = str(host_config.get("NetworkMode", ""))
        if network_mode.startswith("container:"):
            container_ids.add(network_mode.removeprefix("container:"))
    return _Exemptions({*live_ids, *injection_ids}, {*skipped_container_ids, *container_ids})


async def _sweep_container(lab: DockerLab, live_ids: Collection[str], container: InstanceFacts) -> Sweep:
    orphans = await _find_container_orphans(lab, live_ids, container)
    if not orphans:
        return []
    if scan_error := orphans[0].unchecked_reason:  # a failed scan has no other results
        return [(orphans[0], scan_error)]
    try:
        spec = await _build_scan_spec(lab, container)
    except EngineError as spec_error:
        return [(orphan, str(spec_error)) for orphan in orphans]

    orphans_by_injection: dict[str, list[Orphan]] = {}
    for orphan in orphans:
        injection = orphan.injection or SCAN_ID  # a qdisc has no injection ID
        orphans_by_injection.setdefault(injection, []).append(orphan)

    swept: Sweep = []
    for injection in sorted(orphans_by_injection):
        error = await _try_removal(helper.run_once(lab, SCAN_ID, ("undo", injection), spec))
        swept += [(orphan, error) for orphan in orphans_by_injection[injection]]
    return swept


async def _find_container_orphans(lab: DockerLab, live_ids: Collection[str], container: InstanceFacts) -> list[Orphan]:
    resources = await _list_tagged_resources(lab, container)
    return [resource for resource in resources if resource.injection not in live_ids]


async def _list_tagged_resources(lab: DockerLab, container: InstanceFacts) -> list[Orphan]:
    """Return the tagged resources in a container's namespaces and on its volume, or one entry for a failed scan."""
    try:
        spec = await _build_scan_spec(lab, container)
        output = await helper.run_once(lab, SCAN_ID, ("marks",), spec)
    except EngineError as error:
        with contextlib.suppress(EngineError):
            current = await lab.inspect_instance(container.id)
            if current is None or not current.running or current.started_at != container.started_at:
                return []  # the container exited during the scan, which removed its namespace
        return [Orphan("unseen", container.id, container.service, unchecked_reason=str(error))]
    return _parse_tagged_resources(output, container)


def _parse_tagged_resources(output: str, container: InstanceFacts) -> list[Orphan]:
    """Parse the output of `chx marks`. Each line is an injection ID, `qdisc`, or `file ID`."""
    resources = []
    for line in output.splitlines():
        words = line.split()
        if not words:
            continue
        resource_type = words[0] if words[0] in ("qdisc", "file") else "rules"
        injection = words[-1] if resource_type != "qdisc" else ""
        resources.append(Orphan(resource_type, container.id, container.service, injection))
    return resources


async def _build_scan_spec(lab: DockerLab, container: InstanceFacts) -> helper.HelperSpec:
    """Return a helper spec that joins the container's network namespace and mounts its data volume, if any."""
    volume = await helper.find_data_volume(lab, container)
    return helper.HelperSpec(network_of=container.id, binds=(f"{volume}:/fill",) if volume else ())


async def _try_removal(removal: Awaitable[object]) -> str:
    """Await a removal, and return its error message, or an empty string if it succeeds."""
    try:
        await removal
    except PlatformError as error:
        return str(error)
    return ""
