"""Test the faults that require root, using real nftables and cgroups.

`servers` runs mock processes for pd0 and tikv0 to tikv2. `inject` and `revert` assert success, `refuse` returns the
refusal reason, and `wait_for_name` waits for a diagnosis. Each test has its own network namespace, with no rules.
Network faults move a process into a new cgroup to match its packets, so a revert must also restore its cgroup.
"""

import asyncio
import contextlib
import fcntl
import os
import subprocess
import time
from pathlib import Path

import httpx
import pytest

from console.faults.kind import InjectionSpec
from console.faults.platform import load_platform
from console.model.platform import PlatformError
from console.platforms.processes.faults import host_fault, network
from console.platforms.processes.local.local_choice import find_local_lab
from console.tikv.tls import NO_TLS

from .conftest import MockServers, inject, is_listening, open_console, refuse, revert, wait_for_name, wait_until

pytestmark = pytest.mark.usefixtures("nftables")
ISOLATE_PD = load_platform("processes").kinds["isolate-pd"]
CONNECTED, BLOCKED = [True, True], [False, False]  # over the old connection, and over a new one
# Each link is (source, destination).
LINKS = (("tikv0", "tikv1"), ("tikv1", "tikv0"), ("tikv0", "tikv2"), ("tikv0", "pd0"), ("tikv2", "tikv1"))


def read_ruleset() -> str:
    return subprocess.run(["nft", "list", "ruleset"], capture_output=True, text=True, check=True).stdout


def read_cgroups(servers: MockServers) -> list[str]:
    return [Path(f"/proc/{servers.find(name).pid}/cgroup").read_text() for name in servers.address]


async def list_blocked_links(servers: MockServers, links: tuple[tuple[str, str], ...] = LINKS) -> set[tuple[str, str]]:
    """Make each source server send requests to its destination, and return the links that fail within 1s."""
    probes = [
        asyncio.to_thread(servers.probe_link, source, servers.address[destination]) for source, destination in links
    ]
    results = await asyncio.gather(*probes)
    assert all(result in (CONNECTED, BLOCKED) for result in results), results
    return {link for link, result in zip(links, results, strict=True) if result == BLOCKED}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("kind", "target", "blocked"),
    [
        ("isolate-peers", "tikv0", {("tikv0", "tikv1"), ("tikv1", "tikv0"), ("tikv0", "tikv2")}),
        ("isolate-pd", "tikv0", {("tikv0", "pd0")}),
        ("one-way", "tikv0", {("tikv1", "tikv0")}),  # drops inbound traffic by default
        ("cut-between", "tikv0~tikv1", {("tikv0", "tikv1"), ("tikv1", "tikv0")}),
    ],
)
async def test_partition_isolates_only_its_servers(servers: MockServers, kind: str, target: str, blocked: set) -> None:
    servers.start()
    original_cgroups = read_cgroups(servers)
    urls = [f"http://{address}/status" for address in servers.address.values()]
    with httpx.Client(trust_env=False, timeout=30) as bystander:
        assert [bystander.get(url).status_code for url in urls] == [200] * 4
        async with open_console(f"local://{servers.id}") as session:
            assert await list_blocked_links(servers) == set()

            await inject(session, kind, target)
            assert await list_blocked_links(servers) == blocked
            assert [bystander.get(url).status_code for url in urls] == [200] * 4
            assert all(map(is_listening, servers.address.values()))
            await revert(session)

    assert await list_blocked_links(servers) == set()
    assert read_ruleset() == ""
    assert read_cgroups(servers) == original_cgroups


@pytest.mark.thorough
async def test_partitioned_zone_stays_connected_internally(servers: MockServers) -> None:
    servers.start()
    assert await list_blocked_links(servers) == set()
    original_cgroups = read_cgroups(servers)
    lab = await find_local_lab(servers.id, NO_TLS)
    instances = await lab.list_instances()
    kind = load_platform("processes").kinds["partition"]
    zone = [each for each in instances if each.service in ("tikv0", "tikv1")]
    # A zone fault has one injection per server, each with its own ID.
    specs = [
        InjectionSpec(f"0a0b0c0{n}", params={}, duration_s=60, others=instances, targets=zone, domain="zone:a")
        for n in range(2)
    ]
    undos = [await kind.plan(lab, target, spec) for target, spec in zip(zone, specs, strict=True)]

    try:
        await asyncio.gather(*(kind.apply(lab, undo) for undo in undos))
        assert not is_listening(servers.address["tikv0"])  # this test is outside the zone
        # The test asks each server over its status port, so those requests must count as internal.
        ports = ", ".join(servers.status[each.service].rpartition(":")[2] for each in zone)
        rule = f"tcp dport {{ {ports} }} ct mark set {undos[0]['internal']['mark']}"
        table = f"table inet test {{ chain out {{ type filter hook output priority -7; {rule}; }}; }}"
        subprocess.run(["nft", "-f", "-"], input=table, text=True, check=True)
        assert await list_blocked_links(servers) == {("tikv0", "tikv2"), ("tikv0", "pd0"), ("tikv2", "tikv1")}
    finally:
        subprocess.run(["nft", "delete table inet test"], check=False)
        for undo in undos:
            await kind.revert(lab, undo)
        await lab.disconnect()

    assert await list_blocked_links(servers) == set()
    assert read_ruleset() == ""
    assert read_cgroups(servers) == original_cgroups


@pytest.mark.thorough
async def test_delay_affects_one_process(servers: MockServers) -> None:
    servers.start()
    async with open_console(f"local://{servers.id}") as session:
        await inject(session, "latency", "tikv0", delay=1500)  # milliseconds, so the 1s link probe times out
        links = (("tikv1", "tikv0"), ("tikv1", "tikv2"), ("tikv2", "pd0"))
        assert await list_blocked_links(servers, links) == {("tikv1", "tikv0")}
        await revert(session)
    assert read_ruleset() == ""


