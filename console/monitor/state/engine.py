"""Folds platform observations into the cluster: instance lists, events, resource usage and crash logs."""

from collections.abc import Mapping
from typing import Any

import msgspec

from console.model.clients.builtin_load import is_load_run
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.crash import Crash, CrashLog
from console.model.observation import Observation, read_network_event
from console.model.servers.domains import select_site_labels
from console.model.servers.state import EngineEvent, Instance, InstanceStats
from console.tikv.address import get_host
from console.tikv.names import extract_service_name, guess_role
from console.util.finite_number import read_finite
from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line
from console.util.structs import replace

MAX_EVENTS = 200
MAX_NOTES = 20
SHORT_ID_LENGTH = 12  # characters in the short form of a container ID
_NS_PER_PERCENT = 1e7  # 1% of a second
_STATE_AFTER_ACTION = {
    "start": "running",
    "unpause": "running",
    "pause": "paused",
    "die": "exited",
    "destroy": "removed",
}
ENDED_STATES = ("exited", "removed", "dead", "created")
_ACTION_BY_PODMAN_NAME = {"died": "die", "remove": "destroy"}  # Podman action -> Docker action
_KEPT_ACTIONS = {"kill", "shutdown", "stop", "restart", "update", "oom", "rename", *_STATE_AFTER_ACTION}


def read_service_name(row: Mapping[str, Any]) -> str:
    """Return the component name for an instance row or event.

    Uses the name given by the source, then the Compose service label, then a name derived from the instance name.
    """
    labels = row.get("labels")
    label = labels.get("com.docker.compose.service") if isinstance(labels, Mapping) else None
    given_name = row.get("service") or label or row.get("com.docker.compose.service")
    if given_name:
        return str(given_name)
    return extract_service_name(str(row.get("name", "")))


def _find_component(cluster: Cluster, attributes: Mapping[str, Any]) -> str:
    """Return an event's component. Match by instance name first, because replicas of a service share a label."""
    name = str(attributes.get("name", ""))
    return _find_service(cluster, name) or read_service_name(attributes)


def _find_service(cluster: Cluster, instance_name: str) -> str | None:
    for service, instance in cluster.instances.items():
        if instance.name == instance_name:
            return service
    return None


def _read_role(row: Mapping[str, Any], service: str) -> Role:
    role = row.get("role")
    return Role(role) if role in list(Role) else guess_role(service)


def _read_limits(limits: Mapping[str, Any]) -> dict[str, int]:
    """Return the numeric limits. Other values count as unset."""
    return {name: value for name, value in limits.items() if read_finite(value) is not None}


