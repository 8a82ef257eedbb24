"""Data types for fault definitions, injection requests, injections and revert results."""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from enum import Enum, StrEnum
from typing import Any, Final

from msgspec import Struct, field

from console.util.formatting import format_quantity
from console.util.quantity import parse_quantity
from console.util.structs import replace

from .component import PLAIN_ROLES, Role, format_names
from .health.component_status import IMPAIRED, ComponentStatus
from .injections.refusal_code import RefusalCode
from .injections.user_command import UserCommand
from .labeled_enum import LabeledEnum
from .servers.domains import normalize_selector
from .vocabulary import FaultType

# This key of `undo` may hold a secret, so the journal drops it after the revert.
UNTIL_REVERTED: Final = "until_reverted"
FAR_SIDE: Final = "far_side"  # a key of `undo`
DOMAIN: Final = "domain"  # a key of `undo`
LEFT_OUT: Final = "left_out"  # a key of `undo`
CONSOLE_HOST: Final = "console_host"  # a key of `undo`
TITLE: Final = "title"  # a key of `undo`
STORE_OR_PD = (Role.STORE, Role.PD)
ANY_SERVER = (*STORE_OR_PD, *PLAIN_ROLES)


class Param(Struct, frozen=True):
    name: str
    default: float
    low: float
    high: float
    unit: str
    help: str
    # Values from `severe_from` up, or from `severe_up_to` down, can keep the target from serving as a replica.
    severe_from: float | None = None
    severe_up_to: float | None = None

    @property
    def can_be_severe(self) -> bool:
        return self.severe_from is not None or self.severe_up_to is not None

    def is_severe(self, value: float) -> bool:
        if self.severe_from is not None:
            return value >= self.severe_from
        return self.severe_up_to is not None and value <= self.severe_up_to

    def check(self, value: float) -> str | None:
        """Return an error message if the value is out of range, otherwise None."""
        if self.low <= value <= self.high:
            return None
        given = format_quantity(value, self.unit, ".10g").rstrip()
        high = format_quantity(self.high, self.unit, ".10g").rstrip()
        return f"{self.name} = {given} is outside {self.low:.10g} to {high}"


class SameAs(Struct, frozen=True):
    """Marks a fault whose symptoms are indistinguishable from those of another fault."""

    fault_type: FaultType = field(name="word")  # the correct diagnosis
    because: str  # why the symptoms are the same
    distinction: str  # how to distinguish them manually
    unseen: bool = False  # usually has no symptoms, so a missing diagnosis is also correct


class Fault(Struct, frozen=True):
    """A fault catalog entry. It defines a fault type's targets, parameters and expected symptoms."""

    kind: str
    family: str
    title: str
    signature: str
    help: str
    targets: tuple[Role, ...]
    params: tuple[Param, ...] = ()
    removes_target: bool = True  # the target counts as down whatever the parameters; see `risks_target`
    failure_type: str = "crash"  # latency, error, crash, resource
    default_duration_s: float = 300.0
    majority: bool = False  # effective only when it targets a majority of the role
    one_by_one: bool = False  # targets are affected one at a time, so quorum must survive only one loss
    momentary: bool = False  # one-shot fault with nothing to revert
    # Background faults only exercise PD scheduling. They can run alongside other faults and do not count as targets.
    is_background: bool = False
    is_pd_wide: bool = False  # injected through one member, but affects all of PD
    needs_scratch: bool = False  # available only in a scratch lab
    destroys_data: bool = False  # reverting recreates the lab
    may_corrupt_data: bool = False  # as a side effect, so it is never chosen for the user
    ends_process: bool = False  # a target exit without a crash log is expected, not a crash
    is_hard_failure: bool = False  # stops, freezes or disconnects a process; the others are scored as gray failures
    is_shown_by_state: bool = False  # the fault has ended if its target is running and not paused
    # Changes a limit in `InstanceFacts.limits`. A second user's limit is refused, because their reverts would conflict.
    sets_limit: bool = False
    cuts_off: tuple[Role, ...] = ()  # partitions the target from these roles, by address
    cuts_off_peers: bool = False  # partitions the target from the other servers of its role, by address
    adds_load: bool = False  # targets the client, but symptoms can appear on any store
    needs_leaders: bool = False  # has little client impact on a store without region leaders
    is_latent: bool = False  # has no symptoms until another event, so the game master never chooses it
    has_store_symptoms: bool = False  # after its first semicolon, `signature` applies only to stores
    expected_crashes: tuple[str, ...] = ()  # substrings of crash messages that are expected under this fault
    status: ComponentStatus = IMPAIRED  # shown on the map for a component with this diagnosis
    same_as: SameAs | None = None  # if None, the fault has a signature in `monitor/diagnose/signatures`
    also_diagnosed_as: FaultType | None = None  # another diagnosis that also counts as correct
    mechanism: str = ""  # how the platform implements the fault

    @property
    def target_words(self) -> list[str]:
        """The target role names, with the less common server roles grouped as `other server`."""
        words = []
        for role in self.targets:
            word = "other server" if role in PLAIN_ROLES else role.value
            if word not in words:
                words.append(word)
        return words

    @property
    def summary(self) -> str:
        """The first clause of the help, which says what the fault does."""
        first_sentence = self.help.partition(". ")[0]
        return first_sentence.partition("; ")[0].removesuffix(".")

    def is_severe(self, values: Mapping[str, float]) -> bool:
        """Return whether these parameters cause severe loss, delay or throttling. Omitted ones have their default."""
        return any(param.is_severe(values.get(param.name, param.default)) for param in self.params)

    def risks_target(self, values: Mapping[str, float]) -> bool:
        """Return whether quorum checks count the target as lost with these parameters."""
        return self.removes_target or self.is_severe(values)

    def with_mechanism(self, mechanism: str, *, signs: str = "", about: str = "") -> Fault:
        """Return a platform-specific copy. `signs` and `about` override the catalog's signature and help text."""
        return replace(self, mechanism=mechanism, signature=signs or self.signature, help=about or self.help)


