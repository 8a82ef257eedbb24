"""Checks a history for consistency. `check_history` is a pure function that returns a verdict with evidence."""

from collections.abc import Sequence
from math import inf

from console.model.consistency import Analysis, Model, Operation, OperationOutcome, Verdict
from console.util.formatting import pluralize

from .search import OutOfBudgetError, StepBudget
from .violation import MomentWording, Violation, describe_violation, word_seconds
from .workloads import WORKLOAD_BY_WRITE_FUNCTION, WORKLOADS
from .workloads.base import READ, CheckOptions, Workload

DEFAULT_BUDGET = 40_000_000  # search steps; only registers with repeated values need any
# The first pass gives every key an equal share of the budget, so a hard key cannot hide a violation on another.
SEARCH_PASSES = 2
_KeyHistory = tuple[Workload, list[Operation]]


def check_history(
    operations: Sequence[Operation],
    model: Model,
    budget: int = DEFAULT_BUDGET,
    word_moments: MomentWording = word_seconds,
    may_overdraw: bool = False,
) -> Analysis:
    """Check each key independently. A violation on any key decides the verdict. Values must be hashable.

    A history may mix registers and sets. `model` applies to a key whose operations do not identify its workload.
    """
    succeeded = [operation for operation in operations if _has_succeeded(operation)]
    unknown = sum(op.outcome is OperationOutcome.UNKNOWN and op.function != READ for op in operations)

    def conclude(verdict: Verdict, reason: str = "", evidence: tuple[Operation, ...] = ()) -> Analysis:
        return Analysis(verdict, reason, evidence, len(succeeded), unknown)

    histories = _group_by_key(operations, WORKLOADS[model])
    violation, undecided_count = _find_violation(histories, budget, may_overdraw=may_overdraw)
    if violation is not None:
        return conclude(Verdict.VIOLATED, describe_violation(violation, word_moments), violation.list_evidence())
    if undecided_count:
        keys = pluralize(undecided_count, "key")
        return conclude(Verdict.UNKNOWN, f"The search hit its step limit on {keys}; unique values avoid the search.")
    if not succeeded:
        return conclude(Verdict.NOT_TESTED, "No operation succeeded.")
    if reason := _describe_untested(histories):
        return conclude(Verdict.NOT_TESTED, reason)
    late_count, write_count = _count_unread_writes(succeeded)
    if 2 * late_count > write_count:
        reason = f"Nothing was read after {late_count:,} of {pluralize(write_count, 'acknowledged write')}."
        return conclude(Verdict.NOT_TESTED, reason)
    return conclude(Verdict.VALID)


def _has_succeeded(operation: Operation) -> bool:
    """Return whether an operation got a definite result. A rejected CAS counts, because it has read its key."""
    return operation.outcome is OperationOutcome.DONE or bool(operation.found)


def _group_by_key(operations: Sequence[Operation], default: Workload) -> list[_KeyHistory]:
    by_key: dict[int | str | None, list[Operation]] = {}
    for operation in operations:
        by_key.setdefault(operation.key, []).append(operation)
    return [(_identify_workload(history, default), history) for history in by_key.values()]


def _identify_workload(history: list[Operation], default: Workload) -> Workload:
    """Infer a key's workload from its first write, or else from the shape of its reads."""
    if not default.has_key_ranges:
        return default
    for operation in history:
        if operation.function != READ:
            return WORKLOAD_BY_WRITE_FUNCTION[operation.function]

    may_be_set = default.model is Model.SET or history[0].key is not None
    responses = [read.value for read in history if read.outcome is OperationOutcome.DONE and read.value is not None]
    if may_be_set and all(isinstance(response, list | tuple) for response in responses):
        return WORKLOADS[Model.SET]
    return WORKLOADS[Model.REGISTER]


def _find_violation(histories: list[_KeyHistory], budget: int, *, may_overdraw: bool) -> tuple[Violation | None, int]:
    """Return the first violation found, and the number of keys whose search ran out of budget."""
    undecided = histories
    for _ in range(SEARCH_PASSES):
        pending = undecided
        undecided = []
        share = budget // max(len(pending), 1)
        for workload, history in pending:
            steps = StepBudget(share)
            try:
                if violation := workload.check(history, CheckOptions(steps, may_overdraw)):
                    return violation, 0
            except OutOfBudgetError:
                undecided.append((workload, history))
            budget -= share - max(steps.steps, 0)
    return None, len(undecided)


def _describe_untested(histories: list[_KeyHistory]) -> str | None:
    for workload in WORKLOADS.values():
        own_histories = [history for owner, history in histories if owner is workload]
        if reason := workload.describe_untested(own_histories):
            return reason
    return None


def _count_unread_writes(succeeded: list[Operation]) -> tuple[int, int]:
    """Return the number of blind writes that began after the last read, and the number of all blind writes.

    A blind write is one whose effect only a later read can verify. A few unread writes are normal, because many
    histories end without a final read and each write overwrites the previous one. If most writes are unread, the
    history is inconclusive.
    """
    blind_writes: set[str] = set()
    for workload in WORKLOADS.values():
        blind_writes.update(workload.blind_writes)
    # A write before time 0 represents the initial value of an imported history.
    writes = [op for op in succeeded if op.function in blind_writes and op.began >= 0]
    last_read = max((op.ended for op in succeeded if op.function in (READ, "cas")), default=-inf)
    late_count = sum(write.began > last_read for write in writes)
    return late_count, len(writes)
