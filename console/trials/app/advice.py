"""Builds the advice shown after `app test`. A cause is named only if probe errors or the control run support it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence

from console.experiments.hardening import advise_on_data
from console.model.application import DataStatus, ProbeErrorKind
from console.model.result_summary import Advice
from console.util.formatting import format_sentence, join_words

from .pool_advice import advise_on_pool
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
    return [_IDEMPOTENCY_WARNING] if sentences & {*_RETRY_ADVICE, *map(advise_on_pool, trials)} else []


def _advise(trial: FaultTrial) -> Iterator[str]:
    if trial.data.status is DataStatus.FAILED:
        yield advise_on_data(trial.data)
    if trial.crashes:
        yield "a cluster server crashed. Save its log, and report the crash."
    if trial.panics:
        yield _PANIC_ADVICE
    if trial.data.shows_damage:
        return  # Damaged data can explain any outage, so advice on timeouts would be a guess.
    if pool_advice := advise_on_pool(trial):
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
