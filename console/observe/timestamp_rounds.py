"""The reading client's requests for a timestamp of PD, without I/O. No transaction can begin without a timestamp.

A round asks the member that gave the last timestamp. If that request fails, or is still open in the middle of the
round, all members are asked, as a real client looks for a new leader. A member has at most one open request.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import Enum, auto

UNMEASURED_PERIOD_ROUNDS = 5  # between two attempts while nothing is measured; a follower logs each refusal


class TimestampAnswer(Enum):
    """The outcome of one request."""

    GIVEN = auto()
    REFUSED = auto()  # the member is in reach, but does not lead
    MISSING = auto()


class TimestampRounds:
    """The requests of one session. Its owner calls `begin_round`, `repeat_open_request` and `end_round` in turn.

    Args:
        list_members: Returns the members that can be asked.
        find_leader: Returns the member that PD names as its leader, if any.
        send: Sends a request to a member, and returns before its outcome is reported to `take_answer`.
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
        self._reached_members: set[str] = set()  # that have ever answered
        self._busy_members: set[str] = set()  # that have an open request
        self._round = 0
        self._waited_rounds = 0  # that have ended since the last timestamp
        self._has_timestamp = False  # in this round
        self._may_poll_all = False  # on a failure, which is done once in a round

    def begin_round(self) -> None:
        """Ask the member that gave the last timestamp. While nothing is measured, ask all members now and then."""
        self._has_timestamp = False
        self._may_poll_all = self._is_measuring()
        if self._last_giver is not None and self._may_poll_all:
            self._request(self._last_giver)
        elif self._round % UNMEASURED_PERIOD_ROUNDS == 0:
            self._request_all()
        self._round += 1

    def repeat_open_request(self) -> None:
        """Ask all members, unless this round has its timestamp."""
        if not self._has_timestamp and self._is_measuring():
            self._request_all()

    def end_round(self, seconds: float) -> float | None:
        """Return `ReadRound.timestamp_waited_s` of the round, which has lasted so long."""
        if self._has_timestamp or not self._is_measuring():
            self._waited_rounds = 0
            return 0.0 if self._has_timestamp else None
        self._waited_rounds += 1
        return self._waited_rounds * seconds

    def take_answer(self, member: str, answer: TimestampAnswer) -> None:
        """Take the outcome of the open request to a member."""
        self._busy_members.discard(member)
        if answer is not TimestampAnswer.MISSING:
            self._reached_members.add(member)
        if answer is TimestampAnswer.GIVEN:
            self._last_giver = member
            self._has_timestamp = True
        elif self._may_poll_all and not self._has_timestamp:
            self._request_all()

    def _is_measuring(self) -> bool:
        """Return whether a missing timestamp tells of PD: a leader that was never in reach may serve other clients."""
        leader = self._find_leader()
        return self._last_giver is not None and (leader is None or leader in self._reached_members)

    def _request_all(self) -> None:
        self._may_poll_all = False
        for member in self._list_members():
            self._request(member)

    def _request(self, member: str) -> None:
        if member not in self._busy_members:
            self._busy_members.add(member)
            self._send(member)
