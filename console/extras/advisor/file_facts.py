"""Facts about an attached file (`request.material`). Detects the file type and runs the matching checks."""

import asyncio
import re
import stat
from collections.abc import Mapping
from enum import StrEnum
from pathlib import Path
from string.templatelib import Template
from typing import Any, BinaryIO, NamedTuple

from console.model.incidents.diagnosis import AttachedFile
from console.monitor.observe.instance_facts import CONFIG_FILES_LABEL
from console.settings import get_config_path
from console.util.input import caps, json_text, text_file, toml_text, yaml_text
from console.util.input.log_stream import LogStream
from console.util.input.shapes import read_mapping
from console.util.markdown import join_lines, render
from console.util.safe_output import clean_line, strip_unprintable
from console.util.structs import replace

from .checks import (
    Weakness,
    compose_file,
    diff_file,
    experiment_file,
    format_weaknesses,
    log_text,
    postmortem_text,
    settings_file,
)
from .checks.log_text import LogSummary
from .fact import AdviceRequest, Fact

LOG_MODE = "logs"
MAX_BEGINNING_BYTES = 100_000  # more than is sent to a model
MAX_CONTAINERS = 20  # maximum containers to inspect
MAX_COMPOSE_FILES = 20
KNOWN_KINDS = "a diff, a Compose file, an experiment, settings, a post-mortem"
_FORMAT_BY_SUFFIX = {".yml": "yaml", ".yaml": "yaml", ".json": "yaml", ".toml": "toml"}
# A line that is typical of a Compose or experiment file, or of the config file.
_FORMAT_START = re.compile(r"^(?:(?P<yaml>(?:services|method):)|(?P<toml>\[(?:safety|diagnose|observe|tls)\]))", re.M)
_SETTINGS_TABLES = {"observe", "safety", "diagnose", "alerts", "tls", "map", "screen", "record", "advisor"}


async def read_attached_file(stream: BinaryIO, name: str, mode: str) -> AttachedFile:
    """Read an attached file. In log mode, summarize the whole stream and keep only its start.

    Raises `OSError` on a read error, and `ValueError` if the content is invalid.
    """
    if mode != LOG_MODE:
        cap = caps.EXPERIMENT_FILE
        raw = stream.read(cap.most_bytes + 1)
        cap.check_size(len(raw))
        text = text_file.decode_text(raw, cap)
        return AttachedFile(name, strip_unprintable(text) if "\x1b[" in text else text)  # `git diff --color`

    log = LogStream(stream)
    summary = LogSummary()
    first_bytes = b""
    for block in log.read_blocks():
        summary.add_block(block)
        first_bytes += block[: MAX_BEGINNING_BYTES - len(first_bytes)]
        await asyncio.sleep(0)  # keep the UI responsive and allow cancellation
    summary_text = render(summary.format(log.gaps)) if first_bytes.strip() else ""
    return AttachedFile(name, first_bytes.decode(errors="replace"), summary_text)


class UnreadableFileError(ValueError):
    """A file has a syntax error. The message gives the location and reason."""


class UnsupportedFileError(Exception):
    """A file is of no type that can be reviewed."""


def check_file(request: AdviceRequest) -> list[Fact]:
    """Check the attached file and list its issues, most severe first."""
    file = request.material
    if file is None:
        return [Fact(t"No file specified.", "the question")]
    name = clean_line(file.name, 120)
    if not file.text.strip():
        return [Fact(t"The input is empty, so nothing was checked.", name)]
    try:
        review = review_file(file)
    except UnreadableFileError as error:
        return [Fact(t"Nothing was checked: {error}.", name)]
    except UnsupportedFileError as error:
        return [Fact(_describe_unsupported(file, error), name)]
    return [Fact(format_weaknesses(review.weaknesses, review.checked_points), f"{name}, checked as {review.kind}")]


def _describe_unsupported(file: AttachedFile, error: UnsupportedFileError) -> Template:
    text = t"Nothing was checked: {error}."
    summary = LogSummary.from_text(file.text)
    if summary.is_log:
        text += t"\n\nRead as a log: {summary.format()}"
    return text


