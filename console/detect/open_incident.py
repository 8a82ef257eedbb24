"""An incident while it is being built: its findings, and what follows from them."""

from __future__ import annotations

import math
from dataclasses import dataclass, field, replace

from console.model.incident import Finding, Incident, Vantage
from console.model.vocabulary import Symptom

from .symptom_onset import ONSETS

QUIET_S = 3.0  # an incident has ended when no finding was active for this long
# After its component has recovered, findings without a component may keep an incident open for this long.
AFTERMATH_S = 40.0
DIRECT_WITNESSES = (Vantage.DOCKER, Vantage.PROBE)
# Clients that stand still, additional load, and what PD was told to do: these last as long as they are reported.
_SYMPTOMS_WITH_EXACT_END = frozenset(
    (Symptom.STALLED, Symptom.FOREIGN_LOAD, Symptom.EVICTED, Symptom.SCHEDULING_STOPPED, Symptom.STORE_LIMITED)
)
_ONGOING = (Symptom.STALLED, Symptom.FOREIGN_LOAD)  # without a component, and yet more than an aftermath
_FAST_WITNESSES = (*DIRECT_WITNESSES, Vantage.WORKLOAD)
# A component with one of these serves nobody. When it clears, the process itself is back.
OUTRIGHT_FAILURES = frozenset(
    (
        *(Symptom.EXITED, Symptom.PAUSED, Symptom.NO_NETWORK, Symptom.RESTARTING, Symptom.OOM),
        *(Symptom.REFUSED, Symptom.CLOSED, Symptom.SILENT, Symptom.UNREACHABLE),
    )
)
SLOWNESS = frozenset(
    (
        *(Symptom.SLOW, Symptom.DISK_WAITS, Symptom.COMMIT_WAITS, Symptom.CPU_WAITS),
        *(Symptom.SLOW_SCORE, Symptom.LEADERS_LEFT),
    )
)
PERIOD_S = 10.0  # the longest period of a witness that reports once a period


