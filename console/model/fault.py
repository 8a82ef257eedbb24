"""Faults as data: kinds with their parameters and targets, injections, and the results of reverts."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from enum import Enum, StrEnum
from typing import Any, Final

from msgspec import Struct, field

from console.util.formatting import format_quantity
from console.util.quantity import parse_quantity
from console.util.structs import replace

from .cluster import EMPTY_MAPPING
from .component import PLAIN_ROLES, Role, format_names
from .domains import normalize_selector
from .health.component_status import IMPAIRED, ComponentStatus
from .labeled_enum import LabeledEnum
from .refusal_code import RefusalCode
from .vocabulary import FaultWord

# This key of `undo` may hold a secret, so the journal drops it after the revert.
UNTIL_REVERTED: Final = "until_reverted"
FAR_SIDE: Final = "far_side"  # a key of `undo`
DOMAIN: Final = "domain"  # a key of `undo`
STORE_OR_PD = (Role.STORE, Role.PD)
ANY_SERVER = (*STORE_OR_PD, *PLAIN_ROLES)


class Param(Struct, frozen=True):
    """One parameter of a fault kind with its unit and limits."""

    name: str
    default: float
    low: float
    high: float
    unit: str
    help: str

    def check(self, value: float) -> str | None:
        """Return None if the value is allowed, else one sentence that says why not."""
        if self.low <= value <= self.high:
            return None
        given, high = (format_quantity(number, self.unit, ".10g").rstrip() for number in (value, self.high))
        return f"{self.name} = {given} is outside {self.low:.10g} to {high}"


class SameAs(Struct, frozen=True):
    """A fault that looks like another one to every vantage point."""

    word: FaultWord  # the correct diagnosis
    because: str  # the reason
    distinction: str  # how a human can distinguish them
    unseen: bool = False  # usually nothing is visible at all, and no diagnosis is correct too


class Fault(Struct, frozen=True):
    """One fault of the catalogue, and its signature for an observer."""

    kind: str
    family: str
    title: str
    signature: str
    help: str
    targets: tuple[Role, ...]
    params: tuple[Param, ...] = ()
    removes_target: bool = True  # during the fault its target counts as lost for the quorum
    failure_type: str = "crash"  # latency, error, crash, resource
    default_duration_s: float = 300.0
    majority: bool = False  # the fault has an effect only on a majority of its targets' group
    one_by_one: bool = False  # the targets are taken in turn, so the quorum has to survive the loss of one at a time
    momentary: bool = False  # the fault ends with the call, so there is nothing to revert
    # It keeps PD's scheduling busy and harms no server, so it runs beneath other faults and counts as no target.
    is_background: bool = False
    is_pd_wide: bool = False  # it is injected through one member, and affects PD as a whole
    needs_scratch: bool = False  # it is offered in a scratch lab alone
    destroys_data: bool = False  # its revert is a fresh lab
    ends_process: bool = False  # so an end of its target without a crash log is no crash
    expected_crashes: tuple[str, ...] = ()  # parts of the messages with which a sound target ends itself under it
    status: ComponentStatus = IMPAIRED  # that the map shows of a component with this diagnosis
    same_as: SameAs | None = None  # if it has none, the fault has a signature in `diagnose/signatures`
    also_diagnosed_as: FaultWord | None = None  # a word that is correct beside its own
    mechanism: str = ""  # how a platform causes it

    @property
    def target_words(self) -> list[str]:
        """The roles of its targets; the servers that most clusters lack are one word."""
        return list(dict.fromkeys("other server" if role in PLAIN_ROLES else role.value for role in self.targets))

    @property
    def summary(self) -> str:
        """The first clause of the help, which says what the fault does."""
        return self.help.partition(". ")[0].partition("; ")[0].removesuffix(".")

    def with_mechanism(self, mechanism: str, *, signs: str = "", about: str = "") -> Fault:
        """Return the fault as a platform causes it, with its own signs and help where the catalogue's do not hold."""
        return replace(self, mechanism=mechanism, signature=signs or self.signature, help=about or self.help)


class Availability(Struct, frozen=True):
    """Whether a kind can be injected here, else the reason and a remedy."""

    ok: bool
    reason: str = ""
    remedy: str = ""
    known: bool = True  # False until it was checked


