"""Verifies the state after a run: cluster health, fault leftovers, error logs and the run's own files."""

import asyncio
import datetime
import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from console.faults.lab import Lab
from console.faults.platform import get_platform
from console.model.checks import CheckResult, CheckStatus
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.health.component_health import ComponentHealth, Condition, evaluate_components
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.storage import Database, started_runs
from console.storage.audit_log import audit
from console.storage.audit_log.audit_rows import list_action_rows
from console.storage.journal import Journal
from console.storage.runs import StoredRun
from console.storage.started_runs import BegunRun
from console.util.input import caps, json_text, text_file
from console.util.safe_output import clean_line

REPORT_FILES = ("report.md", "report.json", "behaviour.jsonl", "recovery.json", "plot.svg")
UNHEALTHY_PEERS = ("miss-peer", "down-peer", "offline-peer")
LOG_LINES = 4000
_FAR_FUTURE = 1e12  # A Unix time that stands in for the end of a run that never finished.
MAX_SKEW_S = 5.0  # With more clock skew, log lines cannot be dated reliably.
_ERROR_LINE = re.compile(r"^\[(\d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d{3} [+-]\d\d:\d\d)\] \[(ERROR|FATAL|PANIC)\]")
_PANIC_LINE = re.compile(r"^(panic:|fatal error:|thread '.*' panicked)")


# Run records


async def check_evidence(db: Database, run: StoredRun | None, begin: BegunRun | None) -> list[CheckResult]:
    """Check a run's journal, files, database row and audit log. No cluster is needed."""
    results = [await _check_journal(db, run, begin)]
    if run is None:
        reason = f"the run is {begin.status}: {begin.why}" if begin is not None else "unknown run"
        return [*results, CheckResult("files", CheckStatus.UNKNOWN, f"{reason}; no files were written")]
    results.append(await asyncio.to_thread(_check_files, run))
    results.append(await asyncio.to_thread(_check_consistency, run))
    results.append(await _check_audit_log(db, run))
    return results


async def _check_audit_log(db: Database, run: StoredRun) -> CheckResult:
    rows = await list_action_rows(db, "run", text=run.id)
    damage = (await audit.verify(db)).fault
    run_entries = [json.loads(row.data) for row in rows]
    own_entries = [entry for entry in run_entries if entry.get("id") == run.id]
    agrees = bool(own_entries) and own_entries[-1].get("status") == run.status
    if damage:
        message = damage
    elif agrees:
        message = "the log is intact and contains this run and its status"
    else:
        message = "this run is missing from the log"
    return CheckResult("audit log", CheckStatus.from_condition(damage is None and agrees), message)


async def _check_journal(db: Database, run: StoredRun | None, begin: BegunRun | None) -> CheckResult:
    if begin is None:
        return CheckResult("injections", CheckStatus.UNKNOWN, "the run is too old to be linked to its injections")
    ended_wall = run.ended_wall if run is not None else _FAR_FUTURE
    injections = await started_runs.list_injections(db, begin, ended_wall)
    live = [i for i in injections if i.state.live]
    if live:
        still_live = ", ".join(f"{i.id} {i.kind} on {i.component} is {i.state.label}" for i in live)
        return CheckResult("injections", CheckStatus.FAIL, f"{still_live}; run `chaos-console revert`")
    return CheckResult("injections", CheckStatus.PASS, f"{len(injections)} in the journal for this run, none active")


def _check_files(run: StoredRun) -> CheckResult:
    folder = Path(run.folder)
    missing = [name for name in REPORT_FILES if not (folder / name).is_file() or not (folder / name).stat().st_size]
    if missing:
        return CheckResult("files", CheckStatus.FAIL, f"missing or empty in {folder}: {', '.join(missing)}")
    return CheckResult("files", CheckStatus.PASS, f"{len(REPORT_FILES)} in {folder}")


def _check_consistency(run: StoredRun) -> CheckResult:
    """Check that `report.json`, `report.md` and the database row agree."""
    try:
        written_report = text_file.read_file(Path(run.folder) / "report.json", caps.OWN_FILE)
        data = json_text.decode_json(written_report, caps.OWN_FILE)
        text = text_file.read_file(Path(run.folder) / "report.md", caps.OWN_FILE).decode()
    except (OSError, ValueError) as error:
        return CheckResult("report", CheckStatus.FAIL, f"failed to read: {clean_line(error, 200)}")
    # Round-trip both through JSON, because a non-JSON value such as a date may be a string in only one of them.
    if json.loads(json.dumps(data, default=str)) != json.loads(json.dumps(run.journal, default=str)):
        return CheckResult("report", CheckStatus.FAIL, "report.json differs from the journal in the database")
    own_data = data["chaos-console"]
    if (own_data["id"], own_data["status"], own_data["rollback"]) != (run.id, run.status, run.rollback):
        return CheckResult("report", CheckStatus.FAIL, "the journal and the database row have different statuses")
    if f"{run.status}**" not in text or f"`{run.id}`" not in text:
        return CheckResult("report", CheckStatus.FAIL, "report.md has a different run ID or status")
    return CheckResult("report", CheckStatus.PASS, "report.json, report.md and the database agree")