class Availability(Struct, frozen=True):
    """Whether a fault type can be injected, with the reason and a remedy if it cannot."""

    ok: bool
    reason: str = ""
    remedy: str = ""
    known: bool = True  # False until availability has been checked


class UnansweredPreflight(Availability, frozen=True):
    """The result of an availability check that failed with a transient error."""


class Target(Struct, frozen=True):
    """The identity of a target instance at selection time.

    A name is not enough, because a new instance can reuse it.
    """

    service: str
    container_id: str
    container_name: str
    started_at: str  # the engine's State.StartedAt, RFC 3339

    def is_same_instance(self, container_id: str, started_at: str) -> bool:
        """Return whether this is still the instance that was chosen."""
        return self.container_id == container_id and self.started_at == started_at


class InjectionRequest(Struct, frozen=True):
    """A fault injection request from a dialog, command or experiment. The guard evaluates it before injection."""

    kind: str
    selector: str  # a service, a role or a selector (see `faults/target_selection.py`)
    # Parameter values by name, in the units of the catalog entry.
    params: Mapping[str, float] = frozendict()
    duration_s: float | None = None  # None uses the fault's default duration
    allow_quorum_loss: bool = False
    abort_if: tuple[str, ...] = ()  # see abort_conditions.py; evaluated by the session
    limit: int | None = None  # can lower the configured blast radius limit, but never raise it
    whole_cluster: bool = False  # lifts the blast radius limit; scratch labs only
    exceed_limit: bool = False  # the user confirmed that this one host or zone may have more targets than the limit
    alongside: tuple[str, ...] = ()  # extends `exceed_limit`: the faulted components that the user saw when confirming
    servers: tuple[
        str, ...
    ] = ()  # the members of a site from `faults/safety/sites.py`, which the selector cannot resolve
    is_secret: bool = False  # other users are not shown the fault's type and targets
    title: str = ""  # see `Injection.title`
    command: UserCommand | None = None  # required for the kind `COMMAND`, which has no selector


HIDDEN_NAME = "hidden"  # replaces the type and targets of a fault that participants must guess
HIDDEN_TITLE = "a hidden fault"
SAME_REQUEST_S = 1.0  # injections planned within this time belong to the same request
DETACHED_OWNER = "detached"
ASKED_FOR = "requested"  # revert reason: the user requested it
DURATION_OVER = "duration expired"  # revert reason: automatic expiry
HOST_REBOOTED = "the host rebooted"
CONSOLE_EXITED = "its console exited"
LATE_CALL = "the injection was delayed"
ENDED_EARLY = "ended early"  # prefix of the revert reason when only cleanup remains


