"""Measures how long one key range of the consistency check could not be written."""


class WriteGap:
    """Tracks outages from the first failed request to the last, with no committed write between them.

    The check writes at random, so the idle time before and after those requests is no outage. Failed reads count too,
    because they keep the clients from writing.
    """

    def __init__(self, now: float) -> None:
        self.longest_s = 0.0
        self.written_at = now
        self._served_at = now  # when the range was last known to work
        self._failing_since: float | None = None
        self._failed_at = now
        self._has_write_failed = False

    @property
    def is_failing(self) -> bool:
        return self._failing_since is not None

    def note_failure(self, sent: float, now: float, *, is_write: bool) -> None:
        began = max(sent, self._served_at)
        if self._failing_since is None or began < self._failing_since:
            self._failing_since = began
        self._failed_at = now
        self._has_write_failed |= is_write
        self.longest_s = max(self.longest_s, now - self._failing_since)

    def note_read(self, now: float) -> None:
        """Record a successful read. It does not show that failed writes would now succeed."""
        if self.is_failing and not self._has_write_failed:
            self._failing_since = None
            self._served_at = now

    def note_commit(self, sent: float, now: float) -> None:
        """End the outage. The time for which this write waited is part of it."""
        if self._failing_since is None:
            gap_s = now - max(sent, self.written_at)
        else:
            idle_s = max(0.0, sent - self._failed_at)
            gap_s = now - self._failing_since - idle_s
        self.longest_s = max(self.longest_s, gap_s)
        self.written_at = self._served_at = now
        self._failing_since = None
        self._has_write_failed = False
