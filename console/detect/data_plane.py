"""Data-plane mode: observations reduced to whether containers run, exited or restart."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from console.model.observation import LAB, PLATFORM_SOURCES, Observation
from console.tikv.address import get_host, is_ip_address

_KEPT_ACTIONS = ("die", "start")
_KEPT_ATTRIBUTES = ("name", "exitCode", "com.docker.compose.service", "com.docker.compose.project")
_KEPT_FIELDS = ("name", "id", "labels", "service", "role", "exit_code", "image")
_RUNNING_STATES = ("running", "paused")


def reduce_to_data_plane(obs: Observation) -> Observation | None:
    """Return the observation as data-plane mode may see it, or None if nothing remains.

    Docker observations keep running, exited with its code, and restarting. They lose command events, the paused flag,
    limits, networks and statistics. The injector's observations (`lab`) are dropped in every mode.
    """
    if obs.src == LAB:
        return None
    if obs.src not in PLATFORM_SOURCES:
        return obs
    if obs.kind == "event":
        return _reduce_event(obs)
    if obs.kind == "containers" and isinstance(obs.data, list):
        rows = [_reduce_row(r) for r in obs.data if isinstance(r, Mapping)]
        return Observation(obs.t, obs.src, obs.kind, rows)
    return None


def _reduce_event(obs: Observation) -> Observation | None:
    data = obs.data if isinstance(obs.data, Mapping) else {}
    if data.get("Type") != "container" or data.get("Action") not in _KEPT_ACTIONS:
        return None
    actor = data.get("Actor")
    attributes = actor.get("Attributes") if isinstance(actor, Mapping) else None
    kept = {k: v for k, v in attributes.items() if k in _KEPT_ATTRIBUTES} if isinstance(attributes, Mapping) else {}
    reduced = {"Type": "container", "Action": data["Action"], "Actor": {"Attributes": kept}}
    return Observation(obs.t, obs.src, obs.kind, reduced)


def _reduce_row(row: Mapping[str, Any]) -> dict[str, Any]:
    state = str(row.get("state", "unknown"))
    kept = {k: row[k] for k in _KEPT_FIELDS if k in row}
    addresses = row.get("addresses")
    if isinstance(addresses, list):  # its names tell which store of PD it is; its IP address ends with its network
        kept["addresses"] = [a for a in addresses if not is_ip_address(get_host(str(a)))]
    return {**kept, "state": "running" if state in _RUNNING_STATES else state}
