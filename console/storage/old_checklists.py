"""Converts the results that versions 0.8 to 0.12 saved as display text. No other code parses that text."""

import re
from typing import Any

import msgspec

from console.model.checks import DATA_CHECK, RUN_CHECK, CheckResult, CheckStatus, Duration, merge_results
from console.model.result_summary import INLINE_COMMAND, ResultSummary
from console.model.results.checklist import SCRATCH_LAB, Checklist, ChecklistRow, ClientFigures, Skip, Tested
from console.model.results.scenario_text import SCENARIO_TEXTS
from console.model.results.verdict import judge
from console.model.session.tasks import Task
from console.util.structs import replace

_Json = dict[str, Any]
_NUMBER = r"\d+(?:\.\d+)?"
_UNPROVEN_PROBE = "No cluster outage interrupted the probe"
_KEY_BY_PRODUCT = {"PD": "pd", "TiKV": "store", "TiDB": "tidb", "TiProxy": "tiproxy"}


def convert_checklist(saved: _Json) -> Checklist:
    """Return a saved result in today's format. A test is judged again, and keeps its saved verdict as a fact.

    Raises:
        ValueError: It is not such a result.
    """
    try:
        return _convert(saved)
    except (AttributeError, LookupError, TypeError) as error:
        raise ValueError(f"it is not a saved result ({error})") from error


def _convert(saved: _Json) -> Checklist:
    notes = [note for note in saved.get("notes", ()) if note[0] != "Report"]
    known = {"rows": (), "summary": None, "notes": notes, "also_rerun": saved.get("at_risk", ())}
    result = msgspec.convert(saved | known | {"page": dict(saved.get("notes", ())).get("Report", "")}, Checklist)
    summary = _convert_summary(saved["summary"])
    rows = tuple(_convert_row(row, result, summary) for row in saved.get("rows", ()))
    result = replace(result, rows=rows, summary=summary)
    if not result.is_test:
        return result
    if result.task is Task.CLUSTER_TEST and not SCENARIO_TEXTS[result.task].keys() <= {row.name for row in rows}:
        rows = tuple(replace(row, skip=Skip.UNAVAILABLE) if row.skip is Skip.NOT_APPLICABLE else row for row in rows)
        result = replace(result, rows=rows)  # Only `--only` leaves out scenarios, so these were named.

    checks = [CheckResult("test-completed", CheckStatus.UNKNOWN, "The test stopped early.", label="stopped early")]
    has_stopped = "Stopped" in dict(result.facts) or (
        summary.status is CheckStatus.UNKNOWN and judge([result]).exit_code == 0
    )
    limit = re.search(rf"\(RTO ({_NUMBER})s\)", summary.reason)
    result = replace(
        result,
        checks=tuple(checks) if has_stopped else (),
        limit_s=result.limit_s or (float(limit[1]) if limit else None),
        tested=_convert_setup(result, str(saved.get("subject", ""))),
        setup=(*result.setup, *(note for note in result.notes if note[0] == "Assumes")),
    )
    verdict = judge([result])
    if verdict.status.label == summary.label:
        return result
    summary = replace(summary, status=verdict.status, reason=verdict.reason, own_label="")
    return replace(result, summary=summary, facts=(*result.facts, ("Saved as", saved["summary"]["verdict"])))


def _convert_summary(saved: _Json) -> ResultSummary:
    label, _, reason = saved["verdict"].partition(": ")
    if not label.isupper():
        label, reason = "", saved["verdict"]
    data = saved.get("data", "")
    if saved.get("data_label"):
        data = re.sub(r"^no writes lost \((.*)\)$", r"\1", data)
    steps = [step for step in saved.get("next_steps", ()) if "experiment compare" not in step]
    return msgspec.convert(
        saved | {"own_label": label, "reason": reason, "data": data, "next_steps": steps}, ResultSummary
    )


