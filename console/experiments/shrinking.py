"""Cuts a failing schedule down by delta debugging: `ddmin` of Zeller and Hildebrandt, IEEE TSE 28(2), 2002.

The result fails, and keeps the order of the faults. If failures repeat reliably, it also passes without any one of its
faults. A failure that shows only now and then can make the result longer, but never wrong.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeVar

FaultT = TypeVar("FaultT")
_Indexes = tuple[int, ...]


async def shrink(faults: Sequence[FaultT], still_fails: Callable[[list[FaultT]], Awaitable[bool]]) -> list[FaultT]:
    """Return the fewest of these faults that were found to fail. No choice is tried twice, and none is empty."""
    kept_indexes = tuple(range(len(faults)))
    passed: set[_Indexes] = set()

    async def find_failing(choices: list[_Indexes]) -> _Indexes | None:
        for choice in choices:
            if choice not in passed and await still_fails([faults[index] for index in choice]):
                return choice
            passed.add(choice)
        return None

    part_count = 2
    while len(kept_indexes) > 1:
        parts = _split(kept_indexes, part_count)
        if part := await find_failing(parts):
            kept_indexes = part
            part_count = 2
        elif failing_subset := await find_failing(
            [tuple(index for index in kept_indexes if index not in part) for part in parts]
        ):
            kept_indexes = failing_subset
            part_count = max(part_count - 1, 2)
        elif part_count < len(kept_indexes):
            part_count = min(2 * part_count, len(kept_indexes))
        else:
            break
    return [faults[index] for index in kept_indexes]


def _split(indexes: _Indexes, count: int) -> list[_Indexes]:
    return [indexes[len(indexes) * n // count : len(indexes) * (n + 1) // count] for n in range(count)]
