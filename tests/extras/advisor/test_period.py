"""Test parsing time periods from questions: durations, days, nights, weekdays and time away."""

from datetime import UTC, datetime, timedelta

import pytest

from console.extras.advisor.history_facts import parse_period

NOW = datetime(2026, 5, 14, 10, 30).astimezone()  # a Thursday
MIDNIGHT = NOW.replace(hour=0, minute=0)


@pytest.mark.parametrize(
    ("text", "since", "name"),
    [
        ("what happened since yesterday", MIDNIGHT - timedelta(days=1), "Since yesterday"),
        ("anything today?", MIDNIGHT, "Today"),
        ("in the last 3 hours", NOW - timedelta(hours=3), "In the last 3 hours"),
        ("the past two days", NOW - timedelta(days=2), "In the last 2 days"),
        ("last week", NOW - timedelta(weeks=1), "In the last week"),
        ("how was the night", MIDNIGHT - timedelta(hours=6), "Since the evening"),  # A night starts at 18:00.
        ("what was on monday", MIDNIGHT - timedelta(days=3), "Since Monday"),
        ("trouble on thursday?", MIDNIGHT - timedelta(days=7), "Since Thursday"),  # last week's, not today
        ("how was the weekend", MIDNIGHT - timedelta(days=5), "Since Saturday"),
        ("this week", MIDNIGHT - timedelta(days=3), "This week"),  # A week starts on Monday.
        ("what did I miss", NOW - timedelta(days=1), "In the last 24 hours"),
    ],
)
def test_a_named_period_begins_in_local_time(text: str, since: datetime, name: str) -> None:
    period = parse_period(text, NOW.timestamp())
    assert period is not None
    assert datetime.fromtimestamp(period.since, UTC) == since
    assert period.name == name


def test_a_question_without_a_time_names_no_period() -> None:
    assert parse_period("has this happened before?", NOW.timestamp()) is None
