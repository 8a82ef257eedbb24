"""The base class for values that are both serialized and displayed."""

from enum import StrEnum
from typing import Self


class LabeledEnum(StrEnum):
    """A string enum with a stable value and a separate display label.

    The value goes to JSON, the database and flight records, and never changes once released. The label is for people
    and can be reworded at any time. It defaults to the value::

        class Condition(LabeledEnum):
            WELL = "well", "healthy"
            LOST = "lost"

    `str(member)` and f-strings return the value, so display code must use `member.label`.
    """

    label: str

    def __new__(cls, value: str, label: str = "") -> Self:
        member = str.__new__(cls, value)
        member._value_ = value
        member.label = label or value
        return member

    @classmethod
    def find_label(cls, value: str) -> str:
        """Return the label for a stored value. An unknown value, as from another version, is returned unchanged."""
        for member in cls:
            if member == value:
                return member.label
        return value
