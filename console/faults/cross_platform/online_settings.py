"""Gives a restarted store the settings that it ran with before a fault ended its process.

TiKV loses an online change on exit if it was not persisted, or if the store has no writable config file. Its API does
not say which settings those are, so the revert plan holds all of them, and the revert writes back those that differ.
"""

import asyncio
import base64
import json
import zlib
from collections.abc import Iterator, Mapping
from typing import Any, Final

from console.faults.kind import OnlineSettingsPlan, Undo
from console.faults.lab import Lab, read_loop_time
from console.faults.pd.down_time import SHARE_BY_STORE_SETTING
from console.faults.safety.guard import GuardInput
from console.faults.store_status import list_running, read_config, require_volatile_settings, write_settings
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.safe_output import clean_line

from .log_limit import STORE_SETTING

ONLINE_SETTINGS: Final = "online_settings"  # its key in the revert plan
PORT_WAIT_S = 30.0
POLL_S = 0.25
MAX_WRITES = 50
MAX_NAMES_LENGTH = 300
_SKIPPED_SECTION = "security"  # It names keys, and cannot be changed online.
_FAULT_SETTINGS = frozenset(f"raftstore.{name}" for name in (STORE_SETTING, *SHARE_BY_STORE_SETTING))


async def plan_online_settings(lab: Lab, target: InstanceFacts, request: GuardInput) -> OnlineSettingsPlan | None:
    """Return None if the fault leaves the process running, or the target's settings cannot be read and written."""
    may_end_process = request.fault.ends_process or request.fault.expected_crashes
    if target.role is not Role.STORE or not may_end_process or request.fault.destroys_data:
        return None
    if request.cluster.get_port_probe(target.service).reach.lost:
        return None
    try:
        await require_volatile_settings(lab, [target])
        settings = await _read_settings(lab, target)
    except PlatformError as error:
        if error.retryable:
            raise
        return None
    if request.live or request.foreign_risks:  # Another fault may have changed these, and its revert may come first.
        settings = {name: value for name, value in settings.items() if name not in _FAULT_SETTINGS}
    packed = base64.b64encode(zlib.compress(json.dumps(settings).encode())).decode()  # There are hundreds.
    return {"started_at": target.started_at, "packed": packed}


async def restore_online_settings(lab: Lab, undo: Undo) -> str:
    """Write back the settings that a new process lacks. Return what was done or has failed, or an empty string."""
    if not (plan := undo.get(ONLINE_SETTINGS)):
        return ""
    deadline = read_loop_time() + PORT_WAIT_S * lab.timeout_factor
    while True:
        try:
            return await _restore(lab, undo["service"], plan)
        except PlatformError as error:
            if not error.retryable or read_loop_time() > deadline:
                return f"failed to restore any online settings of {undo['service']}: {error}"
        await asyncio.sleep(POLL_S)


async def _restore(lab: Lab, service: str, plan: OnlineSettingsPlan) -> str:
    stores = await list_running(lab, [service])
    if not stores:
        raise PlatformError("it is not running", retryable=True)
    store = stores[0]
    if store.started_at == plan["started_at"]:
        return ""
    wanted: dict[str, str] = json.loads(zlib.decompress(base64.b64decode(plan["packed"])))
    lost = await _find_changes(lab, store, wanted)
    if not lost:
        return ""

    # TiKV rejects a whole request for one fixed setting, but some settings are valid only together.
    if not await _try_write(lab, store, lost):
        for name in list(lost)[:MAX_WRITES]:
            await _try_write(lab, store, {name: lost[name]})
    remaining = await _find_changes(lab, store, lost)
    names_by_outcome = {"restored online": lost.keys() - remaining, "changed by the restart": remaining.keys()}
    return "; ".join(
        f"{outcome}: {clean_line(', '.join(sorted(names)), MAX_NAMES_LENGTH)}"
        for outcome, names in names_by_outcome.items()
        if names
    )


async def _try_write(lab: Lab, store: InstanceFacts, settings: Mapping[str, str]) -> bool:
    """Return False if the store rejects the settings. Raises PlatformError if it does not respond."""
    try:
        await write_settings(lab, store, settings)
    except PlatformError as error:
        if error.retryable:
            raise
        return False
    return True


async def _find_changes(lab: Lab, store: InstanceFacts, wanted: Mapping[str, str]) -> dict[str, str]:
    current = await _read_settings(lab, store)
    return {name: value for name, value in wanted.items() if current.get(name) != value}


async def _read_settings(lab: Lab, store: InstanceFacts) -> dict[str, str]:
    config = await read_config(lab, store)
    return dict(_flatten({name: section for name, section in config.items() if name != _SKIPPED_SECTION}))


def _flatten(section: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, str]]:
    """Yield the names and values as `POST /config` takes them. It takes no lists."""
    for name, value in section.items():
        if isinstance(value, dict):
            yield from _flatten(value, f"{prefix}{name}.")
        elif isinstance(value, str | int | float):
            yield prefix + name, value if isinstance(value, str) else json.dumps(value)
