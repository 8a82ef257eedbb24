"""The errors that a simulated SQL client receives."""

from enum import Enum


class ErrorCode(Enum):
    """A MySQL error number, with the class that TiDB's metrics prefix it with. Connection errors have no class."""

    TOO_MANY_CONNECTIONS = 1040, "", "Too many connections"
    ACCESS_DENIED = 1045, "", "Access denied for user"
    TABLE_ACCESS_DENIED = 1142, "planner", "Command denied to user for table"
    READ_ONLY = 1836, "planner", "Running in read-only mode"
    NO_SUCH_TABLE = 1146, "schema", "Table doesn't exist"
    LOCK_WAIT_TIMEOUT = 1205, "tikv", "Lock wait timeout exceeded; try restarting transaction"
    NOT_SUPPORTED = 1235, "planner", "The simulator does not support this statement"
    CANNOT_CONNECT = 2003, "", "Can't connect to MySQL server"
    CONNECTION_LOST = 2013, "", "Lost connection to MySQL server during query"
    PD_TIMEOUT = 9001, "tikv", "PD server timeout"
    REGION_UNAVAILABLE = 9005, "tikv", "Region is unavailable"
    WRITE_CONFLICT = 9007, "kv", "Write conflict"
    DISK_FULL = 1105, "tikv", "tikv disk full"

    def __init__(self, number: int, error_class: str, message: str) -> None:
        self.number = number
        self.error_class = error_class
        self.message = message

    @property
    def precedes_execution(self) -> bool:
        """Whether the statement fails before it runs, so that the statement summary omits it."""
        return self.error_class in ("planner", "schema")


class SqlError(Exception):
    """A statement or a login failed. As in MySQL drivers, `args` holds the number and the message."""

    def __init__(self, code: ErrorCode) -> None:
        super().__init__(code.number, code.message)
        self.code = code
