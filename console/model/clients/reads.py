"""Data types for read probes, which measure region availability and read latency."""

from msgspec import Struct

READER = "reading client"  # source name; the space keeps it distinct from component names
ROUND_KIND = "round"
PAUSE_KIND = "pause"
MAX_SAMPLED_REGIONS = 32


class ServedRead(Struct, frozen=True, array_like=True):
    """A successful read from a region leader."""

    store: int  # store ID of the leader
    ms: float  # response time


class ReadRound(Struct, frozen=True, omit_defaults=True):
    """The state of the sampled regions at the end of one round, which lasts a second."""

    seconds: float
    regions: int  # number of sampled regions
    served: tuple[ServedRead, ...] = ()
    stalled: tuple[int, ...] = ()  # last known leader store of each unavailable region
    waited_s: float = 0.0  # age of the oldest pending read; see `monitor/state/reads.py`
    t: float = 0.0  # end of the round, taken from the observation
    # TSO outage duration, in whole rounds. 0 if this round got a timestamp, and None if not measured.
    timestamp_waited_s: float | None = None

    @property
    def is_stall(self) -> bool:
        """Whether a read has been retried for longer than this round lasted. A slow read alone is not a stall."""
        return self.waited_s > self.seconds

    @property
    def is_timestamp_stall(self) -> bool:
        """Whether a retried TSO request has been pending for more than a full round."""
        return self.timestamp_waited_s is not None and self.timestamp_waited_s > self.seconds

    @property
    def serving_percent(self) -> float:
        """The percentage of sampled regions that are available."""
        return 100 * (self.regions - len(self.stalled)) / self.regions

    @property
    def slowest_ms(self) -> float | None:
        """The highest latency of a successful read, or None if no read succeeded."""
        return max((read.ms for read in self.served), default=None)


class OwnReads(Struct, frozen=True):
    """The recent results of the read probes."""

    rounds: tuple[ReadRound, ...] = ()  # recent rounds, oldest first
    pause_reason: str = ""  # why the probes are paused; empty if running, and in older recordings

    def find_present_round(self, now: float) -> ReadRound | None:
        """Return the latest round, or None if the probes are paused or the round is stale."""
        if not self.rounds or self.pause_reason:
            return None
        latest = self.rounds[-1]
        return latest if now - latest.t <= 3 * latest.seconds else None
