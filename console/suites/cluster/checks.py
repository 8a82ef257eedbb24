"""The checks of a `cluster test` scenario. A run passes only if every check that applies to it passes."""

from __future__ import annotations

import math

from console.faults.cross_platform.process import PROBABLY_KILLED, STILL_LEADER
from console.model.checks import DATA_CHECK, LOCATION_CHECK, CheckResult, CheckStatus, check_reach, merge_results
from console.model.component import format_names
from console.model.vocabulary import FaultType
from console.monitor.impact.thresholds import MIN_CLIENT_OPS
from console.suites.checks import check_lifecycle
from console.util.formatting import format_duration, join_words, pluralize
from console.util.structs import replace

from .conditions import suggest_lower_rate
from .evidence import ScenarioEvidence
from .explanation import REPLAY_STEP, diagnose_delay, explain_pass
from .results import VERDICT_BY_STATUS, CommandResult, DataResult, DataVerdict, ScenarioMeasurement, ScenarioResult
from .scenarios import Scope

RECOVERY_CHECK = "failover-within-rto"
TRANSACTIONS_CHECK = "transactions-within-rto"
HANG_CHECK = "no-hung-requests"
REJOIN_CHECK = "rejoin-within-rto"
WRITES_CHECK = "writes-within-rto"
READS_CHECK = "reads-within-rto"
FAILOVER_CHECKS = (RECOVERY_CHECK, TRANSACTIONS_CHECK, HANG_CHECK, WRITES_CHECK)
OUTAGE_CHECKS = (WRITES_CHECK, READS_CHECK)  # If these are unknown, they have still measured an outage.
MAX_WRITE_INTERVAL_S = 10.0  # The data check normally attempts a write to each range within this time.
_STATUS_STEP = "Run `chaos-console status`, and read the server logs."
_WORKLOAD_STEP = "Keep the workload running: remove its time limit, and make it ignore errors."


def judge_run(evidence: ScenarioEvidence) -> ScenarioResult:
    """Run the checks, and return the result with the explanation of the check that decided it."""
    data_check = _explain_voteless(_check_data(evidence.data), evidence)
    checks = [*check_lifecycle(evidence), data_check]
    if evidence.data.verdict is DataVerdict.VIOLATED:
        checks.insert(0, checks.pop())  # No other failure may hide a lost write.
    checks += _check_service(evidence)
    if evidence.command is not None:
        checks.append(_check_command(evidence.command))
    setup_checks = _check_setup(evidence)

    decisive = merge_results([*checks, *setup_checks])
    has_passed = decisive.status is CheckStatus.PASS
    has_missed_rto = decisive.status is CheckStatus.FAIL and decisive.name in FAILOVER_CHECKS
    lacks_voters = evidence.is_voteless and decisive == data_check and decisive.status is CheckStatus.UNKNOWN
    return ScenarioResult(
        name=evidence.scenario.name,
        verdict=VERDICT_BY_STATUS[decisive.status],
        explanation=explain_pass(evidence) if has_passed else decisive.explanation,
        next_step=decisive.next_step,
        advice=diagnose_delay(evidence) if has_missed_rto else None,
        target=evidence.target,
        servers=evidence.servers,
        measurement=_add_waits(evidence),
        data=evidence.data,
        conditions=evidence.conditions,
        command=evidence.command,
        forced_restarts=tuple(
            f"{injection.targets[0].service} {problem} during its restart."
            for injection in evidence.injections
            for problem in (STILL_LEADER, PROBABLY_KILLED)
            if problem in injection.note
        ),
        rollback=evidence.rollback,
        is_untestable=lacks_voters or decisive in setup_checks,
        checks=(*checks, *setup_checks),
    )


def _add_waits(evidence: ScenarioEvidence) -> ScenarioMeasurement | None:
    """Return the measurement with a recovery time that includes hung requests, which throughput may not show."""
    measurement = evidence.measurement
    if measurement is None or not evidence.waits.is_observed:
        return measurement
    recovery_s = measurement.recovery_s
    if evidence.waits.hung_count and not evidence.has_timely_timeout:
        recovery_s = None
        measurement = replace(measurement, hung_connections=(evidence.waits.hung_count, evidence.waits.connections))
    elif recovery_s is not None:
        recovery_s = max(recovery_s, evidence.hung_until_s)
    return replace(measurement, recovery_s=recovery_s, longest_wait_s=evidence.waits.longest_s)


