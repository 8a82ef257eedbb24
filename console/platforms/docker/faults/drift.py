"""Detects drift: deviations from a cluster's normal state that are not tagged by the console.

Drift may come from faults in a lost journal or from someone else's changes, so it is reported but never reverted.
"""

from __future__ import annotations

import asyncio
import os
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from console.boundary import caps, text_file, yaml_text
from console.faults.pd import admin as pd_admin
from console.faults.pd.control import SCHEDULE_LIMITS, list_evicted_stores, list_schedulers
from console.model.platform import PlatformError
from console.model.vocabulary import SHUFFLE_SCHEDULERS
from console.observe.instance_facts import CONFIG_FILES_LABEL, InstanceFacts

from ..lab import DockerLab

_VARIABLE_PATTERN = re.compile(r"\$\{(\w+):?-([^}]*)\}")
_NANO_CPUS_PER_CORE = 1_000_000_000


def read_declared_limits(containers: Iterable[InstanceFacts]) -> dict[str, dict[str, int]]:
    """Return the limits declared in the containers' Compose files, by service, in Engine API names and units.

    Files that are not on this machine or cannot be read are skipped.
    """
    limits: dict[str, dict[str, int]] = {}
    for file in dict.fromkeys(
        f for container in containers for f in container.labels.get(CONFIG_FILES_LABEL, "").split(",") if f
    ):
        for service, service_config in _read_services(Path(file)).items():
            limits.setdefault(service, {}).update(_parse_limits(service_config))
    return limits


def _read_services(path: Path) -> dict[str, Mapping[str, Any]]:
    try:
        if not path.is_file():  # the label could point to anything, including a FIFO
            return {}
        read, _ = yaml_text.decode_yaml(text_file.read_text_file(path, caps.EXPERIMENT_FILE), caps.EXPERIMENT_FILE)
    except (OSError, ValueError):
        return {}
    services = read.get("services") if isinstance(read, dict) else None
    return {str(k): v for k, v in services.items() if isinstance(v, dict)} if isinstance(services, dict) else {}


def _parse_limits(service: Mapping[str, Any]) -> dict[str, int]:
    """Return a service's limits, with 0 for unlimited. Unparsable values, such as bare variables, are skipped."""
    from ..engine.sdk import DockerException, parse_bytes

    deployed_limits = service.get("deploy", {}).get("resources", {}).get("limits", {}) if "deploy" in service else {}
    parsers = {
        "Memory": (parse_bytes, service.get("mem_limit", deployed_limits.get("memory", 0))),
        "NanoCpus": (
            lambda cores: float(cores) * _NANO_CPUS_PER_CORE,
            service.get("cpus", deployed_limits.get("cpus", 0)),
        ),
        "CpuQuota": (int, service.get("cpu_quota", 0)),
    }
    limits: dict[str, int] = {}
    for name, (parse, value) in parsers.items():
        with suppress(ValueError, TypeError, DockerException):
            limits[name] = round(parse(_VARIABLE_PATTERN.sub(lambda m: os.environ.get(m[1]) or m[2], str(value))))
    return limits


NO_RATES_STATUS = 400  # returned by PD with store limit v2, which has no rates


async def find_drift(lab: DockerLab) -> list[str]:
    """Return one message per deviation. Raises EngineError if the engine does not respond."""
    containers = await lab.list_instances()
    declared_limits = await asyncio.to_thread(read_declared_limits, containers)
    drifts = [
        f"{container.service} is {container.state_text}"
        for container in containers
        if container.paused or not container.running
    ]
    drifts += [f"{c.service} has no network" for c in containers if c.running and not c.networks]
    for container in containers:
        drifts += _compare_limits(
            container, declared_limits.get(container.service) or _find_peer_limits(container, containers)
        )
    try:
        return drifts + await _find_pd_drift(lab)
    except PlatformError as error:
        return [*drifts, f"failed to read PD's settings: {error}"]


def _compare_limits(container: InstanceFacts, expected_limits: Mapping[str, int]) -> list[str]:
    wrong = [
        (name, _normalize_limit(container.limits.get(name)), _normalize_limit(value))
        for name, value in expected_limits.items()
    ]
    return [
        f"{container.service}: {name} is {current_value}, not {baseline}"
        for name, current_value, baseline in wrong
        if current_value != baseline
    ]


def _find_peer_limits(container: InstanceFacts, containers: Sequence[InstanceFacts]) -> dict[str, int]:
    """Return the most common limits among containers of the same role, for when no Compose file can be read."""
    peers = [c.limits for c in containers if c.role is container.role]
    return {name: _find_most_common(_normalize_limit(p.get(name)) for p in peers) for name in container.limits}


async def _find_pd_drift(lab: DockerLab) -> list[str]:
    """Describe PD settings that look like leftover faults. Raises PlatformError.

    These are leader evictions, shuffle schedulers, schedule limits of 0, and store limits that differ between stores.
    """
    names = {row["id"]: str(row["component"] or row["addr"]) for row in await lab.pd_queries.list_stores()}
    drifts = [
        f"PD is evicting leaders from {names.get(number, number)}" for number in sorted(await list_evicted_stores(lab))
    ]
    running = await list_schedulers(lab)
    drifts += [f"PD runs {scheduler}" for scheduler, _ in SHUFFLE_SCHEDULERS.values() if scheduler in running]
    schedule = await pd_admin.request_pd(lab, "GET", "/config/schedule")
    if isinstance(schedule, dict):
        drifts += [f"PD's {k} is 0" for k in SCHEDULE_LIMITS if schedule.get(k) == 0]
    try:
        rates: Any = await pd_admin.request_pd(lab, "GET", "/stores/limit")
    except PlatformError as error:
        if error.status != NO_RATES_STATUS:
            raise
        rates = {}
    rates = {k: v for k, v in rates.items() if isinstance(v, dict)} if isinstance(rates, dict) else {}
    for move in sorted({name for rate in rates.values() for name in rate}):
        baseline = _find_most_common(rate.get(move) for rate in rates.values())
        drifts += [
            f"PD's {move} limit of {names.get(int(store), store)} is {rate.get(move)}, not {baseline}"
            for store, rate in rates.items()
            if rate.get(move) != baseline
        ]
    return drifts


def _find_most_common(values: Iterable[Any]) -> Any:
    return Counter(values).most_common(1)[0][0]


def _normalize_limit(limit: int | None) -> int:
    """Normalize "unlimited" to 0. Engines report it as 0, -1 or a missing value."""
    return max(0, limit or 0)
