"""Explains a SQL incident. The first rule whose evidence is present wins, and the last ones name only the layer."""

import math
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from console.model.cluster import Cluster
from console.model.component import Role, format_names
from console.model.health.membership import list_components
from console.model.incidents.incident import Incident
from console.model.sql.database_time import (
    LARGE_RISE,
    MAX_NORMAL_EXTRA,
    TIFLASH_OR_TIDB,
    Wait,
    choose_baseline,
    measure_background_time,
    measure_extra_time,
    measure_latency,
    subtract_baseline,
)
from console.model.sql.error_codes import LOGIN_CODES, OTHER_CODE, describe_code
from console.model.sql.sql_causes import (
    LIMIT_ERRORS,
    LOCK_ERRORS,
    OTHER_ERRORS,
    Layer,
    SqlCause,
    SqlExplanation,
    find_error_group,
)
from console.model.sql.sql_evidence import (
    MAX_EVIDENCE_AGE_S,
    PROXY_ERROR_CODE,
    ConnectResult,
    OpenTransaction,
    SqlInspection,
    SqlMetric,
    SqlProbeRound,
    SqlRates,
)
from console.model.vocabulary import Symptom, Trait
from console.monitor.detect.cpu_saturation import find_saturated_servers
from console.monitor.detect.sql_rules import MIN_HARMFUL_EXTRA, MIN_OUTAGE_SHARE
from console.monitor.impact.sql_text import describe_database_time, describe_lead_statement, find_waits
from console.util.formatting import format_duration, pluralize
from console.util.structs import replace

from .apps import find_outage_error, is_outage_waiting
from .hops import HopResult, check_hops, have_stores_responded

QUERY_TIMEOUT_CODE = "3024"
SLOW_COMMIT_S = 0.5
MIN_BLOCKER_AGE_S = 3
MAX_DDL_LEAD_S = 30.0  # A schema change is mentioned if it began at most this long before the incident.
MIN_SHARE = 0.25  # A cause must account for this fraction of the statements, or of those in flight.
MIN_CODE_SHARE = 0.2  # of the largest increase, once the errors as a whole are known to be abnormal
_ACTION_BY_LAYER = {
    Layer.PD: "Check the PD leader's load and log, and the network between TiDB and PD.",
    Layer.STORES: "Check the stores' load and logs, and the network between TiDB and the stores.",
    Layer.TIDB: "Check the TiDB servers' CPU, memory, logs and firewall rules.",
}
_SLOW_ACTION_BY_LAYER = {
    None: "Check TiDB's slow query log.",
    Layer.PD: _ACTION_BY_LAYER[Layer.PD],
    Layer.STORES: "Fix or stop a new statement or plan. Otherwise, check the stores' load and logs.",
    Layer.TRANSACTIONS: "Find the hot rows in data_lock_waits, and shorten their transactions.",
    Layer.TIDB: "Check TiDB's CPU and memory, and the statement's plan.",
}
_PROXY_ACTION = "Check the proxy's process, connection limit and backends, and the network path to it."
_NO_RATES = SqlRates(0.0, {}, 0.0, 0.0, 0.0, without_timestamps=())


