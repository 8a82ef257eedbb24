"""The general check of one register, for histories in which values repeat.

It is the search of Wing and Gong with Lowe's memory of visited states, as in Porcupine: place an operation that may
come next, and go back when stuck. Three shortcuts keep it small. A read that fits is placed at once. Of equal unknown
writes only the oldest unused one is tried. A state is skipped if it was reached before with fewer unknown writes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from operator import attrgetter
from typing import Any

from console.model.consistency import Ending, Operation

NO_VALUE: Any = object()  # in place of the value that a write sees, or that a read leaves
STEPS_PER_STATE = 20  # a remembered state costs memory, so the budget limits that too
MAX_EVIDENCE = 8

# The first unplaced operation by its end; bits of the later ones that are placed; the register's value; bits of the
# unknown writes that are used; and whether the last of them still waits for an operation that sees its value.
_State = tuple[int, int, Any, int, bool]


class OutOfBudget(Exception):
    """The search has used all of its steps."""


class StepBudget:
    """The steps that a search may still take."""

    def __init__(self, steps: int) -> None:
        self.steps = steps

    def spend(self, steps: int) -> None:
        """Take steps from the budget. Raises OutOfBudget."""
        self.steps -= steps
        if self.steps < 0:
            raise OutOfBudget


def find_effect(operation: Operation) -> tuple[Any, Any]:
    """Return the value that an operation saw and the one that it may have left; `NO_VALUE` for either."""
    if operation.function == "read":
        return operation.value if operation.ending is Ending.DONE else NO_VALUE, NO_VALUE
    if operation.ending is Ending.NOT_DONE:
        return operation.found[0] if operation.found else NO_VALUE, NO_VALUE
    if operation.function == "cas":
        expected, new = operation.value
        return expected, NO_VALUE if new == expected else new
    return NO_VALUE, operation.value


def search_contradiction(operations: Sequence[Operation], budget: StepBudget) -> list[Operation]:
    """Return operations that no order explains, with the one that does not fit first; none if there is an order.

    Raises OutOfBudget.
    """
    effects = [(operation, *find_effect(operation)) for operation in operations]
    seen = {saw for _, saw, _ in effects}
    unknown = [
        each for each, _, left in effects if each.ending is Ending.UNKNOWN and left is not NO_VALUE and left in seen
    ]
    certain = [each for each, saw, left in effects if each.ending is not Ending.UNKNOWN and saw is not left]
    certain.sort(key=attrgetter("ended"))
    unknown.sort(key=attrgetter("began"))
    # Most violations remain if an unknown write may take effect many times, and that search has far fewer states.
    for can_repeat in (True, False) if unknown else (False,):
        stuck = _Search(certain, unknown, can_repeat, budget).count_placed()
        if stuck < len(certain):
            return _cut_down(certain, stuck, unknown, can_repeat, budget)
    return []


def _cut_down(
    certain: list[Operation], stuck: int, unknown: list[Operation], can_repeat: bool, budget: StepBudget
) -> list[Operation]:
    """Return the operations that contradict each other whether or not the other writes took effect in their time."""
    certain = [each for each in certain if each.began <= certain[stuck].ended]
    needed = list(range(len(certain)))
    size = len(certain)
    try:
        while size > 1:
            size = (size + 1) // 2
            start = 0
            while start < len(needed):
                rest = needed[:start] + needed[start + size :]
                if _Search(certain, unknown, can_repeat, budget, set(rest)).count_placed() < len(certain):
                    needed = rest
                else:
                    start += size
    except OutOfBudget:
        pass  # the violation is proven; only its evidence stays longer than it has to be
    evidence = [certain[index] for index in needed[-MAX_EVIDENCE:]]
    return sorted(evidence, key=lambda each: (find_effect(each)[0] is NO_VALUE, -each.began))


class _Search:
    """The search for a linearization of the operations of one key.

    `certain` is sorted by end and `unknown` by beginning.

    Args:
        needed: The indexes that have to take effect.
    """

    def __init__(
        self,
        certain: list[Operation],
        unknown: list[Operation],
        can_repeat: bool,
        budget: StepBudget,
        needed: Collection[int] | None = None,
    ) -> None:
        budget.spend(len(certain) + len(unknown))
        self._certain = certain
        self._can_repeat = can_repeat
        self._budget = budget
        self._needed = range(len(certain)) if needed is None else needed
        self._effects = [find_effect(each) for each in certain]
        self._unbegun = sorted(range(len(certain)), key=lambda index: -certain[index].began)
        self._open: list[list[int]] = []  # for each operation, those that are open at its end
        self._unknown: dict[tuple[Any, Any], list[tuple[int, float]]] = {}
        for number, each in enumerate(unknown):
            self._unknown.setdefault(find_effect(each), []).append((number, each.began))

    def count_placed(self) -> int:
        """Return how many operations, by their end, the best order explains."""
        visited: dict[tuple[int, int, Any], tuple[int, ...]] = {}
        stack = [self._place_reads(0, 0, None, 0, False)]
        furthest = 0
        while stack and furthest < len(self._certain):
            state = stack.pop()
            furthest = max(furthest, state[0])
            used = state[3]
            earlier = visited.get(state[:3], ())
            self._budget.spend(1 + len(earlier))
            if furthest < len(self._certain) and not any(fewer & used == fewer for fewer in earlier):
                self._budget.spend(STEPS_PER_STATE + (used.bit_length() + state[1].bit_length()) // 64)
                visited[state[:3]] = (*earlier, used)
                stack += reversed(list(self._list_next_states(*state)))
        return furthest

    def _list_next_states(self, first: int, placed: int, value: Any, used: int, is_unseen: bool) -> Iterator[_State]:
        if first not in self._needed:
            yield self._place_reads(first, placed | 1, value, used, False)
        fitting = (value,) if is_unseen else (value, NO_VALUE)
        for index in self._open[first]:
            saw, left = self._effects[index]
            if left is not NO_VALUE and saw in fitting and not placed >> (index - first) & 1:
                yield self._place_reads(first, placed | 1 << (index - first), left, used, False)
        for (saw, left), writes in self._unknown.items():
            self._budget.spend(1)
            if saw in fitting and left != value:
                self._budget.spend(len(writes) // 4)
                number, began = next((each for each in writes if not used >> each[0] & 1), (0, float("inf")))
                if began <= self._certain[first].ended:
                    yield self._place_reads(first, placed, left, used if self._can_repeat else used | 1 << number, True)

    def _place_reads(self, first: int, placed: int, value: Any, used: int, is_unseen: bool) -> _State:
        while first < len(self._certain):
            if first == len(self._open):
                self._open_next()
            if not placed & 1:
                self._budget.spend(len(self._open[first]))
                for index in self._open[first]:
                    saw, left = self._effects[index]
                    fits = left is NO_VALUE and (saw == value or index not in self._needed)
                    if fits and not placed >> (index - first) & 1:
                        placed = placed | 1 << (index - first)
                        is_unseen = False
                if not placed & 1:
                    break
            first = first + 1
            placed = placed >> 1
        return first, placed, value, used, is_unseen

    def _open_next(self) -> None:
        first = len(self._open)
        indexes = self._open[-1][1:] if first else []
        while self._unbegun and self._certain[self._unbegun[-1]].began <= self._certain[first].ended:
            indexes.append(self._unbegun.pop())
        self._budget.spend(len(indexes))
        self._open.append(sorted(indexes))
