"""Run the engine-dependent tests from tests/faults/test_command_line.py on a real engine."""

import pytest

from tests.faults.test_command_line import (  # noqa: F401 - the same tests on a real engine
    test_watchdog_reverts_the_fault_of_an_inject_command,
)

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
