"""The checker: a pure function from a history to a verdict, with the few operations that contradict each other.

A register whose values are unique is checked in n log n steps by zones (Gibbons and Korach, "Testing shared memories",
SIAM J. Comput. 26, 1997, section 4). A write, the swaps that follow from it and the reads of their values form a chain
that no other write can interrupt. There is an order if each chain agrees with the clock, and no two chains each have
an operation that ended before one of the other began.
"""

from __future__ import annotations

import json
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import chain
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple

from console.model.consistency import Analysis, Model, Operation, OperationOutcome, Verdict
from console.util.formatting import join_words, pluralize
from console.util.safe_output import clean_line

from .search import NO_VALUE, OutOfBudgetError, StepBudget, find_effect, search_contradiction

DEFAULT_BUDGET = 40_000_000  # steps of the search; unique values and sets need none
MAX_SHOWN_LENGTH = 40  # of a value or a name in a message
_GET_BEGAN = attrgetter("began")
MomentWording = Callable[[Collection[float]], dict[float, str]]


def word_seconds(moments: Collection[float]) -> dict[float, str]:
    """Return `at 12.4 s` for each moment, with the fewest digits that tell them apart."""
    digits = next((n for n in range(1, 9) if len({round(moment, n) for moment in moments}) == len(set(moments))), 9)
    return {moment: f"at {moment:.{digits}f}s" for moment in moments}


class _Violation(NamedTuple):
    """An operation that does not fit, with all that the sentence about it needs."""

    culprit: Operation
    conflicting: Sequence[Operation] = ()  # they had ended, and contradict the culprit
    context: Sequence[Operation] = ()  # evidence that the sentence leaves out
    objection: str = ""  # follows the conflicting operations, with `{}` for the beginning of the first context
    act: str = ""  # replaces the usual words for what the culprit did


class _Zone(NamedTuple):
    """The times of a chain. It has begun to take effect by `first_end`, and goes on until `last_beginning` or later."""

    first_end: float
    last_beginning: float
    head: Any  # the first value of the chain


def check_history(
    operations: Sequence[Operation],
    model: Model,
    budget: int = DEFAULT_BUDGET,
    word_moments: MomentWording = word_seconds,
    may_overdraw: bool = False,
) -> Analysis:
    """Evaluate each key by itself; a violation on any key wins. Values of registers and elements must be hashable.

    A history may mix registers and sets: `model` is that of a key whose operations do not tell.
    """
    by_key: dict[int | str | None, list[Operation]] = {}
    for operation in operations:
        by_key.setdefault(operation.key, []).append(operation)
    checked_count = sum(operation.outcome is OperationOutcome.DONE or bool(operation.found) for operation in operations)
    unknown = sum(
        operation.outcome is OperationOutcome.UNKNOWN and operation.function != "read" for operation in operations
    )
    undecided_histories = list(by_key.values())
    for _ in range(2):  # every key gets its share first, so that a hard one cannot hide the violation of another
        keys = undecided_histories
        undecided_histories = []
        share = budget // max(len(keys), 1)
        for of_key in keys:
            steps = StepBudget(share)
            try:
                if model is Model.BANK:
                    violation = _check_bank(of_key, may_overdraw)
                else:
                    violation = _check_set(of_key) if _is_set(of_key, model) else _check_register(of_key, steps)
            except OutOfBudgetError:
                violation = None
                undecided_histories.append(of_key)
            if violation:
                evidence = {
                    id(operation): operation
                    for operation in (*violation.context, *violation.conflicting, violation.culprit)
                }
                reason = _describe_violation(violation, word_moments)
                return Analysis(
                    Verdict.VIOLATED, reason, tuple(sorted(evidence.values(), key=_GET_BEGAN)), checked_count, unknown
                )
            budget -= share - max(steps.steps, 0)
    if undecided_histories:
        reason = (
            f"The search hit its step limit on {pluralize(len(undecided_histories), 'key')}; unique values avoid the "
            "search."
        )
        return Analysis(Verdict.UNKNOWN, reason, (), checked_count, unknown)
    if not checked_count:
        return Analysis(Verdict.NOT_TESTED, "No operation succeeded.", (), checked_count, unknown)
    if untested_reason := _describe_untested(by_key.values(), model):
        return Analysis(Verdict.NOT_TESTED, untested_reason, (), checked_count, unknown)
    return Analysis(Verdict.VALID, "", (), checked_count, unknown)


