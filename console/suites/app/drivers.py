"""The timeout and reconnect settings that `app test` recommends for each SQL driver.

Each row has an example in `docs/examples`. `tests/real/test_driver_timeouts.py` pastes the row's text into it, and
measures the result on a real TiDB server.
"""

import re
from collections.abc import Mapping, Sequence

from msgspec import Struct

from console.tidb.sql_activity import SqlDriver
from console.util.formatting import join_words

# A shorter timeout turns a store failover into errors. One takes 10s to 25s, and PingCAP's RTO is 30s.
READ_TIMEOUT_S = 30


class DriverFix(Struct, frozen=True):
    """The settings that stop one driver from hanging on an unresponsive TiDB server."""

    timeouts: str  # literal text to paste, in lines of at most 70 columns
    where: str  # a lowercase clause that says where to paste it
    migrations: str  # a sentence on how long DDL statements avoid the timeout
    reconnect: str  # a lowercase clause that says how to replace closed connections
    url_marker: str = ""  # a regular expression for the start of a URL, if `timeouts` are its parameters


class FittedFix(Struct, frozen=True):
    """A driver's timeouts, as they apply to one app."""

    where: str
    config: str
    command: tuple[str, ...] | None = None  # The app's command with the timeouts, if they go there.


def fit_timeouts(fix: DriverFix, command: Sequence[str]) -> FittedFix:
    """Return the text to paste, so that it continues the URL in the app's command if there is one."""
    if not fix.url_marker:
        return FittedFix(fix.where, fix.timeouts)
    pattern = re.compile(rf"""{fix.url_marker}[^\s'"?]*(\?[^\s'"]*)?""")
    matches = [(index, match) for index, word in enumerate(command) for match in pattern.finditer(word)]
    if len(matches) != 1:
        return FittedFix(f"{fix.where}, after `?`, or after `&` if it already has parameters", fix.timeouts)

    ((index, match),) = matches
    word, query = command[index], match[1] or ""
    names = {each.partition("=")[0] for each in fix.timeouts.split("&")}
    existing = [each for each in query[1:].split("&") if each]
    replaced = [name for each in existing if (name := each.partition("=")[0]) in names]
    kept = [each for each in existing if each.partition("=")[0] not in names]
    fixed = f"{word[: match.end() - len(query)]}?{'&'.join([*kept, fix.timeouts])}{word[match.end() :]}"
    separator = "" if query.endswith(("?", "&")) else "&" if kept else "?"
    is_script = len(word.split()) > 1  # A shell could take an added `&` for an operator.
    return FittedFix(
        where=f"{fix.where}, in place of its {join_words(replaced)}" if replaced else fix.where,
        config=separator + fix.timeouts,
        command=None if is_script else (*command[:index], fixed, *command[index + 1 :]),
    )


_DJANGO_TIMEOUTS = f"""\
import sys
if "migrate" not in sys.argv:
    DATABASES["default"].setdefault("OPTIONS", {{}}).update(
        connect_timeout={READ_TIMEOUT_S}, read_timeout={READ_TIMEOUT_S}, write_timeout={READ_TIMEOUT_S}
    )"""
_NODE_TIMEOUTS = f"""\
pool.on("connection", ({{ stream }}) => {{
  stream.setTimeout({READ_TIMEOUT_S * 1000}, () => stream.destroy(Error("timeout")));
}});"""
_PHP_TIMEOUTS = f"""\
if (PHP_SAPI !== 'cli' || !preg_grep('/migrat/', $_SERVER['argv'])) {{
    ini_set('mysqlnd.net_read_timeout', '{READ_TIMEOUT_S}');
}}"""

DRIVER_FIXES: Mapping[SqlDriver, DriverFix] = {
    SqlDriver.GO: DriverFix(
        timeouts=f"timeout=5s&readTimeout={READ_TIMEOUT_S}s&writeTimeout={READ_TIMEOUT_S}s",
        where="append this to the DSN of the pool that serves requests",
        migrations="Run migrations with the original DSN.",
        reconnect="query through `sql.DB`, not a long-lived `sql.Conn`",
        url_marker=r"tcp\(",
    ),
    SqlDriver.CONNECTOR_J: DriverFix(
        timeouts=f"connectTimeout=5000&socketTimeout={READ_TIMEOUT_S * 1000}",
        where="append this to the JDBC URL of the pool that serves requests",
        migrations="Run migrations with the original URL.",
        reconnect="borrow from a pool such as HikariCP for each request",
        url_marker="jdbc:",
    ),
    SqlDriver.PYMYSQL: DriverFix(
        timeouts=f"connect_timeout=5&read_timeout={READ_TIMEOUT_S}&write_timeout={READ_TIMEOUT_S}",
        where="append this to the SQLAlchemy URL of the pool that serves requests",
        migrations="Run migrations with the original URL.",
        reconnect="use `pool_pre_ping=True` in SQLAlchemy, or connect again after an `OperationalError`",
        url_marker=r"mysql\+pymysql://",
    ),
    SqlDriver.DJANGO: DriverFix(
        timeouts=_DJANGO_TIMEOUTS,
        where="append this to settings.py",
        migrations="The condition exempts `manage.py migrate`.",
        reconnect="set `CONN_HEALTH_CHECKS`, and call `close_old_connections()` outside requests",
    ),
    SqlDriver.NODE: DriverFix(
        timeouts=_NODE_TIMEOUTS,
        where="add this after `createPool`, because the driver has no socket timeout option",
        migrations="Run migrations on a connection outside this pool.",
        reconnect="use `createPool`, not a long-lived `createConnection`",
    ),
    SqlDriver.PHP: DriverFix(
        timeouts=_PHP_TIMEOUTS,
        where="add this before `new PDO`, because `PDO::ATTR_TIMEOUT` does not limit queries",
        migrations="The condition exempts commands such as `artisan migrate`.",
        reconnect="create a new `PDO` for each request or job",
    ),
    SqlDriver.RUBY: DriverFix(
        timeouts=f"connect_timeout=5&read_timeout={READ_TIMEOUT_S}&write_timeout={READ_TIMEOUT_S}",
        where="append this to the Active Record URL of the pool that serves requests",
        migrations="Run migrations with the original URL.",
        reconnect="borrow from Active Record's pool for each request, with `with_connection`",
        url_marker="mysql2://",
    ),
}
