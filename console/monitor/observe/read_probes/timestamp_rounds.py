"""The scheduling logic for TSO probes, without I/O. Transactions cannot begin without a timestamp from PD.

Each round queries the member that issued the last timestamp. If that request fails or is still pending halfway through
the round, all members are queried, as a real client would do to find the new leader. Each member has at most one
pending request.
"""

from collections.abc import Callable, Iterable
from enum import Enum, auto

UNMEASURED_PERIOD_ROUNDS = 5  # retry interval while not measuring; followers log each refusal


class TimestampAnswer(Enum):
    GIVEN = auto()
    REFUSED = auto()  # the member is reachable but is not the leader
    MISSING = auto()


class TimestampRounds:
    """Tracks the TSO probes of a session. Call `begin_round`, `repeat_open_request` and `end_round` in order.

    Args:
        list_members: Returns the members that can be queried.
        find_leader: Returns the PD leader, if known.
        send: Sends a request to a member without waiting. The outcome is passed to `take_answer`.
    """

    def __init__(
        self,
        list_members: Callable[[], Iterable[str]],
        find_leader: Callable[[], str | None],
        send: Callable[[str], None],
    ) -> None:
        self._list_members = list_members
        self._find_leader = find_leader
        self._send = send
        self._last_giver: str | None = None
        self._reached_members: set[str] = set()  # members that have ever responded
        self._busy_members: set[str] = set()  # members with a pending request
        self._round = 0
        self._waited_rounds = 0  # completed rounds since the last timestamp
        self._has_timestamp = False  # whether this round got a timestamp
        self._may_poll_all = False  # a failure triggers a broadcast at most once per round

    def begin_round(self) -> None:
        """Query the member that issued the last timestamp.

        While the probes cannot detect a PD outage (see `_is_measuring`), query all members every few rounds instead.
        """
        self._has_timestamp = False
        self._may_poll_all = self._is_measuring()
        if self._last_giver is not None and self._may_poll_all:
            self._request(self._last_giver)
        elif self._round % UNMEASURED_PERIOD_ROUNDS == 0:
            self._request_all()
        self._round += 1

    def repeat_open_request(self) -> None:
        """Query all members, unless this round already has a timestamp."""
        if not self._has_timestamp and self._is_measuring():
            self._request_all()

    def end_round(self, seconds: float) -> float | None:
        """End a round that lasted `seconds`, and return the value for `ReadRound.timestamp_waited_s`."""
        if self._has_timestamp or not self._is_measuring():
            self._waited_rounds = 0
            return 0.0 if self._has_timestamp else None
        self._waited_rounds += 1
        return self._waited_rounds * seconds

    def take_answer(self, member: str, answer: TimestampAnswer) -> None:
        """Record the outcome of a member's pending request."""
        self._busy_members.discard(member)
        if answer is not TimestampAnswer.MISSING:
            self._reached_members.add(member)
        if answer is TimestampAnswer.GIVEN:
            self._last_giver = member
            self._has_timestamp = True
        elif self._may_poll_all and not self._has_timestamp:
            self._request_all()

    def _is_measuring(self) -> bool:
        """Return whether a missing timestamp indicates a PD outage.

        It does not if the console has never reached the leader, which may still be serving other clients.
        """
        leader = self._find_leader()
        if self._last_giver is None:
            return False
        return leader is None or leader in self._reached_members

    def _request_all(self) -> None:
        self._may_poll_all = False
        for member in self._list_members():
            self._request(member)

    def _request(self, member: str) -> None:
        if member not in self._busy_members:
            self._busy_members.add(member)
            self._send(member)
