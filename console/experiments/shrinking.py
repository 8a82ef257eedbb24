"""Shrinks a failing fault schedule by delta debugging (`ddmin`, Zeller and Hildebrandt, IEEE TSE 28(2), 2002).

The result still fails and preserves the fault order. If failures are reproducible, removing any single fault from it
makes it pass. A flaky failure can make the result longer, but never wrong.
"""

from collections.abc import Awaitable, Callable, Sequence

_Indexes = tuple[int, ...]


async def shrink[FaultT](
    faults: Sequence[FaultT], still_fails: Callable[[list[FaultT]], Awaitable[bool]]
) -> list[FaultT]:
    """Return the smallest failing subset found. No subset is tried twice, and the empty set is never tried."""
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
        if failing_part := await find_failing(parts):
            kept_indexes = failing_part
            part_count = 2
            continue

        complements = [_exclude(kept_indexes, part) for part in parts]
        if failing_complement := await find_failing(complements):
            kept_indexes = failing_complement
            part_count = max(part_count - 1, 2)
        elif part_count < len(kept_indexes):
            part_count = min(2 * part_count, len(kept_indexes))
        else:
            break
    return [faults[index] for index in kept_indexes]


def _exclude(indexes: _Indexes, excluded: _Indexes) -> _Indexes:
    return tuple(index for index in indexes if index not in excluded)


def _split(indexes: _Indexes, count: int) -> list[_Indexes]:
    return [indexes[len(indexes) * n // count : len(indexes) * (n + 1) // count] for n in range(count)]
