"""Test faults on Docker with cgroup v2, the systemd driver, netem and AppArmor."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from functools import partial

import pytest

from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.docker.lab import DockerLab
from tests.engine import test_disk_error, test_held_fault
from tests.faults import test_every_kind
from tests.faults.docker.owned_cluster import TARGET, FaultRunner
from tests.faults.fixtures import Injector
from tests.faults.prior_state import check_state_is_restored

from .containers import Containers, GuestEnv
from .fault_run import KERNEL_KINDS, FaultRun, check_defaults_are_restored, check_refusal
from .guest import Guest

REFUSALS = {"clock-skew": "containers share the host clock", "disk-error": "scratch lab"}
KINDS = [kind for kind in KERNEL_KINDS if kind not in REFUSALS]


@pytest.fixture(scope="module")
def guest_env(guest: Guest) -> Iterator[GuestEnv]:
    lab_env = GuestEnv(guest)
    lab_env.prepare()
    assert not lab_env.cannot
    assert lab_env.run_docker_now("info", "--format", "{{.CgroupDriver}} {{.CgroupVersion}}").strip() == "systemd 2"
    asyncio.run(lab_env.start_cluster())
    pid = asyncio.run(lab_env.inspect(TARGET))["State"]["Pid"]
    assert guest.run_now(f"cat /proc/{pid}/attr/current").strip() == "docker-default (enforce)"
    yield lab_env
    lab_env.close()


@pytest.fixture
async def lab_env(guest_env: GuestEnv) -> AsyncIterator[GuestEnv]:
    await guest_env.heal()
    yield guest_env
    assert await guest_env.remove_helpers() == []


@pytest.fixture
def cluster(lab_env: GuestEnv) -> Containers:
    return Containers(lab_env)


@pytest.mark.parametrize("kind", [*KINDS, "kill", "stop", "pause", "restart", "crash-loop"])
async def test_shared_checks(lab_env: GuestEnv, injector: Injector, kind: str) -> None:
    await test_every_kind.test_fault_takes_effect_and_is_reverted(lab_env, injector, kind, TARGET)


@pytest.mark.parametrize("kind", ["disk-error"])
async def test_failed_syncs(lab_env: GuestEnv, lab: DockerLab, store: InstanceFacts, kind: str) -> None:
    await test_disk_error.test_syncs_fail_and_the_revert_restarts_the_store_with_its_data(lab_env, lab, store)


@pytest.mark.parametrize("kind", ["disk-slow"])
async def test_revert_during_writes(lab_env: GuestEnv, injector: Injector, kind: str) -> None:
    await test_held_fault.test_throttled_disk_does_not_delay_its_own_revert(lab_env, injector)


@pytest.mark.parametrize("kind", REFUSALS)
async def test_refusal(cluster: Containers, kind: str) -> None:
    await check_refusal(cluster, kind, REFUSALS[kind])


@pytest.mark.parametrize("kind", KINDS)
async def test_own_settings(cluster: Containers, run: FaultRun, kind: str) -> None:
    await check_state_is_restored(cluster, kind, run.end_by_revert)


@pytest.mark.parametrize("kind", ["partition", "cpu"])  # These use another method on a container with default settings.
async def test_default_settings(run: FaultRun) -> None:
    await run.end_by_revert()


@pytest.mark.parametrize("kind", ["cpu", "disk-slow"])
async def test_fault_survives_reload(cluster: Containers, run: FaultRun, kind: str) -> None:
    await check_state_is_restored(cluster, kind, run.end_by_revert_after_reload)


@pytest.mark.parametrize("kind", ["cpu", "kill"])  # These have no helper container that could expire.
async def test_watchdog_after_crash(cluster: Containers, runner: FaultRunner, kind: str) -> None:
    await check_state_is_restored(cluster, kind, partial(runner.run, kind, "crash"))


@pytest.mark.parametrize("kind", ["isolate-pd", "latency", "cpu-stress", "disk-slow", "disk-hang", "disk-full"])
async def test_expiry_after_crash(cluster: Containers, run: FaultRun) -> None:
    await check_defaults_are_restored(cluster, run.end_by_expiry_after_crash)


@pytest.mark.parametrize("kind", ["partition", "latency", "cpu", "disk-full", "kill"])
async def test_reboot(lab_env: GuestEnv, run: FaultRun) -> None:
    before = await lab_env.snapshot_all()
    await run.end_by_reboot()
    assert await lab_env.snapshot_all() == before
