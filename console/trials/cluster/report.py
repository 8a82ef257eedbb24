"""The HTML and JUnit reports of `cluster test`: verdict, topology, result table, and a chart for each scenario."""

from __future__ import annotations

from xml.etree.ElementTree import Element

from msgspec import Struct

from console import __version__
from console.model.checks import choose_exit_code
from console.model.component import format_names
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome
from console.model.view import Mode
from console.reports.markup import build_element as tag
from console.reports.results import build_case, build_problem, build_suite
from console.reports.run_plot import draw_fault_chart
from console.util.formatting import format_utc

from .results import STATUS_BY_VERDICT, ClusterReport, OverallVerdict, ScenarioResult, ScenarioVerdict, ServerRow
from .summary import (
    describe_assumption,
    format_verdict,
    list_details,
    list_figures,
    name_product,
    summarize_counts,
    summarize_topology,
)

MAX_LISTED_LOCATIONS = 12
_COLUMNS = ("Scenario", "Target", "Outage", "Recovery", "Lowest", "Errors", "Rejoin", "Lost writes", "Result")
_LEGEND = (
    "Outage: longest stall, or else the type of impact. "
    "Recovery: from injection until throughput was back, with the fault still active. "
    "Lowest: throughput relative to the baseline. Rejoin: stall when the servers returned. "
    "≤ and +: the workload was not measured for part of the time."
)
_TONE_BY_VERDICT = {
    ScenarioVerdict.PASS: "good",
    ScenarioVerdict.INCONCLUSIVE: "warn",
    ScenarioVerdict.FAIL: "bad",
    ScenarioVerdict.SKIP: "",
}
_HEADLINE_BY_VERDICT = {
    OverallVerdict.PASS: ("good", "The cluster survived every tested failure"),
    OverallVerdict.PARTIAL: ("warn", "The cluster survived the failures that could be tested"),
    OverallVerdict.INCONCLUSIVE: ("warn", "Some failures could not be judged"),
    OverallVerdict.FAIL: ("bad", "The cluster did not survive every failure"),
}


class ClusterOverview(Struct, frozen=True):
    """Renders the current state of a report. Implements `Overview`."""

    report: ClusterReport

    def build_article(self, _title: str) -> Element:
        return _build_article(self.report)

    def build_suite(self, title: str) -> Element:
        return _build_cluster_suite(title, self.report)


def _build_cluster_suite(title: str, report: ClusterReport) -> Element:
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


def _build_article(report: ClusterReport) -> Element:
    cluster = "simulated cluster" if report.mode == Mode.SIMULATED else "cluster"
    origin = (f"Chaos Console {__version__}", f"{cluster} {report.project}", format_utc(report.began_wall))
    scenarios = report.scenarios
    cards = [_build_card(scenario, report) for scenario in scenarios if scenario.measurement is not None]
    return tag(
        "article",
        tag("p", " · ".join(origin), class_="origin"),
        tag("h1", "Failover test"),
        _build_verdict(report),
        _build_next_steps(scenarios),
        _build_topology(report),
        tag("section", tag("h3", "Results"), _build_table(scenarios), tag("p", _LEGEND, class_="legend")),
        tag("div", *cards, class_="cards"),
        class_="cluster",
    )


def _build_verdict(report: ClusterReport) -> Element:
    tone, headline = _HEADLINE_BY_VERDICT[report.verdict]
    sentences = [
        f"{summarize_counts(report).capitalize()}.",
        f"A scenario passes if service returns within {report.rto_s:g}s while the fault is still active "
        "and after its revert, and no acknowledged write is lost.",
    ]
    sentences += _list_notes(report)
    if report.stop_reason:
        sentences.append(f"The test stopped early: {report.stop_reason}.")
    title = tag("strong", f"{report.verdict.label}: {headline}")
    return tag("div", title, tag("p", " ".join(sentences)), class_=f"verdict {tone}")


def _build_next_steps(scenarios: list[ScenarioResult]) -> Element | None:
    items = []
    for scenario in scenarios:
        if scenario.verdict is ScenarioVerdict.FAIL:
            next_step = tag("small", "Next: ", *_format_code(scenario.next_step))
            items.append(tag("li", tag("b", f"{scenario.title}. "), scenario.explanation, next_step))
    return tag("section", tag("h3", "Failures"), tag("ul", *items)) if items else None


def _format_code(text: str) -> list[Element | str]:
    """Convert the backtick-quoted parts of the text to `<code>` elements."""
    parts: list[Element | str] = []
    for index, part in enumerate(text.split("`")):
        is_quoted = index % 2 == 1
        parts.append(tag("code", part) if is_quoted else part)
    return parts


def _build_topology(report: ClusterReport) -> Element:
    return tag(
        "section",
        tag("h3", "Topology"),
        tag("p", summarize_topology(report.servers)),
        _build_locations(report.servers),
        tag("small", f"Workload: {report.workload}") if report.workload else None,
    )


def _build_locations(servers: list[ServerRow]) -> Element | None:
    """Return one box for each zone, or for each host if there are no zones."""
    has_zones = any(server.zone for server in servers)
    servers_by_location = dict[str, list[ServerRow]]()
    for server in servers:
        zone_title = f"Zone {server.zone}" if server.zone else "No zone"
        location = zone_title if has_zones else server.host
        servers_by_location.setdefault(location, []).append(server)
    if not 1 < len(servers_by_location) <= MAX_LISTED_LOCATIONS:
        return None

    boxes = []
    for location, members in sorted(servers_by_location.items()):
        lines = []
        for role in dict.fromkeys(member.role for member in members):
            names = format_names(member.name for member in members if member.role == role)
            lines.append(tag("small", f"{name_product(role)}: {names}"))
        boxes.append(tag("div", tag("b", location), *lines))
    return tag("div", *boxes, class_="locations")


def _build_table(scenarios: list[ScenarioResult]) -> Element:
    rows = [tag("tr", *(tag("th", name) for name in _COLUMNS))]
    for scenario in scenarios:
        if scenario.measurement is None:
            cells = [tag("td", scenario.explanation, colspan=len(_COLUMNS) - 2, class_="note")]
        else:
            cells = [tag("td", text) for text in (scenario.target, *list_figures(scenario))]
        rows.append(tag("tr", tag("td", scenario.title), *cells, tag("td", _build_badge(scenario))))
    return tag("div", tag("table", *rows, class_="figures"), class_="scrolls")


def _build_badge(scenario: ScenarioResult) -> Element:
    tone = _TONE_BY_VERDICT[scenario.verdict] if scenario.rollback is Outcome.COMPLETE else "bad"
    return tag("span", format_verdict(scenario), class_=f"badge {tone}")


def _build_card(scenario: ScenarioResult, report: ClusterReport) -> Element:
    measurement = scenario.measurement
    assert measurement is not None
    notes = list_details(scenario)
    if (count := len(report.list_runs(scenario.name))) > 1:
        notes.append(f"Worst of {count} runs.")

    content = [
        tag("header", tag("b", scenario.title), _build_badge(scenario)),
        draw_fault_chart(measurement.samples, measurement.reverted_s, measurement.baseline_ops),
        tag("p", scenario.explanation),
    ]
    if notes:
        content.append(tag("small", " ".join(notes)))
    if scenario.next_step:
        content.append(tag("small", "Next: ", *_format_code(scenario.next_step)))
    return tag("section", *content)