def summarize_log_file(request: AdviceRequest) -> list[Fact]:
    log = request.material
    if log is None or not (log.summary or log.text.strip()):
        return check_file(request)
    summary = Template(log.summary) if log.summary else log_text.summarize_log(log.text)
    return [Fact(summary, clean_line(log.name, 120))]


def plan_change(request: AdviceRequest) -> list[Fact]:
    """Suggest the experiments that test an attached diff."""
    if request.material is None or not diff_file.is_diff(request.material.text):
        return []
    plan = diff_file.format_plan(request.material.text)
    return [Fact(plan or t"No library experiment covers this change.", "the experiment library")]


class FileKind(StrEnum):
    """A file type that can be reviewed. The values are display text and are not stored."""

    DIFF = "a change"
    COMPOSE = "a Compose file"
    POSTMORTEM = "a post-mortem"
    EXPERIMENT = "an experiment"
    SETTINGS = "settings"


class FileReview(NamedTuple):
    kind: FileKind
    weaknesses: list[Weakness]
    checked_points: str  # what the checks for this type cover, as display text


def review_file(file: AttachedFile) -> FileReview:
    """Detect the file type from its content, and run the checks for that type.

    Raises `UnreadableFileError` on a syntax error, and `UnsupportedFileError` for any other type of content.
    """
    text = file.text
    if diff_file.is_diff(text):
        weaknesses = [*diff_file.find_weaknesses(text), *diff_file.list_unread(text)]
        return FileReview(FileKind.DIFF, weaknesses, diff_file.CHECKED_POINTS)

    documents = decode_documents(file)
    data = documents[0] if documents else {}
    if any(map(compose_file.is_compose, documents)):
        weaknesses = []
        for document in documents:
            weaknesses += compose_file.find_weaknesses(document)
        return FileReview(FileKind.COMPOSE, weaknesses, compose_file.CHECKED_POINTS)
    if postmortem_text.is_postmortem(text):
        return FileReview(FileKind.POSTMORTEM, postmortem_text.find_weaknesses(text), postmortem_text.CHECKED_POINTS)
    if "method" in data or "steady-state-hypothesis" in data:
        weaknesses = experiment_file.find_weaknesses(text, file.name)
        return FileReview(FileKind.EXPERIMENT, weaknesses, experiment_file.CHECKED_POINTS)
    if data.keys() & _SETTINGS_TABLES:
        return FileReview(FileKind.SETTINGS, settings_file.find_weaknesses(data), settings_file.CHECKED_POINTS)

    kubernetes_kinds = ", ".join(dict.fromkeys(str(document["kind"]) for document in documents if "kind" in document))
    subject = f"a Kubernetes object ({clean_line(kubernetes_kinds, 100)})" if kubernetes_kinds else "this file"
    raise UnsupportedFileError(f"{subject} is not a supported type ({KNOWN_KINDS})")


def decode_documents(file: AttachedFile) -> list[Mapping[str, Any]]:
    """Decode a YAML, JSON or TOML file into its mappings, or return an empty list for other text.

    Raises `UnreadableFileError` if the file name or content indicates one of these formats but parsing fails.
    """
    errors_by_format = {}
    for format_name, decode in (("yaml", _decode_yaml), ("json", _decode_json), ("toml", _decode_toml)):
        try:
            documents = decode(file.text)
        except ValueError as error:
            errors_by_format[format_name] = str(error)
            continue
        if documents:
            return documents

    expected_format = _guess_format(file)
    if expected_format in errors_by_format:
        raise UnreadableFileError(clean_line(f"{file.name}: {errors_by_format[expected_format]}", 400))
    return []


def _decode_yaml(text: str) -> list[Mapping[str, Any]]:
    """Return the documents that are mappings. Prose is often valid YAML, but has none."""
    try:
        documents = yaml_text.decode_yaml_documents(text, caps.EXPERIMENT_FILE, as_compose=True)
        return [data for data, _ in documents if isinstance(data, Mapping)]
    except ValueError as error:
        subject = f"line {error.line}" if isinstance(error, yaml_text.YamlError) else "it"
        raise ValueError(f"{subject} cannot be read as YAML or JSON: {error}") from error


