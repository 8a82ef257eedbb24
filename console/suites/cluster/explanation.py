"""Explains a scenario's verdict: the cause of a slow failover and its fix, or what clients experienced in a pass."""

import math

from console.faults.scratch.evidence import format_place
from console.model.advice import Advice
from console.model.vocabulary import FaultType
from console.monitor.diagnose.election_text import describe_pd_wait, describe_raft_wait
from console.monitor.impact.thresholds import MIN_HUNG_S
from console.suites.proxy_advice import CLOSE_SESSIONS
from console.tikv.pd_curl import format_pd_curl
from console.util.formatting import format_duration, join_words, pluralize
from console.util.structs import replace

from .evidence import ScenarioEvidence
from .scenarios import Scope

MIN_MENTIONED_DROP = 0.25  # Mention a lasting throughput drop only above this fraction of baseline.
REPLAY_STEP = "See what the clients waited for: `chaos-console replay`."


def diagnose_delay(evidence: ScenarioEvidence) -> Advice | None:
    """Return the cause of a slow failover and its fix, if the evidence supports one."""
    raft = evidence.raft
    pd = evidence.pd
    if raft is not None and raft.max_outage_s > evidence.rto_s:
        return _recommend_tuning(describe_raft_wait(raft), "domain-n-1", evidence)
    if pd is not None and pd.max_outage_s > evidence.rto_s:
        return _recommend_tuning(describe_pd_wait(pd), "infra-pd-leader-killed", evidence)
    if evidence.sql_targets and evidence.is_storage_available:
        return _recommend_proxy_setting(evidence)
    if evidence.scenario.kind is FaultType.DISK_HANG and raft is not None:
        request = format_pd_curl(evidence.pd_endpoint, "GET", "/schedulers")
        return Advice(fix="Check that PD lists evict-slow-store-scheduler.", commands=(request,))
    return None


def _recommend_tuning(why: str, experiment: str, evidence: ScenarioEvidence) -> Advice:
    command = f"chaos-console experiment tune {experiment}"
    if evidence.is_simulated:
        command += " --sim"
    elif evidence.scratch is not None:
        command += f" {format_place(evidence.scratch)}"
    return Advice(why=why, fix="Shorten the election timeout. Tuning measures a safe setting.", commands=(command,))


def _recommend_proxy_setting(evidence: ScenarioEvidence) -> Advice:
    why = "Storage was available, but clients stayed on a failed TiDB server."
    proxy = evidence.proxy
    if proxy.has_tiproxy:
        fix = (
            "TiProxy cannot migrate the sessions of a server that fails abruptly. Make your applications reconnect, "
            "give them a read timeout, and pass it as `--client-timeout`."
        )
        return Advice(why=why, fix=fix)
    if proxy.balancer_advice:
        return Advice(why=why, fix=proxy.balancer_advice)
    if evidence.scenario.kind is FaultType.KILL:
        return replace(proxy.advise_http_check("Use a proxy with health checks."), why=why)
    if proxy.has_http_check:
        return Advice(
            why=why, fix="The proxy needs several failed health checks. Shorten their interval, or raise --rto."
        )
    commands = () if evidence.command else proxy.list_commands(evidence.shell, "cluster test")
    return replace(proxy.advise_http_check(CLOSE_SESSIONS), why=why, commands=commands)


def explain_pass(evidence: ScenarioEvidence) -> str:
    """Describe what clients experienced in a run that passed every check."""
    impact = _describe_impact(evidence)
    if evidence.is_follower_only:
        return f"{impact} PD allows no leader of the checked keys there, so this tested the loss of followers."
    return impact


def _describe_impact(evidence: ScenarioEvidence) -> str:
    measurement = evidence.measurement
    assert measurement is not None, "a pass requires a measurement"
    if evidence.scenario.scope is Scope.PD_LEADER and not evidence.has_tidb and not measurement.outage_s:
        blocked = format_duration(measurement.blocked_s)
        return f"The workload continued without {evidence.target}, and transactions would have waited {blocked}."

    effects = []
    if measurement.outage.at_least_s:
        if measurement.outage.at_least_s < measurement.outage_s:
            effects.append(f"stalled for up to {format_duration(math.ceil(measurement.outage_s))}")
        else:
            effects.append(f"stalled for {format_duration(measurement.outage_s)}")
        if measurement.slow_tail_s:
            effects.append(f"were slow for another {format_duration(measurement.slow_tail_s)}")
    elif measurement.unmeasured_s:
        effects.append(f"were not measured for {format_duration(measurement.unmeasured_s)}")
    if evidence.longest_wait_s >= measurement.outage_s + MIN_HUNG_S:
        effects.append(f"waited up to {format_duration(evidence.longest_wait_s)} on some connections")
    if errors := measurement.all_errors:
        effects.append(f"got {'at least ' if measurement.tool_down_s else ''}{pluralize(errors, 'error')}")
    is_unaffected = not effects and not measurement.has_impact
    if not effects:
        effects.append("were briefly slower" if measurement.has_impact else "were unaffected")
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