class InjectionState(LabeledEnum):
    """The state of an injection, as stored in the journal. `InjectionEvent` defines the transitions.

    A platform call that never returned can still take effect until `pending_until_boot`. A revert that succeeds
    before then moves to WATCHED, where the fault is rechecked until that deadline passes. PARTIAL and FAILED are
    *stuck* states, which block new injections until a recheck finds the target healthy.
    """

    INTENT = "intent"  # planned; the engine has not been called
    APPLYING = "applying"  # the engine may have been called
    APPLIED = "applied"  # the engine call returned
    VERIFIED = "verified"  # the effect was verified
    REVERTING = "reverting"  # a revert is in progress or must be retried
    WATCHED = "watched"  # reverted, but the injecting call may still take effect
    REVERTED = "reverted"
    GONE = "gone-with-target", "target removed"  # the instance was removed, and the fault with it
    PARTIAL = "partial"  # reverted, but something did not recover
    FAILED = "failed"  # could not be reverted
    FORGOTTEN = "forgotten"  # the user ended the attempts, so the revert was never verified

    @property
    def live(self) -> bool:
        """Whether the fault may still be affecting the system."""
        return self not in (InjectionState.REVERTED, InjectionState.GONE, InjectionState.FORGOTTEN)

    @property
    def undone(self) -> bool:
        """Whether the fault was reverted, even if a pending platform call may still take effect."""
        return not self.live or self is InjectionState.WATCHED

    @property
    def stuck(self) -> bool:
        """Whether the last revert reached the platform, but did not restore the target."""
        return self in (InjectionState.PARTIAL, InjectionState.FAILED)


ENDED_CONDITION = "state IN ('reverted', 'gone-with-target', 'forgotten')"
LIVE_CONDITION = f"NOT {ENDED_CONDITION}"  # `InjectionState.live`, as SQL
_OWNER = "the injecting console"
_ANYONE = "any process"


class InjectionEvent(Enum):
    """The state transitions of an injection. The journal allows no others.

    Each member lists the actor, the required state, the resulting state and a description. An event with a `before`
    state is rejected in any other state, because another process may have started a revert. Reverts are idempotent, so
    they can start in any state (`before` is None) and their results are always stored.
    """

    CALL_BEGAN = _OWNER, InjectionState.INTENT, InjectionState.APPLYING, "the platform call is about to start"
    CALL_ANSWERED = _OWNER, InjectionState.APPLYING, InjectionState.APPLIED, "the platform call completed"
    EFFECT_FOUND = _OWNER, InjectionState.APPLIED, InjectionState.VERIFIED, "the effect was verified"
    ENDED_ITSELF = (
        _OWNER,
        InjectionState.APPLIED,
        InjectionState.REVERTED,
        "a one-shot fault, such as `restart`, completed and needs no revert",
    )
    WITHDRAWN = (
        _ANYONE,
        InjectionState.INTENT,
        InjectionState.REVERTED,
        "the fault was canceled before the platform call started",
    )
    REVERT_BEGAN = _ANYONE, None, InjectionState.REVERTING, "a revert begins"
    REVERT_POSTPONED = _ANYONE, None, InjectionState.REVERTING, "the revert must be retried"
    RECOVERED_EARLY = _ANYONE, None, InjectionState.WATCHED, "healthy, but the call may still take effect"
    RECOVERED = _ANYONE, None, InjectionState.REVERTED, "the target recovered"
    TARGET_REMOVED = _ANYONE, None, InjectionState.GONE, "the fault was removed with its container"
    NOT_RECOVERED = _ANYONE, None, InjectionState.PARTIAL, "reverted, but the target is unhealthy"
    NOT_CONFIRMED = _ANYONE, None, InjectionState.PARTIAL, "the platform accepted the revert but has not confirmed it"
    REVERT_FAILED = _ANYONE, None, InjectionState.FAILED, "the revert failed"
    FORGOTTEN = _ANYONE, None, InjectionState.FORGOTTEN, "the user ran `revert --forget`"

    def __init__(self, by: str, before: InjectionState | None, after: InjectionState, meaning: str) -> None:
        self.by = by
        self.is_by_owner = by is _OWNER
        self.before = before
        self.after = after
        self.meaning = meaning


