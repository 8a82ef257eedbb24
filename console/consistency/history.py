"""Histories as files in Jepsen's JSON form: two events for each operation, its invocation and its completion."""

from __future__ import annotations

import gzip
import io
import json
import re
import zlib
from array import array
from collections.abc import Collection, Iterator
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path
from typing import IO, Any, Self

import msgspec
from msgspec.structs import replace

from console.boundary.caps import HISTORY_EVENT, HISTORY_FILE, HISTORY_VALUES, MAX_DEPTH, Excess
from console.boundary.text_file import GZIP_MARK, find_encoding
from console.model.consistency import Ending, Judgement, Model, Operation
from console.model.text import clean_line

from .checker import check_history, word_seconds

NS_PER_S = 1_000_000_000
BLOCK_LENGTH = 1 << 18  # characters that are read at once
MAX_START_S = 1_000_000  # a later first time is a date, and times then count from it
_VALUE_GAP = re.compile(r"[\s,]*")
_NOT_TEXT = re.compile("[\udc80-\udcff\0]")
_FUNCTION_BY_WORD = {colon + name: name for name in ("read", "write", "cas", "add", "transfer") for colon in ("", ":")}
_ENDING_BY_WORD = {colon + ending.value: ending for ending in Ending for colon in ("", ":")}
_NEMESIS_NAMES = ("nemesis", ":nemesis", -1)  # the process that causes the faults
_PLAIN_TYPES = frozenset((int, str, float, type(None)))


class HistoryError(ValueError):
    """A file is no history; the message is one line with the place and the cause."""


