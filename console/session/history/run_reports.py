"""Lists, reads and compares stored runs for the reports screen.

The report modules are imported on first use, to keep session startup fast.
"""

import asyncio
from pathlib import Path

from console.model.results.checklist import Checklist
from console.model.session.listed_rows import Comparison, ReportEntry
from console.model.session.session_api import UnavailableError
from console.model.session.tasks import Task
from console.storage import Database, StorageError, runs
from console.util.markdown import build_list, render_page
from console.util.safe_output import clean_line
lazy from console.reports.campaign_report import build_report, load_campaign_record
lazy from console.reports.run_comparison import build_entry, compare_runs
lazy from console.reports.run_result import build_run_result
lazy from console.storage import campaigns, started_runs
lazy from console.storage.campaigns import StoredCampaign
lazy from console.storage.checklists import list_checklist_files, read_checklist
lazy from console.storage.saved_runs import read_saved_run
lazy from console.storage.started_runs import BegunRun
lazy from console.util.input.text_file import has_file

MAX_LINES = 2000
MAX_RUNS = 500


class Reports:
    """Implements `ReportsApi` using the database. Without a database, there are no reports."""

    def __init__(self, db: Database | None = None) -> None:
        self._db = db
        self._tests: dict[Path, Checklist] = {}  # Stored tests never change, so each is read once.

    async def list_tests(self) -> tuple[Checklist, ...]:
        """Return the stored tests, newest first."""
        return () if self._db is None else await asyncio.to_thread(self._read_tests, self._db.path.parent)

    def _read_tests(self, home: Path) -> tuple[Checklist, ...]:
        self._tests = {path: self._tests.get(path) or read_checklist(path) for path in list_checklist_files(home)}
        return tuple(self._tests.values())

    async def list_runs(self) -> tuple[ReportEntry, ...]:
        """Return the runs, newest first. Raises UnavailableError."""
        if self._db is None:
            raise UnavailableError("a recording has no reports")
        try:
            entries = [build_entry(r) for r in await runs.list_newest_runs(self._db, MAX_RUNS)]
            entries += [_build_begun_entry(r) for r in await started_runs.list_unfinished_runs(self._db)]
            entries += [_build_campaign_entry(c) for c in await campaigns.list_campaigns(self._db)]
        except StorageError as error:
            raise UnavailableError(str(error)) from error
        return tuple(sorted(entries, key=lambda e: -e.began_wall)[:MAX_RUNS])

    async def read_result(self, run: str) -> Checklist | None:
        """Return the result of a finished run, or None for any other entry. Raises UnavailableError."""
        try:
            stored_run = None if self._db is None else await runs.find_run(self._db, run)
        except StorageError as error:
            raise UnavailableError(str(error)) from error
        return None if stored_run is None else build_run_result(stored_run)

    async def read_report(self, run: str) -> tuple[str, ...]:
        """Return the sanitized Markdown lines of a run or campaign report, or a line that explains the error."""
        if self._db is None:
            return ("a recording has no reports",)

        try:
            stored_run = await runs.find_run(self._db, run)
            if stored_run is None:
                return await self._describe_unfinished(self._db, run)
        except StorageError as error:
            return (str(error),)
        path = Path(stored_run.folder) / "report.md"
        try:
            report_text = await asyncio.to_thread(path.read_text, encoding="utf-8", errors="replace")
        except OSError as error:
            return (f"failed to read report {path}: {error.strerror or error}",)
        return _clean_lines(report_text)

    async def _describe_unfinished(self, db: Database, name: str) -> tuple[str, ...]:
        """Return the report of a campaign, or of a run that is in progress or was abandoned."""
        campaign = await load_campaign_record(db, name)
        if campaign is not None:
            return _clean_lines(build_report(campaign))
        begun_run = await started_runs.find_begun_run(db, name)
        if begun_run is None:
            return (f"no run {clean_line(name, 80)}",)
        injections = await started_runs.list_injections(db, begun_run)
        page = render_page(
            t"# {begun_run.experiment}",
            t"**{begun_run.status}**: {begun_run.why}.",
            t"Injected:",
            build_list([t"{i.kind} on {i.component}: {i.state.label}" for i in injections] or [t"nothing"]),
            t"Recording: `{begun_run.place.record}`" if begun_run.place.record else t"",
        )
        return _clean_lines(page)

    async def compare(self, first: str, second: str, *, keeps_order: bool = False) -> Comparison:
        """Compare two sets of runs, earlier set first unless `keeps_order` is true. Raises UnavailableError.

        Each set is a comma-separated list of run IDs or saved runs. A single ID selects its whole `--repeat` series.
        """
        if self._db is None:
            raise UnavailableError("a recording has no reports")

        try:
            sides = [await _find_side(self._db, names) for names in (first, second)]
            if sides[0] == sides[1]:  # Both runs belong to the same series.
                sides = [await _find_runs(self._db, names) for names in (first, second)]
        except StorageError as error:
            raise UnavailableError(str(error)) from error
        names = await self._name_tuning_sides({side[0].id for side in sides})
        if not keeps_order:  # The baseline sorts before the candidate, although it runs later.
            sides.sort(key=lambda side: (names.get(side[0].id, ""), side[0].began_wall))
        before, after = sides
        return compare_runs(before, after, (names.get(before[0].id, "first"), names.get(after[0].id, "second")))

    async def _name_tuning_sides(self, run_ids: set[str]) -> dict[str, str]:
        """Return `baseline` and `candidate` by run ID, if the runs are the two sides of one tuning result."""
        for test in await self.list_tests():
            names = {run: row.name for row in test.rows for run in run_ids.intersection(row.runs)}
            if test.task is Task.TUNE and len(set(names.values())) == 2:
                return names
        return {}


