"""Run the tests of tests/faults/safety/test_refusals.py on a real engine."""

import pytest

from tests.faults.safety.test_refusals import *  # noqa: F403 - the same tests on a real engine

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