class _Facts(NamedTuple):
    cluster: Cluster
    symptoms: frozenset[Symptom]  # those that are strong and active
    rates: SqlRates
    hops: Mapping[Layer, HopResult]
    inspection: SqlInspection
    age_s: float
    waits: Sequence[Wait]
    saturated_servers: Mapping[str, float]  # cores in use, by TiDB server
    slow_layer: Layer | None
    app_error: str  # the most frequent error code of the apps that are down
    is_app_waiting: bool

    @property
    def age_at_inspection_s(self) -> float:
        return self.age_s - (self.cluster.t - self.inspection.t)

    @property
    def top_error(self) -> str:
        """The code of the errors that account for the incident, if any. Routine errors rank last."""
        if self.is_app_waiting or self.app_error in LOGIN_CODES:  # The totals include the errors of healthy apps.
            return ""
        if self.app_error:
            return self.app_error
        has_error_symptom = Symptom.SQL_ERRORS in self.symptoms
        if not self.rates.get(SqlMetric.ERRORS) or (self.rates.unfinished and not has_error_symptom):
            return ""
        by_code = self.rates.list_by_label(SqlMetric.ERRORS_BY_CODE) or [(OTHER_CODE, self.rates.get(SqlMetric.ERRORS))]
        statements = max(1.0, self.rates.get(SqlMetric.STATEMENTS))
        increases = {
            code: subtract_baseline(self.rates, self.cluster.sql.baseline, SqlMetric.ERRORS_BY_CODE + code)
            for code, _ in by_code
        }
        min_increase = MIN_CODE_SHARE * max(increases.values())
        for code, rate in sorted(by_code, key=lambda pair: (find_error_group(pair[0]).is_routine, -increases[pair[0]])):
            group = find_error_group(code)
            if has_error_symptom and (group.is_never_normal or increases[code] >= min_increase):
                return code
            if not has_error_symptom and rate >= (MIN_OUTAGE_SHARE if group.is_routine else MIN_SHARE) * statements:
                return code
        return ""


def is_sql_incident(incident: Incident, cluster: Cluster) -> bool:
    """Return whether SQL clients are failing, and no server is known to be down."""
    if incident.facts or not (cluster.sql.samples or cluster.sql.rounds):
        return False
    symptoms = {finding.symptom for finding in incident.findings if finding.is_strong}
    has_lost_traffic = not incident.components and not symptoms.isdisjoint((Symptom.STALLED, Symptom.FALLEN))
    return has_lost_traffic or any(symptom.has(Trait.SQL) for symptom in symptoms)


def explain_sql_incident(incident: Incident, cluster: Cluster) -> SqlExplanation:
    """Explain an incident from the evidence at `cluster.t`."""
    rates = cluster.sql.measure_rates(cluster.t)
    inspection = cluster.sql.inspection
    hops = check_hops(cluster, rates)
    if Layer.STORES in hops and hops[Layer.STORES].is_healthy and not have_stores_responded(cluster, incident.began):
        del hops[Layer.STORES]
    waits = find_waits(cluster)
    saturated_servers = find_saturated_servers(cluster)
    facts = _Facts(
        cluster=cluster,
        symptoms=frozenset(finding.symptom for finding in incident.findings if finding.is_strong and finding.active),
        rates=rates or _NO_RATES,
        hops=hops,
        inspection=inspection if inspection is not None and inspection.t >= incident.began else SqlInspection(),
        age_s=cluster.t - incident.began,
        waits=waits,
        saturated_servers=saturated_servers,
        slow_layer=_find_slow_layer(waits, rates or _NO_RATES, is_tidb_saturated=bool(saturated_servers)),
        app_error=find_outage_error(cluster),
        is_app_waiting=is_outage_waiting(cluster),
    )
    unlocated = SqlExplanation(
        None,
        SqlCause.UNKNOWN,
        "SQL clients are affected, and no layer accounts for it yet.",
        "Check the client's own errors, and TiDB's slow query log.",
    )
    explanation = next(filter(None, (rule(facts) for rule in _RULES)), unlocated)
    suspects = [explanation.layer, Layer.PROXY if Symptom.SQL_ENDPOINT_DOWN in facts.symptoms else None]
    may_wait_for_tiflash = any(wait.name == TIFLASH_OR_TIDB for wait in facts.waits)
    if explanation.is_by_time and explanation.layer is None and may_wait_for_tiflash:
        suspects += (Layer.STORES, Layer.TIDB)
    ruled_out = [hop.clause for layer, hop in facts.hops.items() if hop.is_healthy and layer not in suspects]
    evidence = explanation.evidence
    if explanation.cause is not SqlCause.ENDPOINT_DOWN:
        evidence += _describe_missing_evidence(facts)
    background = measure_background_time(cluster.sql.recent or _NO_RATES)
    in_flight = sum({each.server: each.in_flight for each in cluster.sql.samples}.values())
    return replace(
        explanation,
        ruled_out=tuple(ruled_out),
        evidence=evidence,
        successes=facts.rates.successes,
        database_time=max(0.0, facts.rates.database_time - background),
        error_share=facts.rates.error_share,
        is_draining=max(0.0, in_flight - background) < (facts.rates.max_in_flight - background) / 2,
    )