class Outcome(StrEnum):
    COMPLETE = "COMPLETE"
    PARTIAL = "PARTIAL"
    FAILED = "FAILED"


class Injection(Struct, frozen=True):
    """One use of a fault kind, as recorded in the journal.

    The planner creates it in state `INTENT`. It normally advances to `VERIFIED` while the fault is active and ends as
    `REVERTED`; `InjectionEvent` lists all transitions. Each transition produces a new value with the same `id`.
    `undo` holds everything a revert needs, so any process can revert it.
    """

    id: str
    lab: str
    kind: str
    targets: tuple[Target, ...]
    params: Mapping[str, float] = frozendict()
    state: InjectionState = InjectionState.INTENT
    began_wall: float = 0.0  # Unix seconds
    expires_wall: float = 0.0  # Unix seconds
    owner: str = ""  # the fault ends if this console exits; with DETACHED_OWNER it runs its full duration
    boot: str = ""  # host boot ID; `expires_boot` uses this boot's monotonic clock
    expires_boot: float = 0.0
    # The boot-clock deadline for a pending engine call to take effect, or 0. Once the injection has ended, it is
    # nonzero for as long as its marker may still be in PD.
    pending_until_boot: float = field(default=0.0, name="lands_boot")
    undo: Mapping[str, Any] = frozendict()
    note: str = ""
    verified: tuple[str, ...] = ()  # the checks that passed after the revert, one sentence each
    called: float | None = None  # session time just before the engine call
    returned: float | None = None  # session time when the call returned

    @property
    def is_undo_accepted(self) -> bool:
        """Whether only verification is left. Another undo could restart a crashing server, or end a newer fault."""
        return bool(self.verified) and not self.pending_until_boot

    @property
    def component(self) -> str:
        """The target services, sorted and joined by commas."""
        return ",".join(sorted(t.service for t in self.targets))

    @property
    def is_called_here(self) -> bool:
        """Whether this process, rather than another one, made the platform call that applies the fault."""
        return self.called is not None

    @property
    def is_hidden(self) -> bool:
        """Whether the fault type and targets are hidden from participants."""
        return self.kind == HIDDEN_NAME

    @property
    def far_side(self) -> tuple[str, ...]:
        """The components on the other side of a partial partition."""
        return tuple(self.undo.get(FAR_SIDE, ()))

    @property
    def left_out(self) -> tuple[str, ...]:
        """The servers that the fault may have had to affect, but that the platform cannot reach."""
        return tuple(self.undo.get(LEFT_OUT, ()))

    @property
    def domain(self) -> str:
        """The targeted host or zone, such as `zone:b`. Empty for other selectors."""
        return str(self.undo.get(DOMAIN, ""))

    @property
    def place(self) -> str:
        """The target's display name: `tikv1`, `zone:b`, or `tikv0~tikv1` for a partial partition."""
        if self.far_side:
            return f"{self.component}~{','.join(self.far_side)}"
        return self.domain or self.component

    @property
    def title(self) -> str:
        """The title of the demo round that injected it, if the script has one."""
        return str(self.undo.get(TITLE, ""))

    @property
    def program(self) -> str:
        """The first program of a user's command, if it is known. The arguments may be secret."""
        return str(self.undo.get("program", ""))

    @property
    def host(self) -> str:
        """The target's host, in a multi-host lab."""
        return str(self.undo.get("host", ""))

    @property
    def console_host(self) -> str:
        """The ID of the host whose console injected it. Versions up to 0.12.0 store none."""
        return str(self.undo.get(CONSOLE_HOST, ""))


def group_by_request(injections: Iterable[Injection]) -> list[list[Injection]]:
    """Group injections by request, oldest first. Injections of one type that were planned together form a request."""
    requests = list[list[Injection]]()
    for injection in sorted(injections, key=lambda each: each.began_wall):
        if requests and _is_same_request(requests[-1][0], injection):
            requests[-1].append(injection)
        else:
            requests.append([injection])
    return requests


def _is_same_request(first: Injection, later: Injection) -> bool:
    if not later.began_wall or later.kind != first.kind:
        return False
    return later.began_wall - first.began_wall < SAME_REQUEST_S


