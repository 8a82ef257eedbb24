"""Run the tests of tests/faults/cross_platform/test_composite.py on a real engine."""

import pytest

from tests.faults.cross_platform.test_composite import *  # noqa: F403 - the same tests on a real engine

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
