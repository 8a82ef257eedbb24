"""Reads and writes histories in Jepsen's format, where each operation has an invocation and a completion event."""

from __future__ import annotations

import gzip
import json
import shlex
import zlib
from array import array
from collections.abc import Collection
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path
from typing import IO, Any, Self

import msgspec

from console.boundary.caps import HISTORY_FILE, HISTORY_VALUES, MAX_DEPTH, ExcessError
from console.model.consistency import Analysis, Model, Operation, OperationOutcome, Verdict
from console.util.formatting import join_words
from console.util.safe_output import clean_line
from console.util.structs import replace

from .checker import DEFAULT_BUDGET, check_history
from .history_text import HistoryError, list_values, open_text
from .model_fit import (
    FrozenMap,
    Mismatch,
    describe_event_mismatch,
    find_shape_mismatch,
    is_pair,
    list_seen_values,
    was_there_before,
)
from .violation import MAX_SHOWN_LENGTH, word_seconds
from .workloads import WORKLOAD_BY_WRITE_FUNCTION, WORKLOADS
from .workloads.base import READ, Workload

NS_PER_S = 1_000_000_000
MAX_START_S = 1_000_000  # a larger first time is treated as absolute, and becomes the origin
START_MOMENT = -1  # before the first event
HINT_BUDGET = 1_000_000  # search steps for finding an option that would make a history pass
_UNEXPLAINED = (Verdict.VIOLATED, Verdict.UNKNOWN)
_FUNCTIONS = (READ, *WORKLOAD_BY_WRITE_FUNCTION)
# EDN keywords have a leading colon, so each word is accepted with and without one.
_FUNCTION_BY_WORD = {name: name for name in _FUNCTIONS}
_FUNCTION_BY_WORD |= {f":{name}": name for name in _FUNCTIONS}
_OUTCOME_BY_WORD = {outcome.value: outcome for outcome in OperationOutcome}
_OUTCOME_BY_WORD |= {f":{outcome.value}": outcome for outcome in OperationOutcome}
_NEMESIS_NAMES = ("nemesis", ":nemesis", -1)  # names of the process that injects faults
_PLAIN_TYPES = frozenset((int, str, float, type(None)))


class HistoryWriter:
    """Writes one JSON event per line, flushing each so that a crash loses nothing. Every method raises OSError."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("wb")
        self._index = 0
        self._process_count = 0
        self._process_by_client: dict[int | str, int] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def add_invocation(self, operation: Operation) -> None:
        """Write an operation's invocation event. Its `outcome` and `ended` are ignored."""
        if operation.client not in self._process_by_client:
            self._process_by_client[operation.client] = self._process_count
            self._process_count += 1
        value = None if operation.function == "read" else operation.value
        self._write(operation, "invoke", operation.began, value)

    def add_completion(self, operation: Operation) -> None:
        """Write an operation's completion event. After an unknown outcome, its client gets a new process number."""
        self._write(operation, operation.outcome.value, operation.ended, operation.value)
        if operation.outcome is OperationOutcome.UNKNOWN:
            del self._process_by_client[operation.client]

    def _write(self, operation: Operation, kind: str, time: float, value: Any) -> None:
        event: dict[str, Any] = {
            "index": self._index,
            "time": round(time * NS_PER_S),
            "process": self._process_by_client[operation.client],
            "type": kind,
            "f": operation.function,
            "value": value,
            "client": operation.client,
        }
        if operation.key is not None:
            event["key"] = operation.key
        if operation.node:
            event["node"] = operation.node
        if operation.found:
            event["found"] = operation.found
        self._file.write(msgspec.json.encode(event) + b"\n")
        self._file.flush()
        self._index += 1


class _Event(msgspec.Struct):
    process: int | str
    type: str
    f: str
    value: Any = None
    time: int | float | None = None
    key: int | str | None = None
    client: Any = None
    node: Any = None
    found: Any = None