def select_fault(injections: Iterable[Injection], name: str) -> list[Injection]:
    """Return the injections that match an injection ID or a domain such as `zone:b`.

    If the ID belongs to a host or zone fault, all injections of that fault are returned.
    """
    selected = []
    for request in group_by_request(injections):
        domains = {each.domain for each in request if each.id == name}
        domains.add(normalize_selector(name))
        domains.discard("")
        selected += [each for each in request if each.id == name or each.domain in domains]
    return selected


class Revert(Struct, frozen=True):
    """The result of one revert, with the state that was read back to verify it."""

    injection: str
    kind: str
    component: str
    outcome: Outcome
    detail: str
    verified: tuple[str, ...] = ()
    seconds: float = 0.0
    remains: str = ""  # a lasting side effect that the console cannot undo; also included in `detail`
    reason: str = ""  # what ended the fault; empty if that is not known


class Refusal(Struct, frozen=True):
    """Why a request was refused: a stable code and one sentence."""

    code: RefusalCode
    reason: str

    @property
    def label(self) -> str:
        """The word that introduces it on screen. A fault that may be active is never called refused."""
        return "unconfirmed" if self.code is RefusalCode.MAY_BE_ACTIVE else "refused"


class TransientRefusal(Refusal, frozen=True):
    """A refusal for lack of a response. Nothing was changed, and the same request may be allowed later."""


class UnsupportedRefusal(Refusal, frozen=True):
    """The platform has no such fault, so no setting or permission would allow it."""


def describe_transient(result: object) -> str:
    """Return the reason of a transient refusal or an unanswered preflight, or else an empty string."""
    return result.reason if isinstance(result, TransientRefusal | UnansweredPreflight) else ""


class Effect(Struct, frozen=True):
    """The predicted impact of a fault, with an explanation. `text` is empty if it cannot be predicted."""

    text: str = ""
    has_impact: bool = field(default=True, name="is_felt")
    offer: Mapping[str, float] = frozendict()  # parameters that would have an impact

    @property
    def offer_text(self) -> str:
        """The suggested parameters in `--param` syntax."""
        return " ".join(f"{name}={value:.0f}" for name, value in self.offer.items())


class Preview(Struct, frozen=True):
    """The expected consequences of an injection, before it is made."""

    kind: str
    targets: tuple[Target, ...]
    mechanism: str
    signature: str
    quorum: str
    expires_s: float
    undo: str
    refusal: Refusal | None = None
    current_load: str = ""  # the targets' share of the cluster's work
    effect: Effect = Effect()
    domain: str = ""  # the targeted host or zone, such as `zone:b`
    unlocated: tuple[str, ...] = ()  # servers that may be in that domain, but have no known location
    left_out: tuple[str, ...] = ()  # see `Injection.left_out`
    needs_confirmation: bool = False  # the fault exceeds the blast radius limit; see `InjectionRequest.exceed_limit`
    faulted: tuple[str, ...] = ()  # the components that already count against the limit
    refusal_if_confirmed: Refusal | None = None  # why exceeding the limit would not help
    client_impact: str = ""  # what clients are expected to experience; empty if it cannot be predicted

    def describe_omissions(self) -> str:
        """Return a warning about the servers that the fault may miss; empty if there are none."""
        domain_type = self.domain.partition(":")[0]
        groups = ((self.unlocated, f"{domain_type} unknown"), (self.left_out, "out of reach"))
        return "; ".join(f"{format_names(names)}: {reason}" for names, reason in groups if names)


def suggest_target_list(fault: Fault, targets: Sequence[str]) -> str:
    """Return a hint for targets that were given as separate arguments."""
    if fault.kind == FaultType.CUT_BETWEEN:
        return f"{fault.kind} takes both sides as one argument: {'~'.join(targets)}"
    return f"separate targets with commas: {','.join(targets)}"


def suggest_parameter(fault: Fault, word: str) -> str:
    """Return a hint if a word that was read as a duration is more likely a parameter, such as `200ms` for latency.

    The hint is empty for a valid duration, and for a value that no parameter of the fault accepts.
    """
    with suppress(ValueError):
        if parse_quantity(word, "s") >= 1:
            return ""
    for parameter in fault.params:
        with suppress(ValueError):
            parse_quantity(word, parameter.unit)
            return f"{word} is not a fault duration; to set {parameter.name}, use {parameter.name}={word}"
    return ""
