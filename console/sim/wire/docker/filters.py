"""Parses, validates and applies the Docker API's `filters` parameter."""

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
            filters[str(key)] = [str(item) for item, is_enabled in filter_values.items() if is_enabled]
        elif isinstance(filter_values, list):
            filters[str(key)] = [str(item) for item in filter_values]
        else:
            raise EngineRefusalError(400, "invalid filter")
    return filters


def has_labels(labels: Mapping[str, str], filter_values: Iterable[str]) -> bool:
    """Return whether the labels have every requested `key` or `key=value`."""
    for text in filter_values:
        key, equals, value = text.partition("=")
        if key not in labels:
            return False
        if equals and labels[key] != value:
            return False
    return True


def _matches_name(name: str, patterns: list[str]) -> bool:
    return any(_matches_pattern(pattern, name) or _matches_pattern(pattern, f"/{name}") for pattern in patterns)


def _matches_pattern(pattern: str, text: str) -> bool:
    """Search for a regular expression, or for the literal text if it is not a valid one."""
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
    matches = []
    for container in reversed(world.engine.containers.values()):
        is_listed = includes_stopped or container.alive
        if is_listed and _is_container_match(container, filters):
            matches.append(container)
    return matches


def _is_container_match(container: SimContainer, filters: Filters) -> bool:
    return all(_passes_filter(container, key, values) for key, values in filters.items() if values)


def _passes_filter(container: SimContainer, key: str, values: list[str]) -> bool:
    """Return whether the container passes one filter. Filters that are not simulated always pass."""
    if key == "label":
        return has_labels(container.labels, values)
    if key == "label!":
        return not any(has_labels(container.labels, [label]) for label in values)
    if key == "name":
        return _matches_name(container.name, values)
    if key == "id":
        return any(container.id.startswith(prefix) for prefix in values)
    if key == "status":
        return container.status in values
    if key == "network":
        return any(network in container.endpoints for network in values)
    if key == "exited":
        return not container.alive and str(container.exit_code) in values
    if key == "ancestor":
        return container.image.tag in values or container.image.id in values
    return True


def is_event_match(event: SimEngineEvent, filters: Filters) -> bool:
    kinds = filters.get("type")
    if kinds and event.kind not in kinds:
        return False

    actions = filters.get("event")
    base_action, _, _ = event.action.partition(":")  # `exec_start` for `exec_start: sh`
    if actions and event.action not in actions and base_action not in actions:
        return False

    for kind in ("container", "network"):
        references = filters.get(kind)
        if references and not _is_event_about(event, kind, references):
            return False

    images = filters.get("image")
    if images and event.attributes.get("image") not in images:
        return False
    return has_labels(event.attributes, filters.get("label", []))


def _is_event_about(event: SimEngineEvent, kind: str, references: list[str]) -> bool:
    """Return whether the event's subject is of this kind and has one of these ID prefixes or names."""
    if event.kind != kind:
        return False
    name = event.attributes.get("name", "")
    return any(event.actor.startswith(reference) or name == reference.lstrip("/") for reference in references)