class HistoryWriter:
    """Writes one event a line, each at once, so that a crash loses none. Every method raises OSError."""

    def __init__(self, path: Path) -> None:
        self._file = path.open("wb")
        self._index = self._process_count = 0
        self._process_by_client: dict[int | str, int] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def add_invocation(self, operation: Operation) -> None:
        """Write that the operation begins; its `ending` and `ended` are not used."""
        if operation.client not in self._process_by_client:
            self._process_by_client[operation.client] = self._process_count
            self._process_count += 1
        self._write(operation, "invoke", operation.began, None if operation.function == "read" else operation.value)

    def add_completion(self, operation: Operation) -> None:
        """Write how the operation ended. After an unknown outcome its client goes on as a new process."""
        self._write(operation, operation.ending.value, operation.ended, operation.value)
        if operation.ending is Ending.UNKNOWN:
            del self._process_by_client[operation.client]

    def _write(self, operation: Operation, kind: str, time: float, value: Any) -> None:
        event: dict[str, Any] = {
            "index": self._index,
            "time": round(time * NS_PER_S),
            "process": self._process_by_client[operation.client],
        }
        event |= {"type": kind, "f": operation.function, "value": value, "client": operation.client}
        extras = {"key": operation.key, "node": operation.node or None, "found": operation.found or None}
        self._file.write(
            msgspec.json.encode(event | {name: each for name, each in extras.items() if each is not None}) + b"\n"
        )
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
    """The operations of a file. As in Jepsen the order of the events is their time, so `began` and `ended` are the
    numbers of events, from 0. Only a file whose times do not follow its order is put in the order of its times."""

    def __init__(self, path: Path, model: Model) -> None:
        """Read a JSON list of events or one event a line, also packed by gzip. Raises OSError and HistoryError."""
        self.operations: list[Operation] = []
        self._model = model
        self._lines, self._times = array("q"), array("d")  # of each event
        self._origin_ns: float | None = None
        self._item_count = 0
        self._open: dict[int | str, tuple[int, _Event]] = {}
        self._shared: dict[int | str | None, Any] = {}  # one object for all uses of a name
        self._has_keyed_read = False
        with ExitStack() as files:
            try:
                self._read_events(_open_text(path, files))
            except (EOFError, zlib.error, gzip.BadGzipFile) as error:
                raise HistoryError("it is compressed by gzip, and damaged or without its end") from error
            except UnicodeError as error:
                raise HistoryError(f"it is no text ({error}); save it as UTF-8") from error
        if model is Model.BANK:
            self._check_bank()
        else:
            self._split_keys()
            self._check_models()
        self._has_times = len(self._times) == len(self._lines)
        if self._has_times and any(later < earlier for earlier, later in pairwise(self._times)):
            self._order_by_time()

    def judge(self) -> Judgement:
        """Return the verdict; `locate` tells where the events of its evidence are."""
        return check_history(self.operations, self._model, word_moments=self._word_moments)

    def locate(self, moment: float) -> tuple[int, float | None]:
        """Return the line of an operation's `began` or `ended`, and its seconds if the file has times."""
        return self._lines[int(moment)], self._times[int(moment)] if self._has_times else None

    def _word_moments(self, moments: Collection[float]) -> dict[float, str]:
        if not self._has_times:
            return {moment: f"in {self.name_place(moment)}" for moment in moments}
        words = word_seconds([self._times[int(moment)] for moment in moments])
        return {moment: words[self._times[int(moment)]] for moment in moments}

    def name_place(self, moment: float) -> str:
        """Return `line 7` for an event, or `event 7` if the whole file is one line."""
        is_one_line = len(self._lines) > 1 and self._lines[0] == self._lines[-1]
        return f"event {int(moment) + 1}" if is_one_line else f"line {self._lines[int(moment)]}"

    def _read_events(self, text: IO[str]) -> None:
        for line, data in _list_values(text):
            try:
                self._add_event(line, data)
            except ValueError as error:
                number = f", event {len(self._lines)}" if self._lines[-2:-1] == self._lines[-1:] else ""
                raise HistoryError(f"line {line}{number}: {clean_line(error, 200)}") from error
        for began, invocation in self._open.values():
            self._add_operation(began, invocation, began, invocation, Ending.UNKNOWN)

    def _add_event(self, line: int, data: Any) -> None:
        number = len(self._lines)
        self._lines.append(line)
        HISTORY_FILE.check_count(number + 1, "events")
        if type(data) is dict and data.get("process") in _NEMESIS_NAMES:
            if len(self._times) == number:
                self._times.append(self._times[-1] if number else float("-inf"))
            return
        try:
            event = msgspec.convert(data, _Event)
        except msgspec.ValidationError as error:
            raise ValueError(f"an event is an object with process, type, f and value ({error})") from error
        if event.time is not None:
            self._add_time(event.time)
        if event.f not in _FUNCTION_BY_WORD:
            raise ValueError(f"f is {event.f[:40]!r}; only read, write, cas, add and transfer can be checked")
        event.f, event.value = _FUNCTION_BY_WORD[event.f], self._freeze(event.value)
        if event.type in ("invoke", ":invoke"):
            if event.process in self._open:
                earlier = self.name_place(self._open[event.process][0])
                raise ValueError(f"process {event.process} begins an operation, but that of {earlier} has not ended")
            if event.f == "cas" and not _is_pair(event.value):
                raise ValueError("the value of a cas is [expected, new]")
            self._open[event.process] = number, event
        elif event.type not in _ENDING_BY_WORD:
            raise ValueError(f"type is {event.type[:40]!r}; it must be invoke, ok, fail or info")
        elif event.process not in self._open or self._open[event.process][1].f != event.f:
            raise ValueError(f"process {event.process} ends a {event.f} that it has not invoked")
        else:
            self._add_operation(*self._open.pop(event.process), number, event, _ENDING_BY_WORD[event.type])

    def _add_time(self, time_ns: float) -> None:
        if not abs(time_ns) < 2**64:
            raise Excess("a time that exceeds 64 bits")
        if self._origin_ns is None:
            self._origin_ns = time_ns if time_ns > MAX_START_S * NS_PER_S else 0
        self._times.append((time_ns - self._origin_ns) / NS_PER_S)

    def _add_operation(self, began: int, invocation: _Event, ended: int, completion: _Event, ending: Ending) -> None:
        function, value, found, share = invocation.f, invocation.value, (), self._shared.setdefault
        if function == "read":
            self._has_keyed_read = self._has_keyed_read or (_is_pair(value) and value[1] is None)
            value = completion.value if ending is Ending.DONE else None
        elif value is None and ending is Ending.DONE:
            value = completion.value
        elif function == "cas" and ending is Ending.NOT_DONE and completion.found is not None:
            found = self._freeze(completion.found)
            if type(found) is not tuple or len(found) > 1:
                raise ValueError("found is a list of the one value that a cas has met")
        client = invocation.client if type(invocation.client) in (int, str) else invocation.process
        key = completion.key if invocation.key is None else invocation.key
        node = completion.node or invocation.node
        node = share(node, node) if type(node) is str else ""
        self.operations.append(Operation(client, function, value, ending, began, ended, share(key, key), node, found))

    def _freeze(self, value: Any, depth: int = 0) -> Any:
        """Return a value that can be hashed. `true` becomes a text, because Python takes it for 1."""
        kind = type(value)
        if kind in _PLAIN_TYPES:
            return value
        if kind is bool:
            return json.dumps(value)
        if depth > MAX_DEPTH:
            raise Excess(f"nested deeper than {MAX_DEPTH} levels")
        self._item_count += len(value)
        HISTORY_VALUES.check_count(self._item_count, "items in all values")
        if kind is dict:
            return tuple((name, self._freeze(value[name], depth + 1)) for name in sorted(value))
        if _PLAIN_TYPES.issuperset(map(type, value)):
            return tuple(value)
        return tuple(self._freeze(each, depth + 1) for each in value)

    def _split_keys(self) -> None:
        """Take apart the `[key, value]` of Jepsen's independent keys, if every value is one."""
        is_certain = self._has_keyed_read
        for each in self.operations:
            if each.function == "read" and each.ending is not Ending.DONE:
                continue
            if each.key is not None or not _is_pair(each.value) or not isinstance(each.value[0], int | str):
                return
            if each.function == "cas" and not _is_pair(each.value[1]):
                return
            is_keyed_read = each.function == "read" and isinstance(each.value[1], tuple | None)
            is_certain = is_certain or is_keyed_read or each.function == "cas"
        for index, each in enumerate(self.operations if is_certain else ()):
            if each.value is not None:
                self.operations[index] = replace(each, key=each.value[0], value=each.value[1])

    def _check_bank(self) -> None:
        """Raise HistoryError unless the operations are transfers, and reads of balances."""
        for each in self.operations:
            if each.function not in ("read", "transfer"):
                other = Model.SET if each.function == "add" else Model.REGISTER
                raise HistoryError(f"{self.name_place(each.began)}: a bank has no {each.function}; use --model {other}")
            if each.function == "read" and each.ending is Ending.DONE and not _are_balances(each.value):
                raise HistoryError(f"{self.name_place(each.ended)}: the read of a bank is {{account: whole balance}}")

    def _check_models(self) -> None:
        """Raise HistoryError if the operations are not those of the model; keys of both models may be mixed."""
        is_set_by_key: dict[int | str | None, bool] = {}
        writes = [each for each in self.operations if each.function != "read"]
        for each in writes:
            if each.function == "transfer":
                raise HistoryError(f"{self.name_place(each.began)}: a {self._model} has no transfer; use --model bank")
            if is_set_by_key.setdefault(each.key, each.function == "add") != (each.function == "add"):
                raise HistoryError(f"{self.name_place(each.began)}: one key is both written and added to")
        if writes and (self._model is Model.SET) not in is_set_by_key.values():
            other = Model.REGISTER if self._model is Model.SET else Model.SET
            place = self.name_place(writes[0].began)
            raise HistoryError(f"{place}: a {self._model} has no {writes[0].function}; use --model {other}")
        for each in self.operations if any(is_set_by_key.values()) else ():
            if each.function == "read" and is_set_by_key.get(each.key) and not isinstance(each.value, tuple | None):
                raise HistoryError(f"{self.name_place(each.ended)}: the read of a set is a list of its elements")

    def _order_by_time(self) -> None:
        times, ends = self._times, {each.ended for each in self.operations if each.ended != each.began}
        order = sorted(range(len(times)), key=lambda number: (times[number], number in ends))
        ranks = array("q", bytes(8 * len(order)))
        for rank, number in enumerate(order):
            ranks[number] = rank
        for index, each in enumerate(self.operations):
            began, ended = ranks[int(each.began)], ranks[int(each.ended)]
            if ended < began:
                raise HistoryError(f"{self.name_place(each.ended)}: its time is before that of its invocation")
            self.operations[index] = replace(each, began=began, ended=ended)
        self._lines, self._times = array("q", (self._lines[n] for n in order)), array("d", (times[n] for n in order))


