"""Provides a simulated cluster for the fault tests. tests/engine runs the same tests on a real engine."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from .bed import SimBed
from .engine_outage import relayed  # noqa: F401 - a fixture
from .fixtures import injector, lab, open_injector, sessions, shell  # noqa: F401 - fixtures of every test here


@pytest.fixture
def bed() -> Iterator[SimBed]:
    """A simulated cluster running at 10x speed."""
    bed = SimBed()
    yield bed
    bed.close()
