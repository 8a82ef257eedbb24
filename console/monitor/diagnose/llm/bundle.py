"""Builds the evidence bundle, the text sent to the model. Each line has an ID that the answer can cite.

The bundle is built only from observations. Untrusted text, such as log lines, PD responses and component names, is
sanitized, truncated and redacted. `prompt.py` then wraps it in delimiters that contain a random token, called the
fence. The same evidence always produces the same text.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from secrets import token_hex

from console.model.clients.impact_summary import NO_MEASUREMENT, ImpactSummary
from console.model.cluster import Cluster, format_source
from console.model.component import natural_sort_key
from console.model.impact_periods import Source
from console.model.incidents.incident import Finding, Incident
from console.model.servers.election_settings import read_pd_settings, read_raft_settings
from console.model.servers.locations import map_zones
from console.model.sql.sql_causes import Layer
from console.monitor.diagnose.commands import KnownComponent, find_component
from console.monitor.diagnose.election_text import describe_pd_wait, describe_raft_wait, format_setting
from console.monitor.impact.apps.app_text import list_affected
from console.monitor.impact.impact_text import describe_impact, list_impact_sentences
from console.monitor.state.client_metrics.workload import compare_throughput
from console.util.safe_output import clean_line

from .clues import describe_clues, describe_gaps, gather_suspects
from .history import ClusterHistory
from .request_path import describe_apps, describe_inspection, describe_request_path
from .servers import describe_server, format_baseline

TOKEN_BUDGET = 2600  # for all evidence of one incident
CHARS_PER_TOKEN = 3.3  # measured average for this kind of text (docs/facts/diagnosis.md 2.1)
FRAME_LENGTH = 400  # characters reserved for the fence and its explanation
CUT_MARK = "(cut: budget)"
MAX_FINDINGS = 25
MAX_NAME = 40
COMPONENT_GROUPS = ("cluster", "tikv", *(layer.value for layer in Layer))
MAX_SERVERS = 12  # the suspects come first
MAX_NAMES_SHARE = 0.2  # fraction of the budget for the list of component names
_EVIDENCE_ID = re.compile(r"^\[(E\d+)\]", re.MULTILINE)
_LONG_NUMBERS = re.compile(r"\d{4,}")
_UNSAFE_CHARACTERS = re.compile(r"[^\w.:-]+")
_BRACKETS_TO_QUOTES = str.maketrans("<>", "‹›")  # so that no text can open or close a tag
MAX_LOG_LINES = 6  # per component

LogTail = tuple[str, tuple[str, ...]]  # a component's name and its latest log lines


@dataclass(frozen=True, slots=True)
class Bundle:
    """The evidence for one model request.

    `text` is sent to the model, and `ids` lists the evidence that it can cite. `components` maps the sanitized names to
    real components. `fence` is a random token that untrusted text cannot predict.
    """

    text: str
    ids: tuple[str, ...]
    components: Mapping[str, KnownComponent]
    fence: str = field(default_factory=lambda: token_hex(8), compare=False)

    @property
    def tokens(self) -> int:
        """Estimated number of tokens."""
        return int(measure_size(self.text) / CHARS_PER_TOKEN)

    def shorten(self, tokens: int) -> Bundle:
        """Return the bundle without the last lines of evidence that exceed a budget. The other IDs do not change."""
        evidence, _, names = self.text.rpartition("\n")
        room = int(tokens * CHARS_PER_TOKEN) - FRAME_LENGTH - measure_size(names)
        return replace(self, text=f"{cut_lines(evidence, room)}\n{names}")


def cut_lines(text: str, size: int) -> str:
    """Return the first lines that fit in `size` bytes, or else the start of the first line, and mark the cut."""
    if measure_size(text) <= size:
        return text
    start = text.encode()[: max(0, size - len(CUT_MARK) - 1)].decode(errors="ignore")
    return f"{start.rpartition('\n')[0] or start}\n{CUT_MARK}"


def measure_size(text: str) -> int:
    """Return the size that a text counts toward the budget, in UTF-8 bytes."""
    return len(text) if text.isascii() else len(text.encode())


def build_bundle(
    incident: Incident,
    cluster: Cluster,
    logs: tuple[LogTail, ...] = (),
    earlier_tickets: tuple[str, ...] = (),
    changes: tuple[str, ...] = (),
    history: ClusterHistory | None = None,
    impact: ImpactSummary = NO_MEASUREMENT,
) -> Bundle:
    """Build the evidence bundle for an incident.

    Its sections are in order of importance, because the last ones are cut if they exceed the budget.

    Args:
        history: Without it, the servers' metrics have no baseline.
    """
    began = incident.began
    history = history or ClusterHistory()
    suspects = gather_suspects(incident, cluster)
    lines = _Lines()
    _add_timeline(lines, incident, cluster)
    lines.add_section("NOT MEASURED", list(describe_gaps(suspects, cluster, began)))
    lines.add_section("DERIVED OBSERVATIONS", list(describe_clues(incident, suspects, cluster, history)))
    sentences = list_impact_sentences(impact, is_open=incident.ended is None) if list_affected(impact) else ()
    lines.add_section("SQL APPS (users or databases; their names are anybody's)", [*sentences, *describe_apps(cluster)])
    _add_load(lines, cluster, began, impact)
    lines.add_section("REQUEST PATH", list(describe_request_path(cluster, began)))
    if (inspection := cluster.sql.inspection) and inspection.t >= began:
        title = f"SQL INSPECTION at {inspection.t - began:+.1f} (first rows of each query)"
        lines.add_section(title, list(describe_inspection(inspection)))
    _add_servers(lines, incident, cluster, history)
    _add_regions(lines, cluster)
    if incident.components:
        _add_election_settings(lines, cluster)
    lines.add_section("CHANGED IN REPOSITORIES BEFORE IT (before is not because; their texts are anybody's)", changes)
    lines.add_section("EARLIER INCIDENTS LIKE IT (the same may look the same and be another)", earlier_tickets)
    _add_logs(lines, logs)

    # The component names always come last, and the evidence gets the rest of the budget.
    budget = int(TOKEN_BUDGET * CHARS_PER_TOKEN) - FRAME_LENGTH
    known_components = map_components(incident, cluster)
    names_text = _list_names(known_components, int(budget * MAX_NAMES_SHARE))
    evidence_text = cut_lines("\n".join(lines.texts), budget - measure_size(f"\n{names_text}"))
    return Bundle(f"{evidence_text}\n{names_text}", tuple(_EVIDENCE_ID.findall(evidence_text)), known_components)


def map_components(incident: Incident, cluster: Cluster) -> dict[str, KnownComponent]:
    """Return the components, keyed by unique names that are safe to include in the prompt.

    The incident's components come first, so that they are kept if the list is truncated.
    """
    all_names = sorted(
        {*cluster.stores, *cluster.members, *cluster.sql_servers, *cluster.instances}, key=natural_sort_key
    )
    known_components: dict[str, KnownComponent] = {}
    for name in sorted(all_names, key=lambda n: n not in incident.components):
        safe_name = _UNSAFE_CHARACTERS.sub("_", clean_line(name, MAX_NAME)) or "_"
        if safe_name in known_components:
            safe_name = f"{safe_name[: MAX_NAME - 6]}~{len(known_components)}"
        known_components[safe_name] = find_component(name, cluster)
    return known_components


def _list_names(known_names: Iterable[str], room: int) -> str:
    """List the component names that fit in `room` bytes, sorted so that the order does not reveal the suspects."""
    head = f"COMPONENTS AND LAYERS: {', '.join(COMPONENT_GROUPS)}"
    names = []
    overflow_text = ""
    for name in known_names:
        room -= measure_size(name) + 2
        if room < len(head):
            overflow_text = " (and more)"
            break
        names.append(name)
    return ", ".join((head, *sorted(names, key=natural_sort_key))) + overflow_text


class _Lines:
    """Collects headings and lines of evidence, most important first. Evidence gets the IDs E1, E2 and so on."""

    def __init__(self) -> None:
        self._evidence_count = 0
        self.texts: list[str] = []

    def add_heading(self, title: str) -> None:
        self.texts.append(title.translate(_BRACKETS_TO_QUOTES))

    def add_evidence(self, text: str) -> None:
        self._evidence_count += 1
        self.texts.append(f"[E{self._evidence_count}] {clean_line(text, 300).translate(_BRACKETS_TO_QUOTES)}")

    def add_section(self, title: str, texts: Sequence[str]) -> None:
        """Add a heading and its evidence, unless there is none."""
        if texts:
            self.add_heading(title)
        for text in texts:
            self.add_evidence(text)


def _add_timeline(lines: _Lines, incident: Incident, cluster: Cluster) -> None:
    began = incident.began
    state = "it is still open" if incident.ended is None else f"it ended at {incident.ended - began:+.1f}"
    lines.add_heading(
        f"CLOCK: times are seconds since the incident began. Now is {cluster.t - began:+.1f}, and {state}. Observation "
        f"began at {-began:+.1f}; a fault that was there then may be older. The sections after TIMELINE describe now."
    )
    lines.add_heading("TIMELINE")
    for finding in sorted(incident.findings, key=lambda finding: finding.onset)[:MAX_FINDINGS]:
        lines.add_evidence(_describe_finding(finding, began, cluster))


def _describe_finding(finding: Finding, began: float, cluster: Cluster) -> str:
    """A finding is dated by its onset, because its end can be backdated to before its detection."""
    notes = [f"occurred {finding.times} times"] if finding.times > 1 else []
    if finding.cleared is not None:
        notes.append(f"ended at {max(finding.cleared, finding.onset) - began:+.1f}")
    if finding.is_left_over:
        notes.append("left over from an earlier incident")
    if finding.is_aftermath:
        notes.append("began after the cause had ended")
    if not finding.is_strong:
        notes.append("weak")
    text = f"{finding.onset - began:+.1f} {format_source(finding.source.value, cluster)}: {finding.text}"
    return f"{text} ({'; '.join(notes)})" if notes else text


def _add_logs(lines: _Lines, logs: Iterable[LogTail]) -> None:
    for name, tail in logs:
        lines.add_heading(f"LOG TAIL {clean_line(name, MAX_NAME)}")
        for line in tail[-MAX_LOG_LINES:]:
            lines.add_evidence(_LONG_NUMBERS.sub("#", clean_line(line, 160)))


def _add_servers(lines: _Lines, incident: Incident, cluster: Cluster, history: ClusterHistory) -> None:
    """List the stores and then the others, by name, so that the order does not reveal the suspects."""
    names = sorted({*cluster.stores, *cluster.members, *cluster.sql_servers, *cluster.instances}, key=natural_sort_key)
    with_findings = {finding.component for finding in incident.findings}
    shown = set(
        sorted(names, key=lambda name: (name not in incident.components, name not in with_findings))[:MAX_SERVERS]
    )
    lines.add_heading("SERVERS (changed means doubled or halved)")
    for name in sorted(filter(shown.__contains__, names), key=lambda name: name not in cluster.stores):
        for line in describe_server(name, cluster, history, incident.began):
            lines.add_evidence(line)
    if len(names) > len(shown):
        lines.add_evidence(f"{len(names) - len(shown)} more servers are not shown")
    zones = map_zones(cluster)
    for zone in sorted(set(zones.values())):
        names = sorted((name for name in zones if zones[name] == zone), key=natural_sort_key)
        lines.add_evidence(f"zone {zone}: {', '.join(names)}")


def _add_election_settings(lines: _Lines, cluster: Cluster) -> None:
    distinct = sorted(set(read_raft_settings(cluster).values()), key=lambda each: (each.max_election_s, each.lease_s))
    facts = [f"{describe_raft_wait(each)} The reported lease is {format_setting(each.lease_s)}." for each in distinct]
    pd = read_pd_settings(cluster)
    if pd is not None:
        facts.append(describe_pd_wait(pd))
    lines.add_section("ELECTION SETTINGS", facts)


def _add_load(lines: _Lines, cluster: Cluster, began: float, impact: ImpactSummary) -> None:
    lines.add_heading("LOAD")
    baseline_ops, _ = compare_throughput(cluster.workload, began) or (None, None)
    recent_ops = (
        " ".join(f"{interval.ops:.0f}" for interval in cluster.workload.intervals[-10:] if interval.t >= began)
        or "none yet"
    )
    by_servers = " by the servers' counters" if cluster.workload.by_stores else ""
    lines.add_evidence(f"throughput in ops/s{by_servers}{format_baseline(baseline_ops)}, last intervals: {recent_ops}")
    if impact.source is not Source.CLIENT and not list_affected(impact):
        description = describe_impact(impact, is_open=True)
        if description:
            lines.add_evidence(description)


def _add_regions(lines: _Lines, cluster: Cluster) -> None:
    lines.add_heading("REGIONS")
    counts = ", ".join(f"{k} {v}" for k, v in sorted(cluster.regions.counts.items()) if v)
    counts = counts or ("no unhealthy peers" if cluster.regions.counts else "no check answered")
    total = "unknown" if cluster.regions.total is None else cluster.regions.total
    lines.add_evidence(f"total {total}; {counts}")
    if cluster.schedulers:
        lines.add_evidence(
            f"PD schedulers: {', '.join(each.removesuffix('-scheduler') for each in cluster.schedulers[:12])}"
        )
    if cluster.operators:
        lines.add_evidence(f"PD operators running: {len(cluster.operators)}; first: {cluster.operators[0][:120]}")