class Target(Struct, frozen=True):
    """A frozen target: the instance as it was when it was chosen, since another one may reuse its name."""

    service: str
    container_id: str
    container_name: str
    started_at: str  # the engine's State.StartedAt, RFC 3339

    def is_same_instance(self, container_id: str, started_at: str) -> bool:
        """Return whether this is still the instance that was chosen."""
        return self.container_id == container_id and self.started_at == started_at


class InjectionRequest(Struct, frozen=True):
    """A request to inject a fault, as a dialog, a command or an experiment makes it. The guard evaluates it."""

    kind: str
    selector: str  # a service, a role or a selector (see `faults/target_selection.py`)
    # The kind's own parameters by name, in the units of its catalogue entry.
    params: Mapping[str, float] = field(default_factory=lambda: EMPTY_MAPPING)
    duration_s: float | None = None  # None for the kind's own duration
    allow_quorum_loss: bool = False
    abort_if: tuple[str, ...] = ()  # see abort_conditions.py; the session watches them
    limit: int | None = None  # a blast radius narrower than the console's own; never wider
    whole_cluster: bool = False  # asks to lift the blast radius, which only a scratch lab grants
    exceed_limit: bool = False  # the user confirmed that this one host or zone may have more targets than the limit


HIDDEN_NAME = "hidden"  # stands for the kind and the targets of a fault that the audience has to guess
HIDDEN_TITLE = "a hidden fault"
SAME_REQUEST_S = 1.0  # between the plans for the targets of one request
DETACHED_OWNER = "detached"
ASKED_FOR = "requested"  # the reason of a revert that the operator asked for
DURATION_OVER = "duration expired"  # the reason of a revert that nobody asked for
ENDED_EARLY = "ended early"  # begins the reason of a revert that only clears up


class InjectionState(LabeledEnum):
    """The states of an injection, as the journal stores them. `InjectionEvent` is the table of how it reaches them.

    An injecting call that the engine never answered may still *land*: it may take effect late, until `lands_boot` of
    the injection. A revert that succeeds before then leads to WATCHED: the fault is checked until no call can land any
    more. PARTIAL and FAILED are *stuck*: only a human can resolve them, and they block new injections.
    """

    INTENT = "intent"  # planned; the engine has not been called
    APPLYING = "applying"  # the engine may have been called
    APPLIED = "applied"  # the engine has answered
    VERIFIED = "verified"  # the effect was read back
    REVERTING = "reverting"  # a revert has begun, or has to be repeated
    WATCHED = "watched"  # reverted, but the injecting call may still land
    REVERTED = "reverted"
    GONE = "gone-with-target", "target removed"  # the instance was removed, and the fault with it
    PARTIAL = "partial"  # reverted, but something did not recover
    FAILED = "failed"  # could not be reverted

    @property
    def live(self) -> bool:
        """Whether some of its effect may still be in the system."""
        return self not in (InjectionState.REVERTED, InjectionState.GONE)

    @property
    def undone(self) -> bool:
        """Whether it was reverted, even if a late engine call may still take effect."""
        return self in (InjectionState.REVERTED, InjectionState.GONE, InjectionState.WATCHED)

    @property
    def stuck(self) -> bool:
        """Whether only a human can resolve it."""
        return self in (InjectionState.PARTIAL, InjectionState.FAILED)


_OWNER = "the injecting console"
_ANYONE = "any process"


