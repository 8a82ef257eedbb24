"""Rules that decide whether an episode belongs to a cause. The first rule that does not return None wins.

`join_*` rules attach the episode to the cause, and `reject_*` rules exclude the cause. `cause.py` defines the terms.
"""

from collections.abc import Callable
from enum import IntEnum, auto

from console.model.incidents.incident import PRESENT_AT_START_S
from console.model.servers.domains import find_failed_domain
from console.model.vocabulary import FaultType, Symptom, Trait, list_symptoms

from .cause import LOOP_GAP_S, SHORT_S, STARTING_SYMPTOMS, Cause, Episode
from .symptoms import (
    DIRECT_OR_STRONGER,
    MOMENT_S,
    ORDERLY_ENDS,
    SHARED_OR_WEAKER,
    SYMPTOMS,
    EvidenceStrength,
    Kind,
    Signal,
    is_own_exit,
)

# Aftereffects end within these times, for continuing and new symptoms. Longer ones have another cause.
AFTERMATH_S = 25.0
NEW_AFTERMATH_S = 12.0
MAX_MILD_DELAY_MS = 500.0
MAX_DELAYS_PER_STATEMENT = 100  # its own requests, and those of the statements that it queues behind
DOMAIN_SPREAD_S = 5.0  # maximum onset difference between servers in one zone or host
MAX_CRASH_LOOP_GAP_S = 60.0  # maximum time from a start to the next exit in a crash loop
MAX_GAP_S = max(MAX_CRASH_LOOP_GAP_S, LOOP_GAP_S, *(row.timing.late_s for row in SYMPTOMS.values()))  # of any rule
# Gaps allowed while a cause continues. Clients log errors in bursts, and some requests survive packet loss.
_PAUSE_S_BY_SIGNALS = {(Signal.CLIENT, Signal.CLIENT): SHORT_S, (Signal.TIMEOUT, Signal.TIMEOUT): MOMENT_S}


class Relation(IntEnum):
    """How an episode relates to a cause. If several causes match, the lowest value wins."""

    OWN = auto()  # direct evidence of the cause
    EFFECT = auto()
    AFTERMATH = auto()
    NO_MATCH = auto()  # belongs to another cause


