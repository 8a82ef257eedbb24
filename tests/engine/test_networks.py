"""Run the tests of tests/faults/docker/test_networks.py on a real engine."""

import pytest

from tests.faults.docker.test_networks import *  # noqa: F403 - the same tests on a real engine

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