class History:
    """The operations parsed from a history file.

    Create it from a path and call `evaluate` for the verdict. As in Jepsen, event order defines time, so `began` and
    `ended` are zero-based event numbers, which `locate` maps back to lines. If the file's timestamps are out of order,
    the events are sorted by timestamp instead.
    """

    def __init__(self, path: Path, model: Model) -> None:
        """Read a JSON or EDN history, which may be gzipped. Raises OSError or HistoryError."""
        self.operations: list[Operation] = []
        self._model = model
        self._workload = WORKLOADS[model]
        self._lines = array("q")  # the line number of each event
        self._times = array("d")  # the time of each event
        self._origin_ns: float | None = None
        self._item_count = 0
        self._open_invocations: dict[int | str, tuple[int, _Event]] = {}  # (event number, event) by process
        self._interned_names: dict[int | str | None, Any] = {}  # interned to save memory
        self._has_keyed_read = False  # some read is invoked with [key, null]
        self._may_have_keys = False  # all values are pairs, which may or may not be [key, value]
        self._has_late_value = False  # some write has its value only in its completion event
        self._mismatch: Mismatch | None = None  # the first event that does not fit the model
        with ExitStack() as files:
            try:
                self._read_events(open_text(path, files))
            except (EOFError, zlib.error, gzip.BadGzipFile) as error:
                raise HistoryError("the gzip file is corrupt or truncated") from error
            except UnicodeError as error:
                raise HistoryError(f"invalid text encoding ({error}); save it as UTF-8") from error
        if self._workload.has_key_ranges:
            self._split_keys()
        workload_by_key = self._check_writes()
        self._check_reads(workload_by_key)
        self._has_times = len(self._times) == len(self._lines)
        if self._has_times and any(later_time < earlier_time for earlier_time, later_time in pairwise(self._times)):
            self._order_by_time()

    def evaluate(self, initial: Any = None, *, may_overdraw: bool = False) -> Analysis:
        """Check the history and return the verdict. Use `locate` to find the evidence in the file.

        Raises HistoryError if an apparent violation is caused by checking against the wrong model.

        Args:
            initial: The initial value of every register, as decoded from JSON.
            may_overdraw: Whether the bank model allows negative balances.
        """
        analysis = self._check(self.operations, self._freeze(initial), may_overdraw=may_overdraw)
        if analysis.verdict is not Verdict.VIOLATED:
            return analysis
        if self._workload.has_key_ranges:
            self._refuse_other_model()
            hint = self._suggest_initial(analysis) if initial is None else None
        else:
            hint = self._suggest_overdraft()
        return replace(analysis, reason=f"{analysis.reason} {hint}") if hint else analysis

    def _check(
        self, operations: list[Operation], initial: Any, budget: int = DEFAULT_BUDGET, *, may_overdraw: bool = False
    ) -> Analysis:
        """Check the operations. An `initial` value is treated as a write to each register before the first event."""
        initial_writes = [] if initial is None else _build_initial_writes(operations, initial)
        analysis = check_history([*operations, *initial_writes], self._model, budget, self._format_times, may_overdraw)
        evidence = tuple(operation for operation in analysis.evidence if operation.began != START_MOMENT)
        return replace(analysis, evidence=evidence, checked=analysis.checked - len(initial_writes))

    def _refuse_other_model(self) -> None:
        mismatch = self._mismatch or self._find_unnamed_write() or find_shape_mismatch(self.operations)
        if mismatch is not None:
            raise HistoryError(f"{self.name_place(mismatch.moment)}: not a {self._model} history: {mismatch.reason}")
        if self._may_have_keys:
            by_key = self._check([_split_key(operation) for operation in self.operations], None)
            if by_key.verdict is not Verdict.VIOLATED:
                raise HistoryError(
                    f"{self.name_place(self.operations[0].began)}: the values may be [key, value] or plain pairs, "
                    "and the verdict depends on it; invoke the reads of a key with [key, null]"
                )

    def _find_unnamed_write(self) -> Mismatch | None:
        """Find an incomplete write whose value is unknown, in a history that records values only on completion."""
        if not self._has_late_value:
            return None
        for operation in self.operations:
            is_unknown_write = operation.function != "read" and operation.outcome is OperationOutcome.UNKNOWN
            if is_unknown_write and operation.value is None:
                reason = f"the value and outcome of this {operation.function} are both unknown"
                return Mismatch(operation.began, reason)
        return None

    def _suggest_overdraft(self) -> str | None:
        if self._check(self.operations, None, may_overdraw=True).verdict is Verdict.VIOLATED:
            return None
        return "If overdrafts are allowed, pass --negative-balances."

    def _suggest_initial(self, analysis: Analysis) -> str | None:
        """Return a hint with the `--initial` value that would explain the violation, or None.

        Raises HistoryError if the history proves that the register did not start empty.
        """
        key_operations = [operation for operation in self.operations if operation.key == analysis.evidence[0].key]
        if self._model is Model.SET or any(operation.function == "add" for operation in key_operations):
            return None
        # Try the first value that was observed on the key, then the values in the evidence.
        candidates = [*list_seen_values(key_operations)[:1], *list_seen_values(analysis.evidence)]
        for value in dict.fromkeys(candidates):
            if value is None or self._check(key_operations, value, HINT_BUDGET).verdict in _UNEXPLAINED:
                continue
            value_text = clean_line(json.dumps(value), MAX_SHOWN_LENGTH)
            option = f"--initial {shlex.quote(value_text)}"
            if was_there_before(value, self.operations):
                place = self.name_place(analysis.evidence[-1].began)
                raise HistoryError(f"{place}: the register holds {value_text} before any write; pass {option}")
            return f"If the initial value was {value_text}, pass {option}."
        return None

    def locate(self, moment: float) -> tuple[int, float | None]:
        """Return the line number of an operation's `began` or `ended` event, and its time in seconds if known."""
        line = self._lines[int(moment)]
        seconds = self._times[int(moment)] if self._has_times else None
        return line, seconds

    def _format_times(self, moments: Collection[float]) -> dict[float, str]:
        events = [moment for moment in moments if moment != START_MOMENT]
        if self._has_times:
            by_seconds = word_seconds([self._times[int(moment)] for moment in events])
            words = {moment: by_seconds[self._times[int(moment)]] for moment in events}
        else:
            words = {moment: f"in {self.name_place(moment)}" for moment in events}
        return {**words, START_MOMENT: "before the history began"}

    def name_place(self, moment: float) -> str:
        """Return an event's location, such as `line 7`, or `event 7` if the whole file is one line."""
        is_one_line = len(self._lines) > 1 and self._lines[0] == self._lines[-1]
        return f"event {int(moment) + 1}" if is_one_line else f"line {self._lines[int(moment)]}"

    def _read_events(self, text: IO[str]) -> None:
        for line, data in list_values(text):
            try:
                self._add_event(line, data)
            except ValueError as error:
                place = f"line {line}"
                shares_line = len(self._lines) > 1 and self._lines[-2] == line
                if shares_line:
                    place += f", event {len(self._lines)}"
                raise HistoryError(f"{place}: {clean_line(error, 200)}") from error
        # An operation that never completed has an unknown outcome.
        for began, invocation in self._open_invocations.values():
            self._add_operation(began, invocation, began, invocation, OperationOutcome.UNKNOWN)

    def _add_event(self, line: int, data: Any) -> None:
        number = len(self._lines)
        self._lines.append(line)
        HISTORY_FILE.check_count(number + 1, "events")
        if type(data) is dict and data.get("process") in _NEMESIS_NAMES:
            # The event is not checked, but it needs a time to keep `_times` aligned with `_lines`.
            if len(self._times) == number:
                self._times.append(self._times[-1] if number else float("-inf"))
            return
        try:
            event = msgspec.convert(data, _Event)
        except msgspec.ValidationError as error:
            raise ValueError(f"an event must be an object with process, type, f and value ({error})") from error
        if event.time is not None:
            self._add_time(event.time)
        if event.f not in _FUNCTION_BY_WORD:
            raise ValueError(f"f is {event.f[:40]!r}; only {join_words(_FUNCTIONS)} can be checked")
        event.f = _FUNCTION_BY_WORD[event.f]
        event.value = self._freeze(event.value)
        if event.type in ("invoke", ":invoke"):
            self._add_invocation(number, event)
        else:
            self._add_completion(number, event)

    def _add_invocation(self, number: int, event: _Event) -> None:
        if event.process in self._open_invocations:
            earlier_number, _ = self._open_invocations[event.process]
            earlier_place = self.name_place(earlier_number)
            raise ValueError(
                f"process {event.process} invokes an operation while the one from {earlier_place} is still pending"
            )
        if event.f == "cas" and not is_pair(event.value):
            raise ValueError("a cas value must be [expected, new]")
        self._open_invocations[event.process] = number, event

    def _add_completion(self, number: int, event: _Event) -> None:
        if event.type not in _OUTCOME_BY_WORD:
            raise ValueError(f"type is {event.type[:40]!r}; it must be invoke, ok, fail or info")
        began, invocation = self._open_invocations.pop(event.process, (0, None))
        if invocation is None or invocation.f != event.f:
            raise ValueError(f"process {event.process} completes a {event.f} that it never invoked")
        self._add_operation(began, invocation, number, event, _OUTCOME_BY_WORD[event.type])

    def _add_time(self, time_ns: float) -> None:
        if not abs(time_ns) < 2**64:
            raise ExcessError("the timestamp exceeds 64 bits")
        if self._origin_ns is None:
            self._origin_ns = time_ns if time_ns > MAX_START_S * NS_PER_S else 0
        self._times.append((time_ns - self._origin_ns) / NS_PER_S)

    def _add_operation(
        self, began: int, invocation: _Event, end_index: int, completion: _Event, outcome: OperationOutcome
    ) -> None:
        function = invocation.f
        value = invocation.value
        found_values = ()
        intern = self._interned_names.setdefault
        if self._mismatch is None and (reason := describe_event_mismatch(function, value, completion.value, outcome)):
            self._mismatch = Mismatch(began, reason)
        if function == "read":
            if is_pair(value) and value[1] is None:
                self._has_keyed_read = True
            value = completion.value if outcome is OperationOutcome.DONE else None
        elif value is None and outcome is OperationOutcome.DONE:
            value = completion.value
            if value is not None:
                self._has_late_value = True
        elif function == "cas" and outcome is OperationOutcome.NOT_DONE and completion.found is not None:
            found_values = self._freeze(completion.found)
            if type(found_values) is not tuple or len(found_values) > 1:
                raise ValueError("found must be a list with the single value that the cas observed")

        client = invocation.client if type(invocation.client) in (int, str) else invocation.process
        key = completion.key if invocation.key is None else invocation.key
        node = completion.node or invocation.node
        node = intern(node, node) if type(node) is str else ""
        self.operations.append(
            Operation(
                client=client,
                function=function,
                value=value,
                outcome=outcome,
                began=began,
                ended=end_index,
                key=intern(key, key),
                node=node,
                found=found_values,
            )
        )

    def _freeze(self, value: Any, depth: int = 0) -> Any:
        """Convert a value to a hashable form. Booleans become strings, because `True == 1` in Python."""
        kind = type(value)
        if kind in _PLAIN_TYPES:
            return value
        if kind is bool:
            return json.dumps(value)
        if depth > MAX_DEPTH:
            raise ExcessError(f"nested deeper than {MAX_DEPTH} levels")
        self._item_count += len(value)
        HISTORY_VALUES.check_count(self._item_count, "items in all values")
        if kind is dict:
            return FrozenMap((name, self._freeze(value[name], depth + 1)) for name in sorted(value))
        if _PLAIN_TYPES.issuperset(map(type, value)):
            return tuple(value)
        return tuple(self._freeze(item, depth + 1) for item in value)

    def _split_keys(self) -> None:
        """Split Jepsen's `[key, value]` pairs for independent keys, if every value has that form."""
        is_certain = self._has_keyed_read
        for operation in self.operations:
            if operation.function == "read" and operation.outcome is not OperationOutcome.DONE:
                continue
            if operation.key is not None or not is_pair(operation.value):
                return
            key, value = operation.value
            if not isinstance(key, int | str):
                return
            if operation.function == "cas" and not is_pair(value):
                return
            is_keyed_read = operation.function == "read" and isinstance(value, tuple | None)
            if is_keyed_read or operation.function == "cas":
                is_certain = True
        if is_certain:
            self.operations = [_split_key(operation) for operation in self.operations]
        self._may_have_keys = not is_certain

    def _check_writes(self) -> dict[int | str | None, Workload]:
        """Return the workload of each written key. Raises HistoryError if a write does not belong to the model.

        Workloads with key ranges may be mixed in one file, but not on one key.
        """
        workload_by_key: dict[int | str | None, Workload] = {}
        writes = [operation for operation in self.operations if operation.function != READ]
        for write in writes:
            workload = WORKLOAD_BY_WRITE_FUNCTION[write.function]
            may_be_mixed = workload.has_key_ranges and self._workload.has_key_ranges
            if workload is not self._workload and not may_be_mixed:
                raise self._build_wrong_model_error(write)
            earlier_workload = workload_by_key.setdefault(write.key, workload)
            if earlier_workload is not workload:
                functions = [each.writes[0] for each in WORKLOADS.values() if each in (earlier_workload, workload)]
                raise HistoryError(
                    f"{self.name_place(write.began)}: the same key has both {join_words(functions)} operations"
                )
        if writes and self._workload not in workload_by_key.values():
            raise self._build_wrong_model_error(writes[0])
        return workload_by_key

    def _build_wrong_model_error(self, write: Operation) -> HistoryError:
        problem = f"the {self._model} model does not support {write.function}"
        right_model = WORKLOAD_BY_WRITE_FUNCTION[write.function].model
        return HistoryError(f"{self.name_place(write.began)}: {problem}; use --model {right_model}")

    def _check_reads(self, workload_by_key: dict[int | str | None, Workload]) -> None:
        """Raise HistoryError if all reads of a workload are malformed.

        If only some are malformed, the checker reports them as violations instead.
        """
        reads_by_workload: dict[Workload, list[Operation]] = {}
        for operation in self.operations:
            if operation.function != READ or operation.outcome is not OperationOutcome.DONE:
                continue
            workload = workload_by_key.get(operation.key) if self._workload.has_key_ranges else self._workload
            if workload is not None:
                reads_by_workload.setdefault(workload, []).append(operation)
        for workload, reads in reads_by_workload.items():
            if mismatch := workload.find_malformed_reads(reads):
                raise HistoryError(f"{self.name_place(mismatch.moment)}: {mismatch.reason}")

    def _order_by_time(self) -> None:
        """Renumber the events in timestamp order. At equal times, invocations come before completions."""
        times = self._times
        completions = {operation.ended for operation in self.operations if operation.ended != operation.began}
        order = sorted(range(len(times)), key=lambda number: (times[number], number in completions))
        ranks = array("q", [0]) * len(order)  # the new number of each event
        for rank, number in enumerate(order):
            ranks[number] = rank
        for index, operation in enumerate(self.operations):
            began = ranks[int(operation.began)]
            end_rank = ranks[int(operation.ended)]
            if end_rank < began:
                raise HistoryError(f"{self.name_place(operation.ended)}: completion time precedes invocation time")
            self.operations[index] = replace(operation, began=began, ended=end_rank)
        self._lines = array("q", (self._lines[n] for n in order))
        self._times = array("d", (times[n] for n in order))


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
            began=START_MOMENT,
            ended=START_MOMENT,
            key=key,
        )
        for key in all_keys - set_keys
    ]


def _split_key(operation: Operation) -> Operation:
    if operation.value is None:
        return operation
    return replace(operation, key=operation.value[0], value=operation.value[1])
