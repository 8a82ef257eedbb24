"""Injects a secret fault, and hides diagnoses from participants.

`game-master` is the fault type for drills. It injects a random fault whose type and target are masked in the UI until
the fault is reverted.
"""

import random
from collections.abc import Awaitable, Callable, Collection, Sequence

from console.model.component import Role
from console.model.fault import HIDDEN_NAME, Fault, Injection, InjectionRequest, Refusal, Target
from console.model.fault_types import FAULTS
from console.model.incidents.correct_diagnosis import is_usually_invisible
from console.model.injections.refusal_code import RefusalCode
from console.model.view import FaultEntry, View
from console.util.structs import replace

HIDDEN_SOURCES = ("detected", "diagnosis")  # sources of timeline events that reveal the fault
GAME_MASTER = "game-master"
MAX_TRIES = 5
RANDOM_SELECTOR = "random"
# These refusals are specific to the chosen fault or target, so another choice may succeed.
_RETRYABLE_REFUSALS = (
    RefusalCode.NO_TARGET,
    RefusalCode.WRONG_TARGET,
    RefusalCode.NOT_HERE,
    RefusalCode.UNAVAILABLE,
    RefusalCode.QUORUM,
    RefusalCode.NOT_APPLIED,
)
GAME_MASTER_SPEC = Fault(
    kind=GAME_MASTER,
    family="composite",
    title="Game master",
    mechanism="a random fault, hidden until it is reverted",
    signature="hidden until the end",
    help="For drills: the fault and target are revealed at the end. Use --blind to hide hints.",
    targets=(Role.STORE, Role.PD),
    default_duration_s=120,
)


def remove_opinion(view: View) -> View:
    """Return the view with all measurements, but without incidents, diagnoses, test results and chart marks."""
    visible_events = tuple(event for event in view.timeline if event.source not in HIDDEN_SOURCES)
    return replace(
        view,
        incidents=(),
        verdicts={},
        looks={},
        fault_records=(),
        is_opinion_hidden=True,
        diagnosis=None,
        earlier=(),
        timeline=visible_events,
        marks=(),
    )


class GameMaster:
    """Chooses random faults from a seed, and tracks which injections are still secret.

    The UI can display a new injection before the inject call returns its ID. While that call runs, every injection that
    did not exist before it is therefore treated as secret.
    """

    def __init__(self, seed: int | None) -> None:
        self._rng = random.Random(seed)
        self._secret_ids: set[str] = set()
        self._earlier_ids: frozenset[str] | None = None  # None unless a secret fault is being injected

    async def inject_secret_fault(
        self,
        request: InjectionRequest,
        faults: Sequence[FaultEntry],
        earlier_ids: Collection[str],
        inject: Callable[[InjectionRequest], Awaitable[tuple[Injection, ...] | Refusal]],
    ) -> tuple[Injection, ...] | Refusal:
        """Inject a random available fault. If all attempts are refused, return the last refusal.

        Args:
            earlier_ids: The IDs of all existing injections.
        """
        self._earlier_ids = frozenset(earlier_ids)
        secret_ids = set(self._secret_ids)
        try:
            result = await self._try_faults(request, faults, inject)
            if not isinstance(result, Refusal):
                secret_ids.update(injection.id for injection in result)
            return result
        finally:
            self._earlier_ids = None
            self._secret_ids = secret_ids  # This drops the IDs that `mask_secret` added for failed attempts.

    async def _try_faults(
        self,
        request: InjectionRequest,
        faults: Sequence[FaultEntry],
        inject: Callable[[InjectionRequest], Awaitable[tuple[Injection, ...] | Refusal]],
    ) -> tuple[Injection, ...] | Refusal:
        candidates = [entry.fault for entry in faults if _is_suitable(entry)]
        if not candidates:
            return Refusal(RefusalCode.UNAVAILABLE, "no suitable fault is available")

        duration = request.duration_s if request.duration_s is not None else GAME_MASTER_SPEC.default_duration_s
        refusal = Refusal(RefusalCode.UNAVAILABLE, "no fault could be injected")
        for fault in self._rng.sample(candidates, min(MAX_TRIES, len(candidates))):
            selector = _choose_selector(fault) if request.selector == RANDOM_SELECTOR else request.selector
            choice = replace(request, kind=fault.kind, selector=selector, params={}, duration_s=duration)
            result = await inject(replace(choice, is_secret=True))
            if not isinstance(result, Refusal):
                return result
            refusal = result
            if result.code not in _RETRYABLE_REFUSALS:
                break
        return refusal

    def reveal_injection(self, injection: str) -> bool:
        """Reveal an injection, and return whether it was secret."""
        was_secret = injection in self._secret_ids
        self._secret_ids.discard(injection)
        return was_secret

    @property
    def keeps_secret(self) -> bool:
        """Whether a secret injection is active or in progress."""
        return bool(self._secret_ids) or self._earlier_ids is not None

    def mask_secret(self, injection: Injection) -> Injection:
        """Return an injection for display, hiding its type, targets and details if it is secret."""
        if self._earlier_ids is not None and injection.id not in self._earlier_ids:
            self._secret_ids.add(injection.id)
        if injection.id not in self._secret_ids:
            return injection
        return hide_injection(injection)


def hide_injection(injection: Injection) -> Injection:
    """Return a copy of an injection with its type, targets and details hidden."""
    masked_targets = tuple(Target(HIDDEN_NAME, "", HIDDEN_NAME, "") for _ in injection.targets)
    return replace(injection, kind=HIDDEN_NAME, targets=masked_targets, params={}, undo={}, note="", verified=())


def _is_suitable(entry: FaultEntry) -> bool:
    """Return whether a fault is available, lasts until reverted, has visible effects and needs no extra permission."""
    fault = entry.fault
    if fault.kind not in FAULTS:
        return False
    if fault.momentary or fault.majority or fault.one_by_one or fault.may_corrupt_data:
        return False
    if fault.is_pd_wide or fault.is_latent or is_usually_invisible(fault.kind):
        return False  # Participants would see no symptoms.
    return entry.availability.ok and entry.availability.known


def _choose_selector(fault: Fault) -> str:
    """Return a target selector for which the fault has visible effects. For example, a slow PD follower has none."""
    if fault.removes_target:
        return RANDOM_SELECTOR
    if Role.STORE in fault.targets:
        return "n-1"  # one random store
    if Role.PD in fault.targets:
        return "pd-leader"
    return RANDOM_SELECTOR
