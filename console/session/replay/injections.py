"""Reconstructs the injections in a recording as the original session displayed them over time."""

import math
from collections.abc import Iterable

from msgspec import Struct

from console.model.fault import DOMAIN, FAR_SIDE, SAME_REQUEST_S, TITLE, Injection, InjectionState, Target
from console.model.fault_types import FAULTS
from console.model.observation import Observation
from console.monitor.observe.record_truth import RecordedInjection, list_injections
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
    recorded_id: str = ""  # its ID in the recorded session

    @property
    def times(self) -> tuple[float, ...]:
        """The times at which its state changes."""
        return tuple(t for t in (self.planned, self.began, self.applied, self.reverting, self.ended) if t < math.inf)

    def build_injection(self, t: float) -> Injection:
        """Return the injection as it was displayed at time `t`."""
        state = self._find_state(t)
        injection = replace(self.injection, state=state, called=self.began if self.began <= t else None)
        if self.applied <= t:
            injection = replace(injection, returned=self.applied)
        return hide_injection(injection) if self.is_secret and state.live else injection

    def _find_state(self, t: float) -> InjectionState:
        if self.ended <= t:
            return InjectionState.REVERTED
        if self.reverting <= t:
            return InjectionState.REVERTING
        if self.applied <= t:
            return InjectionState.VERIFIED
        if self.began <= t:
            return InjectionState.APPLYING
        return InjectionState.INTENT


def read_histories(observations: Iterable[Observation], started_wall: float, *, reveal: bool) -> list[InjectionHistory]:
    """Return the injections that the recorded session displayed.

    Args:
        started_wall: The Unix time at which the recording began, or 0 if unknown.
        reveal: Also show secret faults and faults from other injectors.
    """
    recorded_injections = _list_shown_injections(observations, reveal=reveal)
    histories = list[InjectionHistory]()
    for number, recorded in enumerate(recorded_injections[:MAX_INJECTIONS]):
        fault = FAULTS.get(str(recorded.fault))
        planned_at = recorded.began
        if number > 0 and _is_same_request(recorded_injections[number - 1], recorded):
            previous = histories[-1]
            planned_at = previous.planned
            if fault is not None and fault.one_by_one:  # This injection started when the previous one ended.
                histories[-1] = replace(previous, ended=min(previous.ended, recorded.began))

        applied_at = _find_applied_time(recorded)
        reverting_at = math.inf if recorded.ended is None else recorded.ended
        removed_at = reverting_at if recorded.removed is None else recorded.removed
        ended_at = removed_at
        if fault is not None and fault.momentary:
            ended_at = min(applied_at, removed_at)

        injection = _build_injection(
            recorded, f"recorded-{number}", started_wall + planned_at, has_wall=bool(started_wall)
        )
        histories.append(
            InjectionHistory(
                injection=injection,
                planned=planned_at,
                began=recorded.began,
                applied=applied_at,
                reverting=reverting_at,
                removed=removed_at,
                ended=ended_at,
                is_secret=bool(recorded.details.get("secret")) and not reveal,
                recorded_id=_read_name(recorded.details.get("id")),
            )
        )
    return histories


def _list_shown_injections(observations: Iterable[Observation], *, reveal: bool) -> list[RecordedInjection]:
    """Return the recorded injections, including failed attempts.

    Faults that were not injected by the console are included only if `reveal` is true.
    """
    lines = []
    for obs in sorted(observations, key=lambda obs: obs.t):  # an injection is written only after it completes
        lines.append(Observation(obs.t, obs.src, "inject", obs.data) if obs.kind == ATTEMPT_KIND else obs)
    injections = [each for each in list_injections(lines) if each.fault]
    if reveal:
        return injections
    return [each for each in injections if _is_by_console(each)]


def _is_by_console(recorded: RecordedInjection) -> bool:
    return "id" in recorded.details


def _find_applied_time(recorded: RecordedInjection) -> float:
    if recorded.applied is not None:
        return recorded.applied
    return math.inf if _is_by_console(recorded) else recorded.began  # other injectors may not record completion


def _is_same_request(earlier: RecordedInjection, later: RecordedInjection) -> bool:
    gap_s = abs(_read_planned_time(later) - _read_planned_time(earlier))
    return earlier.fault == later.fault and gap_s < SAME_REQUEST_S


def _read_planned_time(recorded: RecordedInjection) -> float:
    return _read_number(recorded.details.get("planned_at")) or recorded.began


def _build_injection(recorded: RecordedInjection, name: str, began_wall: float, *, has_wall: bool) -> Injection:
    details = recorded.details
    duration_s = _read_number(details.get("duration_s"))
    target_names = _read_name(recorded.target or "cluster").split(",")

    params = {}
    if isinstance(recorded_params := details.get("params"), dict):
        params = {_read_name(key): _read_number(value) for key, value in recorded_params.items()}

    undo: dict[str, object] = {}
    if isinstance(far_side := details.get(FAR_SIDE), list):
        undo[FAR_SIDE] = [_read_name(each) for each in far_side]
    undo |= {key: _read_name(details[key]) for key in (DOMAIN, TITLE, "program") if details.get(key)}
    return Injection(
        id=name,
        lab="",
        kind=_read_name(recorded.fault),
        targets=tuple(Target(each, "", each, "") for each in target_names),
        params=params,
        began_wall=began_wall,
        expires_wall=began_wall + duration_s if duration_s and has_wall else 0.0,
        undo=undo,
    )


def _read_name(value: object) -> str:
    return clean_line(str(value), MAX_NAME_LENGTH)


def _read_number(value: object) -> float:
    """Return a positive number from a recording, or 0 if it is missing or out of range."""
    return float(value) if isinstance(value, int | float) and 0 < value < MAX_NUMBER else 0.0
