"""Parse the period that a question names, such as `since yesterday` or `in the last 3 days`, in local time."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import datetime, timedelta

from console.model.finite_number import parse_whole

WEEKDAY_NAMES = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
EVENING_HOUR = 18  # a night begins in the evening before
_UNIT_HOURS = {"minute": 1 / 60, "hour": 1, "day": 24, "week": 7 * 24, "month": 30 * 24}
_NUMBERS = {"a": 1, "one": 1, "two": 2, "three": 3, "four": 4, "five": 5, "few": 3, "couple": 2}
_LENGTH_PATTERN = re.compile(
    r"\b(?:last|past|previous|within|during|in)\b(?: the)?(?: last| past)? ?(\d{1,3}|" + "|".join(_NUMBERS) + r")?"
    r"(?: of)? (minute|hour|day|week|month)s?\b"
)
_ABSENCE_PATTERN = re.compile(
    r"\b(miss(ed)?|away|asleep|slept|sleep|absent|gone home|lunch|holiday|vacation|shift|catch me up|up to date|new)\b"
)


@dataclass(frozen=True, slots=True)
class Period:
    """A period that began at `since` (Unix seconds) and lasts until now. `name`: as in `Since yesterday`."""

    since: float
    name: str


def parse_period(text: str, now: float) -> Period | None:
    """Return the period that a question names, or None. An absence without a time counts as a day."""
    text = text.lower()
    local = datetime.fromtimestamp(now).astimezone()
    midnight = local.replace(hour=0, minute=0, second=0, microsecond=0)
    if found := _LENGTH_PATTERN.search(text):
        number = parse_whole(found[1]) or _NUMBERS.get(found[1] or "", 1)
        name = f"last {found[2]}" if number == 1 else f"last {number} {found[2]}s"
        return Period(now - number * _UNIT_HOURS[found[2]] * 3600, f"In the {name}")
    if re.search(r"\b(night|tonight|overnight)\b", text):
        evening = midnight.replace(hour=EVENING_HOUR)
        return Period((evening if local.hour >= EVENING_HOUR else evening - timedelta(days=1)).timestamp(),
                      "Since the evening")  # fmt: skip
    if "yesterday" in text:
        return Period((midnight - timedelta(days=1)).timestamp(), "Since yesterday")
    if re.search(r"\b(today|this morning|this afternoon)\b", text):
        return Period(midnight.timestamp(), "Today")
    for number, name in enumerate(WEEKDAY_NAMES):
        if re.search(rf"\b{name}\b", text) or (name == "saturday" and "weekend" in text):
            back = (local.weekday() - number) % 7 or 7
            return Period((midnight - timedelta(days=back)).timestamp(), f"Since {name.title()}")
    if "this week" in text:
        return Period((midnight - timedelta(days=local.weekday())).timestamp(), "This week")
    return Period(now - 24 * 3600, "In the last 24 hours") if _ABSENCE_PATTERN.search(text) else None
