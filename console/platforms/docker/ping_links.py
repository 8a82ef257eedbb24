"""Attributes the delay and loss between pairs of servers to single servers."""

from collections import defaultdict, deque
from dataclasses import dataclass, field
from typing import NamedTuple

MIN_LINKS = 2  # one link cannot show which of its ends is at fault
LIVE_S = 3.0  # a link without a reply for longer is cut, which is neither delay nor loss
GAP_MEMORY_S = 12.0
MAX_GAPS = 32


class PathSample(NamedTuple):
    lost_packets: int
    path_ms: float


@dataclass
class _Link:
    """A link as seen from one of its ends."""

    replied_at: float = 0.0
    round_trip_ms: float = 0.0
    gaps: deque[float] = field(default_factory=lambda: deque(maxlen=MAX_GAPS))  # when each unreported one occurred


class PingLinks:
    """A server's network is as good as its best link, because a fault on the server affects all of them."""

    def __init__(self) -> None:
        self._links: dict[str, dict[str, _Link]] = defaultdict(lambda: defaultdict(_Link))  # by server, then peer
        self._changed: set[str] = set()

    def add_reply(self, t: float, ends: tuple[str, str], round_trip_ms: float, gaps: int) -> None:
        for server, peer in (ends, ends[::-1]):
            link = self._links[server][peer]
            link.replied_at = t
            link.round_trip_ms = round_trip_ms
            link.gaps += [t] * min(gaps, MAX_GAPS)
            self._changed.add(server)

    def take_samples(self, t: float) -> dict[str, PathSample]:
        """Return a sample for each server with new replies and enough working links. Each loss is returned once."""
        samples = {}
        for server in sorted(self._changed):
            links = [link for link in self._links[server].values() if t - link.replied_at <= LIVE_S]
            if len(links) >= MIN_LINKS:
                samples[server] = PathSample(_take_shared_gaps(links, t), min(link.round_trip_ms for link in links))
        self._changed.clear()
        return samples


def _take_shared_gaps(links: list[_Link], t: float) -> int:
    for link in links:
        while link.gaps and link.gaps[0] < t - GAP_MEMORY_S:
            link.gaps.popleft()
    shared_count = min(len(link.gaps) for link in links)
    for link in links:
        for _ in range(shared_count):
            link.gaps.popleft()
    return shared_count
