"""The guard: safety rules that a request must pass before anything is injected.

Every rule fails closed. The guard performs no I/O: `find_refusal` takes a `GuardInput` and returns the first refusal,
or None.
"""

import math
from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct, field

from console.model.cluster import Cluster, is_instance_source
from console.model.component import VOTING_ROLES, Role, format_names
from console.model.fault import Availability, Fault, Injection, Refusal, Target, TransientRefusal, UnansweredPreflight
from console.model.fault_types import BACKGROUND_KINDS, FAULTS
from console.model.health.cluster_level import is_cluster_unreachable
from console.model.health.health_problems import describe_unlisted, list_unlisted
from console.model.health.membership import is_in_other_cluster
from console.model.health.quorum import QuorumLoss, Quorums, build_quorums
from console.model.injections.refusal_code import RefusalCode
from console.model.labs.lab_check import ForeignFault
from console.model.servers.domains import format_domain
from console.model.servers.placement import Placement, RegionPeers
from console.monitor.observe.instance_facts import ALLOW_LABEL, ENVIRONMENT_LABEL, MISSING_PERMISSION, InstanceFacts
from console.util.formatting import pluralize
from console.util.structs import replace

MAX_DURATION_S = 600.0
MIN_DURATION_S = 1.0
MAX_MISSED_PERIODS = 3
DEFAULT_PERIOD_S = 2.0
LATE_ANSWER_S = 2.0  # extra time allowed for a response that is still in flight


class ForeignRisk(Struct, frozen=True):
    """A server that counts as lost because of a fault from another data directory."""

    service: str  # empty if this console does not list the server
    fault: ForeignFault


class GuardInput(Struct, frozen=True):
    """A request and the state of the cluster, as the guard's rules evaluate them."""

    fault: Fault
    params: Mapping[str, float]
    duration_s: float
    targets: Sequence[InstanceFacts]  # the instances that the selector matched
    selector: str
    instances: Sequence[InstanceFacts]  # all instances in the project
    cluster: Cluster
    live: Sequence[Injection]
    availability: Availability
    limit: int = 1  # the blast radius: the maximum number of concurrent targets
    read_only: str = ""  # the reason, if this console is read-only
    disarmed: str = ""  # the reason, if injecting is disarmed
    unwritable: str = ""  # the reason, if the journal cannot be written
    allow_quorum_loss: bool = False
    missing_permission: str = MISSING_PERMISSION
    placement: Placement = field(default_factory=Placement)
    peers: RegionPeers = field(default_factory=RegionPeers)  # read only if the fault makes a store unavailable
    now: float = 0.0  # on the session's clock
    far_side: Sequence[InstanceFacts] = ()  # the other side of a two-sided partition
    domain: str = ""  # the host or zone that the selector resolved to, such as `zone:b`
    exceed_limit: bool = False  # the user confirmed that this fault may exceed the limit
    alongside: tuple[str, ...] = ()  # the faulted components that the confirmation covers
    specs: Mapping[str, Fault] = field(default_factory=dict)  # the platform's fault types; by default, the catalog's
    foreign_conflict: str = ""  # describes a conflicting fault from another data directory
    foreign_risks: Sequence[ForeignRisk] = ()
    silent: Sequence[str] = ()  # voters that have not responded to their latest probe, but are not yet unreachable
    extra: Mapping[str, str] = field(default_factory=dict)


def find_refusal(situation: GuardInput) -> Refusal | None:
    """Return the refusal of the first rule that fails, or None."""
    for code, rule in GUARD_RULES:
        if code is RefusalCode.BLAST_RADIUS and is_over_limit(situation) and _check_quorum(situation):
            continue  # Report the quorum loss instead, since confirming the limit would not help.
        if message := rule(situation):
            return TransientRefusal(code, message) if _lacks_response(situation, code) else Refusal(code, message)
    return None


def _lacks_response(situation: GuardInput, code: RefusalCode) -> bool:
    """Return whether a rule failed only because its input could not be read."""
    if code is RefusalCode.UNAVAILABLE:
        return isinstance(situation.availability, UnansweredPreflight)
    if code is RefusalCode.QUORUM and situation.placement.is_stale:
        placement = replace(situation.placement, doubt="")
        return not _check_quorum(replace(situation, placement=placement, peers=RegionPeers(), silent=()))
    if code is RefusalCode.QUORUM:
        return not _check_quorum(replace(situation, silent=()))
    return code is RefusalCode.STALE_MONITORING


