"""Imports files as experiments: Chaos Toolkit's get the console's block, those of other tools are converted."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from console.boundary.shapes import read_mapping
from console.experiments import parser
from console.experiments.parser import ExperimentDocument, FileDocument, ReadingError, describe_content, list_objects
from console.experiments.validation import EXTENSION_NAME, FILL_IN, REQUIRED_FIELDS
from console.model.text import clean_line


def import_file(path: Path) -> tuple[str, Sequence[str]]:
    """Return a file as an experiment in YAML, and one line for each difference between the two. The text is empty if no
    fault of another tool's file could be converted. Raises ReadingError."""
    documents = parser.read_documents(path)
    if not any(describe_content(d.data) for d in documents):
        _refuse_unknown_content(documents)
        document = parser.select_experiment(documents)
        return convert_experiment(document), _list_differences(document)
    from console.extras.converters.converter import convert_documents

    return convert_documents(documents)


def _refuse_unknown_content(documents: Sequence[FileDocument]) -> None:
    """Raise ReadingError with the kind of a file that is no experiment of Chaos Toolkit either."""
    contents = [read_mapping(thing) for d in documents for _, thing in list_objects(d.data)]
    if any(data.keys() & {"method", "steady-state-hypothesis", "rollbacks"} for data in contents):
        return
    kinds = dict.fromkeys(f"{data['kind']} ({data.get('apiVersion')})" for data in contents if "kind" in data)
    fields = ", ".join(str(name) for data in contents for name in data) or "none"
    found = (
        f"the kind {', '.join(kinds)}" if kinds else f"a file without `method` (its fields: {clean_line(fields, 100)})"
    )
    raise ReadingError(
        f"{documents[0].source}: {clean_line(found, 300)} cannot be converted; files of Chaos Toolkit, Chaos Mesh, "
        "LitmusChaos and Toxiproxy can. Save an object that is embedded in another as a file of its own"
    )


def _list_differences(document: ExperimentDocument) -> list[str]:
    """Return how a file of Chaos Toolkit runs differently once it is imported."""
    if not document.data.get("rollbacks") or "rollbacks" in read_mapping(document.data.get("runtime")):
        return []
    message = "they always run here, also after an interruption or a hypothesis that fails at the start"
    return [f"{document.locate_field('rollbacks')}: rollbacks: {message}"]


def convert_experiment(document: ExperimentDocument) -> str:
    """Return the file as YAML with the console's block. Fields that cannot be guessed are marked, and `validate` lists
    them.

    Raises ReadingError if the file has something other than a list or a mapping where the block belongs.
    """
    import yaml

    data: dict[str, Any] = dict(document.data)
    for name, kind, what in (("extensions", list, "a list"), ("runtime", dict, "a mapping")):
        if data.get(name) is not None and not isinstance(data[name], kind):
            raise ReadingError(f"{document.locate_field(name)}: {name}: expected {what}, not {data[name]!r}")
    blocks = list(data.get("extensions") or [])
    if not any(isinstance(b, dict) and b.get("name") == EXTENSION_NAME for b in blocks):
        blocks.append({"name": EXTENSION_NAME, "version": 1, **_guess_fields(data)})
    data["extensions"] = blocks
    data["runtime"] = {"rollbacks": {"strategy": "always"}, **(data.get("runtime") or {})}
    notes = "".join(f"#   {name}: {what}\n" for name, what in REQUIRED_FIELDS.items())
    head = f"# Complete the block {EXTENSION_NAME} under extensions:\n{notes}"
    return head + str(yaml.safe_dump(data, sort_keys=False, allow_unicode=True, width=100))


def _guess_fields(data: dict[str, Any]) -> dict[str, Any]:
    listed = data.get("rollbacks")
    named = [a.get("name") or a.get("ref") for a in listed if isinstance(a, dict)] if isinstance(listed, list) else []
    rollbacks = [str(name) for name in named if name]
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
