"""Test repeated and concurrent reverts, and reverts after external changes or during injection.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session.
"""

import asyncio

import pytest

from console.faults.revert.revert_procedure import RevertPace
from console.model.fault import InjectionState, Outcome, Refusal
from console.util.structs import replace
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector, InjectorFactory
from tests.faults.journal_file import list_steps, map_states
from tests.support.marks import parametrize_first_quick


async def test_a_second_revert_changes_nothing(lab_env: LabEnv, injector: Injector) -> None:
    """The second revert returns the same result."""
    injection = await injector.inject_or_fail("pause", "tikv1")
    (first_revert,) = await injector.actor.revert_injections([injection.id])
    assert first_revert.outcome is Outcome.COMPLETE
    began = await lab_env.read_time()
    snapshot = await lab_env.snapshot_service("tikv1")

    again = await injector.actor.revert_injections([injection.id])

    assert [result.outcome for result in again] == [Outcome.COMPLETE]
    assert await injector.actor.revert_all("again", disarm=False) == ()
    assert await lab_env.list_changes(began) == []
    assert await lab_env.snapshot_service("tikv1") == snapshot


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "target"), [("pause", "tikv1"), ("kill", "pd1"), ("partition", "tikv1")])
async def test_concurrent_reverts_all_complete(
    lab_env: LabEnv, open_injector: InjectorFactory, kind: str, target: str
) -> None:
    """Two reverts from this console and one from another process all return COMPLETE."""
    owner, other_console = await open_injector(), await open_injector()
    snapshot = await lab_env.snapshot_service(target)
    injection = await owner.inject_or_fail(kind, target)
    await other_console.actor.refresh()

    results = await asyncio.gather(
        owner.actor.revert_injections([injection.id]),
        owner.actor.revert_all("the kill switch", disarm=False),
        other_console.actor.revert_all("another console", disarm=False),
    )

    assert [result.outcome for batch in results for result in batch] == [Outcome.COMPLETE] * 3, results
    assert await lab_env.snapshot_service(target) == snapshot
    assert map_states(owner.database) == {injection.id: "reverted"}


MANUAL_REVERTS = [
    ("pause", "tikv1", "unpause"),
    ("kill", "tikv1", "start"),
    ("stop", "pd1", "start"),
    ("partition", "tikv1", "network connect"),
    ("client-paused", "ycsb", "unpause"),
]


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "target", "docker_command"), MANUAL_REVERTS)
async def test_revert_completes_after_a_manual_revert(
    lab_env: LabEnv, injector: Injector, kind: str, target: str, docker_command: str
) -> None:
    """After `docker` in another terminal undid the fault, the revert has nothing to do and says COMPLETE."""
    snapshot = await lab_env.snapshot_service(target)
    ((network, endpoint),) = snapshot["networks"].items()
    await injector.inject_or_fail(kind, target)
    network_args = []
    if docker_command == "network connect":  # A full manual revert also restores the DNS aliases.
        for alias in endpoint["aliases"]:
            network_args += ["--alias", alias]
        network_args.append(network)
    await lab_env.run_docker(*docker_command.split(), *network_args, lab_env.name(target))
    began = await lab_env.read_time()

    (result,) = await injector.actor.revert_all("too late", disarm=False)

    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.list_changes(began) == []
    assert await lab_env.snapshot_service(target) == snapshot


@pytest.mark.thorough
async def test_revert_of_a_pause_leaves_a_killed_process_alone(lab_env: LabEnv, injector: Injector) -> None:
    """An external kill ends the pause. The console did not inject the kill, so it does not revert it."""
    injection = await injector.inject_or_fail("pause", "tikv1")
    await lab_env.run_docker("kill", lab_env.name("tikv1"))
    await lab_env.wait_for_status("tikv1", "exited")

    (result,) = await injector.actor.revert_all("too late", disarm=False)

    assert result.outcome is Outcome.COMPLETE
    assert map_states(injector.database) == {injection.id: "gone-with-target"}
    assert (await lab_env.inspect("tikv1"))["State"]["Status"] == "exited"


@pytest.mark.thorough
async def test_revert_restores_the_alias_after_a_manual_reconnect(lab_env: LabEnv, injector: Injector) -> None:
    """Attached again by hand, the container lacks its alias until the revert restores it."""
    snapshot = await lab_env.snapshot_service("tikv1")
    await injector.inject_or_fail("partition", "tikv1")
    (network,) = snapshot["networks"]
    await lab_env.run_docker("network", "connect", network, lab_env.name("tikv1"))
    assert (await lab_env.snapshot_service("tikv1"))["networks"][network]["aliases"] == []

    (result,) = await injector.actor.revert_all("half done", disarm=False)

    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.snapshot_service("tikv1") == snapshot


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["pause", "kill", "stop", "partition", "restart"])
async def test_revert_completes_after_the_container_was_removed(lab_env: LabEnv, injector: Injector, kind: str) -> None:
    """Removing the container also removes the fault."""
    injection = await injector.inject_or_fail(kind, "tikv1")
    await lab_env.run_docker("rm", "-f", lab_env.name("tikv1"))
    (result,) = await injector.actor.revert_injections([injection.id])

    assert result.outcome is Outcome.COMPLETE
    assert map_states(injector.database) == {injection.id: "gone-with-target"}
    assert "removed" in result.detail


