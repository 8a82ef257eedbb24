"""Checks a history file, and explains violations that come from a wrong model or a missing option."""

import json
import shlex
from typing import Any

from console.model.consistency import Analysis, Model, Operation, OperationOutcome, Verdict
from console.util.safe_output import clean_line
from console.util.structs import replace

from .checker import DEFAULT_BUDGET, check_history
from .history_parser import BEFORE_FIRST_EVENT, ParsedHistory, split_key
from .history_text import HistoryError
from .model_fit import (
    Mismatch,
    find_shape_mismatch,
    list_seen_values,
    was_there_before,
)
from .violation import MAX_SHOWN_LENGTH

HINT_BUDGET = 1_000_000  # search steps for finding an option that would make a history pass
_NOT_PASSING = (Verdict.VIOLATED, Verdict.UNKNOWN)


class History(ParsedHistory):
    """A history file that can be checked. Create it from a path and call `evaluate` for the verdict."""

    def evaluate(self, initial: Any = None, *, may_overdraw: bool = False) -> Analysis:
        """Check the history and return the verdict. Use `locate` to find the evidence in the file.

        Raises HistoryError if an apparent violation is caused by checking against the wrong model.

        Args:
            initial: The initial value of every register, as decoded from JSON.
            may_overdraw: Whether the bank model allows negative balances.
        """
        analysis = self._run_checker(self.operations, self.freeze(initial), may_overdraw=may_overdraw)
        if analysis.verdict is not Verdict.VIOLATED:
            return analysis
        if self.workload.has_key_ranges:
            self._reject_wrong_model()
            hint = self._suggest_initial(analysis) if initial is None else None
        else:
            hint = self._suggest_overdraft()
        return replace(analysis, reason=f"{analysis.reason} {hint}") if hint else analysis

    def _run_checker(
        self, operations: list[Operation], initial: Any, budget: int = DEFAULT_BUDGET, *, may_overdraw: bool = False
    ) -> Analysis:
        """Check the operations. An `initial` value is treated as a write to each register before the first event."""
        initial_writes = [] if initial is None else _build_initial_writes(operations, initial)
        analysis = check_history([*operations, *initial_writes], self.model, budget, self.format_times, may_overdraw)
        evidence = tuple(operation for operation in analysis.evidence if operation.began != BEFORE_FIRST_EVENT)
        return replace(analysis, evidence=evidence, checked=analysis.checked - len(initial_writes))

    def _reject_wrong_model(self) -> None:
        """Raise HistoryError if the file seems to have been written for another model."""
        mismatch = self.mismatch or self._find_valueless_write() or find_shape_mismatch(self.operations)
        if mismatch is not None:
            raise HistoryError(f"{self.name_place(mismatch.moment)}: not a {self.model} history: {mismatch.reason}")
        if self.may_have_keys:
            by_key = self._run_checker([split_key(operation) for operation in self.operations], None)
            if by_key.verdict is not Verdict.VIOLATED:
                raise HistoryError(
                    f"{self.name_place(self.operations[0].began)}: the values may be [key, value] or plain pairs, "
                    "and the verdict depends on it; invoke the reads of a key with [key, null]"
                )

    def _find_valueless_write(self) -> Mismatch | None:
        """Find an incomplete write whose value is unknown, in a history that records values only on completion."""
        if not self.has_late_value:
            return None
        for operation in self.operations:
            is_unknown_write = operation.function != "read" and operation.outcome is OperationOutcome.UNKNOWN
            if is_unknown_write and operation.value is None:
                reason = f"the value and outcome of this {operation.function} are both unknown"
                return Mismatch(operation.began, reason)
        return None

    def _suggest_overdraft(self) -> str | None:
        if self._run_checker(self.operations, None, may_overdraw=True).verdict is Verdict.VIOLATED:
            return None
        return "If overdrafts are allowed, pass --negative-balances."

    def _suggest_initial(self, analysis: Analysis) -> str | None:
        """Return a hint with the `--initial` value that would explain the violation, or None.

        Raises HistoryError if the history proves that the register did not start empty.
        """
        key_operations = [operation for operation in self.operations if operation.key == analysis.evidence[0].key]
        if self.model is Model.SET or any(operation.function == "add" for operation in key_operations):
            return None
        # Try the first value that was observed on the key, then the values in the evidence.
        candidates = [*list_seen_values(key_operations)[:1], *list_seen_values(analysis.evidence)]
        for value in dict.fromkeys(candidates):
            if value is None or self._run_checker(key_operations, value, HINT_BUDGET).verdict in _NOT_PASSING:
                continue
            value_text = clean_line(json.dumps(value), MAX_SHOWN_LENGTH)
            option = f"--initial {shlex.quote(value_text)}"
            if was_there_before(value, self.operations):
                place = self.name_place(analysis.evidence[-1].began)
                raise HistoryError(f"{place}: the register holds {value_text} before any write; pass {option}")
            return f"If the initial value was {value_text}, pass {option}."
        return None


def _build_initial_writes(operations: list[Operation], value: Any) -> list[Operation]:
    """Return a write of `value` before the first event, for each key that is not a set."""
    all_keys = {operation.key for operation in operations}
    set_keys = {operation.key for operation in operations if operation.function == "add"}
    return [
        Operation(
            client="",
            function="write",
            value=value,
            outcome=OperationOutcome.DONE,
            began=BEFORE_FIRST_EVENT,
            ended=BEFORE_FIRST_EVENT,
            key=key,
        )
        for key in all_keys - set_keys
    ]
