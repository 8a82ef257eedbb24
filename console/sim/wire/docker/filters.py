"""Parses, validates and applies the Docker API's `filters` parameter."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.engine import EngineRefusalError, SimEngineEvent
from console.sim.physics.world import World

Filters = dict[str, list[str]]
CONTAINER_KEYS = frozenset(
    {"ancestor", "before", "exited", "expose", "health", "id", "is-task", "isolation", "label", "label!", "name",
     "network", "publish", "since", "status", "volume"}
)  # fmt: skip
CONTAINER_STATES = frozenset({"created", "restarting", "running", "removing", "paused", "exited", "dead"})


def parse_filters(text: str) -> Filters:
    """Parse `{"label":["a=b"]}` or the legacy form `{"label":{"a=b":true}}`.

    Raises `EngineRefusalError` if the filter is malformed.
    """
    if not text:
        return {}
    try:
        value = json.loads(text)
    except ValueError:
        raise EngineRefusalError(500, f"invalid character '{text[:1]}' looking for beginning of value") from None
    if not isinstance(value, dict):
        raise EngineRefusalError(400, "invalid filter")
    filters: Filters = {}
    for key, filter_values in value.items():
        if isinstance(filter_values, dict):
            filters[str(key)] = [str(k) for k, is_enabled in filter_values.items() if is_enabled]
        elif isinstance(filter_values, list):
            filters[str(key)] = [str(k) for k in filter_values]
        else:
            raise EngineRefusalError(400, "invalid filter")
    return filters


def has_labels(labels: Mapping[str, str], filter_values: Iterable[str]) -> bool:
    """Return whether the labels have every requested `key` or `key=value`."""
    for text in filter_values:
        key, _, value = text.partition("=")
        if key not in labels or ("=" in text and labels[key] != value):
            return False
    return True


def _has_name(name: str, filter_values: list[str]) -> bool:
    return not filter_values or any(_is_found(w, name) or _is_found(w, f"/{name}") for w in filter_values)


def _is_found(pattern: str, text: str) -> bool:
    try:
        return re.search(pattern, text) is not None
    except re.error:
        return pattern in text


def filter_containers(world: World, filters: Filters, everything: bool) -> list[SimContainer]:
    """Return the matching containers, newest first.

    Raises `EngineRefusalError` (400) for an unknown filter or state.
    """
    for key in filters:
        if key not in CONTAINER_KEYS:
            raise EngineRefusalError(400, f"Invalid filter '{key}'")
    for state in filters.get("status", []):
        if state not in CONTAINER_STATES:
            raise EngineRefusalError(400, f"Invalid filter 'status={state}'")
    includes_stopped = everything or bool(filters.get("status"))
    containers = [
        c for c in world.engine.containers.values() if (includes_stopped or c.alive) and _is_match(c, filters)
    ]
    return containers[::-1]


def _is_match(c: SimContainer, filters: Filters) -> bool:
    states = filters.get("status")
    networks = filters.get("network")
    ids = filters.get("id")
    exit_codes = filters.get("exited")
    return (
        has_labels(c.labels, filters.get("label", []))
        and not any(has_labels(c.labels, [w]) for w in filters.get("label!", []))
        and _has_name(c.name, filters.get("name", []))
        and (not ids or any(c.id.startswith(i) for i in ids))
        and (not states or c.status in states)
        and (not networks or any(n in c.endpoints for n in networks))
        and (not exit_codes or (not c.alive and str(c.exit_code) in exit_codes))
        and (not filters.get("ancestor") or any(a in (c.image.tag, c.image.id) for a in filters["ancestor"]))
    )


def is_event_match(event: SimEngineEvent, filters: Filters) -> bool:
    """Return whether an event passes the filters."""
    kinds = filters.get("type")
    actions = filters.get("event")
    if kinds and event.kind not in kinds:
        return False
    head = event.action.split(":", 1)[0]
    if actions and event.action not in actions and head not in actions:
        return False
    name = event.attributes.get("name", "")
    for key in ("container", "network"):
        wanted_values = filters.get(key)
        if wanted_values and not (
            event.kind == key and any(event.actor.startswith(w) or name == w.lstrip("/") for w in wanted_values)
        ):
            return False
    images = filters.get("image")
    if images and event.attributes.get("image") not in images:
        return False
    return has_labels(event.attributes, filters.get("label", []))
