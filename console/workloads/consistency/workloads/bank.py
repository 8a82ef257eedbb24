"""The bank workload: transfers between accounts keep the total constant and overdraw no account."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from itertools import chain
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from console.model.consistency import Model, Operation, OperationOutcome
from console.util.formatting import pluralize
from console.workloads.consistency.model_fit import Mismatch, is_pair
from console.workloads.consistency.violation import Violation, format_name, format_value

from .base import READ, CheckOptions, Context, Key, Request, Response, RollbackError, Workload

if TYPE_CHECKING:
    from console.tidb.sql_pool import SqlSession

ACCOUNTS = 5
OPENING_BALANCE = 100
MAX_TRANSFER = 20


class BankWorkload(Workload):
    """Keeps each account in its own region, so that every transfer is a distributed transaction."""

    model = Model.BANK
    promise = "constant total"
    weights = MappingProxyType({"transfer": 10, READ: 10})
    has_key_ranges = False
    needs_sql = True
    blind_writes = ("transfer",)

    def generate_value(self, function: str, key: Key, context: Context) -> Any:
        del function, key
        source, target = context.random.sample(range(ACCOUNTS), 2)
        return {"from": source, "to": target, "amount": context.random.randint(1, MAX_TRANSFER)}

    def list_tables(self, database: str) -> dict[str, list[str]]:
        table = f"{database}.bank"
        rows = ", ".join(f"({account}, {OPENING_BALANCE})" for account in range(ACCOUNTS))
        split_points = ", ".join(f"({account})" for account in range(1, ACCOUNTS))
        statements = [
            f"CREATE TABLE {table} (id INT PRIMARY KEY /*T![clustered_index] CLUSTERED */, balance BIGINT NOT NULL)",
            f"INSERT INTO {table} VALUES {rows}",
            f"/*T! SPLIT TABLE {table} BY {split_points} */",
        ]
        return {table: statements}

    async def invoke(self, request: Request, context: Context) -> Response:
        assert context.sql is not None
        table = f"{context.sql.database}.bank"
        if request.function == "transfer":
            result = await context.sql.run(partial(_transfer, table, request.value), commits=True)
            return Response(result, is_declined=result.outcome is OperationOutcome.NOT_DONE and not result.code)
        result = await context.sql.run(partial(_read_balances, table))
        return Response(result, result.found[0] if result.found else None)

    def check(self, operations: list[Operation], options: CheckOptions) -> Violation | None:
        """Check that every read has valid balances, and the same accounts and total as the first read."""
        reads = sorted(_list_successful_reads(operations), key=lambda read: read.ended)
        expected: dict[Any, int] | None = None
        for read in reads:
            try:
                balances = dict(read.value)
            except TypeError, ValueError:
                return Violation(read, objection="a bank must map accounts to balances")
            if violation := _find_invalid_balance(read, balances, may_overdraw=options.may_overdraw):
                return violation
            if expected is None:
                expected = balances
            if sum(balances.values()) != sum(expected.values()) or balances.keys() != expected.keys():
                objection = f"client {format_name(reads[0].client)} read {_describe_total(expected)} {{}}"
                return Violation(read, (), reads[:1], objection, f"read {_describe_total(balances)}")
        return None

    def compact(self, operations: list[Operation]) -> list[Operation]:
        return _list_successful_reads(operations)[:1]

    def describe_untested(self, histories: Sequence[list[Operation]]) -> str | None:
        operations = list(chain.from_iterable(histories))
        has_transfer = any(op.function == "transfer" and op.outcome is OperationOutcome.DONE for op in operations)
        read_count = len(_list_successful_reads(operations))
        if not has_transfer or read_count > 1:
            return None
        if read_count == 1:
            return "A bank was read only once, so no totals can be compared."
        return "A bank was never read."

    def find_malformed_reads(self, reads: Sequence[Operation]) -> Mismatch | None:
        if reads and not any(_has_balances(read.value) for read in reads):
            return Mismatch(reads[0].ended, "a bank read must return {account: integer balance}")
        return None


async def _read_balances(table: str, session: SqlSession) -> tuple[Any, ...]:
    rows = await session.execute(f"SELECT id, balance FROM {table} LIMIT %s", 2 * ACCOUNTS)
    return ({str(account): int(balance) for account, balance in rows},)


async def _transfer(table: str, transfer: dict[str, int], session: SqlSession) -> None:
    """Transfer an amount, or roll back if the source balance is too low.

    The client computes the new balances, so a lost update changes the total.
    """
    source = transfer["from"]
    target = transfer["to"]
    balances = {}
    for account in sorted((source, target)):  # a fixed lock order prevents deadlocks
        rows = await session.execute(f"SELECT balance FROM {table} WHERE id = %s FOR UPDATE", account)
        balances[account] = rows[0][0]
    balances[source] -= transfer["amount"]
    balances[target] += transfer["amount"]
    if balances[source] < 0:
        raise RollbackError
    for account, balance in balances.items():
        await session.execute(f"UPDATE {table} SET balance = %s WHERE id = %s", balance, account)


def _list_successful_reads(operations: list[Operation]) -> list[Operation]:
    return [op for op in operations if op.function == READ and op.outcome is OperationOutcome.DONE]


def _find_invalid_balance(read: Operation, balances: dict[Any, Any], *, may_overdraw: bool) -> Violation | None:
    for account, balance in balances.items():
        if not _is_balance(balance):
            objection = "every balance must be an integer"
        elif balance < 0 and not may_overdraw:
            objection = "overdrafts are not allowed"
        else:
            continue
        act = f"read {format_value(balance)} in account {format_name(account)}"
        return Violation(read, objection=objection, act=act)
    return None


def _is_balance(value: Any) -> bool:
    """Return whether a value is a whole number that fits in 64 bits."""
    return type(value) in (int, float) and abs(value) < 2**64 and value == int(value)


def _has_balances(value: Any) -> bool:
    """Return whether an imported value is a list of pairs with at least one valid account and balance."""
    if not isinstance(value, tuple) or not all(map(is_pair, value)):
        return False
    return any(type(account) in (int, str) and _is_balance(balance) for account, balance in value)


def _describe_total(balances: dict[Any, int]) -> str:
    return f"a total of {sum(balances.values())} in {pluralize(len(balances), 'account')}"