def _check_service(evidence: ScenarioEvidence) -> list[CheckResult]:
    checks = [_excuse_slowdown(_check_failover(evidence), evidence), _check_transactions(evidence)]
    if evidence.waits.is_observed:
        checks.append(_check_hung_requests(evidence))
    checks += [_check_rejoin(evidence), _check_writes(evidence), _check_read_probes(evidence)]
    if evidence.scenario.scope is not Scope.PD_LEADER:  # The TSO probe always depends on the PD leader.
        checks.append(_check_target_use(evidence))
    if evidence.conditions.baseline_problem:
        explanation = f"The run cannot be judged: {evidence.conditions.baseline_problem}."
        checks.append(CheckResult("steady-baseline", CheckStatus.UNKNOWN, explanation, evidence.conditions.remedy))
    return checks


def _excuse_slowdown(check: CheckResult, evidence: ScenarioEvidence) -> CheckResult:
    """Turn a failure into an unknown result if it rests on low throughput alone, and that is unreliable."""
    measurement = evidence.measurement
    doubt = evidence.conditions.describe_doubt()
    if check.status is not CheckStatus.FAIL or not doubt or measurement is None:
        return check
    if measurement.failure_s > evidence.rto_s or measurement.is_failing_at_end:
        return check
    explanation = f"Throughput stayed low for longer than the RTO of {evidence.rto_s:g}s, but {doubt}."
    next_step = evidence.conditions.remedy or suggest_lower_rate(measurement.baseline_ops or 0.0)
    return CheckResult(check.name, CheckStatus.UNKNOWN, explanation, next_step)


def _check_setup(evidence: ScenarioEvidence) -> list[CheckResult]:
    """Return an unknown result for each thing that this setup cannot test, however often it is repeated."""
    checks = check_reach(evidence.injections)
    if evidence.unlocated and not checks:
        servers = format_names(evidence.unlocated)
        explanation = f"Servers with an unknown location were left out: {servers}."
        next_step = "Set the `zone` label of every PD, TiDB and TiProxy server, and run the scenario again."
        checks.append(CheckResult(LOCATION_CHECK, CheckStatus.UNKNOWN, explanation, next_step))
    if _can_hang_connections(evidence) and not evidence.waits.is_observed:
        explanation = "The workload's SQL connections are not visible, so some of them may have hung."
        next_step = "Use the built-in workload, or run the tool directly on this Linux host against the --sql endpoint."
        checks.append(CheckResult(HANG_CHECK, CheckStatus.UNKNOWN, explanation, next_step))
    return checks


def _can_hang_connections(evidence: ScenarioEvidence) -> bool:
    leaves_connections_open = bool(evidence.sql_targets) and evidence.scenario.kind is not FaultType.KILL
    leaves_connections_open |= evidence.has_tidb and evidence.command is not None
    return leaves_connections_open and not evidence.has_timely_timeout


def _check_command(command: CommandResult) -> CheckResult:
    name = "command-succeeded"
    if command.exit_code == 0:
        return CheckResult(name, CheckStatus.PASS)
    if command.exit_code is None:
        return CheckResult(name, CheckStatus.UNKNOWN, "The command has not finished.")
    explanation = f"The command failed with exit code {command.exit_code}."
    return CheckResult(name, CheckStatus.FAIL, explanation, f"Read its output in {command.log}.")


def _check_data(data: DataResult) -> CheckResult:
    name = DATA_CHECK
    detail = data.detail.removesuffix(".") or "the check did not finish"
    if data.verdict is DataVerdict.INTACT:
        return CheckResult(name, CheckStatus.PASS)
    if data.verdict is DataVerdict.VIOLATED:
        next_step = f"Keep the server logs and the history in {data.history}, and report this to PingCAP."
        return CheckResult(name, CheckStatus.FAIL, f"Acknowledged writes were lost or reordered: {detail}.", next_step)
    return CheckResult(name, CheckStatus.UNKNOWN, f"The data was not checked: {detail}.", _STATUS_STEP)


def _explain_voteless(check: CheckResult, evidence: ScenarioEvidence) -> CheckResult:
    if check.status is not CheckStatus.UNKNOWN or not evidence.is_voteless:
        return check
    next_step = "Test a location that holds voters. No write waits for a learner or for a store without a replica."
    return replace(check, next_step=next_step)


