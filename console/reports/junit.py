"""Writes results as JUnit XML: a suite for each run, with a test for its verdict, each criterion and each gate."""

from __future__ import annotations

import time
from collections.abc import Sequence
from xml.etree.ElementTree import Element, indent, tostring

from console.model.exit_codes import ExitCode
from console.storage.runs import StoredRun

from .campaign_report import get_exit_code
from .markup import build_element as tag
from .results import Results, RunCheck, list_criteria, list_mandatory_gates


def build_junit(results: Results) -> str:
    """Return the file. It has a failure or an error whenever the exit code of the runs is not 0."""
    suites = [_build_run_suite(name, run) for name, run in results.runs]
    for name, reason in results.left_out:
        suites.append(_build_suite(name, [_build_case(name, "verdict", tag("skipped", message=reason))]))
    if results.problem:
        problem = _build_problem(results.problem_code, results.problem)
        suites.append(_build_suite(results.title, [_build_case(results.title, "runs to its end", problem)]))
    totals = {key: sum(int(suite.attrib[key]) for suite in suites) for key in ("tests", "failures", "errors")}
    root = tag("testsuites", *suites, name=results.title, **totals)
    indent(root)
    return f'<?xml version="1.0" encoding="UTF-8"?>\n{tostring(root, encoding="unicode")}\n'


def _build_run_suite(name: str, run: StoredRun) -> Element:
    seconds = run.ended_wall - run.began_wall
    verdict = ". ".join(filter(None, (f"{run.status}, rollback {run.rollback}: {run.why}", run.outage)))
    timeline = [f"{m['t']:7.1f} s  {m['what']:<14} {m['said']}" for m in run.facts.get("timeline", ())]
    output = tag("system-out", "\n".join([verdict, *timeline]))
    cases = [
        _build_case(name, "verdict", _build_problem(get_exit_code(run), verdict), output, seconds=seconds),
        *(_build_check_case(name, check) for check in (*list_criteria(run), *list_mandatory_gates(run))),
    ]
    began = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(run.began_wall))
    suite = _build_suite(name, cases, time=f"{seconds:.3f}", timestamp=began)
    values = {"run": run.id, "mode": run.mode, "project": run.project, "outage_s": run.outage_s}
    suite.insert(0, tag("properties", *(tag("property", name=k, value=v) for k, v in values.items() if v is not None)))
    return suite


def _build_suite(name: str, cases: Sequence[Element], **attributes: str) -> Element:
    kinds = {"failures": "failure", "errors": "error", "skipped": "skipped"}
    counts = {key: sum(case.find(kind) is not None for case in cases) for key, kind in kinds.items()}
    return tag("testsuite", *cases, name=name, tests=len(cases), **counts, **attributes)


def _build_case(suite: str, name: str, *content: Element | None, seconds: float = 0.0) -> Element:
    return tag("testcase", *content, classname=suite, name=name, time=f"{seconds:.3f}")


def _build_check_case(suite: str, check: RunCheck) -> Element:
    if check.passed is None:
        return _build_case(suite, check.name, tag("skipped", message=check.measured))
    failure = None if check.passed else _build_problem(ExitCode.CHECK_FAILED, check.measured)
    return _build_case(suite, check.name, failure, tag("system-out", check.measured))


def _build_problem(code: int, message: str) -> Element | None:
    """Return a failure for what was tested and did not hold, and an error for what could not be tested."""
    if code == ExitCode.OK:
        return None
    return tag("failure" if code == ExitCode.CHECK_FAILED else "error", message, message=message, type=f"exit {code:d}")
