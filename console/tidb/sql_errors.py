"""Classifies the errors of the SQL client by MySQL error code. Messages differ between versions and languages."""

import ssl

import aiomysql

from console.model.platform import PlatformError
from console.model.sql.error_codes import LOGIN_DENIED_CODES, OTHER_CODE, TIMEOUT_CODE

# From TiDB's "Error Codes": deadlock, row changed after SELECT FOR UPDATE, retryable commit, and write conflict.
CONFLICT_CODES = ("1213", "8002", "8022", "9007")
DENIED_CODES = (*LOGIN_DENIED_CODES, "1044", "1142", "1227", "8121")
# These say nothing about the credentials.
OVERLOAD_CODES = ("1040", "1053", "1105", "1203", "1226", "8027", *map(str, range(9001, 9020)))
NO_DATABASE_TO_DROP_CODE = "1008"
MISSING_TABLE_CODES = ("1049", "1109", "1146")
CANNOT_CONNECT_CODE = "2003"
CONNECTION_LOST_CODE = "2013"
TLS_FAILED_CODE = "2026"
TLS_REQUIRED_CODE = "3159"
_SEE_SETTINGS = "see [sql] in the config file"
_REMEDY_BY_CODE = {
    TLS_REQUIRED_CODE: "TLS is required: set `tls = true` under [sql] in the config file",
    TLS_FAILED_CODE: "see `tls` and `ca` under [sql] in the config file",
    # Without TLS, TiDB cannot do the key exchange for caching_sha2_password, and closes the connection.
    CONNECTION_LOST_CODE: f"see the TiDB log; caching_sha2_password users require `tls = true`: {_SEE_SETTINGS}",
    **dict.fromkeys(
        LOGIN_DENIED_CODES,
        f"set CHAOS_CONSOLE_SQL_USER and CHAOS_CONSOLE_SQL_PASSWORD, or {_SEE_SETTINGS}; "
        "caching_sha2_password and REQUIRE SSL users require `tls = true`",
    ),
    **dict.fromkeys(
        (CANNOT_CONNECT_CODE, TIMEOUT_CODE), "check that its SQL port is reachable; --sql HOST:PORT sets the endpoint"
    ),
}


class SqlSetupError(PlatformError):
    """The settings or the endpoint are unusable, so a retry cannot help. The message includes the fix."""


def classify_error(error: Exception) -> str:
    """Return the MySQL error number. A failure outside the driver gets the number that libmysqlclient would use."""
    if isinstance(error, TimeoutError):
        return TIMEOUT_CODE
    if isinstance(error, ssl.SSLError) or isinstance(error.__cause__, ssl.SSLError):
        return TLS_FAILED_CODE
    if isinstance(error, aiomysql.Error) and error.args:
        number = error.args[0]
        if isinstance(number, int) and number > 0:
            return str(number)
    return CONNECTION_LOST_CODE if isinstance(error, OSError) else OTHER_CODE


def describe_error(error: Exception) -> str:
    """Return the number and the message of an error."""
    if isinstance(error, UnicodeError):  # Its arguments hold the whole text, which may be a password.
        return "text encoding error"
    words = " ".join(map(str, error.args)) or "timeout"
    return f"{words}: {error.__cause__}" if isinstance(error.__cause__, ssl.SSLError) else words


def suggest_login_remedy(code: str) -> str:
    """Return what to check after a connection failed with this code."""
    return _REMEDY_BY_CODE.get(code, f"{_SEE_SETTINGS}, and the TiDB log")
