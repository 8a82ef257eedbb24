"""Test the disk-hang fault on a bare process, using the host's strace.

`servers` runs mock processes for pd0 and tikv0 to tikv2. Their `/sync` endpoint calls fsync, and `/status` does not.
The fault is active while strace is attached.
"""

import asyncio
import os
import shutil
import time
from pathlib import Path

import httpx
import pytest

from console.faults.kind import InjectionSpec
from console.faults.platform import load_platform
from console.platforms.processes.faults import host_fault
from console.platforms.processes.local.local_choice import find_local_lab
from console.tikv.tls import NO_TLS

from .conftest import MockServers, inject, open_console, revert, wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("strace"), reason="it needs root and strace")


def is_traced(servers: MockServers, name: str) -> bool:
    return "TracerPid:\t0\n" not in Path(f"/proc/{servers.find(name).pid}/status").read_text()


@pytest.mark.thorough
async def test_disk_hang_blocks_syncs_and_revert_restarts_dead_store(servers: MockServers) -> None:
    servers.start()
    url = f"http://{servers.status['tikv1']}"
    async with open_console(f"local://{servers.id}") as session, httpx.AsyncClient(trust_env=False) as client:
        await inject(session, "disk-hang", "tikv1")
        sync = asyncio.create_task(client.get(f"{url}/sync", timeout=60))
        assert (await client.get(f"{url}/status", timeout=30)).status_code == 200
        _, pending = await asyncio.wait({sync}, timeout=0.5)
        assert sync in pending
        await revert(session)
        assert (await sync).status_code == 200

        # The store dies during a second hang. `revert` asserts that the revert, including the restart, completes.
        await inject(session, "disk-hang", "tikv1")
        servers.find("tikv1").kill()
        await asyncio.to_thread(wait_until, lambda: servers.find("tikv1") is None)
        await revert(session)
    assert not is_traced(servers, "tikv1")


@pytest.mark.thorough
async def test_disk_hang_ends_without_the_console(servers: MockServers, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing reverts the fault. A timer on the host detaches strace after the 3s duration."""
    monkeypatch.setattr(host_fault, "TIMER_MARGIN_S", 0)
    servers.start()
    lab = await find_local_lab(servers.id, NO_TLS)
    instances = await lab.list_instances()
    kind = load_platform("processes").kinds["disk-hang"]
    pd0 = instances[0]
    unique_id = f"{time.time_ns():x}"[-8:]
    undo = await kind.plan(lab, pd0, InjectionSpec(unique_id, params={}, duration_s=3, others=instances))

    await kind.apply(lab, undo)
    await lab.disconnect()

    wait_until(lambda: is_traced(servers, "pd0"))
    wait_until(lambda: not is_traced(servers, "pd0"))
