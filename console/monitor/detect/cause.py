"""The mutable state used by `fusion.py`: episodes, and the causes that group them.

An episode is one continuous occurrence of a finding. A cause has three types of episodes: its *own*, which are direct
evidence and determine how long it lasts; *effects*, which begin while it is active; and *aftermath*, which begins after
it ends. An episode that outlasts its cause is split, and the later part is a *remainder*.

A cause has three end times. The first two are infinity while it is active.

- `evidence_end` is when the last of its own episodes ended.
- `find_end()` is when the fault itself ended. For a reported cause, only facts count (`Incident.cause_ended`).
- `find_recovery()` is when its effects ended too (`Incident.ended`).

`Finding` and `Incident` are serialized, so their fields have fixed names:

- `Finding.is_left_over`: it comes from a remainder.
- `Finding.again`: the time at which its latest recurrence was seen.
"""

import math
from dataclasses import dataclass, field
from functools import cached_property

from console.model.component import Role
from console.model.incidents.incident import Finding, Incident
from console.model.servers.domains import Domain, find_failed_domain
from console.model.vocabulary import Symptom, Trait
from console.util.structs import replace

from .symptoms import MOMENT_S, SYMPTOMS, EvidenceStrength, Kind, Signal, SymptomRow

MIN_CONFIRMED_S = 0.7  # two sources must each see a symptom this long to confirm an incident
SHORT_S = 8.0  # an outage this short may be one cycle of a recurring failure
LOOP_GAP_S = 15.0  # maximum gap between two cycles
MAX_CYCLES = 8  # number of recent episodes searched for a recurrence
# A port stays closed while its process starts, which can take minutes. The aftermath begins only once it responds.
STARTING_SYMPTOMS = (Symptom.REFUSED, Symptom.CLOSED)


@dataclass(eq=False)
class Episode:
    """One continuous period of a finding."""

    finding: Finding
    role: Role | None  # the component's role
    is_remainder: bool = False  # the remainder of a finding that outlasted its cause
    cause: Cause | None = None
    is_own: bool = False  # True if it determines the cause's duration, False for an effect
    is_aftermath: bool = False  # an aftereffect of a cause that has ended
    domains: tuple[Domain, ...] = ()  # the zone and host of its component

    @cached_property
    def row(self) -> SymptomRow:
        """The symptom's entry in `SYMPTOMS`. Updates to the finding never change its symptom."""
        return SYMPTOMS[self.finding.symptom]

    @property
    def strength(self) -> EvidenceStrength:
        """The symptom's evidence strength, or HINT if the finding is weak."""
        return self.row.strength if self.finding.is_strong else EvidenceStrength.HINT

    @property
    def end(self) -> float:
        """The end time, or infinity while the episode is active."""
        return math.inf if self.finding.cleared is None else self.finding.cleared

    @property
    def is_withdrawn(self) -> bool:
        """Whether the finding was withdrawn as a false positive."""
        return self.end < self.finding.onset

    @property
    def is_short(self) -> bool:
        """Whether the episode ended quickly enough to be one cycle of a recurring failure."""
        return self.end - self.finding.onset <= SHORT_S


@dataclass(eq=False)
class Identity:
    """The incident fields that are preserved when episodes are reassigned."""

    id: str
    opened: float  # when the incident was first reported
    is_confirmed: bool = False  # never reset
    recovered_at: float | None = None
    restarted_before: tuple[str, ...] = ()  # earlier components of the same rolling restart


