"""Parses and validates histories in Jepsen's format, where each operation has an invocation and a completion."""

import gzip
import json
import zlib
from array import array
from collections.abc import Collection
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path
from typing import IO, Any

import msgspec

from console.model.consistency import Model, Operation, OperationOutcome
from console.util.formatting import join_words
from console.util.input.caps import HISTORY_FILE, HISTORY_VALUES, MAX_DEPTH, ExcessError
from console.util.input.text_file import NOT_TEXT_MESSAGE
from console.util.safe_output import clean_line
from console.util.structs import replace

from .history_text import HistoryError, list_values, open_text
from .history_writer import NS_PER_S
from .model_fit import (
    FrozenMap,
    Mismatch,
    describe_event_mismatch,
    is_pair,
)
from .violation import word_seconds
from .workloads import WORKLOAD_BY_WRITE_FUNCTION, WORKLOADS
from .workloads.base import READ, Workload

MAX_START_S = 1_000_000  # a larger first time is treated as absolute, and becomes the origin
BEFORE_FIRST_EVENT = -1  # before the first event
_FUNCTIONS = (READ, *WORKLOAD_BY_WRITE_FUNCTION)
# EDN keywords have a leading colon, so each word is accepted with and without one.
_FUNCTION_BY_WORD = {name: name for name in _FUNCTIONS}
_FUNCTION_BY_WORD |= {f":{name}": name for name in _FUNCTIONS}
_OUTCOME_BY_WORD = {outcome.value: outcome for outcome in OperationOutcome}
_OUTCOME_BY_WORD |= {f":{outcome.value}": outcome for outcome in OperationOutcome}
_NEMESIS_NAMES = ("nemesis", ":nemesis", -1)  # names of the process that injects faults
_PLAIN_TYPES = frozenset((int, str, float, type(None)))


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
    account_versions: tuple[tuple[int, int], ...] = ()


