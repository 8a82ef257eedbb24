"""Converts a file of another tool into the text of an experiment file."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import yaml

from console.experiments.parser import (
    CHAOS_MESH,
    LITMUS_CHAOS,
    FileDocument,
    describe_content,
    find_tool_of_object,
    list_objects,
    list_proxies,
)
from console.model.experiment import MAX_DURATION_S
from console.model.text import clean_line

from .chaos_mesh_workflow import convert_chaos_mesh
from .conversion import Conversion
from .foreign_fields import FieldLedger, FieldPlace, ForeignFields
from .litmus import convert_litmus
from .toxiproxy import convert_proxies

MAX_OBJECTS = 100  # of one document; the others are differences
_PAUSE_ANNOTATION = "experiment.chaos-mesh.org/pause"


def convert_documents(documents: Sequence[FileDocument]) -> tuple[str, Sequence[str]]:
    """Return the experiment in YAML, and one line for each difference. The text is empty if no fault of the file could
    be converted."""
    conversion, ledger = Conversion(), FieldLedger()
    objects: dict[str, list[ForeignFields]] = {CHAOS_MESH: [], LITMUS_CHAOS: []}
    for document in documents:
        if proxies := list_proxies(document.data):
            convert_proxies(conversion, _open_items(ledger, document, proxies))
            continue
        for thing in _open_items(ledger, document, list_objects(document.data)):
            if tool := find_tool_of_object(thing.data):
                _ignore_bookkeeping(thing)
                objects[tool].append(thing)
            elif thing.data:
                thing.leave_out(f"{thing.get_text('kind', 'this document')} is left out: it is of no known chaos tool")
    convert_chaos_mesh(conversion, objects[CHAOS_MESH])
    convert_litmus(conversion, objects[LITMUS_CHAOS])
    for document in documents:
        ledger.report_unsettled(FieldPlace(document, ""), document.data)
    if len(conversion.faults) > 1 and conversion.total_s > MAX_DURATION_S:
        message = (
            f"faults and pauses take {conversion.total_s:g} s; an experiment's duration is {MAX_DURATION_S:g} s at most"
        )
        ledger.add_difference(FieldPlace(documents[0], ""), "", message)
    source = documents[0].source
    names = ", ".join(dict.fromkeys(found for d in documents if (found := describe_content(d.data))))
    lines = ledger.list_lines()
    if not conversion.faults:
        return "", lines
    things = (*objects[CHAOS_MESH], *objects[LITMUS_CHAOS])
    titles = [title for t in things if (title := t.open_fields("metadata").get_text("name"))]
    conversion.title = ", ".join(dict.fromkeys(titles[:3]))
    head = [
        f"Converted from {source}, a file of {names}.",
        "The hypothesis is only that the cluster recovers; write your own.",
        *(f"Different: {line}" for line in lines),
    ]
    if ledger.ignored_names:
        head.append(f"Without influence on the faults: {', '.join(ledger.ignored_names)}.")
    text = yaml.safe_dump(conversion.build_experiment(names), sort_keys=False, allow_unicode=True, width=100)
    return "".join(f"# {clean_line(line)}\n" for line in head) + text, lines


def _open_items(ledger: FieldLedger, document: FileDocument, items: Sequence[tuple[str, Any]]) -> list[ForeignFields]:
    """Return the fields of a document's objects or proxies, and account for the list around them."""
    if items and items[0][0]:
        root = ForeignFields(ledger, FieldPlace(document, ""), document.data)
        ledger.mark_opened(root.place)
        ledger.mark_opened(root.locate(items[0][0].rpartition("/")[0]))
        if "items" in root.data:
            root.ignore("apiVersion", "kind", "metadata")
    return [ForeignFields(ledger, FieldPlace(document, path), data) for path, data in items[:MAX_OBJECTS]]


def _ignore_bookkeeping(thing: ForeignFields) -> None:
    """Account for the fields that every object of Kubernetes has. Its namespace and a pause are left to be noted."""
    thing.get_value("apiVersion")
    thing.ignore("status", "description")
    metadata = thing.open_fields("metadata")
    metadata.get_value("name")
    metadata.ignore(*(str(name) for name in metadata if name not in ("name", "namespace", "annotations")))
    annotations = metadata.open_fields("annotations")
    annotations.ignore(*(str(name) for name in annotations if name != _PAUSE_ANNOTATION))
