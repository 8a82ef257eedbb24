"""Run on a real engine what depends on one in tests/faults/test_engine_away.py."""

import pytest

from tests.faults.test_engine_away import (  # noqa: F401 - the same tests on this folder's bed
    behind,
    test_a_session_lives_through_it,
    test_back_within_the_revert,
)

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
