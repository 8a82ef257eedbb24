"""Parses YAML and JSON experiment files, tracking each field's line number, and detects files from other chaos tools.

The other tools' formats are described in docs/facts/other-tools.md.
"""

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from msgspec import Struct, field
lazy import yaml

from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment
from console.util.input import caps, json_text, text_file, yaml_text
from console.util.input.shapes import read_list, read_mapping

CHAOS_MESH = "Chaos Mesh"
LITMUS_CHAOS = "LitmusChaos"
TOXI_PROXY = "Toxiproxy"
_TOOL_BY_API_GROUP = {"chaos-mesh.org": CHAOS_MESH, "litmuschaos.io": LITMUS_CHAOS}
MAX_PATH_LENGTH = 300  # Fields with longer paths are reported at the line of their parent.
USAGE_CODE = ExitCode.USAGE
REFUSED_CODE = ExitCode.REFUSED


def recognize_tool(data: Any) -> str:
    """Return the name of the other chaos tool that this content belongs to, or an empty string."""
    if list_proxies(data):
        return TOXI_PROXY
    for _, resource in list_objects(data):
        if tool := find_tool_of_object(resource):
            return tool
    return ""


def describe_content(data: Any) -> str:
    """Return the tool name and object kinds, such as `Chaos Mesh (PodChaos)`, or an empty string."""
    tool = recognize_tool(data)
    kinds = [str(resource.get("kind")) for _, resource in list_objects(data) if find_tool_of_object(resource)]
    return f"{tool} ({', '.join(dict.fromkeys(kinds))})" if kinds else tool


def find_tool_of_object(thing: Any) -> str:
    """Return the chaos tool that a Kubernetes object belongs to, or an empty string."""
    api_version = str(read_mapping(thing).get("apiVersion"))
    api_group = api_version.partition("/")[0]
    return _TOOL_BY_API_GROUP.get(api_group, "")


def list_objects(data: Any) -> list[tuple[str, Any]]:
    """Return (path, object) for a Kubernetes document, or for each item if it is a `List`."""
    if str(read_mapping(data).get("kind")).endswith("List"):
        return [(f"items/{n}", item) for n, item in enumerate(read_list(data.get("items")))]
    return [("", data)]


def list_proxies(data: Any) -> list[tuple[str, Any]]:
    """Return (path, proxy) pairs from a Toxiproxy config file, API response or single proxy.

    Returns an empty list for any other document.
    """
    if isinstance(data, list):
        proxies = [(str(n), proxy) for n, proxy in enumerate(data)]
    elif isinstance(read_mapping(data).get("proxies"), list):
        proxies = [(f"proxies/{n}", proxy) for n, proxy in enumerate(data["proxies"])]
    elif _is_proxy(data):
        proxies = [("", data)]
    else:
        proxies = [(str(name), proxy) for name, proxy in read_mapping(data).items()]
    if all(_is_proxy(proxy) for _, proxy in proxies):
        return proxies
    return []


def _is_proxy(data: Any) -> bool:
    return {"listen", "upstream"} <= set(read_mapping(data))


class ReadingError(Exception):
    """A file cannot be read as an experiment. The message includes the file name and, if known, the line."""


class OtherToolError(ReadingError):
    """The file belongs to another chaos tool. The message gives the command that converts it."""


class FileDocument(Struct, frozen=True):
    """One parsed YAML or JSON document, with the line numbers of its fields."""

    source: str
    data: Any
    # Maps a field path, such as `extensions/0/duration`, to its 1-based line number.
    lines: Mapping[str, int] = field(default_factory=dict)

    def locate_field(self, path: str = "") -> str:
        """Return `file:line` for a field, or for its nearest ancestor that has a known line."""
        while path and path not in self.lines:
            path = path.rpartition("/")[0]
        return f"{self.source}:{self.lines.get(path, 1)}"


class ExperimentDocument(FileDocument, frozen=True):
    data: Mapping[str, Any]


def read_document(path: Path, document_kind: str = "an experiment") -> ExperimentDocument:
    """Read a single-document file. Raises ReadingError.

    Args:
        document_kind: What the file should contain, for error messages.
    """
    return select_experiment(read_documents(path, document_kind), document_kind)


