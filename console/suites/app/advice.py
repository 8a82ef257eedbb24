"""Builds the advice shown after `app test`. A cause is named only if probe errors or the control run support it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from console.experiments.hardening import advise_on_data
from console.model.application import DataStatus, ProbeErrorKind
from console.model.result_summary import Advice
from console.model.sql.sql_activity import SqlDriver
from console.util.formatting import format_sentence, join_words

from .result import FaultTrial, Survival

_IDEMPOTENCY_WARNING = "A commit that failed or timed out may have been applied. Retry only idempotent transactions."
_TIMEOUT_ADVICE = (
    "requests hung while the server was unresponsive. Set a timeout on every call, including transaction begin, and "
    "retry with a new client."
)
_CRASH_ADVICE = "the app exited. If its output shows a client error, catch it and retry with backoff."
_FAILOVER_ADVICE = "requests failed until the server returned. Check that the app retries against the other servers."
_RETRY_ADVICE = (_TIMEOUT_ADVICE, _CRASH_ADVICE, _FAILOVER_ADVICE)
_PANIC_ADVICE = "the app panicked. If the panic is in the client library, upgrade it or report the bug."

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


def list_advice(trials: Sequence[FaultTrial]) -> list[str]:
    """Return the suggestions, each prefixed with the faults that it applies to."""
    faults_by_advice = defaultdict[str, list[str]](list)
    for trial in trials:
        for sentence in _advise(trial):
            faults_by_advice[sentence].append(trial.fault)
    advice = [f"{join_words(faults)}: {sentence}" for sentence, faults in faults_by_advice.items()]
    return advice + list_warnings(trials)


def build_advice(trial: FaultTrial) -> Advice:
    """Return the cause of one fault's verdict, and its fix. A suggestion of several sentences starts with the cause."""
    causes = []
    fixes = []
    for suggestion in _advise(trial):
        *cause, fix = suggestion.split(". ", maxsplit=1)
        causes += cause
        fixes.append(fix)
    why = " ".join(map(format_sentence, causes or [trial.reason]))
    return Advice(why=why, fix=" ".join(map(format_sentence, fixes)))


def list_warnings(trials: Sequence[FaultTrial]) -> list[str]:
    """Return the risk of retrying, if the advice suggests retries."""
    sentences = {sentence for trial in trials for sentence in _advise(trial)}
    return [_IDEMPOTENCY_WARNING] if sentences & {*_RETRY_ADVICE, *map(_advise_on_pool, trials)} else []


def _advise(trial: FaultTrial) -> Iterator[str]:
    if trial.data.status is DataStatus.FAILED:
        yield advise_on_data(trial.data)
    if trial.crashes:
        yield "a cluster server crashed. Save its log, and report the crash."
    if trial.panics:
        yield _PANIC_ADVICE
    if trial.data.shows_damage:
        return  # Damaged data can explain any outage, so advice on timeouts would be a guess.
    if pool_advice := _advise_on_pool(trial):
        yield pool_advice
    elif trial.verdict is Survival.AFTER_REVERT:
        yield _TIMEOUT_ADVICE if trial.error_kind is ProbeErrorKind.TIMEOUT else _FAILOVER_ADVICE
    elif trial.verdict is Survival.NEVER:
        yield _advise_on_stuck_app(trial)
    elif trial.verdict is Survival.CRASHED:
        yield _CRASH_ADVICE
    elif trial.verdict is Survival.LATE:
        yield "compare the delay with the app's timeouts and maximum backoff, or raise --within if it is acceptable."


def _advise_on_stuck_app(trial: FaultTrial) -> str:
    if trial.error_kind is ProbeErrorKind.UNREACHABLE:
        return "the app stopped accepting connections. Check its output for a crashed server process."
    if not trial.control:
        return "the app stayed down. If a restart fixes it, the cause is in-process state, such as a stale client."
    return (
        "a restart fixed it, so the cause is in-process state. If the errors come from the client library, "
        "recreate the client after repeated failures."
    )


def _advise_on_pool(trial: FaultTrial) -> str:
    """Suggest a connection pool setting for a SQL app, or return an empty string if the evidence points to none."""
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
