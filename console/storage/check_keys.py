"""Tracks the keys written by consistency checks. A row exists from before the first write until cleanup is done."""

from console.util.host_identity import ProcessIdentity, identify_this_process

from .database import Database


async def add_keys(db: Database, lab: str, run_id: str, parts: int, cluster_id: str) -> None:
    """Record that this process is about to write keys for a consistency check.

    Like the other functions in this module, this raises StorageError if the database cannot be used.

    Args:
        parts: The number of key ranges that the check writes to, or 0 if it writes to a TiDB database.
    """
    me = identify_this_process()
    row = (lab, run_id, parts, me.pid, me.start, me.boot, cluster_id)
    await db.execute("INSERT INTO check_keys VALUES (?, ?, ?, ?, ?, ?, ?)", row)


async def forget_keys(db: Database, lab: str, run_id: str | None = None) -> None:
    """Record that the keys of one check have been removed, or of all checks if `run_id` is None."""
    await db.execute("DELETE FROM check_keys WHERE lab=? AND run=COALESCE(?, run)", (lab, run_id))


async def list_abandoned_keys(db: Database, lab: str) -> list[tuple[str, int, str]]:
    """Return the run ID, range count and cluster ID of each check whose process exited without cleaning up."""
    rows = await db.fetch_rows("SELECT run, parts, cluster, pid, process, boot FROM check_keys WHERE lab=?", (lab,))
    return [(row["run"], row["parts"], row["cluster"]) for row in rows if not ProcessIdentity(*row[3:]).alive]
