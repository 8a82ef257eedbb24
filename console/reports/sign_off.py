"""Draws cluster tests and app tests as one document, for a reader who has never seen the console.

It goes from the verdict to the setup, the scenarios and what remains unknown. Warnings and commands come last.
"""

from collections.abc import Iterator, Sequence
from xml.etree.ElementTree import Element

from console import __version__
from console.model.checks import CheckStatus
from console.model.results.checklist import Checklist
from console.model.results.scenario_history import Attempt, ScenarioHistory, group_results, list_changes
from console.model.results.scenario_text import describe_scenario
from console.model.results.verdict import Verdict, judge
from console.model.session.tasks import Task
from console.model.view import Mode
from console.util.formatting import format_sentence, format_utc, join_words, pluralize
from console.util.private_text import hide_directories
from console.util.structs import replace

from .comparison import ARROW, get_task, join_cells, list_titles, list_unselected, name_group
from .markup import build_element as tag
from .markup import rewrite_text
from .result_article import (
    TONES,
    TableRow,
    build_badge,
    build_facts,
    build_section,
    build_table,
    build_verdict,
    format_code,
    list_advice_rows,
)
from .run_plot import draw_scenario_chart

TITLE = "Failover test report"
_METHOD = (
    "Servers of a database cluster were made to fail on purpose, one scenario at a time, while clients sent requests. "
    "A scenario passes if service continues or returns as the objective requires."
)
_SIMULATED = "ran on a simulated cluster, and says nothing about a real one"
_TERMS_BY_TASK = {
    Task.CLUSTER_TEST: (
        "Recovery is the time from the failure until service is normal and no request hangs. A stall is a time in "
        "which almost no request completes."
    ),
    Task.APP_TEST: (
        "A stall is a time in which no request completes, whatever the cause. App lag is the part of an outage after "
        "the cluster had failed over, and decides the verdict. A timeout is a request without a response after 10s."
    ),
}
_APPENDIX_NOTE = (
    "For operators: what each run printed at the time. A fix was tested only if a later run used it. Replace each …/ "
    "with the directory on your host."
)
_UNSEEN_CHANGES = (
    "The console does not see changes to an app's code or config files, or to a proxy that it does not run. Whoever "
    "ran the test can report them."
)


def build_sign_off(results: Sequence[Checklist], problem: str = "") -> Element:
    """Return the document. `problem` says why the command did not finish."""
    verdict = judge(results)
    groups = group_results(results)
    has_simulated = any(each.mode == Mode.SIMULATED for each in results)
    skipped = {each.name for each in verdict.scenarios if each.status is None}
    untested = skipped.union(*map(list_unselected, groups))
    failed = [each.title for each in verdict.scenarios if each.status is CheckStatus.FAIL and not each.finding]
    caveats = (
        has_simulated and f"{'This test' if len(groups) == 1 else 'A test marked as simulated'} {_SIMULATED}.",
        failed and f"{join_words(failed)} failed.",
        untested and f"{pluralize(len(untested), 'scenario')} did not run in at least one test; see “Not tested”.",
        problem and format_sentence(f"the command did not finish: {problem}"),
    )
    article = tag(
        "article",
        tag("p", f"Chaos Console {__version__} · {format_utc(max(e.began_wall for e in results))}", class_="origin"),
        tag("h1", TITLE),
        tag("p", _METHOD),
        build_verdict(TONES[verdict.status], verdict.headline, *(tag("p", str(text)) for text in caveats if text)),
        build_section("Tests", build_test_overview(groups)) if len(groups) > 1 else None,
        *(part for group in groups for part in _build_group(group)),
        *_build_appendix(groups),
        class_="sign-off",
    )
    return rewrite_text(article, hide_directories)


def build_test_overview(groups: Sequence[Sequence[Checklist]]) -> Element | None:
    return build_table((), [(name_group(group), _build_group_verdict(judge(group))) for group in groups], "runs")


def _build_group_verdict(verdict: Verdict) -> Element:
    return tag("span", build_badge(verdict.status.label, verdict.status), f" {verdict.reason}")


def _build_group(group: Sequence[Checklist]) -> Iterator[Element | None]:
    is_series = len(group) > 1
    task = get_task(group)
    scenarios = judge(group).scenarios
    judged = [each for each in scenarios if any(attempt.row.status for attempt in each.attempts)]
    facts = [("Objective", group[-1].objective), *group[-1].setup]
    facts += [(f"Run {number}" if is_series else "Run", _describe_run(each)) for number, each in enumerate(group, 1)]
    titles = list_titles(group)
    rows: list[TableRow] = [(each.title, _build_verdicts(each), *join_cells(each, titles)) for each in judged]
    table = build_table([title.capitalize() for title in ("scenario", "verdict", *titles)], rows, "changes")

    yield tag("h2", name_group(group))
    yield build_section("What was tested", build_facts(tuple(facts)))
    yield build_section("Results", table, tag("small", _TERMS_BY_TASK[task]))
    yield build_section("What changed between the runs", _build_changes(group) if is_series else None)
    yield from (_build_scenario(each, task, is_series=is_series) for each in judged)

    unknowns = [tag("li", format_code(text)) for text in _list_unknowns(scenarios, group[-1])]
    table = build_table(
        (), [(name, describe_scenario(task, name)) for name in list_unselected(group)], "facts unselected"
    )
    if table is not None:
        unknowns.append(tag("li", "These scenarios were not selected:", table))
    yield build_section("Not tested or inconclusive", tag("ul", *unknowns))


