"""The JUnit suite of `cluster test`."""

from __future__ import annotations

from xml.etree.ElementTree import Element

from console.model.checks import choose_exit_code
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome
from console.model.view import Mode
from console.reports.markup import build_element as tag
from console.reports.results import build_case, build_problem, build_suite

from .results import STATUS_BY_VERDICT, ClusterReport, ScenarioVerdict
from .summary import (
    describe_assumption,
    list_details,
    summarize_counts,
)


def build_cluster_suite(title: str, report: ClusterReport) -> Element:
    cases = []
    for scenario in report.scenarios:
        sentences = (scenario.explanation, *list_details(scenario), scenario.next_step)
        message = " ".join(filter(None, sentences))
        if scenario.rollback is not Outcome.COMPLETE:
            outcome = build_problem(ExitCode.ROLLBACK, message)
        elif scenario.verdict is ScenarioVerdict.SKIP or scenario.is_untestable:
            outcome = tag("skipped", message=message)
        else:
            outcome = build_problem(choose_exit_code(STATUS_BY_VERDICT[scenario.verdict]), message)
        seconds = sum(run.duration_s for run in report.list_runs(scenario.name))
        cases.append(build_case(title, scenario.name, outcome, tag("system-out", message), seconds=seconds))
    summary = f"{report.verdict.label}: {report.stop_reason or summarize_counts(report)}"
    cases.append(build_case(title, "verdict", build_problem(report.exit_code, summary)))
    suite = build_suite(title, cases, report.began_wall)
    notes = _list_notes(report)
    if report.mode == Mode.SIMULATED:
        notes.append("The cluster was simulated.")
    if notes:
        suite.append(tag("system-out", "\n".join(notes)))
    return suite


def _list_notes(report: ClusterReport) -> list[str]:
    notes = [f"Warning: {warning}." for warning in report.warnings]
    if assumption := describe_assumption(report):
        notes.insert(0, f"Assumes that {assumption}.")
    return notes
