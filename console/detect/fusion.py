"""Fusion of findings into incidents: one incident per cause, however many vantage points see it.

Witnesses report late, and learn only afterwards when a symptom ended. So recent findings are placed anew with all that
is known, facts first, by the rules of `fusion_rules.py`. An incident keeps its id through that, and older findings stay
where they are.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import replace

from console.model.cluster_level import STALL_SYMPTOMS
from console.model.component import Role
from console.model.incident import Finding, Incident, Vantage
from console.tikv.names import guess_role

from .cause import SHORT_S, Cause, Episode, Identity
from .fusion_rules import Ruling, judge_episode
from .ledger import FindingKey
from .symptoms import MOMENT_S, ORDERLY_ENDS, Standing

REVIEW_S = 90.0  # longer than any rule looks back
MAX_PAUSE_S = 0.25  # between two placements without a new finding
EPISODES_PER_S = 2000  # that are placed at most, when much of a large cluster fails
MAX_RIVALS = 8  # the newest causes, which an episode of another component is compared with
ROLLING_PAUSE_S = 180.0  # from the return of one component to the stop of the next, in one rolling restart

RoleOf = Callable[[str], Role]


class Fusion:
    """The incidents of a session. Deterministic: the same findings in the same order give the same incidents."""

    def __init__(self) -> None:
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

    def update_incidents(self, t: float, changed: list[Finding], role: RoleOf = guess_role) -> bool:
        """Take in the findings that changed until `t`, and return whether an incident changed.

        `role`: the role of a component, as it is known now.
        """
        for finding in changed:
            self._take_finding(finding, role)
        self._has_news = self._has_news or bool(changed)
        work_s = (len(self._recent) + len(self._causes)) / EPISODES_PER_S
        if not work_s or t - self._placed_at < (
            work_s if work_s > MAX_PAUSE_S else 0 if self._has_news else MAX_PAUSE_S
        ):
            return False
        self._placed_at = t
        self._has_news = False
        before = self._causes
        self._place_episodes(t)
        has_changed = self._pass_on_identities(before, t)
        has_changed |= self._update_causes(t, role)
        self._retire_old(t)
        return has_changed

    def _take_finding(self, finding: Finding, role: RoleOf) -> None:
        episode = self._active.pop(finding.key, None)
        if episode is None:
            episode = Episode(finding, None if finding.component is None else role(finding.component))
            self._recent.append(episode)
        elif episode.is_rest:
            finding = replace(finding, onset=episode.finding.onset, seen=episode.finding.seen)
        episode.finding = finding
        if finding.active:
            self._active[finding.key] = episode

    def _place_episodes(self, t: float) -> None:
        """Give each recent episode to the cause that explains it best, or let it found one."""
        recent = set(self._recent)
        self._recent = [e for e in self._recent if e.end >= e.finding.onset]  # the others were withdrawn
        self._causes = [cause for cause in self._causes if cause.founder not in recent]
        by_component: dict[str | None, list[Cause]] = defaultdict(list)
        for cause in self._causes:
            cause.keep_episodes([e for e in cause.episodes if e not in recent], t - 2 * REVIEW_S)
            for component in cause.components:
                by_component[component].append(cause)
        for episode in sorted(self._recent, key=_rank_episode):
            name = episode.finding.component
            ruling, found = _choose_cause(episode, (*by_component[name], *self._causes[-MAX_RIVALS:]), t)
            if found is None and _can_found(episode):
                ruling = Ruling.OWN
                found = Cause(episode)
                self._causes.append(found)
            episode.cause = None
            episode.is_own = ruling is Ruling.OWN
            episode.is_aftermath = ruling is Ruling.AFTERMATH
            if found is not None:
                if episode.is_own and name is not None and name not in found.components:
                    by_component[name].append(found)
                found.add_episode(episode)

    def _pass_on_identities(self, before: list[Cause], t: float) -> bool:
        """Give each identity to the cause that now holds its founder. Return whether two incidents have become one."""
        has_merged = False
        for old in sorted(
            before, key=lambda cause: cause.founder.cause is None or cause.founder.cause.founder is not cause.founder
        ):
            heir = old.founder.cause if old.founder.end >= old.founder.finding.onset else None
            if heir is not None and heir.identity in (None, old.identity):
                heir.identity = old.identity
            elif old.identity is not None:
                has_merged |= self._incidents.pop(old.identity.id, None) is not None
        self._causes.sort(key=lambda cause: cause.founder.finding.onset)
        for cause in self._causes:
            if cause.identity is None:
                self._count += 1
                cause.identity = Identity(f"i{self._count}", t)
        return has_merged

    def _update_causes(self, t: float, role: RoleOf) -> bool:
        """Bring times and incidents up to date, and return whether an incident changed."""
        has_changed = False
        next_onset: dict[str | None, float] = {}  # by component: the beginning of its next cause
        successors: dict[Cause, float] = {}
        for cause in reversed(self._causes):
            successor = min((next_onset.get(name, math.inf) for name in cause.components), default=math.inf)
            successors[cause] = successor if cause.find_end() <= successor else math.inf
            next_onset.update(dict.fromkeys(cause.components, cause.founder.finding.onset))
        for cause in self._causes:
            identity = cause.identity
            assert identity is not None
            self._cut_episodes(cause, min(cause.until, successors[cause]), t)
            self._cut_episodes(cause, successors[cause], t)
            identity.sure = identity.sure or cause.is_certain(t)
            if identity.ended is None or cause.find_end() > identity.ended:
                ended = min(cause.find_recovery(t) or math.inf, successors[cause])
                identity.ended = None if ended == math.inf else ended
            if cause.is_stated and not identity.restarted_before and cause.founder.finding.fault in ORDERLY_ENDS:
                identity.restarted_before = self._find_restarts_before(identity.id, cause, role)
            incident = cause.build_incident(identity, t)
            if incident != self._incidents.get(identity.id):
                self._incidents[identity.id] = incident
                has_changed = True
        return has_changed

    def _cut_episodes(self, cause: Cause, end: float, t: float) -> None:
        """Cut the episodes that outlast a cause: their rest is placed anew, as aftermath or under another cause."""
        for episode in cause.episodes:
            finding = episode.finding
            if finding.onset < end < min(episode.end, t):
                rest = Episode(replace(finding, onset=end, seen=max(end, finding.seen)), episode.role, is_rest=True)
                episode.finding = replace(finding, cleared=end)
                self._has_news = True
                self._recent.append(rest)
                if finding.active:
                    self._active[finding.key] = rest

    def _find_restarts_before(self, own_id: str, cause: Cause, role: RoleOf) -> tuple[str, ...]:
        """Return the components of the rolling restart that this stop continues: the incident just before was an
        orderly stop of another component of the same role, which had come back."""
        onset = cause.founder.finding.onset
        earlier = (i for i in reversed(self._incidents.values()) if i.id != own_id and i.sure and i.began < onset)
        last = next(earlier, None)
        if last is None or last.cause_ended is None or not 0 <= onset - last.cause_ended <= ROLLING_PAUSE_S:
            return ()
        restarted = (*last.restarted_before, *last.components)
        is_orderly = bool(last.facts) and all(f.fault in ORDERLY_ENDS for f in last.facts)
        is_next = cause.components.isdisjoint(restarted) and all(role(c) is cause.founder.role for c in restarted)
        return restarted if is_orderly and is_next else ()

    def _retire_old(self, t: float) -> None:
        """Leave old episodes where they are, and forget the causes that nothing can join any more."""
        oldest = t - REVIEW_S
        self._recent = [
            e for e in self._recent if max(e.finding.seen, (e.cause.founder if e.cause else e).finding.seen) >= oldest
        ]
        self._causes = [cause for cause in self._causes if cause.until >= oldest - REVIEW_S]


def _rank_episode(episode: Episode) -> tuple[Standing, tuple[bool, ...], bool, float]:
    """Return the order of placement. Among equals the clients, who feel every cause, come after the components, though
    before a slowness that was over too soon to count. Then a symptom with only one kind of cause comes first, and then
    the earliest; one that is dated by a period has to be earlier by more than that."""
    finding = episode.finding
    timing = episode.row.timing
    is_blip = episode.standing is Standing.SPREAD and episode.end - finding.seen < timing.needs_s
    turn = is_blip and finding.component is not None, finding.component is None, finding.vantage is Vantage.WORKLOAD
    onset = finding.onset + (0.0 if timing.is_exact else SHORT_S)
    return episode.standing, turn, bool(episode.row.follows), onset


def _can_found(episode: Episode) -> bool:
    """Return whether an episode may open an incident. Slowness may outlast a cause for reasons of its own, such as
    leaders that have not spread again; a stall has no such reason."""
    is_slowness = episode.standing is Standing.SPREAD and episode.finding.symptom not in STALL_SYMPTOMS
    return episode.finding.alone and not (episode.is_rest and is_slowness)


def _choose_cause(episode: Episode, causes: Iterable[Cause], t: float) -> tuple[Ruling, Cause | None]:
    """Return the cause of an episode with its ruling. A cause that had begun by then comes first, then the best
    ruling, the same component, one that may have begun with the episode, a store before PD, and the nearest start."""
    finding = episode.finding
    rulings = {cause: judge_episode(episode, cause, t) for cause in dict.fromkeys(causes)}

    def rank_cause(cause: Cause) -> tuple[bool, Ruling, bool, bool, bool, float]:
        first = cause.founder
        is_elsewhere = finding.component not in cause.components
        later_s = first.finding.onset - finding.onset
        is_later = later_s > MOMENT_S and not episode.is_rest
        is_apart = abs(later_s) > first.row.timing.slack_s
        return is_later, rulings[cause], is_elsewhere, is_apart, not is_apart and first.role is Role.PD, abs(later_s)

    best = min((cause for cause in rulings if rulings[cause] is not Ruling.SPLIT), key=rank_cause, default=None)
    return (Ruling.SPLIT, None) if best is None else (rulings[best], best)
