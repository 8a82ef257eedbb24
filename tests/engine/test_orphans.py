"""Run the tests of tests/faults/other_users/test_orphans.py on a real engine."""

import pytest

from tests.faults.other_users.test_orphans import *  # noqa: F403 - the same tests on a real engine

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
