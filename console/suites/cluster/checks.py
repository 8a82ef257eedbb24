"""The checks of a `cluster test` scenario. A run passes only if every check that applies to it passes."""

import math
from collections.abc import Callable
from functools import partial

from console.faults.cross_platform.process import PROBABLY_KILLED, STILL_LEADER
from console.model.checks import (
    DATA_CHECK,
    LOCATION_CHECK,
    CheckResult,
    CheckStatus,
    Duration,
    check_reach,
    merge_results,
)
from console.model.component import format_names
from console.model.vocabulary import FaultType
from console.monitor.impact.thresholds import MIN_CLIENT_OPS
from console.suites.checks import check_lifecycle
from console.util.formatting import format_duration, join_words, pluralize
from console.util.structs import replace

from .conditions import suggest_lower_rate
from .evidence import ScenarioEvidence
from .explanation import REPLAY_STEP, diagnose_delay, explain_pass
from .results import CommandResult, ScenarioMeasurement, ScenarioResult
from .scenarios import Scope

MIN_HELD_S = 1.0  # A request that waited this long was held up by the fault.
MAX_WRITE_INTERVAL_S = 10.0  # The data check normally attempts a write to each range within this time.
_STATUS_STEP = "Run `chaos-console status`, and read the server logs."
_VOTERS_STEP = "Test a location that holds voters. No write waits for a learner or for a store without a replica."
_WORKLOAD_STEP = "Keep the workload running: remove its time limit, and make it ignore errors."