@dataclass
class OpenIncident:
    """The findings of one cause.

    Every new finding is compared with every incident, and there may be thousands: derived values are kept until the
    findings change.
    """

    id: str
    opened: float
    findings: list[Finding] = field(default_factory=list)
    over: float | None = None
    sure: bool = False
    _changes: int = 0
    _components: tuple[int, tuple[str, ...]] = (-1, ())
    _lost_leaders: tuple[int, frozenset[str | None]] = (-1, frozenset())
    _frozen: tuple[tuple[int, float | None, bool], Incident] | None = None

    def remove_findings(self, findings: list[Finding]) -> None:
        """Remove findings that turned out to have another cause."""
        self._changes += 1
        self.findings = [f for f in self.findings if f not in findings]

    def add_finding(self, finding: Finding) -> None:
        """Add a finding, or update the one with the same key, which keeps the time at which it was first seen."""
        if (
            finding.symptom is Symptom.CLIENT_NO_CONNECTION
            and self.components
            and finding.component not in self.components
        ):
            finding = replace(finding, alone=False)  # the incident only brought a broken connection to light
        self._changes += 1
        for i, earlier in enumerate(self.findings):
            if earlier.key == finding.key:
                self.findings[i] = _merge_findings(earlier, finding)
                return
        self.findings.append(finding)

    def has_active(self, finding: Finding) -> bool:
        """Return whether a finding with the same key is active here."""
        return any(f.key == finding.key and f.active for f in self.findings)

    def has_symptom(self, symptom: Symptom) -> bool:
        """Return whether any finding, active or not, has this symptom."""
        return any(f.symptom is symptom for f in self.findings)

    @property
    def is_only_slow(self) -> bool:
        """Whether its component answered all the time, and took longer for it or for its work."""
        return all(f.symptom in SLOWNESS or f.component is None or not f.alone for f in self.findings)

    def find_recovery(self) -> float | None:
        """Return when its components recovered, while clients may still feel it; None if they have not, if the
        clients still do nothing, or if others still load the stores."""
        placed = [f.cleared for f in self.findings if f.component is not None and f.alone]
        if not placed or any(f.active and f.symptom in _ONGOING for f in self.findings):
            return None
        return None if None in placed else max(t for t in placed if t is not None)

    @property
    def lost_leaders(self) -> frozenset[str | None]:
        """The members that led PD when its leader was lost."""
        if self._lost_leaders[0] != self._changes:
            lost = (f.attrs.get("leader") for f in self.findings if f.symptom is Symptom.LEADER_LOST)
            self._lost_leaders = self._changes, frozenset(lost)
        return self._lost_leaders[1]

    @property
    def components(self) -> tuple[str, ...]:
        """The components of findings that justify an incident by themselves; of the others only where none does."""
        if self._components[0] != self._changes:
            self._components = self._changes, self._list_components()
        return self._components[1]

    def _list_components(self) -> tuple[str, ...]:
        placed = [f for f in self.findings if f.component is not None]
        components = {f.component for f in placed if f.alone and f.vantage in DIRECT_WITNESSES}
        components = components or {f.component for f in placed if f.alone}
        if not components and not any(f.alone for f in self.findings):
            components = {f.component for f in placed}
        return tuple(sorted(c for c in components if c is not None))

    @property
    def began(self) -> float:
        """The earliest exact onset. An inexact one counts where none is exact, or where it is earlier by more than the
        period of its witness. An exit that was asked for began with the request."""
        # A busy host causes weak findings at any time, so one from long before the first strong one dates nothing.
        earliest = min((f.onset for f in self.findings if f.alone), default=-math.inf) - PERIOD_S
        # Nor do clients that were slow longer before a component was affected than its symptoms can be late.
        placed = [f.onset - ONSETS[f.symptom].max_delay_s for f in self.findings if f.alone and f.component is not None]
        earliest = max(earliest, min(placed, default=earliest))
        dating = [f for f in self.findings if f.onset >= earliest]
        first = min(f.onset for f in dating)
        exact = min((f.onset for f in dating if ONSETS[f.symptom].is_exact), default=first)
        began = first if exact - first > PERIOD_S else exact
        return min([began, *(f.announced for f in self.findings if f.announced is not None)])

    def find_end(self, t: float) -> float | None:
        """Return when the incident ended, or None while it is open.

        The cause has ended when the fast witnesses that named a component no longer see anything. PD reports the same
        up to a heartbeat later, which does not move the end where a fast witness was there.
        """
        # A finding that does not stand alone, such as leaders that left a store, may stay for good.
        active = [f for f in self.findings if f.active and f.alone]
        cleared = [f for f in self.findings if f.cleared is not None]
        last_cleared = max((f.cleared for f in cleared if f.cleared is not None), default=None)
        if last_cleared is None or t - last_cleared < QUIET_S:
            return None
        if any(f.symptom in _ONGOING or f.component is not None for f in active):
            return None
        has_component = any(f.component is not None for f in self.findings)
        if active and (not has_component or t - last_cleared < AFTERMATH_S):
            return None
        strong = [f for f in cleared if f.alone]
        fast = [f for f in strong if f.component is not None and f.vantage in _FAST_WITNESSES]
        exact = [f for f in cleared if f.symptom in _SYMPTOMS_WITH_EXACT_END]
        deciding = [*fast, *exact] if fast else strong or cleared
        return max(f.cleared for f in deciding if f.cleared is not None)

    def freeze(self) -> Incident:
        """Return the incident as it is now: the same object as long as nothing of it has changed."""
        state = self._changes, self.over, self.sure
        if self._frozen is None or self._frozen[0] != state:
            self._frozen = state, self._build_incident()
        return self._frozen[1]

    def _build_incident(self) -> Incident:
        return Incident(
            id=self.id,
            began=self.began,
            opened=self.opened,
            findings=tuple(sorted(self.findings, key=lambda f: (f.seen, f.vantage, f.symptom))),
            components=self.components,
            ended=self.over,
            sure=self.sure,
        )


def _merge_findings(earlier: Finding, later: Finding) -> Finding:
    came_again = earlier.cleared is not None and later.active
    # The attributes of the first occurrence explain how the incident began; a later exit can have another cause.
    attrs = {**later.attrs, **earlier.attrs} if came_again else {**earlier.attrs, **later.attrs}
    is_corrected = attrs.get("hot_store") != earlier.attrs.get("hot_store")
    return replace(
        earlier,
        cleared=later.cleared,
        alone=earlier.alone or later.alone,
        times=earlier.times + came_again,
        again=later.seen if came_again else earlier.again,
        attrs=attrs,
        text=later.text if (later.alone and not earlier.alone) or is_corrected else earlier.text,
    )
