"""Defines the console's extension to the Chaos Toolkit file format, and helpers that build parts of a file."""

from collections.abc import Mapping
from typing import Any

from console.model.experiment import (
    CONTEXT_LABELS,
    EXPERIMENT_TYPES,
)
from console.model.scratch import ScratchSpec
from console.util.input.shapes import read_mapping
from console.util.structs import replace

from .parser import ExperimentDocument

EXTENSION_NAME = "chaos-console"
ACTIONS_MODULE = "console.experiments.chaostoolkit.actions"
REQUIRED_FIELDS = {
    "experiment_type": "one of " + ", ".join(EXPERIMENT_TYPES),
    "target_component": "a component or selector, such as store-with-most-leaders",
    "hypothesis": '"When ..., the system should ..."',
    "environment": "test or staging",
    "blast_radius": "maximum number of targets, such as {max_targets: 1}",
    "duration": "seconds, at most 600",
    "rollback_plan": "a list of steps that revert the fault",
}
KNOWN_FIELDS = {
    *REQUIRED_FIELDS,
    *CONTEXT_LABELS,
    "name",
    "version",
    "scope",
    "security",
    "approved_by",
    "baseline_s",
    "recovery_s",
    "success_criteria",
    "abort_if",
    "steady_state",
    "files",
    "allow_quorum_loss",
    "on_call",
    "canary",
    "consistency",
    "widens",
    "lab",
    "set_online",
}
FILL_IN = "FILL IN"  # Placeholder for fields that an import could not fill.
STALE_READS = "stale-reads"  # A value for the `consistency` field.
# The phases in which an abort condition can apply.
FAULT_PHASE = "fault"
RESTORE_PHASE = "after_restore"


def add_approval(document: ExperimentDocument, approver: str) -> ExperimentDocument:
    extensions = document.data.get("extensions")
    if not approver or not isinstance(extensions, list):
        return document
    allowed_names = list(extensions)
    for index, extension in enumerate(extensions):
        if isinstance(extension, dict) and extension.get("name") == EXTENSION_NAME:
            approvers = filter(None, (str(extension.get("approved_by") or ""), approver))
            allowed_names[index] = {**extension, "approved_by": ", ".join(dict.fromkeys(approvers))}
    return replace(document, data={**document.data, "extensions": allowed_names})


def add_lab(data: Mapping[str, Any], spec: ScratchSpec) -> dict[str, Any]:
    """Return a validated experiment with a `lab` block that describes this scratch lab."""
    lab = {"stores": spec.stores, "version": spec.version, "set": list(spec.settings)}
    if spec.tidb:
        lab["tidb"] = spec.tidb
    if spec.zones:
        lab["zones"] = spec.zones

    extensions = []
    for block in map(read_mapping, data["extensions"]):
        if block.get("name") == EXTENSION_NAME:
            block = {**block, "lab": lab}
        extensions.append(block)
    return {**data, "extensions": extensions}


def build_action(name: str, function: str, arguments: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Return an action that calls `inject`, `revert` or `revert_all`."""
    provider: dict[str, Any] = {"type": "python", "module": ACTIONS_MODULE, "func": function}
    return {
        "type": "action",
        "name": name,
        "provider": provider | ({"arguments": dict(arguments)} if arguments else {}),
    }
