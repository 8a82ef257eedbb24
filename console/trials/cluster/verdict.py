"""Judges a scenario run, explains the verdict and recommends a next step."""

from __future__ import annotations

from typing import NamedTuple

from msgspec import Struct

from console.diagnose.election_words import describe_pd_wait, describe_raft_wait
from console.model.component import format_names
from console.model.election_settings import PdSettings, RaftSettings
from console.model.vocabulary import FaultWord
from console.util.formatting import format_duration, join_words, pluralize

from .results import DataResult, DataVerdict, ScenarioMeasurement, ScenarioVerdict
from .scenarios import Scenario, Scope

MIN_MENTIONED_DROP = 0.25  # Mention a lasting throughput drop only above this fraction of baseline.
_STATUS_STEP = "Run `chaos-console status`, and read the server logs."
_TUNING_STEP = "Shorten the election timeout. `chaos-console experiment tune {experiment}` measures a safe setting."


class ScenarioEvidence(Struct, frozen=True, kw_only=True):
    """The inputs to the verdict for one scenario run."""

    scenario: Scenario
    target: str
    rto_s: float
    measurement: ScenarioMeasurement
    data: DataResult
    has_tidb: bool
    sql_targets: tuple[str, ...] = ()  # The TiDB servers among the targets.
    unlocated: tuple[str, ...] = ()  # See `ScenarioTarget`.
    raft: RaftSettings | None = None  # Set if a store was targeted.
    pd: PdSettings | None = None  # Set if the PD leader was targeted.
    is_storage_available: bool = False  # Read probes succeeded at the end of the fault.
    covers_all_stores: bool = False  # The workload keeps a region leader on every store, as the built-in one does.
    crash: str = ""  # Describes an unexpected server exit.
    unrecovered: str = ""  # Why the cluster was still unhealthy long after the revert.


class Judgment(NamedTuple):
    """A verdict with its explanation and recommended next step."""

    verdict: ScenarioVerdict
    explanation: str
    next_step: str = ""
    is_untestable: bool = False


def judge_run(evidence: ScenarioEvidence) -> Judgment:
    """Judge a run. Evidence of a failure takes precedence over missing evidence."""
    return _find_failure(evidence) or _find_gap(evidence) or Judgment(ScenarioVerdict.PASS, _explain_pass(evidence))


def judge_unfinished_run(reason: str, data: DataResult, crash: str, unrecovered: str) -> Judgment:
    """Judge a run that ended without a measurement. It still fails if it damaged the cluster."""
    if damage := _find_damage(data, crash):
        return damage
    if unrecovered:
        return Judgment(ScenarioVerdict.FAIL, f"The cluster did not recover: {unrecovered}.", _STATUS_STEP)
    return Judgment(ScenarioVerdict.INCONCLUSIVE, f"Not judged: {reason}.")


def _find_damage(data: DataResult, crash: str) -> Judgment | None:
    if data.verdict is DataVerdict.VIOLATED:
        explanation = f"Acknowledged writes were lost or reordered: {data.detail.removesuffix('.')}."
        next_step = f"Keep the server logs and the history in {data.history}, and report this to PingCAP."
        return Judgment(ScenarioVerdict.FAIL, explanation, next_step)
    if crash:
        return Judgment(ScenarioVerdict.FAIL, f"{crash}.", "Save that server's log, and report the crash.")
    return None


def _find_failure(evidence: ScenarioEvidence) -> Judgment | None:
    measurement = evidence.measurement
    if damage := _find_damage(evidence.data, evidence.crash):
        return damage

    is_late = measurement.recovery_s is None or measurement.recovery_s > evidence.rto_s
    if is_late or measurement.blocked_s > evidence.rto_s:
        cause, next_step = _diagnose_delay(evidence)
        return Judgment(ScenarioVerdict.FAIL, f"{_describe_delay(evidence, is_late=is_late)}{cause}.", next_step)

    if evidence.unrecovered:
        explanation = f"The cluster failed over, but did not recover after the revert: {evidence.unrecovered}."
        return Judgment(ScenarioVerdict.FAIL, explanation, _STATUS_STEP)
    return None


def _describe_delay(evidence: ScenarioEvidence, *, is_late: bool) -> str:
    measurement = evidence.measurement
    limit = f"(RTO {evidence.rto_s:g}s)"
    if not is_late:
        return f"Transactions were blocked for {format_duration(measurement.blocked_s)} {limit}"
    if measurement.recovery_s is None:
        symptom = "Requests still failed" if measurement.is_failing_at_end else "Service had not returned"
        return f"{symptom} after {format_duration(measurement.reverted_s)} without {evidence.target} {limit}"
    if evidence.scenario.scope is Scope.EVERY_SERVER:
        return f"One restart interrupted service for {format_duration(measurement.recovery_s)} {limit}"
    return f"Service took {format_duration(measurement.recovery_s)} to return {limit}"


