"""The library: experiments and campaigns that come with the console, each ready to run in the simulator.

The exceptions are `infra-tidb-*`, because the simulator has no TiDB, and the findings, which make a real TiKV fail in a
scratch lab of their own (docs/findings.md).
"""

from __future__ import annotations

from pathlib import Path

LIBRARY_FOLDER = Path(__file__).parent


def list_files() -> list[Path]:
    """Return every experiment file that needs no scratch lab, by name."""
    return sorted(LIBRARY_FOLDER.glob("*.yaml"))


def list_finding_files() -> list[Path]:
    """Return the experiments of the findings and their controls, by name."""
    return sorted((LIBRARY_FOLDER / "findings").glob("*.yaml"))


def find_experiment(name: str) -> Path | None:
    """Return the experiment file with that name (without its suffix)."""
    return next((path for path in (*list_files(), *list_finding_files()) if path.stem == name), None)


def list_campaign_files() -> list[Path]:
    """Return every campaign file, by name."""
    return sorted((LIBRARY_FOLDER / "campaigns").glob("*.yaml"))


def find_campaign(name: str) -> Path | None:
    """Return the campaign file with that name (without its suffix)."""
    return next((path for path in list_campaign_files() if path.stem == name), None)
