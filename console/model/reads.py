"""The console's own reads as data: which regions served them in each round, and how long they waited."""

from __future__ import annotations

from msgspec import Struct

READER = "reading client"  # the source of its observations; no component has a blank in its name
ROUND_KIND = "round"
PAUSE_KIND = "pause"
MAX_SAMPLED_REGIONS = 32


class ServedRead(Struct, frozen=True, array_like=True):
    """A read that a leader has answered."""

    store: int  # the id of the region's leader
    ms: float  # until the leader answered


class ReadRound(Struct, frozen=True, omit_defaults=True):
    """The state of the sampled regions at the end of one round, which lasts a second."""

    seconds: float
    regions: int  # in the sample
    served: tuple[ServedRead, ...] = ()
    stalled: tuple[int, ...] = ()  # for each region that no leader serves, the store that led it last
    waited_s: float = 0.0  # for how long the oldest of those reads has been open; see `cluster/reads.py`
    t: float = 0.0  # the end of the round; the fold takes it from the observation
    # For how long PD has given no timestamp, in whole rounds; 0 if it gave one in this round, None if not measured.
    timestamp_waited_s: float | None = None

    @property
    def is_stall(self) -> bool:
        """Whether a read has outlasted a whole round after it was repeated. One that is only slow does not."""
        return self.waited_s > self.seconds

    @property
    def is_timestamp_stall(self) -> bool:
        """Whether the request for a timestamp has outlasted a whole round after it was repeated."""
        return self.timestamp_waited_s is not None and self.timestamp_waited_s > self.seconds

    @property
    def serving_percent(self) -> float:
        """The share of the sampled regions that serve."""
        return 100 * (self.regions - len(self.stalled)) / self.regions

    @property
    def slowest_ms(self) -> float | None:
        """The longest wait of a read that was served; None if none was."""
        return max((read.ms for read in self.served), default=None)


class OwnReads(Struct, frozen=True):
    """All that is known from the console's own reads."""

    rounds: tuple[ReadRound, ...] = ()  # the latest ones, oldest first
    pause_reason: str = ""  # why the console does not read now; empty while it does, and in older records

    def find_present_round(self, now: float) -> ReadRound | None:
        """Return the latest round, unless the console has stopped reading or has missed rounds since."""
        if not self.rounds or self.pause_reason:
            return None
        latest = self.rounds[-1]
        return latest if now - latest.t <= 3 * latest.seconds else None