def may_be_allowed_soon(situation: GuardInput) -> bool:
    """Return whether the request is refused only because of lagging or misplaced replicas, or a missed probe."""
    settled = replace(situation, peers=RegionPeers(), silent=())
    return find_refusal(situation) is not None and find_refusal(settled) is None


def depends_on_quorum(situation: GuardInput) -> bool:
    """Return whether the request takes away a voter, and is allowed only because the others keep quorum."""
    has_voter = any(target.role in VOTING_ROLES for target in situation.targets)
    return has_voter and situation.fault.risks_target(situation.params) and not situation.allow_quorum_loss


def describe_disarmed(reason: str) -> str:
    """Return the refusal message for a disarmed console, including how to arm it.

    The reason comes last because the UI truncates long messages.
    """
    return f"the console is disarmed; press A or run `chaos-console arm REASON` (cause: {reason})"


def _check_read_only(situation: GuardInput) -> str | None:
    return f"this console is read-only: {situation.read_only}" if situation.read_only else None


def _check_armed(situation: GuardInput) -> str | None:
    return describe_disarmed(situation.disarmed) if situation.disarmed else None


def _check_journal_writable(situation: GuardInput) -> str | None:
    if not situation.unwritable:
        return None
    return f"the journal is not writable ({situation.unwritable}), so a fault could not be reverted after a crash"


def _check_availability(situation: GuardInput) -> str | None:
    if situation.availability.ok:
        return None
    return f"{situation.fault.kind} is unavailable: {situation.availability.reason}"


def _check_any_target(situation: GuardInput) -> str | None:
    if situation.targets:
        return None
    candidate_names = ", ".join(c.service for c in situation.instances if c.role in situation.fault.targets)
    return f"{situation.selector!r} matches no target in this project; available: {candidate_names or 'none'}"


def describe_forbidden(instances: Sequence[InstanceFacts], targets: Sequence[InstanceFacts], missing: str) -> str:
    """Return the reason why labels forbid faults on these targets, or an empty string if faults are allowed.

    Args:
        missing: The message to use for a target that lacks the allow label.
    """
    for instance in instances:
        if instance.labels.get(ENVIRONMENT_LABEL, "").strip().lower() in ("production", "prod"):
            return f"{instance.service} is labeled {ENVIRONMENT_LABEL}=production; fault injection is forbidden"
    unlabeled = [target.service for target in targets if target.labels.get(ALLOW_LABEL, "").strip().lower() != "true"]
    if unlabeled:
        return f"{', '.join(unlabeled)}: {missing}"
    return ""


def _check_environment(situation: GuardInput) -> str | None:
    return describe_forbidden(situation.instances, (), "") or None


def _check_allow_label(situation: GuardInput) -> str | None:
    return describe_forbidden((), situation.targets, situation.missing_permission) or None


def _check_target_role(situation: GuardInput) -> str | None:
    roles = situation.fault.targets
    for target in situation.targets:
        if target.role not in roles:
            required = " or ".join(situation.fault.target_words)
            return f"{situation.fault.kind} requires a {required}; {target.service} is a {target.role.value}"

    for target in situation.targets:
        if target.running and is_in_other_cluster(situation.cluster, target.service):
            return f"{target.service} is not a cluster member: PD does not list it"

    if situation.fault.majority:
        group = [
            c for c in situation.instances if c.role in roles and not is_in_other_cluster(situation.cluster, c.service)
        ]
        majority = len(group) // 2 + 1
        if len(situation.targets) < majority:
            return f"{situation.fault.kind} requires {majority} of {len(group)} targets; use the selector 'majority'"
    return None


def _check_network_owner(situation: GuardInput) -> str | None:
    """Refuse a network fault in a shared network namespace.

    With host networking, the fault would affect the entire host, including SSH.
    """
    if situation.fault.family != "network":
        return None
    for target in situation.targets:
        if target.network_mode == "host":
            return f"{target.service} uses host networking: {situation.fault.kind} would affect the entire host"
        if target.network_mode.startswith("container:"):
            owner = _name_container(situation.instances, target.network_mode.removeprefix("container:"))
            return f"{target.service} shares a network namespace with {owner}: {situation.fault.kind} would affect both"
        if not target.networks:
            return f"{target.service} is not connected to any network"
    return None


def _name_container(instances: Sequence[InstanceFacts], id_or_name: str) -> str:
    """Return a container's service name, or its short ID if it is not in the project."""
    for instance in instances:
        if id_or_name in (instance.id, instance.name):
            return instance.service
    return id_or_name[:12]


