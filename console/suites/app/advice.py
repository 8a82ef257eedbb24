"""Builds the advice shown after `app test`. A cause is named only if probe errors or the control run support it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from console.experiments.hardening import advise_on_data
from console.model.application import DataStatus, ProbeErrorKind
from console.model.result_summary import Advice, Suggestion
from console.tidb.sql_activity import SqlDriver
from console.util.formatting import format_sentence, join_words

from .result import FaultTrial, Survival

_IDEMPOTENCY_WARNING = "A commit that failed or timed out may have been applied. Retry only idempotent transactions."
_TIMEOUT_ADVICE = Suggestion(
    "requests hung while the server was unresponsive",
    "set a timeout on every call, including transaction begin, and retry with a new client",
)
_CRASH_ADVICE = Suggestion("the app exited", "if its output shows a client error, catch it and retry with backoff")
_FAILOVER_ADVICE = Suggestion(
    "requests failed until the server returned", "check that the app retries against the other servers"
)
_RETRY_ADVICE = (_TIMEOUT_ADVICE, _CRASH_ADVICE, _FAILOVER_ADVICE)
_PANIC_ADVICE = Suggestion("the app panicked", "if the panic is in the client library, upgrade it or report the bug")
_LAG_ADVICE = Suggestion(
    "", "compare the delay with the app's timeouts and maximum backoff, or raise --within if it is acceptable"
)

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
    faults_by_advice = defaultdict[Suggestion, list[str]](list)
    for trial in trials:
        for suggestion in _advise(trial):
            faults_by_advice[suggestion].append(trial.fault)
    advice = [f"{join_words(faults)}: {suggestion}" for suggestion, faults in faults_by_advice.items()]
    return advice + list_warnings(trials)


def build_advice(trial: FaultTrial) -> Advice:
    """Return the cause of one fault's verdict, and its fix."""
    suggestions = list(_advise(trial))
    causes = [each.cause for each in suggestions if each.cause] or [trial.reason]
    fixes = [each.fix for each in suggestions]
    return Advice(why=" ".join(map(format_sentence, causes)), fix=" ".join(map(format_sentence, fixes)))


def list_warnings(trials: Sequence[FaultTrial]) -> list[str]:
    """Return the risk of retrying, if the advice suggests retries."""
    suggestions = {each for trial in trials for each in _advise(trial)}
    return [_IDEMPOTENCY_WARNING] if suggestions & {*_RETRY_ADVICE, *map(_advise_on_pool, trials)} else []


def _advise(trial: FaultTrial) -> Iterator[Suggestion]:
    if trial.data.status is DataStatus.FAILED:
        yield advise_on_data(trial.data)
    if trial.crashes:
        yield Suggestion("a cluster server crashed", "save its log, and report the crash")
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
        yield _LAG_ADVICE


def _advise_on_stuck_app(trial: FaultTrial) -> Suggestion:
    if trial.error_kind is ProbeErrorKind.UNREACHABLE:
        return Suggestion("the app stopped accepting connections", "check its output for a crashed server process")
    if not trial.control:
        fix = "if a restart fixes it, the cause is in-process state, such as a stale client"
        return Suggestion("the app stayed down", fix)
    return Suggestion(
        "a restart fixed it, so the cause is in-process state",
        "if the errors come from the client library, recreate the client after repeated failures",
    )


def _advise_on_pool(trial: FaultTrial) -> Suggestion | None:
    """Suggest a connection pool setting for a SQL app, if the evidence points to one."""
    if trial.driver is None:
        return None
    has_timed_out = bool(trial.hung_s) or trial.error_kind is ProbeErrorKind.TIMEOUT
    has_hung = trial.fault in _HANG_FAULTS and has_timed_out
    if has_hung and trial.verdict is Survival.AFTER_REVERT:
        settings = _name_settings(trial.driver, _TIMEOUTS)
        fix = f"set network timeouts of a few seconds ({settings})"
        return Suggestion("requests hung for as long as the TiDB server did", fix)
    if has_hung and trial.verdict is Survival.LATE:
        return Suggestion(
            "requests waited too long for the unresponsive TiDB server, possibly once for each pooled connection",
            f"lower the pool's validation timeout and the network timeouts ({_name_settings(trial.driver, _TIMEOUTS)})",
        )
    has_errors = bool(trial.error) and trial.error_kind is ProbeErrorKind.OTHER
    if trial.fault in _DISCONNECT_FAULTS and has_errors and trial.verdict is Survival.NEVER:
        return Suggestion(
            "requests kept failing although new connections worked, so the app does not replace closed connections",
            f"reconnect after an error, or validate before use ({_name_settings(trial.driver, _VALIDATION)})",
        )
    return None


def _name_settings(driver: SqlDriver, settings: Mapping[SqlDriver, str]) -> str:
    """Return the settings for the app's driver. If it is unknown, list those of all known drivers as examples."""
    if driver in settings:
        return f"{driver}: {settings[driver]}"
    return "for example, " + "; ".join(f"{name}: {text}" for name, text in settings.items())
