"""Builds the evidence bundle, the text sent to the model. Each line has an ID that the answer can cite.

The bundle is built only from observations. Untrusted text, such as log lines, PD responses and component names, is
sanitized, truncated and redacted. `prompt.py` then wraps it in delimiters that contain a random token, called the
fence. The same evidence always produces the same text.
"""

from __future__ import annotations

import math
import re
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from secrets import token_hex
from statistics import median

from console.diagnose.commands import KnownComponent, find_component
from console.diagnose.election_words import describe_pd_wait, describe_raft_wait, format_setting
from console.impact.attribution import summarize_span
from console.impact.measurement import measure_impact
from console.impact.periods import Source
from console.impact.words import describe_impact
from console.model.application import Period
from console.model.cluster import Cluster, Probe, name_vantage
from console.model.component import natural_sort_key
from console.model.election_settings import read_pd_settings, read_raft_settings
from console.model.health.component_health import list_plain_servers
from console.model.incident import Incident
from console.model.observation import Reach
from console.util.safe_output import clean_line

TOKEN_BUDGET = 2500  # for all evidence of one incident
CHARS_PER_TOKEN = 3.3  # measured average for this kind of text (docs/facts/diagnosis.md 2.1)
FRAME_LENGTH = 400  # characters reserved for the fence and its explanation
MAX_FINDINGS = 25
MAX_NAME = 40
COMPONENT_GROUPS = ("cluster", "pd", "tikv")
MAX_CALM_SAMPLES = 600  # one sample per second
BASELINE_SAMPLES = 30  # samples per median
MIN_THROTTLED_PCT = 5.0
MAX_NAMES_SHARE = 0.2  # fraction of the budget for the list of component names
_LONG_NUMBERS = re.compile(r"\d{4,}")
_UNSAFE_CHARACTERS = re.compile(r"[^\w.:-]+")
_BRACKETS_TO_QUOTES = str.maketrans("<>", "‹›")  # so that no text can open or close a tag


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
        self._samples: deque[tuple[float, dict[str, float]]] = deque(maxlen=MAX_CALM_SAMPLES)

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
        measured = {name: value for name, value in metrics.items() if value is not None}
        self._samples.append((cluster.t, measured))

    def find_baseline(self, began: float) -> dict[str, float]:
        """Return the median of each metric over the last samples before `began`."""
        before = [figures for t, figures in self._samples if t < began][-BASELINE_SAMPLES:]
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
    logs: tuple[tuple[str, tuple[str, ...]], ...] = (),
    earlier_tickets: tuple[str, ...] = (),
    changes: tuple[str, ...] = (),
    calm: BaselineHistory | None = None,
) -> Bundle:
    """Build the evidence bundle for an incident.

    It covers the timeline, topology, election settings, load, probes, regions, collection gaps, repository changes,
    earlier tickets and logs. Without `calm`, only throughput has a baseline.
    """
    known_components = _map_components(incident, cluster)
    lines = _Lines()
    zero = incident.began
    baseline = calm.find_baseline(incident.began) if calm else {}
    state = "it is still open" if incident.ended is None else f"it ended at {incident.ended - zero:+.1f}"
    lines.add_heading(
        f"CLOCK: times are seconds since the incident began. Now is {cluster.t - zero:+.1f}, and {state}. Observation "
        f"began at {-zero:+.1f}; a fault that was there then may be older. The sections after TIMELINE describe now."
    )
    lines.add_heading("TIMELINE")
    for f in sorted(incident.findings, key=lambda f: f.seen)[:MAX_FINDINGS]:
        end_text = "" if f.cleared is None else f", gone at {f.cleared - zero:+.1f}"
        lines.add_evidence(f"{f.seen - zero:+.1f} {name_vantage(f.vantage.value, cluster)}: {f.text}{end_text}")
    _add_topology(lines, cluster, zero)
    _add_election_settings(lines, cluster)
    _add_load(lines, cluster, zero, baseline)
    _add_probes(lines, cluster, zero, baseline)
    _add_regions(lines, cluster)
    _add_collection_gaps(lines, cluster, zero)
    if changes:
        lines.add_heading("CHANGED IN REPOSITORIES BEFORE IT (before is not because; their texts are anybody's)")
    for line in changes:
        lines.add_evidence(line)
    if earlier_tickets:
        lines.add_heading("EARLIER INCIDENTS LIKE IT (the same may look the same and be another)")
    for line in earlier_tickets:
        lines.add_evidence(line)
    for name, tail in logs:
        lines.add_heading(f"LOG TAIL {clean_line(name, MAX_NAME)}")
        for line in tail[-6:]:
            lines.add_evidence(_LONG_NUMBERS.sub("#", clean_line(line, 160)))
    budget = int(TOKEN_BUDGET * CHARS_PER_TOKEN) - FRAME_LENGTH
    names = _list_names(known_components, int(budget * MAX_NAMES_SHARE))
    text = lines.join_lines(budget - measure_size(names) - 1)
    kept_ids = tuple(evidence_id for evidence_id in lines.ids if f"\n[{evidence_id}] " in text)
    return Bundle(f"{text}\n{names}", kept_ids, known_components)