def _describe_missing_evidence(facts: _Facts) -> tuple[str, ...]:
    if problem := facts.cluster.sql.login_problem:
        return (f"A SQL login would name the app, and show its sessions and locks: {problem}.",)
    problems = {
        "Apps were not measured": facts.cluster.apps.latest.problem,
        "Sessions and locks were not fully inspected": facts.inspection.problem,
    }
    return tuple(f"{subject}: {problem}." for subject, problem in problems.items() if problem)


def _explain_endpoint(facts: _Facts) -> SqlExplanation | None:
    """Blame the proxy if new connections fail there, while the servers behind it are healthy."""
    failed = [each for each in facts.cluster.sql.rounds if each.has_failed]
    if Symptom.SQL_ENDPOINT_DOWN not in facts.symptoms or not failed:
        return None
    latest = failed[-1]
    if latest.result is ConnectResult.LOGIN_HANGS or latest.code == PROXY_ERROR_CODE:
        return _explain_login_failure(facts, latest)
    if latest.result is ConnectResult.REJECTED:
        group = find_error_group(latest.code)
        headline = f"TiDB rejects new connections with {describe_code(latest.code)}."
        count = int(facts.rates.connections)
        evidence = (f"The servers have {pluralize(count, 'open connection')}.",) if count else ()
        return SqlExplanation(group.layer, group.cause, headline, group.action, evidence, is_rejection=True)

    headline = f"The SQL endpoint {latest.endpoint} {latest.result}."
    if Layer.TIDB in facts.hops and not facts.hops[Layer.TIDB].is_healthy:
        return _explain_hop(facts, Layer.TIDB)
    action = _PROXY_ACTION
    is_rejection = latest.result not in (ConnectResult.SILENT, ConnectResult.UNREACHABLE)
    servers = list_components(facts.cluster, Role.TIDB)
    missed_times = (facts.cluster.get_port_probe(name).missed_at or 0.0 for name in servers)
    has_silent_server = max(missed_times, default=0.0) > max(0.0, latest.t - MAX_EVIDENCE_AGE_S)
    if has_silent_server and latest.result is not ConnectResult.REFUSED:
        evidence = ("A TiDB server did not respond either, and the proxy may have chosen that one.",)
        return SqlExplanation(None, SqlCause.UNKNOWN, headline, _ACTION_BY_LAYER[Layer.TIDB], evidence)
    if not any(each.servers for each in facts.cluster.sql.rounds):
        evidence = ("The console cannot reach TiDB's own SQL ports, so the cause may be in the proxy or in TiDB.",)
        return SqlExplanation(None, SqlCause.ENDPOINT_DOWN, headline, action, evidence, is_rejection=is_rejection)
    return SqlExplanation(Layer.PROXY, SqlCause.ENDPOINT_DOWN, headline, action, is_rejection=is_rejection)


def _explain_login_failure(facts: _Facts, latest: SqlProbeRound) -> SqlExplanation:
    """TiProxy sends its own greeting and errors, so only a direct login tells it apart from TiDB."""
    headline = f"The SQL endpoint {latest.endpoint} {latest.result}."
    if cause := _explain_failed_hop(facts) or _explain_database_time(facts):
        return cause
    if latest.direct_login is None:
        evidence = ("No direct login has been tested, so the cause may be in the proxy or in TiDB.",)
        return SqlExplanation(None, SqlCause.UNKNOWN, headline, _PROXY_ACTION, evidence)
    if latest.direct_login is ConnectResult.ACCEPTED:
        return SqlExplanation(
            Layer.PROXY, SqlCause.ENDPOINT_DOWN, headline, _PROXY_ACTION, ("A direct login to TiDB works.",)
        )
    return SqlExplanation(Layer.TIDB, SqlCause.UNKNOWN, headline, _ACTION_BY_LAYER[Layer.TIDB])


