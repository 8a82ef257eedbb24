"""Suggests missing connection pool settings for a SQL app, based on its behavior during TiDB faults."""

from __future__ import annotations

from collections.abc import Mapping

from console.model.application import ProbeErrorKind
from console.model.sql_activity import SqlDriver

from .result import FaultTrial, Survival

_HANG_FAULTS = ("tidb-pause", "tidb-partition")
_DISCONNECT_FAULTS = ("cluster-restart", "tidb-kill", "tidb-restart", "rolling-restart")
_TIMEOUTS = {
    SqlDriver.GO: "`timeout`, `readTimeout` and `writeTimeout` in the DSN",
    SqlDriver.CONNECTOR_J: "`connectTimeout` and `socketTimeout` in the JDBC URL",
    SqlDriver.PYMYSQL: "`connect_timeout`, `read_timeout` and `write_timeout`",
}
_VALIDATION = {
    SqlDriver.GO: "query through `sql.DB`, not a long-lived `sql.Conn`",
    SqlDriver.CONNECTOR_J: "borrow from a pool such as HikariCP for each request",
    SqlDriver.PYMYSQL: "use `pool_pre_ping=True` in SQLAlchemy, or `ping(reconnect=True)`",
}


def advise_on_pool(trial: FaultTrial) -> str:
    """Return the advice, or an empty string if the evidence does not point to a pool setting."""
    if trial.driver is None:
        return ""
    has_timed_out = bool(trial.hung_s) or trial.error_kind is ProbeErrorKind.TIMEOUT
    has_hung = trial.fault in _HANG_FAULTS and has_timed_out
    if has_hung and trial.verdict is Survival.AFTER_REVERT:
        settings = _name_settings(trial.driver, _TIMEOUTS)
        return f"requests hung for as long as the TiDB server did. Set network timeouts of a few seconds ({settings})."
    if has_hung and trial.verdict is Survival.LATE:
        return (
            "requests waited too long for the unresponsive TiDB server, possibly once for each pooled connection. "
            f"Lower the pool's validation timeout and the network timeouts ({_name_settings(trial.driver, _TIMEOUTS)})."
        )
    has_errors = bool(trial.error) and trial.error_kind is ProbeErrorKind.OTHER
    if trial.fault in _DISCONNECT_FAULTS and has_errors and trial.verdict is Survival.NEVER:
        return (
            "requests kept failing although new connections worked, so the app does not replace closed connections. "
            f"Reconnect after an error, or validate before use ({_name_settings(trial.driver, _VALIDATION)})."
        )
    return ""


def _name_settings(driver: SqlDriver, settings: Mapping[SqlDriver, str]) -> str:
    """Return the settings for the app's driver. If it is unknown, list those of all known drivers as examples."""
    if driver in settings:
        return f"{driver}: {settings[driver]}"
    return "for example, " + "; ".join(f"{name}: {text}" for name, text in settings.items())
