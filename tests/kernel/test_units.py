"""Test faults on systemd units with cgroup v2, over SSH and `sudo`."""

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.faults.prior_state import check_state_is_restored
from tests.support.ports import reserve_port

from .deployment import run_console
from .fault_run import KERNEL_KINDS, FaultRun, check_defaults_are_restored, check_refusal
from .guest import Guest
from .units import PORT_COUNT, Units

REFUSALS = {
    **dict.fromkeys(("reorder", "duplicate", "corrupt", "bandwidth"), "would affect other processes on the host"),
    **dict.fromkeys(("dns", "clock-skew", "disk-full", "cpu-stress"), "shared host-wide"),
    "isolate-clients": "clients that the console manages",
    "disk-error": "scratch lab",
}
KINDS = [kind for kind in KERNEL_KINDS if kind not in REFUSALS]


@pytest.fixture(scope="module")
def units(guest: Guest) -> Iterator[Units]:
    with ExitStack() as ports:
        deployed = Units(guest, sorted(ports.enter_context(reserve_port()) for _ in range(PORT_COUNT)))
        deployed.deploy()
        yield deployed


@pytest.fixture
async def cluster(units: Units, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Units:
    units.register(tmp_path, monkeypatch)
    await units.reset()
    assert (await run_console("allow", "--yes", *units.options)).code == 0
    return units


@pytest.mark.parametrize("kind", REFUSALS)
async def test_refusal(cluster: Units, kind: str) -> None:
    await check_refusal(cluster, kind, REFUSALS[kind])


@pytest.mark.parametrize("kind", ["cpu", "memory", "disk-slow", "latency"])
async def test_default_settings(cluster: Units, run: FaultRun) -> None:
    await check_defaults_are_restored(cluster, run.end_by_revert)


@pytest.mark.parametrize("kind", [*KINDS, "kill", "stop", "pause"])
async def test_own_settings(cluster: Units, run: FaultRun, kind: str) -> None:
    await check_state_is_restored(cluster, kind, run.end_by_revert)


@pytest.mark.parametrize("kind", ["cpu", "disk-slow"])
async def test_systemd_reload(cluster: Units, run: FaultRun, kind: str) -> None:
    await check_state_is_restored(cluster, kind, run.end_by_reload)


@pytest.mark.parametrize("kind", ["partition"])
async def test_fault_survives_reload(cluster: Units, run: FaultRun) -> None:
    await check_defaults_are_restored(cluster, run.end_by_revert_after_reload)


@pytest.mark.parametrize("kind", ["partition", "latency", "cpu", "disk-slow", "disk-hang", "kill", "pause"])
async def test_expiry_after_crash(cluster: Units, run: FaultRun, kind: str) -> None:
    await check_state_is_restored(cluster, kind, run.end_by_expiry_after_crash)


@pytest.mark.parametrize("kind", ["latency", "cpu", "disk-hang", "kill"])
async def test_reboot(cluster: Units, run: FaultRun) -> None:
    await check_defaults_are_restored(cluster, run.end_by_reboot)
