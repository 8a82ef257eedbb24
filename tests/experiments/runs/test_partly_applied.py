"""Test that an experiment reports the revert of a fault that was only partly applied."""

import asyncio
from pathlib import Path

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.experiments.runs.experiment import SessionContext
from console.experiments.runs.harness import RunHarness
from console.model.fault import InjectionRequest, Outcome
from console.model.platform import PlatformError
from console.session.simulation.world_lab import _WorldControl
from tests.experiments.stored_runs import load_experiment
from tests.suites.virtual_commands import WARM_UP_S, break_server_start


@pytest.mark.thorough
def test_failed_revert_of_failed_injection_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The kill takes effect but returns an error, so it counts as not applied. Restarting the store then fails too."""
    kill = _WorldControl.kill

    async def kill_and_fail(control, instance) -> None:
        await kill(control, instance)
        raise PlatformError("connection reset")

    async def inject_and_revert() -> tuple[str, list[Outcome]]:
        async with open_virtual_session(seed=1) as session:
            await asyncio.sleep(WARM_UP_S)
            context = SessionContext(RunHarness(session, tmp_path), load_experiment("domain-n-1"))
            refusal = await context.inject(InjectionRequest("kill", "tikv0"))
            return refusal.code, [revert.outcome for revert in await context.revert("test finished")]

    monkeypatch.setattr(_WorldControl, "kill", kill_and_fail)
    break_server_start(monkeypatch)
    assert run_in_virtual_time(inject_and_revert()) == ("MAY_BE_ACTIVE", [Outcome.FAILED])
