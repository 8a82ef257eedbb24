"""The general linearizability check for one register, used when written values repeat.

This is the Wing and Gong backtracking search with Lowe's memoization, as in Porcupine. It *places* one operation at a
time at the end of a candidate order. *Certain* operations have a known outcome and must all be placed. *Unknown* writes
may be placed at any time after they began, or never.

Three optimizations limit the search space: a read that matches is placed immediately, only the oldest unused one of
several equal unknown writes is tried, and a state is skipped if it was already reached with a subset of its unknown
writes. The inner loops use bit operations directly, because they run millions of times.
"""

from collections.abc import Collection, Iterator, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

from console.model.consistency import Operation, OperationOutcome

NO_VALUE: Any = object()  # marks that an operation observed no value, or wrote none
STEPS_PER_STATE = 20  # memoized states use memory, so they also count against the budget
_MASK_BITS_PER_STEP = 64  # large masks use additional memory
_SCANNED_WRITES_PER_STEP = 4
MAX_EVIDENCE = 8
_FIRST_BIT = 1  # the bit of `_State.placed_mask` that stands for `_State.first_index`


class Effect(NamedTuple):
    """The value that an operation observed and the value that it wrote. Either may be `NO_VALUE`."""

    observed: Any
    written: Any  # if the operation took effect


class _State(NamedTuple):
    """A partial linearization, reduced to the fields that determine how it can continue."""

    first_index: int  # the first unplaced operation, in completion order
    placed_mask: int  # bit n is set if the operation `first_index + n` is placed
    value: Any  # the register's value
    used_mask: int  # bit n is set if the unknown write n has taken effect
    has_unobserved_write: bool  # the value comes from an unknown write that no operation has observed yet

    def has_placed(self, index: int) -> bool:
        return bool(self.placed_mask >> (index - self.first_index) & 1)


class _UnknownWrite(NamedTuple):
    """A write that may take effect at any time after it began, or never."""

    bit: int  # its bit in `_State.used_mask`
    began: float


class OutOfBudgetError(Exception):
    """The search has exhausted its step budget."""


class StepBudget:
    def __init__(self, steps: int) -> None:
        self.steps = steps

    def spend(self, steps: int) -> None:
        """Deduct steps from the budget. Raises OutOfBudgetError."""
        self.steps -= steps
        if self.steps < 0:
            raise OutOfBudgetError


def find_effect(operation: Operation) -> Effect:
    """Return the value that an operation observed, and the value that it may have written."""
    if operation.function == "read":
        observed = operation.value if operation.outcome is OperationOutcome.DONE else NO_VALUE
        return Effect(observed, NO_VALUE)
    if operation.outcome is OperationOutcome.NOT_DONE:
        observed = operation.found[0] if operation.found else NO_VALUE
        return Effect(observed, NO_VALUE)
    if operation.function == "cas":
        expected, new = operation.value
        return Effect(expected, NO_VALUE if new == expected else new)
    return Effect(NO_VALUE, operation.value)


def get_new_value(write: Operation) -> Any:
    """Return the value that a write, add or cas tried to store, whatever its outcome."""
    return write.value[1] if write.function == "cas" else write.value


def search_contradiction(operations: Sequence[Operation], budget: StepBudget) -> list[Operation]:
    """Return operations that cannot be linearized, with the culprit first, or an empty list if there are none.

    Raises OutOfBudgetError.
    """
    effects = [find_effect(operation) for operation in operations]
    observed_values = {effect.observed for effect in effects}
    certain = []
    unknown = []
    for operation, (observed, written) in zip(operations, effects, strict=True):
        if operation.outcome is not OperationOutcome.UNKNOWN:
            has_effect = observed is not NO_VALUE or written is not NO_VALUE
            if has_effect:
                certain.append(operation)
        # An unknown write whose value was never observed can be treated as not having happened.
        elif written is not NO_VALUE and written in observed_values:
            unknown.append(operation)
    certain.sort(key=attrgetter("ended"))
    unknown.sort(key=attrgetter("began"))

    # First let unknown writes take effect repeatedly. That search is much smaller and finds most violations.
    repeat_choices = [True, False] if unknown else [False]
    for can_repeat in repeat_choices:
        linearizable_count = _Search(certain, unknown, can_repeat, budget).count_linearizable()
        if linearizable_count < len(certain):
            return _shrink_history(certain, linearizable_count, unknown, can_repeat, budget)
    return []


