"""Test that reverting a fault which was journalled but never injected changes nothing.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session.

The journal state `intent` means that a fault is planned, and that the engine has not been called yet.
"""

import asyncio
import re
from typing import Any
from unittest import mock

import pytest

from console.faults.kind import FaultKind, InjectionSpec, TargetGoneError
from console.faults.lab import Lab
from console.faults.revert import revert_procedure
from console.model.fault import InjectionEvent, InjectionState, Outcome, Refusal
from console.platforms.docker.engine import EngineError
from console.platforms.docker.lab import DockerLab
from console.storage import StorageError
from console.storage.journal import Journal
from console.util.revert_priority import is_reverting
from console.util.structs import replace
from tests.faults.environment import SERVICES, LabEnv
from tests.faults.fixtures import KINDS, Injector
from tests.faults.journal_file import map_states

from .crash_cases import TARGET_BY_ROLE


async def snapshot_everything(lab_env: LabEnv) -> tuple[Any, ...]:
    """Return the host configs, the container snapshots and PD's state."""
    return (
        [(await lab_env.inspect(s))["HostConfig"] for s in SERVICES],
        await lab_env.snapshot_all(),
        await lab_env.read_pd_state(),
    )


@pytest.mark.thorough
async def test_reverting_an_unapplied_fault_changes_nothing(lab_env: LabEnv, lab: DockerLab) -> None:
    """The journal says the fault may be active, but the call never reached the engine.

    The revert only runs read-only helpers and removes them.
    """
    before = await snapshot_everything(lab_env)
    _, _, pd_state = before
    containers = await lab.list_instances()

    async def revert_unapplied(name: str, kind: FaultKind) -> str:
        """Plan and revert a fault without applying it. Return the error, or "" on success."""
        role = kind.spec.targets[0].value  # Any role that the fault supports will do.
        target = pd_state["leader"] if name == "leader-transfer" else TARGET_BY_ROLE[role]
        container = next(each for each in containers if each.service == target)
        params = {param.name: param.default for param in kind.spec.params} | lab_env.params.get(name, {})
        try:
            undo = await kind.plan(lab, container, InjectionSpec(name, params, duration_s=60, others=containers))
            await kind.revert(lab, undo)
        except TargetGoneError as gone:
            return str(gone)
        except EngineError as error:
            return f"{name}: {error}"
        return ""

    reverts = [revert_unapplied(name, kind) for name, kind in KINDS.items() if name not in lab_env.cannot]
    errors = await asyncio.gather(*reverts)

    assert [error for error in errors if error] == []
    assert await snapshot_everything(lab_env) == before
    assert await lab_env.list_helpers() == []


@pytest.mark.thorough
async def test_reverting_an_intent_makes_no_engine_call(
    lab_env: LabEnv, lab: DockerLab, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse_call(*_: Any) -> None:
        raise AssertionError("the engine was asked to undo what was never done")

    injection = await injector.inject_or_fail("pause", "tikv1")
    # Rewind the journal entry to `intent`. The real pause remains, and is cleaned up at the end.
    journal: Journal = injector.actor.journal
    await injector.actor.db.execute("UPDATE injections SET state = 'intent'")
    intent = replace(injection, state=InjectionState.INTENT)

    with monkeypatch.context() as patch:
        patch.setattr(revert_procedure, "_try_undo", refuse_call)
        result = await revert_procedure.revert_one(lab, journal, intent)

    assert result.outcome == Outcome.COMPLETE
    assert result.detail == revert_procedure.NOT_BEGUN_REASON
    assert map_states(injector.database) == {injection.id: "reverted"}
    await lab_env.run_docker("unpause", lab_env.name("tikv1"))


@pytest.mark.thorough
async def test_intent_applied_concurrently_is_reverted(lab_env: LabEnv, lab: DockerLab, injector: Injector) -> None:
    """The injection starts between being read as an intent and being closed."""
    injection = await injector.inject_or_fail("pause", "tikv1")
    stale = replace(injection, state=InjectionState.INTENT)

    with mock.patch.object(Journal, "get", side_effect=StorageError("disk I/O error")):
        unreadable = await revert_procedure.revert_one(lab, injector.actor.journal, stale, pace=lab_env.pace)
    assert unreadable.outcome == Outcome.FAILED
    assert "disk I/O error" in unreadable.detail

    result = await revert_procedure.revert_one(lab, injector.actor.journal, stale, pace=lab_env.pace)
    assert result.detail == "reverted and verified"
    assert not (await lab_env.inspect("tikv1"))["State"]["Paused"]


@pytest.mark.thorough
async def test_intent_closed_first_is_not_applied(
    lab_env: LabEnv, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The reverse case: another process closes the intent first, and nothing is injected."""
    begin = Journal.begin

    async def begin_and_revert(self: Journal, injection: Any) -> None:
        await begin(self, injection)
        await self.transition(injection, InjectionEvent.WITHDRAWN, "by somebody else")

    monkeypatch.setattr(Journal, "begin", begin_and_revert)
    since = await lab_env.read_time()

    refused = await injector.inject("pause", "tikv1")

    assert isinstance(refused, Refusal)
    assert "changed by another process in the meantime" in refused.reason
    assert await lab_env.list_changes(since) == []


@pytest.mark.thorough
async def test_injection_without_an_undo_needs_a_manual_revert(
    lab_env: LabEnv, lab: DockerLab, injector: Injector
) -> None:
    injection = await injector.inject_or_fail("pause", "tikv1")
    await injector.actor.db.execute("UPDATE injections SET undo = '{\"cont'")  # Truncate the JSON revert plan.
    (damaged,) = await injector.actor.journal.list_live()

    result = await revert_procedure.revert_one(lab, injector.actor.journal, damaged)

    assert result.outcome is Outcome.FAILED
    assert "revert it manually" in result.detail
    assert [each.id for each in await injector.actor.journal.list_live()] == [injection.id]
    await injector.actor.revert_injections([injection.id])  # cleanup


@pytest.mark.thorough
@pytest.mark.parametrize(("platform", "name"), [("processes", "the host"), ("kubernetes", "the API server")])
async def test_a_revert_has_priority_and_its_timeout_names_the_platform(
    injector: Injector, monkeypatch: pytest.MonkeyPatch, platform: str, name: str
) -> None:
    injection = await injector.inject_or_fail("pause", "tikv1")
    lab = injector.actor.lab
    kind = revert_procedure.find_kind(lab, injection)

    async def hang(*_: object) -> None:
        assert is_reverting()  # This flag gives the revert's requests priority.
        await asyncio.Event().wait()

    with monkeypatch.context() as patch:
        # Keep the Docker fault, but make its revert hang and the lab report another platform.
        patch.setattr(revert_procedure, "find_kind", lambda *_: kind)
        patch.setattr(type(kind), "revert", hang)
        patch.setattr(type(lab), "platform", platform)
        patch.setattr(type(lab), "timeout_hint", Lab.timeout_hint)
        pace = revert_procedure.RevertPace(undo_s=0.1)
        result = await revert_procedure.revert_one(lab, injector.actor.journal, injection, pace=pace)
    assert re.search(rf"timed out after \d+s waiting for {name}", result.detail)
    assert "engine" not in result.detail
