"""The journal of the keys that consistency checks write: a row from before the first write until all are removed."""

from __future__ import annotations

from .database import Database
from .leases import ProcessIdentity, identify_this_process


async def add_keys(db: Database, lab: str, run_id: str, parts: int, cluster_id: str) -> None:
    """Note that this process is about to write keys in so many ranges, or with 0 a database of TiDB.

    Raises StorageError, as all these do.
    """
    me = identify_this_process()
    row = (lab, run_id, parts, me.pid, me.start, me.boot, cluster_id)
    await db.execute("INSERT INTO check_keys VALUES (?, ?, ?, ?, ?, ?, ?)", row)


async def forget_keys(db: Database, lab: str, run_id: str | None = None) -> None:
    """Note that the keys of one check are gone, or those of all."""
    await db.execute("DELETE FROM check_keys WHERE lab=? AND run=COALESCE(?, run)", (lab, run_id))


async def list_abandoned_keys(db: Database, lab: str) -> list[tuple[str, int, str]]:
    """Return the checks whose process has ended before its keys were removed: name, number of ranges, cluster id."""
    rows = await db.fetch_rows("SELECT run, parts, cluster, pid, process, boot FROM check_keys WHERE lab=?", (lab,))
    return [(row["run"], row["parts"], row["cluster"]) for row in rows if not ProcessIdentity(*row[3:]).alive]
