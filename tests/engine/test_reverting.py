"""Run the tests of tests/faults/test_reverting.py on a real engine."""

import pytest

from tests.faults import test_reverting as shared
from tests.faults.test_reverting import *  # noqa: F403 - the same tests on this folder's bed
from tests.marks import copy_as_thorough

pytestmark = pytest.mark.engine

# On a real engine these take too long for the quick tests.
test_one_that_cannot_be_reverted_does_not_stop_the_others = copy_as_thorough(
    shared.test_one_that_cannot_be_reverted_does_not_stop_the_others
)
test_the_kill_switch_while_a_stop_is_under_way = copy_as_thorough(shared.test_the_kill_switch_while_a_stop_is_under_way)
test_what_starts_and_dies_again_is_partial = copy_as_thorough(shared.test_what_starts_and_dies_again_is_partial)
