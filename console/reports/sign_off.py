"""Draws cluster tests and app tests as one document, for a reader who has never seen the console.

It goes from the verdict to the setup, the scenarios and what remains unknown. Warnings and commands come last.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from xml.etree.ElementTree import Element

from console import __version__
from console.model.checks import CheckStatus
from console.model.result_summary import INLINE_COMMAND
from console.model.results.checklist import Checklist
from console.model.results.scenario_text import describe_scenario
from console.model.session.tasks import Task
from console.model.view import Mode
from console.util.formatting import format_sentence, format_utc, join_words, pluralize
from console.util.private_text import hide_directories
from console.util.structs import replace

from .markup import build_element as tag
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
from .result_history import ARROW, Attempt, ResultHistory, ScenarioHistory, describe_verdict, find_worst, list_setup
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
        "App lag starts once the cluster has failed over, so an app that stalls only with the cluster has none. "
        "A stall is a time in which no request completes. A timeout is a request without a response after 10s."
    ),
}
_APPENDIX_NOTE = (
    "For operators: what each run printed at the time. A fix was tested only if a later run used it. Replace each …/ "
    "with the directory on your host."
)
_UNSEEN_CHANGES = (
    "The console does not see changes to an app's code or config files, or to a proxy that it does not run."
)


def build_sign_off(histories: Sequence[ResultHistory], problem: str = "") -> Element:
    """Return the document. `problem` says why the command did not finish."""
    verdict = histories[0].verdict if len(histories) == 1 else describe_verdict(histories)
    tone = TONES[find_worst(each.status for each in histories)]
    has_simulated = any(each.last.mode == Mode.SIMULATED for each in histories)
    simulated_subject = "This test" if len(histories) == 1 else "A test marked as simulated"
    untested = {name for each in histories for name in _list_untested(each)}
    caveats = (
        f"{simulated_subject} {_SIMULATED}." if has_simulated else "",
        *(text for each in histories for text in _summarize_history(each, is_named=len(histories) > 1)),
        f"{pluralize(len(untested), 'scenario')} did not run in at least one test; see “Not tested”."
        if untested
        else "",
        *(text for each in histories for text in each.list_caveats()),
        problem and format_sentence(f"the command did not finish: {problem}"),
    )
    overview = [(_name(each), _build_history_verdict(each)) for each in histories]
    began = max(result.began_wall for each in histories for result in each.results)
    article = tag(
        "article",
        tag("p", f"Chaos Console {__version__} · {format_utc(began)}", class_="origin"),
        tag("h1", TITLE),
        tag("p", _METHOD),
        build_verdict(tone, verdict, *(tag("p", text) for text in caveats if text)),
        build_section("Tests", build_table((), overview, "runs")) if len(histories) > 1 else None,
        *(part for history in histories for part in _build_history(history)),
        *_build_appendix(histories),
        class_="sign-off",
    )
    for element in article.iter():
        element.text = element.text and hide_directories(element.text)
        element.tail = element.tail and hide_directories(element.tail)
    return article


def _list_untested(history: ResultHistory) -> list[str]:
    return [*history.unselected, *(each.name for each in history.scenarios if not each.last.status)]


def _summarize_history(history: ResultHistory, *, is_named: bool) -> Iterator[str]:
    """Yield a sentence or two on what failed, what changed, and what was not repeated after that."""
    sentences = []
    if failed := [each.name for each in history.scenarios if each.last.status is CheckStatus.FAIL]:
        sentences.append(f"{join_words(failed)} failed.")
    if fixed := [each.name for each in history.scenarios if each.has_turned_to_pass]:
        labels = list(dict.fromkeys(each.label.lower() for each in history.changes))
        change = f"a change to the {join_words(labels)}" if labels else "a rerun with no recorded change"
        sentences.append(f"{join_words(fixed)} failed at first, and passed after {change}.")
    if earlier := _list_unrepeated(history):
        sentences.append(f"{join_words(earlier)} did not run again.")
    if sentences:
        yield " ".join([f"{history.heading}:", *sentences] if is_named else sentences)


def _list_unrepeated(history: ResultHistory) -> list[str]:
    return [e.name for e in history.scenarios if e.last.status and e.attempts[-1].number < len(history.results)]


def _name(history: ResultHistory) -> str:
    return history.heading + (" (simulated)" if history.last.mode == Mode.SIMULATED else "")


def _build_history_verdict(history: ResultHistory) -> Element:
    label, _, reason = history.verdict.partition(": ")
    return tag("span", build_badge(label, history.status), f" {reason}")


def _build_history(history: ResultHistory) -> Iterator[Element | None]:
    is_series = len(history.results) > 1
    facts = [*list_setup(history.last)]
    for number, result in enumerate(history.results, 1):
        assert result.summary is not None
        data = "not checked" if result.summary.data.startswith("not checked") else result.summary.data
        run = f"{format_utc(result.began_wall)}: {result.summary.verdict}. Data: {data or 'not checked'}."
        facts.append((f"Run {number}" if is_series else "Run", run))
    yield tag("h2", _name(history))
    yield build_section("What was tested", build_facts(tuple(facts)))
    yield build_section("Results", _build_results(history), tag("small", _TERMS_BY_TASK[history.task]))
    yield build_section("What changed between the runs", _build_changes(history) if is_series else None)
    yield from (_build_scenario(each, history) for each in history.scenarios if each.last.status)
    unknowns = [tag("li", format_code(text)) for text in _list_unknowns(history)]
    unselected = [(name, describe_scenario(history.task, name)) for name in history.unselected]
    table = build_table((), unselected, "facts unselected")
    if table is not None:
        unknowns.append(tag("li", "These scenarios were not selected:", table))
    yield build_section("Not tested or inconclusive", tag("ul", *unknowns))


def _build_results(history: ResultHistory) -> Element | None:
    titles = history.count_titles
    rows: list[TableRow] = [
        (each.name, _build_verdicts(each), *each.list_cells(titles)) for each in history.scenarios if each.last.status
    ]
    head = ("scenario", "verdict", history.last.figure_title, *titles)
    return build_table([title.capitalize() for title in head], rows, "changes")


def _build_verdicts(scenario: ScenarioHistory) -> Element:
    parts = [part for _, _, row in scenario.attempts for part in (ARROW, build_badge(row.verdict, row.status))]
    return tag("span", *parts[1:])


def _build_changes(history: ResultHistory) -> Element:
    items = [
        tag(
            "li",
            tag("b", f"{each.label}, from run {each.number}: "),
            each.after,
            tag("small", f"Before: {each.before}"),
        )
        for each in history.changes
    ]
    if items:
        return tag("div", tag("ul", *items), tag("small", _UNSEEN_CHANGES))
    return tag("p", f"The recorded setup did not change. {_UNSEEN_CHANGES} The fixes that it advised are listed last.")


def _build_scenario(scenario: ScenarioHistory, history: ResultHistory) -> Element:
    is_series = len(history.results) > 1
    return tag(
        "section",
        tag("header", tag("b", scenario.name), _build_verdicts(scenario)),
        tag("p", describe_scenario(history.task, scenario.name)),
        tag(
            "div",
            *(_build_attempt(each, scenario, is_series=is_series) for each in scenario.attempts),
            class_="attempts",
        ),
        class_="scenario",
    )


def _build_attempt(attempt: Attempt, scenario: ScenarioHistory, *, is_series: bool) -> Element:
    number, result, row = attempt
    charts = [each.row.chart for each in scenario.attempts if each.row.chart]
    reasons = [] if row.summary is None else [row.summary.reason]
    if row.status is not CheckStatus.PASS and row.summary is not None:
        reasons += [each.why for each in row.summary.advice if each.why not in row.summary.reason]
    labeled = (("Target", row.target), (result.figure_title.capitalize(), row.figure), ("Clients", row.client_impact))
    facts = [f"{label}: {text}." for label, text in labeled if text]
    facts += [text for text in row.details if not _is_technical(text)]
    return tag(
        "div",
        tag("p", tag("b", f"Run {number}: {row.verdict}. " if is_series else ""), " ".join(reasons)),
        tag("small", " ".join(filter(None, facts))),
        draw_scenario_chart(row.chart, charts, is_app=result.task is Task.APP_TEST) if row.chart else None,
    )


def _is_technical(detail: str) -> bool:
    return "\n" in detail or bool(INLINE_COMMAND.search(detail)) or hide_directories(detail) != detail


def _list_unknowns(history: ResultHistory) -> Iterator[str]:
    for scenario in history.scenarios:
        row = scenario.last
        if row.status in (None, CheckStatus.UNKNOWN):
            reason = "the test ended before it" if row.summary is None else row.summary.reason
            yield f"{scenario.name} {'was inconclusive' if row.status else 'did not run'}: {reason}"
    if earlier := _list_unrepeated(history):
        yield f"Not repeated in the last run, so later changes could affect them: {join_words(earlier)}."
    assert history.last.summary is not None
    if history.last.summary.data.startswith("not checked"):
        yield "The data was not checked for lost or duplicated writes."
    yield "The results apply to this cluster and load. Other hardware, data sizes or traffic can give other times."


def _build_appendix(histories: Sequence[ResultHistory]) -> Iterator[Element | None]:
    sections = []
    shown_fixes = set[tuple[str, str]]()
    for history in histories:
        for number, result in enumerate(history.results, 1):
            title = _name(history) + (f", run {number}" if len(history.results) > 1 else "")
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
    steps = (step for step in result.summary.next_steps if "experiment compare" not in step)
    yield from (("Next", format_code(step)) for step in steps)
    for row in result.ranked_rows:
        details = [text for text in row.details if _is_technical(text) and not text.startswith("Log: ")]
        yield from ((row.name, tag("pre", text) if "\n" in text else format_code(text)) for text in details)