def _is_set(operations: list[Operation], model: Model) -> bool:
    if write := next((operation for operation in operations if operation.function != "read"), None):
        return write.function == "add"
    responses = [
        operation.value
        for operation in operations
        if operation.outcome is OperationOutcome.DONE and operation.value is not None
    ]
    is_expected = model is Model.SET or operations[0].key is not None
    return is_expected and all(isinstance(response, list | tuple) for response in responses)


def _describe_untested(keys: Collection[list[Operation]], model: Model) -> str | None:
    """Return why the reads of a history without a contradiction do not show that its writes were kept."""
    completed_operations = [
        operation for operation in chain(*keys) if operation.outcome is OperationOutcome.DONE or operation.found
    ]
    reads = [operation for operation in completed_operations if operation.function in ("read", "cas")]
    functions = {operation.function for operation in completed_operations}
    if model is Model.BANK and "transfer" in functions and len(reads) < 2:
        return "A bank was read only once, so no totals can be compared." if reads else "A bank was never read."
    if unread := sum(map(_count_unread_elements, keys)):
        return f"No set read covered {pluralize(unread, 'acknowledged element')}."
    # Registers and banks usually end without a last read, and each write hides the one before it anyway.
    writes = [
        operation
        for operation in completed_operations
        if operation.function in ("write", "transfer") and operation.began >= 0
    ]
    last_read = max((operation.ended for operation in reads), default=-inf)
    late_write_count = sum(operation.began > last_read for operation in writes)
    if 2 * late_write_count > len(writes):
        return f"Nothing was read after {late_write_count:,} of {pluralize(len(writes), 'acknowledged write')}."
    return None


def _count_unread_elements(operations: list[Operation]) -> int:
    """Return how many acknowledged adds no read has shown. Without a violation, no read began after them."""
    completed_operations = [operation for operation in operations if operation.outcome is OperationOutcome.DONE]
    unread = {operation.value for operation in completed_operations if operation.function == "add"}
    for operation in reversed(completed_operations):
        if unread and operation.function == "read":
            unread.difference_update(operation.value or ())
    return len(unread)


def _find_end(operation: Operation) -> float:
    return inf if operation.outcome is OperationOutcome.UNKNOWN else operation.ended


def _check_set(operations: list[Operation]) -> _Violation | None:
    adds: dict[Any, Operation] = {}  # the first add of each element that may have happened, else a refused one
    proofs: dict[Any, Operation] = {}  # the first operation to end that shows the element to be in the set
    for operation in sorted(operations, key=lambda each: (each.outcome is OperationOutcome.NOT_DONE, each.began)):
        if operation.function == "add":
            adds.setdefault(operation.value, operation)
    completed_operations = sorted(
        (operation for operation in operations if operation.outcome is OperationOutcome.DONE), key=_find_end
    )
    elements: list[Any] = []  # those of `proofs`, in the order of `ends`
    ends: list[float] = []
    add_counts = Counter(
        operation.value
        for operation in operations
        if operation.function == "add" and operation.outcome is not OperationOutcome.NOT_DONE
    )
    for operation in completed_operations:
        if operation.function == "read" and not isinstance(operation.value, list | tuple | None):
            return _Violation(operation, objection="a set must be a list of elements")
        held_elements = dict.fromkeys([operation.value] if operation.function == "add" else operation.value or ())
        due = elements[: bisect_left(ends, operation.began)] if operation.function == "read" else []
        if lost_elements := [element for element in due if element not in held_elements]:
            act = f"read the set without {_format_value(lost_elements[0])}"
            if len(lost_elements) > 1:
                act += f" and {len(lost_elements) - 1:,} more"
            return _Violation(operation, [proofs[lost_elements[0]]], act=act)
        for element in [element for element in held_elements if element not in proofs]:
            add = adds.get(element)
            if add is None or add.outcome is OperationOutcome.NOT_DONE or add.began > operation.ended:
                return _blame_source(operation, add, "added")._replace(
                    act=f"read the set with {_format_value(element)}"
                )
            proofs[element] = operation
            elements.append(element)
            ends.append(operation.ended)
        has_repeats = operation.function == "read" and len(held_elements) < len(operation.value or ())
        if has_repeats and (duplicate := _find_duplicate(operation, add_counts)):
            return duplicate
    return None


