"""Runs the consistency check for one `cluster test` scenario."""

from collections.abc import Collection

from console.experiments.runs.harness import RunHarness
from console.model.application import Period
from console.model.checks import CheckStatus
from console.model.consistency import DATABASE_PREFIX, MAX_CHECK_RATE, CheckRequest, CheckState, Verdict
from console.model.session.session_api import RefusedError
from console.monitor.impact.reference_rates import is_check_in_baseline
from console.tidb.sql_errors import DENIED_CODES
from console.util.structs import replace
from console.util.virtual_time import is_virtual_time
from console.workloads.consistency.consent import MAX_RANGES

from .results import DataResult

CHECK_SHARE = 0.25  # Fraction of the workload's rate. Keeps the check from overloading a small cluster.
MIN_CHECK_RATE = 8.0  # ops/s
MAX_SIMULATED_RATE = 20.0  # In virtual time, the test takes as long as its requests take to simulate.
WARM_UP_TICKS = 5
READY_TIMEOUT_S = 30.0  # In real time, which the check also uses in a faster simulation.


async def start_check(harness: RunHarness, baseline_ops: float) -> None:
    """Start the check with new keys. Raises RefusedError."""
    max_rate = MAX_SIMULATED_RATE if is_virtual_time() else MAX_CHECK_RATE
    # Each store has a key range, and one that is rarely written would look like a write outage.
    min_rate = max(MIN_CHECK_RATE, min(len(harness.session.cluster.stores), MAX_RANGES))
    rate = min(max_rate, max(min_rate, CHECK_SHARE * baseline_ops))
    await harness.session.consistency.start(CheckRequest(rate=rate))


async def wait_for_check(harness: RunHarness, servers: Collection[str]) -> None:
    """Wait until the check has written to these servers, and the baseline includes its load.

    Raises RefusedError if it cannot write at all. A timeout is no error, but is reflected in the check's verdict.
    """
    check = harness.session.consistency

    def is_ready() -> bool:
        state = check.state
        if state is None or not state.is_running:
            return True
        is_warm = len(state.ticks) >= WARM_UP_TICKS and is_check_in_baseline(harness.session.cluster)
        return is_warm and set(state.uncovered).isdisjoint(servers)

    await harness.wait_until(is_ready, READY_TIMEOUT_S * harness.clock.speed)
    state = check.state
    assert state is not None, "the check has been started"
    if not state.is_running:
        raise RefusedError(state.error or "it was stopped")
    for tick in state.ticks:
        if codes := tick.error_codes.keys() & DENIED_CODES:
            remedy = f"the user requires all privileges on {DATABASE_PREFIX}%"
            raise RefusedError(f"access denied with error {min(codes)}; {remedy}")


def read_result(state: CheckState, fault: Period | None) -> DataResult:
    """Return the check's verdict. A violation always counts, but intact data requires the final reads."""
    analysis = state.analysis if fault is None else state.evaluate_window(fault.began, fault.ended)
    result = DataResult(CheckStatus.UNKNOWN, analysis.reason or state.error, analysis.checked, state.history)
    if analysis.verdict is Verdict.VIOLATED:
        return replace(result, status=CheckStatus.FAIL)
    if fault is None or state.recorded is None:
        return result
    if state.recorded[1] >= fault.ended:
        result = replace(result, write_gap_s=state.longest_gap_s, unwritten_s=state.longest_unwritten_s)
        if analysis.verdict is Verdict.VALID and not state.is_running:
            return replace(result, status=CheckStatus.PASS, detail="")
    return result
