"""The set workload: a read must contain every element acknowledged before it began, and only added elements."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Any

from console.model.consistency import CLIENTS, Model, Operation, OperationOutcome
from console.util.formatting import pluralize
from console.workloads.consistency.model_fit import Mismatch
from console.workloads.consistency.violation import Violation, blame_source, format_value

from .base import READ, CheckOptions, Context, Key, Request, Response, Workload, decode_value

MAX_ELEMENTS = 30  # per set


class SetWorkload(Workload):
    """Stores each element as a key under the set's prefix, and reads the set with a scan."""

    model = Model.SET
    promise = "no lost elements"
    weights = frozendict({"add": 20, READ: 5})

    def generate_value(self, function: str, key: Key, context: Context) -> Any:
        del function, key
        return next(context.unique_values)

    def is_full(self, key: Key) -> bool:
        return key.writes >= MAX_ELEMENTS

    async def invoke(self, request: Request, context: Context) -> Response:
        prefix = request.key.stored
        if request.function == "add":
            element = b"%d" % request.value
            return Response(await context.key_value.put(prefix + element, element))

        result = await context.key_value.scan(prefix, MAX_ELEMENTS * CLIENTS)
        if not result.found:
            return Response(result)
        return Response(result, [decode_value(key.removeprefix(prefix)) for key in result.found[0]])

    def check(self, operations: list[Operation], options: CheckOptions) -> Violation | None:
        del options
        return _SetChecker(operations).find_violation()

    def describe_untested(self, histories: Sequence[list[Operation]]) -> str | None:
        unread = sum(map(_count_unread_elements, histories))
        return f"No set read covered {pluralize(unread, 'acknowledged element')}." if unread else None

    def find_malformed_reads(self, reads: Sequence[Operation]) -> Mismatch | None:
        responses = [read for read in reads if read.value is not None]
        if responses and not any(type(read.value) is tuple for read in responses):
            return Mismatch(responses[0].ended, "a set read must return a list of elements")
        return None


class _SetChecker:
    """Replays the successful operations on one set in the order in which they ended."""

    def __init__(self, operations: list[Operation]) -> None:
        self._operations = operations
        self._add_by_element: dict[Any, Operation] = {}  # the first possibly successful add, or else a failed one
        self._add_counts = Counter[Any]()  # counts the possibly successful adds
        self._proof_by_element: dict[Any, Operation] = {}  # the first operation that proved its presence
        self._proven_elements: list[Any] = []
        self._proven_at: list[float] = []  # parallel to `_proven_elements`, ascending

        adds = [operation for operation in operations if operation.function == "add"]
        for add in sorted(adds, key=lambda each: (each.outcome is OperationOutcome.NOT_DONE, each.began)):
            self._add_by_element.setdefault(add.value, add)
            if add.outcome is not OperationOutcome.NOT_DONE:
                self._add_counts[add.value] += 1

    def find_violation(self) -> Violation | None:
        successful = [operation for operation in self._operations if operation.outcome is OperationOutcome.DONE]
        for operation in sorted(successful, key=lambda each: each.ended):
            if operation.function == "add":
                violation = self._record_elements(operation, [operation.value])
            else:
                violation = self._check_read(operation)
            if violation is not None:
                return violation
        return None

    def _check_read(self, read: Operation) -> Violation | None:
        if not isinstance(read.value, list | tuple | None):
            return Violation(read, objection="a set must be a list of elements")
        elements = Counter(read.value or ())
        return (
            self._find_lost_elements(read, elements)
            or self._record_elements(read, elements)
            or self._find_duplicate(read, elements)
        )

    def _find_lost_elements(self, read: Operation, elements: Collection[Any]) -> Violation | None:
        expected = self._proven_elements[: bisect_left(self._proven_at, read.began)]
        lost = [element for element in expected if element not in elements]
        if not lost:
            return None
        act = f"read the set without {format_value(lost[0])}"
        if len(lost) > 1:
            act += f" and {len(lost) - 1:,} more"
        return Violation(read, [self._proof_by_element[lost[0]]], act=act)

    def _record_elements(self, operation: Operation, elements: Collection[Any]) -> Violation | None:
        """Record that these elements are in the set. Return a violation if one has no matching add."""
        for element in elements:
            if element in self._proof_by_element:
                continue
            add = self._add_by_element.get(element)
            if add is None or add.outcome is OperationOutcome.NOT_DONE or add.began > operation.ended:
                violation = blame_source(operation, add, "added")
                return violation._replace(act=f"read the set with {format_value(element)}")
            self._proof_by_element[element] = operation
            self._proven_elements.append(element)
            self._proven_at.append(operation.ended)
        return None

    def _find_duplicate(self, read: Operation, elements: Counter[Any]) -> Violation | None:
        if len(elements) == len(read.value or ()):
            return None
        for element, count in elements.items():
            add_count = self._add_counts[element]
            if count > add_count > 0:
                act = f"read the set with {format_value(element)} {count} times"
                return Violation(read, objection=f"only {pluralize(add_count, 'add')} inserted it", act=act)
        return None


def _count_unread_elements(operations: list[Operation]) -> int:
    """Count the acknowledged elements that no read returned.

    In a valid history, these are the elements that were acknowledged after the last read began.
    """
    successful = [operation for operation in operations if operation.outcome is OperationOutcome.DONE]
    unread = {operation.value for operation in successful if operation.function == "add"}
    for operation in reversed(successful):
        if unread and operation.function == READ:
            unread.difference_update(operation.value or ())
    return len(unread)
