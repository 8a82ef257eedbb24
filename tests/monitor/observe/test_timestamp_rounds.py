"""Test TSO probe rounds against mock PD members.

Each round asks the member that issued the last timestamp. All members are asked after a failure, and again halfway
through a round without a timestamp. The first round of a test asks all members, and finds the leader pd0.
"""

from console.monitor.observe.read_probes.timestamp_rounds import (
    UNMEASURED_PERIOD_ROUNDS,
    TimestampAnswer,
    TimestampRounds,
)

MEMBERS = ["pd0", "pd1", "pd2"]


class MockMembers:
    """PD members of which only `leader` issues timestamps. `frozen` ones hang, and `unreachable` ones fail."""

    def __init__(self) -> None:
        self.leader = "pd0"
        self.frozen: set[str] = set()
        self.unreachable: set[str] = set()
        self.sent: list[str] = []
        self._open: list[str] = []
        self.rounds = TimestampRounds(list_members=lambda: MEMBERS, find_leader=lambda: self.leader, send=self._send)

    def run_rounds(self, count: int) -> list[float | None]:
        """Reset `sent`, run 1s rounds, and return each one's TSO wait in seconds: 0 if served, None if unmeasured."""
        self.sent.clear()
        return [self._run_round() for _ in range(count)]

    def _run_round(self) -> float | None:
        self.rounds.begin_round()
        self._answer()
        self.rounds.repeat_open_request()
        self._answer()
        return self.rounds.end_round(1.0)

    def _send(self, member: str) -> None:
        self.sent.append(member)
        self._open.append(member)

    def _answer(self) -> None:
        while member := next((member for member in self._open if member not in self.frozen), None):
            self._open.remove(member)
            answer = TimestampAnswer.GIVEN if member == self.leader else TimestampAnswer.REFUSED
            self.rounds.take_answer(member, TimestampAnswer.MISSING if member in self.unreachable else answer)


def test_healthy_round_queries_only_leader() -> None:
    members = MockMembers()
    assert members.run_rounds(1) == [0.0]
    assert members.run_rounds(3) == [0.0] * 3
    assert members.sent == ["pd0"] * 3


def test_paused_leader_does_not_delay_other_members() -> None:
    members = MockMembers()
    members.run_rounds(1)
    members.frozen = {"pd0"}

    assert members.run_rounds(3) == [1.0, 2.0, 3.0]
    assert members.sent == ["pd0", *["pd1", "pd2"] * 3]  # pd0 is not asked again while its request is pending

    members.leader = "pd2"
    assert members.run_rounds(1) == [0.0]
    assert members.run_rounds(1) == [0.0]
    assert members.sent == ["pd2"]


def test_a_moved_leader_is_found_within_the_round() -> None:
    members = MockMembers()
    members.run_rounds(1)
    members.leader = "pd1"
    assert members.run_rounds(2) == [0.0, 0.0]


def test_failures_are_retried_twice_per_round() -> None:
    members = MockMembers()
    members.run_rounds(1)
    members.unreachable = {"pd0"}
    assert members.run_rounds(1) == [1.0]
    assert members.sent == ["pd0", *MEMBERS, *MEMBERS]


def test_never_reachable_tso_is_unmeasured_and_polled_rarely() -> None:
    members = MockMembers()
    members.unreachable = set(MEMBERS)
    assert set(members.run_rounds(UNMEASURED_PERIOD_ROUNDS)) == {None}
    assert members.sent == MEMBERS  # only once in all those rounds

    members.unreachable.clear()
    assert members.run_rounds(1) == [0.0]


def test_never_reachable_leader_is_not_a_stall() -> None:
    """A leader that the console has never reached may still be serving other clients."""
    members = MockMembers()
    members.unreachable = {"pd2"}
    members.run_rounds(1)
    members.leader = "pd2"

    assert set(members.run_rounds(2 * UNMEASURED_PERIOD_ROUNDS)) == {None}
    members.leader = "pd1"
    assert members.run_rounds(1) == [0.0]
