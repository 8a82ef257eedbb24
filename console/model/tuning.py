"""The measurements of `experiment tune`: what a set of settings costs while nothing has failed."""

from __future__ import annotations

from msgspec import Struct

from .component import Role
from .election_advice import ElectionSettings


class PauseResult(Struct, frozen=True):
    """The leaders that one server lost to a short pause, which it would have kept without an election."""

    role: Role
    seconds: float
    leaders: int  # before the pause
    lost: int


class TuningCost(Struct, frozen=True):
    """The cost that was measured in one scratch lab."""

    settings: ElectionSettings  # as its servers reported them
    idle_cpu_percent: float | None  # of one core, for all servers together
    pauses: tuple[PauseResult, ...]
    crashes: tuple[str, ...] = ()  # of servers at any time in this lab, one line each