async def _find_side(db: Database, names: str) -> list[runs.StoredRun]:
    named_runs = await _find_runs(db, names)
    is_single_id = len(named_runs) == 1 and bool(named_runs[0].mode)  # A saved run has no mode, and no series here.
    return await runs.list_series(db, named_runs[0]) if is_single_id else named_runs


async def _find_runs(db: Database, names: str) -> list[runs.StoredRun]:
    found_runs = [await _find_run(db, name) for name in names.split(",")]
    return list({run.id: run for run in found_runs}.values())


async def _find_run(db: Database, name: str) -> runs.StoredRun:
    if name and (stored_run := await runs.find_run(db, name)):
        return stored_run
    return await asyncio.to_thread(_read_saved_run, name)


def _read_saved_run(name: str) -> runs.StoredRun:
    if not name or not has_file(Path(name)):
        raise UnavailableError(f"no run {clean_line(name, 80)}")
    try:
        return read_saved_run(Path(name))
    except (OSError, ValueError) as error:
        raise UnavailableError(clean_line(f"failed to read the run in {name}: {error}", 400)) from error


def _clean_lines(text: str) -> tuple[str, ...]:
    return tuple(clean_line(line, 1000) for line in text.splitlines()[:MAX_LINES])


def _build_begun_entry(run: BegunRun) -> ReportEntry:
    """Build the entry for a run that is in progress or was abandoned."""
    reason = clean_line(run.why, 400)
    return ReportEntry(
        id=run.id,
        experiment=clean_line(run.experiment, 200),
        status=run.status,
        rollback="",
        why=reason,
        mode=run.place.mode,
        began_wall=run.began_wall,
        took_s=0.0,
    )


def _build_campaign_entry(c: StoredCampaign) -> ReportEntry:
    took = (c.ended_wall or c.began_wall) - c.began_wall
    title = f"campaign: {clean_line(c.title, 200)}"
    return ReportEntry(
        id=c.id,
        experiment=title,
        status=c.state.value.upper(),
        rollback="",
        why=clean_line(c.reason, 400),
        mode=c.mode,
        began_wall=c.began_wall,
        took_s=took,
    )
