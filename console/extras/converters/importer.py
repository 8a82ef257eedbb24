"""Imports other tools' files as experiments.

Chaos Toolkit files only need the console's extension block. Other formats are converted.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml

from console.experiments import parser
from console.experiments.file_format import EXTENSION_NAME, FILL_IN, REQUIRED_FIELDS
from console.experiments.parser import (
    CHAOS_MESH,
    LITMUS_CHAOS,
    ExperimentDocument,
    FileDocument,
    ReadingError,
    describe_content,
    find_tool_of_object,
    list_objects,
    list_proxies,
)
from console.model.experiment import MAX_DURATION_S
from console.util.input.shapes import read_mapping
from console.util.safe_output import clean_line

from .chaos_mesh import convert_chaos_mesh
from .conversion import Conversion
from .foreign_fields import FieldLedger, FieldPlace, ForeignFields
from .litmus import convert_litmus
from .toxiproxy import convert_proxies

MAX_OBJECTS = 100  # per document; any further objects are reported as differences
MAX_TITLE_NAMES = 3  # resource names in the experiment title
_PAUSE_ANNOTATION = "experiment.chaos-mesh.org/pause"


def convert_documents(documents: Sequence[FileDocument]) -> tuple[str, Sequence[str]]:
    """Return the converted experiment as YAML, and a message for each difference.

    The YAML is empty if no fault could be converted.
    """
    conversion = Conversion()
    ledger = FieldLedger()
    resources = _convert_faults(documents, conversion, ledger)

    for document in documents:
        ledger.report_unhandled(FieldPlace(document, ""), document.data)
    if len(conversion.faults) > 1 and conversion.total_s > MAX_DURATION_S:
        message = (
            f"faults and pauses take {conversion.total_s:g}s; the maximum experiment duration is {MAX_DURATION_S:g}s"
        )
        ledger.add_difference(FieldPlace(documents[0], ""), "", message)

    source = documents[0].source
    descriptions = [describe_content(document.data) for document in documents]
    formats = ", ".join(dict.fromkeys(filter(None, descriptions)))
    differences = ledger.list_lines()
    if not conversion.faults:
        return "", differences

    conversion.title = _build_title(resources)
    comments = [
        f"Converted from {source} ({formats}).",
        "The hypothesis is only that the cluster recovers; write your own.",
        *(f"Different: {line}" for line in differences),
    ]
    if ledger.ignored_names:
        comments.append(f"No effect on the faults: {', '.join(ledger.ignored_names)}.")
    text = yaml.safe_dump(conversion.build_experiment(formats), sort_keys=False, allow_unicode=True, width=100)
    return "".join(f"# {clean_line(line)}\n" for line in comments) + text, differences


def _convert_faults(
    documents: Sequence[FileDocument], conversion: Conversion, ledger: FieldLedger
) -> list[ForeignFields]:
    """Add the documents' faults to `conversion`, and return the Chaos Mesh and LitmusChaos resources."""
    resources_by_tool: dict[str, list[ForeignFields]] = {CHAOS_MESH: [], LITMUS_CHAOS: []}
    for document in documents:
        if proxies := list_proxies(document.data):
            convert_proxies(conversion, _open_items(ledger, document, proxies))
            continue
        for resource in _open_items(ledger, document, list_objects(document.data)):
            if tool := find_tool_of_object(resource.data):
                _ignore_bookkeeping(resource)
                resources_by_tool[tool].append(resource)
            elif resource.data:
                kind = resource.consume_text("kind", "this document")
                resource.leave_out(f"{kind} is skipped: not from a supported chaos tool")

    convert_chaos_mesh(conversion, resources_by_tool[CHAOS_MESH])
    convert_litmus(conversion, resources_by_tool[LITMUS_CHAOS])
    return [*resources_by_tool[CHAOS_MESH], *resources_by_tool[LITMUS_CHAOS]]


def _build_title(resources: Sequence[ForeignFields]) -> str:
    names = [resource.open_fields("metadata").consume_text("name") for resource in resources]
    first_names = [name for name in names if name][:MAX_TITLE_NAMES]
    return ", ".join(dict.fromkeys(first_names))


def _open_items(ledger: FieldLedger, document: FileDocument, items: Sequence[tuple[str, Any]]) -> list[ForeignFields]:
    """Return a document's objects or proxies, and mark the enclosing list as opened."""
    first_path = items[0][0] if items else ""
    if first_path:  # the items are in a list, not the document itself
        root = ForeignFields(ledger, FieldPlace(document, ""), document.data)
        ledger.mark_opened(root.place)
        ledger.mark_opened(root.locate(first_path.rpartition("/")[0]))
        if "items" in root.data:
            root.ignore("apiVersion", "kind", "metadata")
    return [ForeignFields(ledger, FieldPlace(document, path), data) for path, data in items[:MAX_OBJECTS]]