def _shrink_history(
    certain: list[Operation], failing_index: int, unknown_writes: list[Operation], can_repeat: bool, budget: StepBudget
) -> list[Operation]:
    """Return a small subset of `certain` that still cannot be linearized, with the culprit first.

    The subset conflicts whether or not the remaining writes took effect. It has at most `MAX_EVIDENCE` operations.
    """
    certain = [operation for operation in certain if operation.began <= certain[failing_index].ended]
    needed_indexes = list(range(len(certain)))
    size = len(certain)
    # As in delta debugging, remove chunks of halving size for as long as the rest cannot be linearized.
    try:
        while size > 1:
            size = (size + 1) // 2
            start = 0
            while start < len(needed_indexes):
                remaining_indexes = needed_indexes[:start] + needed_indexes[start + size :]
                search = _Search(certain, unknown_writes, can_repeat, budget, set(remaining_indexes))
                if search.count_linearizable() < len(certain):
                    needed_indexes = remaining_indexes
                else:
                    start += size
    except OutOfBudgetError:
        pass  # the violation is already proven, and only the evidence is not minimal
    evidence = [certain[index] for index in needed_indexes[-MAX_EVIDENCE:]]
    # The culprit is the last operation to begin among those that observed a value.
    return sorted(evidence, key=lambda each: (find_effect(each).observed is NO_VALUE, -each.began))


