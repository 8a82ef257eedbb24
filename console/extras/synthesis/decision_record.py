"""Writes decision records as schema-validated YAML and renders synthesis sessions as Graphviz (DOT) graphs."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from typing import Literal, NamedTuple

import msgspec
import yaml

from console.storage.runs import StoredRun
from console.util.safe_output import clean_line

from .claim import Contradiction, Statement

_DECISION_PATTERN = re.compile(
    r"^(?:decision|decided|agreed|resolved|we (?:decide|agree|will go with))\b\W*", re.IGNORECASE
)
# A line such as `Decision: ...` is parsed as a statement by a speaker named "Decision".
_DECISION_SPEAKERS = {
    "decision",
    "decided",
    "agreed",
    "resolved",
}
NONE_STATED = "The input states no decision."
DRAW_TIMEOUT_S = 20.0
MAX_STATEMENTS = 5000  # maximum number of DOT statements in the merged map
MAX_DECISIONS = 50
_GRAPH_HEAD = "digraph cognitive_map {"
_GRAPH_STYLE = ('  rankdir="LR";', '  node [shape="box", style="rounded", fontname="sans-serif"];')
_SHAPE_BY_KIND = {
    "component": "box3d",
    "cause": "octagon",
    "incident": "note",
    "decision": "diamond",
    "claim": "plaintext",
}


class _Node(NamedTuple):
    """A graph node. Its kind is a key of `_SHAPE_BY_KIND`."""

    kind: str
    name: str

    @property
    def quoted_id(self) -> str:
        return quote_text(f"{self.kind}: {self.name}")


class Difference(msgspec.Struct, forbid_unknown_fields=True):
    """A contradiction as stored in the decision record."""

    about: str
    claims: list[str]
    test: str
    result: str
    proposal: str = ""


class Decision(msgspec.Struct, forbid_unknown_fields=True):
    """The decision record of a synthesis session."""

    session: str
    topic: str
    written_utc: str
    participants: list[str]
    # "decided" if the input states a decision or includes a run verdict, otherwise "open".
    status: Literal["decided", "open"]
    decision: list[str]
    grounds: list[str]
    contradictions: list[Difference]
    open_questions: list[str]
    inputs: list[str]


def to_yaml(decision: Decision) -> str:
    """Serialize a decision to YAML, and validate the result against the schema."""
    text = yaml.safe_dump(
        msgspec.to_builtins(decision), sort_keys=False, allow_unicode=True, width=76, explicit_start=True
    )
    msgspec.convert(yaml.safe_load(text), Decision)
    return text


def read_run_decision(run: StoredRun) -> tuple[list[str], list[str]]:
    """Return a run's verdict as a decision, along with the supporting evidence."""
    return [f"{run.status}: {run.why}"], [f"run {run.id} of {run.experiment}", f"rollback {run.rollback}"]


def find_decisions(statements: Iterable[Statement]) -> list[str]:
    """Extract the decisions stated in the texts, keeping the original wording."""
    decisions = []
    for statement in statements:
        if statement.is_open:
            continue
        if statement.source.lower() in _DECISION_SPEAKERS:
            decisions.append(statement.text)
        elif _DECISION_PATTERN.match(statement.text):
            decisions.append(f"{_DECISION_PATTERN.sub('', statement.text)} ({statement.source})")
    return decisions[:MAX_DECISIONS]


def build_differences(contradictions: Sequence[Contradiction]) -> list[Difference]:
    """Convert contradictions to decision record entries."""
    return [_build_difference(contradiction) for contradiction in contradictions]


def _build_difference(contradiction: Contradiction) -> Difference:
    claims = (contradiction.first, contradiction.second)
    return Difference(
        about=clean_line(contradiction.about, 200),
        claims=[f"{claim.source}: {clean_line(claim.says, 500)}" for claim in claims],
        test=clean_line(contradiction.test, 300),
        result=clean_line(contradiction.result, 500),
        proposal=clean_line(contradiction.proposal, 500),
    )


def quote_text(text: str, limit: int = 120) -> str:
    """Escape and quote text as a DOT string."""
    escaped_text = clean_line(text, limit).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped_text}"'


def _build_node(node: _Node) -> str:
    return f"  {node.quoted_id} [label={quote_text(node.name)}, shape={quote_text(_SHAPE_BY_KIND[node.kind])}];"


def _build_edge(tail: _Node, head: _Node, label: str) -> str:
    return f"  {tail.quoted_id} -> {head.quoted_id} [label={quote_text(label, 60)}];"


def build_fragment(decision: Decision, contradictions: Sequence[Contradiction], run: StoredRun | None) -> str:
    """Build a standalone DOT graph for one session."""
    decision_node = _Node("decision", decision.topic)
    lines = [_build_node(decision_node)]
    if run is not None:
        lines += _list_run_statements(run, decision_node)
    for contradiction in contradictions:
        first = _Node("claim", f"{contradiction.first.source}: {contradiction.first.says}")
        second = _Node("claim", f"{contradiction.second.source}: {contradiction.second.says}")
        lines += [
            _build_node(first),
            _build_node(second),
            _build_edge(first, second, "contradicts"),
            _build_edge(second, decision_node, contradiction.about),
        ]
    return build_graph(lines)


def _list_run_statements(run: StoredRun, decision_node: _Node) -> list[str]:
    intended_components = run.facts.get("intended", [])
    deviated_components = run.facts.get("deviated", [])
    cause = _Node("cause", run.experiment)
    incident = _Node("incident", f"{run.id}: {run.status}")
    lines = [_build_node(cause), _build_node(incident), _build_edge(incident, decision_node, "led to")]
    for name in dict.fromkeys([*intended_components, *deviated_components]):
        component = _Node("component", name)
        lines.append(_build_node(component))
        lines.append(_build_edge(cause, component, "hit" if name in intended_components else "reached"))
        lines.append(_build_edge(component, incident, "deviated" if name in deviated_components else "held"))
    return lines


def build_graph(statements: Iterable[str]) -> str:
    """Build a DOT file from generated statements, removing duplicates."""
    return "\n".join([_GRAPH_HEAD, *_GRAPH_STYLE, *dict.fromkeys(statements), "}"]) + "\n"


def read_statements(dot: str) -> list[str]:
    """Extract the node and edge statements from a DOT file written by `build_graph`."""
    return [line for line in dot.splitlines() if line.startswith('  "') and line.endswith("];")]


def merge_graphs(dots: Iterable[str]) -> str:
    """Merge several graphs into one. Shared nodes appear only once."""
    statements = set[str]()
    for dot in dots:
        statements.update(read_statements(dot))
    return build_graph(sorted(statements)[:MAX_STATEMENTS])


class NotDrawnError(Exception):
    """Raised when Graphviz is not installed or fails to render a graph."""


def draw_svg(dot: str) -> bytes:
    """Render a graph as SVG with Graphviz. Raises NotDrawnError on failure."""
    program = shutil.which("dot")
    if program is None:
        raise NotDrawnError("failed to render the graph: Graphviz (`dot`) is not installed")
    try:
        result = subprocess.run(
            [program, "-Tsvg"], input=dot.encode(), capture_output=True, timeout=DRAW_TIMEOUT_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NotDrawnError(f"failed to render the graph: {type(error).__name__}") from error
    if result.returncode != 0:
        raise NotDrawnError(f"failed to render the graph: {clean_line(result.stderr.decode(errors='replace'), 200)}")
    return result.stdout
