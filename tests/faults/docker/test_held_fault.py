"""Test faults held by a helper container, which can revert them without a new container.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session.
"""

import pytest

from console.model.fault import Outcome
from console.platforms.docker.engine import Engine, EngineError
from tests.faults.environment import LabEnv
from tests.faults.fixtures import KINDS, Injector

HELD_KINDS = ("disk-slow", "disk-full", "cpu-stress", "cpu", "memory", "one-way", "flapping", "bandwidth")


async def refuse_creation(*_: object) -> str:
    raise EngineError("no space left on device")


async def inject_if_possible(lab_env: LabEnv, injector: Injector, kind: str, duration_s: float = 60) -> str:
    """Inject the fault into a store and return its id; skip the test where the kind cannot work."""
    availability = (await injector.actor.list_availability())[kind]
    if not availability.ok:
        pytest.skip(f"{kind} cannot work on this engine: {availability.reason}")
    if kind == "memory" and not (await lab_env.inspect("tikv1"))["HostConfig"]["Memory"]:
        pytest.skip("the store has no memory limit")
    # `lab_env.params` scales some defaults down for tests, such as the size of the disk fill.
    defaults = {param.name: param.default for param in KINDS[kind].spec.params}
    return (await injector.inject_or_fail(kind, "tikv1", duration_s, **{**defaults, **lab_env.params.get(kind, {})})).id


@pytest.mark.thorough
@pytest.mark.parametrize("kind", HELD_KINDS)
async def test_the_revert_needs_no_new_container(
    lab_env: LabEnv, injector: Injector, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A slow or full disk may keep the engine from creating one."""
    before = await lab_env.snapshot_service("tikv1")
    injection = await inject_if_possible(lab_env, injector, kind)
    monkeypatch.setattr(Engine, "create", refuse_creation)
    (result,) = await injector.actor.revert_injections([injection])

    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.snapshot_service("tikv1") == before
    assert await lab_env.list_helpers() == []


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["disk-slow", "one-way"])
async def test_revert_trusts_the_log_of_an_expired_helper(
    lab_env: LabEnv, injector: Injector, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A helper reverts its fault on expiry and logs that, so the console needs no new container to verify it."""
    before = await lab_env.snapshot_service("tikv1")
    injection = await inject_if_possible(lab_env, injector, kind, duration_s=1)

    async def has_ended() -> bool:
        (name,) = await lab_env.list_helpers(injection)
        return bool((await lab_env.inspect_named(name))["State"]["Status"] == "exited")

    await lab_env.wait_until(has_ended, "the end of the helper")
    assert await lab_env.snapshot_service("tikv1") == before

    monkeypatch.setattr(Engine, "create", refuse_creation)
    (result,) = await injector.actor.revert_injections([injection])
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.list_helpers() == []


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["disk-slow", "one-way"])
async def test_new_helper_reverts_the_fault_of_a_killed_one(lab_env: LabEnv, injector: Injector, kind: str) -> None:
    """SIGKILL gives the helper no chance to revert, so the fault stays active."""
    before = await lab_env.snapshot_service("tikv1")
    injection = await inject_if_possible(lab_env, injector, kind)
    await lab_env.run_docker("kill", *await lab_env.list_helpers(injection))
    assert await lab_env.snapshot_service("tikv1") != before

    (result,) = await injector.actor.revert_injections([injection])
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.snapshot_service("tikv1") == before
    assert await lab_env.list_helpers() == []
