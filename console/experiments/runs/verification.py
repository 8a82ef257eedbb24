"""Verifies the state after a run: cluster health, fault leftovers, error logs and the run's own files."""

from __future__ import annotations

import asyncio
import datetime
import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from msgspec import Struct

from console.boundary import caps, json_text, text_file
from console.faults.lab import Lab
from console.faults.platform import get_platform
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.health.component_health import ComponentHealth, Condition, evaluate_components
from console.model.platform import PlatformError
from console.observe.instance_facts import InstanceFacts
from console.storage import Database, audit, started_runs
from console.storage.journal import Journal
from console.storage.runs import StoredRun
from console.storage.started_runs import BegunRun
from console.util.safe_output import clean_line

REPORT_FILES = ("report.md", "report.json", "behaviour.jsonl", "recovery.json", "plot.svg")
UNHEALTHY_PEERS = ("miss-peer", "down-peer", "offline-peer")
LOG_LINES = 4000
MAX_SKEW_S = 5.0  # With more clock skew, log lines cannot be dated reliably.
_ERROR_LINE = re.compile(r"^\[(\d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d{3} [+-]\d\d:\d\d)\] \[(ERROR|FATAL|PANIC)\]")
_PANIC_LINE = re.compile(r"^(panic:|fatal error:|thread '.*' panicked)")


class CheckResult(Struct, frozen=True):
    """The result of one check."""

    name: str
    passed: bool | None  # None if the check could not run. `message` gives the reason.
    message: str


# Run records


async def check_evidence(db: Database, run: StoredRun | None, begin: BegunRun | None) -> list[CheckResult]:
    """Check a run's journal, files, database row and audit log. No cluster is needed."""
    lines = [await _check_journal(db, run, begin)]
    if run is None:
        reason = f"the run is {begin.status}: {begin.why}" if begin is not None else "unknown run"
        return [*lines, CheckResult("files", None, f"{reason}; no files were written")]
    lines.append(await asyncio.to_thread(_check_files, run))
    lines.append(await asyncio.to_thread(_check_consistency, run))
    rows = await audit.read_rows(db)
    broken = (await audit.verify(db)).fault
    run_rows = [r for r in rows if r.action == "run" and json.loads(r.data).get("id") == run.id]
    agrees = bool(run_rows) and json.loads(run_rows[-1].data).get("status") == run.status
    message = broken or (
        "the log is intact and contains this run and its status" if agrees else "this run is missing from the log"
    )
    return [*lines, CheckResult("audit log", broken is None and agrees, message)]


async def _check_journal(db: Database, run: StoredRun | None, begin: BegunRun | None) -> CheckResult:
    if begin is None:
        return CheckResult("injections", None, "the run is too old to be linked to its injections")
    injections = await started_runs.list_injections(db, begin, run.ended_wall if run is not None else 1e12)
    live = [i for i in injections if i.state.live]
    if live:
        still_live = ", ".join(f"{i.id} {i.kind} on {i.component} is {i.state.label}" for i in live)
        return CheckResult("injections", passed=False, message=f"{still_live}; run `chaos-console revert`")
    return CheckResult("injections", passed=True, message=f"{len(injections)} in the journal for this run, none active")


def _check_files(run: StoredRun) -> CheckResult:
    folder = Path(run.folder)
    missing = [name for name in REPORT_FILES if not (folder / name).is_file() or not (folder / name).stat().st_size]
    if missing:
        return CheckResult("files", passed=False, message=f"missing or empty in {folder}: {', '.join(missing)}")
    return CheckResult("files", passed=True, message=f"{len(REPORT_FILES)} in {folder}")


def _check_consistency(run: StoredRun) -> CheckResult:
    """Check that `report.json`, `report.md` and the database row agree."""
    try:
        written_report = text_file.read_file(Path(run.folder) / "report.json", caps.OWN_FILE)
        data = json_text.decode_json(written_report, caps.OWN_FILE)
        text = text_file.read_file(Path(run.folder) / "report.md", caps.OWN_FILE).decode()
    except (OSError, ValueError) as error:
        return CheckResult("report", passed=False, message=f"failed to read: {clean_line(error, 200)}")
    # Round-trip both through JSON, because a non-JSON value such as a date may be a string in only one of them.
    if json.loads(json.dumps(data, default=str)) != json.loads(json.dumps(run.journal, default=str)):
        return CheckResult("report", passed=False, message="report.json differs from the journal in the database")
    own_data = data["chaos-console"]
    if (own_data["id"], own_data["status"], own_data["rollback"]) != (run.id, run.status, run.rollback):
        return CheckResult("report", passed=False, message="the journal and the database row have different statuses")
    if f"{run.status}**" not in text or f"`{run.id}`" not in text:
        return CheckResult("report", passed=False, message="report.md has a different run ID or status")
    return CheckResult("report", passed=True, message="report.json, report.md and the database agree")


