"""Reads and changes store settings, and reads store metrics, through the TiKV status port."""

import asyncio
from collections.abc import Awaitable, Collection, Iterable, Mapping
from typing import Any

from console.faults.versions import VOLATILE_SETTINGS, parse_version
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.monitor.observe.tikv_metrics import DEADLINE_S, reduce_metrics
from console.util.input.shapes import read_mapping
from console.util.quantity import parse_size

from .lab import Lab
from .pd.admin import ORDER_TIMEOUT_S, build_identity


async def read_config(lab: Lab, store: InstanceFacts) -> Mapping[str, Any]:
    """Return a store's current configuration, by section. Raises PlatformError."""
    return read_mapping(await _request_store(lab, store, "GET", "/config"))


async def read_raft_settings(lab: Lab, store: InstanceFacts) -> Mapping[str, Any]:
    """Return the `raftstore` section of a store's configuration. Raises PlatformError."""
    return read_mapping((await read_config(lab, store)).get("raftstore"))


async def read_reserve(lab: Lab, store: InstanceFacts) -> float | None:
    """Return a store's `storage.reserve-space` in bytes, or None if its status port does not report it."""
    try:
        storage = read_mapping((await read_config(lab, store)).get("storage"))
    except PlatformError:
        return None
    return parse_size(str(storage.get("reserve-space")))


async def read_counters(lab: Lab, store: InstanceFacts) -> dict[str, float]:
    """Return a store's metrics, keyed by the console's metric names. Raises PlatformError."""
    url = _build_status_url(lab, store)
    response = await lab.pd.request_member(store.service, url, "GET", "/metrics", deadline_s=DEADLINE_S, as_text=True)
    if not response.ok:
        raise PlatformError(f"GET /metrics: {response.failure}", retryable=not response.status)
    return reduce_metrics(response.body)


async def require_volatile_settings(lab: Lab, stores: Iterable[InstanceFacts]) -> None:
    """Raise PlatformError unless each store can change a setting without rewriting its configuration file."""
    for store in stores:
        row = await lab.pd_queries.find_store(store.service)
        version = parse_version(str(row["version"] if row else ""))
        needed_version = "{}.{}".format(*VOLATILE_SETTINGS.since)
        if version is None:
            raise PlatformError(
                f"PD does not report {store.service}'s version; this fault requires TiKV {needed_version}"
            )
        if version < VOLATILE_SETTINGS.since:
            raise PlatformError(
                f"{store.service} runs TiKV {version[0]}.{version[1]}, which would write the changed setting "
                f"into its configuration file; this fault requires TiKV {needed_version}"
            )


async def write_settings(lab: Lab, store: InstanceFacts, values: Mapping[str, str]) -> None:
    """Change settings, such as `gc.batch-keys`, without persisting them. Raises PlatformError."""
    await _request_store(lab, store, "POST", "/config?persist=false", values)


async def write_raft_settings(lab: Lab, by_store: Mapping[str, Mapping[str, str]]) -> None:
    """Change `raftstore` settings on the running stores without persisting them. Raises PlatformError."""

    async def write_store(store: InstanceFacts) -> None:
        values = {f"raftstore.{name}": value for name, value in by_store[store.service].items()}
        await write_settings(lab, store, values)

    stores = await list_running(lab, by_store)
    await build_identity(lab).prove()
    await finish_all(map(write_store, stores))


async def list_running(lab: Lab, names: Collection[str]) -> list[InstanceFacts]:
    """Return the named stores that are running. A stopped store has already lost its in-memory settings."""
    return [c for c in await lab.list_reachable() if c.service in names and c.running]


async def finish_all(calls: Iterable[Awaitable[object]]) -> None:
    """Run all calls to completion, then raise the first failure, if any."""
    for result in await asyncio.gather(*calls, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result


def _build_status_url(lab: Lab, store: InstanceFacts) -> str:
    if (url := lab.build_url(store, Role.STORE.health_port)) is None:
        raise PlatformError(f"{store.service}'s status port is unreachable; publish it")
    return url


async def _request_store(lab: Lab, store: InstanceFacts, method: str, path: str, body: Any = None) -> Any:
    url = _build_status_url(lab, store)
    response = await lab.pd.request_member(store.service, url, method, path, body, deadline_s=ORDER_TIMEOUT_S)
    if not response.ok:
        raise PlatformError(f"{method} {path}: {response.failure}", retryable=not response.status)
    return response.body