def _decode_json(text: str) -> list[Mapping[str, Any]]:
    """Decode JSON that is not valid YAML, such as JSON indented with tabs."""
    return [read_mapping(json_text.decode_json(text, caps.EXPERIMENT_FILE))]


def _decode_toml(text: str) -> list[Mapping[str, Any]]:
    return [toml_text.decode_toml(text.encode(errors="replace"), caps.EXPERIMENT_FILE)]


def _guess_format(file: AttachedFile) -> str | None:
    """Return "yaml" (which includes JSON) or "toml" if the name or content indicates that format, or else None."""
    if diff_file.is_diff(file.text):
        return None
    suffix = Path(file.name).suffix.lower()
    if suffix in _FORMAT_BY_SUFFIX:
        return _FORMAT_BY_SUFFIX[suffix]
    marker = _FORMAT_START.search(file.text)
    if marker is None or postmortem_text.is_postmortem(file.text):  # a post-mortem may quote a config file
        return None
    return "yaml" if marker["yaml"] else "toml"


async def describe_exposure(request: AdviceRequest) -> list[Fact]:
    """List the containers that expose ports on all interfaces or are labeled as production."""
    if request.cluster_view is None or request.sources.read_details is None:
        return []
    lines = []
    inspected_count = 0
    for name in sorted(request.view.cluster.instances)[:MAX_CONTAINERS]:
        rows = dict((await request.sources.read_details(name)).inspected)
        if rows:
            inspected_count += 1
        ports = rows.get("ports", "")
        if "0.0.0.0:" in ports or "[::]:" in ports or ":::" in ports:
            lines.append(t"- **{name}** listens on all interfaces: {ports}")
        if "production" in rows.get("labels", ""):
            lines.append(t"- **{name}** is labeled production")

    if not inspected_count:
        return []
    no_findings = t"All published ports are bound to loopback, and nothing is labeled production."
    return [Fact(join_lines(*lines) if lines else no_findings, "live state: ports and labels")]


def check_compose_file(request: AdviceRequest) -> list[Fact]:
    """Check the attached file, or else the running project's Compose files if they are available locally."""
    if request.material is not None:
        return check_file(request)
    paths = _find_compose_paths(request)
    if not paths:
        return [Fact(t"The cluster's Compose file is unknown; specify one.", "labels")]
    facts = []
    for path in paths.split(",")[:MAX_COMPOSE_FILES]:
        try:
            file = AttachedFile(path, text_file.read_text_file(Path(path), caps.EXPERIMENT_FILE))
        except OSError, ValueError:
            facts.append(Fact(t"Failed to read the Compose file {path:.200}; specify one.", "labels"))
        else:
            facts += check_file(replace(request, material=file))
    return facts


def _find_compose_paths(request: AdviceRequest) -> str:
    """Return the comma-separated Compose file paths from the container labels, or an empty string."""
    if request.cluster_view is None:
        return ""
    for instance in request.cluster_view.cluster.instances.values():
        if paths := instance.labels.get(CONFIG_FILES_LABEL):
            return paths
    return ""


def check_own_settings(request: AdviceRequest) -> list[Fact]:  # noqa: ARG001 - independent of the question
    """Check the console's config file and its permissions."""
    path = get_config_path()
    try:
        data = toml_text.decode_toml(path.read_bytes()[: caps.SETTINGS_FILE.most_bytes], caps.SETTINGS_FILE)
        shared_permissions = path.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO)
    except FileNotFoundError:
        return [Fact(t"There is no config file, so the defaults apply: one target at a time.", str(path))]
    except (OSError, ValueError) as error:
        return [Fact(t"Failed to read the config file: {error}.", str(path))]
    weaknesses = settings_file.find_weaknesses(data)
    if shared_permissions and any(w.gravity == "critical" for w in weaknesses):
        weaknesses.append(Weakness("critical", str(path), "readable by other users on this host", "`chmod 600`."))
    return [Fact(format_weaknesses(weaknesses, settings_file.CHECKED_POINTS), f"checks of {path}")]
