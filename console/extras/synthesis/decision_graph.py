"""Renders synthesis sessions as Graphviz (DOT) graphs, and merges them."""

import shutil
import subprocess
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from console.storage.runs import StoredRun
from console.util.safe_output import clean_line

from .claim import Contradiction
from .decision_record import Decision

DRAW_TIMEOUT_S = 20.0
MAX_STATEMENTS = 5000  # maximum number of DOT statements in the merged graph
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


def quote_text(text: str, limit: int = 120) -> str:
    """Escape and quote text as a DOT string."""
    escaped_text = clean_line(text, limit).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped_text}"'


def _build_node(node: _Node) -> str:
    return f"  {node.quoted_id} [label={quote_text(node.name)}, shape={quote_text(_SHAPE_BY_KIND[node.kind])}];"


def _build_edge(tail: _Node, head: _Node, label: str) -> str:
    return f"  {tail.quoted_id} -> {head.quoted_id} [label={quote_text(label, 60)}];"


def build_session_graph(decision: Decision, contradictions: Sequence[Contradiction], run: StoredRun | None) -> str:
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
