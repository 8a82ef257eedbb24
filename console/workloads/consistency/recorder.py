"""Runs the workloads of the consistency check, records their operations, and keeps the verdict up to date.

No request is retried. Three clients share a key range and send at the same time, so their requests overlap and an
unavailable range does not stall the other ranges.
"""

import asyncio
import itertools
from collections import Counter
from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple, Protocol

from msgspec import Struct, field

from console.faults.lab import read_loop_time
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
from console.util.structs import replace

from .checker import check_history
from .keys import RETRY_S, format_prefix
from .tick_lanes import draw_lanes
from .workloads import WORKLOADS
from .workloads.base import READ, Context, Key, KeyValueClient, Request, Response, TransactionClient, Workload
from .write_gap import WriteGap

CLIENT_GROUPS = 3  # each group uses every third range
MAX_JITTER_S = 0.004
MAX_OPERATIONS = 500_000  # per check, because all operations are kept in memory
EARLIER_KEY_WEIGHT = 10  # relative weight of reads that pick a random earlier key; see `Workload.weights`
MAX_UNWRITTEN_S = 5.0  # after this long, the next request to a range is a write instead of a random operation
FORMER_LEADER_PERIOD_S = 1.0  # between reads from a former leader, per range


class HistorySink(Protocol):
    """Stores each operation as two events."""

    def add_invocation(self, operation: Operation) -> None:
        """Store an operation that is about to be sent."""

    def add_completion(self, operation: Operation) -> None:
        """Store an operation that has ended."""


class _Step(NamedTuple):
    """An operation type that the generator can choose."""

    workload: Workload
    function: str
    reads_earlier_key: bool = False


_REGISTER_READ = _Step(WORKLOADS[Model.REGISTER], READ)
_REGISTER_WRITE = _Step(WORKLOADS[Model.REGISTER], "write")


class _KeyRange(Struct, eq=False):
    prefix: bytes
    gap: WriteGap
    keys: list[Key] = field(default_factory=list)
    current_keys: dict[Model, Key] = field(default_factory=dict)
    # After a failed write, only reads are sent until one succeeds, because each unknown outcome weakens the check.
    is_unreachable: bool = False
    next_former_leader_read: float = 0.0  # on the event loop's clock