def _check_parameters(situation: GuardInput) -> str | None:
    return describe_wrong_parameter(situation.fault, situation.params)


def describe_wrong_parameter(fault: Fault, given_values: Mapping[str, float]) -> str | None:
    """Return an error message for the first unknown or invalid parameter, or None."""
    parameters = {p.name: p for p in fault.params}
    for name, value in given_values.items():
        if name not in parameters:
            available = ", ".join(parameters) or "none"
            return f"{fault.kind} has no parameter {name!r} (available: {available})"
        if not math.isfinite(value):
            return f"{name} is not a number"
        if message := parameters[name].check(value):
            return message
    return None


def _check_duration(situation: GuardInput) -> str | None:
    return describe_wrong_duration(situation.duration_s)


def describe_wrong_duration(seconds: float) -> str | None:
    """Return an error message if the duration is out of range, or None."""
    if not math.isfinite(seconds) or not MIN_DURATION_S <= seconds <= MAX_DURATION_S:
        return f"duration must be {MIN_DURATION_S:g}s to {MAX_DURATION_S:g}s, got {seconds:g}s"
    return None


def _check_running(situation: GuardInput) -> str | None:
    for target in situation.targets:
        if not target.running or target.paused:
            return f"{target.service} is already {target.state_text}"
    return None


def _check_stuck_injections(situation: GuardInput) -> str | None:
    for injection in situation.live:
        if injection.state.stuck:
            return (
                f"injection {injection.id} ({injection.kind} on {injection.component}) could not be "
                f"reverted; repair its target, or run `chaos-console revert {injection.id}` to try again"
            )
    return None


def _check_conflict(situation: GuardInput) -> str | None:
    for injection in situation.live:
        if _is_in_conflict(situation, injection):
            if injection.state.undone:
                return (
                    f"{injection.component} is still being monitored: {injection.kind} "
                    f"({injection.id}) may take effect late"
                )
            return f"{injection.component} already has the fault {injection.kind} ({injection.id})"
    return situation.foreign_conflict or None


def _is_in_conflict(situation: GuardInput, injection: Injection) -> bool:
    """Return whether the request conflicts with a live injection.

    A background fault applies to the whole PD cluster, so it conflicts only with a fault of the same type.
    """
    if situation.fault.is_background or injection.kind in BACKGROUND_KINDS:
        return injection.kind == situation.fault.kind
    target_ids = {t.id for t in situation.targets}
    return any(t.container_id in target_ids for t in injection.targets)


def _list_faulted_targets(live: Sequence[Injection]) -> list[Target]:
    """Return the instances that already count against the limit."""
    targets = list[Target]()
    for injection in live:
        if not injection.state.undone and injection.kind not in BACKGROUND_KINDS:
            targets += injection.targets
    return targets


def assume_confirmed(situation: GuardInput) -> GuardInput:
    """Return the situation as if the user had allowed this fault in addition to the active ones."""
    faulted = tuple(target.service for target in _list_faulted_targets(situation.live))
    return replace(situation, exceed_limit=True, alongside=faulted)


def _is_confirmed(situation: GuardInput) -> bool:
    """A confirmation covers one server, host or zone, and lapses if a fault that the user has not seen is active."""
    is_one_place = bool(situation.domain) or len(situation.targets) == 1
    has_seen_all = all(target.service in situation.alongside for target in _list_faulted_targets(situation.live))
    return situation.exceed_limit and is_one_place and has_seen_all


def _check_blast_radius(situation: GuardInput) -> str | None:
    if situation.fault.is_background and len(situation.targets) == 1:
        return None
    faulted_ids = {target.container_id for target in _list_faulted_targets(situation.live)}
    simultaneous = list(situation.targets)[:1] if situation.fault.one_by_one else situation.targets
    total = len(faulted_ids | {target.id for target in simultaneous})
    if total <= situation.limit or _is_confirmed(situation):
        return None

    remedy = f"raise `safety.limit` to {total} in the config file"
    if situation.domain and not faulted_ids:
        size = f"{format_domain(situation.domain)} has {total} targets"
        return f"{size}; the limit is {situation.limit}: confirm with --exceed-limit, or {remedy}"

    faulted_note = f" ({len(faulted_ids)} already faulted)" if faulted_ids else ""
    if len(simultaneous) <= situation.limit or situation.domain:
        remedy = f"revert a fault, or {remedy}"
    return f"{pluralize(total, 'target')} would have a fault{faulted_note}; the limit is {situation.limit}: {remedy}"


