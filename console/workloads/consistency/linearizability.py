"""Checks whether the history of one register is linearizable.

If all written values are unique, the check takes O(n log n) time using zones (Gibbons and Korach, "Testing shared
memories", SIAM J. Comput. 26, 1997, section 4). A write, the swaps that follow from it, and the reads of their values
form a chain that no other write can interrupt. The history is linearizable if each chain is consistent with real time,
and no two chains each have an operation that ended before an operation of the other began.

For example, let these operations run one after another: write 1, write 2, read 1. The chains are [write 1, read 1] and
[write 2]. Write 1 ended before write 2 began, and write 2 ended before the read began. Each chain must therefore come
before the other, so the read is stale.

If values repeat, the check falls back to the search in `search.py`.
"""

from bisect import bisect_left
from collections import deque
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
    last_start: float
    head: Any  # the first value of the chain


def check_register(operations: list[Operation], budget: StepBudget) -> Violation | None:
    """Return a violation, or None if the history is linearizable. Raises OutOfBudgetError."""
    writers: dict[Any, Operation] = {}
    readers: dict[Any, list[Operation]] = {}
    is_unique = True
    effects = [(operation, find_effect(operation)) for operation in operations]
    for operation, (observed, written) in effects:
        if written is not NO_VALUE:
            if written is None or written in writers:  # None repeats the initial value
                is_unique = False
            writers[written] = operation
        elif observed is not NO_VALUE and operation.outcome is not OperationOutcome.UNKNOWN:
            readers.setdefault(observed, []).append(operation)

    for operation, (observed, _) in effects:
        needs_writer = observed is not NO_VALUE and observed is not None
        if needs_writer and observed not in writers and operation.outcome is not OperationOutcome.UNKNOWN:
            return _blame_missing_write(operation, operations)

    if is_unique:
        return _Chains(operations, writers, readers).find_violation()
    evidence = search_contradiction(operations, budget)
    return _blame_contradiction(evidence) if evidence else None


def _blame_contradiction(evidence: list[Operation]) -> Violation:
    """Build the violation for the result of `search_contradiction`."""
    culprit = evidence[0]
    conflicting_operations = sorted(evidence[1:], key=_find_end)
    observed = find_effect(culprit).observed
    overlaps_culprit = any(operation.ended >= culprit.began for operation in conflicting_operations)
    if len(conflicting_operations) > 1 or overlaps_culprit or observed is None:
        objection = "no write order explains that"
    elif conflicting_operations:
        objection = f"no write of {format_value(observed)} fits in between"
    else:
        objection = f"no write of {format_value(observed)} fits before"
    return Violation(culprit, conflicting=conflicting_operations, objection=objection)


