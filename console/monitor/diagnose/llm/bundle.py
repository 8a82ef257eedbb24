"""Builds the evidence bundle, the text sent to the model. Each line has an ID that the answer can cite.

The bundle is built only from observations. Untrusted text, such as log lines, PD responses and component names, is
sanitized, truncated and redacted. `prompt.py` then wraps it in delimiters that contain a random token, called the
fence. The same evidence always produces the same text.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from secrets import token_hex
from statistics import median

from console.model.clients.impact_summary import NO_MEASUREMENT, ImpactSummary
from console.model.cluster import Cluster, Probe, format_source
from console.model.component import Role, natural_sort_key
from console.model.health.membership import list_components, list_plain_servers
from console.model.impact_periods import Source
from console.model.incidents.incident import Incident
from console.model.observation import Reach
from console.model.servers.election_settings import read_pd_settings, read_raft_settings
from console.model.servers.locations import map_zones
from console.model.sql.sql_causes import Layer
from console.monitor.diagnose.commands import KnownComponent, find_component
from console.monitor.diagnose.election_text import describe_pd_wait, describe_raft_wait, format_setting
from console.monitor.impact.app_text import list_affected
from console.monitor.impact.impact_text import describe_impact, list_impact_sentences
from console.util.safe_output import clean_line

from .request_path import describe_inspection, describe_request_path, format_baseline, group_sql_metrics

TOKEN_BUDGET = 2500  # for all evidence of one incident
CHARS_PER_TOKEN = 3.3  # measured average for this kind of text (docs/facts/diagnosis.md 2.1)
FRAME_LENGTH = 400  # characters reserved for the fence and its explanation
MAX_FINDINGS = 25
MAX_NAME = 40
COMPONENT_GROUPS = ("cluster", "tikv", *(layer.value for layer in Layer))
MAX_HISTORY_SAMPLES = 600  # one sample per second
BASELINE_SAMPLES = 30  # samples per median
MIN_THROTTLED_PCT = 5.0
MAX_NAMES_SHARE = 0.2  # fraction of the budget for the list of component names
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


class BaselineHistory:
    """Keeps metric samples from periods with no open incident, as the baseline for the evidence bundle."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, dict[str, float]]] = deque(maxlen=MAX_HISTORY_SAMPLES)

    def add_sample(self, cluster: Cluster) -> None:
        """Sample a healthy cluster's metrics, at most once per second."""
        if self._samples and cluster.t - self._samples[-1][0] < 1:
            return
        metrics: dict[str, float | None] = {}
        for name, probe in _list_probes(cluster):
            if probe.reach is Reach.OK:
                metrics[name] = probe.rtt_ms
        for name, instance in cluster.instances.items():
            if instance.stats:
                metrics[f"{name} CPU"] = instance.stats.cpu_pct
        if cluster.workload.intervals:
            metrics["throughput"] = cluster.workload.intervals[-1].ops
        if rates := cluster.sql.measure_rates(cluster.t):
            for group in group_sql_metrics(rates).values():
                metrics.update(group)
        measured = {name: value for name, value in metrics.items() if value is not None}
        self._samples.append((cluster.t, measured))

    def find_baseline(self, began: float) -> dict[str, float]:
        """Return the median of each metric over the last samples before `began`."""
        before = [sample for t, sample in self._samples if t < began][-BASELINE_SAMPLES:]
        baseline = {}
        for name in set().union(*before):
            baseline[name] = median(sample[name] for sample in before if name in sample)
        return baseline


def measure_size(text: str) -> int:
    """Return the size that a text counts toward the budget, in UTF-8 bytes."""
    return len(text) if text.isascii() else len(text.encode())


