"""Test that only failed or waiting requests count as a write outage."""

import pytest

from console.workloads.consistency.write_gap import WriteGap


def test_time_without_an_attempt_is_no_gap() -> None:
    gap = WriteGap(now=0)
    gap.note_commit(sent=20, now=20.5)
    assert gap.longest_s == 0.5


@pytest.mark.parametrize(("is_write", "longest_s"), [(True, 13), (False, 3)])
def test_successful_read_does_not_end_a_series_of_failed_writes(is_write: bool, longest_s: float) -> None:
    gap = WriteGap(now=0)
    gap.note_failure(sent=10, now=12, is_write=is_write)
    gap.note_read(now=15)
    gap.note_failure(sent=20, now=22, is_write=True)
    gap.note_commit(sent=30, now=31)
    assert gap.longest_s == longest_s


def test_one_hung_connection_is_no_gap_while_others_commit() -> None:
    gap = WriteGap(now=0)
    gap.note_commit(sent=19, now=19)
    gap.note_failure(sent=1, now=20, is_write=True)
    assert gap.longest_s == 1
