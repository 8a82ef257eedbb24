"""Builds the result document of `app test`."""

from __future__ import annotations

import re
import shlex
from itertools import takewhile
from pathlib import PurePath

from console.experiments.runs.session_application import list_application_options
from console.model.application import (
    PROBES_PER_S,
    SIMULATED_SCHEME,
    DataStatus,
    SimulatedKind,
)
from console.model.checks import CheckStatus
from console.model.exit_codes import ExitCode
from console.model.result_summary import REVERT_STEP, Advice, ResultSummary, merge_advice
from console.model.results.checklist import Checklist, Facts
from console.settings import ApplicationSettings
from console.suites.checklist import count_verdicts, finish_checklist
from console.suites.shell_options import ShellOptions
from console.suites.topology import summarize_topology
from console.tidb.sql_activity import SqlDriver
from console.tikv.server_ends import list_seen_crashes
from console.util.formatting import elide_middle, join_words
from console.util.safe_output import clean_structure
from console.util.structs import replace

from .advice import advise_on_hang, build_advice, has_hung_on_tidb, list_warnings
from .drivers import READ_TIMEOUT_S
from .report import ApplicationResult
from .result import Survival

MAX_FACT_LENGTH = 150
MAX_SUBJECT_WORDS = 2
FAULT_AT_RISK = "store-kill"  # A timeout or a health check that fires too early turns its stall into errors.
TIMEOUT_WITHIN_S = READ_TIMEOUT_S + 15.0  # A request hangs until its timeout, and may first have waited in a queue.
_STATUS_BY_RESULT = {"PASS": CheckStatus.PASS, "FAIL": CheckStatus.FAIL}
_LAUNCHERS = ("env", "sh", "bash")
_NAME = re.compile(r"[A-Za-z][\w.+-]*")


def add_result(checklist: Checklist, result: ApplicationResult, shell: ShellOptions) -> Checklist:
    """Finish the checklist with the result of the test. `shell` must not include the app's options."""
    application = result.application
    has_hung = any(map(has_hung_on_tidb, result.trials))
    checklist = replace(checklist, at_risk=(FAULT_AT_RISK,) if has_hung else ())
    outcome = count_verdicts(checklist.rows, passed="passed", failed="failed")
    summary = ResultSummary(
        status=_STATUS_BY_RESULT.get(result.overall, CheckStatus.UNKNOWN),
        verdict=f"{result.overall}: {outcome}",
        data=_describe_data(result),
        data_label="" if application.verify else "data not checked",
        next_steps=tuple(_list_next_steps(result)),
    )
    finished = finish_checklist(checklist, summary, [trial.rollback for trial in result.trials])

    has_proxy_fix = has_hung and result.proxy.can_check_http
    failures = [trial for trial in result.trials if trial.verdict.is_failure]
    needs_app_fix = any(not (has_proxy_fix and has_hung_on_tidb(trial)) for trial in failures)
    fixed = _fix_sample_app(application) if needs_app_fix else application
    shell = _add_app(replace(shell, only=finished.list_failures() or shell.only), fixed)
    rerun = result.proxy.add_http_check(shell) if has_proxy_fix else shell
    skip_reasons = dict.fromkeys(trial.reason for trial in result.trials if trial.verdict is Survival.SKIPPED)
    crashes = list_seen_crashes(result.view.cluster, result.view.incidents)
    facts = [("Crash", crash.summary) for crash in crashes]
    if checklist.earlier_figures and application.is_simulated and application == _fix_sample_app(application):
        facts.append(("Fix", "This run used the sample app that times out its requests, and then reconnects."))
    elif checklist.earlier_figures and result.proxy.has_http_check:
        facts.append(("Fix", "This run used HTTP health checks in the proxy."))
    data_objective = ", and its data stays correct" if application.verify else ""
    return replace(
        finished,
        summary=replace(summary, advice=_list_advice(result, shell)),
        limit_s=application.within,
        facts=tuple(facts),
        notes=(
            ("App lag", "how long the app stayed down, or a request hung, after the cluster recovered"),
            *(("Skipped", reason) for reason in skip_reasons),
            ("App", application.url if application.is_simulated else ""),
            ("Regions", result.regions_text),
            ("Tables", elide_middle(", ".join(result.tables or ()), MAX_FACT_LENGTH)),
        ),
        setup=_describe_setup(result),
        subject=_name_app(result),
        objective=(
            f"Once the cluster can serve requests, the app stays down, or keeps a request waiting, for at most "
            f"{application.within:g}s (app lag){data_objective}. A brief burst of errors is counted, but allowed."
        ),
        simulator_options=(*rerun.cluster, *rerun.test, *rerun.app) if application.is_simulated else (),
        has_simulated_fix=application.is_simulated and (fixed != application or has_proxy_fix),
    )


def _add_app(shell: ShellOptions, application: ApplicationSettings) -> ShellOptions:
    return replace(shell, app=tuple(shlex.split(" ".join(list_application_options(application)))))