def _check_failover(evidence: ScenarioEvidence) -> CheckResult:
    name = RECOVERY_CHECK
    measurement = evidence.measurement
    if measurement is None or not measurement.baseline_ops:
        return CheckResult(name, CheckStatus.UNKNOWN, "The workload was not measured.", _WORKLOAD_STEP)
    if measurement.failover.at_most_s <= evidence.rto_s:
        return CheckResult(name, CheckStatus.PASS)
    if measurement.failover.at_least_s > evidence.rto_s:
        return _fail_rto(name, _describe_delay(evidence, measurement), evidence)
    if not measurement.unmeasured_s:
        return CheckResult(name, CheckStatus.UNKNOWN, "The fault ended before service had returned.")
    silence = format_duration(measurement.unmeasured_s)
    explanation = f"The workload did not report for {silence} during the fault, so its recovery time is unknown."
    return CheckResult(name, CheckStatus.UNKNOWN, explanation, _WORKLOAD_STEP)


def _describe_delay(evidence: ScenarioEvidence, measurement: ScenarioMeasurement) -> str:
    delay = format_duration(measurement.failover.at_least_s)
    if evidence.command is not None:
        return f"Service was interrupted for {delay} during the command"
    if evidence.scenario.scope is Scope.EVERY_SERVER:
        return f"One restart interrupted service for {delay}"
    if measurement.is_failing_at_end:
        return f"Requests still failed after {format_duration(measurement.reverted_s)} without {evidence.target}"
    if measurement.recovery_s is None:
        return f"Clients had not recovered after {delay} without {evidence.target}"
    return f"Service took {delay} to return"


def _fail_rto(name: str, symptom: str, evidence: ScenarioEvidence) -> CheckResult:
    advice = diagnose_delay(evidence)
    explanation = f"{symptom} (RTO {evidence.rto_s:g}s)."
    if advice is None:
        return CheckResult(name, CheckStatus.FAIL, explanation, REPLAY_STEP)
    return CheckResult(name, CheckStatus.FAIL, f"{explanation} {advice.why}".rstrip(), advice.format_next_step())


def _check_transactions(evidence: ScenarioEvidence) -> CheckResult:
    """Check that PD issued timestamps. The workload alone cannot show that, because RawKV and some reads need none."""
    name = TRANSACTIONS_CHECK
    measurement = evidence.measurement
    if measurement is None:
        return CheckResult(name, CheckStatus.UNKNOWN, "Transactions were not measured.")

    # If the data check kept committing SQL transactions, only the console had lost PD.
    if evidence.has_tidb and max(evidence.data.write_gap_s, evidence.data.unwritten_s) <= evidence.rto_s:
        return CheckResult(name, CheckStatus.PASS)
    if (blocked_s := max(measurement.blocked_s, measurement.rejoin_blocked_s)) > evidence.rto_s:
        return _fail_rto(name, f"Transactions were blocked for {format_duration(blocked_s)}", evidence)
    is_unprobed = evidence.scenario.scope is Scope.PD_LEADER and not evidence.is_tso_probed
    if is_unprobed or measurement.max_blocked_s > evidence.rto_s:
        explanation = "The TSO probe did not run throughout the fault, so the PD failover was not measured."
        return CheckResult(name, CheckStatus.UNKNOWN, explanation, "Run `chaos-console doctor`.")
    return CheckResult(name, CheckStatus.PASS)


def _check_writes(evidence: ScenarioEvidence) -> CheckResult:
    """Check the data check's writes, because the workload may only read, or may avoid the regions that failed."""
    name = WRITES_CHECK
    gap_s = evidence.data.write_gap_s
    if evidence.rto_s < gap_s < math.inf:  # If it is unknown, so is `data-intact`.
        symptom = f"A key range of the data check committed no write for {format_duration(gap_s)}"
        return _fail_rto(name, symptom, evidence)
    if evidence.data.unwritten_s > max(evidence.rto_s, MAX_WRITE_INTERVAL_S):
        duration = format_duration(evidence.data.unwritten_s)
        explanation = f"The data check attempted too few writes to a key range for {duration} to rule out an outage."
        return CheckResult(name, CheckStatus.UNKNOWN, explanation, REPLAY_STEP)
    return CheckResult(name, CheckStatus.PASS)


