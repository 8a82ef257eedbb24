"""Test a fault that another host has journaled in a shared data directory. `injector` reverts without a session."""

import json

import pytest

from console.model.fault import CONSOLE_HOST, Outcome
from console.platforms.docker.engine import Engine
from tests.faults.environment import LabEnv
from tests.faults.fixtures import InjectorFactory
from tests.faults.journal_file import map_states


@pytest.mark.thorough
@pytest.mark.parametrize("is_same_engine", [True, False])
async def test_kill_switch_reverts_it_only_through_the_same_engine(
    lab_env: LabEnv, open_injector: InjectorFactory, monkeypatch: pytest.MonkeyPatch, is_same_engine: bool
) -> None:
    """On this host, the stored socket path may belong to an engine that lacks the container."""
    injection = await (await open_injector()).inject_or_fail("pause", "tikv1")
    here = await open_injector()
    undo = json.dumps({**injection.undo, CONSOLE_HOST: "lab-b 0"})
    await here.actor.db.execute("UPDATE injections SET boot='other', owner='detached', undo=?", (undo,))
    assert await here.run_due_steps() == {injection.id: "verified"}
    assert await here.actor.revert_all("exit", disarm=False) == ()

    async def read_other_identity(_engine: Engine) -> str:
        return "another engine"

    with monkeypatch.context() as patch:
        if not is_same_engine:
            patch.setattr(Engine, "read_identity", read_other_identity)
        (result,) = await here.actor.revert_all("kill switch", disarm=True)
    assert (result.outcome is Outcome.COMPLETE) is is_same_engine
    assert ("only lab-b can reach its lab" in result.detail) is not is_same_engine
    assert (await lab_env.inspect("tikv1"))["State"]["Paused"] is not is_same_engine
    assert map_states(here.database) == {injection.id: "reverted" if is_same_engine else "reverting"}