async def _has_left_network(lab_env: LabEnv, since: float) -> bool:
    """Return whether the container has left its network, which is the engine's last event after an exit."""
    actions = [change.partition(" ")[0] for change in await lab_env.list_changes(since)]
    last_start = max((index for index, action in enumerate(actions) if action == "start"), default=0)
    return "disconnect" in actions[last_start:]


@parametrize_first_quick("kind", ["pause", "kill", "partition"])
async def test_a_new_container_of_the_same_name_is_not_touched(lab_env: LabEnv, injector: Injector, kind: str) -> None:
    """Targets are identified by container ID, not by name."""
    injection = await injector.inject_or_fail(kind, "tikv1")
    recreating = await lab_env.read_time()
    await lab_env.recreate_container("tikv1")
    await lab_env.run_docker(
        "stop", "-t", "0", lab_env.name("tikv1")
    )  # if it were taken for the target, it would be started
    await lab_env.wait_until(lambda: _has_left_network(lab_env, recreating), "the end of the new one")
    began = await lab_env.read_time()
    before = await lab_env.inspect("tikv1")

    (result,) = await injector.actor.revert_injections([injection.id])

    assert result.outcome is Outcome.COMPLETE
    assert map_states(injector.database) == {injection.id: "gone-with-target"}
    after = await lab_env.inspect("tikv1")
    assert after["Id"] == before["Id"]
    assert after["State"] == before["State"]
    assert await lab_env.list_changes(began) == []


@pytest.mark.thorough
async def test_revert_is_partial_if_the_process_dies_again(lab_env: LabEnv, open_injector: InjectorFactory) -> None:
    """The start succeeded but the process died a moment later: PARTIAL, not COMPLETE."""
    await lab_env.make_short_lived("tikv1")  # After each start, it exits before it has been up for `stable_s`.
    injector = await open_injector(pace=RevertPace(undo_s=10, verify_s=5, stable_s=2, poll_s=0.05))
    injection = await injector.inject_or_fail("kill", "tikv1")

    (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome is Outcome.PARTIAL
    assert "tikv1" in result.detail
    assert map_states(injector.database) == {injection.id: "partial"}
    assert list_steps(injector.database, injection.id)[-2:] == ["reverting", "partial"]

    # The unfinished revert blocks new faults.
    refused = await injector.inject("pause", "tikv2")
    assert isinstance(refused, Refusal)
    assert refused.code == "STUCK"
    assert injection.id in refused.reason


@pytest.mark.thorough
async def test_failed_revert_does_not_stop_the_others(lab_env: LabEnv, open_injector: InjectorFactory) -> None:
    """One of two reverts fails: the other succeeds, and each has its own result."""
    injector = await open_injector(pace=replace(lab_env.pace, verify_s=12, stable_s=1), limit=2)
    await lab_env.make_short_lived("tikv1")  # After each start, it exits before it has been up for `stable_s`.
    failing = await injector.inject_or_fail("kill", "tikv1")
    recoverable = await injector.inject_or_fail("pause", "tikv2")

    results = {result.injection: result.outcome for result in await injector.actor.revert_all("both", disarm=False)}

    assert results == {failing.id: Outcome.PARTIAL, recoverable.id: Outcome.COMPLETE}
    assert (await lab_env.snapshot_service("tikv2"))["status"] == "running"


@pytest.mark.thorough
async def test_kill_switch_reverts_a_stop_in_progress(lab_env: LabEnv, injector: Injector) -> None:
    """The kill switch does not wait for the grace period, and later effects of the stop are reverted too."""
    await lab_env.make_stubborn("tikv1")  # It ignores SIGTERM.
    began = await lab_env.read_time()
    injecting = asyncio.create_task(injector.inject("stop", "tikv1", grace=9))

    async def is_signalled() -> bool:
        # Docker emits a "kill" event for any signal.
        return any(each.startswith("kill") for each in await lab_env.list_changes(began))

    await lab_env.wait_until(is_signalled, "SIGTERM")

    (result,) = await injector.actor.revert_all("the kill switch", disarm=False)
    refused = await injecting
    # The two race: either the injection is interrupted, or it finishes and is reverted.
    assert isinstance(refused, Refusal) or result.outcome is Outcome.COMPLETE

    async def is_settled() -> bool:
        state = (await lab_env.inspect("tikv1"))["State"]
        is_reverted = injector.actor.injections[-1].state is InjectionState.REVERTED
        return bool(state["Running"] and is_reverted and not injector.actor.registry.busy)

    await lab_env.wait_until(is_settled, "tikv1 running and nothing under way")

    events = [
        change.split()[0] for change in await lab_env.list_changes(began) if change.endswith(lab_env.name("tikv1"))
    ]
    assert [event for event in events if event in ("die", "start")] == ["die", "start"]
    assert (await lab_env.snapshot_service("tikv1"))["status"] == "running"
    assert map_states(injector.database) == {result.injection: "reverted"}