def _diagnose_delay(evidence: ScenarioEvidence) -> tuple[str, str]:
    """Return a clause that gives the cause of a slow failover, if the evidence supports one, and the next step."""
    raft = evidence.raft
    pd = evidence.pd
    if raft is not None and raft.max_outage_s > evidence.rto_s:
        return _format_cause(describe_raft_wait(raft)), _TUNING_STEP.format(experiment="domain-n-1")
    if pd is not None and pd.max_outage_s > evidence.rto_s:
        return _format_cause(describe_pd_wait(pd)), _TUNING_STEP.format(experiment="infra-pd-leader-killed")
    if evidence.sql_targets and evidence.is_storage_available:
        servers = join_words(evidence.sql_targets)
        cause = f": storage was available, but clients did not move from {servers} to a healthy TiDB server"
        return cause, _recommend_proxy_setting(evidence.scenario.kind)
    if evidence.scenario.kind is FaultWord.DISK_HANG and raft is not None:
        return "", "Check that PD runs evict-slow-store-scheduler (`pd-ctl scheduler show`)."
    return "", "Open the recording with `chaos-console replay` to see what the clients waited for."


def _format_cause(sentence: str) -> str:
    clause = sentence.removesuffix(".")
    if not clause.startswith("PD"):
        clause = clause[0].lower() + clause[1:]
    return f": {clause}"


def _recommend_proxy_setting(kind: FaultWord) -> str:
    if kind is FaultWord.KILL:
        return "Use a proxy with health checks. In HAProxy, add `check inter 2000 rise 2 fall 3` to each server."
    return (
        "Make the proxy check TiDB's status port and close the sessions of a failed server. In HAProxy, add "
        "`option httpchk GET /status`, and `check port 10080 on-marked-down shutdown-sessions` to each server."
    )


def _find_gap(evidence: ScenarioEvidence) -> Judgment | None:
    measurement = evidence.measurement
    if not measurement.is_measured:
        explanation = "The workload stopped reporting during the fault, so its impact is unknown."
        return Judgment(ScenarioVerdict.INCONCLUSIVE, explanation, "Check the workload, and run the test again.")

    if evidence.scenario.scope is Scope.PD_LEADER and not evidence.has_tidb and not measurement.outage_s:
        blocked = format_duration(measurement.blocked_s)
        explanation = f"This RawKV workload does not need the PD leader; transactions would wait {blocked}."
        return Judgment(ScenarioVerdict.INCONCLUSIVE, explanation, is_untestable=True)

    if not measurement.is_felt and not _can_pass_without_impact(evidence):
        explanation = f"The workload showed no impact at all, so it did not depend on {evidence.target}."
        next_step = "Use a workload that writes to regions on every store, and connects to every TiDB server."
        return Judgment(ScenarioVerdict.INCONCLUSIVE, explanation, next_step)

    if evidence.data.verdict is DataVerdict.NOT_CHECKED:
        explanation = f"Service returned in time, but the data was not checked: {evidence.data.detail}."
        return Judgment(ScenarioVerdict.INCONCLUSIVE, explanation, "Fix that cause, and run the scenario again.")

    if evidence.unlocated:
        servers = format_names(evidence.unlocated)
        explanation = f"Service returned in time, but servers with an unknown location were left out: {servers}."
        next_step = "Set the `zone` label of every PD member and TiDB server, and run the scenario again."
        return Judgment(ScenarioVerdict.INCONCLUSIVE, explanation, next_step, is_untestable=True)
    return None


def _can_pass_without_impact(evidence: ScenarioEvidence) -> bool:
    """Return whether the scenario may pass even though clients saw no impact.

    For most scenarios, no impact suggests that the fault missed the workload, so nothing was tested.
    """
    scenario = evidence.scenario
    if scenario.scope is Scope.EVERY_SERVER:
        return True
    # A leader with a hung disk can keep serving, because its followers form a quorum for new writes.
    return scenario.scope is Scope.STORE and scenario.kind is FaultWord.DISK_HANG and evidence.covers_all_stores


def _explain_pass(evidence: ScenarioEvidence) -> str:
    measurement = evidence.measurement
    effects = []
    if measurement.outage_s:
        effects.append(f"stalled for {format_duration(measurement.outage_s)}")
    if measurement.errors:
        effects.append(f"got {pluralize(measurement.errors, 'error')}")
    if measurement.tool_down_s:
        effects.append(f"crashed and restarted within {format_duration(measurement.tool_down_s)}")
    if not effects:
        effects.append("were briefly slower" if measurement.is_felt else "were unaffected")
    clients = f"Clients {join_words(effects)}"

    if evidence.scenario.scope is Scope.EVERY_SERVER:
        return f"{clients} while {evidence.target} restarted one at a time."
    if not measurement.is_felt:
        return f"{clients} by the fault on {evidence.target}."
    share = (measurement.final_ops or 0.0) / (measurement.baseline_ops or 1.0)
    rate = f" at {share:.0%} of baseline" if share < 1 - MIN_MENTIONED_DROP else ""
    return f"{clients}, then continued{rate} without {evidence.target}."
