"""Test that faults ended externally are detected, cleaned up and reported.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session.

`find_early_end` returns why a fault has ended, or "" while it is active. An ended fault becomes due for cleanup.
"""

import asyncio

import pytest

from console.faults.pd import admin as pd_admin
from console.faults.revert import revert_procedure
from console.faults.watchdog import run_watchdog
from console.model.fault import DETACHED_OWNER
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector, InjectorFactory


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("kind", "command", "reason"),
    [
        ("kill", "start", "tikv1 was restarted"),
        ("pause", "unpause", "it was reverted externally: tikv1 is running"),
        ("latency", "restart", "tikv1 was restarted"),  # A restart creates a new network namespace.
        ("disk-slow", "restart", "tikv1 was restarted"),  # A restart creates a new cgroup.
    ],
)
async def test_external_docker_command_ends_fault_early(
    lab_env: LabEnv, injector: Injector, kind: str, command: str, reason: str
) -> None:
    injection = await injector.inject_or_fail(kind, "tikv1")
    assert await revert_procedure.find_early_end(injector.actor.lab, injection) == ""

    await lab_env.run_docker(command, lab_env.name("tikv1"))

    async def has_ended() -> bool:
        await injector.run_due_steps()
        return not injector.actor.live

    await lab_env.wait_until(has_ended, "the early end")
    assert await injector.actor.journal.find_revert_reason(injection.id) == f"ended early: {reason}"


@pytest.mark.thorough
async def test_restart_does_not_end_cpu_limit(lab_env: LabEnv, injector: Injector) -> None:
    """The limit is part of the container's config, so Docker applies it again."""
    injection = await injector.inject_or_fail("cpu", "tikv1")
    await lab_env.run_docker("restart", lab_env.name("tikv1"))
    assert await revert_procedure.find_early_end(injector.actor.lab, injection) == ""


@pytest.mark.thorough
async def test_watchdog_closes_externally_reverted_fault(open_injector: InjectorFactory) -> None:
    injector = await open_injector(owner=DETACHED_OWNER)  # No console owns the fault, so the watchdog handles it.
    actor = injector.actor
    injection = await injector.inject_or_fail("eviction", "tikv1")
    # An operator removes the scheduler that the fault added.
    await pd_admin.request_pd(actor.lab, "DELETE", f"/schedulers/evict-leader-scheduler-{injection.undo['store']}")

    await asyncio.wait_for(run_watchdog(actor.lab, actor.db, idle_s=1.0), timeout=60)

    assert "ended early: it was reverted externally" in (await actor.journal.get(injection.id)).note
