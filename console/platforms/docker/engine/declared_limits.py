"""The limits that a project's Compose files set for its services, read without Compose, which may not be installed."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from console.boundary import caps, text_file, yaml_text
from console.observe.container_facts import CONFIG_FILES_LABEL, ContainerFacts

_VARIABLE_PATTERN = re.compile(r"\$\{(\w+):?-([^}]*)\}")
_NANO_CPUS_PER_CORE = 1_000_000_000


def read_declared_limits(containers: Iterable[ContainerFacts]) -> dict[str, dict[str, int]]:
    """Return the limits by service, in the engine's own names and units, from the files that the containers were made
    from. Empty if the files are not on this machine or cannot be read."""
    limits: dict[str, dict[str, int]] = {}
    for file in dict.fromkeys(
        f for container in containers for f in container.labels.get(CONFIG_FILES_LABEL, "").split(",") if f
    ):
        for service, given in _read_services(Path(file)).items():
            limits.setdefault(service, {}).update(_parse_limits(given))
    return limits


def _read_services(path: Path) -> dict[str, Mapping[str, Any]]:
    try:
        if not path.is_file():  # a label may name anything, even a pipe
            return {}
        read, _ = yaml_text.decode_yaml(text_file.read_text_file(path, caps.EXPERIMENT_FILE), caps.EXPERIMENT_FILE)
    except (OSError, ValueError):
        return {}
    services = read.get("services") if isinstance(read, dict) else None
    return {str(k): v for k, v in services.items() if isinstance(v, dict)} if isinstance(services, dict) else {}


def _parse_limits(service: Mapping[str, Any]) -> dict[str, int]:
    """Return a service's limits: 0 for no limit, without values that cannot be read, such as bare variables."""
    from .sdk import DockerException, parse_bytes

    deployed = service.get("deploy", {}).get("resources", {}).get("limits", {}) if "deploy" in service else {}
    parsers = {
        "Memory": (parse_bytes, service.get("mem_limit", deployed.get("memory", 0))),
        "NanoCpus": (lambda cores: float(cores) * _NANO_CPUS_PER_CORE, service.get("cpus", deployed.get("cpus", 0))),
        "CpuQuota": (int, service.get("cpu_quota", 0)),
    }
    found: dict[str, int] = {}
    for name, (read, value) in parsers.items():
        with suppress(ValueError, TypeError, DockerException):
            found[name] = round(read(_VARIABLE_PATTERN.sub(lambda m: os.environ.get(m[1]) or m[2], str(value))))
    return found