def _name_app(result: ApplicationResult) -> str:
    """Return a name such as `node server.js`. It omits options and connection strings, which a fix may change."""
    application = result.application
    if application.is_simulated:
        return "sample app"
    words = takewhile(lambda word: not word.startswith("-"), clean_structure(application.command))
    names = (PurePath(word).name for word in words if not set(word) & set(":@={"))
    program = [name for name in names if _NAME.fullmatch(name) and name not in _LAUNCHERS]
    return " ".join(program[:MAX_SUBJECT_WORDS]) or _find_driver(result) or _describe_probe(application)


def _find_driver(result: ApplicationResult) -> str:
    return next((str(each.driver) for each in result.trials if each.driver not in (None, SqlDriver.UNKNOWN)), "")


def _describe_probe(application: ApplicationSettings) -> str:
    method = application.request or ("POST" if application.data else "GET")
    return str(clean_structure(application.check or f"{method} {application.url}"))


def _describe_setup(result: ApplicationResult) -> Facts:
    application = result.application
    command = shlex.join(clean_structure(application.command)) or "started outside the console"
    requests = "simulated" if application.is_simulated else _describe_probe(application)
    return (
        ("App", application.url if application.is_simulated else command),
        ("Driver", _find_driver(result)),
        ("Requests", f"{requests}, up to {PROBES_PER_S} per second"),
        ("Verify", application.verify and f"`{clean_structure(application.verify)}` checks the app's data"),
        ("Cluster", summarize_topology(result.servers)),
        ("Proxy", "" if result.tables is None else result.proxy.describe()),
    )


def _fix_sample_app(application: ApplicationSettings) -> ApplicationSettings:
    """Return the sample app that follows the advice. Any other app is returned unchanged."""
    if not application.is_simulated:
        return application
    kind = SimulatedKind(application.url.removeprefix(SIMULATED_SCHEME))
    return replace(
        application, url=SIMULATED_SCHEME + (SimulatedKind.SQL_HEALTHY if kind.uses_sql else SimulatedKind.HEALTHY)
    )


def _list_advice(result: ApplicationResult, shell: ShellOptions) -> tuple[Advice, ...]:
    """Explain each problem once, and end with the commands that test the fixes."""
    advice_by_fault = []
    for trial in sorted(result.trials, key=lambda trial: not trial.verdict.is_failure):
        advice = build_advice(trial)
        if advice.fix or not (trial.verdict in (Survival.SURVIVED, Survival.SKIPPED) or has_hung_on_tidb(trial)):
            advice_by_fault.append((trial.fault, advice))
    merged = merge_advice(advice_by_fault)
    warning = "".join(list_warnings(result.trials))
    if hung := [trial for trial in result.trials if has_hung_on_tidb(trial)]:
        proxy_fix, timeouts = advise_on_hang(hung[0], result.proxy)
        commands = result.proxy.list_commands(shell, "app test") if result.proxy.can_check_http else ()
        names = tuple(trial.fault for trial in hung) if merged else ()
        within_s = max(result.application.within, TIMEOUT_WITHIN_S)
        patient = _add_app(shell, replace(_fix_sample_app(result.application), within=within_s))
        risk = f"Requests still hang until the timeout, so this rerun allows {within_s:g}s. {timeouts.risk} {warning}"
        return (
            *merged,
            replace(proxy_fix, commands=commands, scenarios=names),
            replace(timeouts, risk=risk, commands=(patient.format_command("app test"),)),
        )
    if result.exit_code == ExitCode.OK:
        return merged
    *others, last = merged or [Advice()]
    return (*others, replace(last, risk=warning, commands=(shell.format_command("app test"),)))


def _describe_data(result: ApplicationResult) -> str:
    trial = result.reported_verification_trial
    if not result.application.verify:
        return "not checked; pass --verify COMMAND to check the app's invariants"
    if trial is None:
        return "not checked after any fault"
    if trial.data.status is DataStatus.PASSED:
        retried = [each.fault for each in result.trials if each.data.attempts > 1]
        caveat = f", but only on a retry after {join_words(retried)}" if retried else ""
        return f"verify passed before the first fault and after each recovery{caveat}"
    outcome = "first failed" if trial.data.status is DataStatus.FAILED else "was inconclusive"
    return f"verify {outcome} after {trial.fault}: {elide_middle(trial.data.describe(), MAX_FACT_LENGTH)}"


def _list_next_steps(result: ApplicationResult) -> list[str]:
    steps = [REVERT_STEP] if result.exit_code == ExitCode.ROLLBACK else []
    if result.exit_code == ExitCode.OK and result.application.is_simulated:
        steps.append("To test your own app, see `chaos-console app test --help`")
    elif result.exit_code == ExitCode.OK and result.probe_uses_cluster is None:
        steps.append("No cluster outage interrupted the probe; make sure that it uses the cluster.")
    return steps
