"""Run the tests of tests/faults/test_every_kind.py on a real engine."""

import pytest

from tests.faults.test_every_kind import *  # noqa: F403 - the same tests on a real engine

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
