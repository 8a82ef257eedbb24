"""Results of `experiment tune`, which measures the overhead of election settings on a healthy cluster."""

from msgspec import Struct

from console.model.component import Role
from console.model.servers.election_advice import ElectionSettings


class PauseResult(Struct, frozen=True):
    """How many leaders a server lost to unnecessary elections while it was briefly paused."""

    role: Role
    seconds: float
    leaders: int  # before the pause
    lost: int


class TuningCost(Struct, frozen=True):
    """The cost that was measured in one scratch lab."""

    settings: ElectionSettings  # as reported by the servers
    idle_cpu_percent: float | None  # percentage of one core, summed over all servers
    pauses: tuple[PauseResult, ...]
    crashes: tuple[str, ...] = ()  # server crashes in this lab, one line each
