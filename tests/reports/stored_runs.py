"""Builds stored runs for the tests of period reports."""

from console.storage.runs import StoredRun

DAY_S = 86400.0


def build_run(day: int, status: str, rollback: str = "COMPLETE", why: str = "so it was") -> StoredRun:
    """Return a 60s run on the given day, with detection after 0.5 * day seconds and recovery after 10s."""
    return StoredRun(
        id=f"r{day}", experiment="N-1 | x", source="n1.yaml", type="Infrastructure", scope="db-failure", max_targets=1,
        status=status, rollback=rollback, why=why, project="lab", mode="LIVE", folder="/tmp/x", journal={},
        began_wall=DAY_S * day, ended_wall=DAY_S * day + 60, detection_s=0.5 * day, recovery_s=10.0,
    )  # fmt: skip