def is_over_limit(situation: GuardInput) -> bool:
    """Return whether the request exceeds the blast radius limit, but would be allowed with `--exceed-limit`."""
    is_refused = _check_blast_radius(replace(situation, exceed_limit=False)) is not None
    return is_refused and _check_blast_radius(replace(situation, exceed_limit=True)) is None


def _check_monitoring(situation: GuardInput) -> str | None:
    if is_cluster_unreachable(situation.cluster):
        return "the cluster is unreachable from this host; fault injection requires monitoring"
    for source in situation.cluster.sources.values():
        if not is_instance_source(source.name) and source.name != "probes":
            continue
        max_age_s = MAX_MISSED_PERIODS * (source.period_s or DEFAULT_PERIOD_S) + LATE_ANSWER_S
        if source.ok and situation.now - source.at <= max_age_s:
            continue
        reason = source.error or f"no data for {situation.now - source.at:.0f}s"
        return f"monitoring is stale ({source.name}: {reason}); fault injection requires monitoring"
    if not any(map(is_instance_source, situation.cluster.sources)):
        return "monitoring has not started; fault injection requires monitoring"
    return None


def _check_quorum(situation: GuardInput) -> str | None:
    if situation.allow_quorum_loss or not situation.fault.risks_target(situation.params):
        return None
    quorums = _build_quorums(situation)
    if not situation.fault.one_by_one:
        return _check_simultaneous_loss(situation, quorums, situation.targets)

    # A sequential fault takes down one target at a time, so each target is evaluated separately.
    for target in situation.targets:
        if message := _check_simultaneous_loss(situation, quorums, [target]):
            return message
    return None


def _check_simultaneous_loss(situation: GuardInput, quorums: Quorums, targets: Sequence[InstanceFacts]) -> str | None:
    """Return a refusal message if quorum would or might be lost while all these targets are down."""
    names = [target.service for target in targets]
    losses = quorums.find_losses(names)
    if losses:
        if situation.domain and not situation.fault.one_by_one:
            return _describe_domain_loss(situation, losses[0])
        return _describe_loss(situation, losses[0])

    # The active faults may be too recent for monitoring to show their effect.
    removed = list_at_risk(situation)
    roles = {target.role for target in targets}
    for loss in quorums.find_losses([*removed, *names]):
        if loss.role in roles:
            return _describe_loss(situation, loss)
    for risk in situation.foreign_risks:
        if not risk.service and not roles.isdisjoint(VOTING_ROLES):
            return f"{_describe_risk(risk)}; this console cannot see that server, so quorum is unknown"
    for loss in quorums.find_losses([*removed, *names, *situation.silent]):
        if loss.role in roles:
            silent = [name for name in loss.holders if name in situation.silent]
            return f"no response from {format_names(silent)}: {loss.subject} may lose quorum"

    stores = [target.service for target in targets if target.role is Role.STORE]
    if not stores:
        return None
    doubt = quorums.doubt or _describe_reliance_on_unlisted(situation, [*removed, *stores])
    if doubt:
        return f"{doubt}: a region may lose quorum without {format_names(stores)}"
    return None


def list_at_risk(situation: GuardInput) -> list[str]:
    """Return the servers that any user's faults make unavailable, or impair severely.

    A reverted fault counts for as long as its platform call may still take effect.
    """
    specs = situation.specs or FAULTS
    services = [risk.service for risk in situation.foreign_risks if risk.service]
    for injection in situation.live:
        is_risky = injection.kind not in specs or specs[injection.kind].risks_target(injection.params)
        if injection.state.live and is_risky:
            services += [target.service for target in injection.targets]
    return services


def _describe_risk(risk: ForeignRisk) -> str:
    return f"{risk.fault.title} ({risk.fault.id}) was {risk.fault.detail}"


def _explain_severe_faults(situation: GuardInput) -> str:
    """Return a clause that says why a running server counts as lost, or an empty string if none does."""
    specs = situation.specs or FAULTS
    faults = [(situation.fault, situation.params)]
    faults += [
        (specs[each.kind], each.params) for each in situation.live if each.kind in specs and not each.state.undone
    ]
    kinds = sorted({fault.kind for fault, params in faults if fault.is_severe(params)})
    return f"a server with a severe {' or '.join(kinds)} fault counts as lost" if kinds else ""


def _build_quorums(situation: GuardInput) -> Quorums:
    return build_quorums(situation.cluster, situation.placement, situation.peers, situation.instances)


