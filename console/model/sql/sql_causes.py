"""The layers of the SQL path, the causes that the console can name in them, and the meaning of error codes."""

from enum import StrEnum
from typing import Self

from msgspec import Struct

from .error_codes import LOGIN_CODES

INDEPENDENT = True  # No server fault leads to such a cause, so it outranks the diagnosis of a server's symptoms.


class Layer(StrEnum):
    """A hop on the path of a SQL request. The value is the `component` of a diagnosis."""

    CLIENT = "client"
    PROXY = "proxy"
    TIDB = "tidb"
    TRANSACTIONS = "transactions"
    PD = "pd"
    STORES = "stores"


class SqlCause(StrEnum):
    """The `fault` of a SQL diagnosis. None of these can be injected.

    Each member has a stored value, a definition for the model's prompt, and optionally `INDEPENDENT`.
    """

    definition: str
    is_independent: bool

    def __new__(cls, value: str, definition: str = "", is_independent: bool = False) -> Self:
        member = str.__new__(cls, value)
        member._value_ = value
        member.definition = definition
        member.is_independent = is_independent
        return member

    UNKNOWN = "unknown"  # at most the layer is known
    ENDPOINT_DOWN = "endpoint-down", "the SQL endpoint refuses, closes or ignores connections"
    CONNECTION_LIMIT = "connection-limit", "TiDB rejects new connections because a connection limit is reached"
    FAILED_LOGINS = "failed-logins", "client logins fail"
    READ_ONLY = "read-only", "TiDB rejects writes because it is in read-only mode", INDEPENDENT
    SCHEMA_MISMATCH = "schema-mismatch", "statements refer to a missing database, table, column or index", INDEPENDENT
    SQL_ERRORS = "sql-errors", "statements fail with another error code"
    LOCK_WAIT = "lock-wait", "statements wait for locks that another transaction holds"
    THROTTLING = "throttling", "a quota or concurrency limit delays or rejects statements"


class SqlExplanation(Struct, frozen=True):
    """Where SQL requests fail, and why. Every text is made of complete sentences."""

    layer: Layer | None
    cause: SqlCause
    headline: str
    action: str
    evidence: tuple[str, ...] = ()
    ruled_out: tuple[str, ...] = ()  # clauses
    commands: tuple[str, ...] = ()  # for the user to copy; never run
    blocker: str = ""  # the ID of the session that others wait for
    statement: str = ""  # the one that most sessions were running
    is_by_time: bool = False  # it rests on the breakdown of database time, which improves as waits end
    is_draining: bool = False  # far fewer statements are in flight than a moment ago
    is_rejection: bool = False  # requests fail immediately, instead of waiting
    successes: float = 0.0  # statements per second at the time
    database_time: float = 0.0  # the incident's peak so far, as is the next field
    error_share: float = 0.0


class ErrorGroup(Struct, frozen=True):
    """MySQL error codes that have the same layer and the same next step."""

    codes: str  # separated by spaces
    layer: Layer
    action: str
    cause: SqlCause = SqlCause.SQL_ERRORS
    is_routine: bool = False  # healthy apps get these at any rate
    is_never_normal: bool = False  # these reflect the state of the cluster, not the statement
    statement_types: tuple[str, ...] = ("Commit", "Insert", "Update")  # few enough for healthy reads to hide them


OTHER_ERRORS = ErrorGroup(
    "", Layer.TIDB, "Find this error in the TiDB log, and check for recent configuration changes."
)
LIMIT_ERRORS = ErrorGroup(
    "1317 3024 8175 8176 8253 8254 8004 8025",
    Layer.TIDB,
    "Check TiDB's execution time, memory and transaction size limits, and runaway query rules.",
)
LOCK_ERRORS = ErrorGroup("1205 9004", Layer.TRANSACTIONS, "Shorten the transactions that hold these locks.")
# Based on "Error Codes and Troubleshooting" in the TiDB documentation.
ERROR_GROUPS = (
    LIMIT_ERRORS,
    LOCK_ERRORS,
    ErrorGroup(
        "1040 1203 1226",
        Layer.TIDB,
        "Look for a connection leak in the clients, or raise the connection limit (max_connections).",
        SqlCause.CONNECTION_LIMIT,
        is_never_normal=True,
    ),
    ErrorGroup(
        "1290 1836",
        Layer.TIDB,
        "Check why tidb_super_read_only or tidb_restricted_read_only is on before you turn it off.",
        SqlCause.READ_ONLY,
        is_never_normal=True,
    ),
    ErrorGroup(
        "1049 1054 1136 1146 1176 1364 1526",
        Layer.TIDB,
        "Compare the schema with what the app expects. ADMIN SHOW DDL JOBS lists recent changes.",
        SqlCause.SCHEMA_MISMATCH,
    ),
    ErrorGroup("1044 1142 1143 1227 1820 8121", Layer.TIDB, "Check the app's account with SHOW GRANTS."),
    ErrorGroup("8252", Layer.TIDB, "Raise the resource group's RU_PER_SEC, or reduce its load.", SqlCause.THROTTLING),
    ErrorGroup("8020 1099 1100", Layer.TRANSACTIONS, "Find the session that ran LOCK TABLES, and release its lock."),
    ErrorGroup(
        "1213 3572 8002 8022 8028 9007",
        Layer.TRANSACTIONS,
        "Reduce contention on the same rows, and retry failed transactions.",
        is_routine=True,
        statement_types=("Commit",),
    ),
    ErrorGroup("1046 1064 1305", Layer.CLIENT, "The statements are invalid. Check the app's latest deployment."),
    ErrorGroup(
        "1048 1062 1264 1265 1292 1366 1406 1451 1452 1690 3819",
        Layer.TIDB,
        "The values violate the table's definition. Check recent changes to the app and the schema.",
        is_routine=True,
        statement_types=("Insert",),
    ),
    ErrorGroup("9012 9013", Layer.STORES, "Check the TiFlash servers' load and logs.", is_never_normal=True),
    ErrorGroup("9001", Layer.PD, "Check the PD leader, and the network between TiDB and PD.", is_never_normal=True),
    ErrorGroup(
        "9002 9003 9005 9008 9010 9011",
        Layer.STORES,
        "Check the stores' load and logs, and the network between TiDB and the stores.",
        is_never_normal=True,
    ),
)


def is_own_error(code: str) -> bool:
    """Return whether an error comes from a client's account, statement or schema, so that no server fault causes it."""
    group = find_error_group(code)
    is_about_servers = group in (OTHER_ERRORS, LIMIT_ERRORS) or group.is_never_normal
    return code in LOGIN_CODES or (group.layer in (Layer.CLIENT, Layer.TIDB) and not is_about_servers)


def find_error_group(code: str) -> ErrorGroup:
    return next((group for group in ERROR_GROUPS if code in group.codes.split()), OTHER_ERRORS)
