"""The built-in library of experiments and campaigns.

All of them run on the simulator, except for `infra-tidb-*`, which needs TiDB, and the findings, which reproduce real
TiKV failures in a dedicated scratch lab. See docs/findings.md.
"""

from pathlib import Path

LIBRARY_FOLDER = Path(__file__).parent


def list_files() -> list[Path]:
    """Return the experiment files that need no scratch lab, sorted by name."""
    return sorted(LIBRARY_FOLDER.glob("*.yaml"))


def list_finding_files() -> list[Path]:
    """Return the experiment files for the findings and their controls, sorted by name."""
    return sorted((LIBRARY_FOLDER / "findings").glob("*.yaml"))


def find_experiment(name: str) -> Path | None:
    """Return the experiment file with this name, excluding the extension, or None."""
    for path in (*list_files(), *list_finding_files()):
        if path.stem == name:
            return path
    return None


def list_campaign_files() -> list[Path]:
    """Return all campaign files, sorted by name."""
    return sorted((LIBRARY_FOLDER / "campaigns").glob("*.yaml"))


def find_campaign(name: str) -> Path | None:
    """Return the campaign file with this name, excluding the extension, or None."""
    for path in list_campaign_files():
        if path.stem == name:
            return path
    return None
