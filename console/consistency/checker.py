"""The checker: a pure function from a history to a verdict, with the few operations that contradict each other.

A register whose values are unique is checked in n log n steps by zones (Gibbons and Korach, "Testing shared memories",
SIAM J. Comput. 26, 1997, section 4). A write, the swaps that follow from it and the reads of their values form a chain
that no other write can interrupt. There is an order if each chain agrees with the clock, and no two chains each have
an operation that ended before one of the other began.
"""

from __future__ import annotations

import json
from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple

from console.model.consistency import Ending, Judgement, Model, Operation, Verdict
from console.model.text import pluralize

from .search import NOTHING, Budget, OutOfBudget, find_effect, search_contradiction

DEFAULT_BUDGET = 40_000_000  # steps of the search; unique values and sets need none
MAX_SHOWN_LENGTH = 40  # of a value or a name in a sentence
_BEGAN = attrgetter("began")


class _Violation(NamedTuple):
    """`culprit` does not fit, although `witnesses` had ended. `context` is evidence that the sentence leaves out.
    `objection` follows the witnesses, with `{}` for the beginning of the first context. `act`: what a set's reader did."""

    culprit: Operation
    witnesses: Sequence[Operation] = ()
    context: Sequence[Operation] = ()
    objection: str = ""
    act: str = ""


def check_history(
    operations: Sequence[Operation],
    model: Model,
    budget: int = DEFAULT_BUDGET,
    name_moment: Callable[[float], str] | None = None,
) -> Judgement:
    """Judge each key by itself; a violation on any key wins. Values of registers and elements must be hashable.

    `name_moment` words a time for the sentence, such as `in line 7`; by default it is seconds.
    """
    by_key: dict[int | str | None, list[Operation]] = {}
    for operation in operations:
        by_key.setdefault(operation.key, []).append(operation)
    checked = sum(each.ending is Ending.DONE or bool(each.found) for each in operations)
    unknown = sum(each.ending is Ending.UNKNOWN and each.function != "read" for each in operations)
    undecided = list(by_key.values())
    for _ in range(2):  # every key gets its share first, so that a hard one cannot hide the violation of another
        keys, undecided, share = undecided, [], budget // max(len(undecided), 1)
        for of_key in keys:
            steps = Budget(share)
            try:
                violation = _check_set(of_key) if model is Model.SET else _check_register(of_key, steps)
            except OutOfBudget:
                violation = None
                undecided.append(of_key)
            if violation:
                evidence = {id(each): each for each in (*violation.context, *violation.witnesses, violation.culprit)}
                reason = _describe_violation(violation, name_moment)
                return Judgement(
                    Verdict.VIOLATED, reason, tuple(sorted(evidence.values(), key=_BEGAN)), checked, unknown
                )
            budget -= share - max(steps.steps, 0)
    if undecided:
        reason = f"The search ran out of steps on {pluralize(len(undecided), 'key')}; unique values need no search."
        return Judgement(Verdict.UNKNOWN, reason, (), checked, unknown)
    if not checked:
        return Judgement(Verdict.NOT_TESTED, "No operation was done.", (), checked, unknown)
    if model is Model.SET and any(_is_unread(of_key) for of_key in by_key.values()):
        return Judgement(Verdict.NOT_TESTED, "A set was never read.", (), checked, unknown)
    return Judgement(Verdict.VALID, "", (), checked, unknown)


def _is_unread(operations: list[Operation]) -> bool:
    return {each.function for each in operations if each.ending is Ending.DONE} == {"add"}


def _find_end(operation: Operation) -> float:
    return inf if operation.ending is Ending.UNKNOWN else operation.ended


def _check_set(operations: list[Operation]) -> _Violation | None:
    adds: dict[Any, Operation] = {}  # the first add of each element that may have happened, else a refused one
    proofs: dict[Any, Operation] = {}  # the first operation to end that shows the element to be in the set
    for each in sorted(operations, key=lambda each: (each.ending is Ending.NOT_DONE, each.began)):
        if each.function == "add":
            adds.setdefault(each.value, each)
    done = sorted((each for each in operations if each.ending is Ending.DONE), key=_find_end)
    elements: list[Any] = []  # those of `proofs`, in the order of `ends`
    ends: list[float] = []
    for each in done:
        held = dict.fromkeys([each.value] if each.function == "add" else each.value or ())
        due = elements[: bisect_left(ends, each.began)] if each.function == "read" else []
        if lost := [element for element in due if element not in held]:
            act = f"read the set without {_show(lost[0])}" + (f" and {len(lost) - 1:,} more" if lost[1:] else "")
            return _Violation(each, [proofs[lost[0]]], act=act)
        for element in [element for element in held if element not in proofs]:
            add = adds.get(element)
            if add is None or add.ending is Ending.NOT_DONE or add.began > each.ended:
                return _blame_source(each, add, "added")._replace(act=f"read the set with {_show(element)}")
            proofs[element] = each
            elements.append(element)
            ends.append(each.ended)
    return None