def _find_duplicate(read: Operation, add_counts: Counter[Any]) -> _Violation | None:
    """Return the violation of a read that has an element more often than it may have been added."""
    for element, count in Counter(read.value).items():
        if count > add_counts[element] > 0:
            act = f"read the set with {_format_value(element)} {count} times"
            return _Violation(read, objection=f"only {pluralize(add_counts[element], 'add')} inserted it", act=act)
    return None


def is_balance(value: Any) -> bool:
    """Return whether a value is a whole amount of a size that a database holds."""
    return type(value) in (int, float) and abs(value) < 2**64 and value == int(value)


def _check_bank(operations: list[Operation], may_overdraw: bool) -> _Violation | None:
    """Hold every read to the accounts and the total of the first."""
    reads = sorted(
        (
            operation
            for operation in operations
            if operation.function == "read" and operation.outcome is OperationOutcome.DONE
        ),
        key=_find_end,
    )
    first: dict[Any, int] | None = None
    for operation in reads:
        try:
            balances = dict(operation.value)
        except (TypeError, ValueError):
            return _Violation(operation, objection="a bank must map accounts to balances")
        for account, balance in balances.items():
            if not is_balance(balance):
                objection = "every balance must be an integer"
            elif balance < 0 and not may_overdraw:
                objection = "overdrafts are not allowed"
            else:
                continue
            return _Violation(
                operation, objection=objection, act=f"read {_format_value(balance)} in account {_format_name(account)}"
            )
        if first is None:
            first = balances
        if sum(balances.values()) != sum(first.values()) or balances.keys() != first.keys():
            objection = f"client {_format_name(reads[0].client)} read {_describe_total(first)} {{}}"
            return _Violation(operation, (), reads[:1], objection, f"read {_describe_total(balances)}")
    return None


def _describe_total(balances: dict[Any, int]) -> str:
    return f"a total of {sum(balances.values())} in {pluralize(len(balances), 'account')}"


def _blame_source(reader: Operation, source: Operation | None, verb: str = "wrote") -> _Violation:
    """Return the violation of an operation that saw a value whose write is missing, was refused or came later."""
    if source is None:
        return _Violation(reader, objection=f"no client {verb} it")
    if source is reader and reader.found:
        return _Violation(reader, objection="only this swap could have written that value, and it was rejected")
    if source.outcome is OperationOutcome.NOT_DONE:
        return _Violation(reader, [source])
    return _Violation(reader, (), [source], f"{_name_write(source)} only started {{}}")


def _check_register(operations: list[Operation], budget: StepBudget) -> _Violation | None:
    writers: dict[Any, Operation] = {}
    readers: dict[Any, list[Operation]] = {}
    is_unique = True
    for operation in operations:
        saw, left = find_effect(operation)
        if left is not NO_VALUE:
            is_unique = is_unique and left is not None and left not in writers
            writers[left] = operation
        elif saw is not NO_VALUE and operation.outcome is not OperationOutcome.UNKNOWN:
            readers.setdefault(saw, []).append(operation)
    for operation in operations:
        saw = find_effect(operation).saw
        if (
            saw is not NO_VALUE
            and saw is not None
            and saw not in writers
            and operation.outcome is not OperationOutcome.UNKNOWN
        ):
            return _blame_missing_write(operation, operations)
    if is_unique:
        return _Chains(operations, writers, readers).find_violation()
    evidence = search_contradiction(operations, budget)
    if not evidence:
        return None
    culprit = evidence[0]
    conflicting_operations = sorted(evidence[1:], key=_find_end)
    saw = find_effect(culprit).saw
    objection = f"no write of {_format_value(saw)} fits {'in between' if conflicting_operations else 'before'}"
    if (
        len(conflicting_operations) > 1
        or any(operation.ended >= culprit.began for operation in conflicting_operations)
        or saw is None
    ):
        objection = "no write order explains that"
    return _Violation(culprit, conflicting_operations, objection=objection)


