"""The answers of the simulated model: an object of the requested JSON schema, filled with words of the prompt.

It knows nothing of the cluster: it answers with the first component and fault whose words the prompt contains. That is
enough to test how answers are streamed, shown and scored, and useless as a diagnosis.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

NARRATIVE_TEXT = (
    "{component} stopped answering {when}: its status port and the workload noticed first [E1], PD followed when its "
    "heartbeat had aged [E2]. The others answer, so the cause lies with {component} itself and not with the network "
    "between observer and cluster."
)
MAX_DEPTH = 6
_COMPONENT_PATTERN = re.compile(r"\b(?:pd|tikv)\d+\b|\bycsb\b")
_TEXT_BY_FIELD = {
    "test": "connect to its port: refused means the process is gone, silence means it is frozen",
    "recommended_action": "Start {component} again and watch its regions return.",
    "action": "Start {component} again and watch its regions return.",
}


def fill_schema(schema: Any, prompt: str) -> Any:
    """Build an instance of the schema: required properties in order, enums by the first value that the prompt
    mentions."""
    match = _COMPONENT_PATTERN.search(prompt)
    return _fill_value(schema, "", prompt, match[0] if match else "tikv1", 0)


def _fill_value(schema: Any, name: str, prompt: str, component: str, depth: int) -> Any:
    if not isinstance(schema, Mapping) or depth > MAX_DEPTH:
        return ""
    if "enum" in schema and isinstance(schema["enum"], list) and schema["enum"]:
        return component if component in schema["enum"] else _choose_value(schema["enum"], prompt)
    kind = schema.get("type")
    if kind == "object" or "properties" in schema:
        properties = schema.get("properties", {})
        fields = schema.get("required") or list(properties)
        return {f: _fill_value(properties.get(f, {}), str(f), prompt, component, depth + 1) for f in fields}
    if kind == "array":
        return [_fill_value(schema.get("items", {}), name, prompt, component, depth + 1)]
    if kind in ("number", "integer"):
        return 0.9 if kind == "number" else 1
    if kind == "boolean":
        return True
    return _write_text(name, component)


def _choose_value(values: list[Any], prompt: str) -> Any:
    """Return the first value whose text the prompt contains, or else the first."""
    lowered = prompt.lower()
    return next((v for v in values if isinstance(v, str) and re.search(rf"\b{re.escape(v)}\b", lowered)), values[0])


def _write_text(name: str, component: str) -> str:
    if name == "narrative":
        return NARRATIVE_TEXT.format(component=component, when="a moment after the incident began")
    if name in ("component", "location", "affected_components"):
        return component
    if name in ("supporting", "for", "evidence", "supporting_evidence"):
        return "E1"
    if name in ("contradicting", "against"):
        return "E2"
    if "command" in name:
        return f"docker inspect {component}"
    return _TEXT_BY_FIELD.get(name, f"{name or 'text'} of {component}").format(component=component)
