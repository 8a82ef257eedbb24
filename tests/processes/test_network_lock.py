"""Test overlapping network faults on one host, with real nftables and cgroups."""

from __future__ import annotations

import fcntl
import os

import pytest

from console.faults.kind import InjectionSpec
from console.faults.platform import load_platform
from console.model.platform import PlatformError
from console.platforms.processes import network
from console.platforms.processes.local_choice import find_local_lab
from console.tikv.tls import NO_TLS

from .conftest import MockServers
from .test_root_faults import list_blocked_links, read_cgroups, read_ruleset

pytestmark = [pytest.mark.usefixtures("nftables"), pytest.mark.thorough]
FAULT = load_platform("processes").kinds["isolate-pd"]


@pytest.fixture
async def faults(servers: MockServers):
    """A lab, the revert plan of an active fault on tikv1, and that of a planned fault on tikv0."""
    servers.start()
    original_cgroups = read_cgroups(servers)
    lab = await find_local_lab(servers.id, NO_TLS)
    instances = await lab.list_instances()
    plans = []
    for number in (1, 0):
        target = next(each for each in instances if each.service == f"tikv{number}")
        spec = InjectionSpec(os.urandom(4).hex(), params={}, duration_s=60, others=instances, targets=[target])
        plans.append(await FAULT.plan(lab, target, spec))
    await FAULT.apply(lab, plans[0])
    yield lab, *plans
    for plan in plans:
        await FAULT.revert(lab, plan)
    await lab.disconnect()
    assert read_ruleset() == ""
    assert read_cgroups(servers) == original_cgroups


async def test_revert_keeps_the_cgroup_of_an_injection_in_progress(servers: MockServers, faults, monkeypatch) -> None:
    lab, active, planned = faults
    read_sockets = network._read_sockets

    async def revert_after_entering_the_cgroup(*arguments):
        sockets = await read_sockets(*arguments)
        await FAULT.revert(lab, active)
        return sockets

    monkeypatch.setattr(network, "_read_sockets", revert_after_entering_the_cgroup)
    await FAULT.apply(lab, planned)
    assert await list_blocked_links(servers) == {("tikv0", "pd0")}


async def test_held_lock_stops_an_injection_but_not_a_revert(faults, monkeypatch) -> None:
    lab, active, planned = faults
    monkeypatch.setattr(network, "INJECT_LOCK_TIMEOUT_S", 0.1)
    monkeypatch.setattr(network, "CLEANUP_LOCK_TIMEOUT_S", 0.1)
    lock = os.open("/sys/fs/cgroup", os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(PlatformError, match="holds the lock"):
            await FAULT.apply(lab, planned)
        await FAULT.revert(lab, active)
        assert read_ruleset() == ""
    finally:
        os.close(lock)
