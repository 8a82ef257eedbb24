"""The bank workload: transfers keep the total constant, overdraw no account, and are never lost."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from itertools import chain
from operator import attrgetter
from typing import Any

from console.model.consistency import Model, Operation, OperationOutcome
from console.util.formatting import pluralize
from console.workloads.consistency.model_fit import Mismatch, is_pair
from console.workloads.consistency.violation import Violation, format_name, format_value
lazy from console.tidb.sql_pool import SqlSession

from .base import READ, CheckOptions, Context, Key, Request, Response, RollbackError, Workload

ACCOUNTS = 5
OPENING_BALANCE = 100
MAX_TRANSFER = 20


class BankWorkload(Workload):
    """Keeps each account in its own region, so that every transfer is a distributed transaction.

    Losing a whole transfer leaves the total unchanged, so each account also has a version that counts its transfers.
    """

    model = Model.BANK
    promise = "constant total, and no lost transfers"
    weights = frozendict({"transfer": 10, READ: 10})
    has_key_ranges = False
    needs_sql = True
    blind_writes = ("transfer",)

    def generate_value(self, function: str, key: Key, context: Context) -> Any:
        del function, key
        source, target = context.random.sample(range(ACCOUNTS), 2)
        return {"from": source, "to": target, "amount": context.random.randint(1, MAX_TRANSFER)}

    def list_tables(self, database: str) -> dict[str, list[str]]:
        table = f"{database}.bank"
        rows = ", ".join(f"({account}, {OPENING_BALANCE}, 0)" for account in range(ACCOUNTS))
        split_points = ", ".join(f"({account})" for account in range(1, ACCOUNTS))
        columns = "balance BIGINT NOT NULL, version BIGINT NOT NULL"
        statements = [
            f"CREATE TABLE {table} (id INT PRIMARY KEY /*T![clustered_index] CLUSTERED */, {columns})",
            f"INSERT INTO {table} VALUES {rows}",
            f"/*T! SPLIT TABLE {table} BY {split_points} */",
        ]
        return {table: statements}

    async def invoke(self, request: Request, context: Context) -> Response:
        assert context.sql is not None
        table = f"{context.sql.database}.bank"
        if request.function == "transfer":
            result = await context.sql.run(partial(_transfer, table, request.value), commits=True)
            is_declined = result.outcome is OperationOutcome.NOT_DONE and not result.code
            return Response(result, account_versions=result.found, is_declined=is_declined)
        result = await context.sql.run(partial(_read_accounts, table))
        balances, versions = result.found or (None, ())
        return Response(result, balances, account_versions=versions)

    def check(self, operations: list[Operation], options: CheckOptions) -> Violation | None:
        """Check that every read has valid balances and the first read's accounts and total, and no transfer is lost."""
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
        return _find_lost_transfer(operations)

    def compact(self, operations: list[Operation]) -> list[Operation]:
        """Keep the first read, and the latest transfer of each account."""
        transfers = [op for op in operations if op.function != READ]
        updates = sorted((*read, index) for index, op in enumerate(transfers) for read in op.account_versions)
        latest_by_account = {account: index for account, _, index in updates}
        return _list_successful_reads(operations)[:1] + [transfers[index] for index in {*latest_by_account.values()}]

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


async def _read_accounts(table: str, session: SqlSession) -> tuple[Any, ...]:
    """Return the balances and the versions."""
    rows = await session.execute(f"SELECT id, balance, version FROM {table} LIMIT %s", 2 * ACCOUNTS)
    balances = {str(account): int(balance) for account, balance, _ in rows}
    return balances, tuple((int(account), int(version)) for account, _, version in rows)


async def _transfer(table: str, transfer: dict[str, int], session: SqlSession) -> tuple[tuple[int, int], ...]:
    """Transfer an amount and return the versions that it replaced, or roll back if the source balance is too low.

    The client computes the new balances, so a lost update changes the total.
    """
    source = transfer["from"]
    target = transfer["to"]
    balances = {}
    versions = {}
    for account in sorted((source, target)):  # a fixed lock order prevents deadlocks
        rows = await session.execute(f"SELECT balance, version FROM {table} WHERE id = %s FOR UPDATE", account)
        balances[account], versions[account] = map(int, rows[0])
    balances[source] -= transfer["amount"]
    balances[target] += transfer["amount"]
    if balances[source] < 0:
        raise RollbackError
    statement = f"UPDATE {table} SET balance = %s, version = %s WHERE id = %s"
    for account, balance in balances.items():
        await session.execute(statement, balance, versions[account] + 1, account)
    return tuple(versions.items())


def _find_lost_transfer(operations: list[Operation]) -> Violation | None:
    """Find an operation that missed an acknowledged transfer. Histories without versions always pass."""
    replaced_by: dict[tuple[int, int], Operation] = {}  # by account and version
    # By account: the transfers that raised its highest version, in the order in which they ended.
    updates = defaultdict[int, list[tuple[float, int]]](list)
    for operation in sorted(operations, key=attrgetter("ended")):
        for account, version in operation.account_versions:
            raised = updates[account]
            earlier_count = bisect_left(raised, (operation.began,))
            missed = None
            if earlier_count and (newest := raised[earlier_count - 1][1]) >= version:
                missed = replaced_by[account, newest]
            elif operation.function != READ:
                missed = replaced_by.get((account, version))  # Even concurrent transfers need distinct versions.
                replaced_by[account, version] = operation
                if not raised or version > raised[-1][1]:
                    raised.append((operation.ended, version))
            if missed is not None:
                objection = f"client {format_name(missed.client)} replaced it in an acknowledged transfer {{}}"
                return Violation(operation, (), [missed], objection, f"read version {version} of account {account}")
    return None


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