def _explain_throttling(facts: _Facts) -> SqlExplanation | None:
    """Blame a quota only for new waits that account for the slowdown, because batch jobs are throttled on purpose."""
    rates = facts.rates
    before = facts.cluster.sql.recent or _NO_RATES
    min_waiting = max(MIN_HARMFUL_EXTRA, measure_extra_time(rates, before) / 2)
    waits = {
        group: waiting
        for group, waiting in rates.list_by_label(SqlMetric.THROTTLED_SECONDS)
        # A wait is counted when it ends, so a steady job's waits can briefly double.
        if waiting >= max(min_waiting, LARGE_RISE * before.get(SqlMetric.THROTTLED_SECONDS + group))
    }
    if not waits:
        return None
    group = max(waits, key=waits.__getitem__)
    headline = f"Resource group {group} is throttling its clients."
    action = f"Raise RU_PER_SEC of resource group {group}, or reduce its load."
    evidence = (
        f"On average, {waits[group]:.1f} requests wait for its quota.",
        *_describe_ddl(facts, can_be_index=False),
    )
    return SqlExplanation(Layer.TIDB, SqlCause.THROTTLING, headline, action, evidence)


def _explain_blocker(facts: _Facts) -> SqlExplanation | None:
    """Blame a transaction that others wait for, unless it is itself waiting for a quota or a failed hop."""
    if facts.top_error and find_error_group(facts.top_error) not in (LOCK_ERRORS, LIMIT_ERRORS):
        return None
    waiters = sum(each.waiters for each in facts.inspection.transactions)  # Waiters can block others in turn.
    is_minor = waiters < MIN_SHARE * facts.rates.in_flight and facts.slow_layer is not Layer.TRANSACTIONS
    if is_minor and not facts.is_app_waiting:
        return None
    may_be_waiting = (
        _explain_throttling(facts) or _explain_failed_hop(facts) or facts.slow_layer in (Layer.STORES, Layer.PD)
    )
    waiting = [f"Waiting: {statement}"] if (statement := _describe_statement(facts)) else []
    for blocker in facts.inspection.transactions:
        is_blocking = blocker.waiters and blocker.age_s >= MIN_BLOCKER_AGE_S and blocker.state != "LockWaiting"
        if is_blocking and (blocker.state == "Idle" or not may_be_waiting):
            return SqlExplanation(
                Layer.TRANSACTIONS,
                SqlCause.LOCK_WAIT,
                f"Session {blocker.session} blocks others with its row locks on {blocker.table or 'a table'}.",
                f"Ask its owner to commit or roll back. KILL {blocker.session} ends it, and discards its changes.",
                (f"Its transaction {_describe_transaction(blocker, facts)}.", *waiting),
                commands=(f"KILL {blocker.session};",),
                blocker=blocker.session,
            )
    return None


def _explain_errors(facts: _Facts) -> SqlExplanation | None:
    code = facts.top_error
    if not code:
        return None
    group = find_error_group(code)
    is_quota_effect = group in (LIMIT_ERRORS, LOCK_ERRORS, OTHER_ERRORS) or group.cause is SqlCause.THROTTLING
    throttling = _explain_throttling(facts)
    if is_quota_effect and throttling:
        return throttling
    if (code == OTHER_CODE or group is LIMIT_ERRORS) and (
        cause := _explain_failed_hop(facts) or _explain_database_time(facts)
    ):
        return cause  # A timeout is an effect.
    errors = facts.rates.get(SqlMetric.ERRORS)
    statements = max(errors, facts.rates.get(SqlMetric.STATEMENTS))
    reason = "errors that have no code in its metrics" if code == OTHER_CODE else describe_code(code)
    ddl = () if group.is_never_normal else _describe_ddl(facts, can_be_index=group.is_routine)
    evidence = ddl if facts.app_error else (f"{errors:,.1f} of {statements:,.1f} statements per second fail.", *ddl)
    headline = f"TiDB fails statements with {reason}."
    return SqlExplanation(group.layer, group.cause, headline, group.action, evidence, is_rejection=True)


