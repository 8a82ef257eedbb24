"""Run the tests of tests/faults/revert/test_signals.py on a real engine."""

import pytest

from tests.faults.revert.test_signals import *  # noqa: F403 - the same tests on a real engine

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
