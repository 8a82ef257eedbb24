"""Run the tests of tests/faults/revert/test_crash.py on a real engine."""

import pytest

from tests.faults.revert.test_crash import *  # noqa: F403 - the same tests on a real engine

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
