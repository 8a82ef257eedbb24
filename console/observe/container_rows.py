"""Containers as a flight record holds them."""

from __future__ import annotations

from typing import Any

from .container_facts import ContainerFacts

MAX_ADDRESSES = 40  # of one container in a record
_SHOWN_LABELS = ("com.docker.compose.service", "chaos-console.allow", "chaos-console.environment")


def build_row(f: ContainerFacts) -> dict[str, Any]:
    """Return one container as a flight record holds it."""
    row = {
        "name": f.name,
        "state": f.state,
        "networks": sorted(f.networks),
        "id": f.id,
        "service": f.service,
        "image": f.image,
        "role": f.role.value,
        "addresses": list(f.addresses[:MAX_ADDRESSES]),
        "exit_code": None if f.reason else f.exit_code,
        "oom": f.oom,
        "started_at": f.started_at,
        "limits": dict(f.limits),
        "labels": {k: v for k, v in f.labels.items() if k in _SHOWN_LABELS},
    }
    texts = {"host": f.host, "zone": f.zone, "namespace": f.namespace, "reason": f.reason}
    return row | {name: text for name, text in texts.items() if text} | ({"unhealthy": True} if f.unhealthy else {})
