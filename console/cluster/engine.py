"""The fold of the Docker engine's observations: containers, events, statistics."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeVar

import msgspec
from msgspec.structs import replace

from console.boundary import caps
from console.boundary.shapes import read_list
from console.model.cluster import Cluster, Container, ContainerStats, EngineEvent
from console.model.component import Role
from console.model.crash import Crash, LastWords
from console.model.finite_number import read_finite
from console.model.observation import Observation, read_network_event
from console.model.own_load import is_load_run
from console.model.text import clean_line
from console.tikv.names import extract_service_name, guess_role

MAX_EVENTS = 200
MAX_NOTES = 20
T = TypeVar("T")
_STATE_AFTER_ACTION = {
    "start": "running",
    "unpause": "running",
    "pause": "paused",
    "die": "exited",
    "destroy": "removed",
}
ENDED_STATES = ("exited", "removed", "dead", "created")
_ACTION_BY_PODMAN_NAME = {"died": "die", "remove": "destroy"}  # Podman's names of the same actions
_KEPT_ACTIONS = {"kill", "shutdown", "stop", "restart", "update", "oom", "rename", *_STATE_AFTER_ACTION}


def read_service_name(row: Mapping[str, Any]) -> str:
    """Return the component of a container row or of event attributes: the name given by the source, else the Compose
    service, else the name derived from the container's."""
    labels = row.get("labels")
    label = labels.get("com.docker.compose.service") if isinstance(labels, Mapping) else None
    given_name = row.get("service") or label or row.get("com.docker.compose.service")
    return str(given_name) if given_name else extract_service_name(str(row.get("name", "")))


def _find_component(cluster: Cluster, attributes: Mapping[str, Any]) -> str:
    """Return the component of an event. Containers of one scaled service share its label, so their name decides."""
    name = str(attributes.get("name", ""))
    component = next((s for s, c in cluster.containers.items() if c.name == name), None)
    return component or read_service_name(attributes)


def _read_role(row: Mapping[str, Any], service: str) -> Role:
    role = row.get("role")
    return Role(role) if role in list(Role) else guess_role(service)


def fold_containers(cluster: Cluster, obs: Observation) -> Cluster:
    """Fold `containers`: a list of `{name, state, networks}` and, if known, id, image, labels, limits, exit code."""
    if not isinstance(obs.data, list):
        return cluster
    containers = dict(cluster.containers)
    listed = set()
    for row in obs.data:
        if not isinstance(row, Mapping) or not row.get("name"):
            continue
        service = read_service_name(row)
        listed.add(service)
        containers[service] = _update_container(containers.get(service), row, service, obs.t)
    for service, container in containers.items():
        if service not in listed and container.state != "removed" and not is_load_run(container.id):
            containers[service] = replace(container, state="removed", since=obs.t)
    return replace(cluster, containers=containers)


def _update_container(before: Container | None, row: Mapping[str, Any], service: str, t: float) -> Container:
    state = str(row.get("state", "unknown"))
    networks = row.get("networks")
    reason = str(row.get("reason") or "")
    base = before or Container(name=str(row["name"]), service=service, role=Role.OTHER, since=t)
    limits = row.get("limits")
    labels = row.get("labels")
    addresses = row.get("addresses")
    was_recreated = before is not None and before.id and row.get("id") and str(row["id"]) != before.id
    exit_code = row.get("exit_code")
    if not isinstance(exit_code, int):
        exit_code = None if reason else base.exit_code  # a reason stands in place of a code
    return replace(
        base,
        name=str(row["name"]),
        role=_read_role(row, service),
        state=state,
        since=base.since if base.state == state else t,
        id=str(row.get("id") or base.id),
        image=str(row.get("image") or base.image),
        exit_code=exit_code,
        oom=bool(row.get("oom", base.oom)),
        unhealthy=bool(row.get("unhealthy")),
        networks=tuple(str(n) for n in networks) if isinstance(networks, list) else base.networks,
        limits=dict(limits) if isinstance(limits, Mapping) else base.limits,
        labels=dict(labels) if isinstance(labels, Mapping) else base.labels,
        addresses=tuple(str(a) for a in addresses) if isinstance(addresses, list) else base.addresses,
        recreated_at=t if was_recreated else base.recreated_at,
        host=str(row.get("host") or base.host),
        zone=str(row.get("zone") or base.zone),
        namespace=str(row.get("namespace") or base.namespace),
        reason=reason,
    )


def _read_number(value: Any) -> int | None:
    try:
        return int(value)
    except (TypeError, ValueError):
        return None


def fold_event(cluster: Cluster, obs: Observation) -> Cluster:
    """Fold `event`: an event as the engine sent it."""
    data = obs.data
    actor = data.get("Actor") if isinstance(data, Mapping) else None
    attributes = actor.get("Attributes") if isinstance(actor, Mapping) else None
    if not isinstance(attributes, Mapping):
        return cluster
    action = str(data.get("Action", "")).split(":", 1)[0]
    action = _ACTION_BY_PODMAN_NAME.get(action, action)
    if data.get("Type") == "network" and action in ("connect", "disconnect"):
        return _fold_network_event(cluster, obs.t, action, *read_network_event(data))
    if data.get("Type") != "container" or action not in _KEPT_ACTIONS:
        return cluster
    service = _find_component(cluster, attributes)
    event = EngineEvent(
        obs.t,
        action,
        str(attributes.get("name", "")),
        service,
        _read_number(attributes.get("exitCode")),
        str(attributes["signal"]) if "signal" in attributes else None,
    )
    container = cluster.containers.get(service)
    cluster = _add_event(cluster, event)
    if container is None:
        return cluster
    container_id = str(data["Actor"].get("ID", ""))
    if container.id and container_id and container_id != container.id:
        if action != "start" or container.state not in ENDED_STATES:
            return cluster  # another container of the service, older or newer than this one
        container = replace(container, id=container_id, name=event.container, recreated_at=event.t)
    return replace(cluster, containers={**cluster.containers, service: _apply_event(container, event)})