# Cluster health


def check_cluster(cluster: Cluster) -> list[CheckResult]:
    """Check the health of every server and of the regions."""
    results: list[CheckResult] = []
    for role in SERVER_ROLES:
        results.extend(_check_component(health) for health in evaluate_components(cluster, role))
    results.append(_check_regions(cluster))
    return results


def _check_component(health: ComponentHealth) -> CheckResult:
    is_known = health.condition is not Condition.UNKNOWN
    status = CheckStatus.from_condition(health.well) if is_known else CheckStatus.UNKNOWN
    return CheckResult(health.name, status, f"{health.role.traits.title}, {health.why}")


def _check_regions(cluster: Cluster) -> CheckResult:
    if cluster.regions.total is None:
        return CheckResult("regions", CheckStatus.UNKNOWN, "not reported by PD")
    problems = []
    for state, count in sorted(cluster.regions.counts.items()):
        if state in UNHEALTHY_PEERS and count:
            problems.append(f"{count} {state}")
    detail = ", ".join(problems) or "no missing, down or offline peer"
    return CheckResult("regions", CheckStatus.from_condition(not problems), f"{cluster.regions.total}: {detail}")


# Leftovers and logs


async def check_traces(db: Database, lab: Lab) -> CheckResult:
    """Check for console-created resources that belong to no active injection. Raises PlatformError."""
    live = await Journal(db, lab.id).list_live()
    targets: set[str] = set()
    for injection in live:
        targets.update(target.container_id for target in injection.targets)
    leftovers = await get_platform(lab).find_orphans(lab, {i.id for i in live}, targets)
    return CheckResult(
        "traces",
        CheckStatus.from_condition(not leftovers),
        "; ".join(str(leftover) for leftover, _ in leftovers) or "no leftovers of this console's faults",
    )


async def check_logs(lab: Lab, began_wall: float, ended_wall: float, now_wall: float) -> list[CheckResult]:
    """Check every component's log for ERROR and FATAL lines since the run began.

    Errors during the run are expected, but later ones fail the check. Raises PlatformError.
    """
    for machine in await lab.list_machines():
        skew = None if machine.clock is None else machine.clock - now_wall
        if skew is None or abs(skew) > MAX_SKEW_S:
            amount = "is unknown" if skew is None else f"is {skew:+.0f}s"
            return [
                CheckResult(
                    "logs", CheckStatus.UNKNOWN, f"clock skew on {machine.name} {amount}, so log lines cannot be dated"
                )
            ]
    instances = [instance for instance in await lab.list_instances() if instance.role is not Role.OTHER]
    return list(await asyncio.gather(*(_check_log(lab, instance, began_wall, ended_wall) for instance in instances)))


async def _check_log(lab: Lab, instance: InstanceFacts, began_wall: float, ended_wall: float) -> CheckResult:
    name = f"log of {instance.service}"
    try:
        text = await lab.read_log_tail(instance.id, LOG_LINES)
    except PlatformError as error:
        return CheckResult(name, CheckStatus.UNKNOWN, clean_line(error, 200))
    during, after = find_errors(text.splitlines(), began_wall, ended_wall)
    during_text = f"{len(during)} error line(s) during the run"
    if during:
        during_text += f", first: {_shorten_line(during[0])}"
    if after:
        return CheckResult(
            name,
            CheckStatus.FAIL,
            f"{len(after)} error line(s) after the run, first: {_shorten_line(after[0])}; {during_text}",
        )
    return CheckResult(name, CheckStatus.PASS, f"no errors after the run; {during_text}")


def find_errors(lines: Sequence[str], began_wall: float, ended_wall: float) -> tuple[list[str], list[str]]:
    """Return the error lines logged between two Unix times, and those logged afterward.

    A panic line has no timestamp, so it inherits the previous line's.
    """
    during: list[str] = []
    after: list[str] = []
    logged_at = 0.0
    for line in lines:
        logged_at = _parse_time(line, default=logged_at)
        is_error = _ERROR_LINE.match(line) or _PANIC_LINE.match(line)
        if not is_error or logged_at < began_wall:
            continue
        if logged_at > ended_wall:
            after.append(line)
        else:
            during.append(line)
    return during, after


def _parse_time(line: str, default: float) -> float:
    """Return the Unix time of a log line that starts like `[2026/01/31 12:00:00.000 +00:00]`, or else `default`."""
    try:
        return datetime.datetime.strptime(line[1:31], "%Y/%m/%d %H:%M:%S.%f %z").timestamp()
    except ValueError:
        return default


def _shorten_line(line: str) -> str:
    return clean_line(line, 160)


def to_data(lines: Sequence[CheckResult]) -> list[dict[str, Any]]:
    passed = {CheckStatus.PASS: True, CheckStatus.FAIL: False, CheckStatus.UNKNOWN: None}
    return [{"check": each.name, "passed": passed[each.status], "said": each.explanation} for each in lines]