def _blame_source(reader: Operation, source: Operation | None, verb: str = "wrote") -> _Violation:
    """Return the violation of an operation that saw a value whose write is missing, was refused or came later."""
    if source is None:
        return _Violation(reader, objection=f"no client {verb} it")
    if source.ending is Ending.NOT_DONE:
        return _Violation(reader, [source])
    return _Violation(reader, (), [source], f"{_name_write(source)} began only {{}}")


def _check_register(operations: list[Operation], budget: Budget) -> _Violation | None:
    writers: dict[Any, Operation] = {}
    readers: dict[Any, list[Operation]] = {}
    is_unique = True
    for each in operations:
        saw, left = find_effect(each)
        if left is not NOTHING:
            is_unique = is_unique and left is not None and left not in writers
            writers[left] = each
        elif saw is not NOTHING and each.ending is not Ending.UNKNOWN:
            readers.setdefault(saw, []).append(each)
    for each in operations:
        saw = find_effect(each)[0]
        if saw is not NOTHING and saw is not None and saw not in writers and each.ending is not Ending.UNKNOWN:
            return _blame_missing_write(each, operations)
    if is_unique:
        return _check_chains(operations, writers, readers)
    evidence = search_contradiction(operations, budget)
    if not evidence:
        return None
    witnesses = sorted(evidence[1:], key=_find_end)
    return _Violation(evidence[0], witnesses, objection="no order of the writes explains that")


def _blame_missing_write(reader: Operation, operations: list[Operation]) -> _Violation:
    saw = find_effect(reader)[0]
    writes = (each for each in operations if each.function != "read" and each.ending is Ending.NOT_DONE)
    refused = (each for each in writes if (each.value[1] if each.function == "cas" else each.value) == saw)
    return _blame_source(reader, next(refused, None))


def _check_chains(
    operations: list[Operation], writers: dict[Any, Operation], readers: dict[Any, list[Operation]]
) -> _Violation | None:
    # An unknown write has happened if its value was seen, also by a swap that has happened. The others are left out.
    swaps: dict[Any, Operation] = {}  # by the value that each replaced
    heads: list[Any] = [None]
    for value, writer in writers.items():
        has_happened = writer.ending is Ending.DONE or value in readers
        while has_happened and writer.function == "cas":
            value = writer.value[0]
            if (rival := swaps.setdefault(value, writer)) is not writer:
                first, second = sorted((rival, writer), key=_BEGAN)
                return _Violation(second, [first], [writers[value]] if value in writers else [])
            if value is not None and value not in writers:
                return _blame_missing_write(writer, operations)
            writer = writers.get(value, writer)
            has_happened = value is not None and writer.ending is Ending.UNKNOWN and value not in readers
        if has_happened:
            heads.append(value)

    def list_chain(value: Any) -> Iterable[Sequence[Operation]]:
        """Yield the operations of a chain in their only order; the reads of one value have none among them."""
        if value is not None:
            yield (writers[value],)
        yield readers.get(value, ())
        while swap := swaps.get(value):
            value = swap.value[1]
            yield (swap,)
            yield readers.get(value, ())

    zones: list[tuple[float, float, Any]] = []  # the first end and the last beginning in each chain
    unreached = set(swaps)
    for head in heads:
        first_end, last_beginning, latest = -inf if head is None else inf, -inf, None
        for step in list_chain(head):
            for each in step:
                end = _find_end(each)
                if latest and end < last_beginning:
                    return _blame_order(latest, each, writers)
                if end < first_end:
                    first_end = end
            for each in step:
                if each.began > last_beginning:
                    last_beginning, latest = each.began, each
                if each.function == "cas" and each.ending is not Ending.NOT_DONE:
                    unreached.discard(each.value[0])
        zones.append((first_end, last_beginning, head))
    if unreached:
        swap = next(each for value, each in swaps.items() if value in unreached)
        return _Violation(swap, (), [writers[swap.value[0]]], "that value can only follow from this very swap")
    zones.sort(key=lambda zone: zone[0])
    ends = [zone[0] for zone in zones]
    widest = list(accumulate(zones, lambda wide, zone: zone if zone[1] > wide[1] else wide))
    for index, (first_end, last_beginning, head) in enumerate(zones):
        before = bisect_left(ends, last_beginning, 0, index)
        if before and widest[before - 1][1] > first_end:
            older_end, _, older_head = widest[before - 1]
            older, newer = ([each for step in list_chain(value) for each in step] for value in (older_head, head))
            return _blame_overlap(older, older_end, newer, writers)
    return None