def _add_event(cluster: Cluster, event: EngineEvent) -> Cluster:
    return replace(cluster, events=(*cluster.events[-MAX_EVENTS + 1 :], event))


def _apply_event(container: Container, event: EngineEvent) -> Container:
    """Return the container as one of its own events changes it."""
    state = _STATE_AFTER_ACTION.get(event.action, container.state)
    container = replace(container, state=state, since=container.since if state == container.state else event.t)
    if event.action == "die":
        return replace(container, exit_code=event.exit_code, died=container.died + 1, died_at=event.t, stats=None)
    if event.action == "start":
        return replace(
            container, started=container.started + 1, started_at=event.t, oom=False, exit_code=None, stats=None
        )
    if event.action == "oom":
        return replace(container, oom=True)
    return container


def _fold_network_event(cluster: Cluster, t: float, action: str, container_id: str, network: str) -> Cluster:
    container = next((c for c in cluster.containers.values() if c.id and container_id.startswith(c.id[:12])), None)
    if container is None:
        return cluster
    networks = tuple(n for n in container.networks or () if n != network)
    if action == "connect":
        networks = (*networks, network)
    cluster = _add_event(cluster, EngineEvent(t, action, container.name, container.service))
    # An exiting container leaves its networks too, which is no disconnection.
    if container.state in ENDED_STATES:
        return cluster
    container = replace(container, networks=networks)
    return replace(cluster, containers={**cluster.containers, container.service: container})


def fold_last_words(cluster: Cluster, obs: Observation) -> Cluster:
    """Fold `last-words`. They belong to the latest end of their server before they were `noticed`."""
    try:
        words = msgspec.convert(obs.data, LastWords)
    except msgspec.ValidationError:
        return cluster
    container = cluster.containers.get(str(obs.data.get("service")))
    if container is None:
        return cluster
    noticed = min(read_finite(obs.data.get("noticed")) or obs.t, obs.t)
    ends = [e.t for e in cluster.events if e.service == container.service and e.action == "die" and e.t <= noticed]
    if container.state in (*ENDED_STATES, "restarting") and container.since <= noticed:
        is_told = bool(ends) and ends[-1] >= (container.started_at or 0.0)
        if not is_told:  # no event tells of an end before the session
            ends.append(container.since)
    crash = Crash(container.service, max(ends, default=noticed), words)
    return replace(cluster, crashes=(*cluster.crashes[-MAX_EVENTS + 1 :], crash))


def fold_stats(cluster: Cluster, obs: Observation) -> Cluster:
    """Fold `stats/<container>`: counters since the container's start; rates are differences from the sample before."""
    name = obs.kind.split("/", 1)[1]
    service = next((s for s, c in cluster.containers.items() if c.name == name), extract_service_name(name))
    container = cluster.containers.get(service)
    if container is None or not isinstance(obs.data, Mapping):
        return cluster
    values = {f: _read_number(obs.data.get(f)) or 0 for f in _STATS_COUNTERS}
    stats = _calculate_rates(container.stats, ContainerStats(at=obs.t, **values))
    return replace(cluster, containers={**cluster.containers, service: replace(container, stats=stats)})


_STATS_COUNTERS = (
    "cpu_total_ns",
    "throttled_ns",
    "throttled_periods",
    "mem",
    "mem_limit",
    "rx_bytes",
    "tx_bytes",
    "rx_packets",
    "tx_packets",
    "disk_read",
    "disk_written",
    "pids",
)


def _calculate_rates(before: ContainerStats | None, now: ContainerStats) -> ContainerStats:
    if before is None or now.at <= before.at or now.cpu_total_ns < before.cpu_total_ns:
        return now
    seconds = now.at - before.at
    return replace(
        now,
        cpu_pct=(now.cpu_total_ns - before.cpu_total_ns) / seconds / 1e7,
        throttled_pct=max(0, now.throttled_ns - before.throttled_ns) / seconds / 1e7,
        rx_rate=max(0, now.rx_bytes - before.rx_bytes) / seconds,
        tx_rate=max(0, now.tx_bytes - before.tx_bytes) / seconds,
        written_rate=max(0, now.disk_written - before.disk_written) / seconds,
    )


def fold_forgotten(cluster: Cluster, obs: Observation) -> Cluster:
    """Fold `forgotten`: the name of a server or a source that has left, or of a server that has lost its port."""

    def drop(known: Mapping[str, T]) -> dict[str, T]:
        return {name: value for name, value in known.items() if name != obs.data}

    members = {
        name: replace(member, health=drop(member.health), health_since=drop(member.health_since))
        for name, member in drop(cluster.members).items()
    }
    return replace(
        cluster,
        containers=drop(cluster.containers),
        stores=drop(cluster.stores),
        members=members,
        sql_servers=drop(cluster.sql_servers),
        probes=drop(cluster.probes),
        sources={name: s for name, s in drop(cluster.sources).items() if name != f"{obs.data} metrics"},
    )


def fold_notes(cluster: Cluster, obs: Observation) -> Cluster:
    """Fold `notes`: a list of sentences, which replaces the one before."""
    notes = (clean_line(note, caps.MAX_TEXT_LENGTH) for note in read_list(obs.data)[:MAX_NOTES])
    return replace(cluster, platform_notes=tuple(notes))