@pytest.mark.thorough
async def test_cpu_limit_is_diagnosed_and_reverted(servers: MockServers) -> None:
    servers.start()
    original_cgroups = read_cgroups(servers)
    async with open_console(f"local://{servers.id}") as session:
        # The console must know the original limits to notice the change.
        assert await session.wait_until(lambda: bool(session.view().cluster.instances["tikv1"].limits), seconds=60)
        await inject(session, "cpu", "tikv1", percent=50)
        await wait_for_name(session, "cpu", "tikv1")
        await revert(session)

    assert read_cgroups(servers) == original_cgroups


@pytest.mark.thorough
@pytest.mark.parametrize("has_timer", [True, False])
async def test_a_partition_ends_without_the_console(
    servers: MockServers, monkeypatch: pytest.MonkeyPatch, has_timer: bool
) -> None:
    """The timer removes the rules. If it is killed too, they expire in the kernel."""
    monkeypatch.setattr(host_fault, "TIMER_MARGIN_S", 0)
    servers.start()
    original_cgroups = read_cgroups(servers)
    lab = await find_local_lab(servers.id, NO_TLS)
    instances = await lab.list_instances()
    kind = load_platform("processes").kinds["partition"]

    tikv0 = instances[1]
    unique_id = f"{time.time_ns():x}"[-8:]
    undo = await kind.plan(lab, tikv0, InjectionSpec(unique_id, params={}, duration_s=4, others=instances))
    await kind.apply(lab, undo)
    assert not is_listening(servers.address["tikv0"])

    if not has_timer:
        await lab.shells[""].cancel_timer(undo["id"], as_root=True)  # "" is the local host
    wait_until(lambda: is_listening(servers.address["tikv0"]))

    if not has_timer:  # expiry restores traffic, but leaves the table and cgroup behind
        await kind.revert(lab, undo)
    wait_until(lambda: (read_ruleset(), read_cgroups(servers)) == ("", original_cgroups))
    await lab.disconnect()


@pytest.mark.thorough
async def test_memory_limit_requires_dedicated_cgroup(servers: MockServers) -> None:
    """Allocated memory cannot move to another cgroup. Here, tikv1 gets its own, and tikv0 stays in a shared one."""
    servers.start()
    cgroups = Path(f"/proc/{servers.find('tikv1').pid}/cgroup").read_text()
    current_cgroup = cgroups.partition(":memory:")[2].partition("\n")[0]
    if not current_cgroup:
        pytest.skip("the test makes a control group of version 1")
    group = Path(f"/sys/fs/cgroup/memory{current_cgroup}/test-{servers.id}")
    group.mkdir()
    try:
        (group / "cgroup.procs").write_text(str(servers.find("tikv1").pid))
        before = (group / "memory.limit_in_bytes").read_text()
        async with open_console(f"local://{servers.id}") as session:
            assert "shares its cgroup" in await refuse(session, "memory", "tikv0")

            await inject(session, "memory", "tikv1", megabytes=200)
            assert int((group / "memory.limit_in_bytes").read_text()) == 200 << 20
            await revert(session)
            assert (group / "memory.limit_in_bytes").read_text() == before

            # An OOM kill under an external 64 MiB limit is reported as a crash. `/grow` allocates 256 MiB.
            (group / "memory.limit_in_bytes").write_text(str(64 << 20))
            with contextlib.suppress(httpx.HTTPError):
                await asyncio.to_thread(httpx.get, f"http://{servers.status['tikv1']}/grow", trust_env=False)
            assert await session.wait_until(lambda: session.view().cluster.instances["tikv1"].oom, seconds=60)
            (crash,) = await session.list_crashes(since=0.0, allows_kills=True)
            assert crash.summary == "tikv1 crashed: it was OOM-killed"
    finally:
        servers.end()
        wait_until(lambda: not (group / "tasks").read_text())
        group.rmdir()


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
        plans.append(await ISOLATE_PD.plan(lab, target, spec))
    await ISOLATE_PD.apply(lab, plans[0])
    yield lab, *plans
    for plan in plans:
        await ISOLATE_PD.revert(lab, plan)
    await lab.disconnect()
    assert read_ruleset() == ""
    assert read_cgroups(servers) == original_cgroups


@pytest.mark.thorough
async def test_revert_keeps_the_cgroup_of_an_injection_in_progress(servers: MockServers, faults, monkeypatch) -> None:
    lab, active, planned = faults
    read_sockets = network._read_sockets

    async def revert_after_entering_the_cgroup(*arguments):
        sockets = await read_sockets(*arguments)
        await ISOLATE_PD.revert(lab, active)
        return sockets

    monkeypatch.setattr(network, "_read_sockets", revert_after_entering_the_cgroup)
    await ISOLATE_PD.apply(lab, planned)
    assert await list_blocked_links(servers) == {("tikv0", "pd0")}


@pytest.mark.thorough
async def test_held_lock_stops_an_injection_but_not_a_revert(faults, monkeypatch) -> None:
    lab, active, planned = faults
    monkeypatch.setattr(network, "INJECT_LOCK_TIMEOUT_S", 0.1)
    monkeypatch.setattr(network, "CLEANUP_LOCK_TIMEOUT_S", 0.1)
    lock = os.open("/sys/fs/cgroup", os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.raises(PlatformError, match="holds the lock"):
            await ISOLATE_PD.apply(lab, planned)
        await ISOLATE_PD.revert(lab, active)
        assert read_ruleset() == ""
    finally:
        os.close(lock)
