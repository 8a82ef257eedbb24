"""The ledger of active findings, and the interface for the detectors that write to it."""

import math
from collections.abc import Container
from typing import ClassVar, Protocol

from console.model.cluster import Cluster
from console.model.incidents.incident import DetectionSource, Finding
from console.model.servers.state import StoreMetrics
from console.model.sql.sql_evidence import SqlRates
from console.model.vocabulary import FaultType, Symptom, Trait
from console.util.structs import replace

from .baseline import Baseline
from .noise import Noise, NoiseReason
from .symptoms import MOMENT_S, SYMPTOMS, EvidenceStrength, Signal, describe_finding

FindingKey = tuple[DetectionSource, Symptom, str | None]
WITHDRAWN = -math.inf  # the end time of a false positive; it precedes the onset, which no real end does
VALUE_UPDATE_PERIOD_S = 1.0  # minimum time between updates of a finding's values
DEPARTURE_S = 10.0  # time for an idle console to notice that PD removed a store


class Detector(Protocol):
    """Inspects the cluster snapshot and reports or clears findings. Detectors do no I/O and never read a clock."""

    raises: ClassVar[tuple[Symptom, ...]]  # all symptoms that it may report
    reads: ClassVar[tuple[Symptom, ...]] = ()  # symptoms that it uses from detectors that run earlier

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Report and clear findings; called after every relevant observation and on every tick."""


class Samples:
    """Tracks which samples a detector has already evaluated."""

    def __init__(self) -> None:
        self._evaluated_at: dict[object, float] = {}

    def take(self, key: object, at: float) -> bool:
        """Return whether the sample at time `at` is new for this key, and mark it as evaluated."""
        is_new = at > self._evaluated_at.get(key, -math.inf)
        if is_new:
            self._evaluated_at[key] = at
        return is_new

    def take_scrapes(self, cluster: Cluster) -> list[tuple[str, StoreMetrics]]:
        """Return (store name, metrics) for each new scrape, and mark them as evaluated."""
        scrapes = [(name, store.metrics) for name, store in cluster.stores.items() if store.metrics]
        return [(name, metrics) for name, metrics in scrapes if self.take(name, metrics.at)]


class Ledger:
    """The active findings, shared by all detectors for the length of a session.

    On each tick, detectors call `report` while they see a symptom and `clear` when it is gone. Reporting an active
    finding again updates its details and keeps its onset. Fusion then calls `take_changes` to group findings into
    incidents. The symptom table supplies each finding's source and text, and `noise` determines whether its signal is
    reliable.
    """

    def __init__(self) -> None:
        self.active: dict[FindingKey, Finding] = {}
        self.noise = Noise(Cluster(), ())
        self.sql_baseline: SqlRates | None = None
        self.sql_recent: SqlRates | None = None
        self._t = 0.0
        self._active_symptoms: set[Symptom] = set()  # includes those that ended during this tick
        self._noun = "container"
        self._departed_components: frozenset[str] = frozenset()
        self._updated_at: dict[FindingKey, float] = {}
        self._peak_values: dict[FindingKey, float] = {}
        self._changed_findings: list[Finding] = []

    def begin_tick(self, cluster: Cluster) -> None:
        """Update the time and the noise assessment before the detectors run."""
        self._t = cluster.t
        self._active_symptoms = {symptom for _, symptom, _ in self.active}
        self.noise = Noise(cluster, self.active.values(), self.noise)
        self._noun = cluster.traits.noun
        if self.active and cluster.sql.samples:
            self._withdraw_delays_from_sql_load()
        if cluster.contact.is_lost:
            self._withdraw_unreachable(since=cluster.contact.failing_since or 0.0)
        if cluster.departed != self._departed_components:
            self._departed_components = cluster.departed
            # A removed store's exit may have been detected just before PD's list showed the removal.
            for finding in list(self.active.values()):
                if finding.component not in self._departed_components:
                    continue
                is_due_to_removal = cluster.t - finding.onset <= DEPARTURE_S
                self._end_finding(finding, WITHDRAWN if is_due_to_removal else cluster.t)

    def _withdraw_unreachable(self, since: float) -> None:
        """The first probes fail a moment before it is clear that the whole cluster is unreachable."""
        for finding in list(self.active.values()):
            reason = self.noise.find_noise_reason(SYMPTOMS[finding.symptom].signal, finding.component)
            if finding.seen >= since and reason is NoiseReason.NO_CONTACT:
                self._end_finding(finding, WITHDRAWN)

    def _withdraw_delays_from_sql_load(self) -> None:
        """A probe notices a busy server a moment before its metrics show the load."""
        for finding in list(self.active.values()):
            is_new = self._t - finding.seen <= MOMENT_S
            if finding.symptom.has(Trait.DELAY) and (is_new or finding.component in self.noise.busy_stores):
                signal = SYMPTOMS[finding.symptom].signal
                if self.noise.find_noise_reason(signal, finding.component) is NoiseReason.SQL_LOAD:
                    self._end_finding(finding, WITHDRAWN)

    def report(
        self,
        symptom: Symptom,
        component: str | None,
        onset: float,
        *,
        value: float | None = None,
        baseline: float | None = None,
        detail: str = "",
        fault: FaultType | None = None,
        signal: Signal | None = None,
        is_strong: bool = True,
        is_extreme: bool = False,
    ) -> None:
        """Add a finding, or update an active one while keeping its onset. Unreliable signals are ignored.

        Args:
            detail: The text for `{detail}` in the symptom's template. It is stored as `Finding.other`.
            fault: For a fact, the diagnosis that it establishes.
            signal: Overrides the symptom's default signal.
            is_strong: Whether the finding can open an incident. It is never reset.
            is_extreme: Whether it stays strong even on a busy host.
        """
        if component in self._departed_components:  # A removed store no longer affects the cluster.
            return

        # Filter noise. A busy host only weakens a finding, and any other reason discards it.
        row = SYMPTOMS[symptom]
        signal = signal or row.signal
        is_fact = row.strength is EvidenceStrength.FACT
        noise_reason = None if is_fact else self.noise.find_noise_reason(signal, component)
        if noise_reason not in (None, NoiseReason.BUSY_HOST):
            return
        if signal is Signal.READS and not self.noise.has_contact_since(onset):
            return
        is_host_suspect = noise_reason is NoiseReason.BUSY_HOST and not is_extreme
        if row.strength is EvidenceStrength.HINT or is_host_suspect:
            is_strong = False

        # A new finding starts weak, and is promoted by the first strong report, which may be this one.
        key = signal.source, symptom, component
        onset = min(onset, self._t)
        is_new = key not in self.active
        finding = Finding(*key, onset=onset, seen=self._t, text="", is_strong=False) if is_new else self.active[key]
        has_become_strong = is_strong and not finding.is_strong
        if has_become_strong:
            finding = self._promote(finding, onset)

        # Updates that change only the value are rate-limited.
        has_changed = is_new or has_become_strong or (detail, fault) != (finding.other, finding.fault)
        if not has_changed:
            is_value_due = value != finding.value and self._t - self._updated_at[key] >= VALUE_UPDATE_PERIOD_S
            if not is_value_due:
                return

        finding = replace(finding, value=value, baseline=baseline, other=detail, fault=fault)
        self.active[key] = self._record_change(finding)
        self._active_symptoms.add(symptom)
        self._updated_at[key] = self._t
        if not is_fact and value is not None and value > (baseline or 0.0):
            self._peak_values[key] = max(value, self._peak_values.get(key, value))

    def _promote(self, finding: Finding, onset: float) -> Finding:
        """Mark a weak finding as strong, which allows it to open an incident.

        Its onset moves forward to `onset`, because the earlier, weak readings may have been noise.
        """
        seen_at = finding.seen if self._t - finding.seen <= MOMENT_S else self._t
        return replace(finding, is_strong=True, onset=max(finding.onset, onset), seen=seen_at)

    def report_series(
        self, symptom: Symptom, component: str | None, series: Baseline, *, is_strong: bool = True
    ) -> None:
        """Report a finding while a series is anomalous, and clear it otherwise."""
        if series.is_unusual:
            level = series.level
            baseline = series.expected
            is_extreme = series.is_extreme
            self.report(
                symptom,
                component,
                series.since,
                value=level,
                baseline=baseline,
                is_strong=is_strong,
                is_extreme=is_extreme,
            )
        else:
            self.clear(symptom, component, series.since)

    def clear(self, symptom: Symptom, component: str | None, t: float, signal: Signal | None = None) -> None:
        """End a finding at `t`, which may be in the past or `WITHDRAWN`. It need not be active."""
        if symptom not in self._active_symptoms:  # fast path for most calls
            return
        finding = self.find(symptom, component, signal)
        if finding is not None:
            ended_at = WITHDRAWN if t == WITHDRAWN else max(t, finding.onset)
            self._end_finding(finding, ended_at)

    def withdraw(self, symptom: Symptom, component: str | None) -> None:
        """End a finding as a false positive, which removes it from its incident. It need not be active."""
        if self.active:
            self.clear(symptom, component, WITHDRAWN)

    def clear_all(self, symptoms: Container[Symptom], but: Container[str | None] = ()) -> None:
        """Clear all findings with these symptoms, except on the components in `but`."""
        for finding in list(self.active.values()):
            if finding.symptom in symptoms and finding.component not in but:
                self._end_finding(finding, self._t)

    def clear_component(self, component: str) -> None:
        for finding in list(self.active.values()):
            if finding.component == component:
                self._end_finding(finding, self._t)

    def find(self, symptom: Symptom, component: str | None, signal: Signal | None = None) -> Finding | None:
        """Return the active finding for a symptom and component, if any."""
        signal = signal or SYMPTOMS[symptom].signal
        return self.active.get((signal.source, symptom, component))

    def take_changes(self) -> list[Finding]:
        """Return the changes since the last call, in order."""
        changes = self._changed_findings
        self._changed_findings = []
        return changes

    def _end_finding(self, finding: Finding, t: float) -> None:
        """End a finding at `t`.

        Its peak value is kept instead of its last value, which was measured during the recovery.
        """
        del self.active[finding.key]
        del self._updated_at[finding.key]
        peak_value = self._peak_values.pop(finding.key, finding.value)
        self._record_change(replace(finding, cleared=t, value=peak_value))

    def _record_change(self, finding: Finding) -> Finding:
        """Update a finding's text, queue it for `take_changes`, and return it."""
        text = describe_finding(finding, is_past=not finding.active, noun=self._noun)
        finding = replace(finding, text=text)
        self._changed_findings.append(finding)
        return finding
