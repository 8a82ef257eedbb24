"""Builds the records that the storage tests save."""

from __future__ import annotations

from console.model.fault import Injection, Target
from console.storage.tickets import IncidentSnapshot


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