def _blame_missing_write(reader: Operation, operations: list[Operation]) -> Violation:
    """Build the violation for an observed value that was never written, citing a failed write of it if one exists."""
    observed = find_effect(reader).observed
    for operation in operations:
        is_failed_write = operation.function != "read" and operation.outcome is OperationOutcome.NOT_DONE
        if is_failed_write and get_new_value(operation) == observed:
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
        self._unchained_swaps: dict[Any, Operation] = {}  # the swaps that `_measure_zones` found in no chain
        self._zones: list[_Zone] = []

    def find_violation(self) -> Violation | None:
        """Run the steps of the check until one finds a violation. Each step builds on the previous one."""
        return self._link_swaps() or self._measure_zones() or self._find_swap_cycle() or self._compare_zones()

    def _link_swaps(self) -> Violation | None:
        """Link each swap to the value that it replaced. Return a violation if two swaps replaced the same value."""
        # An unknown write took effect if its value was observed, including by a proven swap. Others are ignored.
        worklist = deque(value for value, writer in self._writers.items() if self._is_proven(value, writer))
        while worklist:
            value = worklist.popleft()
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
                context = [*sources, *self._list_proof(first), *self._list_proof(second)]
                return Violation(culprit=second, conflicting=[first], context=context)
            if source and not self._is_proven(replaced_value, source):
                worklist.append(replaced_value)  # this swap proves that its source took effect
        return None

    def _is_proven(self, value: Any, writer: Operation) -> bool:
        return writer.outcome is OperationOutcome.DONE or value in self._readers

    def _list_proof(self, swap: Operation) -> list[Operation]:
        """Return the first read that proves that a swap with an unknown outcome took effect.

        The list is empty if the outcome is known, or if no read returned the swap's new value.
        """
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
        self._unchained_swaps = dict(self._swaps)
        for head in self._heads:
            first_end = -inf if head is None else inf  # the empty register precedes every operation
            last_start = -inf
            last_started = None
            for step in self._list_steps(head):
                for operation in step:
                    end = _find_end(operation)
                    if last_started and end < last_start:
                        return _blame_order(last_started, operation, self._writers)
                    first_end = min(first_end, end)
                for operation in step:
                    if operation.began > last_start:
                        last_start = operation.began
                        last_started = operation
                    if operation.function == "cas" and operation.outcome is not OperationOutcome.NOT_DONE:
                        self._unchained_swaps.pop(operation.value[0], None)
            self._zones.append(_Zone(first_end, last_start, head))
        return None

    def _find_swap_cycle(self) -> Violation | None:
        """Return a violation if a swap belongs to no chain. Such swaps form a cycle, each replacing another's value."""
        if not self._unchained_swaps:
            return None
        replaced_value, swap = next(iter(self._unchained_swaps.items()))
        objection = "that value can only result from this same swap"
        return Violation(culprit=swap, context=[self._writers[replaced_value]], objection=objection)

    def _compare_zones(self) -> Violation | None:
        """Return a violation if two chains must each precede the other."""
        self._zones.sort(key=attrgetter("first_end"))
        latest_starting: list[_Zone] = []  # item n is the zone with the latest start among zones 0 to n
        for index, zone in enumerate(self._zones):
            # Each of these chains has an operation that ended before this chain's last one began, so it must come
            # first. Checking the chain with the latest start is enough: if this chain must precede any of them, it must
            # precede that one.
            preceding_count = bisect_left(self._zones, zone.last_start, 0, index, key=attrgetter("first_end"))
            rival = latest_starting[preceding_count - 1] if preceding_count else None
            if rival is not None and rival.last_start > zone.first_end:
                older = list(chain(*self._list_steps(rival.head)))
                newer = list(chain(*self._list_steps(zone.head)))
                return _blame_overlap(older, rival.first_end, newer, self._writers)
            starts_earlier = bool(latest_starting) and latest_starting[-1].last_start > zone.last_start
            latest_starting.append(latest_starting[-1] if starts_earlier else zone)
        return None


def _blame_order(earlier_operation: Operation, later_operation: Operation, writers: dict[Any, Operation]) -> Violation:
    """Build the violation for two operations whose real-time order contradicts their order in the chain."""
    observed, written = find_effect(earlier_operation)
    if observed is NO_VALUE or written == find_effect(later_operation).observed:
        return blame_source(later_operation, earlier_operation)
    sources = (writers.get(find_effect(operation).observed) for operation in (earlier_operation, later_operation))
    context = [operation for operation in sources if operation]
    return Violation(culprit=earlier_operation, conflicting=[later_operation], context=context)


def _blame_overlap(
    older: list[Operation], older_end: float, newer: list[Operation], writers: dict[Any, Operation]
) -> Violation:
    """Build the violation for two chains that must each precede the other.

    The evidence has one operation for each direction, and `older_end` is the earliest end time in the older chain.
    """
    # The newer chain must come first: its first operation ended before a stale operation of the older chain began.
    replacing_write = min(newer, key=_find_end)
    older_after_write = [operation for operation in older if operation.began > replacing_write.ended]
    stale = min(older_after_write, key=_GET_BEGAN)

    # The older chain must come first: this operation began after `older_end`. Prefer the write, for shorter evidence.
    newer_after_older = [operation for operation in newer if operation.began > older_end]
    following_operation = min(newer_after_older, key=lambda each: (each is not replacing_write, each.began))
    preceding_operations = [operation for operation in older if _find_end(operation) < following_operation.began]

    # Cite the writes of the observed values, and at least one operation that `following_operation` follows.
    context = []
    for operation in (stale, replacing_write, following_operation):
        observed = find_effect(operation).observed
        if observed in writers:
            context.append(writers[observed])
    if preceding_operations and not any(operation in context for operation in preceding_operations):
        context.append(preceding_operations[-1])

    if following_operation.began > stale.ended:  # blame the operation that completed the contradiction
        return Violation(culprit=following_operation, conflicting=[replacing_write, stale], context=context)
    return Violation(culprit=stale, conflicting=[replacing_write], context=[*context, following_operation])


def _find_end(operation: Operation) -> float:
    """Return an operation's end time. An operation with an unknown outcome never ends."""
    return inf if operation.outcome is OperationOutcome.UNKNOWN else operation.ended
