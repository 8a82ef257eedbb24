"""Reads an experiment file, YAML or JSON, with the line of every field, and recognises the files of other tools.

docs/facts/other-tools.md describes those files.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from msgspec import Struct, field

from console.boundary import caps, json_text, text_file, yaml_text
from console.boundary.shapes import read_list, read_mapping
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment

CHAOS_MESH = "Chaos Mesh"
LITMUS_CHAOS = "LitmusChaos"
TOXI_PROXY = "Toxiproxy"
_TOOL_BY_API_GROUP = {"chaos-mesh.org": CHAOS_MESH, "litmuschaos.io": LITMUS_CHAOS}
MAX_PATH_LENGTH = 300  # characters; a deeper field is reported with the line of the field that contains it
USAGE_CODE = ExitCode.USAGE
REFUSED_CODE = ExitCode.REFUSED


def recognize_tool(data: Any) -> str:
    """Return the tool whose file this is; empty for any other content."""
    if list_proxies(data):
        return TOXI_PROXY
    objects = list_objects(data)
    return next((tool for _, thing in objects if (tool := find_tool_of_object(thing))), "")


def describe_content(data: Any) -> str:
    """Return the tool with the kinds of its objects, as in `Chaos Mesh (PodChaos)`; empty for any other content."""
    tool = recognize_tool(data)
    kinds = [str(thing.get("kind")) for _, thing in list_objects(data) if find_tool_of_object(thing)]
    return f"{tool} ({', '.join(dict.fromkeys(kinds))})" if kinds else tool


def find_tool_of_object(thing: Any) -> str:
    """Return the tool to which a Kubernetes object belongs; empty for any other."""
    return _TOOL_BY_API_GROUP.get(str(read_mapping(thing).get("apiVersion")).partition("/")[0], "")


def list_objects(data: Any) -> list[tuple[str, Any]]:
    """Return the Kubernetes objects of a document with their paths: itself, or the items of a `List`."""
    if str(read_mapping(data).get("kind")).endswith("List"):
        return [(f"items/{n}", item) for n, item in enumerate(read_list(data.get("items")))]
    return [("", data)]


def list_proxies(data: Any) -> list[tuple[str, Any]]:
    """Return Toxiproxy's proxies with their paths: of a configuration file, an answer of its interface, or a single
    proxy. Empty if the document is anything else."""
    if isinstance(data, list):
        proxies = [(str(n), proxy) for n, proxy in enumerate(data)]
    elif isinstance(read_mapping(data).get("proxies"), list):
        proxies = [(f"proxies/{n}", proxy) for n, proxy in enumerate(data["proxies"])]
    elif _is_proxy(data):
        proxies = [("", data)]
    else:
        proxies = [(str(name), proxy) for name, proxy in read_mapping(data).items()]
    return proxies if proxies and all(_is_proxy(proxy) for _, proxy in proxies) else []


def _is_proxy(data: Any) -> bool:
    return {"listen", "upstream"} <= set(read_mapping(data))


class ReadingError(Exception):
    """The file cannot be read as an experiment; the message is one line with file and line number."""


class OtherToolError(ReadingError):
    """The file is one of another chaos tool; the message names the command that converts it."""


class FileDocument(Struct, frozen=True):
    """One document of a file."""

    source: str
    data: Any
    # Line number, from 1, by the path of a field (`extensions/0/duration`).
    lines: Mapping[str, int] = field(default_factory=dict)

    def locate_field(self, path: str = "") -> str:
        """Return file and line of a field, or of the nearest field that contains it."""
        while path and path not in self.lines:
            path = path.rpartition("/")[0]
        return f"{self.source}:{self.lines.get(path, 1)}"


class ExperimentDocument(FileDocument, frozen=True):
    """The content of an experiment or campaign file."""

    data: Mapping[str, Any]


def read_document(path: Path, document_kind: str = "an experiment") -> ExperimentDocument:
    """Read a file. Raises ReadingError.

    Args:
        document_kind: The expected content, for error messages.
    """
    return select_experiment(read_documents(path, document_kind), document_kind)


def parse_document(raw_bytes: bytes, source: str, document_kind: str = "an experiment") -> ExperimentDocument:
    """Parse the bytes of a file. Raises ReadingError."""
    return select_experiment(parse_documents(raw_bytes, source, document_kind), document_kind)


def select_experiment(documents: Sequence[FileDocument], document_kind: str = "an experiment") -> ExperimentDocument:
    """Return the only document. Raises ReadingError for several, for another tool's file, and for other data."""
    source = documents[0].source
    descriptions = (describe_content(document.data) for document in documents)
    if other_description := next(filter(None, descriptions), ""):
        raise OtherToolError(
            f"{source}: this file is for {other_description}, not {document_kind} for Chaos Console; convert it with "
            f"`chaos-console experiment import {shlex.quote(source)} --out NEW.yaml`"
        )
    if len(documents) > 1:
        raise ReadingError(
            f"{documents[1].locate_field()}: unexpected second document; {document_kind} must be a single document"
        )
    if not isinstance(documents[0].data, dict):
        raise ReadingError(f"{source}:1: {document_kind} must be a mapping")
    return ExperimentDocument(source, documents[0].data, documents[0].lines)


