"""The register workload: reads, writes and compare-and-swap (CAS) on one key must be linearizable."""

from typing import Any

from console.model.consistency import Model, Operation, OperationOutcome
from console.workloads.consistency.linearizability import check_register
from console.workloads.consistency.violation import Violation

from .base import READ, CheckOptions, Context, Key, Request, Response, Workload, decode_value

MAX_OPERATIONS = 100  # per key
MAX_UNKNOWN_WRITES = 3  # per key


class RegisterWorkload(Workload):
    """Writes unique values, so that linearizability can be checked without a backtracking search."""

    model = Model.REGISTER
    promise = "read, write and cas are linearizable"
    weights = frozendict({READ: 25, "write": 20, "cas": 20})
    blind_writes = ("write",)

    def generate_value(self, function: str, key: Key, context: Context) -> Any:
        new_value = next(context.unique_values)
        if function == "cas":
            return key.last_value, new_value
        return new_value

    def is_full(self, key: Key) -> bool:
        return len(key.operations) >= MAX_OPERATIONS or key.unknown_writes >= MAX_UNKNOWN_WRITES

    async def invoke(self, request: Request, context: Context) -> Response:
        if request.function == READ:
            return await self._read(request, context)

        key = request.key
        if request.function == "cas":
            expected, new_value = request.value
            stored_expected = None if expected is None else b"%d" % expected
            result = await context.key_value.swap(key.stored, stored_expected, b"%d" % new_value)
        else:
            new_value = request.value
            result = await context.key_value.put(key.stored, b"%d" % new_value)
        if result.outcome is OperationOutcome.DONE:
            key.last_value = new_value
        return Response(result, found=tuple(map(decode_value, result.found)))

    async def _read(self, request: Request, context: Context) -> Response:
        """Read a register, normally from the region leader.

        If stale reads are enabled, the read goes to a random replica. Otherwise, if `request.may_ask_former_leader` is
        set, it goes to a former leader, which is expected to reject it.
        """
        client = context.key_value
        key = request.key
        is_stale = context.stale_reads and not request.is_final
        store = None
        if is_stale:
            store = context.random.choice(client.list_stores(key.stored) or [None])
        elif request.may_ask_former_leader:
            store = client.find_former_leader(key.stored)

        result = await client.get(key.stored, store, is_stale=is_stale)
        value = decode_value(result.found[0]) if result.found else None
        if store is None and result.found:
            key.last_value = value if isinstance(value, int) else None
        return Response(result, value, is_from_former_leader=store is not None and not is_stale)

    def check(self, operations: list[Operation], options: CheckOptions) -> Violation | None:
        return check_register(operations, options.budget)
