"""Reconstructs the injections in a recording as the original session displayed them over time."""

from __future__ import annotations

import math
from collections.abc import Iterable

from msgspec import Struct

from console.model.fault import DOMAIN, FAR_SIDE, SAME_REQUEST_S, Injection, InjectionState, Target
from console.model.fault_catalogue import FAULTS
from console.model.observation import Observation
from console.observe.record_truth import RecordedInjection, list_injections
from console.session.game_master import hide_injection
from console.session.sinks import ATTEMPT_KIND
from console.util.safe_output import clean_line
from console.util.structs import replace

MAX_INJECTIONS = 1000
MAX_NAME_LENGTH = 200
MAX_NUMBER = 1e12


class InjectionHistory(Struct, frozen=True):
    """An injection and the times of its state changes. A state that is never reached has an infinite time."""

    injection: Injection
    planned: float
    began: float
    applied: float
    reverting: float
    removed: float  # when a revert removed it
    ended: float  # when it ended, with or without a revert
    is_secret: bool  # hidden until it ends

    @property
    def times(self) -> tuple[float, ...]:
        """The times at which its state changes."""
        return tuple(t for t in (self.planned, self.began, self.applied, self.reverting, self.ended) if t < math.inf)

    def build_injection(self, t: float) -> Injection:
        """Return the injection as it was displayed at time `t`."""
        states = (
            (self.ended, InjectionState.REVERTED),
            (self.reverting, InjectionState.REVERTING),
            (self.applied, InjectionState.VERIFIED),
            (self.began, InjectionState.APPLYING),
        )
        state = next((state for since, state in states if since <= t), InjectionState.INTENT)
        injection = replace(self.injection, state=state, called=self.began if self.began <= t else None)
        if self.applied <= t:
            injection = replace(injection, returned=self.applied)
        return hide_injection(injection) if self.is_secret and state.live else injection


def read_histories(observations: Iterable[Observation], started_wall: float, *, reveal: bool) -> list[InjectionHistory]:
    """Return the injections that the recorded session displayed.

    Args:
        started_wall: The Unix time at which the recording began, or 0 if unknown.
        reveal: Also show secret faults and faults from other injectors.
    """
    lines = sorted(observations, key=lambda obs: obs.t)  # an injection is written only after it completes
    lines = [Observation(obs.t, obs.src, "inject", obs.data) if obs.kind == ATTEMPT_KIND else obs for obs in lines]
    recorded_injections = [each for each in list_injections(lines) if each.fault and (reveal or "id" in each.details)]
    histories = list[InjectionHistory]()
    for number, each in enumerate(recorded_injections[:MAX_INJECTIONS]):
        is_further = number > 0 and _is_same_request(recorded_injections[number - 1], each)
        planned_at = histories[-1].planned if is_further else each.began
        applied_at = math.inf if "id" in each.details else each.began  # other injectors may not record completion
        applied_at = applied_at if each.applied is None else each.applied
        reverting_at = math.inf if each.ended is None else each.ended
        removed_at = reverting_at if each.removed is None else each.removed
        fault = FAULTS.get(str(each.fault))
        if fault is not None and fault.one_by_one and is_further:  # it started when the previous one ended
            histories[-1] = replace(histories[-1], ended=min(histories[-1].ended, each.began))
        ended_at = min(applied_at, removed_at) if fault is not None and fault.momentary else removed_at
        injection = _build_injection(each, f"recorded-{number}", started_wall + planned_at, has_wall=bool(started_wall))
        is_secret = bool(each.details.get("secret")) and not reveal
        histories.append(
            InjectionHistory(
                injection=injection,
                planned=planned_at,
                began=each.began,
                applied=applied_at,
                reverting=reverting_at,
                removed=removed_at,
                ended=ended_at,
                is_secret=is_secret,
            )
        )
    return histories


def _is_same_request(earlier: RecordedInjection, later: RecordedInjection) -> bool:
    first, second = (_read_number(each.details.get("planned_at")) or each.began for each in (earlier, later))
    return earlier.fault == later.fault and abs(second - first) < SAME_REQUEST_S


def _build_injection(recorded: RecordedInjection, name: str, began_wall: float, *, has_wall: bool) -> Injection:
    details = recorded.details
    duration_s = _read_number(details.get("duration_s"))
    params = details.get("params")
    undo: dict[str, object] = {}
    if isinstance(far_side := details.get(FAR_SIDE), list):
        undo[FAR_SIDE] = [_read_name(each) for each in far_side]
    if domain := details.get(DOMAIN):
        undo[DOMAIN] = _read_name(domain)
    return Injection(
        id=name,
        lab="",
        kind=_read_name(recorded.fault),
        targets=tuple(Target(each, "", each, "") for each in _read_name(recorded.target or "cluster").split(",")),
        params={_read_name(k): _read_number(v) for k, v in params.items()} if isinstance(params, dict) else {},
        began_wall=began_wall,
        expires_wall=began_wall + duration_s if duration_s and has_wall else 0.0,
        undo=undo,
    )


def _read_name(value: object) -> str:
    return clean_line(str(value), MAX_NAME_LENGTH)


def _read_number(value: object) -> float:
    return float(value) if isinstance(value, int | float) and 0 < value < MAX_NUMBER else 0.0