class _Search:
    """Searches for a linearization of one key's operations.

    Args:
        certain: The operations that took effect, sorted by end time.
        unknown_writes: The writes that may have taken effect, sorted by start time.
        can_repeat: Whether an unknown write may take effect more than once.
        needed_indexes: The indexes in `certain` that must take effect. Defaults to all.
    """

    def __init__(
        self,
        certain: list[Operation],
        unknown_writes: list[Operation],
        can_repeat: bool,
        budget: StepBudget,
        needed_indexes: Collection[int] | None = None,
    ) -> None:
        budget.spend(len(certain) + len(unknown_writes))
        self._certain = certain
        self._can_repeat = can_repeat
        self._budget = budget
        self._needed_indexes = range(len(certain)) if needed_indexes is None else needed_indexes
        self._effects = [find_effect(operation) for operation in certain]
        # A stack of the operations that are not in flight yet, with the earliest start on top.
        self._not_started = sorted(range(len(certain)), key=lambda index: -certain[index].began)
        # For each operation, those in flight when it ends. It grows on demand, because each entry costs budget.
        self._in_flight: list[list[int]] = []
        self._unknown_writes: dict[Effect, list[_UnknownWrite]] = {}
        for number, write in enumerate(unknown_writes):
            self._unknown_writes.setdefault(find_effect(write), []).append(_UnknownWrite(1 << number, write.began))

    def count_linearizable(self) -> int:
        """Return the length of the longest prefix of `certain` that can be linearized."""
        # For each position, the values of `used_mask` with which it was reached.
        visited_positions: dict[tuple[int, int, Any], tuple[int, ...]] = {}
        stack = [self._place_reads(first_index=0, placed_mask=0, value=None, used_mask=0)]
        furthest = 0
        while stack and furthest < len(self._certain):
            state = stack.pop()
            furthest = max(furthest, state.first_index)
            position = (state.first_index, state.placed_mask, state.value)
            earlier_masks = visited_positions.get(position, ())
            self._budget.spend(1 + len(earlier_masks))
            # An earlier visit that used a subset of these unknown writes has already covered this state.
            is_covered = any(mask & state.used_mask == mask for mask in earlier_masks)
            if furthest < len(self._certain) and not is_covered:
                mask_bits = state.used_mask.bit_length() + state.placed_mask.bit_length()
                self._budget.spend(STEPS_PER_STATE + mask_bits // _MASK_BITS_PER_STEP)
                visited_positions[position] = (*earlier_masks, state.used_mask)
                stack += reversed(list(self._list_next_states(state)))
        return furthest

    def _list_next_states(self, state: _State) -> Iterator[_State]:
        """Yield the state after each write that may come next."""
        first_index, placed_mask, value, used_mask, has_unobserved_write = state
        if first_index not in self._needed_indexes:  # an optional operation may be placed without taking effect
            yield self._place_reads(first_index, placed_mask | _FIRST_BIT, value, used_mask)
        # Skip plain writes after an unobserved unknown write, since overwriting it would make it pointless.
        fitting_values = (value,) if has_unobserved_write else (value, NO_VALUE)

        for index in self._in_flight[first_index]:
            observed, written = self._effects[index]
            if written is not NO_VALUE and observed in fitting_values and not state.has_placed(index):
                bit = 1 << (index - first_index)
                yield self._place_reads(first_index, placed_mask | bit, written, used_mask)

        for (observed, written), writes in self._unknown_writes.items():
            self._budget.spend(1)
            if observed in fitting_values and written != value:
                self._budget.spend(len(writes) // _SCANNED_WRITES_PER_STEP)
                oldest = _find_oldest_unused(writes, used_mask)
                if oldest is not None and oldest.began <= self._certain[first_index].ended:
                    new_used_mask = used_mask if self._can_repeat else used_mask | oldest.bit
                    yield self._place_reads(first_index, placed_mask, written, new_used_mask, has_unobserved_write=True)

    def _place_reads(
        self, first_index: int, placed_mask: int, value: Any, used_mask: int, *, has_unobserved_write: bool = False
    ) -> _State:
        """Build a state from these fields, after placing all in-flight reads that match the value.

        This is safe because reads have no effect. Every state is built here, so `_in_flight` always covers the
        `first_index` of an unfinished state.
        """
        while first_index < len(self._certain):
            if first_index == len(self._in_flight):
                self._extend_in_flight()
            if not placed_mask & _FIRST_BIT:
                self._budget.spend(len(self._in_flight[first_index]))
                for index in self._in_flight[first_index]:
                    observed, written = self._effects[index]
                    if written is not NO_VALUE:
                        continue
                    bit = 1 << (index - first_index)
                    fits = observed == value or index not in self._needed_indexes
                    if fits and not placed_mask & bit:
                        placed_mask |= bit
                        has_unobserved_write = False
                if not placed_mask & _FIRST_BIT:
                    break  # only a write can make progress
            # The first operation is placed, so slide the window to the next one.
            first_index += 1
            placed_mask >>= 1
        return _State(first_index, placed_mask, value, used_mask, has_unobserved_write)

    def _extend_in_flight(self) -> None:
        """Record which operations are in flight when the next operation ends. Only those can be ordered before it."""
        ending_index = len(self._in_flight)
        # Each entry is sorted, so its first index is the operation that ended there. The rest are still in flight.
        indexes = self._in_flight[-1][1:] if ending_index else []
        while self._not_started and self._certain[self._not_started[-1]].began <= self._certain[ending_index].ended:
            indexes.append(self._not_started.pop())
        self._budget.spend(len(indexes))
        self._in_flight.append(sorted(indexes))


def _find_oldest_unused(writes: list[_UnknownWrite], used_mask: int) -> _UnknownWrite | None:
    for write in writes:
        if not used_mask & write.bit:
            return write
    return None