def _check_read_probes(evidence: ScenarioEvidence) -> CheckResult:
    """A stall of the probes alone is no failure, because only the console may have lost its route to a store."""
    name = READS_CHECK
    if evidence.measurement is None or evidence.measurement.probe_stall_s <= evidence.rto_s:
        return CheckResult(name, CheckStatus.PASS)
    stall = format_duration(evidence.measurement.probe_stall_s)
    explanation = f"Read probes of some regions stalled for {stall} (RTO {evidence.rto_s:g}s)."
    return CheckResult(name, CheckStatus.UNKNOWN, explanation, REPLAY_STEP)


def _check_hung_requests(evidence: ScenarioEvidence) -> CheckResult:
    name = HANG_CHECK
    waits = evidence.waits
    if evidence.hung_until_s > evidence.rto_s:
        subject = pluralize(waits.hung_count, "connection") if waits.hung_count else "A request"
        is_wait_late = waits.hung_count and evidence.longest_wait_s > evidence.rto_s  # The row then shows the wait.
        seconds = evidence.longest_wait_s if is_wait_late else evidence.hung_until_s
        return _fail_rto(name, f"{subject} still hung after {format_duration(seconds)}", evidence)
    if waits.hung_count and not evidence.has_timely_timeout:
        return CheckResult(name, CheckStatus.UNKNOWN, "A request was still waiting when the fault ended.", REPLAY_STEP)
    if waits.ended_by and _can_hang_connections(evidence):
        explanation = f"A hung request may have been ended by {waits.ended_by}, instead of a failover."
        next_step = "Let the test start the workload, without a time limit."
        return CheckResult(name, CheckStatus.UNKNOWN, explanation, next_step)
    return CheckResult(name, CheckStatus.PASS)


def _check_rejoin(evidence: ScenarioEvidence) -> CheckResult:
    name = REJOIN_CHECK
    has_hung = evidence.rejoin_wait_s > evidence.rto_s and not evidence.has_timely_timeout
    if evidence.unrecovered:
        event = "revert" if evidence.command is None else "command"
        explanation = f"The cluster did not recover after the {event}: {evidence.unrecovered}."
        unrecovered = CheckResult(name, CheckStatus.FAIL, explanation, _STATUS_STEP)
        return _excuse_slowdown(unrecovered, evidence) if evidence.are_servers_back and not has_hung else unrecovered
    if has_hung:
        wait = format_duration(evidence.rejoin_wait_s)
        explanation = f"A request hung for {wait} after a server returned (RTO {evidence.rto_s:g}s)."
        return CheckResult(name, CheckStatus.FAIL, explanation, REPLAY_STEP)
    if evidence.measurement is None:
        return CheckResult(name, CheckStatus.UNKNOWN, "The rejoin was not measured.")
    interruption = evidence.measurement.rejoin_interruption
    if interruption.at_least_s > evidence.rto_s:
        duration = format_duration(interruption.at_least_s)
        explanation = f"Service was down or unstable for {duration} after the revert (RTO {evidence.rto_s:g}s)."
        return _excuse_slowdown(CheckResult(name, CheckStatus.FAIL, explanation, REPLAY_STEP), evidence)
    if interruption.at_most_s > evidence.rto_s:
        return CheckResult(name, CheckStatus.UNKNOWN, "The workload was not measured after the revert.", _WORKLOAD_STEP)
    return CheckResult(name, CheckStatus.PASS)


def _check_target_use(evidence: ScenarioEvidence) -> CheckResult:
    """Check that the workload sent requests to the target. Otherwise, surviving its loss proves nothing."""
    name = "target-in-use"
    if evidence.is_tool_external:
        has_stalled = evidence.measurement is not None and evidence.measurement.outage.at_least_s > 0
        is_used = has_stalled or evidence.scenario.scope is Scope.EVERY_SERVER
    elif evidence.target_requests_per_s is None:
        explanation = f"The workload's requests were not counted: {evidence.requests_error or 'the run ended early'}."
        return CheckResult(name, CheckStatus.UNKNOWN, explanation, "Run `chaos-console doctor`.")
    else:
        is_used = evidence.target_requests_per_s >= MIN_CLIENT_OPS
    if is_used:
        return CheckResult(name, CheckStatus.PASS)
    target = join_words(evidence.sql_targets) if evidence.sql_targets else evidence.target
    explanation = f"The workload did not depend on {target}: it sent almost no requests there."
    next_step = "Use a workload that writes to regions on every store, and connects to every TiDB server."
    return CheckResult(name, CheckStatus.UNKNOWN, explanation, next_step)
