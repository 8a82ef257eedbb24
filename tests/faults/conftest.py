"""Provides a simulated cluster for the fault tests. tests/engine runs the same tests on a real engine."""

from collections.abc import Iterator

import pytest

from .docker.engine_outage import relayed  # noqa: F401 - a fixture
from .environment import SimEnv
from .fixtures import injector, lab, open_injector, sessions, shell  # noqa: F401 - fixtures of every test here


@pytest.fixture
def lab_env() -> Iterator[SimEnv]:
    """A simulated cluster running at 10x speed."""
    lab_env = SimEnv()
    yield lab_env
    lab_env.close()
