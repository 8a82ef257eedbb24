"""Correlates findings into incidents, with one incident per cause regardless of how many sources see it.

An episode is one continuous occurrence of a symptom, and a fact is a platform event such as an exit. The first episode
of a cause is its root.

Signals arrive late, and a symptom's end is known only afterward. Recent episodes are therefore repeatedly reassigned to
causes, facts first, using the rules in `fusion_rules.py`. Incidents keep their IDs, and older episodes are not moved.

For example, clients stall at 10.0s, tikv1 refuses connections at 10.2s, and at 10.4s the engine reports that tikv1
exited at 9.9s. At first, the stall is the root of incident `i1`. The exit is a fact, so it is then assigned first and
becomes the root of a cause that explains the other two. That cause contains the former root, so it inherits the ID
`i1`.
"""

import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from console.model.component import Role
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.servers.domains import Domain
from console.model.vocabulary import Symptom, Trait
from console.tikv.names import guess_role
from console.util.structs import replace

from .cause import SHORT_S, Cause, Episode, Identity
from .fusion_rules import AFTERMATH_S, Relation, evaluate_episode
from .ledger import FindingKey
from .symptoms import MOMENT_S, ORDERLY_ENDS, EvidenceStrength

REVIEW_S = 90.0  # longer than any rule's lookback
MERGE_AFTER_S = 2 * REVIEW_S  # older episodes of the same finding are merged
MAX_PAUSE_S = 0.25  # reassignment interval when there are no new findings
EPISODES_PER_S = 2000  # rate limit on reassignment, for large failures in large clusters
MAX_RIVALS = 8  # an episode is compared with this many recent causes on other components
ROLLING_PAUSE_S = 180.0  # maximum gap between consecutive components in a rolling restart

RoleOf = Callable[[str], Role]


