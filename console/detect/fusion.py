"""Fusion of findings into incidents: one incident per cause, however many vantage points see it.

Signals report late, and learn only afterwards when a symptom ended. So recent findings are placed anew with all that
is known, facts first, by the rules of `fusion_rules.py`. An incident keeps its id through that, and older findings stay
where they are.

Example: at 10.0 s the clients stall, at 10.2 s the port of tikv1 refuses, and at 10.4 s the engine reports that tikv1
exited at 9.9 s. The stall is first the root of a cause, which becomes the incident `i1`. Once the exit is known, it is
placed first, because it is a fact, and is the root of a cause that explains the other two. That cause now holds the
former root, so it takes over the id `i1`.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from console.model.component import Role
from console.model.domains import Domain
from console.model.incident import Finding, Incident, Vantage
from console.model.vocabulary import Trait
from console.tikv.names import guess_role
from console.util.structs import replace

from .cause import SHORT_S, Cause, Episode, Identity
from .fusion_rules import MatchRule, evaluate_episode
from .ledger import FindingKey
from .symptoms import MOMENT_S, ORDERLY_ENDS, EvidenceStrength

REVIEW_S = 90.0  # longer than any rule looks back
MAX_PAUSE_S = 0.25  # between two placements without a new finding
EPISODES_PER_S = 2000  # that are placed at most, when much of a large cluster fails
MAX_RIVALS = 8  # the newest causes, which an episode of another component is compared with
ROLLING_PAUSE_S = 180.0  # from the return of one component to the stop of the next, in one rolling restart

RoleOf = Callable[[str], Role]


class Fusion:
    """The incidents of a session. Deterministic: the same findings in the same order give the same incidents."""

    def __init__(self) -> None:
        self.domains: Sequence[Domain] = ()  # the cluster's current zones and hosts
        self._incidents: dict[str, Incident] = {}
        self._causes: list[Cause] = []  # those that may still change
        self._recent: list[Episode] = []
        self._active: dict[FindingKey, Episode] = {}
        self._count = 0
        self._placed_at = -math.inf
        self._has_news = False

    @property
    def incidents(self) -> tuple[Incident, ...]:
        """All of the session, oldest first."""
        return tuple(self._incidents.values())

    def update_incidents(self, t: float, changed_findings: list[Finding], role: RoleOf = guess_role) -> bool:
        """Take in the findings that changed until `t`, and return whether an incident changed.

        After each step this holds:

        1. `_take_finding`: each active finding has exactly one open episode.
        2. `_place_episodes`: each recent episode belongs to one cause, or to none if it is too weak to be a root.
        3. `_pass_on_identities`: each cause has an identity of its own, and causes are in the order of their onsets.
        4. `_update_causes`: no episode outlasts the onset of its cause's successor, and each cause has its incident.
        5. `_retire_old`: only episodes of the last `REVIEW_S` can still move to another cause.

        Args:
            role: The role of a component, as it is known now.
        """
        for finding in changed_findings:
            self._take_finding(finding, role)
        self._has_news = self._has_news or bool(changed_findings)
        if not self._is_placing_due(t):
            return False
        self._placed_at = t
        self._has_news = False
        before = self._causes
        self._place_episodes(t)
        has_changed = self._pass_on_identities(before, t)
        has_changed |= self._update_causes(t, role)
        self._retire_old(t)
        return has_changed

    def _is_placing_due(self, t: float) -> bool:
        """Return whether to place the episodes now: at once after news, unless that would take most of the time."""
        work_s = (len(self._recent) + len(self._causes)) / EPISODES_PER_S
        if not work_s:
            return False
        pause_s = t - self._placed_at
        if work_s > MAX_PAUSE_S:
            return pause_s >= work_s
        return self._has_news or pause_s >= MAX_PAUSE_S

    def _take_finding(self, finding: Finding, role: RoleOf) -> None:
        episode = self._active.pop(finding.key, None)
        if episode is None:
            episode = Episode(finding, None if finding.component is None else role(finding.component))
            episode.domains = tuple(domain for domain in self.domains if finding.component in domain.servers)
            self._recent.append(episode)
        elif episode.is_rest:
            finding = replace(finding, onset=episode.finding.onset, seen=episode.finding.seen)
        episode.finding = finding
        if finding.active:
            self._active[finding.key] = episode

    def _place_episodes(self, t: float) -> None:
        """Give each recent episode to the cause that explains it best, or let it found one."""
        recent = set(self._recent)
        self._recent = [episode for episode in self._recent if not episode.is_withdrawn]
        self._causes = [cause for cause in self._causes if cause.root not in recent]
        by_component: dict[str | None, list[Cause]] = defaultdict(list)
        for cause in self._causes:
            cause.keep_episodes([e for e in cause.episodes if e not in recent], t - 2 * REVIEW_S)
            for component in cause.components:
                by_component[component].append(cause)
        for episode in sorted(self._recent, key=_rank_episode):
            name = episode.finding.component
            matched_rule, new_cause = _choose_cause(episode, (*by_component[name], *self._causes[-MAX_RIVALS:]), t)
            if new_cause is None and _can_be_root(episode, t):
                matched_rule = MatchRule.OWN
                new_cause = Cause(episode)
                self._causes.append(new_cause)
            episode.cause = None
            episode.is_own = matched_rule is MatchRule.OWN
            episode.is_aftermath = matched_rule is MatchRule.AFTERMATH
            if new_cause is not None:
                if episode.is_own and name is not None and name not in new_cause.components:
                    by_component[name].append(new_cause)
                new_cause.add_episode(episode)

    def _pass_on_identities(self, old_causes: list[Cause], t: float) -> bool:
        """Give each identity to the cause that now holds its root. Return whether two incidents have become one."""
        has_merged = False
        # A cause that is still founded by the same episode comes first, so that it keeps its own id in a merger.
        for old_cause in sorted(old_causes, key=_has_lost_root):
            successor = None if old_cause.root.is_withdrawn else old_cause.root.cause
            if successor is not None and successor.identity in (None, old_cause.identity):
                successor.identity = old_cause.identity
            elif old_cause.identity is not None:
                has_merged |= self._incidents.pop(old_cause.identity.id, None) is not None
        self._causes.sort(key=lambda cause: cause.root.finding.onset)
        for cause in self._causes:
            if cause.identity is None:
                self._count += 1
                cause.identity = Identity(f"i{self._count}", t)
        return has_merged

    def _update_causes(self, t: float, role: RoleOf) -> bool:
        """Bring times and incidents up to date, and return whether an incident changed."""
        has_changed = False
        successors = self._find_successors()
        for cause in self._causes:
            identity = cause.identity
            assert identity is not None
            # The first cut parts the cause's own time from its aftermath. An episode that began only in the aftermath
            # escapes that cut, so the second one ends it where the next cause begins.
            self._cut_episodes(cause, min(cause.until, successors[cause]), t)
            self._cut_episodes(cause, successors[cause], t)
            identity.sure = identity.sure or cause.is_certain(t)
            if identity.ended is None or cause.find_end() > identity.ended:
                ended_at = min(cause.find_recovery(t) or math.inf, successors[cause])
                identity.ended = None if ended_at == math.inf else ended_at
            if cause.is_stated and not identity.restarted_before and cause.root.finding.fault in ORDERLY_ENDS:
                identity.restarted_before = self._find_restarts_before(identity.id, cause, role)
            incident = cause.build_incident(identity, t)
            if incident != self._incidents.get(identity.id):
                self._incidents[identity.id] = incident
                has_changed = True
        return has_changed

    def _find_successors(self) -> dict[Cause, float]:
        """Return for each cause when the next cause on one of its components began; infinite if the two overlap."""
        next_onset_by_component: dict[str | None, float] = {}
        successors: dict[Cause, float] = {}
        for cause in reversed(self._causes):
            onsets = (next_onset_by_component.get(name, math.inf) for name in cause.components)
            next_onset = min(onsets, default=math.inf)
            successors[cause] = next_onset if cause.find_end() <= next_onset else math.inf
            next_onset_by_component.update(dict.fromkeys(cause.components, cause.root.finding.onset))
        return successors

    def _cut_episodes(self, cause: Cause, end: float, t: float) -> None:
        """Cut the episodes that outlast a cause: their rest is placed anew, as aftermath or under another cause."""
        for episode in cause.episodes:
            finding = episode.finding
            if finding.onset < end < min(episode.end, t):
                remainder = Episode(
                    replace(finding, onset=end, seen=max(end, finding.seen)), episode.role, is_rest=True
                )
                episode.finding = replace(finding, cleared=end)
                self._has_news = True
                self._recent.append(remainder)
                if finding.active:
                    self._active[finding.key] = remainder

    def _find_restarts_before(self, own_id: str, cause: Cause, role: RoleOf) -> tuple[str, ...]:
        """Return the components of the rolling restart that this stop continues.

        It continues one if the incident just before was an orderly stop of another component of the same role, which
        had come back.
        """
        onset = cause.root.finding.onset
        earlier_incidents = (
            i for i in reversed(self._incidents.values()) if i.id != own_id and i.sure and i.began < onset
        )
        last = next(earlier_incidents, None)
        if last is None or last.cause_ended is None or not 0 <= onset - last.cause_ended <= ROLLING_PAUSE_S:
            return ()
        restarted_components = (*last.restarted_before, *last.components)
        is_orderly = bool(last.facts) and all(f.fault in ORDERLY_ENDS for f in last.facts)
        is_next = cause.components.isdisjoint(restarted_components) and all(
            role(c) is cause.root.role for c in restarted_components
        )
        return restarted_components if is_orderly and is_next else ()

    def _retire_old(self, t: float) -> None:
        """Leave old episodes where they are, and forget the causes that nothing can join any more."""
        oldest = t - REVIEW_S
        self._recent = [episode for episode in self._recent if _find_review_start(episode) >= oldest]
        self._causes = [cause for cause in self._causes if cause.until >= oldest - REVIEW_S]


class _EpisodeRank(NamedTuple):
    """The order in which episodes are placed. The first episode of a cause becomes its root."""

    strength: EvidenceStrength
    is_component_blip: bool  # a component's slowness that was over too soon to count comes even after the clients
    has_no_component: bool  # the clients feel every cause, so they come after the components
    is_of_workload: bool
    is_ambiguous: bool  # a symptom with only one kind of cause comes first
    onset: float


class _CauseRank(NamedTuple):
    """The order in which causes are offered an episode."""

    is_later: bool  # a cause that had begun by then comes first
    ruling: MatchRule
    is_elsewhere: bool  # on another component
    is_apart: bool  # it cannot have begun together with the episode
    is_of_pd: bool  # of two causes that began with the episode, a store's comes before PD's
    distance_s: float  # between the two onsets


def _has_lost_root(cause: Cause) -> bool:
    """Return whether the root of a cause now belongs to no cause, or to one that another episode has founded."""
    successor = cause.root.cause
    return successor is None or successor.root is not cause.root


def _find_review_start(episode: Episode) -> float:
    """Return when the episode or the root of its cause was first seen, whichever is later."""
    root = episode.cause.root if episode.cause else episode
    return max(episode.finding.seen, root.finding.seen)


def _rank_episode(episode: Episode) -> _EpisodeRank:
    finding = episode.finding
    timing = episode.row.timing
    is_blip = episode.strength is EvidenceStrength.SPREAD and episode.end - finding.seen < timing.needs_s
    # An onset that is dated by a period has to be earlier by more than that period.
    onset = finding.onset if timing.is_exact else finding.onset + SHORT_S
    return _EpisodeRank(
        strength=episode.strength,
        is_component_blip=is_blip and finding.component is not None,
        has_no_component=finding.component is None,
        is_of_workload=finding.vantage is Vantage.WORKLOAD,
        is_ambiguous=bool(episode.row.follows),
        onset=onset,
    )


def _can_be_root(episode: Episode, t: float) -> bool:
    """Return whether an episode may open an incident.

    Slowness may outlast a cause for reasons of its own, such as leaders that have not spread again. A stall has no
    such reason, so it opens an incident once it has outlasted its cause by more than signals differ in their timing.
    """
    finding = episode.finding
    if not episode.is_rest or episode.strength is not EvidenceStrength.SPREAD:
        return finding.alone
    return finding.symptom.has(Trait.STALL) and min(episode.end, t) - finding.onset > MOMENT_S


def _choose_cause(episode: Episode, causes: Iterable[Cause], t: float) -> tuple[MatchRule, Cause | None]:
    """Return the cause that explains an episode best, with its ruling."""
    rulings = {cause: evaluate_episode(episode, cause, t) for cause in dict.fromkeys(causes)}
    candidates = [cause for cause, rule in rulings.items() if rule is not MatchRule.SPLIT]
    if not candidates:
        return MatchRule.SPLIT, None
    best = min(candidates, key=lambda cause: _rank_cause(cause, episode, rulings[cause]))
    return rulings[best], best


def _rank_cause(cause: Cause, episode: Episode, rule: MatchRule) -> _CauseRank:
    root = cause.root
    later_s = root.finding.onset - episode.finding.onset
    is_apart = abs(later_s) > root.row.timing.slack_s
    # A cause that is known only from client symptoms has no better claim to the next one than a known cause has.
    is_vague = not cause.components and root.strength is EvidenceStrength.SPREAD
    return _CauseRank(
        is_later=later_s > MOMENT_S and not episode.is_rest,
        ruling=max(rule, MatchRule.EFFECT) if is_vague else rule,
        is_elsewhere=episode.finding.component not in cause.components,
        is_apart=is_apart,
        is_of_pd=not is_apart and root.role is Role.PD,
        distance_s=abs(later_s),
    )