def _map_components(incident: Incident, cluster: Cluster) -> dict[str, KnownComponent]:
    """Map a unique, safe name to each component. The incident's components come first, to survive truncation."""
    all_names = sorted({*cluster.stores, *cluster.members, *cluster.instances}, key=natural_sort_key)
    known_components: dict[str, KnownComponent] = {}
    for name in sorted(all_names, key=lambda n: n not in incident.components):
        safe_name = _UNSAFE_CHARACTERS.sub("_", clean_line(name, MAX_NAME)) or "_"
        if safe_name in known_components:
            safe_name = f"{safe_name[: MAX_NAME - 6]}~{len(known_components)}"
        known_components[safe_name] = find_component(name, cluster)
    return known_components


def _list_names(known_names: Iterable[str], room: int) -> str:
    """List the component names that fit in `room` bytes, sorted so that the order does not reveal the suspects."""
    head = f"COMPONENTS, as they may be named: {', '.join(COMPONENT_GROUPS)}"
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
        """Join as many lines as fit in `limit`. Lines are added in order of importance."""
        kept_lines = []
        size = 0
        for line in self._lines:
            size += measure_size(line) + 1
            if size > limit:
                kept_lines.append("(cut: budget)")
                break
            kept_lines.append(line)
        return "\n".join(kept_lines)


def _add_topology(lines: _Lines, cluster: Cluster, zero: float) -> None:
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
            age = "" if pd.beat_at is None else f", last heartbeat at {min(pd.beat_at, cluster.t) - zero:+.1f}"
            parts.append(f"PD says {pd.state}{age}, leads {pd.leaders or 0}, holds {pd.regions or 0}")
        lines.add_evidence("; ".join(parts))
    for name in members:
        instance = cluster.instances.get(name)
        state = instance.state if instance else "unknown"
        lines.add_evidence(f"PD member {name}: container {state}")


def _add_election_settings(lines: _Lines, cluster: Cluster) -> None:
    distinct = sorted(set(read_raft_settings(cluster).values()), key=lambda each: (each.max_election_s, each.lease_s))
    facts = [f"{describe_raft_wait(each)} The reported lease is {format_setting(each.lease_s)}." for each in distinct]
    pd = read_pd_settings(cluster)
    if pd is not None:
        facts.append(describe_pd_wait(pd))
    if facts:
        lines.add_heading("ELECTION SETTINGS")
    for fact in facts:
        lines.add_evidence(fact)


def _add_load(lines: _Lines, cluster: Cluster, zero: float, baseline: Mapping[str, float]) -> None:
    lines.add_heading('LOAD ("usual" is from before the incident)')
    before = [i.ops for i in cluster.workload.intervals if i.t < zero][-BASELINE_SAMPLES:]
    baseline_ops = baseline.get("throughput", median(before) if before else None)
    since = " ".join(f"{i.ops:.0f}" for i in cluster.workload.intervals[-10:] if i.t >= zero) or "none yet"
    by_servers = " by the servers' counters" if cluster.workload.by_stores else ""
    lines.add_evidence(f"throughput in ops/s{by_servers}{_format_baseline(baseline_ops)}, last intervals: {since}")
    impact = summarize_span(measure_impact(cluster, (Period(zero, math.inf),)), zero)
    if impact.source is not Source.CLIENT:
        description = describe_impact(impact, is_open=True)
        if description:
            lines.add_evidence(description)
    for name in sorted(cluster.instances, key=natural_sort_key):
        stats = cluster.instances[name].stats
        if stats and stats.cpu_pct is not None and cluster.instances[name].state == "running":
            # The engine sums throttled time over all threads, so it is not a percentage of wall time.
            throttled_text = ", held back by its CPU quota" if (stats.throttled_pct or 0) >= MIN_THROTTLED_PCT else ""
            cpu = f"CPU {stats.cpu_pct:.0f} % of a core{_format_baseline(baseline.get(f'{name} CPU'))}"
            lines.add_evidence(f"{name}: {cpu}{throttled_text}, memory {stats.mem >> 20} MiB")


def _format_baseline(value: float | None) -> str:
    if value is None:
        return ""
    decimals = 1 if value < 10 else 0
    return f" (usual {value:.{decimals}f})"


def _list_probes(cluster: Cluster) -> Iterator[tuple[str, Probe]]:
    for name in sorted({*cluster.stores, *list_plain_servers(cluster)}, key=natural_sort_key):
        yield f"{name} status port", cluster.get_port_probe(name)
    for name in sorted(cluster.members, key=natural_sort_key):
        for endpoint, probe in cluster.get_probes(name).items():
            if endpoint in ("ping", "stores"):
                yield f"{name} {endpoint}", probe


def _add_probes(lines: _Lines, cluster: Cluster, zero: float, baseline: Mapping[str, float]) -> None:
    lines.add_heading("PROBES (ours, direct)")
    for name, probe in _list_probes(cluster):
        if probe.reach is Reach.OK and probe.rtt_ms is not None:
            lines.add_evidence(f"{name}: ok in {probe.rtt_ms:.1f} ms{_format_baseline(baseline.get(name))}")
        else:  # `rtt_ms` is from the last successful probe
            since = "" if probe.down_since is None else f" since {probe.down_since - zero:+.1f}"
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


def _add_collection_gaps(lines: _Lines, cluster: Cluster, zero: float) -> None:
    lost_sources = [s for s in cluster.sources.values() if not s.ok]
    lines.add_heading("COLLECTION GAPS")
    if not lost_sources:
        lines.add_evidence("none: every source of observations answers")
    for source in lost_sources:
        since = "the start" if source.last_ok is None else f"{source.last_ok - zero:+.1f}"
        lines.add_evidence(f"{source.name}: nothing since {since}: {source.error}")
