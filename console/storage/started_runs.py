"""Stores started experiment runs. A row is written before a run does anything, so unfinished runs can be found."""

import contextlib
from sqlite3 import Row

from msgspec import Struct

from console.model.experiment import Experiment
from console.model.fault import Injection
from console.util.host_identity import ProcessIdentity, identify_this_process

from .connection import StorageError
from .database import Database
from .journal import Journal

INTERRUPTED = "INTERRUPTED"
RUNNING = "RUNNING"


class RunLocation(Struct, frozen=True):
    """The cluster and console that a run belongs to."""

    project: str
    mode: str
    lab: str
    owner: str  # the console's name in the journal
    record: str  # the path of its recording


class BegunRun(Struct, frozen=True):
    """The row that is written when a run starts."""

    id: str
    experiment: str
    source: str
    max_targets: int
    place: RunLocation
    began_wall: float  # Unix seconds
    folder: str
    process: ProcessIdentity
    broke: str = ""  # why it ended early, if its process was able to record that

    @property
    def status(self) -> str:
        """The status of a run that has no result: RUNNING or INTERRUPTED."""
        return INTERRUPTED if self.broke or not self.process.alive else RUNNING

    @property
    def why(self) -> str:
        """A sentence that explains why the run has no report."""
        if self.broke:
            return self.broke
        if self.status == RUNNING:
            return f"process {self.process.pid} is running it"
        return f"process {self.process.pid} exited before the run finished"


async def add_begun_run(
    db: Database, run_id: str, e: Experiment, place: RunLocation, began_wall: float, folder: str
) -> None:
    """Record the start of a run. If this raises StorageError, the run must not start."""
    me = identify_this_process()
    await db.execute(
        "INSERT INTO runs_begun (id, experiment, source, max_targets, project, mode, lab, owner, began_wall,"
        " folder, record, pid, process, boot) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (
            run_id,
            e.title,
            e.source,
            e.max_targets,
            place.project,
            place.mode,
            place.lab,
            place.owner,
            began_wall,
            folder,
            place.record,
            me.pid,
            me.start,
            me.boot,
        ),
    )


async def record_failure(db: Database, run_id: str, reason: str) -> None:
    """Record that a run ended without a result.

    Database errors are ignored, because the process also reports the failure itself.
    """
    with contextlib.suppress(StorageError):
        await db.execute("UPDATE runs_begun SET broke = ? WHERE id = ?", (reason, run_id))


async def list_unfinished_runs(db: Database) -> list[BegunRun]:
    """Return the running and interrupted runs, oldest first. Raises StorageError."""
    rows = await db.fetch_rows("SELECT * FROM runs_begun WHERE id NOT IN (SELECT id FROM runs) ORDER BY began_wall, id")
    return [_parse_begun_run(r) for r in rows]


async def find_begun_run(db: Database, run_id: str) -> BegunRun | None:
    """Return the started run, finished or not, with this ID or unique ID prefix. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM runs_begun WHERE id = ? OR id LIKE ? ORDER BY id LIMIT 2", (run_id, f"{run_id}%")
    )
    exact = [r for r in rows if r["id"] == run_id]
    matching_rows = exact or (rows if len(rows) == 1 else [])
    return _parse_begun_run(matching_rows[0]) if matching_rows else None


async def list_injections(db: Database, run: BegunRun, until: float = 1e12) -> list[Injection]:
    """Return the injections that the run's console made in its lab between the run's start and `until`.

    `until` is in Unix seconds. Raises StorageError.
    """
    rows = await db.fetch_rows(
        "SELECT id FROM injections WHERE lab = ? AND owner = ? AND began_wall >= ? AND began_wall <= ?"
        " ORDER BY began_wall, id",
        (run.place.lab, run.place.owner, run.began_wall, until),
    )
    journal = Journal(db, run.place.lab)
    injections = [await journal.get(r["id"]) for r in rows]
    return [i for i in injections if i is not None]


def _parse_begun_run(row: Row) -> BegunRun:
    place = RunLocation(row["project"], row["mode"], row["lab"], row["owner"], row["record"])
    process = ProcessIdentity(row["pid"], row["process"], row["boot"])
    return BegunRun(
        id=row["id"],
        experiment=row["experiment"],
        source=row["source"],
        max_targets=row["max_targets"],
        place=place,
        began_wall=row["began_wall"],
        folder=row["folder"],
        process=process,
        broke=row["broke"],
    )
