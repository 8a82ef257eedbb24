"""Derives request deadlines from measured round trips, and from how well the console hears the cluster as a whole."""

from dataclasses import dataclass

INITIAL_DEADLINE_S = 1.0  # the minimum until a server has responded (RFC 6298, section 2.1)
ROUND_TRIP_GAIN = 1 / 8  # the gains and the factor are TCP's (section 2.3)
VARIATION_GAIN = 1 / 4
VARIATION_FACTOR = 4
MIN_LATENESS_S = 0.05  # smaller delays are scheduling noise
MAX_OVERLOAD_SCORE = 3
MIN_LATE_SERVERS = 2  # one server says nothing about the console's host or link


@dataclass
class _RoundTrip:
    """A server's smoothed round-trip time and its mean deviation."""

    smoothed_s: float
    variation_s: float

    @property
    def longest_s(self) -> float:
        return self.smoothed_s + VARIATION_FACTOR * self.variation_s

    def is_late(self, seconds: float) -> bool:
        return seconds > max(self.longest_s, self.smoothed_s + MIN_LATENESS_S)

    def add_sample(self, seconds: float) -> None:
        self.variation_s += VARIATION_GAIN * (abs(seconds - self.smoothed_s) - self.variation_s)
        self.smoothed_s += ROUND_TRIP_GAIN * (seconds - self.smoothed_s)


class Deadlines:
    """Measures each server's round-trip time, and computes the deadlines of requests to it.

    A deadline is the time that the server may work on the request, plus the time on the network::

        deadlines.record_response("tikv0", 0.3)  # from every probe
        deadlines.compute("tikv0", work_s=0.5)  # approaches 1.1, or 0.5 on a LAN

    A late response is learned only if all servers have become that slow, so a fault does not raise a deadline.

    If most servers are late together, the likely cause is the console's link or an overloaded host. As in Lifeguard
    (`awareness.go` in hashicorp/memberlist), a small score then rises by one per round of probes, and extends all
    deadlines. It falls at the same rate. All times are wall-clock seconds.
    """

    def __init__(self) -> None:
        self._round_trips: dict[str, _RoundTrip] = {}
        self._late: set[str] = set()  # by the outcome of the latest probe
        self._on_time: set[str] = set()
        self._score = 0.0
        self._latest_s = 0.0  # the latest learned sample, as a guess for servers that have none

    @property
    def is_overloaded(self) -> bool:
        """Whether most servers have been late for more than one round of probes."""
        return self._score > 1

    def compute(self, server: str, work_s: float, round_trips: int = 1) -> float:
        """Return the deadline for an exchange, with one more round trip to retransmit a lost packet."""
        scale = max(1.0, self._score)
        round_trip = self._round_trips.get(server)
        if round_trip is None:
            return scale * max(work_s, round_trips * INITIAL_DEADLINE_S) + round_trips * self._latest_s
        return scale * work_s + round_trips * round_trip.smoothed_s + round_trip.longest_s

    def compute_unprobed(self, work_s: float, round_trips: int = 1) -> float:
        """Return the deadline for an address without probes, such as a proxy, as if it were the farthest server."""
        return max((self.compute(server, work_s, round_trips) for server in self._round_trips), default=work_s)

    def is_late(self, server: str) -> bool:
        """Return whether a server's latest probe timed out, or took much longer than usual."""
        return server in self._late

    def record_response(self, server: str, seconds: float) -> None:
        """Record a probe's response time, which must not include connecting."""
        round_trip = self._round_trips.setdefault(server, _RoundTrip(seconds, seconds / 2))
        is_late = round_trip.is_late(seconds)
        self._record_outcome(server, is_late=is_late)
        if not is_late or self._has_link_slowed(seconds):
            round_trip.add_sample(seconds)
            self._latest_s = seconds

    def record_timeout(self, server: str) -> None:
        is_firewalled = bool(self._round_trips) and server not in self._round_trips  # only others have ever responded
        if is_firewalled:
            self.exclude(server)
        else:
            self._record_outcome(server, is_late=True)

    def exclude(self, server: str) -> None:
        """Leave a server that has exited or left the cluster out of the score, until its next response."""
        self._late.discard(server)
        self._on_time.discard(server)

    def _has_link_slowed(self, seconds: float) -> bool:
        """Return whether a response time is now usual even for the servers that are on time, if there are any."""
        return not any(self._round_trips[server].is_late(seconds) for server in self._on_time)

    def _record_outcome(self, server: str, *, is_late: bool) -> None:
        self.exclude(server)
        (self._late if is_late else self._on_time).add(server)
        step = 1 / (len(self._late) + len(self._on_time))
        if len(self._late) >= max(MIN_LATE_SERVERS, len(self._on_time) + 1):
            self._score = min(MAX_OVERLOAD_SCORE, self._score + step)
        else:
            self._score = max(0.0, self._score - step)
