"""Builds the result document of `app test`."""

import shlex

from console.experiments.runs.session_application import list_application_options
from console.model.advice import Advice, merge_advice
from console.model.application import (
    PROBES_PER_S,
    SIMULATED_SCHEME,
    DataStatus,
    SimulatedKind,
)
from console.model.checks import CheckStatus
from console.model.results.checklist import Checklist, Facts, Skip
from console.model.results.verdict import judge
from console.settings import ApplicationSettings
from console.suites.checklist import add_advice, finish_test, list_selection_steps
from console.suites.checks import check_test_completed
from console.suites.shell_options import ShellOptions
from console.suites.topology import summarize_topology
from console.tidb.sql_activity import SqlDriver
from console.tikv.server_ends import list_seen_crashes
from console.util.formatting import elide_middle, join_words
from console.util.safe_output import clean_structure
from console.util.structs import replace

from .advice import advise_on_hang, build_advice, has_hung_on_tidb, list_warnings
from .checks import PROVING_FAULT
from .drivers import DRIVER_FIXES, READ_TIMEOUT_S, fit_timeouts
from .naming import describe_command, describe_probe
from .report import ApplicationResult
from .result import Survival

MAX_FACT_LENGTH = 150
FAULT_AT_RISK = "store-kill"  # A timeout or a health check that fires too early turns its stall into errors.
TIMEOUT_WITHIN_S = READ_TIMEOUT_S + 15.0  # A request hangs until its timeout, and may first have waited in a queue.


def add_result(checklist: Checklist, result: ApplicationResult, shell: ShellOptions) -> Checklist:
    """Finish the checklist with the result of the test. `shell` must not include the app's options."""
    application = result.application
    has_hung = any(map(has_hung_on_tidb, result.trials))
    also_rerun = [FAULT_AT_RISK] if has_hung else []
    if result.probe_uses_cluster is None and any(row.status is CheckStatus.UNKNOWN for row in checklist.rows):
        also_rerun.append(PROVING_FAULT)
    state = result.view.cluster.application
    counted = sum(trial.errors + trial.timeouts for trial in result.trials)
    checklist = replace(
        checklist,
        checks=check_test_completed(result.stop_reason),
        limit_s=application.within,
        tested=result.tested,
        other_failures=0 if state is None else state.error_count + state.timeout_count - counted,
        also_rerun=tuple(also_rerun),
    )
    finished = finish_test(
        checklist, data=_describe_data(result), data_label="" if application.verify else "data not checked"
    )

    has_proxy_fix = has_hung and result.proxy.can_check_http
    failures = [trial for trial in result.trials if trial.verdict.is_failure]
    needs_app_fix = any(not (has_proxy_fix and has_hung_on_tidb(trial)) for trial in failures)
    fixed = _fix_sample_app(application) if needs_app_fix else application
    shell = _add_app(shell, fixed)
    steps = list_selection_steps(finished, "app test", shell)
    shell = shell.select_failures(finished)
    rerun = result.proxy.add_http_check(shell) if has_proxy_fix else shell
    skip_reasons = dict.fromkeys(trial.reason for trial in result.trials if trial.skip is Skip.NOT_APPLICABLE)
    crashes = list_seen_crashes(result.view.cluster, result.view.incidents)
    facts = [("Crash", crash.summary) for crash in crashes]
    if checklist.earlier_figures and application.is_simulated and application == _fix_sample_app(application):
        facts.append(("Fix", "This run used the sample app that times out its requests, and then reconnects."))
    elif checklist.earlier_figures and result.proxy.has_http_check:
        facts.append(("Fix", "This run used HTTP health checks in the proxy."))
    data_objective = ", and its data stays correct" if application.verify else ""
    if judge([finished]).status is CheckStatus.PASS and application.is_simulated:
        steps.append("To test your own app, see `chaos-console app test --help`")
    return replace(
        add_advice(finished, _list_advice(result, shell, needs_rerun=bool(finished.list_failures())), steps),
        facts=tuple(facts),
        notes=(
            ("App lag", "how long the app stayed down, or a request hung, after the cluster recovered"),
            *(("Not tested", reason) for reason in skip_reasons),
            ("App", application.url if application.is_simulated else ""),
            ("Regions", result.regions_text),
            ("Tables", elide_middle(", ".join(result.tables or ()), MAX_FACT_LENGTH)),
        ),
        setup=_describe_setup(result),
        objective=(
            f"Once the cluster can serve requests, the app stays down, or keeps a request waiting, for at most "
            f"{application.within:g}s (app lag){data_objective}. A brief burst of errors is counted, but allowed."
        ),
        simulator_options=(*rerun.cluster, *rerun.test, *rerun.app) if application.is_simulated else (),
        has_simulated_fix=application.is_simulated and (fixed != application or has_proxy_fix),
    )


