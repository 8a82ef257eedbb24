"""TiDB metrics and error codes for tests of SQL outages."""

DUPLICATE_KEY = 1062
SYNTAX_ERROR = 1064
NO_SUCH_TABLE = 1146
READ_ONLY_MODE = 1836
LOCK_NOWAIT = 3572
UNKNOWN_CODE = 4242
REGION_UNAVAILABLE = 9005

# One second of TiDB metrics. `sql_n` counts statements, and `sql_s` is their total duration in seconds.
NORMAL = {"sql_n": 100, "sql_s": 1, "sql_in_flight": 1, "sql_timestamps": 100}
IDLE = {"sql_n": 0, "sql_s": 0, "sql_in_flight": 0}
HUNG = {**IDLE, "sql_in_flight": 8}


def failing(code: int, percent: int) -> dict:
    return {"sql_errors": percent, f"sql_error/{code}": percent}