def _blame_order(earlier: Operation, later: Operation, writers: dict[Any, Operation]) -> _Violation:
    """Return the violation within a chain: `later` has to follow `earlier`, but ended before that began."""
    saw, left = find_effect(earlier)
    if saw is NOTHING or left == find_effect(later)[0]:
        return _blame_source(later, earlier)
    sources = (writers.get(find_effect(each)[0]) for each in (earlier, later))
    return _Violation(earlier, [later], [each for each in sources if each])


def _blame_overlap(
    older: list[Operation], older_end: float, newer: list[Operation], writers: dict[Any, Operation]
) -> _Violation:
    """Return the violation of two chains of which each has to precede the other."""
    replacing = min(newer, key=_find_end)
    stale = min((each for each in older if each.began > replacing.ended), key=_BEGAN)
    following = min(
        (each for each in newer if each.began > older_end), key=lambda each: (each is not replacing, each.began)
    )
    preceding = [each for each in older if _find_end(each) < following.began]
    sources = [writers[saw] for each in (stale, replacing, following) if (saw := find_effect(each)[0]) in writers]
    context = sources if any(each in sources for each in preceding) else sources + preceding[-1:]
    if following.began > stale.ended:
        return _Violation(following, [replacing, stale], context)
    return _Violation(stale, [replacing], [*context, following])


def _describe_violation(violation: _Violation, name_moment: Callable[[float], str] | None) -> str:
    culprit, witnesses, context, objection, act = violation
    moments = {culprit.began, *(each.ended for each in witnesses), *(each.began for each in context[:1] if objection)}
    name_moment = name_moment or choose_time_wording(moments)
    clauses = []
    for each in witnesses:
        if each.ending is Ending.UNKNOWN:
            clauses.append(f"{_name_write(each)} took effect")
        elif each.function == "read" or each.found:
            saw = "it" if act else _show(find_effect(each)[0])
            clauses.append(f"client {_show_name(each.client)} had read {saw} {name_moment(each.ended)}")
        else:
            outcome = "acknowledged" if each.ending is Ending.DONE else "refused"
            clauses.append(f"{_name_write(each)} was {outcome} {name_moment(each.ended)}")
    if objection:
        clauses.append(objection.replace("{}", name_moment(context[0].began)) if context else objection)
    node = f" {'from' if culprit.function == 'read' else 'on'} {_show_name(culprit.node)}" if culprit.node else ""
    listed = ", ".join(clauses[:-1]) + " and " * (len(clauses) > 1) + clauses[-1]
    act = act or describe_act(culprit)
    return f"Client {_show_name(culprit.client)} {act}{node} {name_moment(culprit.began)}, although {listed}."


def choose_time_wording(moments: set[float]) -> Callable[[float], str]:
    """Return a function that words seconds with the fewest digits that tell these moments apart."""
    digits = next((n for n in (1, 2, 3, 4) if len({round(moment, n) for moment in moments}) == len(moments)), 6)
    return lambda moment: f"at {moment:.{digits}f} s"


def describe_act(operation: Operation) -> str:
    """Return what a client did or tried, such as `read 41` or `swapped 41 for 44`."""
    if operation.found:
        return f"found {_show(operation.found[0])} in a swap"
    if operation.function == "cas":
        return f"swapped {_show(operation.value[0])} for {_show(operation.value[1])}"
    return f"{ {'write': 'wrote', 'add': 'added'}.get(operation.function, 'read') } {_show(operation.value)}"


def _name_write(operation: Operation) -> str:
    if operation.function == "cas":
        return f"the swap of {_show(operation.value[0])} for {_show(operation.value[1])}"
    return f"the {operation.function} of {_show(operation.value)}"


def _show(value: Any) -> str:
    return "nothing" if value is None else _show_name(json.dumps(value, default=str))


def _show_name(name: int | str) -> str:
    text = json.dumps(str(name))[1:-1] if not str(name).isprintable() else str(name)
    return text if len(text) <= MAX_SHOWN_LENGTH else text[: MAX_SHOWN_LENGTH - 1] + "…"
