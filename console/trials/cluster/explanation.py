"""Explains a scenario's verdict: the cause of a slow failover and its fix, or what clients experienced in a pass."""

from __future__ import annotations

from console.diagnose.election_words import describe_pd_wait, describe_raft_wait
from console.impact.thresholds import MIN_HUNG_S
from console.model.vocabulary import FaultType
from console.util.formatting import format_duration, join_words, pluralize

from .evidence import ScenarioEvidence
from .scenarios import Scope

MIN_MENTIONED_DROP = 0.25  # Mention a lasting throughput drop only above this fraction of baseline.
REPLAY_STEP = "Open the recording with `chaos-console replay` to see what the clients waited for."
_TUNING_STEP = "Shorten the election timeout. `chaos-console experiment tune {experiment}` measures a safe setting."


def diagnose_delay(evidence: ScenarioEvidence) -> tuple[str, str]:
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
        return cause, _recommend_proxy_setting(evidence)
    if evidence.scenario.kind is FaultType.DISK_HANG and raft is not None:
        return "", "Check that PD runs evict-slow-store-scheduler (`pd-ctl scheduler show`)."
    return "", REPLAY_STEP


def _format_cause(sentence: str) -> str:
    clause = sentence.removesuffix(".")
    if not clause.startswith("PD"):
        clause = clause[0].lower() + clause[1:]
    return f": {clause}"


def _recommend_proxy_setting(evidence: ScenarioEvidence) -> str:
    if evidence.has_tiproxy:
        return (
            "TiProxy cannot migrate the sessions of a server that fails abruptly. Make your applications reconnect, "
            "give them a read timeout, and pass it as `--client-timeout`."
        )
    if evidence.balancer_advice:
        return evidence.balancer_advice
    if evidence.scenario.kind is FaultType.KILL:
        return "Use a proxy with health checks. In HAProxy, add `check inter 2000 rise 2 fall 3` to each server."
    advice = (
        "Make the proxy check TiDB's status port and close the sessions of a failed server. In HAProxy, add "
        "`option httpchk GET /status`, and `check port 10080 on-marked-down shutdown-sessions` to each server."
    )
    if evidence.is_scratch:
        advice += " To try it, create the scratch lab with `--set proxy.health-check=http`."
    elif evidence.is_simulated:
        advice += " To try it, add `--set proxy.health-check=http`."
    if evidence.client_timeout_s is None:
        advice += " If your applications have a read timeout, pass it as `--client-timeout`."
    return advice


def explain_pass(evidence: ScenarioEvidence) -> str:
    """Describe what clients experienced in a run that passed every check."""
    measurement = evidence.measurement
    assert measurement is not None, "a pass requires a measurement"
    if evidence.scenario.scope is Scope.PD_LEADER and not evidence.has_tidb and not measurement.outage_s:
        blocked = format_duration(measurement.blocked_s)
        return f"The workload continued without {evidence.target}, and transactions would have waited {blocked}."

    effects = []
    if measurement.outage.at_least_s:
        limit = "up to " if measurement.outage.at_least_s < measurement.outage_s else ""
        effects.append(f"stalled for {limit}{format_duration(measurement.outage_s)}")
    elif measurement.unmeasured_s:
        effects.append(f"were not measured for {format_duration(measurement.unmeasured_s)}")
    if evidence.longest_wait_s >= measurement.outage_s + MIN_HUNG_S:
        effects.append(f"waited up to {format_duration(evidence.longest_wait_s)} on some connections")
    if measurement.errors:
        effects.append(f"got {pluralize(measurement.errors, 'error')}")
    is_unaffected = not effects and not measurement.is_felt
    if not effects:
        effects.append("were briefly slower" if measurement.is_felt else "were unaffected")
    clients = f"Clients {join_words(effects)}"

    if evidence.command is not None:
        count = len(evidence.command.stopped)
        return (
            f"{clients} during the command, in which {pluralize(count, 'server') if count else 'no server'} went down."
        )
    if evidence.scenario.scope is Scope.EVERY_SERVER:
        return f"{clients} while {evidence.target} restarted one at a time."
    if is_unaffected:
        return f"{clients} by the fault on {evidence.target}."
    share = (measurement.final_ops or 0.0) / (measurement.baseline_ops or 1.0)
    rate = f" at {share:.0%} of baseline" if share < 1 - MIN_MENTIONED_DROP else ""
    return f"{clients}, then continued{rate} without {evidence.target}."