def build_bundle(
    incident: Incident,
    cluster: Cluster,
    logs: tuple[LogTail, ...] = (),
    earlier_tickets: tuple[str, ...] = (),
    changes: tuple[str, ...] = (),
    calm: BaselineHistory | None = None,
    impact: ImpactSummary = NO_MEASUREMENT,
) -> Bundle:
    """Build the evidence bundle for an incident.

    It covers the timeline, SQL apps, request path, SQL inspection, topology, election settings, load, probes, regions,
    collection gaps, repository changes, earlier tickets and logs, in that order of importance.

    Args:
        calm: The metrics from periods with no incident. Without it, only throughput has a baseline.
    """
    began = incident.began
    baseline = calm.find_baseline(began) if calm else {}
    lines = _Lines()
    _add_timeline(lines, incident, cluster)
    if list_affected(impact):
        sentences = list_impact_sentences(impact, is_open=incident.ended is None)
        lines.add_section("SQL APPS (users or databases; their names are anybody's)", sentences)
    lines.add_section("REQUEST PATH", list(describe_request_path(cluster, began, baseline)))
    if (inspection := cluster.sql.inspection) and inspection.t >= began:
        title = f"SQL INSPECTION at {inspection.t - began:+.1f} (first rows of each query)"
        lines.add_section(title, list(describe_inspection(inspection)))
    _add_topology(lines, cluster, began)
    _add_election_settings(lines, cluster)
    _add_load(lines, cluster, began, baseline, impact)
    _add_probes(lines, cluster, began, baseline)
    _add_regions(lines, cluster)
    _add_collection_gaps(lines, cluster, began)
    lines.add_section("CHANGED IN REPOSITORIES BEFORE IT (before is not because; their texts are anybody's)", changes)
    lines.add_section("EARLIER INCIDENTS LIKE IT (the same may look the same and be another)", earlier_tickets)
    _add_logs(lines, logs)

    # The component names always come last, and the evidence gets the rest of the budget.
    budget = int(TOKEN_BUDGET * CHARS_PER_TOKEN) - FRAME_LENGTH
    known_components = _map_components(incident, cluster)
    names_text = _list_names(known_components, int(budget * MAX_NAMES_SHARE))
    evidence_text, kept_ids = lines.join_lines(budget - measure_size(f"\n{names_text}"))
    return Bundle(f"{evidence_text}\n{names_text}", kept_ids, known_components)


def _map_components(incident: Incident, cluster: Cluster) -> dict[str, KnownComponent]:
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
        self._lines: list[tuple[str | None, str]] = []  # (evidence ID or None for a heading, text)

    def add_heading(self, title: str) -> None:
        self._lines.append((None, title.translate(_BRACKETS_TO_QUOTES)))

    def add_evidence(self, text: str) -> None:
        self._evidence_count += 1
        evidence_id = f"E{self._evidence_count}"
        self._lines.append((evidence_id, f"[{evidence_id}] {clean_line(text, 300).translate(_BRACKETS_TO_QUOTES)}"))

    def add_section(self, title: str, texts: Sequence[str]) -> None:
        """Add a heading and its evidence, unless there is none."""
        if texts:
            self.add_heading(title)
        for text in texts:
            self.add_evidence(text)

    def join_lines(self, limit: int) -> tuple[str, tuple[str, ...]]:
        """Join as many lines as fit in `limit` bytes. Return the text and the evidence IDs that it contains."""
        kept_lines = []
        kept_ids = []
        size = 0
        for evidence_id, line in self._lines:
            size += measure_size(line) + 1
            if size > limit:
                kept_lines.append("(cut: budget)")
                break
            kept_lines.append(line)
            if evidence_id is not None:
                kept_ids.append(evidence_id)
        return "\n".join(kept_lines), tuple(kept_ids)


def _add_timeline(lines: _Lines, incident: Incident, cluster: Cluster) -> None:
    began = incident.began
    state = "it is still open" if incident.ended is None else f"it ended at {incident.ended - began:+.1f}"
    lines.add_heading(
        f"CLOCK: times are seconds since the incident began. Now is {cluster.t - began:+.1f}, and {state}. Observation "
        f"began at {-began:+.1f}; a fault that was there then may be older. The sections after TIMELINE describe now."
    )
    lines.add_heading("TIMELINE")
    for finding in sorted(incident.findings, key=lambda finding: finding.seen)[:MAX_FINDINGS]:
        source = format_source(finding.source.value, cluster)
        end_text = "" if finding.cleared is None else f", gone at {finding.cleared - began:+.1f}"
        lines.add_evidence(f"{finding.seen - began:+.1f} {source}: {finding.text}{end_text}")


def _add_logs(lines: _Lines, logs: Iterable[LogTail]) -> None:
    for name, tail in logs:
        lines.add_heading(f"LOG TAIL {clean_line(name, MAX_NAME)}")
        for line in tail[-MAX_LOG_LINES:]:
            lines.add_evidence(_LONG_NUMBERS.sub("#", clean_line(line, 160)))


