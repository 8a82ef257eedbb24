"""Writes decision records as schema-validated YAML and renders synthesis sessions as Graphviz (DOT) graphs."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from typing import Literal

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
_GRAPH_HEAD = "digraph cognitive_map {"
_GRAPH_STYLE = ('  rankdir="LR";', '  node [shape="box", style="rounded", fontname="sans-serif"];')
_SHAPE_BY_KIND = {
    "component": "box3d",
    "cause": "octagon",
    "incident": "note",
    "decision": "diamond",
    "claim": "plaintext",
}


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
    for s in (s for s in statements if not s.is_open):
        if s.source.lower() in _DECISION_SPEAKERS:
            decisions.append(s.text)
        elif _DECISION_PATTERN.match(s.text):
            decisions.append(f"{_DECISION_PATTERN.sub('', s.text)} ({s.source})")
    return decisions[:50]


def build_differences(contradictions: Sequence[Contradiction]) -> list[Difference]:
    """Convert contradictions to decision record entries."""
    return [
        Difference(
            clean_line(c.about, 200),
            [f"{s.source}: {clean_line(s.says, 500)}" for s in (c.first, c.second)],
            clean_line(c.test, 300),
            clean_line(c.result, 500),
            clean_line(c.proposal, 500),
        )
        for c in contradictions
    ]


def quote_text(text: str, limit: int = 120) -> str:
    """Escape and quote text as a DOT string."""
    escaped_text = clean_line(text, limit).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped_text}"'


def _build_node(kind: str, name: str) -> str:
    return f"  {quote_text(f'{kind}: {name}')} [label={quote_text(name)}, shape={quote_text(_SHAPE_BY_KIND[kind])}];"


def _build_edge(first: tuple[str, str], second: tuple[str, str], label: str) -> str:
    ends = " -> ".join(quote_text(f"{kind}: {name}") for kind, name in (first, second))
    return f"  {ends} [label={quote_text(label, 60)}];"


def build_fragment(decision: Decision, contradictions: Sequence[Contradiction], run: StoredRun | None) -> str:
    """Build a standalone DOT graph for one session."""
    end = ("decision", decision.topic)
    lines = [_build_node(*end)]
    if run is not None:
        lines += _list_run_statements(run, end)
    for c in contradictions:
        sides = [("claim", f"{s.source}: {s.says}") for s in (c.first, c.second)]
        lines += [_build_node(*side) for side in sides]
        lines += [_build_edge(sides[0], sides[1], "contradicts"), _build_edge(sides[1], end, c.about)]
    return build_graph(lines)


def _list_run_statements(run: StoredRun, end: tuple[str, str]) -> list[str]:
    intended_components = run.facts.get("intended", [])
    deviated_components = run.facts.get("deviated", [])
    cause = ("cause", run.experiment)
    incident = ("incident", f"{run.id}: {run.status}")
    lines = [_build_node(*cause), _build_node(*incident), _build_edge(incident, end, "led to")]
    for name in dict.fromkeys([*intended_components, *deviated_components]):
        component = ("component", name)
        lines += [
            _build_node(*component),
            _build_edge(cause, component, "hit" if name in intended_components else "reached"),
        ]
        lines.append(_build_edge(component, incident, "deviated" if name in deviated_components else "held"))
    return lines


def build_graph(statements: Iterable[str]) -> str:
    """Build a DOT file from generated statements, removing duplicates."""
    return "\n".join([_GRAPH_HEAD, *_GRAPH_STYLE, *dict.fromkeys(statements), "}"]) + "\n"


def read_statements(dot: str) -> list[str]:
    """Extract the node and edge statements from a DOT file written by `build_graph`."""
    return [r for r in dot.splitlines() if r.startswith('  "') and r.endswith("];")]


def merge_graphs(dots: Iterable[str]) -> str:
    """Merge several graphs into one. Shared nodes appear only once."""
    return build_graph(sorted({s for dot in dots for s in read_statements(dot)})[:MAX_STATEMENTS])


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
