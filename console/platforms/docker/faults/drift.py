"""Detects drift: deviations from a cluster's normal state that are not tagged by the console.

Drift may come from faults in a lost journal or from someone else's changes, so it is reported but never reverted.
"""

import asyncio
import os
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from console.faults.pd import admin as pd_admin
from console.faults.pd.control import SCHEDULE_LIMITS, list_evicted_stores, list_schedulers
from console.model.platform import PlatformError
from console.model.vocabulary import SHUFFLE_SCHEDULERS
from console.monitor.observe.instance_facts import CONFIG_FILES_LABEL, InstanceFacts
from console.util.input import caps, text_file, yaml_text

from ..lab import DockerLab
lazy from ..engine.sdk import DockerException, parse_bytes

NO_RATES_STATUS = 400  # returned by PD with store limit v2, which has no rates
_VARIABLE_PATTERN = re.compile(r"\$\{(?P<name>\w+):?-(?P<default>[^}]*)\}")  # ${NAME:-DEFAULT} or ${NAME-DEFAULT}
_NANO_CPUS_PER_CORE = 1_000_000_000


def read_declared_limits(containers: Iterable[InstanceFacts]) -> dict[str, dict[str, int]]:
    """Return the limits declared in the containers' Compose files, by service, in Engine API names and units.

    Files that are not on this machine or cannot be read are skipped.
    """
    files: list[str] = []
    for container in containers:
        for file in container.labels.get(CONFIG_FILES_LABEL, "").split(","):
            if file and file not in files:
                files.append(file)

    limits: dict[str, dict[str, int]] = {}
    for file in files:
        for service, service_config in _read_services(Path(file)).items():
            limits.setdefault(service, {}).update(_parse_limits(service_config))
    return limits


def _read_services(path: Path) -> dict[str, Mapping[str, Any]]:
    try:
        if not path.is_file():  # the label could point to anything, including a FIFO
            return {}
        text = text_file.read_text_file(path, caps.EXPERIMENT_FILE)
        document, _ = yaml_text.decode_yaml(text, caps.EXPERIMENT_FILE)
    except OSError, ValueError:
        return {}
    services = document.get("services") if isinstance(document, dict) else None
    if not isinstance(services, dict):
        return {}
    return {str(name): service for name, service in services.items() if isinstance(service, dict)}


def _parse_limits(service: Mapping[str, Any]) -> dict[str, int]:
    """Return a service's limits, with 0 for unlimited. Unparsable values, such as bare variables, are skipped."""
    deploy_limits = service.get("deploy", {}).get("resources", {}).get("limits", {})
    memory = service.get("mem_limit", deploy_limits.get("memory", 0))
    cores = service.get("cpus", deploy_limits.get("cpus", 0))
    quota = service.get("cpu_quota", 0)

    parse_errors = (ValueError, TypeError, DockerException)
    limits: dict[str, int] = {}
    with suppress(*parse_errors):
        limits["Memory"] = round(parse_bytes(_expand_variables(memory)))
    with suppress(*parse_errors):
        limits["NanoCpus"] = round(float(_expand_variables(cores)) * _NANO_CPUS_PER_CORE)
    with suppress(*parse_errors):
        limits["CpuQuota"] = int(_expand_variables(quota))
    return limits


def _expand_variables(value: object) -> str:
    return _VARIABLE_PATTERN.sub(lambda match: os.environ.get(match["name"]) or match["default"], str(value))


async def find_drift(lab: DockerLab) -> list[str]:
    """Return one message per deviation. Raises EngineError if the engine does not respond."""
    containers = await lab.list_instances()
    declared_limits = await asyncio.to_thread(read_declared_limits, containers)
    drifts = [f"{c.service} is {c.state_text}" for c in containers if c.paused or not c.running]
    drifts += [f"{c.service} has no network" for c in containers if c.running and not c.networks]
    for container in containers:
        expected_limits = declared_limits.get(container.service) or _find_peer_limits(container, containers)
        drifts += _compare_limits(container, expected_limits)
    try:
        return drifts + await _find_pd_drift(lab)
    except PlatformError as error:
        return [*drifts, f"failed to read PD's settings: {error}"]


def _compare_limits(container: InstanceFacts, expected_limits: Mapping[str, int]) -> list[str]:
    drifts = []
    for name, limit in expected_limits.items():
        actual = _normalize_limit(container.limits.get(name))
        expected = _normalize_limit(limit)
        if actual != expected:
            drifts.append(f"{container.service}: {name} is {actual}, not {expected}")
    return drifts


def _find_peer_limits(container: InstanceFacts, containers: Sequence[InstanceFacts]) -> dict[str, int]:
    """Return the most common limits among containers of the same role, for when no Compose file can be read."""
    peers = [peer for peer in containers if peer.role is container.role]
    common_limits = {}
    for name in container.limits:
        common_limits[name] = _find_most_common(_normalize_limit(peer.limits.get(name)) for peer in peers)
    return common_limits


async def _find_pd_drift(lab: DockerLab) -> list[str]:
    """Describe PD settings that look like leftover faults. Raises PlatformError.

    These are leader evictions, shuffle schedulers, schedule limits of 0, and store limits that differ between stores.
    """
    store_names = {row["id"]: str(row["component"] or row["addr"]) for row in await lab.pd_queries.list_stores()}
    drifts = []
    for store_id in sorted(await list_evicted_stores(lab)):
        drifts.append(f"PD is evicting leaders from {store_names.get(store_id, store_id)}")

    running = await list_schedulers(lab)
    drifts += [f"PD runs {scheduler}" for scheduler, _ in SHUFFLE_SCHEDULERS.values() if scheduler in running]

    schedule = await pd_admin.request_pd(lab, "GET", "/config/schedule")
    if isinstance(schedule, dict):
        drifts += [f"PD's {limit} is 0" for limit in SCHEDULE_LIMITS if schedule.get(limit) == 0]

    return drifts + _compare_store_limits(await _read_store_limits(lab), store_names)


async def _read_store_limits(lab: DockerLab) -> dict[str, dict[str, Any]]:
    """Return each store's rate for each operation, such as `add-peer`, by store ID. Raises PlatformError."""
    try:
        response = await pd_admin.request_pd(lab, "GET", "/stores/limit")
    except PlatformError as error:
        if error.status != NO_RATES_STATUS:
            raise
        return {}
    if not isinstance(response, dict):
        return {}
    return {store_id: rates for store_id, rates in response.items() if isinstance(rates, dict)}


def _compare_store_limits(rates_by_store: Mapping[str, Mapping[str, Any]], store_names: Mapping[int, str]) -> list[str]:
    operations: set[str] = set()
    for rates in rates_by_store.values():
        operations.update(rates)

    drifts = []
    for operation in sorted(operations):
        baseline = _find_most_common(rates.get(operation) for rates in rates_by_store.values())
        for store_id, rates in rates_by_store.items():
            rate = rates.get(operation)
            if rate != baseline:
                store = store_names.get(int(store_id), store_id)
                drifts.append(f"PD's {operation} limit of {store} is {rate}, not {baseline}")
    return drifts


def _find_most_common(values: Iterable[Any]) -> Any:
    return Counter(values).most_common(1)[0][0]


def _normalize_limit(limit: int | None) -> int:
    """Normalize "unlimited" to 0. Engines report it as 0, -1 or a missing value."""
    return max(0, limit or 0)
