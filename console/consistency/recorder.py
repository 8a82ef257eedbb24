"""Clients that read and write registers, sets and accounts, and the verdict on what they saw so far.

Every value is unique and no write is repeated. Three clients share a key range and send at the same moments, so that
their requests overlap, and a range that is away stalls no other. A key retires while its history is short.
"""

from __future__ import annotations

import asyncio
import itertools
import re
from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any, Protocol

from msgspec import Struct, field

from console.faults.lab import read_loop_time
from console.model import consistency
from console.model.consistency import (
    CLIENTS,
    MAX_CHECK_RATE,
    Analysis,
    CheckTick,
    Model,
    Operation,
    OperationOutcome,
    Verdict,
)
from console.tikv.raw_client import RawResult
from console.util.structs import replace

from .checker import check_history
from .keys import RETRY_S, format_prefix

CLIENT_GROUPS = 3  # each works on every third range
MAX_JITTER_S = 0.004
MAX_OPERATIONS = 500_000  # of one check, which keeps them all
REGISTER_OPERATIONS = 100  # a register's key retires after so many operations
REGISTER_UNKNOWN = 3  # or after so many with an unknown outcome
SET_ELEMENTS = 30  # a set's key retires after so many elements
SHARE_BY_STEP = {"read": 25, "write": 20, "cas": 20, "add": 20, "read set": 5, "read retired": 10}
SHARE_BY_BANK_STEP = {"transfer": 10, "read bank": 10}
MAX_TRANSFER = 20
REVISIT_PERIOD_S = 1.0  # between two reads from a store that led before: a deposed leader must not answer


class BankClient(Protocol):
    """The calls that need transactions."""

    async def read_balances(self) -> RawResult: ...
    async def transfer(self, source: int, target: int, amount: int) -> RawResult: ...


class KeyClient(Protocol):
    """The calls of `RawClient` that the recorder makes."""

    sent: Counter[str]

    async def get(self, key: bytes, store: int | None, /, *, is_stale: bool) -> RawResult: ...
    async def scan(self, prefix: bytes, limit: int, /) -> RawResult: ...
    async def put(self, key: bytes, value: bytes, /) -> RawResult: ...
    async def swap(self, key: bytes, expected: bytes | None, value: bytes, /) -> RawResult: ...
    def list_stores(self, key: bytes, /) -> list[int]: ...
    def find_former_leader(self, key: bytes, /) -> int | None: ...


class HistorySink(Protocol):
    """The place where operations are kept, as two events each."""

    def add_invocation(self, operation: Operation) -> None:
        """Take an operation that is about to be sent."""

    def add_completion(self, operation: Operation) -> None:
        """Take an operation that has ended."""


class _Key(Struct, eq=False):
    """A register, or a set, whose elements are keys below `stored`."""

    name: str
    stored: bytes
    model: Model
    operations: list[Operation] = field(default_factory=list)
    writes: int = 0
    unknown: int = 0
    seen: int | None = None  # the newest value that a client knows of

    @property
    def is_full(self) -> bool:
        if self.model is Model.SET:
            return self.writes >= SET_ELEMENTS
        return len(self.operations) >= REGISTER_OPERATIONS or self.unknown >= REGISTER_UNKNOWN


class _Range(Struct, eq=False):
    prefix: bytes
    written_at: float
    keys: list[_Key] = field(default_factory=list)
    present: dict[Model, _Key] = field(default_factory=dict)
    is_unreachable: bool = False  # only reads are sent until one succeeds, for each lost write weakens the check
    revisited_at: float = 0.0