class Fusion:
    """Maintains the incidents of a session.

    Pass the ledger's changes to `update_incidents` after each detector run. The same findings in the same order always
    produce the same incidents.
    """

    def __init__(self) -> None:
        self.domains: Sequence[Domain] = ()  # the cluster's current zones and hosts
        self._incidents: dict[str, Incident] = {}
        self._causes: list[Cause] = []  # causes that can still change
        self._recent: list[Episode] = []  # episodes that can still move to another cause
        self._active: dict[FindingKey, Episode] = {}  # the open episode of each active finding
        self._settled: set[Cause] = set()  # causes whose incident cannot change before the next reassignment
        self._last_incident_number = 0
        self._assigned_at = -math.inf
        self._assigned_inputs: object = None  # the roots and recent episodes before the last reassignment
        self._has_pending_changes = False

    @property
    def incidents(self) -> tuple[Incident, ...]:
        """All incidents of the session, oldest first."""
        return tuple(self._incidents.values())

    def update_incidents(self, t: float, changed_findings: list[Finding], role: RoleOf = guess_role) -> bool:
        """Process the findings that changed up to `t`, and return whether an incident changed.

        Each step establishes an invariant:

        1. `_record_finding`: each active finding has exactly one open episode.
        2. `_assign_episodes`: each recent episode belongs to one cause, or to none if it is too weak to be a root.
        3. `_transfer_identities`: each cause has a unique identity, and causes are sorted by onset.
        4. `_update_causes`: no episode outlasts the next onset on its components, and each cause has an incident.
        5. `_retire_old`: only episodes from the last `REVIEW_S` seconds can still move to another cause.

        Args:
            role: Returns a component's currently known role.
        """
        for finding in changed_findings:
            self._record_finding(finding, role)
        self._has_pending_changes = self._has_pending_changes or bool(changed_findings)
        if not self._is_assignment_due(t):
            return False
        has_changed = self._update_assignment(t, role)
        if self._has_pending_changes and self._is_assignment_due(t):  # Otherwise, a split symptom would briefly vanish.
            has_changed |= self._update_assignment(t, role)
        return has_changed

    def _update_assignment(self, t: float, role: RoleOf) -> bool:
        has_changed = False
        inputs = [cause.root for cause in self._causes], tuple(self._recent)
        is_outdated = self._has_pending_changes or inputs != self._assigned_inputs
        if is_outdated or self._can_time_change_assignment(t):
            self._settled.clear()
            self._assigned_inputs = inputs
            old_causes = self._causes
            self._assign_episodes(t)
            has_changed = self._transfer_identities(old_causes, t)
        self._assigned_at = t
        self._has_pending_changes = False
        has_changed |= self._update_causes(t, role)
        self._retire_old(t)
        return has_changed

    def _is_assignment_due(self, t: float) -> bool:
        """Return whether to reassign episodes now. Changes trigger this immediately, subject to a rate limit."""
        item_count = len(self._recent) + len(self._causes)
        if not item_count:
            return False
        min_pause_s = item_count / EPISODES_PER_S
        pause_s = t - self._assigned_at
        if min_pause_s > MAX_PAUSE_S:
            return pause_s >= min_pause_s
        return self._has_pending_changes or pause_s >= MAX_PAUSE_S

    def _can_time_change_assignment(self, t: float) -> bool:
        """Return whether the time since the last assignment can change it, even if no finding has changed.

        An ongoing episode can become too long for an aftermath or long enough for a root, and old ones get merged.
        """
        since = self._assigned_at
        if any(each.end > since and (each.is_aftermath or each.is_remainder) for each in self._recent):
            return True
        ends = (episode.end for cause in self._causes for episode in cause.episodes)
        return any(since - MERGE_AFTER_S <= end < t - MERGE_AFTER_S for end in ends)

    def _record_finding(self, finding: Finding, role: RoleOf) -> None:
        """Start an episode for a new finding, or update the open episode of a known one."""
        episode = self._active.pop(finding.key, None)
        if episode is None:
            component_role = None if finding.component is None else role(finding.component)
            episode = Episode(finding, component_role)
            episode.domains = tuple(domain for domain in self.domains if finding.component in domain.servers)
            self._recent.append(episode)
        elif episode.is_remainder:  # a remainder keeps the time at which it was split off
            finding = replace(finding, onset=episode.finding.onset, seen=episode.finding.seen)
        episode.finding = finding
        if finding.active:
            self._active[finding.key] = episode

    def _assign_episodes(self, t: float) -> None:
        """Assign each recent episode to the cause that best explains it, or start a new cause.

        The result is stored in `Episode.cause`. A dissolved cause still refers to its root, so `_transfer_identities`
        can follow `old_cause.root.cause` to the cause that replaced it.
        """
        # Undo the previous assignment. A cause with a recent root is dissolved, and the others keep their old episodes.
        recent = set(self._recent)
        self._recent = [episode for episode in self._recent if not episode.is_withdrawn]
        self._causes = [cause for cause in self._causes if cause.root not in recent]
        by_component: dict[str | None, list[Cause]] = defaultdict(list)
        for cause in self._causes:
            old_episodes = [episode for episode in cause.episodes if episode not in recent]
            cause.rebuild(old_episodes, merged_until=t - MERGE_AFTER_S)
            for component in cause.components:
                by_component[component].append(cause)

        for episode in sorted(self._recent, key=_rank_episode):
            name = episode.finding.component
            candidates = (*by_component[name], *self._causes[-MAX_RIVALS:])
            relation, chosen_cause = _choose_cause(episode, candidates, t)
            if chosen_cause is None and _can_be_root(episode, t):
                relation = Relation.OWN
                chosen_cause = Cause(episode)
                self._causes.append(chosen_cause)

            episode.cause = None
            episode.is_own = relation is Relation.OWN
            episode.is_aftermath = relation is Relation.AFTERMATH
            if chosen_cause is not None:
                if episode.is_own and name is not None and name not in chosen_cause.components:
                    by_component[name].append(chosen_cause)
                chosen_cause.add_episode(episode)

    def _transfer_identities(self, old_causes: list[Cause], t: float) -> bool:
        """Transfer each old cause's incident ID to the cause that now contains its root episode.

        Returns whether any incident was removed, because it was merged into another or withdrawn.
        """
        has_removed = False
        # Causes with an unchanged root come first, so that they keep their ID in a merge.
        for old_cause in sorted(old_causes, key=_has_lost_root):
            new_cause = None if old_cause.root.is_withdrawn else old_cause.root.cause
            if new_cause is not None and new_cause.identity in (None, old_cause.identity):
                new_cause.identity = old_cause.identity
            elif old_cause.identity is not None:
                removed_incident = self._incidents.pop(old_cause.identity.id, None)
                if removed_incident is not None:
                    has_removed = True

        self._causes.sort(key=lambda cause: cause.root.finding.onset)
        for cause in self._causes:
            if cause.identity is None:
                self._last_incident_number += 1
                cause.identity = Identity(f"i{self._last_incident_number}", t)
        return has_removed

    def _update_causes(self, t: float, role: RoleOf) -> bool:
        """Update each cause's times and incident, and return whether an incident changed."""
        has_changed = False
        next_onsets = self._find_next_onsets()
        for cause in self._causes:
            if cause in self._settled:
                continue
            identity = cause.identity
            assert identity is not None
            next_onset = next_onsets[cause]

            # A stall that is split off below may still be this cause's aftermath, so the recovery must wait.
            is_stalling = cause.is_stalling

            # The first split separates the cause from its aftermath. The second handles episodes that began in the
            # aftermath, ending them where the next cause begins.
            self._split_episodes(cause, min(cause.evidence_end, next_onset), t)
            self._split_episodes(cause, next_onset, t)

            identity.is_confirmed = identity.is_confirmed or cause.is_confirmed(t)
            if identity.recovered_at is None or is_stalling or cause.find_end() > identity.recovered_at:
                recovered_at = min((None if is_stalling else cause.find_recovery(t)) or math.inf, next_onset)
                identity.recovered_at = None if recovered_at == math.inf else recovered_at
            may_be_rolling = cause.is_reported and cause.root.finding.fault in ORDERLY_ENDS
            if may_be_rolling and not identity.restarted_before:
                identity.restarted_before = self._find_restarts_before(identity.id, cause, role)

            incident = cause.build_incident(identity, t)
            if incident != self._incidents.get(identity.id):
                self._incidents[identity.id] = incident
                has_changed = True
            if identity.recovered_at is not None and not may_be_rolling and all(e.end < t for e in cause.episodes):
                self._settled.add(cause)
        return has_changed

    def _find_next_onsets(self) -> dict[Cause, float]:
        """Map each cause to the start time of the next cause that affects any of the same components.

        The value is infinity if there is no such cause, or if it began before this one ended.
        """
        next_onset_by_component: dict[str | None, float] = {}
        next_onsets: dict[Cause, float] = {}
        for cause in reversed(self._causes):
            onsets = (next_onset_by_component.get(name, math.inf) for name in cause.components)
            next_onset = min(onsets, default=math.inf)
            next_onsets[cause] = next_onset if cause.find_end() <= next_onset else math.inf
            next_onset_by_component.update(dict.fromkeys(cause.components, cause.root.finding.onset))
        return next_onsets

    def _split_episodes(self, cause: Cause, end: float, t: float) -> None:
        """Split the episodes that continue past `end`.

        Each remainder replaces its episode in `_active` and is queued in `_recent`, to be assigned.
        """
        for episode in cause.episodes:
            finding = episode.finding
            if finding.onset < end < min(episode.end, t):
                remaining_finding = replace(finding, onset=end, seen=max(end, finding.seen))
                remainder = Episode(remaining_finding, episode.role, is_remainder=True, domains=episode.domains)
                episode.finding = replace(finding, cleared=end)
                self._has_pending_changes = True
                self._recent.append(remainder)
                if finding.active:
                    self._active[finding.key] = remainder

    def _find_restarts_before(self, own_id: str, cause: Cause, role: RoleOf) -> tuple[str, ...]:
        """Return the components restarted so far, if this cause is the next step of a rolling restart.

        The previous incident must be a graceful stop of another component with the same role, which has since
        restarted. Otherwise, the result is empty.
        """
        onset = cause.root.finding.onset
        previous = self._find_previous_incident(own_id, onset)
        if previous is None or previous.cause_ended is None:
            return ()
        if not 0 <= onset - previous.cause_ended <= ROLLING_PAUSE_S:
            return ()
        restarted_components = (*previous.restarted_before, *previous.components)
        was_graceful = bool(previous.facts) and all(fact.fault in ORDERLY_ENDS for fact in previous.facts)
        if not was_graceful or not cause.components.isdisjoint(restarted_components):
            return ()
        if all(role(name) is cause.root.role for name in restarted_components):
            return restarted_components
        return ()

    def _find_previous_incident(self, own_id: str, onset: float) -> Incident | None:
        """Return the newest other confirmed incident that began before `onset`."""
        for incident in reversed(self._incidents.values()):
            if incident.id != own_id and incident.is_confirmed and incident.began < onset:
                return incident
        return None

    def _retire_old(self, t: float) -> None:
        """Stop reassigning old episodes, and drop causes that can no longer gain any."""
        oldest = t - REVIEW_S
        self._recent = [episode for episode in self._recent if _find_review_start(episode) >= oldest]
        self._causes = [cause for cause in self._causes if cause.evidence_end >= oldest - REVIEW_S]


