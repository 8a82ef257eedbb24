"""Collects the results of a command that runs experiments, and exports them as JUnit XML with one suite per run."""

import time
from collections import Counter
from collections.abc import Sequence
from xml.etree.ElementTree import Element, indent, tostring

from msgspec import Struct, field

from console.model.checks import choose_exit_code as choose_check_code
from console.model.checks import merge_results
from console.model.exit_codes import ExitCode
from console.model.experiment import is_waived
from console.model.results.campaign import CampaignState
from console.model.results.checklist import Checklist, Skip
from console.model.results.verdict import judge
from console.model.session.tasks import Task
from console.storage.runs import StoredRun

from .campaign_report import CampaignRecord, choose_exit_code, get_exit_code
from .markup import OwnText
from .markup import build_element as tag


class RunCheck(Struct, frozen=True):
    """A criterion or a mandatory gate of a run."""

    name: str
    measured: str
    passed: bool | None  # None if it could not be evaluated


class Results(Struct):
    """The runs and reports that one command produced.

    A command adds to it with `add_run` or `add_campaign`, and then passes it to `build_junit` or `build_page`. `runs`
    holds (name, run) pairs, and `left_out` holds (name, reason) pairs for items without a result.
    """

    title: str
    runs: list[tuple[str, StoredRun]] = field(default_factory=list)
    left_out: list[tuple[str, str]] = field(default_factory=list)
    campaign: CampaignRecord | None = None
    document: Checklist | None = None  # heads the HTML page
    problem: str = ""  # why the command did not finish; `problem_code` is its exit code
    problem_code: int = ExitCode.NOT_RUN
    _names: Counter[str] = field(default_factory=Counter)

    def add_run(self, run: StoredRun, name: str = "") -> None:
        """Add a run. `name` defaults to the experiment title."""
        self.runs.append((self._number_name(name or run.experiment), run))

    def add_campaign(self, record: CampaignRecord) -> None:
        """Add each campaign item's last attempt, and any earlier attempt whose rollback is not COMPLETE."""
        campaign = record.campaign
        latest = record.latest
        self.title = campaign.title
        self.campaign = record
        for item in record.items:
            run = record.find_run(item)
            is_latest = item in latest
            if run is not None:
                if is_latest or get_exit_code(run) == ExitCode.ROLLBACK:
                    self.add_run(run, item.label)
            elif is_latest:
                reason = ": ".join(filter(None, (item.state.label, item.reason)))
                self.left_out.append((self._number_name(item.label), reason))
        if campaign.state is not CampaignState.DONE:
            self.problem = ": ".join(filter(None, (f"campaign {campaign.state.label}", campaign.reason)))
            self.problem_code = choose_exit_code(record)

    def _number_name(self, name: str) -> str:
        """Return a unique name by numbering duplicates, because CI systems merge tests with the same name."""
        self._names[name] += 1
        return name if self._names[name] == 1 else f"{name} ({self._names[name]})"


def list_criteria(run: StoredRun) -> list[RunCheck]:
    return [RunCheck(OwnText(c["criterion"]), c["actual"], c["passed"]) for c in run.facts.get("criteria", ())]


def list_mandatory_gates(run: StoredRun) -> list[RunCheck]:
    """Return the mandatory gates, which determine whether a run is valid."""
    return [RunCheck(g["gate"], g["said"], g["passed"]) for g in run.facts.get("gates", ()) if g["mandatory"]]


def build_junit(results: Results) -> str:
    """Return the JUnit XML document. It contains a failure or error whenever the exit code is nonzero."""
    suites = [_build_run_suite(name, run) for name, run in results.runs]
    if results.document is not None and results.document.task is Task.CLUSTER_TEST:  # It stores no runs.
        suites.append(_build_test_suite(results.title, results.document))
    for name, reason in results.left_out:
        suites.append(build_suite(name, [build_case(name, "verdict", tag("skipped", message=reason))]))
    if results.problem:
        problem = build_problem(results.problem_code, results.problem)
        suites.append(build_suite(results.title, [build_case(results.title, "runs to completion", problem)]))

    totals = {}
    for key in ("tests", "failures", "errors", "skipped"):
        totals[key] = sum(int(suite.attrib[key]) for suite in suites)
    root = tag("testsuites", *suites, name=results.title, **totals, time=_sum_times(suites))
    indent(root)
    return f'<?xml version="1.0" encoding="UTF-8"?>\n{tostring(root, encoding="unicode")}\n'