def join_same_moment(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Join components of one role that fail at the same time and in the same way."""
    finding = episode.finding
    root = cause.root
    is_outage = episode.strength in DIRECT_OR_STRONGER and episode.row.indicates is Kind.OUTAGE
    if not is_outage or episode.is_remainder or finding.component in cause.components:
        return None
    is_alike = finding.symptom is root.finding.symptom and episode.role is root.role
    is_simultaneous = abs(finding.onset - root.finding.onset) <= MOMENT_S and cause.evidence_end > finding.onset
    return Relation.OWN if is_alike and is_simultaneous else None


def join_same_domain(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Join servers of any role in one zone or host that fail at the same time and in the same way."""
    finding = episode.finding
    root = cause.root
    if finding.component in cause.components or episode.is_remainder or episode.strength not in DIRECT_OR_STRONGER:
        return None
    if not cause.components:
        return None
    is_alike = finding.fault is root.finding.fault and bool(episode.row.indicates & root.row.indicates)
    is_simultaneous = abs(finding.onset - root.finding.onset) <= DOMAIN_SPREAD_S and cause.evidence_end > finding.onset
    is_colocated = any(domain.servers >= cause.components for domain in episode.domains)
    return Relation.OWN if is_alike and is_simultaneous and is_colocated else None


def join_rest_of_domain(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Join a server that shows a network problem later than most of its zone or host.

    Its onset is only an estimate, and an earlier fault on the server can mask the start of the problem.
    """
    finding = episode.finding
    if cause.is_reported or finding.component in cause.components or finding.is_fact:
        return None
    is_alike = Kind.PATH in episode.row.indicates & cause.root.row.indicates and episode.strength in DIRECT_OR_STRONGER
    is_during = cause.root.finding.onset <= finding.onset < cause.evidence_end
    if is_alike and is_during and find_failed_domain(episode.domains, cause.components) is not None:
        return Relation.OWN
    return None


def join_announced_exit(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Join an exit with its stop request, the memory limit that caused it, or other reports of the same exit."""
    finding = episode.finding
    if not finding.symptom.has(Trait.PROCESS_END):
        return None
    announcing_symptoms = [Symptom.STOPPING, *list_symptoms(Trait.PROCESS_END)]
    if finding.fault is FaultType.MEMORY:
        announcing_symptoms.append(Symptom.MEMORY_LIMITED)
    for earlier in cause.own:
        is_concurrent = earlier.finding.component == finding.component and earlier.end >= finding.onset
        if is_concurrent and earlier.finding.symptom in announcing_symptoms and earlier.finding.key != finding.key:
            return Relation.OWN
    return None


def join_crash_loop(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Join repeated exits into one crash loop if the process was restarted immediately or crashed again."""
    finding = episode.finding
    if finding.symptom is not Symptom.EXITED or finding.fault in ORDERLY_ENDS:
        return None
    exits = [
        own
        for own in cause.own
        if own.finding.symptom.has(Trait.PROCESS_END) and own.finding.component == finding.component
    ]
    if not exits:
        return None

    last_exit = exits[-1]
    if last_exit.finding.fault in ORDERLY_ENDS or finding.onset - last_exit.end > MAX_CRASH_LOOP_GAP_S:
        return None
    is_crash = finding.fault is FaultType.CRASH
    was_crash = last_exit.finding.fault is FaultType.CRASH
    if is_crash != was_crash:
        return None  # a kill and a crash are separate causes
    was_auto_restarted = last_exit.is_short or any(each.finding.symptom is Symptom.RESTARTING for each in exits)
    return Relation.OWN if was_auto_restarted or is_own_exit(finding) else None


def reject_stronger(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Keep an episode out of a cause if it is stronger evidence than the cause's first episode, its root.

    A fact reported by the platform or PD is always kept out, unless an earlier rule has already joined it.
    """
    # Stronger evidence has a lower value.
    is_stronger = episode.strength is EvidenceStrength.FACT or episode.strength < cause.root.strength
    return Relation.NO_MATCH if is_stronger else None


def reject_unrelated(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Reject symptoms that this kind of cause cannot produce, or that are on components it cannot affect."""
    row = episode.row
    if _can_affect(cause, episode) and cause.kinds & (row.indicates | row.side_effect_of):
        return None
    return Relation.NO_MATCH


def _can_affect(cause: Cause, episode: Episode) -> bool:
    name = episode.finding.component
    if name is None or name in cause.components:  # any cause can affect clients
        return True
    if not cause.components:  # load affects all stores
        return episode.strength in SHARED_OR_WEAKER or cause.root.strength is EvidenceStrength.LOAD
    # The episode is on another component. The type of symptom decides, even if this finding is weak.
    symptom_strength = episode.row.strength
    if symptom_strength is EvidenceStrength.SHARED_EFFECT:
        return episode.role in cause.roles
    if symptom_strength in DIRECT_OR_STRONGER:
        return False  # that component has its own problem
    return any(each.finding.is_strong and each.finding.component == name for each in cause.episodes)


def reject_too_mild(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Keep failing SQL clients out of a cause that only delays a server by milliseconds."""
    if not episode.finding.symptom.has(Trait.SQL) or not cause.components or cause.is_reported:
        return None
    findings = [each.finding for each in cause.episodes if each.finding.is_strong and each.finding.component]
    limit_ms = MAX_MILD_DELAY_MS
    if episode.finding.symptom is Symptom.SQL_STUCK:
        limit_ms = min(limit_ms, (episode.finding.value or 0.0) / MAX_DELAYS_PER_STATEMENT)
    is_mild = all(each.symptom.has(Trait.DELAY) and (each.value or 0.0) < limit_ms for each in findings)
    return Relation.NO_MATCH if is_mild else None


def reject_own_errors(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Keep an app that fails because of its own account or schema out of a cause on a server."""
    has_own_error = episode.finding.symptom is Symptom.APP_DOWN and episode.finding.value is not None
    return Relation.NO_MATCH if has_own_error and cause.components else None


def reject_earlier(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Keep an episode out of a cause if it began before that cause.

    An exception is made for a remainder, which is the part of an episode that continued after an earlier cause ended.
    """
    root = cause.root
    early_s = root.finding.onset - episode.finding.onset
    if episode.is_remainder:
        return Relation.NO_MATCH if early_s > AFTERMATH_S or episode.end <= root.finding.onset else None

    # A cause that predates the session may be older than it looks, while PD dates a missing heartbeat exactly.
    is_start_unknown = root.finding.onset < PRESENT_AT_START_S and episode.finding.component in cause.components
    if is_start_unknown and episode.end > root.finding.onset:
        return None

    began_too_early = early_s > max(root.row.timing.slack_s, episode.row.timing.slack_s)
    if began_too_early or _was_seen_before(episode, root) or _has_ended_before(episode, root):
        return Relation.NO_MATCH
    return None


def _was_seen_before(episode: Episode, root: Episode) -> bool:
    """Return whether an episode was detected before the root episode began.

    Refused requests that continue after the root began are treated as part of the same outage, so they return False.
    """
    finding = episode.finding
    is_refusal = finding.symptom in (*STARTING_SYMPTOMS, Symptom.CLIENT_REFUSED)
    if is_refusal and episode.end > root.finding.onset:
        return False
    slack_s = root.row.timing.slack_s if finding.is_strong else 0.0
    return finding.seen < root.finding.onset - slack_s


def _has_ended_before(episode: Episode, root: Episode) -> bool:
    """Return whether an episode ended too early to belong to the root's cause."""
    timing = root.row.timing
    if timing.is_exact:
        latest_end = root.finding.onset - MOMENT_S
    elif episode.is_short:  # it may be the first cycle of an inferred cause
        latest_end = root.finding.onset - SHORT_S
    else:  # a long episode that ends around the root's onset had another cause
        latest_end = root.finding.onset + MOMENT_S
    return episode.end < latest_end - timing.unseen_s


def join_while_active(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Join a symptom that begins while the cause is active, as an effect or as direct evidence."""
    if episode.finding.onset >= cause.evidence_end:
        return None
    finding = episode.finding
    timing = episode.row.timing
    is_simultaneous = timing.is_exact and finding.onset - cause.root.finding.onset <= timing.slack_s
    fits_cause = is_simultaneous or bool(episode.row.indicates & cause.kinds)
    is_direct_evidence = fits_cause and _is_direct_evidence(episode, cause)
    is_starting = finding.symptom in STARTING_SYMPTOMS and finding.is_strong
    if is_direct_evidence or is_starting:
        return Relation.OWN
    return Relation.EFFECT


def join_next_cycle(episode: Episode, cause: Cause, _t: float) -> Relation | None:
    """Join the next cycle of an intermittent inferred cause, such as a flapping link or a queue that keeps filling."""
    finding = episode.finding
    if not _is_direct_evidence(episode, cause):
        return None
    for earlier in cause.own:
        if earlier.finding.key == finding.key and earlier.is_short and finding.onset - earlier.end <= LOOP_GAP_S:
            return Relation.OWN

    is_brief = cause.evidence_end - cause.root.finding.onset <= SHORT_S
    signals = (cause.root.row.signal, episode.row.signal)
    max_pause_s = SHORT_S if is_brief else _PAUSE_S_BY_SIGNALS.get(signals, 0.0)
    return Relation.OWN if finding.onset - cause.evidence_end < max_pause_s else None


def join_aftermath(episode: Episode, cause: Cause, t: float) -> Relation | None:
    """Join a brief symptom that begins shortly after the cause has ended, as aftermath."""
    latest_onset = cause.evidence_end + episode.row.timing.late_s
    max_duration_s = AFTERMATH_S if episode.is_remainder else NEW_AFTERMATH_S
    is_brief = min(episode.end, t) <= latest_onset + max_duration_s
    return Relation.AFTERMATH if episode.finding.onset <= latest_onset and is_brief else None


FUSION_RULES: tuple[Callable[[Episode, Cause, float], Relation | None], ...] = (
    join_same_moment,
    join_same_domain,
    join_rest_of_domain,
    join_announced_exit,
    join_crash_loop,
    reject_stronger,
    reject_unrelated,
    reject_too_mild,
    reject_own_errors,
    reject_earlier,
    join_while_active,
    join_next_cycle,
    join_aftermath,
)


def evaluate_episode(episode: Episode, cause: Cause, t: float) -> Relation:
    """Apply the fusion rules in order, and return how an episode relates to a cause at time `t`."""
    if episode.finding.onset > cause.evidence_end + MAX_GAP_S:  # a shortcut for most pairs; no rule would join them
        return Relation.NO_MATCH
    for rule in FUSION_RULES:
        match = rule(episode, cause, t)
        if match is not None:
            return match
    return Relation.NO_MATCH


def _is_direct_evidence(episode: Episode, cause: Cause) -> bool:
    """Return whether an episode is direct evidence of an inferred cause, comparable to its root."""
    if cause.is_reported or episode.is_remainder or episode.strength is EvidenceStrength.HINT:
        return False
    root = cause.root
    is_comparable = episode.strength is root.strength or root.strength not in DIRECT_OR_STRONGER
    if not is_comparable:
        return False
    if cause.components:
        return episode.finding.component in cause.components
    return episode.finding.component is None