class InjectionEvent(Enum):
    """The table of the events that move an injection: who causes each, the state before, the state after, and its
    meaning. The journal allows no other change of state.

    An event with a state `before` is refused in any other state, because another process may have begun to revert. A
    revert may begin in every state (`before` is None) and its result is always stored, since reverting is idempotent.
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

    def __init__(self, by: str, before: InjectionState | None, after: InjectionState, meaning: str) -> None:
        self.by = by
        self.before = before
        self.after = after
        self.meaning = meaning


class Outcome(StrEnum):
    """The result of a revert."""

    COMPLETE = "COMPLETE"
    PARTIAL = "PARTIAL"
    FAILED = "FAILED"


class Injection(Struct, frozen=True):
    """One use of a fault kind, as recorded in the journal.

    The planner creates it in state `INTENT`. It normally advances to `VERIFIED` while the fault is active and ends as
    `REVERTED`; docs/safety.md lists all transitions. Each transition produces a new value with the same `id`.
    `undo` holds everything a revert needs, so any process can revert it.
    """

    id: str
    lab: str
    kind: str
    targets: tuple[Target, ...]
    params: Mapping[str, float] = field(default_factory=lambda: EMPTY_MAPPING)
    state: InjectionState = InjectionState.INTENT
    began_wall: float = 0.0  # Unix seconds
    expires_wall: float = 0.0  # Unix seconds
    owner: str = ""  # the fault lasts only while this console lives; DETACHED_OWNER: it lasts its full duration
    boot: str = ""  # id of the machine's boot; `expires_boot` is on the clock of that boot, which nobody can set
    expires_boot: float = 0.0
    lands_boot: float = 0.0  # on the same clock: until when an unanswered engine call may take effect; 0: there is none
    undo: Mapping[str, Any] = field(default_factory=lambda: EMPTY_MAPPING)
    note: str = ""
    verified: tuple[str, ...] = ()  # the state read back after the revert, one sentence each
    called: float | None = None  # t just before the engine call
    returned: float | None = None  # t when it returned

    @property
    def component(self) -> str:
        """The target services, sorted and joined by commas."""
        return ",".join(sorted(t.service for t in self.targets))

    @property
    def is_hidden(self) -> bool:
        """Whether its kind and its targets are kept from the audience."""
        return self.kind == HIDDEN_NAME

    @property
    def far_side(self) -> tuple[str, ...]:
        """The components at the other end of a cut between two."""
        return tuple(self.undo.get(FAR_SIDE, ()))

    @property
    def domain(self) -> str:
        """The host or zone that its request targeted, such as `zone:b`; empty for other selectors."""
        return str(self.undo.get(DOMAIN, ""))

    @property
    def place(self) -> str:
        """The target as the user names it: `tikv1`, `zone:b`, or `tikv0~tikv1` for a partial partition."""
        if self.far_side:
            return f"{self.component}~{','.join(self.far_side)}"
        return self.domain or self.component

    @property
    def host(self) -> str:
        """The host on which it acts, where the lab has several."""
        return str(self.undo.get("host", ""))


def group_by_request(injections: Iterable[Injection]) -> list[list[Injection]]:
    """Return the injections of each request, oldest first: the targets of one request are planned together."""
    requests = list[list[Injection]]()
    for injection in sorted(injections, key=lambda each: each.began_wall):
        first = requests[-1][0] if requests and injection.began_wall else None
        if first and first.kind == injection.kind and injection.began_wall - first.began_wall < SAME_REQUEST_S:
            requests[-1].append(injection)
        else:
            requests.append([injection])
    return requests


def select_fault(injections: Iterable[Injection], name: str) -> list[Injection]:
    """Return the injections that an ID or a domain such as `zone:b` names. One ID selects its whole host or zone."""
    selected = []
    for request in group_by_request(injections):
        domains = {normalize_selector(name), *(each.domain for each in request if each.id == name)} - {""}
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
    remains: str = ""  # a consequence that outlasts the fault and is not the console's to end; `detail` has it too
    reason: str = ""  # what ended the fault; empty if that is not known


class Refusal(Struct, frozen=True):
    """Why a request was refused: a stable code and one sentence."""

    code: RefusalCode
    reason: str


class Effect(Struct, frozen=True):
    """Whether a fault will be felt, with the reason; no text where that cannot be told."""

    text: str = ""
    is_felt: bool = True
    offer: Mapping[str, float] = field(default_factory=lambda: EMPTY_MAPPING)  # parameters with which it would

    @property
    def offer_text(self) -> str:
        """The offered parameters as `--param` takes them."""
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
    needs_confirmation: bool = False  # only the limit refuses this domain; see `InjectionRequest.exceed_limit`

    def describe_unlocated(self) -> str:
        """Return a warning about the servers that a host or zone fault may miss; empty if there are none."""
        if not self.unlocated:
            return ""
        return f"{format_names(self.unlocated)}: {self.domain.partition(':')[0]} unknown"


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