class _EpisodeRank(NamedTuple):
    """The sort key for assigning episodes. The first episode of a cause becomes its root."""

    strength: EvidenceStrength
    is_component_blip: bool  # slowness too brief to confirm sorts after client symptoms
    has_no_component: bool  # every cause affects clients, so cluster-wide symptoms sort later
    is_from_workload: bool
    is_ambiguous: bool  # a symptom with only one kind of cause comes first
    onset: float


class _CauseRank(NamedTuple):
    """The sort key for choosing among the causes that match an episode."""

    is_later: bool  # prefer causes that began before the episode
    lacks_own_fact: bool  # a fact about the server itself outranks a neighbor's similar symptoms
    relation: Relation
    is_elsewhere: bool  # the cause is on another component
    is_apart: bool  # the onsets are too far apart to be simultaneous
    is_on_pd: bool  # among simultaneous causes, prefer a store over PD
    distance_s: float  # time between the two onsets


def _has_lost_root(cause: Cause) -> bool:
    """Return whether a cause's root is now unassigned, or belongs to a cause with a different root."""
    new_cause = cause.root.cause
    return new_cause is None or new_cause.root is not cause.root


def _find_review_start(episode: Episode) -> float:
    """Return when the episode or the root of its cause was first seen, whichever is later."""
    root = episode.cause.root if episode.cause else episode
    return max(episode.finding.seen, root.finding.seen)


