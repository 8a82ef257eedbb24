"""Fixtures for `make test-real`, which drives the CLI against real servers on loopback, one cluster at a time."""

import os
from pathlib import Path

import pytest


@pytest.fixture(scope="session")
def programs() -> Path:
    folder = Path(os.environ.get("CHAOS_PROGRAMS", "")).expanduser().resolve()
    for name in ("pd-server", "tikv-server", "tidb-server"):
        if not os.access(folder / name, os.X_OK):
            pytest.exit(f"{name} was not found in {folder}. Run `make test-real PROGRAMS=DIR`.", returncode=2)
    return folder