def _ignore_bookkeeping(resource: ForeignFields) -> None:
    """Ignore standard Kubernetes metadata, except for the namespace and the pause annotation."""
    resource.mark_handled("apiVersion")
    resource.ignore("status", "description")
    metadata = resource.open_fields("metadata")
    metadata.mark_handled("name")
    metadata.ignore(*(str(name) for name in metadata if name not in ("name", "namespace", "annotations")))
    annotations = metadata.open_fields("annotations")
    annotations.ignore(*(str(name) for name in annotations if name != _PAUSE_ANNOTATION))


def import_file(path: Path) -> tuple[str, Sequence[str]]:
    """Import a file, and return the experiment as YAML and a message for each difference.

    The YAML is empty if no fault could be converted. Raises `ReadingError` if the file is unreadable or unsupported.
    """
    documents = parser.read_documents(path)
    if not any(describe_content(d.data) for d in documents):
        _refuse_unknown_content(documents)
        document = parser.select_experiment(documents)
        return convert_experiment(document), _list_differences(document)

    return convert_documents(documents)


def _refuse_unknown_content(documents: Sequence[FileDocument]) -> None:
    """Raise `ReadingError` with a description of the file, unless it is a Chaos Toolkit experiment."""
    contents = []
    for document in documents:
        contents += [read_mapping(data) for _, data in list_objects(document.data)]
    if any(data.keys() & {"method", "steady-state-hypothesis", "rollbacks"} for data in contents):
        return

    kinds = dict.fromkeys(f"{data['kind']} ({data.get('apiVersion')})" for data in contents if "kind" in data)
    if kinds:
        description = f"the kind {', '.join(kinds)}"
    else:
        field_names = []
        for data in contents:
            field_names += [str(name) for name in data]
        fields_text = ", ".join(field_names) or "none"
        description = f"a file without `method` (its fields: {clean_line(fields_text, 100)})"
    raise ReadingError(
        f"{documents[0].source}: {clean_line(description, 300)} cannot be converted; supported formats are Chaos "
        "Toolkit, Chaos Mesh, LitmusChaos and Toxiproxy. Save embedded objects as separate files"
    )


def _list_differences(document: ExperimentDocument) -> list[str]:
    """List the ways in which a Chaos Toolkit file behaves differently after import."""
    if not document.data.get("rollbacks") or "rollbacks" in read_mapping(document.data.get("runtime")):
        return []
    message = "they always run, even after an interruption or a failed initial hypothesis check"
    return [f"{document.locate_field('rollbacks')}: rollbacks: {message}"]


def convert_experiment(document: ExperimentDocument) -> str:
    """Add the console's extension block to a Chaos Toolkit experiment, and return it as YAML.

    Fields that cannot be inferred get a placeholder, which `validate` reports. Raises `ReadingError` if `extensions` is
    not a list or `runtime` is not a mapping.
    """
    data: dict[str, Any] = dict(document.data)
    for name, expected_type, description in (("extensions", list, "a list"), ("runtime", dict, "a mapping")):
        if data.get(name) is not None and not isinstance(data[name], expected_type):
            raise ReadingError(f"{document.locate_field(name)}: {name}: expected {description}, not {data[name]!r}")

    blocks = list(data.get("extensions") or [])
    if not any(isinstance(block, dict) and block.get("name") == EXTENSION_NAME for block in blocks):
        blocks.append({"name": EXTENSION_NAME, "version": 1, **_guess_fields(data)})
    data["extensions"] = blocks
    data["runtime"] = {"rollbacks": {"strategy": "always"}, **(data.get("runtime") or {})}

    notes = "".join(f"#   {name}: {description}\n" for name, description in REQUIRED_FIELDS.items())
    head = f"# Complete the block {EXTENSION_NAME} under extensions:\n{notes}"
    return head + str(yaml.safe_dump(data, sort_keys=False, allow_unicode=True, width=100))


def _guess_fields(data: dict[str, Any]) -> dict[str, Any]:
    listed_rollbacks = data.get("rollbacks")
    activities = listed_rollbacks if isinstance(listed_rollbacks, list) else []
    activity_names = [
        activity.get("name") or activity.get("ref") for activity in activities if isinstance(activity, dict)
    ]
    rollbacks = [str(name) for name in activity_names if name]
    hypothesis = data.get("steady-state-hypothesis")
    title = hypothesis.get("title") if isinstance(hypothesis, dict) else None
    return {
        "experiment_type": FILL_IN,
        "target_component": FILL_IN,
        "hypothesis": f"{FILL_IN} ({title})" if title else FILL_IN,
        "environment": FILL_IN,
        "blast_radius": {"max_targets": 1},
        "duration": 60,
        "rollback_plan": rollbacks or [FILL_IN],
    }
