"""Checks whether the history of one register is linearizable.

If all written values are unique, the check takes O(n log n) time using zones (Gibbons and Korach, "Testing shared
memories", SIAM J. Comput. 26, 1997, section 4). A write, the swaps that follow from it, and the reads of their values
form a chain that no other write can interrupt. The history is linearizable if each chain is consistent with real time,
and no two chains each have an operation that ended before an operation of the other began.

If values repeat, the check falls back to the search in `search.py`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import chain
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple

from console.model.consistency import Operation, OperationOutcome

from .search import NO_VALUE, StepBudget, find_effect, get_new_value, search_contradiction
from .violation import Violation, blame_source, format_value

_GET_BEGAN = attrgetter("began")


class _Zone(NamedTuple):
    """The time span of a chain: the earliest end time and the latest start time of its operations."""

    first_end: float
    last_beginning: float
    head: Any  # the first value of the chain


def check_register(operations: list[Operation], budget: StepBudget) -> Violation | None:
    """Return a violation, or None if the history is linearizable. Raises OutOfBudgetError."""
    writers: dict[Any, Operation] = {}
    readers: dict[Any, list[Operation]] = {}
    is_unique = True
    for operation in operations:
        saw, new_value = find_effect(operation)
        if new_value is not NO_VALUE:
            if new_value is None or new_value in writers:  # None repeats the initial value
                is_unique = False
            writers[new_value] = operation
        elif saw is not NO_VALUE and operation.outcome is not OperationOutcome.UNKNOWN:
            readers.setdefault(saw, []).append(operation)

    for operation in operations:
        saw = find_effect(operation).saw
        needs_writer = saw is not NO_VALUE and saw is not None
        if needs_writer and saw not in writers and operation.outcome is not OperationOutcome.UNKNOWN:
            return _blame_missing_write(operation, operations)

    if is_unique:
        return _Chains(operations, writers, readers).find_violation()
    evidence = search_contradiction(operations, budget)
    return _blame_contradiction(evidence) if evidence else None


def _blame_contradiction(evidence: list[Operation]) -> Violation:
    """Build the violation for the result of `search_contradiction`."""
    culprit = evidence[0]
    conflicting_operations = sorted(evidence[1:], key=_find_end)
    saw = find_effect(culprit).saw
    overlaps_culprit = any(operation.ended >= culprit.began for operation in conflicting_operations)
    if len(conflicting_operations) > 1 or overlaps_culprit or saw is None:
        objection = "no write order explains that"
    elif conflicting_operations:
        objection = f"no write of {format_value(saw)} fits in between"
    else:
        objection = f"no write of {format_value(saw)} fits before"
    return Violation(culprit, conflicting_operations, objection=objection)


def _blame_missing_write(reader: Operation, operations: list[Operation]) -> Violation:
    """Build the violation for an observed value that was never written, citing a failed write of it if one exists."""
    saw = find_effect(reader).saw
    for operation in operations:
        is_failed_write = operation.function != "read" and operation.outcome is OperationOutcome.NOT_DONE
        if is_failed_write and get_new_value(operation) == saw:
            return blame_source(reader, operation)
    return blame_source(reader, None)


class _Chains:
    """Checks a register whose written values are unique. A chain is identified by its first value."""

    def __init__(
        self, operations: list[Operation], writers: dict[Any, Operation], readers: dict[Any, list[Operation]]
    ) -> None:
        self._operations = operations
        self._writers = writers
        self._readers = readers
        self._heads: list[Any] = [None]  # the first chain starts with the empty register
        self._swaps: dict[Any, Operation] = {}  # keyed by the value that each swap replaced
        self._zones: list[_Zone] = []

    def find_violation(self) -> Violation | None:
        return self._link_swaps() or self._measure_zones() or self._compare_zones()

    def _link_swaps(self) -> Violation | None:
        """Link each swap to the value that it replaced. Return a violation if two swaps replaced the same value."""
        # An unknown write took effect if its value was observed, including by a proven swap. Others are ignored.
        proven_values = [value for value, writer in self._writers.items() if self._is_proven(value, writer)]
        for value in proven_values:  # the list grows during iteration
            writer = self._writers[value]
            if writer.function != "cas":
                self._heads.append(value)
                continue
            replaced_value = writer.value[0]
            source = self._writers.get(replaced_value)
            if replaced_value is not None and source is None:
                return _blame_missing_write(writer, self._operations)
            rival = self._swaps.setdefault(replaced_value, writer)
            if rival is not writer:
                first, second = sorted((rival, writer), key=_GET_BEGAN)
                sources = [source] if source else []
                return Violation(second, [first], [*sources, *self._list_proof(first), *self._list_proof(second)])
            if source and not self._is_proven(replaced_value, source):
                proven_values.append(replaced_value)
        return None

    def _is_proven(self, value: Any, writer: Operation) -> bool:
        return writer.outcome is OperationOutcome.DONE or value in self._readers

    def _list_proof(self, swap: Operation) -> list[Operation]:
        """Return the first read of a swap's value, if the swap's own outcome does not prove that it took effect."""
        if swap.outcome is not OperationOutcome.UNKNOWN:
            return []
        return self._readers.get(swap.value[1], [])[:1]

    def _list_steps(self, value: Any) -> Iterator[Sequence[Operation]]:
        """Yield a chain's steps in order. Reads of the same value form one step, since they are unordered."""
        if value is not None:
            yield (self._writers[value],)
        yield self._readers.get(value, ())
        while swap := self._swaps.get(value):
            value = swap.value[1]
            yield (swap,)
            yield self._readers.get(value, ())

    def _measure_zones(self) -> Violation | None:
        """Compute each chain's zone. Return a violation if a step ended before an earlier step of its chain began."""
        unreached_swaps = dict(self._swaps)
        for head in self._heads:
            first_end = -inf if head is None else inf
            last_beginning = -inf
            latest = None
            for step in self._list_steps(head):
                for operation in step:
                    end = _find_end(operation)
                    if latest and end < last_beginning:
                        return _blame_order(latest, operation, self._writers)
                    first_end = min(first_end, end)
                for operation in step:
                    if operation.began > last_beginning:
                        last_beginning = operation.began
                        latest = operation
                    if operation.function == "cas" and operation.outcome is not OperationOutcome.NOT_DONE:
                        unreached_swaps.pop(operation.value[0], None)
            self._zones.append(_Zone(first_end, last_beginning, head))
        for value, swap in unreached_swaps.items():  # the remaining swaps form a cycle
            return Violation(swap, (), [self._writers[value]], "that value can only result from this same swap")
        return None

    def _compare_zones(self) -> Violation | None:
        """Return a violation if two chains must each precede the other."""
        self._zones.sort(key=attrgetter("first_end"))
        widest: list[_Zone] = []  # running maximum of the zones by `last_beginning`
        for index, zone in enumerate(self._zones):
            # Each of these chains has an operation that ended before this chain's last one began, so it must come
            # first. Checking the chain with the latest start is enough: if this chain must precede any of them, it must
            # precede that one.
            count = bisect_left(self._zones, zone.last_beginning, 0, index, key=attrgetter("first_end"))
            rival = widest[count - 1] if count else None
            if rival is not None and rival.last_beginning > zone.first_end:
                older = list(chain(*self._list_steps(rival.head)))
                newer = list(chain(*self._list_steps(zone.head)))
                return _blame_overlap(older, rival.first_end, newer, self._writers)
            is_narrower = bool(widest) and widest[-1].last_beginning > zone.last_beginning
            widest.append(widest[-1] if is_narrower else zone)
        return None