def fold_instances(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `containers` observation, a list of `{name, state, networks}` rows.

    Rows can also have an ID, image, labels, limits and exit code. Unlisted instances are marked as removed. A row
    is `outdated` if an event arrived while it was being read. It is skipped, because it could undo that event.
    """
    if not isinstance(obs.data, list):
        return cluster
    instances = dict(cluster.instances)
    listed_names = set()
    for row in obs.data:
        if not isinstance(row, Mapping) or not row.get("name"):
            continue
        service = read_service_name(row)
        listed_names.add(service)
        if row.get("outdated") and service in instances and instances[service].id == row.get("id"):
            continue
        instance = _update_instance(instances.get(service), row, service, obs.t)
        if instance != instances.get(service):  # Detectors and health checks skip an instance that is the same object.
            instances[service] = instance
    for service, instance in instances.items():
        if service not in listed_names and instance.state != "removed" and not is_load_run(instance.id):
            instances[service] = replace(instance, state="removed", since=obs.t)
    return replace(cluster, instances=instances, listed_at=obs.t)


def _update_instance(old_instance: Instance | None, row: Mapping[str, Any], service: str, t: float) -> Instance:
    """Merge a row into an instance. Most fields that the row omits keep their previous value."""
    base = old_instance or Instance(name=str(row["name"]), service=service, role=Role.OTHER, since=t)
    state = str(row.get("state", "unknown"))
    reason = str(row.get("reason") or "")
    instance_id = str(row.get("id") or base.id)
    was_recreated = base.id and instance_id != base.id
    networks = row.get("networks")
    limits = row.get("limits")
    labels = row.get("labels")
    addresses = row.get("addresses")
    advertised_ips = read_list(row.get("advertised_ips"))

    exit_code = row.get("exit_code")
    if not isinstance(exit_code, int):
        exit_code = None if reason else base.exit_code  # a reason replaces the exit code

    return replace(
        base,
        name=str(row["name"]),
        role=_read_role(row, service),
        state=state,
        since=base.since if base.state == state else t,
        id=instance_id,
        image=str(row.get("image") or base.image),
        exit_code=exit_code,
        oom=bool(row.get("oom", base.oom)),
        unhealthy=bool(row.get("unhealthy")),
        networks=tuple(map(str, networks)) if isinstance(networks, list) else base.networks,
        limits=_read_limits(limits) if isinstance(limits, Mapping) else base.limits,
        labels=dict(labels) if isinstance(labels, Mapping) else base.labels,
        addresses=tuple(map(str, addresses)) if isinstance(addresses, list) else base.addresses,
        advertised_ip=get_host(str(advertised_ips[0])) if advertised_ips else "",
        recreated_at=t if was_recreated else base.recreated_at,
        host=str(row.get("host") or base.host),
        zone=str(row.get("zone") or base.zone),
        site_labels=select_site_labels(read_mapping(row.get("site_labels"))) or base.site_labels,
        namespace=str(row.get("namespace") or base.namespace),
        reason=reason,
    )


def _read_number(value: Any) -> int | None:
    try:
        return int(value)
    except TypeError, ValueError:
        return None


def fold_event(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply an `event` observation, which is a raw Docker or Podman event."""
    data = obs.data
    if not isinstance(data, Mapping):
        return cluster
    actor = data.get("Actor")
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
        t=obs.t,
        action=action,
        container=str(attributes.get("name", "")),
        service=service,
        exit_code=_read_number(attributes.get("exitCode")),
        signal=str(attributes["signal"]) if "signal" in attributes else None,
    )
    instance = cluster.instances.get(service)
    cluster = _add_event(cluster, event)
    if instance is None:
        return cluster

    container_id = str(data["Actor"].get("ID", ""))
    if instance.id and container_id and container_id != instance.id:
        if action != "start" or instance.state not in ENDED_STATES:
            return cluster  # the event is for an older or newer instance of this service
        instance = replace(instance, id=container_id, name=event.container, recreated_at=event.t)
    return replace(cluster, instances={**cluster.instances, service: _apply_event(instance, event)})


def _add_event(cluster: Cluster, event: EngineEvent) -> Cluster:
    return replace(cluster, events=(*cluster.events, event)[-MAX_EVENTS:])


def _apply_event(instance: Instance, event: EngineEvent) -> Instance:
    state = _STATE_AFTER_ACTION.get(event.action, instance.state)
    since = instance.since if state == instance.state else event.t
    instance = replace(instance, state=state, since=since)
    if event.action == "die":
        return replace(instance, exit_code=event.exit_code, died=instance.died + 1, died_at=event.t, stats=None)
    if event.action == "start":
        return replace(
            instance, started=instance.started + 1, started_at=event.t, oom=False, exit_code=None, stats=None
        )
    if event.action == "oom":
        return replace(instance, oom=True)
    return instance


def _find_instance_by_id(cluster: Cluster, container_id: str) -> Instance | None:
    for instance in cluster.instances.values():
        if instance.id and container_id.startswith(instance.id[:SHORT_ID_LENGTH]):
            return instance
    return None


def _fold_network_event(cluster: Cluster, t: float, action: str, container_id: str, network: str) -> Cluster:
    instance = _find_instance_by_id(cluster, container_id)
    if instance is None:
        return cluster
    networks = tuple(name for name in instance.networks or () if name != network)
    if action == "connect":
        networks = (*networks, network)
    cluster = _add_event(cluster, EngineEvent(t, action, instance.name, instance.service))
    # An exiting instance also leaves its networks, which is not a partition.
    if instance.state in ENDED_STATES:
        return cluster
    instance = replace(instance, networks=networks)
    return replace(cluster, instances={**cluster.instances, instance.service: instance})


