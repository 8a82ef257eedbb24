"""Builds the records that the storage tests save, and reads them back."""

from typing import Any

from console.model.fault import Injection, Target
from console.storage import Database
from console.storage.backup import EXPORTED_TABLES, export_table
from console.storage.tickets import IncidentSnapshot


async def export_tables(db: Database) -> dict[str, list[dict[str, Any]]]:
    return {table: [row async for page in export_table(db, table) for row in page] for table in EXPORTED_TABLES}


def build_injection(id_: str = "a1", lab: str = "lab/1", **more: object) -> Injection:
    target = Target("tikv1", "c" * 64, "lab-tikv1-1", "2026-01-01T00:00:00Z")
    return Injection(id_, lab, "kill", (target,), undo={"container": "c" * 64}, owner="console x", **more)  # type: ignore[arg-type]


EXIT_SIGHTING = IncidentSnapshot(
    "lab/1",
    "lab",
    "LIVE",
    "tikv1",
    "exited",
    "warning",
    began_wall=1000.0,
    now_wall=1001.0,
    evidence=["it exited"],
    diagnosis={"fault": "kill"},
    record="r1",
)