class Recorder:
    """The clients of the check, which write each operation into a history.

    Args:
        now: The clock of all operations.
        sinks: For the history of each workload.
        bank: Without it, there are only registers and sets.
        rate: The operations per second of all clients together.
    """

    def __init__(
        self,
        client: KeyClient,
        run_id: str,
        parts: int,
        now: Callable[[], float],
        sinks: dict[Model, HistorySink],
        bank: BankClient | None = None,
        *,
        through_sql: bool = False,
        rate: float = MAX_CHECK_RATE,
    ) -> None:
        self._interval_s = CLIENTS / rate  # between two requests of a client
        self._bank = bank
        self._accounts = _Key(Model.BANK.value, b"", Model.BANK)
        self._shares = SHARE_BY_STEP | (SHARE_BY_BANK_STEP if bank else {})
        self._client = client
        self._now = now
        self._sinks = sinks
        self._random = Random(run_id)
        self._ranges = [_Range(format_prefix(part, run_id, is_encoded=not through_sql), now()) for part in range(parts)]
        self._numbers = itertools.count(1)
        self._key_numbers = itertools.count(1)
        self._pending_operations: dict[int, tuple[_Key, Operation]] = {}  # by client
        self._changed_keys: dict[_Key, None] = {}
        self._undecided_keys: dict[_Key, Analysis] = {}
        self._violation: Analysis | None = None
        self._recent: list[Operation] = []
        self._error_codes = Counter[str]()
        self._ticked_at = now()
        self._is_stopping = False
        self.outcomes = Counter[OperationOutcome]()
        self.served: set[str] = set()  # the servers that have served an operation since this was last cleared
        self.longest_gap_s = 0.0
        self.stale_reads = False

    async def record(self) -> None:
        """Send requests until `stop` is called, or the history is as long as it may be."""
        await self._read_bank(0)  # the total before any transfer
        async with asyncio.TaskGroup() as group:
            for client in range(CLIENTS):
                group.create_task(self._run_client(client))
        self._note_gaps()
        self._is_stopping = True

    def stop(self) -> None:
        """Let each client end after its present request."""
        self._note_gaps()
        self._is_stopping = True

    async def read_all(self, timeout_s: float) -> int:
        """Read every key once more from its leader. Returns how many could not be read in time."""
        unread_keys = [(part, key) for part in self._ranges for key in part.keys]
        deadline = read_loop_time() + timeout_s

        async def read_some(client: int) -> None:
            while unread_keys and read_loop_time() < deadline:
                part, key = unread_keys.pop()
                if not await self._read(client, part, key, is_final=True):
                    unread_keys.insert(0, (part, key))
                    await asyncio.sleep(RETRY_S)

        await asyncio.gather(*map(read_some, range(CLIENTS)))
        while not (is_bank_read := await self._read_bank(0)) and read_loop_time() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(RETRY_S)
        return len(unread_keys) if is_bank_read else len(unread_keys) + 1

    def evaluate(self) -> Analysis:
        """Check the keys that have changed. A write that still waits for its response counts as unknown."""
        if self._violation is None:
            for key in self._changed_keys:
                waiting_operations = (
                    op for its_key, op in self._pending_operations.values() if its_key is key and op.function != "read"
                )
                analysis = check_history([*key.operations, *waiting_operations], key.model)
                self._undecided_keys.pop(key, None)
                if analysis.verdict is Verdict.UNKNOWN:
                    self._undecided_keys[key] = analysis
                elif analysis.verdict is Verdict.VIOLATED:
                    self._violation = analysis
                    break
        self._changed_keys.clear()
        reads = (
            op for op in self._accounts.operations if op.function == "read" and op.outcome is OperationOutcome.DONE
        )
        self._accounts.operations = list(itertools.islice(reads, 1))  # all later ones are held to this one alone
        checked_count = self.outcomes[OperationOutcome.DONE]
        plain = Analysis(Verdict.VALID) if checked_count else Analysis(reason="no operation succeeded")
        worst = self._violation or next(iter(self._undecided_keys.values()), plain)
        return replace(worst, checked=checked_count, unknown=self.outcomes[OperationOutcome.UNKNOWN])

    def take_tick(self) -> CheckTick:
        """Return what happened since the last call."""
        began = self._ticked_at
        self._ticked_at = self._now()
        self._note_gaps()
        cell_s = max(self._ticked_at - began, 1e-6) / consistency.CELLS_PER_TICK
        lanes = [[consistency.IDLE_CELL] * consistency.CELLS_PER_TICK for _ in range(CLIENTS)]
        waiting_operations = [
            (replace(op, ended=self._ticked_at), consistency.WAITING_CELL)
            for _, op in self._pending_operations.values()
        ]
        # A cell shows the worst that happened in it.
        ordered_operations = sorted(self._recent, key=lambda op: list(OperationOutcome).index(op.outcome))
        for op, mark in [*waiting_operations, *((op, _choose_mark(op)) for op in ordered_operations)]:
            first, last = (min(max(0, int((t - began) / cell_s)), len(lanes[0]) - 1) for t in (op.began, op.ended))
            if op.ended - op.began >= cell_s:
                lanes[int(op.client)][first : last + 1] = consistency.WAITING_CELL * (last - first) + mark
            elif mark != consistency.WAITING_CELL:  # a quick one has not waited, though it may span two cells
                lanes[int(op.client)][last] = mark
        latencies = [op.ended - op.began for op in self._recent if op.outcome is OperationOutcome.DONE or op.found]
        sent_counts = dict(self._client.sent)
        tested_count = len(self._recent)
        self._recent = []
        self._client.sent.clear()
        tick = CheckTick(
            round(began, 3), round(self._ticked_at, 3), tuple(map("".join, lanes)), sent_counts, tested_count
        )
        error_codes = dict(self._error_codes)
        self._error_codes.clear()
        return replace(tick, served=len(latencies), served_s=round(sum(latencies), 4), error_codes=error_codes)

    def _note_gaps(self) -> None:
        if not self._is_stopping:
            self.longest_gap_s = max(self.longest_gap_s, self._now() - min(part.written_at for part in self._ranges))

    async def _run_client(self, client: int) -> None:
        ranges = self._ranges[client % CLIENT_GROUPS :: CLIENT_GROUPS]
        while not self._is_stopping and self.outcomes.total() < MAX_OPERATIONS:
            until_next_s = self._interval_s - read_loop_time() % self._interval_s
            await asyncio.sleep(until_next_s + self._random.uniform(0, MAX_JITTER_S))
            part = ranges[int(read_loop_time() / self._interval_s) % len(ranges)]
            (step,) = (
                ["read"] if part.is_unreachable else self._random.choices([*self._shares], [*self._shares.values()])
            )
            if step in SHARE_BY_BANK_STEP:
                if step == "transfer":
                    await self._transfer(client)
                else:
                    await self._read_bank(client)
                continue
            key = self._find_key(part, Model.SET if step in ("add", "read set") else Model.REGISTER)
            if step.startswith("read"):
                await self._read(client, part, self._random.choice(part.keys) if step == "read retired" else key)
            else:
                await self._write(client, part, key, step)

    def _find_key(self, part: _Range, model: Model) -> _Key:
        if model not in part.present or part.present[model].is_full:
            name = f"{model[0]}{next(self._key_numbers)}"
            part.present[model] = _Key(name, part.prefix + f"{name}.".encode(), model)
            part.keys.append(part.present[model])
        return part.present[model]

    async def _read(self, client: int, part: _Range, key: _Key, *, is_final: bool = False) -> bool:
        operation = self._begin(client, key, "read", None)
        former = None
        is_stale = self.stale_reads and not is_final
        revisits = not (is_final or is_stale) and client < CLIENT_GROUPS and read_loop_time() > part.revisited_at
        if key.model is Model.SET:
            result = await self._client.scan(key.stored, SET_ELEMENTS * CLIENTS)
            value: Any = [_decode(k.removeprefix(key.stored)) for k in result.found[0]] if result.found else None
        else:
            former = self._client.find_former_leader(key.stored) if revisits else None
            peer = self._random.choice(self._client.list_stores(key.stored) or [None]) if is_stale else former
            result = await self._client.get(key.stored, peer, is_stale=is_stale)
            value = _decode(result.found[0]) if result.found else None
            if former is not None:
                part.revisited_at = read_loop_time() + REVISIT_PERIOD_S
            if peer is None and result.found:
                key.seen = value if isinstance(value, int) else None
        if result.outcome is OperationOutcome.DONE:
            part.is_unreachable = False
        # A read changes nothing, so one without a response was not done.
        outcome = OperationOutcome.DONE if result.outcome is OperationOutcome.DONE else OperationOutcome.NOT_DONE
        self._end(key, replace(operation, value=value, outcome=outcome), result)
        if former is not None and outcome is not OperationOutcome.DONE:
            self._recent.pop()  # a former leader has to refuse, so the lanes do not show that
        return outcome is OperationOutcome.DONE

    async def _write(self, client: int, part: _Range, key: _Key, function: str) -> None:
        number = next(self._numbers)
        expected = key.seen
        operation = self._begin(client, key, function, (expected, number) if function == "cas" else number)
        key.writes += 1
        result: RawResult
        if function == "cas":
            result = await self._client.swap(key.stored, None if expected is None else b"%d" % expected, b"%d" % number)
        else:
            stored = key.stored + b"%d" % number if function == "add" else key.stored
            result = await self._client.put(stored, b"%d" % number)
        if result.outcome is OperationOutcome.DONE:
            self._note_gaps()
            part.written_at = self._now()
            key.seen = number
        key.unknown += result.outcome is OperationOutcome.UNKNOWN
        part.is_unreachable = bool(result.error)
        found_values = tuple(map(_decode, result.found))
        self._end(key, replace(operation, outcome=result.outcome, found=found_values), result)

    async def _read_bank(self, client: int) -> bool:
        """Return False if there is a bank, and it could not be read."""
        if self._bank is None:
            return True
        operation = self._begin(client, self._accounts, "read", None)
        result = await self._bank.read_balances()
        value = result.found[0] if result.found else None
        self._end(self._accounts, replace(operation, value=value, outcome=result.outcome), result)
        return result.outcome is OperationOutcome.DONE

    async def _transfer(self, client: int) -> None:
        assert self._bank is not None
        source, target = self._random.sample(range(consistency.ACCOUNTS), 2)
        amount = self._random.randint(1, MAX_TRANSFER)
        operation = self._begin(client, self._accounts, "transfer", {"from": source, "to": target, "amount": amount})
        result = await self._bank.transfer(source, target, amount)
        self._end(self._accounts, replace(operation, outcome=result.outcome), result)

    def _begin(self, client: int, key: _Key, function: str, value: Any) -> Operation:
        began = self._now()
        operation = Operation(
            client=client,
            function=function,
            value=value,
            outcome=OperationOutcome.UNKNOWN,
            began=began,
            ended=began,
            key=key.name,
        )
        self._pending_operations[client] = key, operation
        self._sinks[key.model].add_invocation(operation)
        return operation

    def _end(self, key: _Key, operation: Operation, result: RawResult) -> None:
        operation = replace(operation, ended=self._now(), node=result.store)
        if result.code:
            self._error_codes[result.code] += 1
        del self._pending_operations[int(operation.client)]
        key.operations.append(operation)
        self._recent.append(operation)
        if operation.outcome is OperationOutcome.DONE:
            self.served.add(operation.node)
        self._changed_keys[key] = None
        self.outcomes[OperationOutcome.DONE if operation.found else operation.outcome] += (
            1  # a refused swap has read its key
        )
        self._sinks[key.model].add_completion(operation)


def _choose_mark(operation: Operation) -> str:
    if operation.outcome is OperationOutcome.DONE or operation.found:
        return consistency.CELL_BY_FUNCTION[operation.function]
    return consistency.FAILED_CELL if operation.outcome is OperationOutcome.NOT_DONE else consistency.UNKNOWN_CELL


def _decode(stored_value: bytes | None) -> int | str | None:
    """Return the number that a client wrote. Anything else becomes a text, which no client ever wrote."""
    if stored_value is None:
        return None
    return int(stored_value) if re.fullmatch(rb"[1-9][0-9]{0,17}", stored_value) else repr(stored_value[:40])
