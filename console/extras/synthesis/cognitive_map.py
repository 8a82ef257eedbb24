"""Draws the results of sessions as a graph (DOT): one fragment per session, and a map that merges them all."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterable, Sequence

from console.model.text import clean_line
from console.storage.runs import StoredRun

from .claim import Contradiction
from .decision_record import Decision

DRAW_TIMEOUT_S = 20.0
MAX_STATEMENTS = 5000  # of the merged map
_GRAPH_HEAD = "digraph cognitive_map {"
_GRAPH_STYLE = ('  rankdir="LR";', '  node [shape="box", style="rounded", fontname="sans-serif"];')
_SHAPE_BY_KIND = {
    "component": "box3d",
    "cause": "octagon",
    "incident": "note",
    "decision": "diamond",
    "claim": "plaintext",
}


def quote_text(text: str, limit: int = 120) -> str:
    """Return any text as a DOT string."""
    escaped = clean_line(text, limit).replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def _build_node(kind: str, name: str) -> str:
    return f"  {quote_text(f'{kind}: {name}')} [label={quote_text(name)}, shape={quote_text(_SHAPE_BY_KIND[kind])}];"


def _build_edge(first: tuple[str, str], second: tuple[str, str], label: str) -> str:
    ends = " -> ".join(quote_text(f"{kind}: {name}") for kind, name in (first, second))
    return f"  {ends} [label={quote_text(label, 60)}];"


def build_fragment(decision: Decision, found: Sequence[Contradiction], run: StoredRun | None) -> str:
    """Return the graph of one session, which is a complete file."""
    end = ("decision", decision.topic)
    lines = [_build_node(*end)]
    if run is not None:
        lines += _list_run_statements(run, end)
    for c in found:
        sides = [("claim", f"{s.source}: {s.says}") for s in (c.first, c.second)]
        lines += [_build_node(*side) for side in sides]
        lines += [_build_edge(sides[0], sides[1], "contradicts"), _build_edge(sides[1], end, c.about)]
    return build_graph(lines)


def _list_run_statements(run: StoredRun, end: tuple[str, str]) -> list[str]:
    intended, deviated = ([str(n) for n in run.facts.get(key) or ()] for key in ("intended", "deviated"))
    cause, incident = ("cause", run.experiment), ("incident", f"{run.id}: {run.status}")
    lines = [_build_node(*cause), _build_node(*incident), _build_edge(incident, end, "led to")]
    for name in dict.fromkeys([*intended, *deviated]):
        component = ("component", name)
        lines += [_build_node(*component), _build_edge(cause, component, "hit" if name in intended else "reached")]
        lines.append(_build_edge(component, incident, "deviated" if name in deviated else "held"))
    return lines


def build_graph(statements: Iterable[str]) -> str:
    """Return a complete DOT file of the console's own statements, each once."""
    return "\n".join([_GRAPH_HEAD, *_GRAPH_STYLE, *dict.fromkeys(statements), "}"]) + "\n"


def read_statements(dot: str) -> list[str]:
    """Return the statements of a file that the console wrote, one per line."""
    return [r for r in dot.splitlines() if r.startswith('  "') and r.endswith("];")]


def merge_graphs(dots: Iterable[str]) -> str:
    """Merge many graphs into one map; a node that several of them have appears once."""
    return build_graph(sorted({s for dot in dots for s in read_statements(dot)})[:MAX_STATEMENTS])


def draw_svg(dot: str) -> bytes | str:
    """Draw a graph with Graphviz; return the picture, or one line why there is none."""
    program = shutil.which("dot")
    if program is None:
        return "not drawn: Graphviz (`dot`) is not on this machine"
    try:
        done = subprocess.run(
            [program, "-Tsvg"], input=dot.encode(), capture_output=True, timeout=DRAW_TIMEOUT_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return f"not drawn: {type(error).__name__}"
    return (
        done.stdout if done.returncode == 0 else f"not drawn: {clean_line(done.stderr.decode(errors='replace'), 200)}"
    )