def fold_crash_log(cluster: Cluster, obs: Observation) -> Cluster:
    """Attach a crash log or shutdown message to the server exit that it belongs to.

    That is the latest exit at or before the time in the observation's `noticed` field.
    """
    data = read_mapping(obs.data)
    instance = cluster.instances.get(str(data.get("service")))
    if instance is None:
        return cluster
    noticed_at = read_finite(data.get("noticed")) or obs.t
    ended_at = _find_exit_time(cluster, instance, min(noticed_at, obs.t))
    if data.get("shutdown") is True:
        instance = replace(instance, shut_down_at=ended_at)
        return replace(cluster, instances={**cluster.instances, instance.service: instance})
    crash = Crash(instance.service, ended_at, msgspec.convert(data, CrashLog))
    return replace(cluster, crashes=(*cluster.crashes, crash)[-MAX_EVENTS:])


def _find_exit_time(cluster: Cluster, instance: Instance, noticed_at: float) -> float:
    """Return the time of an instance's latest exit at or before `noticed_at`."""
    exit_times = []
    for event in cluster.events:
        if event.service == instance.service and event.action == "die" and event.t <= noticed_at:
            exit_times.append(event.t)

    if instance.state in (*ENDED_STATES, "restarting") and instance.since <= noticed_at:
        has_event = bool(exit_times) and exit_times[-1] >= (instance.started_at or 0.0)
        if not has_event:  # exits before the session have no event
            exit_times.append(instance.since)
    return max(exit_times, default=noticed_at)


def fold_stats(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `stats/<container>` observation of cumulative counters, and compute rates from the previous sample."""
    name = obs.kind.split("/", 1)[1]
    service = _find_service(cluster, name)
    if service is None:
        service = extract_service_name(name)
    instance = cluster.instances.get(service)
    if instance is None or not isinstance(obs.data, Mapping):
        return cluster
    values = {counter: _read_number(obs.data.get(counter)) or 0 for counter in _STATS_COUNTERS}
    stats = _calculate_rates(instance.stats, InstanceStats(at=obs.t, **values))
    return replace(cluster, instances={**cluster.instances, service: replace(instance, stats=stats)})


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


def _calculate_rates(old_stats: InstanceStats | None, stats: InstanceStats) -> InstanceStats:
    if old_stats is None or stats.at <= old_stats.at or stats.cpu_total_ns < old_stats.cpu_total_ns:
        return stats
    seconds = stats.at - old_stats.at
    return replace(
        stats,
        cpu_pct=(stats.cpu_total_ns - old_stats.cpu_total_ns) / seconds / _NS_PER_PERCENT,
        throttled_pct=max(0, stats.throttled_ns - old_stats.throttled_ns) / seconds / _NS_PER_PERCENT,
        rx_rate=max(0, stats.rx_bytes - old_stats.rx_bytes) / seconds,
        tx_rate=max(0, stats.tx_bytes - old_stats.tx_bytes) / seconds,
        written_rate=max(0, stats.disk_written - old_stats.disk_written) / seconds,
    )


def fold_forgotten(cluster: Cluster, obs: Observation) -> Cluster:
    """Discard all state about a server or source that was removed, or a server that lost its port."""

    def drop[T](known_entries: Mapping[str, T]) -> dict[str, T]:
        return {name: value for name, value in known_entries.items() if name != obs.data}

    members = {}
    for name, member in drop(cluster.members).items():
        members[name] = replace(member, health=drop(member.health), health_since=drop(member.health_since))
    sources = drop(cluster.sources)
    sources.pop(f"{obs.data} metrics", None)
    return replace(
        cluster,
        instances=drop(cluster.instances),
        stores=drop(cluster.stores),
        members=members,
        sql_servers=drop(cluster.sql_servers),
        probes=drop(cluster.probes),
        paths=drop(cluster.paths),
        sources=sources,
    )


def fold_notes(cluster: Cluster, obs: Observation) -> Cluster:
    """Replace the platform notes with those in a `notes` observation."""
    notes = (clean_line(note, caps.MAX_TEXT_LENGTH) for note in read_list(obs.data)[:MAX_NOTES])
    return replace(cluster, platform_notes=tuple(notes))