def read_documents(path: Path, document_kind: str = "an experiment") -> list[FileDocument]:
    """Read every document of a file; at least one. Raises ReadingError."""
    try:
        raw = text_file.read_file(path, caps.EXPERIMENT_FILE)
    except OSError as error:
        raise ReadingError(f"{path}: {error.strerror}") from error
    except caps.ExcessError as error:
        raise ReadingError(f"{path}: {error}; too large for {document_kind}") from error
    return parse_documents(raw, str(path), document_kind)


def parse_documents(raw_bytes: bytes, source: str, document_kind: str = "an experiment") -> list[FileDocument]:
    """Parse every document in the bytes of a file. Raises ReadingError."""
    try:
        decoded_documents = _decode_documents(text_file.decode_text(raw_bytes, caps.EXPERIMENT_FILE))
    except caps.ExcessError as error:
        raise ReadingError(f"{source}: {error}; too large for {document_kind}") from error
    except yaml_text.YamlError as error:
        raise ReadingError(f"{source}:{error.line}: invalid YAML or JSON: {error}") from error
    except ValueError as error:
        raise ReadingError(f"{source}: {error}") from error
    documents = []
    for data, node in decoded_documents or [(None, None)]:
        lines: dict[str, int] = {}
        if node is not None:
            _note_lines(node, "", lines)
        documents.append(FileDocument(source, data, lines))
    return documents


def _decode_documents(text: str) -> list[tuple[Any, Any]]:
    """Return each content with YAML's nodes. JSON that is not valid YAML has no nodes, and so no line numbers."""
    try:
        data = json_text.decode_json(text, caps.EXPERIMENT_FILE)
    except caps.ExcessError:
        raise
    except ValueError:
        return yaml_text.decode_yaml_documents(text, caps.EXPERIMENT_FILE)
    try:
        return [(data, yaml_text.decode_yaml(text, caps.EXPERIMENT_FILE)[1])]
    except ValueError:
        return [(data, None)]


def _note_lines(node: Any, path: str, lines: dict[str, int]) -> None:
    import yaml

    if len(path) > MAX_PATH_LENGTH:
        return
    lines.setdefault(path, node.start_mark.line + 1)
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            inner = f"{path}/{key.value}".lstrip("/")
            lines[inner] = key.start_mark.line + 1
            _note_lines(value, inner, lines)
    elif isinstance(node, yaml.SequenceNode):
        for n, value in enumerate(node.value):
            inner = f"{path}/{n}".lstrip("/")
            lines[inner] = value.start_mark.line + 1
            _note_lines(value, inner, lines)


class FileProblem(Struct, frozen=True):
    """A reason why an experiment's file cannot be run, with its place."""

    where: str
    field: str
    message: str
    # 2 for a mistake in the file, 3 for the refusal of a safety rule, which `code` names.
    exit_code: ExitCode = USAGE_CODE
    code: str = "INVALID"

    def __str__(self) -> str:
        return f"{self.where}: {self.field}: {self.message}"


def sort_by_line(problems: Sequence[FileProblem]) -> list[FileProblem]:
    """Return the problems in the order of their lines."""
    return sorted(problems, key=lambda p: int(p.where.rpartition(":")[2] or 0))


def add_complaints(
    document: ExperimentDocument, check_result: Experiment | list[FileProblem], complaints: Sequence[tuple[str, str]]
) -> Experiment | list[FileProblem]:
    """Return the result of `check_experiment` with Chaos Toolkit's complaints about the same file (path of a field,
    message) added, except for fields that already have a problem."""
    own_problems = [] if isinstance(check_result, Experiment) else list(check_result)
    named_fields = [p.field for p in own_problems]
    toolkit_problems = [
        FileProblem(document.locate_field(path), path or "file", message)
        for path, message in complaints
        if not any(_is_nested(path, field) for field in named_fields)
    ]
    return sort_by_line([*own_problems, *toolkit_problems]) if own_problems or toolkit_problems else check_result


def _is_nested(path: str, field: str) -> bool:
    """Return whether one of the two fields contains the other."""
    return path == field or path.startswith(f"{field}/") or field.startswith(f"{path}/")
