"""The `Violation` type, and functions that describe a violation in one sentence."""

import json
from collections.abc import Callable, Collection, Sequence
from typing import Any, NamedTuple

from console.model.consistency import Operation, OperationOutcome
from console.util.formatting import join_words
from console.util.safe_output import clean_line

from .search import find_effect

MAX_SHOWN_LENGTH = 40  # maximum length of a value or name in a message
_MAX_TIME_DIGITS = 9  # nanoseconds
MomentWording = Callable[[Collection[float]], dict[float, str]]


def word_seconds(moments: Collection[float]) -> dict[float, str]:
    """Format each time as in `at 12.4s`, using the fewest digits that keep them distinct."""
    distinct_count = len(set(moments))
    for digits in range(1, _MAX_TIME_DIGITS + 1):
        rounded_moments = {round(moment, digits) for moment in moments}
        if len(rounded_moments) == distinct_count:
            break
    return {moment: f"at {moment:.{digits}f}s" for moment in moments}


class Violation(NamedTuple):
    """An inconsistent operation, with the details needed to explain it."""

    culprit: Operation
    conflicting: Sequence[Operation] = ()  # completed operations that contradict the culprit
    context: Sequence[Operation] = ()  # additional evidence that the sentence does not mention
    objection: str = ""  # a final clause, in which `{}` is the start time of `context[0]`
    act: str = ""  # overrides the default description of what the culprit did

    def list_evidence(self) -> tuple[Operation, ...]:
        """Return the distinct operations involved, ordered by start time."""
        unique = {id(operation): operation for operation in (*self.context, *self.conflicting, self.culprit)}
        return tuple(sorted(unique.values(), key=lambda operation: operation.began))


def blame_source(reader: Operation, source: Operation | None, verb: str = "wrote") -> Violation:
    """Build the violation for an operation that observed a value whose write is missing, failed, or came later."""
    if source is None:
        return Violation(reader, objection=f"no client {verb} it")
    if source is reader and reader.found:
        return Violation(reader, objection="only this swap could have written that value, and it was rejected")
    if source.outcome is OperationOutcome.NOT_DONE:
        return Violation(reader, [source])
    return Violation(reader, (), [source], f"{name_write(source)} only started {{}}")


def describe_violation(violation: Violation, word_moments: MomentWording) -> str:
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
            clauses.append(f"{name_write(operation)} took effect")
        elif operation.function == "read" or operation.found:
            observed = "it" if act else format_value(find_effect(operation).observed)
            clauses.append(f"client {format_name(operation.client)} had read {observed} {time_text[operation.ended]}")
        else:
            outcome = "acknowledged" if operation.outcome is OperationOutcome.DONE else "refused"
            clauses.append(f"{name_write(operation)} was {outcome} {time_text[operation.ended]}")
    if objection:
        clauses.append(objection.replace("{}", time_text[context[0].began]) if context else objection)
    preposition = "from" if culprit.function == "read" else "on"
    node = f" {preposition} {format_name(culprit.node)}" if culprit.node else ""
    act = act or describe_act(culprit)
    return (
        f"Client {format_name(culprit.client)} {act}{node} {time_text[culprit.began]}, although {join_words(clauses)}."
    )


def describe_act(operation: Operation) -> str:
    """Return what a client did or tried, such as `read 41` or `swapped 41 for 44`."""
    if operation.found:
        return f"found {format_value(operation.found[0])} in a swap"
    if operation.function == "cas":
        return f"swapped {format_value(operation.value[0])} for {format_value(operation.value[1])}"
    return f"{ {'write': 'wrote', 'add': 'added'}.get(operation.function, 'read') } {format_value(operation.value)}"


def name_write(operation: Operation) -> str:
    if operation.function == "cas":
        return f"the swap of {format_value(operation.value[0])} for {format_value(operation.value[1])}"
    return f"the {operation.function} of {format_value(operation.value)}"


def format_value(value: Any) -> str:
    return "nothing" if value is None else format_name(json.dumps(value, default=str))


def format_name(name: int | str) -> str:
    return clean_line(name, MAX_SHOWN_LENGTH)