def _describe_run(result: Checklist) -> str:
    assert result.summary is not None
    is_checked = any(row.data_status for row in result.rows) or not result.summary.data_label
    data = result.summary.describe_data() if is_checked else ""
    others = f" {format_sentence(result.describe_other_failures())}" if result.other_failures else ""
    return f"{format_utc(result.began_wall)}: {result.summary.verdict}. Data: {data or 'not checked'}.{others}"


def _build_verdicts(scenario: ScenarioHistory) -> Element:
    """Show each attempt's verdict. A pass that did not replace a failure is not drawn as good."""
    parts: list[Element | str] = []
    for _, _, row in scenario.attempts:
        is_void = row.status is CheckStatus.PASS and scenario.next_step
        parts += [
            ARROW,
            build_badge(f"{row.verdict}, not a fix" if is_void else row.verdict, None if is_void else row.status),
        ]
    return tag("span", *parts[1:])


def _build_changes(group: Sequence[Checklist]) -> Element:
    items = [
        tag("li", tag("b", f"{label}, from run {number}: "), after, tag("small", before and f"Before: {before}"))
        for number, label, before, after in list_changes(group)
    ]
    if items:
        return tag("div", tag("ul", *items), tag("small", _UNSEEN_CHANGES))
    return tag("p", f"The recorded setup did not change. {_UNSEEN_CHANGES}")


def _build_scenario(scenario: ScenarioHistory, task: Task, *, is_series: bool) -> Element:
    attempts = (_build_attempt(each, scenario, is_series=is_series) for each in scenario.attempts)
    return tag(
        "section",
        tag("header", tag("b", scenario.title), _build_verdicts(scenario)),
        tag("p", describe_scenario(task, scenario.name)),
        tag("div", *attempts, class_="attempts"),
        class_="scenario",
    )


def _build_attempt(attempt: Attempt, scenario: ScenarioHistory, *, is_series: bool) -> Element:
    number, result, row = attempt
    charts = [each.row.chart for each in scenario.attempts if each.row.chart]
    causes = [] if row.status is CheckStatus.PASS else [each.why for each in row.advice]
    labeled = (("Target", row.target), (result.figure_title.capitalize(), row.figure), ("Clients", row.client_impact))
    facts = [f"{label}: {text}." for label, text in labeled if text]
    return tag(
        "div",
        tag("p", tag("b", f"Run {number}: {row.verdict}. " if is_series else ""), " ".join([row.reason, *causes])),
        tag("small", " ".join([*facts, *row.details])),
        draw_scenario_chart(row.chart, charts, is_app=result.task is Task.APP_TEST) if row.chart else None,
    )


def _list_unknowns(scenarios: Sequence[ScenarioHistory], last: Checklist) -> Iterator[str]:
    for scenario in scenarios:
        row = scenario.last.row
        if row.status in (None, CheckStatus.UNKNOWN):
            reason = row.reason or "the test ended before it"
            yield f"{scenario.title} {'was inconclusive' if row.status else 'did not run'}: {reason}"
        if scenario.next_step:
            yield f"{scenario.title} {scenario.finding}. {scenario.next_step}"
    yield from (check.explanation for check in last.checks)
    if earlier := [each.title for each in scenarios if each.status and each.last.result is not last]:
        yield f"Not repeated in the last run, so later changes could affect them: {join_words(earlier)}."
    if last.task is Task.APP_TEST and not any(row.data_status for row in last.rows):
        yield "The data was not checked for lost or duplicated writes."
    yield "The results apply to this cluster and load. Other hardware, data sizes or traffic can give other times."


def _build_appendix(groups: Sequence[Sequence[Checklist]]) -> Iterator[Element | None]:
    sections = []
    shown_fixes = set[tuple[str, str]]()
    for group in groups:
        for number, result in enumerate(group, 1):
            title = name_group(group) + (f", run {number}" if len(group) > 1 else "")
            rows = _list_advice(result, shown_fixes)
            sections.append(build_section(f"{title} ({result.id})", build_table((), rows, "facts")))
    if any(each is not None for each in sections):
        yield tag("h2", "Warnings, fixes and commands")
        yield tag("p", _APPENDIX_NOTE, class_="legend")
        yield from sections


def _list_advice(result: Checklist, shown_fixes: set[tuple[str, str]]) -> Iterator[TableRow]:
    """Yield a test's warnings and advice. Config lines appear once in the document, so `shown_fixes` is updated."""
    assert result.summary is not None
    yield from ((label, format_code(text)) for label, text in result.facts if text)
    for advice in result.summary.advice:
        is_repeated = bool(advice.config) and (result.project, advice.config) in shown_fixes
        shown_fixes.add((result.project, advice.config))
        if not is_repeated:
            yield from list_advice_rows(advice)
        elif advice.commands:
            yield from list_advice_rows(replace(advice, fix="Apply the same config lines as above.", config=""))
    yield from (("Next", format_code(step)) for step in result.summary.next_steps)
    for row in result.ranked_rows:
        yield from ((row.name, tag("pre", text) if "\n" in text else format_code(text)) for text in row.diagnostics)