class Recorder:
    """Runs the clients of a consistency check and records their operations.

    Run `record` until `stop` is called, then call `read_all` for the final reads. `evaluate` returns the verdict so
    far, and `take_tick` the recent activity.

    Args:
        now: The clock used to timestamp operations.
        sinks: The workloads to run, each with the destination of its history.
        sql: Required for workloads that need transactions.
        rate: The total operations per second across all clients.
    """

    def __init__(
        self,
        client: KeyValueClient,
        run_id: str,
        parts: int,
        now: Callable[[], float],
        sinks: dict[Model, HistorySink],
        sql: TransactionClient | None = None,
        *,
        rate: float = MAX_CHECK_RATE,
        seed: str = "",
    ) -> None:
        workloads = [WORKLOADS[model] for model in sinks]
        self.context = Context(client, sql, Random(seed or run_id))
        self._interval_s = CLIENTS / rate  # interval between a client's requests
        self._weight_by_step = _list_steps(workloads)
        self._now = now
        self._sinks = sinks
        self._ranges = [
            _KeyRange(format_prefix(part, run_id, is_encoded=sql is None), WriteGap(now())) for part in range(parts)
        ]
        self._shared_keys = {
            workload.model: Key(workload.model.value, b"", workload)
            for workload in workloads
            if not workload.has_key_ranges
        }
        self._key_numbers = itertools.count(1)
        self._pending_by_client: dict[int, tuple[Key, Operation]] = {}
        self._changed_keys: dict[Key, None] = {}  # an ordered set
        self._undecided_keys: dict[Key, Analysis] = {}
        self._violation: Analysis | None = None
        self._tick_operations: list[Operation] = []
        self._error_codes = Counter[str]()
        self._ticked_at = now()
        self._is_stopping = False
        self.outcomes = Counter[OperationOutcome]()
        self.served: set[str] = set()  # the servers that served an operation since this was last cleared
        self.longest_unwritten_s = 0.0

    @property
    def longest_gap_s(self) -> float:
        """The longest write outage of any key range."""
        return max(key_range.gap.longest_s for key_range in self._ranges)

    async def record(self) -> None:
        """Send requests until `stop` is called or the history reaches `MAX_OPERATIONS`."""
        for key in self._shared_keys.values():
            await self._send(0, Request(key, READ, None))
        async with asyncio.TaskGroup() as group:
            for client in range(CLIENTS):
                group.create_task(self._run_client(client))
        self.stop()

    def stop(self) -> None:
        """Stop each client after its current request."""
        self._update_longest_unwritten()
        self._is_stopping = True

    async def read_all(self, timeout_s: float) -> int:
        """Read every key a final time from its leader. Return how many could not be read in time."""
        unread_keys: list[Key] = []
        for key_range in self._ranges:
            unread_keys += key_range.keys
        unread_keys += self._shared_keys.values()
        deadline = read_loop_time() + timeout_s

        async def read_keys(client: int) -> None:
            while unread_keys and read_loop_time() < deadline:
                key = unread_keys.pop()
                response = await self._send(client, Request(key, READ, None, is_final=True))
                if response.result.outcome is not OperationOutcome.DONE:
                    unread_keys.insert(0, key)
                    await asyncio.sleep(RETRY_S)

        await asyncio.gather(*map(read_keys, range(CLIENTS)))
        return len(unread_keys)

    def evaluate(self) -> Analysis:
        """Check the keys that changed since the last call, and return the verdict so far."""
        for key in self._changed_keys:
            if self._violation is None:
                self._check_key(key)
            key.operations = key.workload.compact(key.operations)
        self._changed_keys.clear()

        checked_count = self.outcomes[OperationOutcome.DONE]
        if self._violation is not None:
            analysis = self._violation
        elif self._undecided_keys:
            analysis = next(iter(self._undecided_keys.values()))
        elif checked_count:
            analysis = Analysis(Verdict.VALID)
        else:
            analysis = Analysis(reason="no operation succeeded")
        return replace(analysis, checked=checked_count, unknown=self.outcomes[OperationOutcome.UNKNOWN])

    def _check_key(self, key: Key) -> None:
        """Check one key. A write that is still waiting for its response counts as unknown."""
        history = [*key.operations]
        for pending_key, operation in self._pending_by_client.values():
            if pending_key is key and operation.function != READ:
                history.append(operation)
        analysis = check_history(history, key.workload.model)
        self._undecided_keys.pop(key, None)
        if analysis.verdict is Verdict.UNKNOWN:
            self._undecided_keys[key] = analysis
        elif analysis.verdict is Verdict.VIOLATED:
            self._violation = analysis

    def take_tick(self) -> CheckTick:
        """Return a summary of the operations since the last call."""
        began = self._ticked_at
        self._ticked_at = self._now()
        self._update_longest_unwritten()
        finished = self._tick_operations
        self._tick_operations = []
        pending = [operation for _, operation in self._pending_by_client.values()]
        # A rejected CAS has `found` set. It got a valid response, so it counts as served.
        latencies = [op.ended - op.began for op in finished if op.outcome is OperationOutcome.DONE or op.found]
        tick = CheckTick(
            began=round(began, 3),
            ended=round(self._ticked_at, 3),
            lanes=draw_lanes(began, self._ticked_at, finished, pending),
            sent=dict(self.context.key_value.sent),
            tested=len(finished),
            served=len(latencies),
            served_s=round(sum(latencies), 4),
            error_codes=dict(self._error_codes),
        )
        self.context.key_value.sent.clear()
        self._error_codes.clear()
        return tick

    def take_serving_servers(self) -> set[str]:
        """Return the servers that served an operation since the last call."""
        servers = set(self.served)
        self.served.clear()
        return servers

    def _update_longest_unwritten(self) -> None:
        if not self._is_stopping:
            oldest_write = min(key_range.gap.written_at for key_range in self._ranges)
            self.longest_unwritten_s = max(self.longest_unwritten_s, self._now() - oldest_write)

    async def _run_client(self, client: int) -> None:
        random = self.context.random
        own_ranges = self._ranges[client % CLIENT_GROUPS :: CLIENT_GROUPS]
        while not self._is_stopping and self.outcomes.total() < MAX_OPERATIONS:
            # All clients wake at multiples of the interval, so a group picks the same range and its requests overlap.
            until_next_s = self._interval_s - read_loop_time() % self._interval_s
            await asyncio.sleep(until_next_s + random.uniform(0, MAX_JITTER_S))
            interval_number = int(read_loop_time() / self._interval_s)
            key_range = own_ranges[interval_number % len(own_ranges)]
            if key_range.is_unreachable:
                step = _REGISTER_READ
            elif not key_range.gap.is_failing and self._now() - key_range.gap.written_at > MAX_UNWRITTEN_S:
                step = _REGISTER_WRITE
            else:
                step = random.choices(list(self._weight_by_step), weights=list(self._weight_by_step.values()))[0]

            if not step.workload.has_key_ranges:
                key = self._shared_keys[step.workload.model]
                await self._send(client, Request(key, step.function, self._generate_value(step, key)))
            elif step.function == READ:
                await self._read_in_range(client, key_range, step)
            else:
                await self._write_in_range(client, key_range, step)

    def _generate_value(self, step: _Step, key: Key) -> Any:
        if step.function == READ:
            return None
        return step.workload.generate_value(step.function, key, self.context)

    def _open_key(self, key_range: _KeyRange, workload: Workload) -> Key:
        """Return the key that a workload currently uses in a range.

        A new key is started if there is none, or if the current key's history has reached the workload's limit.
        """
        key = key_range.current_keys.get(workload.model)
        if key is None or workload.is_full(key):
            name = f"{workload.model[0]}{next(self._key_numbers)}"
            key = Key(name, key_range.prefix + f"{name}.".encode(), workload)
            key_range.current_keys[workload.model] = key
            key_range.keys.append(key)
        return key

    async def _read_in_range(self, client: int, key_range: _KeyRange, step: _Step) -> None:
        key = self._open_key(key_range, step.workload)
        if step.reads_earlier_key:
            key = self.context.random.choice(key_range.keys)
        is_first_in_group = client < CLIENT_GROUPS
        may_ask_former_leader = is_first_in_group and read_loop_time() > key_range.next_former_leader_read

        sent = self._now()
        response = await self._send(client, Request(key, READ, None, may_ask_former_leader=may_ask_former_leader))
        if response.is_from_former_leader:
            key_range.next_former_leader_read = read_loop_time() + FORMER_LEADER_PERIOD_S
        if response.result.outcome is OperationOutcome.DONE:
            key_range.is_unreachable = False
            key_range.gap.note_read(self._now())
        elif response.result.error and not response.is_from_former_leader:
            key_range.gap.note_failure(sent, self._now(), is_write=False)

    async def _write_in_range(self, client: int, key_range: _KeyRange, step: _Step) -> None:
        key = self._open_key(key_range, step.workload)
        key.writes += 1
        sent = self._now()
        response = await self._send(client, Request(key, step.function, self._generate_value(step, key)))
        if response.result.outcome is OperationOutcome.DONE:
            self._update_longest_unwritten()
            key_range.gap.note_commit(sent, self._now())
        elif response.result.outcome is OperationOutcome.UNKNOWN:
            key.unknown_writes += 1
        key_range.is_unreachable = bool(response.result.error)
        if key_range.is_unreachable:
            key_range.gap.note_failure(sent, self._now(), is_write=True)

    async def _send(self, client: int, request: Request) -> Response:
        """Send a request, and record its invocation and its completion."""
        key = request.key
        sink = self._sinks[key.workload.model]
        began = self._now()
        invocation = Operation(
            client=client,
            function=request.function,
            value=request.value,
            outcome=OperationOutcome.UNKNOWN,
            began=began,
            ended=began,
            key=key.name,
        )
        self._pending_by_client[client] = key, invocation
        sink.add_invocation(invocation)

        response = await key.workload.invoke(request, self.context)

        operation = _complete_operation(invocation, response, self._now())
        del self._pending_by_client[client]
        key.operations.append(operation)
        self._changed_keys[key] = None
        self._count_operation(operation, response)
        sink.add_completion(operation)
        return response

    def _count_operation(self, operation: Operation, response: Response) -> None:
        is_done = operation.outcome is OperationOutcome.DONE
        if is_done:
            self.served.add(operation.node)
        if response.is_declined:  # it had no effect on the data, but the cluster served it
            self._tick_operations.append(replace(operation, outcome=OperationOutcome.DONE))
        elif is_done or not response.is_from_former_leader:  # a former leader is expected to reject reads
            self._tick_operations.append(operation)
        if response.result.code:
            self._error_codes[response.result.code] += 1
        # A rejected CAS has read its key, so it counts as checked.
        self.outcomes[OperationOutcome.DONE if operation.found else operation.outcome] += 1


def _list_steps(workloads: list[Workload]) -> dict[_Step, int]:
    """Return the weight of each step of these workloads."""
    weight_by_step = {}
    for workload in workloads:
        for function, weight in workload.weights.items():
            weight_by_step[_Step(workload, function)] = weight
    weight_by_step[_REGISTER_READ._replace(reads_earlier_key=True)] = EARLIER_KEY_WEIGHT
    return weight_by_step


def _complete_operation(invocation: Operation, response: Response, ended: float) -> Operation:
    result = response.result
    operation = replace(
        invocation,
        outcome=result.outcome,
        found=response.found,
        account_versions=response.account_versions,
        ended=ended,
        node=result.store,
    )
    if invocation.function != READ:
        return operation
    if result.outcome is OperationOutcome.UNKNOWN:  # a read has no effect, so it simply failed
        return replace(operation, outcome=OperationOutcome.NOT_DONE)
    return replace(operation, value=response.value)
