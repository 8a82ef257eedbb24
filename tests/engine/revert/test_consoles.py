"""Run the engine-dependent tests from tests/faults/revert/test_consoles.py on a real engine."""

import pytest

from tests.faults.revert.test_consoles import (  # noqa: F401 - the same tests on a real engine
    test_closing_the_session_reverts_its_faults,
    test_fault_expires_automatically,
    test_the_kill_switch_is_obeyed_by_the_other_console,
)

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