def _explain_failed_logins(facts: _Facts) -> SqlExplanation | None:
    is_app_denied = facts.app_error in LOGIN_CODES
    if Symptom.SQL_LOGINS_FAIL not in facts.symptoms and not is_app_denied:
        return None
    total = f"{facts.rates.get(SqlMetric.FAILED_LOGINS):,.1f} logins per second fail."  # including health checks
    return SqlExplanation(
        Layer.CLIENT,
        SqlCause.FAILED_LOGINS,
        "Clients reach TiDB, but their logins fail.",
        "Check the app's password, account, database name and TLS settings. The TiDB log gives the reason.",
        () if is_app_denied else (total,),
        is_rejection=True,
    )


def _explain_failed_hop(facts: _Facts) -> SqlExplanation | None:
    for layer in _ACTION_BY_LAYER:  # Each of these depends on the ones before it.
        is_busy = layer is Layer.TIDB and facts.saturated_servers
        if layer in facts.hops and not facts.hops[layer].is_healthy and not is_busy:
            return _explain_hop(facts, layer)
    return None


def _explain_hop(facts: _Facts, layer: Layer) -> SqlExplanation:
    headline = f"SQL clients are affected, and {facts.hops[layer].clause}."
    return SqlExplanation(layer, SqlCause.UNKNOWN, headline, _ACTION_BY_LAYER[layer])


def _find_slow_layer(waits: Sequence[Wait], rates: SqlRates, *, is_tidb_saturated: bool) -> Layer | None:
    """Return the layer that the extra time points to.

    Slow storage also makes transactions hold their locks for longer, and leaves requests unfinished, which count as
    TiDB's own time. So a lower layer needs only a minority of the time.
    """
    total = sum(wait.seconds for wait in waits)
    if total < MAX_NORMAL_EXTRA:
        return None
    shares = {layer: sum(wait.seconds for wait in waits if wait.layer is layer) / total for layer in Layer}
    if is_tidb_saturated and max(shares[Layer.STORES], shares[Layer.TRANSACTIONS]) < 1 - MIN_SHARE:
        return Layer.TIDB
    storage = max((Layer.STORES, Layer.PD), key=shares.__getitem__)
    if shares[Layer.TRANSACTIONS] < MIN_SHARE:
        return storage if shares[storage] >= MIN_SHARE else Layer.TIDB
    if shares[Layer.STORES] < shares[Layer.TRANSACTIONS]:  # A job's scans do not explain the locks.
        shares[Layer.STORES] = (
            sum(each.seconds for each in waits if each.layer is Layer.STORES and not each.is_read) / total
        )
    are_commits_slow = shares[storage] and measure_latency(rates, "Commit") >= SLOW_COMMIT_S
    return storage if are_commits_slow or shares[storage] >= MIN_SHARE / 2 else Layer.TRANSACTIONS