@dataclass(eq=False)
class Cause:
    """A group of related episodes, which is reported as one incident."""

    root: Episode  # the episode that no other cause explains
    identity: Identity | None = None
    episodes: list[Episode] = field(default_factory=list)
    components: set[str] = field(default_factory=set)
    roles: set[Role | None] = field(default_factory=set)  # roles of the `own` episodes
    kinds: Kind = field(default_factory=lambda: Kind(0))  # the kinds that the `own` episodes indicate
    evidence_end: float = -math.inf  # latest end of the `own` episodes

    @property
    def is_reported(self) -> bool:
        """Whether the platform or PD reported the cause directly, as a fact. Other causes are inferred."""
        return self.root.strength is EvidenceStrength.FACT

    @property
    def own(self) -> list[Episode]:
        """The episodes that determine the cause's duration. Excludes its effects."""
        return [episode for episode in self.episodes if episode.is_own]

    @property
    def is_stalling(self) -> bool:
        """Whether clients are stalled or an app is down now, even if only in the aftermath."""
        active = (each.finding.symptom for each in self.episodes if each.finding.active and each.finding.is_strong)
        return any(symptom.has(Trait.STALL) or symptom is Symptom.APP_DOWN for symptom in active)

    def add_episode(self, episode: Episode) -> None:
        """Add an episode, and update the cause's end time, kinds and components."""
        self.episodes.append(episode)
        episode.cause = self
        if episode.is_own:
            self.evidence_end = max(self.evidence_end, episode.end)
            self.kinds |= episode.row.indicates
            self.roles.add(episode.role)
            if episode.finding.component:
                self.components.add(episode.finding.component)

    def rebuild(self, kept_episodes: list[Episode], merged_until: float) -> None:
        """Reset the cause to these episodes, and recompute every field that derives from them.

        To limit the number of episodes, those of the same finding that ended before `merged_until` are merged into one.
        """
        self.episodes = []
        self.components = set()
        self.roles = set()
        self.kinds = Kind(0)
        self.evidence_end = -math.inf

        remaining_episodes = []
        first_by_key: dict[object, Episode] = {}
        for episode in kept_episodes:
            if episode.end < merged_until:
                first = first_by_key.setdefault((episode.finding.key, episode.is_own), episode)
                if first is not episode:
                    first.finding = _merge_episode(first.finding, episode)
                    continue
            remaining_episodes.append(episode)

        for episode in remaining_episodes:
            self.add_episode(episode)

    def find_onset(self) -> float:
        """Return the estimated start time of the cause.

        If the platform or PD reported the cause, this is the reported time. Otherwise it is the earliest onset from a
        precisely timed signal, unless another signal shows an onset more than `SHORT_S` earlier.
        """
        if self.is_reported:
            return self.root.finding.onset

        # Clients log errors long after they stall, so in that case a remainder can also date the cause.
        includes_remainders = self.root.row.signal is Signal.CLIENT
        candidates = [self.root]
        for episode in self.episodes:
            if episode.is_remainder and not includes_remainders:
                continue
            if episode.finding.is_strong:
                candidates.append(episode)
        earliest_onset = min(episode.finding.onset for episode in candidates if episode.is_own)

        exact_onset = math.inf
        for episode in candidates:
            # A leader without quorum serves reads until its lease expires, so reads can stall long after the cause.
            if episode.row.timing.is_exact and episode.row.signal is not Signal.READS:
                exact_onset = min(exact_onset, episode.finding.onset)

        return exact_onset if exact_onset - earliest_onset <= SHORT_S else earliest_onset

    def find_end(self) -> float:
        """Return when the cause ended, or infinity while it is active."""
        if self.is_reported:
            return max(episode.end for episode in self.own if episode.strength is EvidenceStrength.FACT)
        return self.evidence_end

    def is_between_cycles(self, t: float) -> bool:
        """Return whether the cause is a recurring failure, such as flapping, whose next cycle may still come."""
        if t - self.evidence_end >= LOOP_GAP_S:
            return False
        own_episodes = self.own
        for episode in own_episodes[-MAX_CYCLES:]:
            if not episode.is_short:
                continue
            occurrences = sum(other.finding.key == episode.finding.key for other in own_episodes)
            if occurrences > 1:
                return True
        return False

    def find_recovery(self, t: float) -> float | None:
        """Return when the component and the clients recovered, or None until recovery is confirmed.

        PD reports a recovery up to one heartbeat late. That delays the confirmation but does not change the time.
        """
        if t - self.evidence_end < MOMENT_S or self.is_between_cycles(t):
            return None
        recovered_at = self.evidence_end
        for episode in self.episodes:
            if not episode.finding.is_strong:
                continue
            if episode.finding.active:
                return None
            if episode.row.timing.is_exact:
                recovered_at = max(recovered_at, episode.end)
        return recovered_at

    def is_confirmed(self, t: float) -> bool:
        """Return whether the evidence confirms an incident.

        A symptom that only one source sees for a second or two may be noise from the host.
        """
        confirming_sources = set()
        for episode in self.episodes:
            if not episode.finding.is_strong or episode.is_aftermath:
                continue
            if episode.is_remainder and episode is not self.root:
                continue
            observed_s = min(episode.end, t) - episode.finding.seen
            if episode.is_own and max(observed_s, 0.0) >= episode.row.timing.confirm_s:
                return True
            if observed_s >= MIN_CONFIRMED_S:
                confirming_sources.add(episode.finding.source)
        return len(confirming_sources) > 1

    def build_incident(self, identity: Identity, t: float) -> Incident:
        """Build the current incident, with one merged finding per symptom and component."""
        may_recur = identity.recovered_at is None and self.is_between_cycles(t)
        end = math.inf if may_recur else self.find_end()
        return Incident(
            id=identity.id,
            began=self.find_onset(),
            opened=identity.opened,
            findings=self._merge_findings(),
            components=tuple(sorted(self.components)),
            ended=identity.recovered_at,
            is_confirmed=identity.is_confirmed,
            cause_ended=None if end == math.inf else end,
            restarted_before=identity.restarted_before,
            domain=find_failed_domain(self.root.domains, self.components),
        )

    def _merge_findings(self) -> tuple[Finding, ...]:
        """Merge the episodes of each finding, and return the findings in the order in which they were first seen."""
        findings: dict[object, Finding] = {}
        for episode in sorted(self.episodes, key=lambda episode: episode.finding.onset):
            finding = episode.finding
            earlier_finding = findings.get(finding.key)
            if earlier_finding is not None:
                finding = _merge_episode(earlier_finding, episode)
            elif episode is not self.root:
                finding = replace(finding, is_aftermath=episode.is_aftermath, is_left_over=episode.is_remainder)
            findings[finding.key] = finding
        return tuple(sorted(findings.values(), key=lambda finding: (finding.seen, finding.source, finding.symptom)))


def _merge_episode(earlier_finding: Finding, episode: Episode) -> Finding:
    """Merge two occurrences of a finding, keeping the earlier onset and the later end and values."""
    later_finding = episode.finding
    is_recurrence = not episode.is_remainder and not episode.is_aftermath
    if earlier_finding.is_left_over and is_recurrence:
        return later_finding  # the earlier occurrence belonged to a previous cause

    times = earlier_finding.times
    last_seen_at = earlier_finding.again
    if is_recurrence:
        times += later_finding.times
        last_seen_at = later_finding.again or later_finding.seen
    return replace(
        later_finding,
        onset=earlier_finding.onset,
        seen=earlier_finding.seen,
        is_strong=earlier_finding.is_strong or later_finding.is_strong,
        times=times,
        again=last_seen_at,
        is_aftermath=earlier_finding.is_aftermath,
        is_left_over=earlier_finding.is_left_over,
    )
