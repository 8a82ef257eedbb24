"""Run the engine-dependent tests from tests/faults/revert/test_engine_away.py on a real engine."""

import pytest

from tests.faults.revert.test_engine_away import (  # noqa: F401 - the same tests on a real engine
    test_revert_succeeds_if_the_engine_returns_in_time,
    test_session_survives_an_engine_outage,
)

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