def _build_test_suite(title: str, test: Checklist) -> Element:
    cases = []
    for row in test.rows:
        decisive = merge_results(row.checks)
        impact = "" if row.figures is None else f"Clients: {row.client_impact}."
        sentences = (row.reason, *(each.why for each in row.advice), *row.details, impact, decisive.next_step)
        message = " ".join(filter(None, sentences))
        outcome = build_problem(choose_check_code(decisive.status, [row.rollback]), message)
        if row.skip in (Skip.NOT_APPLICABLE, Skip.UNREACHED):
            outcome = tag("skipped", message=message)
        cases.append(build_case(title, row.name, outcome, tag("system-out", message), seconds=row.duration_s or 0.0))

    verdict = judge([test])
    message = " ".join([verdict.headline, *(check.explanation for check in test.checks)])
    cases.append(build_case(title, "verdict", build_problem(verdict.exit_code, message), tag("system-out", message)))
    suite = build_suite(title, cases, test.began_wall)
    notes = [f"{label}: {text}" for label, text in (("Mode", test.mode), *test.setup, *test.facts) if label and text]
    suite.append(tag("system-out", "\n".join(notes)))
    return suite


def _build_run_suite(name: str, run: StoredRun) -> Element:
    seconds = run.ended_wall - run.began_wall
    verdict = ". ".join(filter(None, (f"{run.status}, rollback {run.rollback}: {run.why}", run.outage)))
    timeline = [f"{m['t']:7.1f}s  {m['what']:<14} {m['said']}" for m in run.facts.get("timeline", ())]
    output = tag("system-out", "\n".join([verdict, *timeline]))
    cases = [
        build_case(name, "verdict", build_problem(get_exit_code(run), verdict), output, seconds=seconds),
        *(_build_check_case(name, check) for check in (*list_criteria(run), *list_mandatory_gates(run))),
    ]
    suite = build_suite(name, cases, run.began_wall)
    suite.insert(0, _build_properties(run))
    return suite


def _build_properties(run: StoredRun) -> Element:
    values = {"run": run.id, "mode": run.mode, "project": run.project, "outage_s": run.outage_s}
    if check := run.facts.get("consistency"):
        values |= {f"consistency_{name}": check[name] for name in ("verdict", "checked", "unknown", "not_done")}
    properties = [tag("property", name=name, value=value) for name, value in values.items() if value is not None]
    return tag("properties", *properties)


def build_suite(name: str, cases: Sequence[Element], began_wall: float | None = None) -> Element:
    """Return a JUnit suite with the outcomes and total time of its cases. `began_wall` defaults to now."""
    counts = {}
    for attribute, child_tag in (("failures", "failure"), ("errors", "error"), ("skipped", "skipped")):
        counts[attribute] = sum(case.find(child_tag) is not None for case in cases)
    began = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(began_wall))
    return tag("testsuite", *cases, name=name, tests=len(cases), **counts, time=_sum_times(cases), timestamp=began)


def _sum_times(elements: Sequence[Element]) -> str:
    seconds = sum(float(element.attrib["time"]) for element in elements)
    return f"{seconds:.3f}"


def build_case(suite: str, name: str, *content: Element | None, seconds: float = 0.0) -> Element:
    """Return a JUnit case. It passes unless the content includes a problem."""
    return tag("testcase", *content, classname=suite, name=name, time=f"{seconds:.3f}")


def _build_check_case(suite: str, check: RunCheck) -> Element:
    if check.passed is None or is_waived(check.passed, check.measured):
        return build_case(suite, check.name, tag("skipped", message=check.measured))
    failure = None if check.passed else build_problem(ExitCode.CHECK_FAILED, check.measured)
    return build_case(suite, check.name, failure, tag("system-out", check.measured))


def build_problem(code: int, message: str) -> Element | None:
    """Return a JUnit `failure` for a failed check, an `error` for any other problem, or None on success."""
    if code == ExitCode.OK:
        return None
    name = "failure" if code == ExitCode.CHECK_FAILED else "error"
    return tag(name, message, message=message, type=f"exit {code:d}")