def _describe_outcome(loss: QuorumLoss) -> str:
    verb = "could lose" if loss.is_worst_case else "would lose"
    lost = "all full replicas" if loss.is_data_only else "quorum"
    return f"{verb} {lost}"


def _describe_loss(situation: GuardInput, loss: QuorumLoss) -> str:
    risks = [risk for risk in situation.foreign_risks if risk.service in (*loss.holders, *loss.unavailable)]
    for risk in risks:
        if risk.fault.is_hidden:  # The servers would give it away.
            return f"quorum would be lost, because {_describe_risk(risk)}"
    clauses = (
        f"{format_names(loss.holders)}: {loss.subject} {_describe_outcome(loss)}",
        f"at most {loss.tolerance} of {loss.voter_count} may be lost",
        *loss.describe_unavailable(),
        _explain_severe_faults(situation),
        describe_unlisted(situation.cluster, loss.role),
        *map(_describe_risk, risks[:1]),
    )
    return "; ".join(filter(None, clauses))


def _describe_domain_loss(situation: GuardInput, loss: QuorumLoss) -> str:
    subject = "PD" if loss.role is Role.PD else "the region"
    clauses = (
        loss.describe(format_domain(situation.domain)),
        f"{subject} {_describe_outcome(loss)}",
        _explain_severe_faults(situation),
        describe_unlisted(situation.cluster, loss.role),
    )
    return "; ".join(filter(None, clauses))


def _describe_reliance_on_unlisted(situation: GuardInput, targets: Sequence[str]) -> str:
    """Return a refusal reason if quorum would depend on stores that PD lists but the platform does not.

    The console cannot monitor such stores directly, and PD is slow to report their failure.
    """
    unlisted = list_unlisted(situation.cluster, Role.STORE)
    if not unlisted:
        return ""
    visible_stores = {name: store for name, store in situation.placement.stores.items() if name not in unlisted}
    visible = replace(situation, placement=replace(situation.placement, stores=visible_stores), peers=RegionPeers())
    if not _build_quorums(visible).find_losses(targets):
        return ""
    return describe_unlisted(situation.cluster, Role.STORE)


GUARD_RULES: tuple[tuple[RefusalCode, Callable[[GuardInput], str | None]], ...] = (
    (RefusalCode.READ_ONLY, _check_read_only),
    (RefusalCode.DISARMED, _check_armed),
    (RefusalCode.NO_JOURNAL, _check_journal_writable),
    (RefusalCode.NO_TARGET, _check_any_target),
    (RefusalCode.ENV_PRODUCTION, _check_environment),
    (RefusalCode.NOT_ALLOWED, _check_allow_label),
    (RefusalCode.WRONG_TARGET, _check_target_role),
    (RefusalCode.UNAVAILABLE, _check_availability),
    (RefusalCode.BAD_PARAMETER, _check_parameters),
    (RefusalCode.BAD_DURATION, _check_duration),
    (RefusalCode.STUCK, _check_stuck_injections),
    (RefusalCode.CONFLICT, _check_conflict),
    (RefusalCode.NOT_RUNNING, _check_running),
    (RefusalCode.SHARED_NETWORK, _check_network_owner),
    (RefusalCode.BLAST_RADIUS, _check_blast_radius),
    (RefusalCode.STALE_MONITORING, _check_monitoring),
    (RefusalCode.QUORUM, _check_quorum),
)
REFUSAL_CODES = tuple(code.value for code, _ in GUARD_RULES)


def describe_quorum_effect(situation: GuardInput) -> str:
    """Return a sentence for the preview that says whether PD and the regions keep quorum."""
    if not situation.fault.risks_target(situation.params) or not situation.targets:
        return "quorum is unaffected"
    # The preview reports quorum loss even if the request allows it.
    if message := _check_quorum(replace(situation, allow_quorum_loss=False)):
        return message
    if situation.fault.one_by_one:
        return "one at a time; quorum holds"
    quorums = _build_quorums(situation)
    target_names = [*list_at_risk(situation), *(t.service for t in situation.targets)]
    parts = []
    for role in VOTING_ROLES:
        if any(t.role is role for t in situation.targets):
            remaining = quorums.count_remaining(role, target_names)
            parts.append(f"{remaining} of {len(quorums.list_voters(role))} {role.plural} remain")
    if not parts:
        return "quorum is unaffected"
    outcome = "quorum holds" if situation.fault.removes_target else "quorum holds even if the target stalls"
    return "; ".join([*parts, outcome])
