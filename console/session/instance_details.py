"""Collects the data for the details screen: an instance's platform description, log tail and recent usage."""

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from console.model.cluster import Cluster
from console.model.platform import PlatformError
from console.model.servers.state import Instance, InstanceStats
from console.model.view import ComponentDetails, UsageSeries
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.instance_facts import InstanceFacts
from console.monitor.observe.instance_source import InstanceReader
from console.util.input.shapes import read_list
from console.util.safe_output import clean_block, clean_line, clean_lines, clean_structure

MAX_SAMPLES = 60  # samples per instance: two minutes
# The name and unit of each measure, and a function that reads it from a sample.
USAGE_MEASURES: tuple[tuple[str, str, Callable[[InstanceStats], float | None]], ...] = (
    ("cpu", "%", lambda stats: stats.cpu_pct),
    ("memory", "bytes", lambda stats: float(stats.mem)),
    ("written", "bytes/s", lambda stats: stats.written_rate),
    ("received", "bytes/s", lambda stats: stats.rx_rate),
    ("sent", "bytes/s", lambda stats: stats.tx_rate),
)

LOG_LINES = 200
MAX_LOGS = 24  # maximum number of logs read concurrently


class UsageHistory:
    """Keeps recent resource usage samples per instance. The history resets when an instance restarts."""

    def __init__(self) -> None:
        self._samples: dict[str, deque[InstanceStats]] = {}

    def add_sample(self, cluster: Cluster, name: str) -> None:
        """Add the newest sample of the instance with this name, if there is one."""
        instance = _find_instance(cluster, name)
        if instance is None or instance.stats is None:
            self._samples.pop(name, None)
            return
        samples = self._samples.setdefault(name, deque(maxlen=MAX_SAMPLES))
        if not samples or samples[-1].at < instance.stats.at:
            samples.append(instance.stats)

    def list_series(self, name: str) -> tuple[UsageSeries, ...]:
        """Return each measure that has values, oldest sample first."""
        samples = self._samples.get(name, ())
        series = []
        for measure, unit, read_value in USAGE_MEASURES:
            values = tuple(read_value(sample) for sample in samples)
            if any(value is not None for value in values):
                series.append(UsageSeries(measure, unit, values))
        return tuple(series)


def _find_instance(cluster: Cluster, name: str) -> Instance | None:
    for instance in cluster.instances.values():
        if instance.name == name:
            return instance
    return None


def build_rows(instance: InstanceFacts) -> tuple[tuple[str, str], ...]:
    """Return (label, value) rows in display order."""
    networks = [_describe_network(name, network) for name, network in instance.networks.items()]
    ports = [f"{port} at {host}:{number}" for port, (host, number) in instance.published.items()]
    limits = [f"{name} {value}" for name, value in instance.limits.items() if value]
    labels = [f"{key}={value}" for key, value in instance.labels.items() if key.startswith("chaos-console") and value]
    rows = (
        ("container", instance.name),
        ("id", instance.id[:12]),
        ("image", instance.image),
        ("state", instance.state_text),
        ("started", instance.started_at[:19]),
        ("restarts", f"{instance.restart_count} (policy {instance.restart_policy or 'no'})"),
        ("networks", "; ".join(networks) or "none"),
        ("ports", ", ".join(ports) or "none published"),
        ("limits", ", ".join(limits) or "none"),
        ("labels", ", ".join(labels) or "none"),
    )
    return tuple((label, clean_line(value, 400)) for label, value in rows)


def _describe_network(name: str, network: Mapping[str, Any]) -> str:
    address = network.get("IPAddress") or "-"
    aliases = ", ".join(map(str, read_list(network.get("Aliases")))) or "no alias"
    return f"{name} {address} ({aliases})"


def format_inspection(inspected: Mapping[str, Any]) -> str:
    """Format a platform description as indented JSON, omitting environment variables, which often hold secrets."""
    inspection = _drop_environment(clean_structure(dict(inspected)))
    return msgspec.json.format(msgspec.json.encode(inspection, enc_hook=str)).decode()


def _drop_environment(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _drop_environment(item) for key, item in value.items() if key not in ("Env", "env")}
    if isinstance(value, list):
        return [_drop_environment(item) for item in value]
    return value


class ComponentInspector:
    """Fetches component details and logs from the platform.

    Args:
        usage: The recent resource usage samples.
    """

    def __init__(self, instances: InstanceReader | None, pipeline: DiagnosisPipeline, usage: UsageHistory) -> None:
        self._instances = instances
        self._pipeline = pipeline
        self._usage = usage

    async def read_logs(self) -> dict[str, tuple[str, ...]]:
        """Return each component's sanitized and redacted log tail. Unreadable logs are omitted."""
        if self._instances is None:
            return {}
        reader = self._instances
        ids = {name: instance.id for name, instance in self._pipeline.cluster.instances.items() if instance.id}
        names = list(ids)[:MAX_LOGS]
        logs = await asyncio.gather(
            *(reader.read_log_tail(ids[name], LOG_LINES) for name in names), return_exceptions=True
        )
        return {
            name: clean_lines(log.splitlines()[-LOG_LINES:], 500)
            for name, log in zip(names, logs, strict=True)
            if isinstance(log, str)
        }

    async def inspect_component(self, component: str) -> ComponentDetails:
        """Return a component's platform description and log tail, sanitized and redacted."""
        instance = self._pipeline.cluster.instances.get(component)
        if self._instances is None or instance is None or not instance.id:
            return ComponentDetails(component, "", (), error="container not found")
        try:
            (facts, inspected), log = await asyncio.gather(
                self._instances.describe_instance(instance.id),
                self._instances.read_log_tail(instance.id, LOG_LINES),
            )
        except PlatformError as error:
            return ComponentDetails(component, "", (), error=clean_line(error))
        return ComponentDetails(
            component,
            clean_block(format_inspection(inspected), 60_000),
            clean_lines(log.splitlines()[-LOG_LINES:], 500),
            inspected=build_rows(facts),
            usage=self._usage.list_series(instance.name),
        )
