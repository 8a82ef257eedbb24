"""Derives findings from tests, experiments and disruptions, and decides which of them a rerun has shown to be fixed."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence

from console.model.advice import Advice
from console.model.checks import CheckStatus
from console.model.experiment import Status
from console.model.fault import Outcome
from console.model.fault_types import FAULTS
from console.model.injections.user_command import COMMAND
from console.model.result_summary import REVERT_STEP
from console.model.results.checklist import SCRATCH_LAB, Checklist
from console.model.results.disruption import Detection, Disruption, Effect, Origin, ReportFinding, Severity
from console.model.results.scenario_history import ScenarioHistory, group_results
from console.model.results.verdict import judge
from console.model.view import Mode
from console.storage.runs import StoredRun
from console.util.formatting import format_sentence, format_utc_second, join_words

from .comparison import name_group

RUN_FACTS = ("advice", "repeats", "dry")  # what `list_run_findings` needs of a run's journal
MAX_ADVICE = 12
MIN_REPEAT_SHARE = 0.8  # of a fault's length, below which a harmless repeat verifies nothing
DEMO_TYPE = "demo"
_SCRATCH_NAME = re.compile(r"scratch-[0-9a-f]{6}")


def list_run_findings(
    runs: Sequence[StoredRun], tests: Sequence[Checklist] = (), own_ids: Collection[str] | None = None
) -> list[ReportFinding]:
    """Return the failures of the tests and runs in `own_ids`, by default all. The others only count as reruns."""
    own = {each.id for each in runs} | {each.id for each in tests} if own_ids is None else own_ids
    findings = [finding for group in group_results(tests) for finding in _list_test_findings(group, own)]
    judged_by_tests = {run_id for test in tests for row in test.rows for run_id in row.runs}
    series = defaultdict[object, list[StoredRun]](list)
    for run in runs:
        if run.id not in judged_by_tests and run.type != DEMO_TYPE and not run.facts.get("dry"):
            series[run.experiment, run.mode, _name_cluster(run.project), run.max_targets].append(run)
    return findings + [finding for group in series.values() for finding in _list_experiment_findings(group, own)]


def _name_cluster(project: str) -> str:
    return SCRATCH_LAB if _SCRATCH_NAME.fullmatch(project) else project


def _list_test_findings(group: Sequence[Checklist], own: Collection[str]) -> Iterator[ReportFinding]:
    first = next((n for n, test in enumerate(group) if test.id in own), len(group))
    for scenario in judge(group[first:]).scenarios if group[first:] else ():
        title = f"{scenario.title} in {name_group(group)[0].lower()}{name_group(group)[1:]}"
        attempts = [each for each in scenario.attempts if each.result.id in own]
        for _, result, row in attempts:
            if row.rollback is not Outcome.COMPLETE:
                yield _build_revert_finding(title, f"rollback {row.rollback.value}", result.id)
        if any(each.row.status is CheckStatus.FAIL for each in attempts):
            yield _build_scenario_finding(title, scenario)


def _build_scenario_finding(title: str, scenario: ScenarioHistory) -> ReportFinding:
    _, result, row = [each for each in scenario.attempts if each.row.status is CheckStatus.FAIL][-1]
    is_fixed = scenario.status is CheckStatus.PASS
    advice = [each for each in result.summary.advice if row.name in each.scenarios] if result.summary else []
    if not advice and result.summary is not None:
        advice = [each for each in result.summary.advice if not each.scenarios]
    rerun = "" if scenario.status is not CheckStatus.UNKNOWN else "The latest rerun was inconclusive."
    return ReportFinding(
        title=title,
        severity=Severity.CRITICAL if scenario.has_lost_writes else Severity.HIGH,
        problem=row.reason,
        is_fixed=is_fixed,
        status=rerun or " ".join(filter(None, (scenario.finding and f"It {scenario.finding}.", scenario.next_step))),
        advice=() if is_fixed else tuple(each for each in advice or row.advice if each.fix or each.config),
        sources=tuple(each.result.id for each in scenario.attempts),
    )


def _build_revert_finding(title: str, problem: str, *sources: str) -> ReportFinding:
    advice = (Advice(fix=REVERT_STEP),)
    return ReportFinding(title=title, severity=Severity.CRITICAL, problem=problem, advice=advice, sources=sources)


def _list_experiment_findings(runs: Sequence[StoredRun], own: Collection[str]) -> Iterator[ReportFinding]:
    """A later run settles a rejection, unless it only repeated it in the same `--repeat` series."""
    title = runs[0].experiment + (" (simulated)" if runs[0].mode == Mode.SIMULATED else "")
    for run in runs:
        if run.id in own and run.rollback != Outcome.COMPLETE:
            yield _build_revert_finding(title, f"rollback {run.rollback}: {run.why}", run.id)
    rejected = [run for run in runs if run.status == Status.REJECTED]
    if not any(run.id in own for run in rejected):
        return
    last = rejected[-1]
    passed = [run for run in runs if run.status == Status.CONFIRMED and run.began_wall > last.began_wall]
    rerun = next((run for run in passed if run.facts.get("repeats") != (last.facts.get("repeats") or last.id)), None)
    status = "It passed in other runs of the same series (flaky)." if passed else ""
    if rerun is not None:
        status = f"A rerun confirmed the hypothesis at {format_utc_second(rerun.began_wall)} UTC."
    yield ReportFinding(
        title=title,
        severity=Severity.HIGH,
        problem=last.why,
        is_fixed=rerun is not None,
        status=status,
        advice=() if rerun else tuple(Advice(fix=text) for text in list_run_advice(last)),
        sources=(last.id, rerun.id) if rerun else (last.id,),
    )


def list_run_advice(run: StoredRun) -> list[str]:
    advice = run.facts.get("advice")
    return [str(text) for text in advice[:MAX_ADVICE]] if isinstance(advice, list) else []


def list_disruption_findings(disruptions: Iterable[Disruption], unresolved: Collection[str]) -> list[ReportFinding]:
    """Return a finding for each fault or outage that affected clients or has an unresolved ticket, and was not judged.

    As in a test, a harmless repeat fixes a finding only together with a recorded change, which here is a ticket note.
    """
    findings = []
    groups = defaultdict[object, list[Disruption]](list)
    for each in disruptions:
        if each.is_unreverted and not each.run:
            findings.append(_build_revert_finding(each.heading, each.revert, *each.injections))
        if not each.run:
            name = each.heading if each.kind == COMMAND else each.title  # Only its round tells a command from another.
            params = frozenset(each.params.items())
            groups[name, params, each.mode, _name_cluster(each.project), each.origin is Origin.NONE].append(each)
    for group in groups.values():
        harmful = [
            each for each in group if each.effect is Effect.AFFECTED or not {*each.tickets}.isdisjoint(unresolved)
        ]
        if harmful:
            findings.append(_build_disruption_finding(harmful, group[-1], unresolved))
    return findings


def _build_disruption_finding(
    harmful: Sequence[Disruption], latest: Disruption, unresolved: Collection[str]
) -> ReportFinding:
    last = harmful[-1]
    affected = [app for app in last.apps if app.effect is Effect.AFFECTED]
    spared = {app.name for app in latest.apps if app.effect is Effect.UNAFFECTED}
    is_verified = latest is not last and bool(latest.injections) and _has_lasted_as_long(latest, last)
    is_verified = is_verified and latest.effect is Effect.UNAFFECTED and all(app.name in spared for app in affected)
    changes = [note.text for each in (last, latest) for note in each.notes if note.ticket]
    tickets = tuple(dict.fromkeys(ticket for each in harmful for ticket in each.tickets))
    is_fixed = is_verified and bool(changes)

    status = [f"This happened {len(harmful)} times; the figures are from the last." if len(harmful) > 1 else ""]
    if is_verified:
        status.append(f"It had no impact when it was repeated at {format_utc_second(latest.began_wall)} UTC.")
        hint = f": `chaos-console tickets note {last.tickets[0]} TEXT`" if last.tickets else ""
        status.append(f"Noted: “{changes[-1]}”" if changes else f"No change is recorded, so that may be luck{hint}.")
    if still_open := [ticket for ticket in tickets if ticket in unresolved]:
        status.append(f"Not resolved: {join_words(still_open)}.")
    problem = "; ".join(f"{app.name} {app.text}" for app in affected) or last.headline
    cause = "" if last.kind in FAULTS and problem else last.cause  # The title of a known fault says as much.
    advice = [last.advice, "Add monitoring for it, because it was not detected." * (last.detection is Detection.MISSED)]
    return ReportFinding(
        title=last.heading + (" (simulated)" if last.mode == Mode.SIMULATED else ""),
        severity=Severity.HIGH if last.origin is Origin.NONE else Severity.MEDIUM,
        problem=" ".join(filter(None, (f"{problem}." if problem else format_sentence(last.clients), cause))),
        is_fixed=is_fixed,
        status=" ".join(filter(None, status)),
        advice=() if is_fixed else tuple(Advice(fix=text) for text in advice if text),
        sources=tickets,
    )


def _has_lasted_as_long(repeat: Disruption, original: Disruption) -> bool:
    if repeat.is_ongoing or repeat.lasted_s is None or original.lasted_s is None:
        return False
    is_momentary = repeat.kind in FAULTS and FAULTS[repeat.kind].momentary
    return is_momentary or repeat.lasted_s >= MIN_REPEAT_SHARE * original.lasted_s


def split_findings(findings: Iterable[ReportFinding]) -> tuple[list[ReportFinding], list[ReportFinding]]:
    """Return the open and the fixed findings, worst first."""
    ranked = sorted(findings, key=lambda each: list(Severity).index(each.severity))
    return [each for each in ranked if not each.is_fixed], [each for each in ranked if each.is_fixed]