def _explain_database_time(facts: _Facts) -> SqlExplanation | None:
    layer = facts.slow_layer
    is_queued = facts.rates.get(SqlMetric.TOKEN_WAIT_US) >= 1e6
    if layer in (Layer.TIDB, None):  # TiDB is blamed only by elimination.
        are_stores_untested = facts.cluster.stores and Layer.STORES not in facts.hops
        if are_stores_untested or not (is_queued or Symptom.SQL_STUCK in facts.symptoms):
            return None
        if is_queued:
            layer = Layer.TIDB
        elif any(wait.layer is None for wait in facts.waits) and not facts.saturated_servers:
            layer = None
    destination = next((wait.name for wait in facts.waits if wait.layer is layer), "TiDB itself")
    recent = facts.cluster.sql.measure_rates(facts.cluster.t, math.inf) or facts.rates
    codes = [
        code for code, _ in recent.list_by_label(SqlMetric.ERRORS_BY_CODE) if find_error_group(code) is LIMIT_ERRORS
    ]
    if facts.inspection.problem:  # The console's own queries may have timed out.
        codes = [code for code in codes if code != QUERY_TIMEOUT_CODE]
    evidence = [f"Some fail with {describe_code(code)}." for code in codes]
    if is_queued:
        evidence.append("More statements are queued at TiDB's token-limit.")
    waits = facts.waits
    if layer is Layer.TIDB and (saturated := facts.saturated_servers):
        destination = f"TiDB's CPU on {format_names(saturated)}"
        evidence.append(f"TiDB uses {sum(saturated.values()):.1f} cores there.")
        waits = ()
    evidence += describe_database_time(facts.rates, choose_baseline(facts.rates, facts.cluster.sql), waits)
    headline = f"Statements wait for {destination}."
    action = _SLOW_ACTION_BY_LAYER[layer]
    if destination == TIFLASH_OR_TIDB:
        action = "Check the TiFlash servers' load, and TiDB's slow query log."
    elif layer is None:
        headline = "Statements are slow, and no layer accounts for it yet."
    return SqlExplanation(
        layer,
        SqlCause.LOCK_WAIT if layer is Layer.TRANSACTIONS else SqlCause.UNKNOWN,
        headline,
        action,
        (*evidence, *_describe_ddl(facts, can_be_index=True)),
        statement=_describe_statement(facts),
        is_by_time=True,
    )


def _explain_missing_requests(facts: _Facts) -> SqlExplanation | None:
    """Blame the client side if TiDB is idle, although new connections have worked throughout the incident."""
    rounds = [each for each in facts.cluster.sql.rounds if facts.cluster.t - each.t + each.seconds < facts.age_s]
    is_reachable = len(rounds) > 2 and not any(each.has_failed or each.is_greeting_only for each in rounds)
    if (
        not is_reachable
        or facts.is_app_waiting
        or SqlMetric.IN_FLIGHT not in facts.rates.rates
        or facts.rates.in_flight >= 1
    ):
        return None
    return SqlExplanation(
        Layer.CLIENT,
        SqlCause.UNKNOWN,
        "The client's requests are not reaching TiDB.",
        "Check the client's log and connection pool, and whether a proxy or firewall drops its open connections.",
        ("TiDB has no backlog of statements.",),
    )


def _describe_transaction(transaction: OpenTransaction, facts: _Facts) -> str:
    age = format_duration(transaction.age_s + facts.cluster.t - facts.inspection.t)
    return f"has been open for {age} (user {transaction.user}, {transaction.state.lower()})"


def _describe_statement(facts: _Facts) -> str:
    return describe_lead_statement(facts.inspection.statements, facts.age_at_inspection_s)


def _describe_ddl(facts: _Facts, *, can_be_index: bool) -> tuple[str, ...]:
    """Mention a schema change from the start of the incident. An older one is background work."""
    for job in facts.inspection.ddl_jobs:
        is_relevant = can_be_index or not job.type.startswith("add index")
        if is_relevant and job.age_s <= facts.age_at_inspection_s + MAX_DDL_LEAD_S:
            return (f"Latest schema change: {job.type} {job.target} ({job.state}).",)
    return ()


def _explain_unreachable_endpoint(facts: _Facts) -> SqlExplanation | None:
    """Name no cause if only the console is known to be affected."""
    if Symptom.SQL_ENDPOINT_UNREACHABLE not in facts.symptoms:
        return None
    return SqlExplanation(
        None,
        SqlCause.UNKNOWN,
        f"The console cannot connect to the SQL endpoint {facts.cluster.sql.rounds[-1].endpoint}.",
        "Check the address, and connect to it from a client's host.",
        ("It may be down, or only unreachable from this host.",),
    )


_RULES: tuple[Callable[[_Facts], SqlExplanation | None], ...] = (
    _explain_endpoint,
    _explain_blocker,
    _explain_errors,
    _explain_failed_logins,
    _explain_throttling,
    _explain_failed_hop,
    _explain_database_time,
    _explain_missing_requests,
    _explain_unreachable_endpoint,
)
