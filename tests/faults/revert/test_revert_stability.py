"""Test that a revert is verified only if its target stays healthy."""

from unittest.mock import AsyncMock, Mock

import pytest

from console.faults.kind import Check
from console.faults.lab import read_loop_time
from console.faults.revert.revert_procedure import RevertPace, _verify_until_stable
from console.model.fault import Injection
from console.util.virtual_time import run_in_virtual_time


@pytest.mark.parametrize(("healthy_s", "is_verified"), [(1, False), (60, True)], ids=["crashes again", "stays up"])
def test_target_that_starts_just_before_the_deadline_must_stay_healthy(healthy_s: float, is_verified: bool) -> None:
    async def verify_revert() -> list[Check]:
        starts_at = read_loop_time() + RevertPace().verify_s - 0.5

        async def verify(*_args) -> list[Check]:
            return [Check(ok=0 <= read_loop_time() - starts_at < healthy_s, message="health", final=False)]

        recorder = AsyncMock(lab=Mock(timeout_factor=1), undo={}, injection=Injection("x1", "lab", "kill", ()))
        return await _verify_until_stable(recorder, Mock(verify=verify), RevertPace())

    assert all(check.ok for check in run_in_virtual_time(verify_revert())) is is_verified
