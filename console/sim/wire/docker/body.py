"""Decodes and validates Docker API request bodies, with the same error messages as Go's JSON decoder."""

import json
from typing import Any

from console.sim.physics.engine.engine import EngineRefusalError
from console.sim.wire.http import name_json_type

LIMIT_FIELDS = {
    "Memory": "memory",
    "MemorySwap": "memory_swap",
    "MemoryReservation": "memory_reservation",
    "NanoCpus": "nano_cpus",
    "CpuQuota": "cpu_quota",
    "CpuPeriod": "cpu_period",
    "CpuShares": "cpu_shares",
    "PidsLimit": "pids",
    "BlkioWeight": "blkio_weight",
}


def decode_object(body: bytes) -> dict[str, Any]:
    """Decode a JSON object. Raises EngineRefusalError with the message of Go's decoder."""
    if not body.strip():
        raise EngineRefusalError(500, "EOF")
    try:
        value = json.loads(body)
    except ValueError:
        text = body.decode(errors="replace").strip()
        at = text[1:2] if text.startswith("{") else text[:1]
        detail = (
            "looking for beginning of object key string" if text.startswith("{") else "looking for beginning of value"
        )
        raise EngineRefusalError(500, f"invalid character '{at}' {detail}") from None
    if not isinstance(value, dict):
        kind = name_json_type(value)
        raise EngineRefusalError(500, f"json: cannot unmarshal {kind} into Go value of type map")
    return value


def _build_type_error(value: Any, struct: str, field: str, kind: str) -> EngineRefusalError:
    name = {str: "string", bool: "bool", dict: "object", list: "array"}.get(type(value), "number")
    return EngineRefusalError(
        500, f"json: cannot unmarshal {name} into Go struct field {struct}.{field} of type {kind}"
    )


def _read_field[T](body: dict[str, Any], field: str, struct: str, zero: T, go_type: str) -> T:
    """Read a field that must have the type of `zero`, which is also its default."""
    value: T | None = body.get(field)
    if value is None:
        return zero
    if type(value) is not type(zero):
        raise _build_type_error(value, struct, field, go_type)
    return value


def read_integer(body: dict[str, Any], field: str, struct: str) -> int:
    return _read_field(body, field, struct, zero=0, go_type="int64")


def read_text(body: dict[str, Any], field: str, struct: str) -> str:
    return _read_field(body, field, struct, zero="", go_type="string")


def read_flag(body: dict[str, Any], field: str, struct: str) -> bool:
    return _read_field(body, field, struct, zero=False, go_type="bool")


def read_strings(body: dict[str, Any], field: str, struct: str) -> tuple[str, ...]:
    """Read a list of strings. A single string is treated as a one-item list."""
    value = body.get(field)
    if value is None:
        return ()
    if isinstance(value, str):
        return (value,)
    if not isinstance(value, list) or not all(isinstance(v, str) for v in value):
        raise _build_type_error(value, struct, field, "[]string")
    return tuple(value)


def read_object(body: dict[str, Any], field: str, struct: str) -> dict[str, Any]:
    return _read_field(body, field, struct, zero={}, go_type="map")


def read_limits(body: dict[str, Any], struct: str) -> dict[str, int | str]:
    """Convert the resource fields of an update request or HostConfig to `ContainerLimits` fields."""
    changes: dict[str, int | str] = {
        own_field: read_integer(body, engine_field, struct) for engine_field, own_field in LIMIT_FIELDS.items()
    }
    changes["cpuset_cpus"] = read_text(body, "CpusetCpus", struct)
    policy = read_object(body, "RestartPolicy", struct)
    if policy:
        changes["restart_policy"] = read_text(policy, "Name", "RestartPolicy")
        changes["restart_max"] = read_integer(policy, "MaximumRetryCount", "RestartPolicy")
    return changes