def judge_run(evidence: ScenarioEvidence) -> ScenarioResult:
    """Run the checks, in the order in which they would explain a verdict."""
    checks = [*check_lifecycle(evidence), _check_data(evidence)]
    if evidence.data.status is CheckStatus.FAIL:
        checks.insert(0, checks.pop())  # No other failure may hide a lost write.
    checks += _check_service(evidence)
    if evidence.command is not None:
        checks.append(_check_command(evidence.command, evidence.measurement))
    checks += _check_setup(evidence)

    return ScenarioResult(
        name=evidence.scenario.name,
        checks=tuple(checks),
        pass_explanation=explain_pass(evidence) if merge_results(checks).status is CheckStatus.PASS else "",
        location=evidence.location,
        command_id=evidence.scenario.command_id,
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
    if evidence.workload_use is not None:
        checks.append(replace(evidence.workload_use, is_final=evidence.workload_use.status is CheckStatus.UNKNOWN))
    if evidence.scenario.scope is not Scope.PD_LEADER:  # The TSO probe always depends on the PD leader.
        checks.append(_check_target_use(evidence))
    if evidence.sql_targets and evidence.scenario.kind is not FaultType.KILL:
        checks.append(_check_fault_reach(evidence))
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
    return replace(check, status=CheckStatus.UNKNOWN, explanation=explanation, next_step=next_step, advice=None)


def _check_setup(evidence: ScenarioEvidence) -> list[CheckResult]:
    """Return an unknown result for each thing that this setup cannot test, however often it is repeated."""
    checks = check_reach(evidence.injections)
    if evidence.unlocated and not checks:
        servers = format_names(evidence.unlocated)
        explanation = f"Servers with an unknown location were left out: {servers}."
        next_step = "Set the `zone` label of every PD, TiDB and TiProxy server, and run the scenario again."
        checks.append(CheckResult(LOCATION_CHECK, CheckStatus.UNKNOWN, explanation, next_step, is_final=True))
    if _can_hang_connections(evidence) and not evidence.waits.is_observed:
        explanation = "The workload's SQL connections are not visible, so some of them may have hung."
        next_step = "Use the built-in workload, or run the tool directly on this Linux host against the --sql endpoint."
        checks.append(CheckResult("no-hung-requests", CheckStatus.UNKNOWN, explanation, next_step, is_final=True))
    return checks


def _can_hang_connections(evidence: ScenarioEvidence) -> bool:
    leaves_connections_open = bool(evidence.sql_targets) and evidence.scenario.kind is not FaultType.KILL
    leaves_connections_open |= evidence.has_tidb and evidence.command is not None
    return leaves_connections_open and not evidence.has_timely_timeout


def _check_command(command: CommandResult, measurement: ScenarioMeasurement | None) -> CheckResult:
    name = "command-succeeded"
    has_stalled = measurement is not None and (measurement.outage.at_least_s or measurement.errors)
    if command.exit_code == 0 and (command.stopped or command.has_changed_members or has_stalled):
        return CheckResult(name, CheckStatus.PASS)
    if command.exit_code == 0:
        explanation = "No server restarted, joined or left during the command, and no client was interrupted."
        next_step = (
            "Check that it targets this cluster, and waits for its work, for example with kubectl rollout status."
        )
        return CheckResult(name, CheckStatus.UNKNOWN, explanation, next_step)
    if command.exit_code is None:
        return CheckResult(name, CheckStatus.UNKNOWN, "The command has not finished.")
    explanation = f"The command failed with exit code {command.exit_code}."
    return CheckResult(
        name, CheckStatus.FAIL, explanation, f"Read its output in {command.log}.", label="command failed"
    )


def _check_data(evidence: ScenarioEvidence) -> CheckResult:
    check = partial(CheckResult, DATA_CHECK)
    data = evidence.data
    detail = data.detail.removesuffix(".") or "the check did not finish"
    if data.status is CheckStatus.PASS:
        return check(CheckStatus.PASS)
    if data.status is CheckStatus.FAIL:
        explanation = f"Acknowledged writes were lost or reordered: {detail}."
        next_step = f"Keep the server logs and the history in {data.history}, and report this to PingCAP."
        return check(CheckStatus.FAIL, explanation, next_step, label="writes lost")
    next_step = _VOTERS_STEP if evidence.is_voteless else _STATUS_STEP
    return check(CheckStatus.UNKNOWN, f"The data was not checked: {detail}.", next_step, is_final=evidence.is_voteless)


def _check_failover(evidence: ScenarioEvidence) -> CheckResult:
    check = partial(CheckResult, "failover-within-rto")
    measurement = evidence.measurement
    if measurement is None or not measurement.baseline_ops:
        return check(CheckStatus.UNKNOWN, "The workload was not measured.", _WORKLOAD_STEP)
    check = partial(check, measured=Duration.between(*measurement.failover))
    if measurement.failover.at_most_s <= evidence.rto_s:
        return check(CheckStatus.PASS)
    if measurement.failover.at_least_s > evidence.rto_s:
        return _miss_rto(check, _describe_delay(evidence, measurement), evidence)
    if not measurement.unmeasured_s:
        return check(CheckStatus.UNKNOWN, "The fault ended before service had returned.")

    silence = format_duration(measurement.unmeasured_s)
    explanation = f"The workload did not report for {silence} during the fault, so its recovery time is unknown."
    return check(CheckStatus.UNKNOWN, explanation, _WORKLOAD_STEP)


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


def _miss_rto(check: Callable[..., CheckResult], symptom: str, evidence: ScenarioEvidence) -> CheckResult:
    advice = diagnose_delay(evidence)
    next_step = REPLAY_STEP if advice is None else advice.format_next_step()
    return check(CheckStatus.FAIL, f"{symptom} (RTO {evidence.rto_s:g}s).", next_step, advice=advice)


def _check_transactions(evidence: ScenarioEvidence) -> CheckResult:
    """Check that PD issued timestamps. The workload alone cannot show that, because RawKV and some reads need none."""
    check = partial(CheckResult, "transactions-within-rto", label="txns blocked")
    scope = "PD timestamps, not client requests"
    measurement = evidence.measurement
    if measurement is None:
        return check(CheckStatus.UNKNOWN, "Transactions were not measured.")
    blocked_s = max(measurement.blocked_s, measurement.rejoin_blocked_s)
    uncommitted_s = max(evidence.data.write_gap_s, evidence.data.unwritten_s)
    # If the data check kept committing SQL transactions, only the console had lost PD.
    if evidence.has_tidb and uncommitted_s <= evidence.rto_s:
        return check(CheckStatus.PASS, scope, measured=Duration(0.0, uncommitted_s))
    check = partial(check, measured=Duration(blocked_s, max(blocked_s, measurement.max_blocked_s)))
    if blocked_s > evidence.rto_s:
        return _miss_rto(check, f"Transactions were blocked for {format_duration(blocked_s)}", evidence)
    is_unprobed = evidence.scenario.scope is Scope.PD_LEADER and not evidence.is_tso_probed
    if is_unprobed or measurement.max_blocked_s > evidence.rto_s:
        explanation = "The TSO probe did not run throughout the fault, so the PD failover was not measured."
        return check(CheckStatus.UNKNOWN, explanation, "Run `chaos-console doctor`.")
    return check(CheckStatus.PASS, scope)


def _check_writes(evidence: ScenarioEvidence) -> CheckResult:
    """Check the data check's writes, because the workload may only read, or may avoid the regions that failed."""
    gap_s = evidence.data.write_gap_s
    measured = Duration.exactly(gap_s) if gap_s < math.inf else None  # If it is unknown, so is `data-intact`.
    check = partial(CheckResult, "writes-within-rto", label="writes stalled", measured=measured)
    if measured is not None and gap_s > evidence.rto_s:
        return _miss_rto(
            check, f"A key range of the data check committed no write for {format_duration(gap_s)}", evidence
        )
    if evidence.data.unwritten_s > max(evidence.rto_s, MAX_WRITE_INTERVAL_S):
        duration = format_duration(evidence.data.unwritten_s)
        explanation = f"The data check attempted too few writes to a key range for {duration} to rule out an outage."
        return check(CheckStatus.UNKNOWN, explanation, REPLAY_STEP, is_final=True)
    return check(CheckStatus.PASS, "the data check's writes, not client requests")


def _check_read_probes(evidence: ScenarioEvidence) -> CheckResult:
    """A stall of the probes alone is no failure, because only the console may have lost its route to a store."""
    measured = None if evidence.measurement is None else Duration.exactly(evidence.measurement.probe_stall_s)
    check = partial(CheckResult, "reads-within-rto", label="reads stalled", measured=measured)
    if measured is None or measured.is_within(evidence.rto_s):
        return check(CheckStatus.PASS, "read probes to the stores, not client requests")
    explanation = (
        f"Read probes of some regions stalled for {format_duration(measured.seconds)} (RTO {evidence.rto_s:g}s)."
    )
    return check(CheckStatus.UNKNOWN, explanation, REPLAY_STEP, is_final=True)


def _check_hung_requests(evidence: ScenarioEvidence) -> CheckResult:
    waits = evidence.waits
    is_open = waits.hung_count and not evidence.has_timely_timeout
    measured = Duration(evidence.hung_until_s, None if is_open else evidence.hung_until_s)
    check = partial(CheckResult, "no-hung-requests", measured=measured)
    if evidence.hung_until_s > evidence.rto_s:
        subject = pluralize(waits.hung_count, "connection") if waits.hung_count else "A request"
        is_wait_late = waits.hung_count and evidence.longest_wait_s > evidence.rto_s  # The row then shows the wait.
        seconds = evidence.longest_wait_s if is_wait_late else evidence.hung_until_s
        return _miss_rto(check, f"{subject} still hung after {format_duration(seconds)}", evidence)
    if is_open:
        return check(CheckStatus.UNKNOWN, "A request was still waiting when the fault ended.", REPLAY_STEP)
    unclear_s = max(waits.unclear_s if evidence.command else waits.unclear_until_s, evidence.rejoin_unclear_s)
    if (waits.unclear_count or unclear_s > evidence.rto_s) and not evidence.has_timely_timeout:
        explanation = "A connection of the load tool was silent for too long. It may be hung, idle or in a slow query."
        return check(CheckStatus.UNKNOWN, explanation, "Run this scenario with the built-in workload.")
    if waits.ended_by and _can_hang_connections(evidence):
        explanation = f"A hung request may have been ended by {waits.ended_by}, instead of a failover."
        return check(CheckStatus.UNKNOWN, explanation, "Let the test start the workload, without a time limit.")
    return check(CheckStatus.PASS, "counts only requests that hung beyond the RTO")


def _check_rejoin(evidence: ScenarioEvidence) -> CheckResult:
    check = partial(CheckResult, "rejoin-within-rto", label="not recovered")
    has_hung = evidence.rejoin_wait_s > evidence.rto_s and not evidence.has_timely_timeout
    if evidence.unrecovered:
        event = "revert" if evidence.command is None else "command"
        explanation = f"The cluster did not recover after the {event}: {evidence.unrecovered}."
        unrecovered = check(CheckStatus.FAIL, explanation, _STATUS_STEP)
        return _excuse_slowdown(unrecovered, evidence) if evidence.are_servers_back and not has_hung else unrecovered
    if has_hung:
        wait = format_duration(evidence.rejoin_wait_s)
        explanation = f"A request hung for {wait} after a server returned (RTO {evidence.rto_s:g}s)."
        measured = Duration.exactly(evidence.rejoin_wait_s)
        return check(CheckStatus.FAIL, explanation, REPLAY_STEP, label="hung after revert", measured=measured)
    if evidence.measurement is None:
        return check(CheckStatus.UNKNOWN, "The rejoin was not measured.")

    interruption = evidence.measurement.rejoin_interruption
    wait_s = 0.0 if evidence.has_timely_timeout else evidence.rejoin_wait_s
    measured = Duration.between(max(interruption.at_least_s, wait_s), max(interruption.at_most_s, wait_s))
    check = partial(check, label="down after revert", measured=measured)
    if interruption.at_least_s > evidence.rto_s:
        duration = format_duration(interruption.at_least_s)
        explanation = f"Service was down or unstable for {duration} after the revert (RTO {evidence.rto_s:g}s)."
        return _excuse_slowdown(check(CheckStatus.FAIL, explanation, REPLAY_STEP), evidence)
    if interruption.at_most_s > evidence.rto_s:
        return check(CheckStatus.UNKNOWN, "The workload was not measured after the revert.", _WORKLOAD_STEP)
    return check(CheckStatus.PASS)


def _check_fault_reach(evidence: ScenarioEvidence) -> CheckResult:
    """Check that a hung TiDB server held up a request. A proxy can move a light workload away before one does."""
    check = partial(CheckResult, "fault-reached-clients")
    measurement = evidence.measurement
    has_failed = measurement is not None and (measurement.errors or measurement.outage.at_least_s)
    if has_failed or evidence.waits.longest_s >= MIN_HELD_S:
        return check(CheckStatus.PASS)
    explanation = f"No request was waiting for {join_words(evidence.sql_targets)}, so none could have hung."
    return check(CheckStatus.UNKNOWN, explanation, "Raise the workload's rate, so that requests are always in flight.")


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
