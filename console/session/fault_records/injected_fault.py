"""Groups the injections of one request with their revert times."""

import math
from collections.abc import Mapping

from msgspec import Struct

from console.model.fault import HIDDEN_TITLE, Injection
from console.model.fault_types import FAULTS, LOAD_FAULTS
from console.model.incidents.correct_diagnosis import list_valid_components
from console.model.injections.user_command import COMMAND

MAX_NAMED_TARGETS = 2


class InjectionTimes(Struct, frozen=True):
    """The times that session events have reported for one injection."""

    external_began: float | None = None  # set if another process injected it; 0 if that was before the session
    revert_began: float | None = None
    removed: float | None = None
    verified: float | None = None


class InjectedFault(Struct, frozen=True):
    """The injections of one request, in call order. At least the first has been called."""

    injections: tuple[Injection, ...]
    times: Mapping[str, InjectionTimes]  # by injection

    @property
    def first(self) -> Injection:
        """The injection that started first."""
        return self.injections[0]

    @property
    def began(self) -> float:
        """The session time at which the first injection started."""
        return self.first.called or 0.0

    @property
    def title(self) -> str:
        """The fault type and its targets."""
        if self.first.is_hidden:
            return HIDDEN_TITLE
        if self.first.kind == COMMAND:
            return f"{self.first.program} {COMMAND}".strip()
        if len(self.injections) > MAX_NAMED_TARGETS and not self.first.domain:
            return f"{self.first.kind} {len(self.injections)} servers"
        places = dict.fromkeys(each.place for each in self.injections)  # unique, in call order
        return f"{self.first.kind} {','.join(places)}"

    @property
    def is_momentary(self) -> bool:
        """Whether this is a one-shot fault, such as a restart."""
        return self.first.kind in FAULTS and FAULTS[self.first.kind].momentary

    @property
    def ended(self) -> float | None:
        """When the fault ended on its last target, or None while it is active."""
        end = max(self.find_end(each) for each in self.injections)
        return None if end == math.inf else max(end, self.began)

    @property
    def revert_began(self) -> float | None:
        """When the last revert began."""
        return self._find_last([each.revert_began for each in self.times.values()])

    @property
    def removed(self) -> float | None:
        """When the fault was removed from its last target. Recovery is verified later."""
        return self._find_last([each.removed for each in self.times.values()])

    @property
    def verified(self) -> float | None:
        """When the last revert was verified."""
        reverts = [each for each in self.times.values() if each.removed is not None]
        if any(each.verified is None for each in reverts):
            return None
        return self._find_last([each.verified for each in reverts])

    def find_end(self, injection: Injection) -> float:
        """Return when an injection ended, or infinity while it is active."""
        if (removed := self.times[injection.id].removed) is not None:
            return removed
        if injection.state.live:
            return math.inf
        return injection.returned or injection.called or 0.0  # It ended without a revert, as a restart does.

    def _find_last(self, times: list[float | None]) -> float | None:
        """Return the latest known time, or None while the fault is active on any target."""
        if self.ended is None:
            return None
        return max((t for t in times if t is not None), default=None)


def list_affected_components(injection: Injection) -> set[str] | None:
    """Return the components where an injection can cause symptoms, or None if they can appear anywhere."""
    if injection.kind in (*LOAD_FAULTS, COMMAND) or injection.is_hidden:
        return None
    return list_valid_components(injection.kind, injection.component) | set(injection.far_side)