# Cluster health


def check_cluster(cluster: Cluster) -> list[CheckResult]:
    """Check the health of every server and of the regions."""
    lines = [_check_component(h) for role in SERVER_ROLES for h in evaluate_components(cluster, role)]
    if cluster.regions.total is None:
        return [*lines, CheckResult("regions", None, "not reported by PD")]
    unhealthy_counts = {k: n for k, n in cluster.regions.counts.items() if k in UNHEALTHY_PEERS and n}
    sick_peers = (
        ", ".join(f"{n} {k}" for k, n in sorted(unhealthy_counts.items())) or "no missing, down or offline peer"
    )
    return [*lines, CheckResult("regions", not unhealthy_counts, f"{cluster.regions.total}: {sick_peers}")]


def _check_component(h: ComponentHealth) -> CheckResult:
    return CheckResult(h.name, None if h.condition is Condition.UNKNOWN else h.well, f"{h.role.traits.title}, {h.why}")


# Leftovers and logs


async def check_traces(db: Database, lab: Lab) -> CheckResult:
    """Check for console-created resources that belong to no active injection. Raises PlatformError."""
    live = await Journal(db, lab.id).list_live()
    targets = {t.container_id for i in live for t in i.targets}
    leftovers = await get_platform(lab).find_orphans(lab, {i.id for i in live}, targets)
    return CheckResult(
        "traces",
        not leftovers,
        "; ".join(str(o) for o, _ in leftovers) or "no leftovers of this console's faults",
    )


async def check_logs(lab: Lab, began_wall: float, ended_wall: float, now_wall: float) -> list[CheckResult]:
    """Check every component's log for ERROR and FATAL lines since the run began.

    Errors during the run are expected, but later ones fail the check. Raises PlatformError.
    """
    for machine in await lab.list_machines():
        skew = None if machine.clock is None else machine.clock - now_wall
        if skew is None or abs(skew) > MAX_SKEW_S:
            off = "is unknown" if skew is None else f"is {skew:+.0f}s"
            return [CheckResult("logs", None, f"clock skew on {machine.name} {off}, so log lines cannot be dated")]
    instances = [c for c in await lab.list_instances() if c.role is not Role.OTHER]
    return list(await asyncio.gather(*(_check_log(lab, box, began_wall, ended_wall) for box in instances)))


async def _check_log(lab: Lab, instance: InstanceFacts, began_wall: float, ended_wall: float) -> CheckResult:
    name = f"log of {instance.service}"
    try:
        text = await lab.read_log_tail(instance.id, LOG_LINES)
    except PlatformError as error:
        return CheckResult(name, None, clean_line(error, 200))
    during, after = find_errors(text.splitlines(), began_wall, ended_wall)
    meanwhile = f"{len(during)} error line(s) during the run" + (
        f", first: {_shorten_line(during[0])}" if during else ""
    )
    if after:
        return CheckResult(
            name,
            passed=False,
            message=f"{len(after)} error line(s) after the run, first: {_shorten_line(after[0])}; {meanwhile}",
        )
    return CheckResult(name, passed=True, message=f"no errors after the run; {meanwhile}")


def find_errors(lines: Sequence[str], began_wall: float, ended_wall: float) -> tuple[list[str], list[str]]:
    """Return the error lines logged between two Unix times, and those logged afterward.

    A panic line has no timestamp, so it inherits the previous line's.
    """
    errors_during_run = list[str]()
    after = list[str]()
    at = 0.0
    for line in lines:
        stamp = _ERROR_LINE.match(line)
        at = _parse_time(line, at)
        if (stamp or _PANIC_LINE.match(line)) and at >= began_wall:
            (after if at > ended_wall else errors_during_run).append(line)
    return errors_during_run, after


def _parse_time(line: str, before: float) -> float:
    try:
        return datetime.datetime.strptime(line[1:31], "%Y/%m/%d %H:%M:%S.%f %z").timestamp()
    except ValueError:
        return before


def _shorten_line(line: str) -> str:
    return clean_line(line, 160)


def to_data(lines: Sequence[CheckResult]) -> list[dict[str, Any]]:
    """Convert the results to JSON-serializable data."""
    return [{"check": x.name, "passed": x.passed, "said": x.message} for x in lines]
