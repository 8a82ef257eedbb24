"""The interface of a consistency workload: its generator, its client calls and its checker."""

import itertools
import re
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from random import Random
from typing import Any, ClassVar, Protocol

from msgspec import Struct, field

from console.model.consistency import Model, Operation
from console.workloads.consistency.model_fit import Mismatch
from console.workloads.consistency.search import StepBudget
from console.workloads.consistency.violation import Violation
lazy from console.tidb.sql_pool import SqlSession
lazy from console.tikv.raw_client import RawResult

READ = "read"


class KeyValueClient(Protocol):
    """The key-value calls that both `RawClient` and `SqlClient` provide."""

    sent: Counter[str]

    async def get(self, key: bytes, store: int | None, /, *, is_stale: bool) -> RawResult: ...
    async def scan(self, prefix: bytes, limit: int, /) -> RawResult: ...
    async def put(self, key: bytes, value: bytes, /) -> RawResult: ...
    async def swap(self, key: bytes, expected: bytes | None, value: bytes, /) -> RawResult: ...
    def list_stores(self, key: bytes, /) -> list[int]: ...
    def find_former_leader(self, key: bytes, /) -> int | None: ...


class TransactionClient(Protocol):
    """The part of `SqlClient` that runs a workload's own statements."""

    database: str

    async def run(
        self, work: Callable[[SqlSession], Awaitable[tuple[Any, ...] | None]], /, *, commits: bool = False
    ) -> RawResult: ...


class RollbackError(Exception):
    """Raised inside a transaction to roll it back.

    The exception's arguments are returned to the caller in `RawResult.found`.
    """


class Context(Struct):
    """The clients and value generators shared by all requests of one check."""

    key_value: KeyValueClient
    sql: TransactionClient | None
    random: Random
    unique_values: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    stale_reads: bool = False


class Key(Struct, eq=False):
    """One independently checked object, such as a register, with its history."""

    name: str
    stored: bytes  # its key in the database, or the prefix of its keys
    workload: Workload
    operations: list[Operation] = field(default_factory=list)
    writes: int = 0  # the number of writes started
    unknown_writes: int = 0
    last_value: int | None = None  # the latest value observed or written by a client


class Request(Struct, frozen=True):
    key: Key
    function: str
    value: Any
    is_final: bool = False  # the last read of the check, which is never stale
    may_ask_former_leader: bool = False


class Response(Struct, frozen=True):
    result: "RawResult"  # noqa: UP037 - Creating the class would load it.
    value: Any = None  # the value returned by a read
    found: tuple[Any, ...] = ()  # see `Operation.found`
    account_versions: tuple[tuple[int, int], ...] = ()
    is_from_former_leader: bool = False  # such a read is expected to fail
    is_declined: bool = False  # the workload rolled back on purpose, after valid responses


class CheckOptions(Struct, frozen=True):
    budget: StepBudget
    may_overdraw: bool = False


class Workload(ABC):
    """Base class for consistency workloads. A workload is stateless, and keeps all state in `Key` and `Context`.

    Attributes:
        model: The name used in `--model` and in the history file name.
        promise: The property that it checks, for `--help`.
        weights: The relative frequency of each function.
        has_key_ranges: Whether it has keys in every key range. Otherwise, all clients share one key, which is also read
            before the first write.
        needs_sql: Whether it needs transactions.
        blind_writes: The functions whose effect can only be verified by a later read.
    """

    model: ClassVar[Model]
    promise: ClassVar[str]
    weights: ClassVar[Mapping[str, int]]
    has_key_ranges: ClassVar[bool] = True
    needs_sql: ClassVar[bool] = False
    blind_writes: ClassVar[tuple[str, ...]] = ()

    @property
    def writes(self) -> list[str]:
        """The names of the write operations. Each name must be unique across all workloads."""
        return [function for function in self.weights if function != READ]

    # -- generator --------------------------------------------------------------------------------------------------

    @abstractmethod
    def generate_value(self, function: str, key: Key, context: Context) -> Any:
        """Return the argument of a write."""

    def is_full(self, key: Key) -> bool:
        """Return whether a new key should replace this one, which keeps each history short."""
        del key
        return False

    # -- client -----------------------------------------------------------------------------------------------------

    def list_tables(self, database: str) -> dict[str, list[str]]:
        """Return the statements that create the workload's SQL tables, by qualified table name."""
        del database
        return {}

    @abstractmethod
    async def invoke(self, request: Request, context: Context) -> Response:
        """Send a request once, without retries."""

    # -- checker ----------------------------------------------------------------------------------------------------

    @abstractmethod
    def check(self, operations: list[Operation], options: CheckOptions) -> Violation | None:
        """Return the first violation in the history of one key. Raises OutOfBudgetError."""

    def compact(self, operations: list[Operation]) -> list[Operation]:
        """Return the operations to keep after a key has been checked, dropping any that later checks do not need."""
        return operations

    def describe_untested(self, histories: Sequence[list[Operation]]) -> str | None:
        """Return the reason why violation-free histories are inconclusive, or None if they are conclusive."""
        del histories
        return None

    def find_malformed_reads(self, reads: Sequence[Operation]) -> Mismatch | None:
        """Return a mismatch if all successful reads in an imported history are malformed for this workload."""
        del reads
        return None


def decode_value(stored_value: bytes | None) -> int | str | None:
    """Parse a stored value as a positive integer, or return None if it is missing.

    A value that no client could have written is returned as a string, so the checker reports it as a violation.
    """
    if stored_value is None:
        return None
    if re.fullmatch(rb"[1-9][0-9]{0,17}", stored_value):
        return int(stored_value)
    return repr(stored_value[:40])