def _convert_row(saved: _Json, result: Checklist, overall: ResultSummary) -> ChecklistRow:
    summary = _convert_summary(saved.get("summary") or {"status": None, "verdict": ""})
    verdict = saved.get("verdict", "")
    cells = dict(saved.get("columns", ()))
    figure = saved.get("outage", "")
    seconds = saved.get("figure_s")
    details = saved.get("details", ())
    diagnostics = [text for text in details if "\n" in text or text.startswith("Log: ") or INLINE_COMMAND.search(text)]
    known = {
        "is_finished": bool(verdict),
        "skip": _find_skip(saved, summary.reason) if verdict == "SKIP" else None,
        "rollback": verdict.removeprefix("REVERT ") if verdict.startswith("REVERT ") else "COMPLETE",
        "figure": figure,
        "reason": summary.reason,
        "client_impact": summary.client_impact,
        "data": summary.data,
        "details": [text for text in details if text not in diagnostics],
        "diagnostics": diagnostics,
    }
    row = msgspec.convert(saved | known, ChecklistRow)
    figures = _convert_figures(cells, summary.client_impact)
    measured = None
    if seconds is not None:
        measured = Duration(float(seconds), None if figure.startswith(">") else float(seconds))
    is_located = result.task is Task.CLUSTER_TEST and row.name.startswith(("host-", "zone-"))
    return replace(
        row,
        checks=_complete_checks(row, saved.get("status"), overall),
        advice=summary.advice,
        measured=measured,
        figures=figures,
        extra_cells=tuple(cell for cell in cells.items() if not (figures and cell[0] in ("errors", "timeouts"))),
        location=row.target.replace(" ", "=", 1) if is_located else "",
        command_id=result.id if row.name == "maintenance" else "",  # Its arguments were not saved.
    )


def _find_skip(saved: _Json, reason: str) -> Skip:
    if reason.startswith(("Not applicable", "Requires a ", "requires a ")):
        return Skip.NOT_APPLICABLE
    return Skip.UNREACHED if saved.get("is_unreached") or "the test" in reason.lower() else Skip.UNAVAILABLE


def _complete_checks(row: ChecklistRow, status: str | None, overall: ResultSummary) -> tuple[CheckResult, ...]:
    """Add what a row's status rested on, if no saved check shows it."""
    if status is None:
        return row.checks
    checks = list(row.checks)
    if not checks and row.data.startswith(("consistency violated", "verify failed")):
        checks.append(CheckResult(DATA_CHECK, CheckStatus.FAIL, row.reason))
    if not checks or merge_results(checks).status != status:
        checks.append(CheckResult(RUN_CHECK, CheckStatus(status), row.reason))
    if any(step.startswith(_UNPROVEN_PROBE) for step in overall.next_steps):
        checks.append(CheckResult("probe-uses-cluster", CheckStatus.UNKNOWN, f"{_UNPROVEN_PROBE}."))
    return tuple(checks)


def _convert_figures(cells: dict[str, str], client_impact: str) -> ClientFigures | None:
    if "errors" not in cells:
        return None
    if match := re.search(rf"stalled ([>≤]?)({_NUMBER})s", client_impact.partition("; after the revert")[0]):
        seconds = float(match[2])
        stall = Duration(0.0 if match[1] == "≤" else seconds, None if match[1] == ">" else seconds)
    else:  # A hung request was named instead of a shorter stall.
        stall = Duration(0.0, None if "hung" in client_impact or "stayed down" in client_impact else 0.0)
    errors, timeouts = (int(re.sub(r"\D", "", cells.get(title, "")) or 0) for title in ("errors", "timeouts"))
    return ClientFigures(
        stall=stall,
        errors=errors,
        timeouts=timeouts if "timeouts" in cells else None,
        is_count_partial=not cells["errors"][:1].isdecimal(),
    )


def _convert_setup(result: Checklist, subject: str) -> Tested:
    """Return what was tested. Before 0.12, only the cluster's name and the assumed timeout were saved."""
    cluster = SCRATCH_LAB if re.fullmatch(r"scratch-[0-9a-f]{6}", result.project) else result.project
    timeout = re.search(rf"time out after ({_NUMBER})s", dict(result.notes).get("Assumes", ""))
    setup = dict(result.setup) if result.objective else {}
    settings = {}
    if check := re.match(r"HAProxy with (HTTP|TCP)", setup.get("Proxy", "")):
        settings["proxy.health-check"] = check[1].lower()
    if "App" in setup:
        settings["app.command"] = setup["App"]
    servers = re.findall(r"(\d+) (PD|TiKV|TiDB|TiProxy)\b ?([^\s,;]*)", setup.get("Cluster", ""))
    for product, role in _KEY_BY_PRODUCT.items():
        if counted := [(int(count), version) for count, name, version in servers if name == product]:
            settings[f"{role}.count"] = str(sum(count for count, _ in counted))
            if all(version for _, version in counted):
                settings[f"{role}.version"] = ", ".join(sorted(version for _, version in counted))
    workload = setup.get("Workload") or setup.get("Requests", "")
    return Tested(
        cluster=cluster,
        app=subject if result.task is Task.APP_TEST else "",
        workload=re.sub(r", (over SQL.*|on dedicated RawKV keys|up to \d+ per second)$", "", workload),
        client_timeout_s=float(timeout[1]) if timeout else None,
        settings=tuple(settings.items()),
    )