def parse_document(raw_bytes: bytes, source: str, document_kind: str = "an experiment") -> ExperimentDocument:
    """Parse a single-document file from bytes. Raises ReadingError."""
    return select_experiment(parse_documents(raw_bytes, source, document_kind), document_kind)


def select_experiment(documents: Sequence[FileDocument], document_kind: str = "an experiment") -> ExperimentDocument:
    """Return the single document. Raises ReadingError for multiple documents, another tool's file or a non-mapping."""
    source = documents[0].source
    for document in documents:
        if other_tool := describe_content(document.data):
            raise OtherToolError(
                f"{source}: this file is for {other_tool}, not {document_kind} for Chaos Console; convert it with "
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
    """Read all documents in a file. The result is never empty. Raises ReadingError."""
    try:
        raw = text_file.read_file(path, caps.EXPERIMENT_FILE)
    except OSError as error:
        raise ReadingError(f"{path}: {error.strerror}") from error
    except caps.ExcessError as error:
        raise ReadingError(f"{path}: {error}; too large for {document_kind}") from error
    return parse_documents(raw, str(path), document_kind)


def parse_documents(raw_bytes: bytes, source: str, document_kind: str = "an experiment") -> list[FileDocument]:
    """Parse all documents in a file from bytes. Raises ReadingError."""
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
    """Return (data, YAML node) for each document. JSON that is not valid YAML has no node, and so no line numbers."""
    try:
        data = json_text.decode_json(text, caps.EXPERIMENT_FILE)
    except caps.ExcessError:
        raise
    except ValueError:
        return yaml_text.decode_yaml_documents(text, caps.EXPERIMENT_FILE)
    try:
        _, node = yaml_text.decode_yaml(text, caps.EXPERIMENT_FILE)
    except ValueError:
        return [(data, None)]
    return [(data, node)]


def _note_lines(node: Any, path: str, lines: dict[str, int]) -> None:
    """Add the line number of a YAML node and of all its descendants to `lines`, keyed by field path."""
    if len(path) > MAX_PATH_LENGTH:
        return
    lines.setdefault(path, node.start_mark.line + 1)
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            child_path = f"{path}/{key.value}".lstrip("/")
            lines[child_path] = key.start_mark.line + 1
            _note_lines(value, child_path, lines)
    elif isinstance(node, yaml.SequenceNode):
        for n, value in enumerate(node.value):
            child_path = f"{path}/{n}".lstrip("/")
            lines[child_path] = value.start_mark.line + 1
            _note_lines(value, child_path, lines)


class FileProblem(Struct, frozen=True):
    where: str
    field: str
    message: str
    # 2 for an error in the file, or 3 for a refusal by the safety rule named in `code`.
    exit_code: ExitCode = USAGE_CODE
    code: str = "INVALID"

    def __str__(self) -> str:
        return f"{self.where}: {self.field}: {self.message}"


def sort_by_line(problems: Sequence[FileProblem]) -> list[FileProblem]:
    return sorted(problems, key=lambda p: int(p.where.rpartition(":")[2] or 0))


def add_complaints(
    document: ExperimentDocument, check_result: Experiment | list[FileProblem], complaints: Sequence[tuple[str, str]]
) -> Experiment | list[FileProblem]:
    """Merge chaoslib's validation errors into the result of `check_experiment`.

    `complaints` holds (field path, message) pairs. Fields that already have a problem are skipped.
    """
    own_problems = [] if isinstance(check_result, Experiment) else list(check_result)
    named_fields = [p.field for p in own_problems]
    problems = list(own_problems)
    for path, message in complaints:
        if not any(_is_nested(path, field) for field in named_fields):
            problems.append(FileProblem(document.locate_field(path), path or "file", message))
    return sort_by_line(problems) if problems else check_result


def _is_nested(path: str, field: str) -> bool:
    """Return whether either field path equals or contains the other."""
    return path == field or path.startswith(f"{field}/") or field.startswith(f"{path}/")
