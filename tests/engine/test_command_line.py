"""Run on a real engine what depends on one in tests/faults/test_command_line.py."""

import pytest

from tests.faults.test_command_line import (  # noqa: F401 - the same tests on this folder's bed
    test_injected_and_left_to_the_watchdog,
)

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