def _add_app(shell: ShellOptions, application: ApplicationSettings) -> ShellOptions:
    return replace(shell, app=tuple(shlex.split(" ".join(list_application_options(application)))))


def _find_driver(result: ApplicationResult) -> SqlDriver | None:
    return next((each.driver for each in result.trials if each.driver not in (None, SqlDriver.UNKNOWN)), None)


def _describe_setup(result: ApplicationResult) -> Facts:
    application = result.application
    return (
        ("App", describe_command(application)),
        ("Driver", _find_driver(result) or ""),
        ("Requests", f"{describe_probe(application)}, up to {PROBES_PER_S} per second"),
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


def _list_advice(result: ApplicationResult, shell: ShellOptions, *, needs_rerun: bool) -> tuple[Advice, ...]:
    """Explain each problem once, and end with the commands that test the fixes."""
    advice_by_fault = []
    for trial in sorted(result.trials, key=lambda trial: not trial.verdict.is_failure):
        advice = build_advice(trial)
        is_plain = trial.verdict is Survival.SURVIVED or trial.skip in (Skip.NOT_APPLICABLE, Skip.UNREACHED)
        if advice.fix or not (is_plain or has_hung_on_tidb(trial)):
            advice_by_fault.append((trial.fault, advice))
    merged = merge_advice(advice_by_fault)
    warning = "".join(list_warnings(result.trials))
    if hung := [trial for trial in result.trials if has_hung_on_tidb(trial)]:
        proxy_fix, timeouts = advise_on_hang(hung[0], result.proxy, result.application.command)
        commands = result.proxy.list_commands(shell, "app test") if result.proxy.can_check_http else ()
        names = tuple(trial.fault for trial in hung) if merged else ()
        within_s = max(result.application.within, TIMEOUT_WITHIN_S)
        patient = _add_timeouts(shell, replace(_fix_sample_app(result.application), within=within_s), hung[0].driver)
        limit = f"this rerun allows {within_s:g}s, which a comparison with a stricter test does not accept"
        risk = f"Requests still hang until the timeout, so {limit}. {timeouts.risk} {warning}"
        return (
            *merged,
            replace(proxy_fix, commands=commands, scenarios=names),
            replace(timeouts, risk=risk, commands=(patient.format_command("app test"),)),
        )
    if not needs_rerun:
        return merged
    *others, last = merged or [Advice()]
    return (*others, replace(last, risk=warning, commands=(shell.format_command("app test"),)))


def _add_timeouts(shell: ShellOptions, application: ApplicationSettings, driver: SqlDriver | None) -> ShellOptions:
    """Put the driver's timeouts into the app's command. If they go elsewhere, the rerun reports them as a change."""
    fix = None if driver is None else DRIVER_FIXES.get(driver)
    if fix is not None and (command := fit_timeouts(fix, application.command).command):
        return _add_app(shell, replace(application, command=list(command)))
    return _add_app(shell if application.is_simulated else shell.report_change("driver timeouts"), application)


def _describe_data(result: ApplicationResult) -> str:
    trial = result.reported_verification_trial
    if not result.application.verify:
        return "add --verify COMMAND to check the app's invariants"
    if trial is None:
        return "not checked after any fault"
    if trial.data.status is DataStatus.PASSED:
        retried = [each.fault for each in result.trials if each.data.attempts > 1]
        caveat = f", but only on a retry after {join_words(retried)}" if retried else ""
        return f"verify passed before the first fault and after each recovery{caveat}"
    outcome = "first failed" if trial.data.status is DataStatus.FAILED else "was inconclusive"
    return f"verify {outcome} after {trial.fault}: {elide_middle(trial.data.describe(), MAX_FACT_LENGTH)}"