def _blame_missing_write(reader: Operation, operations: list[Operation]) -> _Violation:
    saw = find_effect(reader).saw
    writes = (
        operation
        for operation in operations
        if operation.function != "read" and operation.outcome is OperationOutcome.NOT_DONE
    )
    refused_writes = (
        operation
        for operation in writes
        if (operation.value[1] if operation.function == "cas" else operation.value) == saw
    )
    return _blame_source(reader, next(refused_writes, None))


class _Chains:
    """The check of a register whose values are unique. A chain is named by its first value."""

    def __init__(
        self, operations: list[Operation], writers: dict[Any, Operation], readers: dict[Any, list[Operation]]
    ) -> None:
        self._operations = operations
        self._writers = writers
        self._readers = readers
        self._heads: list[Any] = [None]
        self._swaps: dict[Any, Operation] = {}  # by the value that each replaced
        self._zones: list[_Zone] = []

    def find_violation(self) -> _Violation | None:
        return self._link_swaps() or self._measure_zones() or self._compare_zones()

    def _link_swaps(self) -> _Violation | None:
        # An unknown write has happened if its value was seen, also by a swap that has happened. The rest is left out.
        proven_values = [value for value, writer in self._writers.items() if self._is_proven(value, writer)]
        for value in proven_values:  # which grows
            writer = self._writers[value]
            if writer.function != "cas":
                self._heads.append(value)
                continue
            replaced_value = writer.value[0]
            source = self._writers.get(replaced_value)
            if replaced_value is not None and source is None:
                return _blame_missing_write(writer, self._operations)
            if (rival := self._swaps.setdefault(replaced_value, writer)) is not writer:
                first, second = sorted((rival, writer), key=_GET_BEGAN)
                proofs = [read for operation in (first, second) for read in self._list_proof(operation)]
                return _Violation(second, [first], [*filter(None, [source]), *proofs])
            if source and not self._is_proven(replaced_value, source):
                proven_values.append(replaced_value)
        return None

    def _is_proven(self, value: Any, writer: Operation) -> bool:
        return writer.outcome is OperationOutcome.DONE or value in self._readers

    def _list_proof(self, swap: Operation) -> list[Operation]:
        return self._readers.get(swap.value[1], [])[:1] if swap.outcome is OperationOutcome.UNKNOWN else []

    def _list_steps(self, value: Any) -> Iterator[Sequence[Operation]]:
        """Yield the operations of a chain in their only order; the reads of one value have none among them."""
        if value is not None:
            yield (self._writers[value],)
        yield self._readers.get(value, ())
        while swap := self._swaps.get(value):
            value = swap.value[1]
            yield (swap,)
            yield self._readers.get(value, ())

    def _measure_zones(self) -> _Violation | None:
        """Find the zone of each chain. Return a violation if a step of one ended before an earlier step began."""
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
        for value, swap in unreached_swaps.items():  # swaps in a circle
            return _Violation(swap, (), [self._writers[value]], "that value can only result from this same swap")
        return None

    def _compare_zones(self) -> _Violation | None:
        """Return a violation if each of two chains has to come before the other."""
        self._zones.sort(key=attrgetter("first_end"))
        widest: list[_Zone] = []  # of the zones up to each index, the one with the latest beginning
        for index, zone in enumerate(self._zones):
            # These zones have an end before this one's last beginning, so their chains have to come first. Only the
            # widest of them needs a look: if this chain has to come before any of them, it has to before that one.
            count = bisect_left(self._zones, zone.last_beginning, 0, index, key=attrgetter("first_end"))
            rival = widest[count - 1] if count else None
            if rival is not None and rival.last_beginning > zone.first_end:
                older = list(chain(*self._list_steps(rival.head)))
                newer = list(chain(*self._list_steps(zone.head)))
                return _blame_overlap(older, rival.first_end, newer, self._writers)
            is_narrower = bool(widest) and widest[-1].last_beginning > zone.last_beginning
            widest.append(widest[-1] if is_narrower else zone)
        return None


