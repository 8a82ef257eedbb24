"""Counts of failed client requests by MySQL error code."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping

# Pairs of a code and its count, the most frequent first. A code is a MySQL error number, or one of the two below.
ErrorCodes = tuple[tuple[str, int], ...]
TIMEOUT_CODE = "timeout"  # the client gave up waiting
OTHER_CODE = "other"  # the client reported no number
LOGIN_DENIED_CODES = ("1045", "1251", "1698")
ACCOUNT_BLOCKED_CODES = ("1862", "3118", "3955")  # password expired, locked, and locked after failed logins
LOGIN_CODES = (*LOGIN_DENIED_CODES, *ACCOUNT_BLOCKED_CODES)
MAX_CODES = 20  # rarer ones count as `OTHER_CODE`
MAX_COUNT = 10**12
MAX_DESCRIBED_CODES = 4
_CODE = re.compile(rf"\d{{4,5}}|{TIMEOUT_CODE}|{OTHER_CODE}", re.ASCII)
# Common codes of the MySQL client, the MySQL server and TiDB.
_MEANING_BY_CODE = {
    "1040": "too many connections",
    "1044": "database access denied",
    "1045": "access denied",
    "1048": "column cannot be null",
    "1049": "unknown database",
    "1053": "server shutting down",
    "1054": "unknown column",
    "1062": "duplicate key",
    "1064": "syntax error",
    "1136": "column count mismatch",
    "1142": "missing privilege",
    "1146": "table does not exist",
    "1205": "lock wait timeout",
    "1213": "deadlock",
    "1264": "value out of range",
    "1290": "forbidden by a server option",
    "1292": "invalid value",
    "1317": "query interrupted",
    "1364": "column has no default value",
    "1366": "invalid value for the column",
    "1406": "data too long",
    "1451": "foreign key violation",
    "1452": "foreign key violation",
    "1461": "too many prepared statements",
    "1690": "value out of range",
    "1836": "read-only mode",
    "1862": "password expired",
    "2002": "cannot connect",
    "2003": "cannot connect",
    "2006": "server has gone away",
    "2013": "lost connection",
    "2026": "TLS error",
    "3024": "query timeout",
    "3118": "account locked",
    "3955": "account locked after failed logins",
    "8004": "transaction too large",
    "8020": "table locked",
    "8025": "entry too large",
    "8027": "schema out of date",
    "8028": "schema changed",
    "8121": "missing privilege",
    "8175": "query memory limit",
    "8176": "server memory limit",
    "8252": "resource group quota exceeded",
    "8253": "runaway query",
    "8254": "quarantined as a runaway query",
    "9001": "PD or ProxySQL timeout",
    "9002": "TiKV timeout",
    "9003": "TiKV busy",
    "9004": "resolve lock timeout",
    "9005": "region unavailable",
    "9007": "write conflict",
    "9012": "TiFlash timeout",
    "9013": "TiFlash busy",
}


def read_error_codes(counts: Mapping[str, object]) -> ErrorCodes:
    """Return the valid entries of a mapping, which may come from a recording."""
    valid = {code: count for code, count in counts.items() if isinstance(count, int) and 0 < count < MAX_COUNT}
    return sum_error_codes([tuple((code, count) for code, count in valid.items() if _CODE.fullmatch(str(code)))])


def sum_error_codes(parts: Iterable[ErrorCodes], total: int = 0) -> ErrorCodes:
    """Merge several sets of error counts, most frequent code first.

    Args:
        total: The total number of errors. Those without a code count as `OTHER_CODE`, unless no error has a code.
    """
    counts = Counter[str]()
    for part in parts:
        for code, count in part:
            counts[code] += count
    if not counts:
        return ()
    total = max(total, counts.total())
    del counts[OTHER_CODE]
    kept = sorted(counts.items(), key=lambda pair: (-pair[1], pair[0]))[:MAX_CODES]
    remainder = total - sum(count for _, count in kept)
    return (*kept, (OTHER_CODE, remainder)) if remainder else tuple(kept)


def count_errors(codes: ErrorCodes) -> int:
    """Return the number of errors with any code."""
    return sum(count for _, count in codes)


def describe_error_codes(codes: ErrorCodes, stated_total: int | None = None) -> str:
    """Return text such as `8 × error 2013, lost connection; 2 × timeout`, or an empty string if no error has a code.

    Args:
        stated_total: The error count that the surrounding text gives. It is not repeated if one code accounts for it.
    """
    named = tuple(pair for pair in codes if pair[0] != OTHER_CODE)
    shown = sum_error_codes([named[:MAX_DESCRIBED_CODES]], total=count_errors(codes))
    if len(shown) == 1 and count_errors(shown) == stated_total:
        return describe_code(shown[0][0])
    return "; ".join(f"{count:,} × {describe_code(code)}" for code, count in shown)


def describe_code(code: str) -> str:
    """Return text such as `error 1062, duplicate key`."""
    if code in _MEANING_BY_CODE:
        return f"error {code}, {_MEANING_BY_CODE[code]}"
    return f"error {code}" if code.isdecimal() else code
