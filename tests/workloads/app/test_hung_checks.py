"""Test checks that survive SIGKILL. The cgroup v1 freezer blocks them as a dead FUSE mount would."""

import asyncio
import os
import sys
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from console.settings import ApplicationSettings
from console.workloads.app import guardian, program
from console.workloads.app.checks import MAX_CHECKS
from console.workloads.app.logs import ApplicationLogs
from console.workloads.app.real import RealApplication
from tests.platforms.processes.conftest import wait_until

FREEZER = Path("/sys/fs/cgroup/freezer")


@pytest.fixture
def frozen_group() -> Iterator[Path]:
    """Yield a frozen cgroup. A process that writes 0 to its `cgroup.procs` joins it and hangs."""
    if not os.access(FREEZER, os.W_OK):
        pytest.skip("it needs root and the cgroup v1 freezer")
    group = FREEZER / f"chaos-test-{uuid.uuid4().hex}"
    group.mkdir()
    (group / "freezer.state").write_text("FROZEN")
    yield group
    (group / "freezer.state").write_text("THAWED")
    wait_until(lambda: not count_processes(group))
    group.rmdir()


def count_processes(group: Path) -> int:
    return len((group / "cgroup.procs").read_text().split())


@pytest.mark.longest
@pytest.mark.parametrize(
    "script", ["echo 0 >{procs}", 'setsid sh -c "echo 0 >{procs}" >/dev/null 2>&1 & wait'], ids=["check", "descendant"]
)
async def test_hung_checks_keep_their_slots_until_they_exit(
    frozen_group: Path, script: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each probe runs the `--check` command, and at most MAX_CHECKS of them can run at a time."""
    application = RealApplication(
        ApplicationSettings(check=f"sh -c '{script.format(procs=frozen_group / 'cgroup.procs')}'"), ApplicationLogs()
    )

    # Fill every slot with a frozen check, then restart the app.
    probes = [asyncio.create_task(application.probe("1")) for _ in range(MAX_CHECKS)]
    await asyncio.to_thread(wait_until, lambda: count_processes(frozen_group) == MAX_CHECKS)
    for probe in probes:
        probe.cancel()
    await asyncio.wait(probes)
    with monkeypatch.context() as patch:
        patch.setattr(program, "STOP_DEADLINE_S", guardian.GRACE_S)  # Shorten the wait for the frozen checks.
        await application.stop()
    await application.start([])

    result = await asyncio.wait_for(application.probe("1"), 30)
    assert "10 earlier checks are hung" in result.error  # MAX_CHECKS
    assert count_processes(frozen_group) == MAX_CHECKS

    # Once the checks can exit, their slots are free again.
    (frozen_group / "freezer.state").write_text("THAWED")
    await application.stop()
    for _ in range(MAX_CHECKS + 1):
        result = await application.probe("1")
        assert result.error == ""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux scans /proc")
def test_cleanup_backs_off_while_a_process_survives(monkeypatch: pytest.MonkeyPatch) -> None:
    """The guardian process kills a check's descendants. Each attempt scans /proc, which is expensive."""
    waits, scans = list[float](), list[int]()
    monkeypatch.setattr(guardian, "_has_children", lambda: sum(waits) < 600)  # The child survives for 600s.
    monkeypatch.setattr(guardian, "_wait_for_children", lambda _, seconds: waits.append(seconds))
    monkeypatch.setattr(guardian, "_signal_all", lambda _, number: scans.append(number))
    guardian._end_descendants(program=0, signals=0)

    # The delay doubles from 20ms to a cap of 30s: about 10 attempts to reach the cap, and 20 more to fill 600s.
    assert 20 < len(scans) < 40