def _is_pair(value: Any) -> bool:
    return type(value) is tuple and len(value) == 2


def _are_balances(value: Any) -> bool:
    return type(value) is tuple and all(
        _is_pair(each) and type(each[0]) in (int, str) and type(each[1]) is int and abs(each[1]) < 2**64
        for each in value
    )


def _open_text(path: Path, files: ExitStack) -> IO[str]:
    raw: Any = files.enter_context(path.open("rb"))
    if raw.peek(2).startswith(GZIP_MARK):
        raw = files.enter_context(gzip.GzipFile(fileobj=raw))
    encoding = find_encoding(raw.peek(400)[:400])
    return files.enter_context(io.TextIOWrapper(raw, encoding, "surrogateescape"))


def _refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is no number")


def _list_values(file: IO[str]) -> Iterator[tuple[int, Any]]:
    """Yield each value of a JSON list, or of a text of one value after another, with its line. Raises HistoryError."""
    decode = json.JSONDecoder(parse_constant=_refuse_constant).raw_decode
    text, start, line, length, has_more = "", 0, 1, 0, True
    brackets: str | None = None  # those of the list that were read; empty if the file is no list
    while True:
        position = _VALUE_GAP.match(text, start).end()  # type: ignore[union-attr] # the pattern matches everywhere
        line, start = line + text.count("\n", start, position), position
        first: str = text[start : start + 1]
        if brackets is None and first != "":
            brackets = "[" if first == "[" else ""
            start += len(brackets)
            continue
        if first == "]" and brackets == "[":
            brackets, start = "[]", start + 1
            continue
        if not first and not has_more:
            break
        try:
            if first and brackets == "[]":
                raise ValueError("there is more after the end of the list")
            try:
                value, position = decode(text, start)
            except json.JSONDecodeError as error:
                if not has_more or text.find("\n", error.pos) >= 0:  # no token goes on in the next line
                    raise
                HISTORY_EVENT.check_size(len(text) - start)
                block = file.read(max(BLOCK_LENGTH, len(text) - start))
                text, start, length, has_more = text[start:] + block, 0, length + len(block), bool(block)
                HISTORY_FILE.check_size(length)
                if not block.isascii() and (wrong := _NOT_TEXT.search(text)):
                    line += text.count("\n", 0, wrong.start())
                    raise ValueError("it is not UTF-8; save it as UTF-8") from None
                continue
        except (ValueError, RecursionError) as error:
            raise _explain_error(error, text, start, line) from error
        yield line, value
        line, start = line + text.count("\n", start, position), position
    if brackets in (None, "["):
        raise HistoryError(
            f"line {line}: the list has no end; is the file cut off?" if brackets else "line 1: it is empty"
        )


def _explain_error(error: Exception, text: str, start: int, line: int) -> HistoryError:
    cause = f"nested deeper than {MAX_DEPTH} levels" if isinstance(error, RecursionError) else str(error)
    if isinstance(error, json.JSONDecodeError):
        line += text.count("\n", start, min(error.pos, len(text.rstrip())))
        cause = (
            f"not JSON: {error.msg.removesuffix(' at')} at {text[error.pos : error.pos + 20].partition(chr(10))[0]!r}"
        )
        if re.match(r"(#[\w.]+)?[({\s]+:", text[start : start + 100]):
            cause = "this is EDN; convert it to JSON, for example with `jet --to json`"
        elif not text[error.pos :].strip() or ("\n" not in text[error.pos :].strip() and "}" not in text[error.pos :]):
            cause += "; is the file cut off?"
    return HistoryError(f"line {line}: {clean_line(cause, 200)}")
