"""The evidence bundle: one text for the model, in which every line has an id that an answer may cite.

It is built from observations alone. Text from outside (log lines, PD's answers, component names) is cleaned, cut,
redacted, and fenced by `prompt.py`. The same evidence gives the same text, with a new fence each time.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from secrets import token_hex
from statistics import median

from console.model.cluster import Cluster, Probe, runs_in_pods
from console.model.component import natural_sort_key
from console.model.incident import Incident
from console.model.text import clean_line

TOKEN_BUDGET = 2500  # for the whole evidence of an incident
CHARS_PER_TOKEN = 3.3  # docs/facts/diagnosis.md 2.1: measured average for such text
FRAME_LENGTH = 400  # characters around the text: the fence and its explanation
MAX_FINDINGS = 25
MAX_NAME = 40
MAX_NAMES_SHARE = 0.2  # of the budget, for the list of component names
_LONG_NUMBERS = re.compile(r"\d{4,}")
_UNSAFE_CHARACTERS = re.compile(r"[^\w.:-]+")
_BRACKETS_TO_QUOTES = str.maketrans("<>", "‹›")  # so that no text can open or close a tag


@dataclass(frozen=True, slots=True)
class KnownComponent:
    """A component that the model may name: its name in the cluster, and its container's name."""

    name: str
    container: str
    is_pod: bool = False


@dataclass(frozen=True, slots=True)
class Bundle:
    """`text` goes to the model; `ids` are the evidence it may cite; `components` maps the names it may use to the real
    ones; `fence` is a random word that text from outside cannot contain."""

    text: str
    ids: tuple[str, ...]
    components: Mapping[str, KnownComponent]
    fence: str = field(default_factory=lambda: token_hex(8), compare=False)

    @property
    def tokens(self) -> int:
        """Estimated number of tokens."""
        return int(measure_size(self.text) / CHARS_PER_TOKEN)


def measure_size(text: str) -> int:
    """Return the size of a text within the budget; a character beyond ASCII counts as its bytes."""
    return len(text) if text.isascii() else len(text.encode())


def build_bundle(
    incident: Incident,
    cluster: Cluster,
    logs: tuple[tuple[str, tuple[str, ...]], ...] = (),
    earlier: tuple[str, ...] = (),
    changes: tuple[str, ...] = (),
) -> Bundle:
    """Return the bundle of an incident: timeline, topology, changes from the baseline, probes, regions, gaps, changes
    in repositories, earlier tickets, logs."""
    known = _map_components(incident, cluster)
    lines = _Lines()
    zero = incident.opened
    lines.add_heading("CLOCK: all times are seconds relative to the moment the first symptom was certain")
    lines.add_heading("TIMELINE")
    for f in sorted(incident.findings, key=lambda f: f.seen)[:MAX_FINDINGS]:
        ended = "" if f.cleared is None else f", gone at {f.cleared - zero:+.1f}"
        lines.add_evidence(f"{f.seen - zero:+.1f} {f.vantage.value}: {f.text}{ended}")
    _add_topology(lines, cluster)
    _add_baseline_changes(lines, incident, cluster)
    _add_probes(lines, cluster)
    _add_regions(lines, cluster)
    _add_collection_gaps(lines, cluster)
    if changes:
        lines.add_heading("CHANGED IN REPOSITORIES BEFORE IT (before is not because; their texts are anybody's)")
    for line in changes:
        lines.add_evidence(line)
    if earlier:
        lines.add_heading("EARLIER INCIDENTS LIKE IT (the same may look the same and be another)")
    for line in earlier:
        lines.add_evidence(line)
    for name, tail in logs:
        lines.add_heading(f"LOG TAIL {clean_line(name, MAX_NAME)}")
        for line in tail[-6:]:
            lines.add_evidence(_LONG_NUMBERS.sub("#", clean_line(line, 160)))
    budget = int(TOKEN_BUDGET * CHARS_PER_TOKEN) - FRAME_LENGTH
    names = _list_names(known, int(budget * MAX_NAMES_SHARE))
    return Bundle(f"{lines.join_lines(budget - measure_size(names) - 1)}\n{names}", tuple(lines.ids), known)


def _map_components(incident: Incident, cluster: Cluster) -> dict[str, KnownComponent]:
    """Return every component by a unique safe name; those of the incident come first."""
    everything = sorted({*cluster.stores, *cluster.members, *cluster.containers}, key=natural_sort_key)
    known: dict[str, KnownComponent] = {}
    for name in sorted(everything, key=lambda n: n not in incident.components):
        container = cluster.containers.get(name)
        safe_name = _UNSAFE_CHARACTERS.sub("_", clean_line(name, MAX_NAME)) or "_"
        if safe_name in known:
            safe_name = f"{safe_name[: MAX_NAME - 6]}~{len(known)}"
        known[safe_name] = KnownComponent(name, container.name if container else name, runs_in_pods(cluster))
    return known


def _list_names(known: Iterable[str], room: int) -> str:
    """Return the list of component names, as far as there is room."""
    line = "COMPONENTS, as they may be named: cluster"
    for name in known:
        if measure_size(line) + measure_size(name) + 2 > room:
            return f"{line} (and more)"
        line += f", {name}"
    return line