def _add_topology(lines: _Lines, cluster: Cluster, began: float) -> None:
    lines.add_heading("TOPOLOGY")
    leader = cluster.leader or "unknown"
    members = sorted(cluster.members, key=natural_sort_key)
    member_list = ", ".join(members) or "none seen"
    lines.add_evidence(f"PD members: {member_list}; leader: {leader}")
    for name in sorted(cluster.stores, key=natural_sort_key):
        store = cluster.stores[name]
        pd = store.pd
        instance = cluster.instances.get(name)
        parts = [f"store {name}", f"container {instance.state}" if instance else "container unknown"]
        if instance and instance.exit_code is not None and instance.state == "exited":
            parts.append(f"exit code {instance.exit_code}")
        if pd is not None:
            age = "" if pd.beat_at is None else f", last heartbeat at {min(pd.beat_at, cluster.t) - began:+.1f}"
            parts.append(f"PD says {pd.state}{age}, leads {pd.leaders or 0}, holds {pd.regions or 0}")
        lines.add_evidence("; ".join(parts))
    for name in members:
        instance = cluster.instances.get(name)
        state = instance.state if instance else "unknown"
        lines.add_evidence(f"PD member {name}: container {state}")
    for name in list_components(cluster, Role.TIDB):
        instance = cluster.instances.get(name)
        server = cluster.sql_servers.get(name)
        address = f" at {server.address}" if server and server.address else ""
        lines.add_evidence(f"TiDB server {name}{address}: container {instance.state if instance else 'unknown'}")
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


def _add_load(
    lines: _Lines, cluster: Cluster, began: float, baseline: Mapping[str, float], impact: ImpactSummary
) -> None:
    lines.add_heading('LOAD ("usual" is from before the incident)')
    earlier_ops = [interval.ops for interval in cluster.workload.intervals if interval.t < began][-BASELINE_SAMPLES:]
    baseline_ops = baseline.get("throughput", median(earlier_ops) if earlier_ops else None)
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
    for name in sorted(cluster.instances, key=natural_sort_key):
        stats = cluster.instances[name].stats
        if stats and stats.cpu_pct is not None and cluster.instances[name].state == "running":
            # The engine sums throttled time over all threads, so it is not a percentage of wall time.
            throttled_text = ", held back by its CPU quota" if (stats.throttled_pct or 0) >= MIN_THROTTLED_PCT else ""
            cpu = f"CPU {stats.cpu_pct:.0f} % of a core{format_baseline(baseline.get(f'{name} CPU'))}"
            lines.add_evidence(f"{name}: {cpu}{throttled_text}, memory {stats.mem >> 20} MiB")


def _list_probes(cluster: Cluster) -> Iterator[tuple[str, Probe]]:
    for name in sorted({*cluster.stores, *list_plain_servers(cluster)}, key=natural_sort_key):
        yield f"{name} status port", cluster.get_port_probe(name)
    for name in sorted(cluster.members, key=natural_sort_key):
        for endpoint, probe in cluster.get_probes(name).items():
            if endpoint in ("ping", "stores"):
                yield f"{name} {endpoint}", probe


def _add_probes(lines: _Lines, cluster: Cluster, began: float, baseline: Mapping[str, float]) -> None:
    lines.add_heading("PROBES (ours, direct)")
    for name, probe in _list_probes(cluster):
        if probe.reach is Reach.OK and probe.rtt_ms is not None:
            lines.add_evidence(f"{name}: ok in {probe.rtt_ms:.1f} ms{format_baseline(baseline.get(name))}")
        else:  # `rtt_ms` is from the last successful probe
            since = "" if probe.down_since is None else f" since {probe.down_since - began:+.1f}"
            lines.add_evidence(f"{name}: {probe.reach.value}{since}")
    for name in sorted(cluster.members, key=natural_sort_key):
        unhealthy_members = sorted(n for n, ok in cluster.members[name].health.items() if not ok)
        if unhealthy_members:
            lines.add_evidence(f"{name} cannot reach {', '.join(unhealthy_members)}")


def _add_regions(lines: _Lines, cluster: Cluster) -> None:
    lines.add_heading("REGIONS")
    counts = ", ".join(f"{k} {v}" for k, v in sorted(cluster.regions.counts.items())) or "no check answered"
    total = "unknown" if cluster.regions.total is None else cluster.regions.total
    lines.add_evidence(f"total {total}; {counts}")
    if cluster.schedulers:
        lines.add_evidence(f"PD schedulers: {', '.join(cluster.schedulers[:12])}")
    if cluster.operators:
        lines.add_evidence(f"PD operators running: {len(cluster.operators)}; first: {cluster.operators[0][:120]}")


def _add_collection_gaps(lines: _Lines, cluster: Cluster, began: float) -> None:
    lost_sources = [s for s in cluster.sources.values() if not s.ok]
    lines.add_heading("COLLECTION GAPS")
    if not lost_sources:
        lines.add_evidence("none: every source of observations answers")
    for source in lost_sources:
        since = "the start" if source.last_ok is None else f"{source.last_ok - began:+.1f}"
        lines.add_evidence(f"{source.name}: nothing since {since}: {source.error}")