def _blame_order(earlier_operation: Operation, later_operation: Operation, writers: dict[Any, Operation]) -> _Violation:
    """Return the violation within a chain: the later operation ended before the earlier one began."""
    saw, left = find_effect(earlier_operation)
    if saw is NO_VALUE or left == find_effect(later_operation).saw:
        return _blame_source(later_operation, earlier_operation)
    sources = (writers.get(find_effect(operation).saw) for operation in (earlier_operation, later_operation))
    return _Violation(earlier_operation, [later_operation], [operation for operation in sources if operation])


def _blame_overlap(
    older: list[Operation], older_end: float, newer: list[Operation], writers: dict[Any, Operation]
) -> _Violation:
    """Return the violation of two chains of which each has to precede the other."""
    replacing_write = min(newer, key=_find_end)
    stale = min((operation for operation in older if operation.began > replacing_write.ended), key=_GET_BEGAN)
    following_operation = min(
        (operation for operation in newer if operation.began > older_end),
        key=lambda each: (each is not replacing_write, each.began),
    )
    preceding_operations = [operation for operation in older if _find_end(operation) < following_operation.began]
    sources = [
        writers[saw]
        for operation in (stale, replacing_write, following_operation)
        if (saw := find_effect(operation).saw) in writers
    ]
    context = (
        sources
        if any(operation in sources for operation in preceding_operations)
        else sources + preceding_operations[-1:]
    )
    if following_operation.began > stale.ended:
        return _Violation(following_operation, [replacing_write, stale], context)
    return _Violation(stale, [replacing_write], [*context, following_operation])


def _describe_violation(violation: _Violation, word_moments: MomentWording) -> str:
    culprit, conflicting, context, objection, act = violation
    moments = {
        culprit.began,
        *(operation.ended for operation in conflicting),
        *(operation.began for operation in context[:1] if objection),
    }
    time_text = word_moments(moments)
    clauses = []
    for operation in conflicting:
        if operation.outcome is OperationOutcome.UNKNOWN:
            clauses.append(f"{_name_write(operation)} took effect")
        elif operation.function == "read" or operation.found:
            saw = "it" if act else _format_value(find_effect(operation).saw)
            clauses.append(f"client {_format_name(operation.client)} had read {saw} {time_text[operation.ended]}")
        else:
            outcome = "acknowledged" if operation.outcome is OperationOutcome.DONE else "refused"
            clauses.append(f"{_name_write(operation)} was {outcome} {time_text[operation.ended]}")
    if objection:
        clauses.append(objection.replace("{}", time_text[context[0].began]) if context else objection)
    preposition = "from" if culprit.function == "read" else "on"
    node = f" {preposition} {_format_name(culprit.node)}" if culprit.node else ""
    act = act or describe_act(culprit)
    return (
        f"Client {_format_name(culprit.client)} {act}{node} {time_text[culprit.began]}, although {join_words(clauses)}."
    )


def describe_act(operation: Operation) -> str:
    """Return what a client did or tried, such as `read 41` or `swapped 41 for 44`."""
    if operation.found:
        return f"found {_format_value(operation.found[0])} in a swap"
    if operation.function == "cas":
        return f"swapped {_format_value(operation.value[0])} for {_format_value(operation.value[1])}"
    return f"{ {'write': 'wrote', 'add': 'added'}.get(operation.function, 'read') } {_format_value(operation.value)}"


def _name_write(operation: Operation) -> str:
    if operation.function == "cas":
        return f"the swap of {_format_value(operation.value[0])} for {_format_value(operation.value[1])}"
    return f"the {operation.function} of {_format_value(operation.value)}"


def _format_value(value: Any) -> str:
    return "nothing" if value is None else _format_name(json.dumps(value, default=str))


def _format_name(name: int | str) -> str:
    return clean_line(name, MAX_SHOWN_LENGTH)