class ParsedHistory:
    """The operations parsed from a history file.

    As in Jepsen, event order defines time. An operation's `began` and `ended` are therefore zero-based *event
    indexes*, stored as floats, which `locate` maps back to lines. If the file's timestamps are out of order, the events
    are sorted by timestamp instead.
    """

    def __init__(self, path: Path, model: Model) -> None:
        """Read a JSON or EDN history, which may be gzipped. Raises OSError or HistoryError."""
        self.operations: list[Operation] = []
        self.model = model
        self.workload = WORKLOADS[model]
        self._lines = array("q")  # the line number of each event
        self._times = array("d")  # the time of each event

        # State that is needed only while parsing.
        self._origin_ns: float | None = None
        self._item_count = 0
        self._open_invocations: dict[int | str, tuple[int, _Event]] = {}  # (event index, event) by process
        self._interned_names: dict[int | str | None, Any] = {}  # interned to save memory
        self._has_keyed_read = False  # some read is invoked with [key, null]

        # Hints that the file was written for another model. They matter only if the check finds a violation.
        self.may_have_keys = False  # all values are pairs, which may or may not be [key, value]
        self.has_late_value = False  # some write has its value only in its completion event
        self.mismatch: Mismatch | None = None  # the first event that does not fit the model

        with ExitStack() as files:
            try:
                self._read_events(open_text(path, files))
            except (EOFError, zlib.error, gzip.BadGzipFile) as error:
                raise HistoryError("the gzip file is corrupt or truncated") from error
            except UnicodeError as error:
                raise HistoryError(NOT_TEXT_MESSAGE) from error
        if self.workload.has_key_ranges:
            self._split_keys()
        workload_by_key = self._validate_writes()
        self._validate_reads(workload_by_key)
        self._has_times = len(self._times) == len(self._lines)
        if self._has_times and any(later_time < earlier_time for earlier_time, later_time in pairwise(self._times)):
            self._order_by_time()

    def locate(self, event_index: float) -> tuple[int, float | None]:
        """Return the line number of an operation's `began` or `ended` event, and its time in seconds if known."""
        line = self._lines[int(event_index)]
        seconds = self._times[int(event_index)] if self._has_times else None
        return line, seconds

    def format_times(self, event_indexes: Collection[float]) -> dict[float, str]:
        """Describe when each event happened, by its time if the file has times and otherwise by its location."""
        real_indexes = [index for index in event_indexes if index != BEFORE_FIRST_EVENT]
        if self._has_times:
            by_seconds = word_seconds([self._times[int(index)] for index in real_indexes])
            words = {index: by_seconds[self._times[int(index)]] for index in real_indexes}
        else:
            words = {index: f"in {self.name_place(index)}" for index in real_indexes}
        return {**words, BEFORE_FIRST_EVENT: "before the history began"}

    def name_place(self, event_index: float) -> str:
        """Return an event's location, such as `line 7`, or `event 7` if the whole file is one line."""
        is_one_line = len(self._lines) > 1 and self._lines[0] == self._lines[-1]
        return f"event {int(event_index) + 1}" if is_one_line else f"line {self._lines[int(event_index)]}"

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
        for invocation_index, invocation in self._open_invocations.values():
            self._add_operation(invocation_index, invocation, invocation_index, invocation, OperationOutcome.UNKNOWN)

    def _add_event(self, line: int, data: Any) -> None:
        event_index = len(self._lines)
        self._lines.append(line)
        HISTORY_FILE.check_count(event_index + 1, "events")
        if type(data) is dict and data.get("process") in _NEMESIS_NAMES:
            # The event is not checked, but it needs a time to keep `_times` aligned with `_lines`.
            if len(self._times) == event_index:
                self._times.append(self._times[-1] if event_index else float("-inf"))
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
        event.value = self.freeze(event.value)
        if event.type in ("invoke", ":invoke"):
            self._add_invocation(event_index, event)
        else:
            self._add_completion(event_index, event)

    def _add_invocation(self, event_index: int, event: _Event) -> None:
        if event.process in self._open_invocations:
            earlier_index, _ = self._open_invocations[event.process]
            earlier_place = self.name_place(earlier_index)
            raise ValueError(
                f"process {event.process} invokes an operation while the one from {earlier_place} is still pending"
            )
        if event.f == "cas" and not is_pair(event.value):
            raise ValueError("a cas value must be [expected, new]")
        self._open_invocations[event.process] = event_index, event

    def _add_completion(self, event_index: int, event: _Event) -> None:
        if event.type not in _OUTCOME_BY_WORD:
            raise ValueError(f"type is {event.type[:40]!r}; it must be invoke, ok, fail or info")
        invocation_index, invocation = self._open_invocations.pop(event.process, (0, None))
        if invocation is None or invocation.f != event.f:
            raise ValueError(f"process {event.process} completes a {event.f} that it never invoked")
        self._add_operation(invocation_index, invocation, event_index, event, _OUTCOME_BY_WORD[event.type])

    def _add_time(self, time_ns: float) -> None:
        if not abs(time_ns) < 2**64:
            raise ExcessError("the timestamp exceeds 64 bits")
        if self._origin_ns is None:
            self._origin_ns = time_ns if time_ns > MAX_START_S * NS_PER_S else 0
        self._times.append((time_ns - self._origin_ns) / NS_PER_S)

    def _add_operation(
        self,
        invocation_index: int,
        invocation: _Event,
        completion_index: int,
        completion: _Event,
        outcome: OperationOutcome,
    ) -> None:
        function = invocation.f
        if self.mismatch is None:
            reason = describe_event_mismatch(function, invocation.value, completion.value, outcome)
            if reason:
                self.mismatch = Mismatch(invocation_index, reason)

        is_done = outcome is OperationOutcome.DONE
        found_values = ()
        if function == "read":
            value = completion.value if is_done else None
            if is_pair(invocation.value) and invocation.value[1] is None:
                self._has_keyed_read = True
        elif invocation.value is None and is_done:
            value = completion.value
            if value is not None:
                self.has_late_value = True
        else:
            value = invocation.value
            if function == "cas" and outcome is OperationOutcome.NOT_DONE and completion.found is not None:
                found_values = self.freeze(completion.found)
                if type(found_values) is not tuple or len(found_values) > 1:
                    raise ValueError("found must be a list with the single value that the cas observed")

        intern = self._interned_names.setdefault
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
                began=invocation_index,
                ended=completion_index,
                key=intern(key, key),
                node=node,
                found=found_values,
                account_versions=self.freeze(completion.account_versions) if is_done else (),
            )
        )

    def freeze(self, value: Any, depth: int = 0) -> Any:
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
            return FrozenMap((name, self.freeze(value[name], depth + 1)) for name in sorted(value))
        if _PLAIN_TYPES.issuperset(map(type, value)):
            return tuple(value)
        return tuple(self.freeze(item, depth + 1) for item in value)

    def _split_keys(self) -> None:
        """Split Jepsen's `[key, value]` pairs for independent keys, if every value has that form.

        A register may also hold plain pairs. Only three forms prove that the first item is a key: a read invoked with
        `[key, null]`, a read that returns `[key, null]` or `[key, [...]]`, and a cas of `[key, [expected, new]]`.
        Without one, the operations are left as they are and `may_have_keys` is set.
        """
        has_proof_of_keys = self._has_keyed_read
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
                has_proof_of_keys = True
        if has_proof_of_keys:
            self.operations = [split_key(operation) for operation in self.operations]
        self.may_have_keys = not has_proof_of_keys

    def _validate_writes(self) -> dict[int | str | None, Workload]:
        """Return the workload of each written key. Raises HistoryError if a write does not belong to the model.

        Workloads with key ranges may be mixed in one file, but not on one key.
        """
        workload_by_key: dict[int | str | None, Workload] = {}
        writes = [operation for operation in self.operations if operation.function != READ]
        for write in writes:
            workload = WORKLOAD_BY_WRITE_FUNCTION[write.function]
            may_be_mixed = workload.has_key_ranges and self.workload.has_key_ranges
            if workload is not self.workload and not may_be_mixed:
                raise self._build_wrong_model_error(write)
            earlier_workload = workload_by_key.setdefault(write.key, workload)
            if earlier_workload is not workload:
                functions = [each.writes[0] for each in WORKLOADS.values() if each in (earlier_workload, workload)]
                raise HistoryError(
                    f"{self.name_place(write.began)}: the same key has both {join_words(functions)} operations"
                )
        if writes and self.workload not in workload_by_key.values():
            raise self._build_wrong_model_error(writes[0])
        return workload_by_key

    def _build_wrong_model_error(self, write: Operation) -> HistoryError:
        problem = f"the {self.model} model does not support {write.function}"
        right_model = WORKLOAD_BY_WRITE_FUNCTION[write.function].model
        return HistoryError(f"{self.name_place(write.began)}: {problem}; use --model {right_model}")

    def _validate_reads(self, workload_by_key: dict[int | str | None, Workload]) -> None:
        """Raise HistoryError if all reads of a workload are malformed.

        If only some are malformed, the checker reports them as violations instead.
        """
        reads_by_workload: dict[Workload, list[Operation]] = {}
        for operation in self.operations:
            if operation.function != READ or operation.outcome is not OperationOutcome.DONE:
                continue
            workload = workload_by_key.get(operation.key) if self.workload.has_key_ranges else self.workload
            if workload is not None:
                reads_by_workload.setdefault(workload, []).append(operation)
        for workload, reads in reads_by_workload.items():
            if mismatch := workload.find_malformed_reads(reads):
                raise HistoryError(f"{self.name_place(mismatch.moment)}: {mismatch.reason}")

    def _order_by_time(self) -> None:
        """Renumber the events in timestamp order. At equal times, invocations come before completions."""
        times = self._times
        completions = {operation.ended for operation in self.operations if operation.ended != operation.began}
        old_indexes = sorted(range(len(times)), key=lambda index: (times[index], index in completions))
        new_index_by_old = array("q", [0]) * len(old_indexes)
        for new_index, old_index in enumerate(old_indexes):
            new_index_by_old[old_index] = new_index
        for position, operation in enumerate(self.operations):
            began = new_index_by_old[int(operation.began)]
            ended = new_index_by_old[int(operation.ended)]
            if ended < began:
                raise HistoryError(f"{self.name_place(operation.ended)}: completion time precedes invocation time")
            self.operations[position] = replace(operation, began=began, ended=ended)
        self._lines = array("q", (self._lines[index] for index in old_indexes))
        self._times = array("d", (times[index] for index in old_indexes))


def split_key(operation: Operation) -> Operation:
    """Move the key of a `[key, value]` pair into `Operation.key`."""
    if operation.value is None:
        return operation
    return replace(operation, key=operation.value[0], value=operation.value[1])