def _rank_episode(episode: Episode) -> _EpisodeRank:
    finding = episode.finding
    timing = episode.row.timing
    is_blip = episode.strength is EvidenceStrength.SHARED_EFFECT and episode.end - finding.seen < timing.confirm_s
    # A periodically sampled onset is imprecise, so it must be earlier by more than the period to sort first.
    onset = finding.onset if timing.is_exact else finding.onset + SHORT_S
    return _EpisodeRank(
        strength=episode.strength,
        is_component_blip=is_blip and finding.component is not None,
        has_no_component=finding.component is None,
        is_from_workload=finding.source is DetectionSource.WORKLOAD,
        is_ambiguous=bool(episode.row.side_effect_of),
        onset=onset,
    )


def _can_be_root(episode: Episode, t: float) -> bool:
    """Return whether an episode can open an incident.

    Normally, any strong finding can. The exception is a side effect that continues after its cause has ended. Slowness
    can do that harmlessly, for example until leaders are rebalanced, so it opens no incident. A stall does open one if
    it continues for more than `MOMENT_S`, and a SQL symptom if it is too long for an aftereffect. An app that
    is still down always has an incident.
    """
    finding = episode.finding
    if not episode.is_remainder or episode.strength is not EvidenceStrength.SHARED_EFFECT:
        return finding.is_strong
    if finding.symptom is Symptom.APP_DOWN:
        return finding.active or episode.end - finding.onset > MOMENT_S
    if finding.symptom.has(Trait.SQL):
        return min(episode.end, t) - finding.onset > AFTERMATH_S
    return finding.symptom.has(Trait.STALL) and min(episode.end, t) - finding.onset > MOMENT_S


def _choose_cause(episode: Episode, causes: Iterable[Cause], t: float) -> tuple[Relation, Cause | None]:
    """Return the cause that best explains an episode, preceded by their relation."""
    relation_by_cause = {cause: evaluate_episode(episode, cause, t) for cause in dict.fromkeys(causes)}
    candidates = [cause for cause, relation in relation_by_cause.items() if relation is not Relation.NO_MATCH]
    if not candidates:
        return Relation.NO_MATCH, None
    best = min(candidates, key=lambda cause: _rank_cause(cause, episode, relation_by_cause[cause]))
    return relation_by_cause[best], best


def _rank_cause(cause: Cause, episode: Episode, relation: Relation) -> _CauseRank:
    root = cause.root
    later_s = root.finding.onset - episode.finding.onset
    # A long slack means that the cause may be older than it looks, which brings it no closer to a later episode.
    is_apart = abs(later_s) > root.row.timing.slack_s or later_s < -SHORT_S
    # A cause known only from client symptoms must not outrank a cause with a known component.
    is_vague = not cause.components and root.strength is EvidenceStrength.SHARED_EFFECT
    is_own_fact = cause.is_reported and episode.finding.component in cause.components
    return _CauseRank(
        is_later=later_s > MOMENT_S and not episode.is_remainder,
        lacks_own_fact=not is_own_fact or relation is Relation.AFTERMATH,
        relation=max(relation, Relation.EFFECT) if is_vague else relation,
        is_elsewhere=episode.finding.component not in cause.components,
        is_apart=is_apart,
        is_on_pd=not is_apart and root.role is Role.PD,
        distance_s=abs(later_s),
    )
