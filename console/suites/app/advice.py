"""Builds the advice shown after `app test`. A cause is named only if probe errors or the control run support it."""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from console.experiments.hardening import advise_on_data
from console.model.advice import Advice, Suggestion
from console.model.application import DataStatus, ProbeErrorKind
from console.model.checks import merge_results
from console.suites.proxy_advice import CLOSE_SESSIONS, UNKNOWN_PROXY, SqlProxy
from console.util.formatting import format_sentence, join_words
from console.util.structs import replace

from .drivers import DRIVER_FIXES, READ_TIMEOUT_S, fit_timeouts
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
_DRIVER_TABLE = "docs/reference/applications.md#driver-timeouts"
_FAILOVER_RISK = "A shorter timeout fails requests during a store failover."


def list_advice(
    trials: Sequence[FaultTrial], proxy: SqlProxy = UNKNOWN_PROXY, command: Sequence[str] = ()
) -> list[str]:
    """Return the suggestions, each prefixed with the faults that it applies to."""
    faults_by_advice = defaultdict[str, list[str]](list)
    for trial in trials:
        for suggestion in _advise(trial):
            faults_by_advice[str(suggestion)].append(trial.fault)
        for each in advise_on_hang(trial, proxy, command):
            faults_by_advice[" ".join(filter(None, (each.why, each.format_next_step(), each.risk)))].append(trial.fault)
    advice = [f"{join_words(faults)}: {text}" for text, faults in faults_by_advice.items()]
    return advice + list_warnings(trials)


def build_advice(trial: FaultTrial) -> Advice:
    """Return the cause of one fault's verdict and its fix, except for those that `advise_on_hang` gives."""
    suggestions = list(_advise(trial))
    causes = [each.cause for each in suggestions if each.cause] or [trial.reason]
    fixes = [each.fix for each in suggestions]
    if not trial.verdict.is_failure and (next_step := merge_results(trial.checks).next_step):
        fixes.append(next_step)
    return Advice(why=" ".join(map(format_sentence, causes)), fix=" ".join(map(format_sentence, fixes)))


def has_hung_on_tidb(trial: FaultTrial) -> bool:
    """Return whether a SQL app failed because it waited for an unresponsive TiDB server."""
    has_timed_out = bool(trial.hung_s) or trial.error_kind is ProbeErrorKind.TIMEOUT
    is_late = trial.verdict in (Survival.AFTER_REVERT, Survival.LATE) and not trial.data.shows_damage
    return trial.driver is not None and trial.fault in _HANG_FAULTS and has_timed_out and is_late


def advise_on_hang(trial: FaultTrial, proxy: SqlProxy, command: Sequence[str] = ()) -> tuple[Advice, ...]:
    """Return the proxy fix and the driver fix for hung requests, or nothing. Either fix works without the other."""
    if trial.driver is None or not has_hung_on_tidb(trial):
        return ()
    if proxy.can_check_http:
        advice = proxy.advise_http_check(f"{CLOSE_SESSIONS} This needs no code change.")
    elif proxy.has_http_check:
        advice = Advice(fix="The proxy needs several failed health checks. Shorten their interval, or raise --within.")
    else:
        advice = Advice(fix=proxy.balancer_advice or "TiProxy cannot migrate the sessions of a server that hangs.")
    why = "Requests hung for as long as the TiDB server did."
    if trial.verdict is Survival.LATE:
        why = "Requests waited too long for the unresponsive TiDB server, possibly once for each pooled connection."

    goal = f"{'Or' if proxy.can_check_http else 'In the app,'} time out queries after {READ_TIMEOUT_S}s."
    fix = DRIVER_FIXES.get(trial.driver)
    if fix is None:
        timeouts = Advice(fix=f"{goal} For your driver, see {_DRIVER_TABLE}.", risk=_FAILOVER_RISK)
    else:
        fitted = fit_timeouts(fix, command)
        where = f"{goal} For {trial.driver}, {fitted.where}:"
        timeouts = Advice(fix=where, config=fitted.config, risk=f"{_FAILOVER_RISK} {fix.migrations}")
    return replace(advice, why=why), timeouts


def list_warnings(trials: Sequence[FaultTrial]) -> list[str]:
    """Return the risk of retrying, if the advice suggests retries, or turns hung requests into errors."""
    suggestions = {each for trial in trials for each in _advise(trial)}
    needs_retries = suggestions & {*_RETRY_ADVICE, *map(_advise_on_pool, trials)} or any(map(has_hung_on_tidb, trials))
    return [_IDEMPOTENCY_WARNING] if needs_retries else []


def _advise(trial: FaultTrial) -> Iterator[Suggestion]:
    if trial.data.status is DataStatus.FAILED:
        yield advise_on_data(trial.data)
    if trial.crashes:
        yield Suggestion("a cluster server crashed", "save its log, and report the crash")
    if trial.panics:
        yield _PANIC_ADVICE
    if trial.data.shows_damage:
        return  # Damaged data can explain any outage, so advice on timeouts would be a guess.
    if has_hung_on_tidb(trial):
        return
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
    has_errors = bool(trial.error) and trial.error_kind is ProbeErrorKind.OTHER
    if trial.fault in _DISCONNECT_FAULTS and has_errors and trial.verdict is Survival.NEVER:
        fix = DRIVER_FIXES.get(trial.driver)
        settings = f"see {_DRIVER_TABLE}" if fix is None else f"{trial.driver}: {fix.reconnect}"
        return Suggestion(
            "requests kept failing although new connections worked, so the app does not replace closed connections",
            f"reconnect after an error, or validate before use ({settings})",
        )
    return None