def _blame_order(earlier_operation: Operation, later_operation: Operation, writers: dict[Any, Operation]) -> Violation:
    """Build the violation for two operations whose real-time order contradicts their order in the chain."""
    saw, new_value = find_effect(earlier_operation)
    if saw is NO_VALUE or new_value == find_effect(later_operation).saw:
        return blame_source(later_operation, earlier_operation)
    sources = (writers.get(find_effect(operation).saw) for operation in (earlier_operation, later_operation))
    return Violation(earlier_operation, [later_operation], [operation for operation in sources if operation])


def _blame_overlap(
    older: list[Operation], older_end: float, newer: list[Operation], writers: dict[Any, Operation]
) -> Violation:
    """Build the violation for two chains that must each precede the other."""
    replacing_write = min(newer, key=_find_end)
    older_after_write = [operation for operation in older if operation.began > replacing_write.ended]
    stale = min(older_after_write, key=_GET_BEGAN)
    # This operation shows that the newer chain follows the older one. Prefer the write, to keep the evidence short.
    newer_after_older = [operation for operation in newer if operation.began > older_end]
    following_operation = min(newer_after_older, key=lambda each: (each is not replacing_write, each.began))
    preceding_operations = [operation for operation in older if _find_end(operation) < following_operation.began]

    context = []
    for operation in (stale, replacing_write, following_operation):
        saw = find_effect(operation).saw
        if saw in writers:
            context.append(writers[saw])
    if preceding_operations and not any(operation in context for operation in preceding_operations):
        context.append(preceding_operations[-1])

    if following_operation.began > stale.ended:
        return Violation(following_operation, [replacing_write, stale], context)
    return Violation(stale, [replacing_write], [*context, following_operation])


def _find_end(operation: Operation) -> float:
    return inf if operation.outcome is OperationOutcome.UNKNOWN else operation.ended