class _Lines:
    def __init__(self) -> None:
        self.ids: list[str] = []
        self._lines: list[str] = []

    def add_heading(self, title: str) -> None:
        self._lines.append(title.translate(_BRACKETS_TO_QUOTES))

    def add_evidence(self, text: str) -> None:
        name = f"E{len(self.ids) + 1}"
        self.ids.append(name)
        self._lines.append(f"[{name}] {clean_line(text, 300).translate(_BRACKETS_TO_QUOTES)}")

    def join_lines(self, limit: int) -> str:
        """Return all lines, or as many as the budget allows; the most important ones come first."""
        kept, size = [], 0
        for line in self._lines:
            size += measure_size(line) + 1
            if size > limit:
                kept.append("(cut: budget)")
                break
            kept.append(line)
        return "\n".join(kept)


def _add_topology(lines: _Lines, cluster: Cluster) -> None:
    lines.add_heading("TOPOLOGY")
    leader = cluster.leader or "unknown"
    lines.add_evidence(
        f"PD members: {', '.join(sorted(cluster.members, key=natural_sort_key)) or 'none seen'}; leader: {leader}"
    )
    for name in sorted(cluster.stores, key=natural_sort_key):
        store = cluster.stores[name]
        pd, container = store.pd, cluster.containers.get(name)
        parts = [f"store {name}", f"container {container.state}" if container else "container unknown"]
        if container and container.exit_code is not None and container.state == "exited":
            parts.append(f"exit code {container.exit_code}")
        if pd is not None:
            age = "" if pd.beat_at is None else f", last heartbeat {max(0.0, cluster.t - pd.beat_at):.1f} s ago"
            parts.append(f"PD says {pd.state}{age}, leads {pd.leaders}, holds {pd.regions}")
        lines.add_evidence("; ".join(parts))
    for name in sorted(cluster.members, key=natural_sort_key):
        container = cluster.containers.get(name)
        lines.add_evidence(f"PD member {name}: container {container.state if container else 'unknown'}")


def _add_baseline_changes(lines: _Lines, incident: Incident, cluster: Cluster) -> None:
    lines.add_heading("AGAINST THE BASELINE")
    before = [i.ops for i in cluster.workload.intervals if i.t < incident.began][-60:]
    after = [i for i in cluster.workload.intervals if i.t >= incident.began]
    if before and after:
        usual, now = median(before), [i.ops for i in after[-10:]]
        spread = median(abs(x - usual) for x in before)
        lines.add_evidence(
            f"throughput: usual {usual:.0f} ops/s (spread {spread:.0f}); last intervals "
            + " ".join(f"{x:.0f}" for x in now)
        )
    else:
        lines.add_evidence("throughput: no baseline or no interval since")
    for name in sorted(cluster.containers, key=natural_sort_key):
        stats = cluster.containers[name].stats
        if stats and stats.cpu_pct is not None:
            throttled = "" if not stats.throttled_pct else f", throttled {stats.throttled_pct:.0f} % of the time"
            lines.add_evidence(f"{name}: CPU {stats.cpu_pct:.0f} % of a core, memory {stats.mem >> 20} MiB{throttled}")


def _add_probes(lines: _Lines, cluster: Cluster) -> None:
    lines.add_heading("PROBES (ours, direct)")
    for name in sorted(cluster.stores, key=natural_sort_key):
        lines.add_evidence(f"{name} status port: {_describe_probe(cluster.stores[name].status)}")
    for name in sorted(cluster.members, key=natural_sort_key):
        member = cluster.members[name]
        own = "; ".join(
            f"{k} {_describe_probe(p)}" for k, p in sorted(member.probes.items()) if k in ("ping", "stores")
        )
        sick = sorted(n for n, ok in member.health.items() if not ok)
        lines.add_evidence(f"{name}: {own or 'not asked'}" + (f"; cannot reach {', '.join(sick)}" if sick else ""))


def _describe_probe(probe: Probe) -> str:
    rtt = "" if probe.rtt_ms is None else f" in {probe.rtt_ms:.1f} ms"
    usual = "" if probe.rtt_usual_ms is None else f" (usual {probe.rtt_usual_ms:.1f})"
    return f"{probe.reach.value}{rtt}{usual}"


def _add_regions(lines: _Lines, cluster: Cluster) -> None:
    lines.add_heading("REGIONS")
    counts = ", ".join(f"{k} {v}" for k, v in sorted(cluster.regions.counts.items())) or "no check answered"
    lines.add_evidence(f"total {cluster.regions.total if cluster.regions.total is not None else 'unknown'}; {counts}")
    if cluster.schedulers:
        lines.add_evidence(f"PD schedulers: {', '.join(cluster.schedulers[:12])}")
    if cluster.operators:
        lines.add_evidence(f"PD operators running: {len(cluster.operators)}; first: {cluster.operators[0][:120]}")


def _add_collection_gaps(lines: _Lines, cluster: Cluster) -> None:
    lost = [s for s in cluster.sources.values() if not s.ok]
    lines.add_heading("COLLECTION GAPS")
    if not lost:
        lines.add_evidence("none: every source of observations answers")
    for source in lost:
        since = "the start" if source.last_ok is None else f"{source.last_ok - cluster.t:+.0f} s"
        lines.add_evidence(f"{source.name}: nothing since {since}: {source.error}")
